"""Keeps the module names of earlier releases importable: importing an old name returns the current module.

Each entry of `RENAMED` is one alias. The alias of a package also covers its submodules, unless a more specific entry
exists.
"""

import importlib
import importlib.abc
import importlib.util
import sys
from collections.abc import Mapping, Sequence
from importlib.machinery import ModuleSpec
from types import CodeType, ModuleType

__all__ = ["RENAMED", "install"]

RENAMED = {
    "edgora.adapters.node_db": "edgora.adapters.journal_db",
    "edgora.allocator.allocd.jobs_files": "edgora.allocator.allocd.jobs.requests",
    "edgora.allocator.allocd.jobs_folder": "edgora.allocator.allocd.jobs.folder",
    "edgora.allocator.allocd.jobs_routes": "edgora.allocator.allocd.jobs.routes",
    "edgora.allocator.baas.baselines": "edgora.allocator.baas.solvers",
    "edgora.allocator.baas.batch": "edgora.allocator.baas.instance",
    "edgora.allocator.baas.evaluate": "edgora.allocator.baas.learning",
    "edgora.allocator.baas.exact": "edgora.allocator.baas.solvers",
    "edgora.allocator.baas.ga": "edgora.allocator.baas.solvers",
    "edgora.allocator.baas.grants": "edgora.allocator.baas.rounds",
    "edgora.allocator.baas.learned": "edgora.allocator.baas.policies",
    "edgora.allocator.baas.matching": "edgora.allocator.baas.solvers",
    "edgora.allocator.baas.memory": "edgora.allocator.baas.training",
    "edgora.allocator.baas.params": "edgora.allocator.baas.model",
    "edgora.allocator.baas.stream": "edgora.allocator.baas.instance",
    "edgora.allocator.baas_rounds": "edgora.allocator.baas.rounds",
    "edgora.allocator.dpe.baselines": "edgora.allocator.dpe.solvers",
    "edgora.allocator.dpe.exact": "edgora.allocator.dpe.solvers",
    "edgora.allocator.dpe.fp": "edgora.allocator.dpe.fractional",
    "edgora.allocator.dpe.listing": "edgora.allocator.dpe.priced",
    "edgora.allocator.dpe.market": "edgora.allocator.dpe.dual",
    "edgora.allocator.dpe.params": "edgora.allocator.dpe.model",
    "edgora.allocator.dpe.reproduction.rank": "edgora.allocator.dpe.reproduction.relaxation",
    "edgora.allocator.dpe.reproduction.rounding": "edgora.allocator.dpe.reproduction.relaxation",
    "edgora.allocator.dpe.reproduction.sweeps": "edgora.allocator.dpe.reproduction.comparison",
    "edgora.allocator.experiment.plan": "edgora.allocator.experiment.pieces",
    "edgora.allocator.experiment.training": "edgora.allocator.experiment.problem",
    "edgora.allocator.learn.run": "edgora.allocator.learn.training",
    "edgora.allocator.learn.schedules": "edgora.allocator.learn.training",
    "edgora.allocator.learn.weights": "edgora.allocator.learn.network",
    "edgora.allocator.live_grants": "edgora.allocator.live",
    "edgora.allocator.mta.dive": "edgora.allocator.mta.lagrange",
    "edgora.allocator.mta.diving": "edgora.allocator.mta.lagrange",
    "edgora.allocator.mta.learner": "edgora.allocator.mta.solvers.qlearning",
    "edgora.allocator.mta.params": "edgora.allocator.mta.model",
    "edgora.allocator.mta.rebuild": "edgora.allocator.mta.ruin_recreate",
    "edgora.allocator.mta.selection": "edgora.allocator.mta.branch_and_bound",
    "edgora.allocator.mta.set_packing": "edgora.allocator.mta.lagrange",
    "edgora.allocator.mta.solvers.associated": "edgora.allocator.greedy",
    "edgora.allocator.mta.solvers.greedy": "edgora.allocator.mta.solvers.baselines",
    "edgora.allocator.mta.solvers.greedy_global": "edgora.allocator.greedy",
    "edgora.allocator.mta.solvers.greedy_naive": "edgora.allocator.mta.solvers.baselines",
    "edgora.allocator.mta.solvers.qlearning_paper": "edgora.allocator.mta.solvers.qlearning",
    "edgora.allocator.mta.solvers.random_feasible": "edgora.allocator.mta.solvers.baselines",
    "edgora.allocator.mta.solvers.random_naive": "edgora.allocator.mta.solvers.baselines",
    "edgora.allocator.mta.table": "edgora.allocator.table",
    "edgora.allocator.plan_files": "edgora.allocator.plan_messages",
    "edgora.allocator.privacy.cmdp": "edgora.allocator.privacy.qlearning",
    "edgora.allocator.privacy.coupling": "edgora.allocator.privacy.policies",
    "edgora.allocator.privacy.ddqn_vec": "edgora.allocator.privacy.deep_q",
    "edgora.allocator.privacy.drlo": "edgora.allocator.privacy.deep_q",
    "edgora.allocator.privacy.features": "edgora.allocator.privacy.trained",
    "edgora.allocator.privacy.instance": "edgora.allocator.privacy.model",
    "edgora.allocator.privacy.planning": "edgora.allocator.privacy.policies",
    "edgora.allocator.privacy.rl_privacy": "edgora.allocator.privacy.qlearning",
    "edgora.allocator.privacy.rlo": "edgora.allocator.privacy.qlearning",
    "edgora.allocator.privacy.simulation": "edgora.allocator.privacy.evaluation",
    "edgora.allocator.reproduce.plots": "edgora.allocator.reproduce.item",
    "edgora.allocator.search": "edgora.allocator.solvers",
    "edgora.allocator.tcr.aauco": "edgora.allocator.tcr.dashf",
    "edgora.allocator.tcr.baselines": "edgora.allocator.tcr.solvers",
    "edgora.allocator.tcr.climb": "edgora.allocator.tcr.local_search",
    "edgora.allocator.tcr.closed": "edgora.allocator.tcr.closed_form",
    "edgora.allocator.tcr.exact": "edgora.allocator.tcr.solvers",
    "edgora.allocator.tcr.gucro": "edgora.allocator.tcr.dashf",
    "edgora.allocator.tcr.params": "edgora.allocator.tcr.model",
    "edgora.allocator.tcr.priced": "edgora.allocator.tcr.solvers",
    "edgora.allocator.tcr.reproduction.layout": "edgora.allocator.tcr.reproduction.comparison",
    "edgora.allocator.tcr.reproduction.sweeps": "edgora.allocator.tcr.reproduction.comparison",
    "edgora.cli.laboratory": "edgora.cli.demo",
    "edgora.client.checks": "edgora.client.kernel_checks",
    "edgora.compute.kernels.recipe": "edgora.compute.kernels.builder",
    "edgora.compute.module": "edgora.wire.module",
    "edgora.lab": "edgora.deploy",
    "edgora.lab.backup": "edgora.node.backup",
    "edgora.lab.bench": "edgora.deploy.benchmarks.spine",
    "edgora.lab.bench_env": "edgora.allocator.learn.bench",
    "edgora.lab.certified": "edgora.gas.certified",
    "edgora.lab.cluster": "edgora.deploy.embedded",
    "edgora.lab.gas": "edgora.gas.measure",
    "edgora.lab.goals": "edgora.allocator.goals",
    "edgora.lab.goals.baas": "edgora.allocator.baas.goals",
    "edgora.lab.goals.dpe": "edgora.allocator.dpe.goals",
    "edgora.lab.goals.growth": "edgora.allocator.growth",
    "edgora.lab.goals.mta": "edgora.allocator.mta.goals",
    "edgora.lab.goals.privacy": "edgora.allocator.privacy.goals",
    "edgora.lab.goals.tcr": "edgora.allocator.tcr.goals",
    "edgora.lab.ground": "edgora.deploy.run_folder",
    "edgora.lab.market_actors": "edgora.simulation.market_actors",
    "edgora.lab.market_load": "edgora.simulation.market_load",
    "edgora.lab.paper_trading": "edgora.gas.paper_trading",
    "edgora.lab.plans": "edgora.deploy.reports.plans",
    "edgora.lab.report": "edgora.deploy.reports.run",
    "edgora.lab.reproduce": "edgora.allocator.reproduce",
    "edgora.lab.reproduce.baas": "edgora.allocator.baas.reproduction",
    "edgora.lab.reproduce.dpe": "edgora.allocator.dpe.reproduction",
    "edgora.lab.reproduce.mta": "edgora.allocator.mta.reproduction",
    "edgora.lab.reproduce.privacy": "edgora.allocator.privacy.reproduction",
    "edgora.lab.reproduce.tcr": "edgora.allocator.tcr.reproduction",
    "edgora.lab.sim": "edgora.simulation",
    "edgora.lab.sim.conduct": "edgora.simulation.message_checks",
    "edgora.lab.sim.misfortunes": "edgora.simulation.fault_injection",
    "edgora.lab.sim.options": "edgora.simulation.schedules",
    "edgora.lab.sim.post": "edgora.simulation.transport",
    "edgora.lab.sim.proofs": "edgora.simulation.history",
    "edgora.lab.sim.registry": "edgora.simulation.signatures",
    "edgora.ledger.normal": "edgora.ledger.normal_case",
    "edgora.ledger.tree": "edgora.ledger.state_tree",
    "edgora.market.core": "edgora.market.execution",
    "edgora.market.receipts": "edgora.market.costs",
    "edgora.node.api.edge": "edgora.node.api.ingress",
    "edgora.node.api.node": "edgora.node.api.parameters",
    "edgora.node.api.pages": "edgora.node.api.cors",
    "edgora.node.duties.holds": "edgora.node.peer_answers",
    "edgora.node.duties.post": "edgora.node.duties.duty",
    "edgora.node.faucet": "edgora.node.development",
    "edgora.node.lanes": "edgora.node.outbox",
    "edgora.node.positions": "edgora.node.development",
    "edgora.node.service": "edgora.node.submissions",
    "edgora.node.standing": "edgora.node.health",
    "edgora.node.views": "edgora.node.resources",
    "edgora.node.why": "edgora.node.queries",
    "edgora.node.workbench": "edgora.node.task_run",
    "edgora.ue.follow": "edgora.ue.offloading",
    "edgora.ue.waves": "edgora.ue.replanning",
    "edgora.ue.work": "edgora.ue.workload",
    "edgora.wire.market_codes": "edgora.wire.codes",
    "edgora.wire.metadata": "edgora.wire.key_document",
}
"""Maps each module name of an earlier release to its current name."""


def _resolve(name: str, aliases: Mapping[str, str]) -> str | None:
    prefix = name
    while prefix:
        if prefix in aliases:
            return aliases[prefix] + name[len(prefix) :]
        prefix = prefix.rpartition(".")[0]
    return None


def _in_current_package(name: str) -> str:
    package, _, module = name.rpartition(".")
    return f"{_resolve(package, RENAMED) or package}.{module}"


_ALIASES = RENAMED | {_in_current_package(old): new for old, new in RENAMED.items()}
"""`RENAMED`, plus each old module name under the current name of its package.

The extra entries serve `from edgora.lab import gas`: Python reads the package's `__name__` and then imports
`edgora.deploy.gas`.
"""


def today(name: str) -> str | None:
    """Return the current name of a module from an earlier release, or None if it never moved."""
    return _resolve(name, _ALIASES)


class _AliasLoader(importlib.abc.InspectLoader):
    """Loads a module under its old name. Both names refer to one module object, so classes and state exist once."""

    def __init__(self, target: str) -> None:
        self._target = target

    def exec_module(self, module: ModuleType) -> None:
        """Register the target under the old name, along with its submodules that are already loaded.

        Otherwise Python would import such a submodule again under its old name and assign it to the package attribute
        of the same name. That could overwrite a function, such as `table2` from the module `table2`.
        """
        old_name = module.__name__
        sys.modules[old_name] = importlib.import_module(self._target)
        for name, submodule in list(sys.modules.items()):
            alias = old_name + name.removeprefix(self._target)
            if name.startswith(self._target + ".") and today(alias) == name:
                sys.modules.setdefault(alias, submodule)

    def get_code(self, fullname: str) -> CodeType | None:  # noqa: ARG002 - `python -m` asks for it
        spec = importlib.util.find_spec(self._target)
        loader = spec.loader if spec else None
        return loader.get_code(self._target) if isinstance(loader, importlib.abc.InspectLoader) else None

    def get_source(self, fullname: str) -> str | None:  # noqa: ARG002
        return None

    def is_package(self, fullname: str) -> bool:  # noqa: ARG002
        spec = importlib.util.find_spec(self._target)
        return spec is not None and spec.submodule_search_locations is not None


class _AliasFinder(importlib.abc.MetaPathFinder):
    def find_spec(
        self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        del path, target
        if not fullname.startswith("edgora."):
            return None
        name = today(fullname)
        if name is None or importlib.util.find_spec(name) is None:
            return None
        return importlib.util.spec_from_loader(fullname, _AliasLoader(name))


def install() -> None:
    """Make the old names importable.

    The finder goes first in `sys.meta_path`, because the standard finder would load the submodules of an aliased
    package a second time.
    """
    if not any(isinstance(finder, _AliasFinder) for finder in sys.meta_path):
        sys.meta_path.insert(0, _AliasFinder())
