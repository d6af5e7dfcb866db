"""The inner parts of the first release that are gone. Using one raises an error that names its replacement."""

import sys
from collections.abc import Iterator

__all__ = ["MODULES", "NAMES", "Member", "no_attribute", "paths", "sentence"]

MODULES = {
    "edgora.allocator.allocd.frames": "edgora.allocator.allocd.child:ChildProcess",
    "edgora.allocator.allocd.jobs_child": "edgora.allocator.allocd.jobs.process",
    "edgora.allocator.allocd.plan_child": "edgora.allocator.allocd.planner:Planner",
    "edgora.allocator.mta.blocks": "edgora.allocator.mta.lagrange:Lagrangian.sets",
    "edgora.allocator.mta.branch": "edgora.allocator.mta.branch_and_bound:BranchAndBound",
    "edgora.allocator.mta.descent": "edgora.allocator.mta.lagrange:Lagrangian.run",
    "edgora.allocator.mta.merging": "edgora.allocator.mta.anytime:Anytime.branch_and_bound",
    "edgora.allocator.mta.nearby": "edgora.allocator.mta.anytime:Anytime.branch_and_bound",
    "edgora.allocator.mta.subsets": "edgora.allocator.mta.lagrange:Lagrangian.sets",
    "edgora.allocator.tcr.newton": "edgora.allocator.tcr.terms:SmoothModel",
    "edgora.node.ledger_reads": "edgora.node.view.proofs:Proofs",
}

_REST = "edgora:Client"
"""What served a route is replaced by the route, which a program calls with the client."""

NAMES = {
    "edgora.adapters.contract_chain": {"Reverted.data": "edgora:RuleRefused"},
    "edgora.allocator.allocd.child": {"WARM_UP main": "edgora.allocator.allocd.engine:ProcessEngine"},
    "edgora.allocator.dpe.association": {"Relaxation.greatest": "edgora.allocator.dpe.association:Relaxation.solve"},
    "edgora.allocator.dpe.listing": {
        "Book.base Book.union Book.worth": "edgora.allocator.dpe.priced:GroupCache.value",
        "Valued.moves": "edgora.allocator.dpe.priced:AssociationValue.assoc",
    },
    "edgora.allocator.dpe.market": {
        "Market.B Market.F Market.rows": "edgora.allocator.dpe.pairs:Pairs",
        "Market.back Market.lam Market.mu Market.point": "edgora.allocator.dpe.dual:minimise_dual",
        "Market.columns Market.narrow Market.servers Market.shown Market.widen": (
            "edgora.allocator.dpe.dual:LagrangianDual.evaluate"
        ),
    },
    "edgora.allocator.dpe.pairs": {
        "Pairs.B Pairs.F": "edgora.allocator.dpe.pairs:Pairs.budgets",
        "Pairs.kernels": "edgora.allocator.dpe.pairs:Pairs.compiled",
    },
    "edgora.allocator.mta.anytime": {
        "Anytime.branch Anytime.groups Anytime.merge Anytime.nodes": (
            "edgora.allocator.mta.anytime:Anytime.branch_and_bound"
        ),
        "Anytime.few": "edgora.allocator.mta.anytime:Anytime.can_branch",
    },
    "edgora.allocator.mta.bundle": {
        "Bundle.arrays Bundle.centre Bundle.sets Bundle.share Bundle.size": "edgora.allocator.mta.bundle:BundleModels"
    },
    "edgora.allocator.mta.lagrange": {
        "losses": "edgora.allocator.mta.lagrange:Lagrangian.probe",
        "tables": "edgora.allocator.mta.knapsack:workspace",
        "Lagrangian.fit Lagrangian.knapsacks Lagrangian.taken Lagrangian.value": (
            "edgora.allocator.mta.lagrange:Lagrangian.at"
        ),
        "Lagrangian.u": "edgora.allocator.mta.lagrange:Lagrangian.best_u",
    },
    "edgora.allocator.tcr.association": {"Association.worth": "edgora.allocator.tcr.association:Association.relax"},
    "edgora.allocator.tcr.climb": {"Climb.follow Climb.steps": "edgora.allocator.tcr.local_search:LocalSearch.improve"},
    "edgora.allocator.tcr.pairs": {
        "Leaves.joined": "edgora.allocator.tcr.terms:concat_fields",
        "Leaves.places": "edgora.allocator.tcr.pairs:FeasiblePoints",
        "Pairs.N Pairs.P Pairs.o": "edgora.allocator.tcr.terms:LinkConstants",
    },
    "edgora.allocator.tcr.resources": {
        "Points.joined": "edgora.allocator.tcr.terms:concat_fields",
        "Points.phi_slope Points.steps Points.trust": "edgora.allocator.tcr.terms:SmoothModel.evaluate",
    },
    "edgora.lab.sim.conduct": {"Frontier.view": "edgora.lab.protocol_sim.machines.message_checks:SharedObservations"},
    "edgora.lab.sim.history": {"Operation.given_up": "edgora.lab.protocol_sim.workload.load:Load.unfinished"},
    "edgora.lab.sim.host": {
        "Host.application Host.running Host.steps": "edgora.lab.protocol_sim.machines.host:Host.status",
        "Host.receive": "edgora.lab.protocol_sim.machines.host:Host.offer",
        "Surroundings.answered": "edgora.lab.protocol_sim.machines.host:Surroundings.published",
    },
    "edgora.lab.sim.load": {"CounterLoad.refused Load.refused": "edgora.lab.protocol_sim.workload.load:Load.published"},
    "edgora.lab.sim.market": {"MarketWorldLoad.refused": "edgora.lab.protocol_sim.workload.load:Load.published"},
    "edgora.lab.sim.post": {
        "Envelope.open Envelope.read": "edgora.lab.protocol_sim.machines.transport:Envelope.from_bytes",
        "Gate.twins_meet": "edgora.lab.protocol_sim.machines.environment:Environment.twin_sides",
        "Gate.withhold": "edgora.lab.protocol_sim.machines.environment:Environment.passes",
    },
    "edgora.lab.sim.scenarios": {
        "ScenarioWorld.answered": "edgora.lab.protocol_sim.world:World.published",
        "ScenarioWorld.gate ScenarioWorld.withhold": "edgora.lab.protocol_sim.scenarios:ScenarioWorld.passes",
        "ScenarioWorld.twins_meet": "edgora.lab.protocol_sim.scenarios:ScenarioWorld.twin_sides",
    },
    "edgora.lab.sim.world": {
        "World.answered": "edgora.lab.protocol_sim.world:World.published",
        "World.gate": "edgora.lab.protocol_sim.world:World.passes",
    },
    "edgora.ledger.pool": {"Entry.pooled_ms": "edgora.ledger.model.pool:Entry.gossiped_ms"},
    "edgora.ledger.state": {
        "Core.epochs Core.new_token Core.tokens Proposal.incomplete": "edgora.ledger.replica:Replica.step"
    },
    "edgora.node.api.node": {"Node NodeApi": "edgora.node.api.parts:create_app"},
    "edgora.node.api.tx": {"OPENAPI_PATHS SCHEMAS": "edgora.node.api.app:build_app"},
    "edgora.node.archive": {"Archive.recent Archive.since": "edgora.node.serving.stream:EventStreams.open"},
    "edgora.node.consensus_link": {
        "AskStatus.id Asked.request Asked.server Call.id Submit.id": "edgora.node.consensus.link.frames:Asked",
        "StatusIs.status SubmitAnswer.admission": "edgora.node.consensus.link.frames:Answer.answer",
        "Submit.hash Submit.tx": "edgora.node.consensus.link.frames:Submit.txs",
    },
    "edgora.node.driver": {"Driver.now_ms Driver.progress_ms": "edgora.node.consensus.driver:Driver.ms_since_block"},
    "edgora.node.duties.post": {
        "Post.blobs Post.directory Post.peers": "edgora.node.data.parts:DataParts",
        "Post.bus Post.chain Post.runner": "edgora.node.api_node:Ports",
        "Post.journal Post.keys Post.settings": "edgora.node.api_node:ApiNode",
        "Post.lanes": "edgora.node.view.member:Member.outbox",
        "Post.moved_or": "edgora.node.view.follower:Follower.wait_for_block",
    },
    "edgora.node.duties.runs": {"Runs.paces": "edgora.node.runs.pacing:Pacing"},
    "edgora.node.lanes": {"Lanes.pending": "edgora.node.view.outbox:Outbox"},
    "edgora.node.queries": {
        "Queries.account Queries.allocation Queries.allocations Queries.batch Queries.batches Queries.info": _REST,
        "Queries.offer Queries.record Queries.record_code Queries.server Queries.servers Queries.states": _REST,
        "Queries.tasks": _REST,
    },
    "edgora.node.service": {
        "Parts": "edgora.node.view.member:Member",
        "Service.has_module Service.module Service.put_input Service.put_module": "edgora.node.data.uploads:Uploads",
        "Service.remember": "edgora.node.serving.submissions:Submissions.open_task",
        "Service.result": "edgora.node.data.deliveries:Deliveries",
    },
    "edgora.node.standing": {"Standing.figures": "edgora.node.serving.health:Health.gauges"},
    "edgora.node.stream": {"EventStreams.admit EventStreams.known": "edgora.node.serving.stream:EventStreams.open"},
    "edgora.node.why": {"Explainer.reasons": "edgora.node.view.queries:Queries.why"},
    "edgora.node.workbench": {
        "Ran.output": "edgora.node.runs.task_run:RunOutcome.sealed_output",
        "Workbench.module Workbench.sealed_input": "edgora.node.data.bulk:Bulk",
    },
}
"""For each module by its released name: names and members, separated by spaces, and their replacement."""


def paths(module: str) -> Iterator[str]:
    for names in NAMES.get(module, ()):
        yield from names.split()


def sentence(module: str, path: str = "") -> str:
    if path:
        [replacement] = [new for names, new in NAMES[module].items() if path in names.split()]
    else:
        replacement = MODULES[module]
    name = f"{module}.{path}" if path else module
    return f"{name} was an inner part of an early release and is gone: use {replacement.replace(':', '.')}"


def no_attribute(module: str, name: str) -> Exception:
    """Return the error for a name that a module does not have.

    `from module import name` replaces an AttributeError with a message of its own, so that statement gets an
    ImportError. All others need the AttributeError, `hasattr` for one, and no exception can be both.
    """
    if name not in paths(module):
        return AttributeError(f"module {module!r} has no attribute {name!r}")
    from opcode import opname

    frame = sys._getframe()
    while frame.f_back is not None and frame.f_globals.get("__package__") == __package__:
        frame = frame.f_back
    if opname[frame.f_code.co_code[frame.f_lasti]] == "IMPORT_FROM":
        return ImportError(sentence(module, name), name=module)
    return AttributeError(sentence(module, name))


class Member:
    """Stands in a class for a member that is gone."""

    def __init__(self, module: str, path: str) -> None:
        self._module, self._path = module, path

    def __get__(self, instance: object, owner: object = None) -> None:
        raise AttributeError(sentence(self._module, self._path))
