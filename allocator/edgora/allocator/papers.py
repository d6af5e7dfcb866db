"""The papers that are installed, and what each of them offers the platform.

A paper is the code for one research paper's allocation problem, and the problem goes by the paper's name. It is
registered as an entry point of the group `edgora.papers` that points to a `Paper` object. The bundled papers are
registered in Edgora's pyproject.toml. Your own package registers a paper in its pyproject.toml:

    [project.entry-points."edgora.papers"]
    auction = "my_auction.paper:PAPER"

The platform never imports a paper directly; it looks papers up here by name. The names come from package metadata, so
listing them imports nothing. A paper that cannot be imported does not affect the others.
"""

import importlib
import importlib.metadata
import logging
import sys
from collections.abc import Container, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any, Literal, NamedTuple

from edgora.allocator import own_policies
from edgora.foundation import extras
from edgora.wire.errors import NotFound, Refused

ENTRY_POINT_GROUP = "edgora.papers"
DEFAULT_PAPER = "mta"
"""The paper whose solvers need no `PAPER:` prefix in live rounds."""

_log = logging.getLogger(__name__)

Part = Literal["problem", "rounds", "plans", "mining", "learners", "goals", "reproduction"]

_SOLVING = ("solver", "search", "foreign")
_FILES = ("load_instance", "dump_instance", "load_solution", "dump_solution")
_MEMBERS: Mapping[Part, tuple[str, ...]] = {
    "problem": ("name", "solvers", "draw", *_FILES, *_SOLVING, "nothing", "solution", "score"),
    "rounds": _SOLVING,
    "plans": ("instance", "resources"),
    "mining": ("baselines", "create_miner"),
    "learners": ("algorithms", "train", "evaluate", "check_evaluation"),
}
"""What the platform uses of each part. The parts' protocols say the same, but importing them would load numpy."""
_ADD_IT = "add that as docs/reference/allocator_api.md describes"


def add_cwd_to_path() -> None:
    """Put the working directory on `sys.path`, as `python -m` does, so that a user's modules can be imported."""
    if "" not in sys.path:
        sys.path.insert(0, "")


class UnusablePaper(Refused):
    """A registered paper cannot be imported, or lacks something. The message gives the cause."""


class GrowthBenchmark(NamedTuple):
    """Sizes at which `edgora bench allocator` times every solver of a problem."""

    users_setting: str
    """The name of the setting that holds the number of users or tasks."""
    servers_setting: str
    sizes: Sequence[tuple[int, int]]  # (users, servers), smallest first
    time_limits_s: Mapping[str, float] = {}
    """The time limit in seconds for each solver that would otherwise use all the time it is given."""
    published_times: tuple[str, Sequence[tuple[int, int, float]]] | None = None
    """The times that the paper reports: a label, and rows of (users, servers, seconds)."""


class EnvBenchmark(NamedTuple):
    """An environment whose speed `edgora bench env` measures."""

    env: str
    """Its Gymnasium id."""
    module: str
    """The module that registers the id."""
    settings: dict[str, object]
    batch: int  # the number of copies that step together
    goal: float | None = None
    """The target speed in slots per second."""


@dataclass(frozen=True, kw_only=True)
class Demo:
    """What `edgora demo --paper` runs. It compares the scenario's algorithm with `Paper.baseline` and with `best`."""

    scenario: str | Path
    """The full path of a scenario's file, or the name of a bundled scenario."""
    key: Literal["policy", "fleet.allocation", "fleet.mining.policy"] = "policy"
    """The scenario's key that names the algorithm: one of the paper's `rounds`, `plans` or `mining`."""
    best: str = ""
    """The best known solver, as a value of that key."""
    measures: tuple[tuple[str, str], ...] = (("utility", "utility, gwei"),)
    """What is compared. Each pair is a figure's name, as for `edgora experiment --show`, and its label."""
    others: tuple[tuple[str, str], ...] = ()
    """Further rivals. Each pair is a value of that key, and a few words on its role."""


@dataclass(frozen=True, kw_only=True)
class Paper:
    """What a paper offers. Each `str` field is a part: a `module:object` path, imported on demand, or "" if absent."""

    problem: str
    """A `BaseProblem`, or any other `registry.Problem`: draws, reads, solves and scores instances."""
    rounds: str = ""
    """`registry.Solvers` that take a `live.LiveRound`: policies for live rounds."""
    plans: str = ""
    """`radio_plan.PlanConverter`: converts a fleet's plan request to an instance, and the solution to device shares."""
    mining: str = ""
    """`mining.MinerFactory`: policies for devices that mine."""
    learners: str = ""
    """`learn.Learning`: trains and evaluates policies."""
    goals: str = ""
    """`goals.Measure`: measures the paper's code against each of its speed and quality goals."""
    reproduction: str = ""
    """A module with one `reproduce.Reproducer` for each name in `items`."""
    items: tuple[str, ...] = ()
    """The paper's tables and figures."""
    growth: GrowthBenchmark | None = None
    environments: tuple[EnvBenchmark, ...] = ()
    solvers: tuple[str, ...] = ()
    """A bundled paper's solvers, so that a name can be checked where they cannot be imported."""
    compared: tuple[str, ...] = ()
    """The paper's own algorithm and our solver, for `edgora bench solvers`."""
    about: str = ""
    """The problem in one sentence, for the allocator's REST API and the board."""
    example: tuple[tuple[str, object], ...] = ()
    """The settings that draw the instance of that API's examples, if the default one takes long to solve."""
    baseline: str = ""
    """The solver with which the paper compares its algorithm. Live decisions are shown beside this one's."""
    live_solvers: tuple[str, ...] = ()
    """The solvers that visitors of the board may try on the instance of a live decision. None may need training."""
    measure: str = "objective"
    """What the value of a fleet's plan, or the reward of a mining slot, is called."""
    has_grants: bool = False
    """Whether its `rounds` also grant the hash power of work rounds."""
    rounds_by: Literal["utility", "latency"] = "utility"
    """By what the paper judges a round of tasks."""
    demo: Demo | None = None
    """What `edgora demo --paper` runs."""


@cache
def _registered() -> Mapping[str, str]:
    """Map each paper's name to the import path of its `Paper`. Among duplicates, the first on `sys.path` wins."""
    own_policies.add_folder_to_path()  # a paper may be installed there
    entries = reversed(list(importlib.metadata.entry_points(group=ENTRY_POINT_GROUP)))  # its own indexes are names
    return {entry.name: entry.value.partition("[")[0].strip() for entry in entries}  # without "[extras]"


def names() -> tuple[str, ...]:
    """All registered papers, in alphabetical order."""
    return tuple(sorted(_registered()))


def bundled() -> dict[str, Paper]:
    """Return our own papers, as far as they can be imported. Nobody else's code runs."""
    found = {}
    for name, path in _registered().items():
        if path.startswith("edgora."):
            with suppress(UnusablePaper):
                found[name] = paper(name)
    return found


def split_policy_name(name: str, default_paper: str) -> tuple[str, str]:
    """Split `PAPER:POLICY` into (paper, policy). Without a registered paper as prefix, return (default_paper, name)."""
    prefix, _, policy = name.partition(":")
    return (prefix, policy) if policy and prefix in names() else (default_paper, name)


def policy_name(paper: str, solver: str) -> str:
    """Return the name by which a scenario lets a paper's solver decide rounds or make plans."""
    return solver if paper == DEFAULT_PAPER else f"{paper}:{solver}"


def paper(name: str, field: str = "problem") -> Paper:
    """Return the named paper. Raises NotFound if it is not registered, and UnusablePaper if it cannot be imported.

    `field` is the option or field that the name came from, for error messages.
    """
    path = _registered().get(name)
    if path is None:
        hint = f"use one of {', '.join(names())}" if names() else "no paper is registered; install edgora again"
        raise NotFound(f"no problem {name!r}: {hint}", field=field)
    loaded = _import(name, path, field)
    if not isinstance(loaded, Paper):
        raise UnusablePaper(f"problem {name} cannot be used: {path} is not a Paper", field=field)
    return loaded


def load_part(name: str, kind: Part, field: str = "problem") -> Any:
    """Import and return one part of a paper. Raises NotFound, UnusablePaper, or Refused if it lacks the part."""
    path = getattr(paper(name, field), kind)
    if not path:
        raise Refused(f"{name} has no {kind}: use {' or '.join(names_offering(kind)) or 'another paper'}", field=field)
    if not isinstance(path, str):
        raise UnusablePaper(f"{name}'s {kind} is an object", field=field, fix='name it by its path, "module:object"')
    part = _import(name, path, field)
    if isinstance(part, type) and hasattr(part, "lacks_for"):
        raise UnusablePaper(f"{path} is a class", field=field, fix=f"name an object of it as the paper's {kind}")
    if hasattr(part, "lacks_for") and (missing := part.lacks_for(kind)):  # a `BaseProblem`
        raise UnusablePaper(f"{path} lacks {', '.join(missing)}, which {kind} need", field=field, fix=_ADD_IT)
    if missing := [member for member in _MEMBERS.get(kind, ()) if not hasattr(part, member)]:
        detail = f"{path} of the paper {name} lacks {', '.join(missing)}"
        _warn_once(detail)
        return _IncompletePart(part, missing, detail, field)
    return part


class _IncompletePart:
    """A part that lacks members. Only their use is refused, since a paper without the base class may never need them."""

    def __init__(self, part: object, missing: Sequence[str], detail: str, field: str) -> None:
        self.__state = part, missing, detail, field

    def __reduce__(self) -> tuple[object, ...]:
        return type(self), self.__state

    def __getattr__(self, member: str) -> Any:
        part, missing, detail, field = self.__state
        if member in missing:
            raise UnusablePaper(detail, field=field, fix=_ADD_IT)
        return getattr(part, member)


@cache
def _warn_once(detail: str) -> None:
    _log.warning("%s; whatever needs that will be refused", detail)


def require_fields(what: str, fields: Sequence[str], present: Container[str]) -> None:
    """Raise UnusablePaper unless all `fields` are `present` in something that a paper has returned."""
    if missing := [field for field in fields if field not in present]:
        fix = "derive the problem from edgora.allocator.base.BaseProblem, which provides that"
        raise UnusablePaper(f"{what} lacks {', '.join(missing)}", field="problem", fix=fix)


def names_offering(kind: Part | Literal["items", "growth", "environments", "compared", "demo"]) -> tuple[str, ...]:
    """Return the names of the papers that offer `kind`. Papers that cannot be imported are skipped with a warning."""
    matches = []
    for name in names():
        try:
            if getattr(paper(name), kind):
                matches.append(name)
        except UnusablePaper as error:
            _log.warning("passed over: %s", error.detail)
    return tuple(matches)


def outside_code(name: str) -> list[str]:
    """Return the paths of the parts that decide for a paper that is not bundled. Edgora's version does not cover them."""
    if name not in names() or _is_bundled(name):
        return []
    found = paper(name)
    return [path for path in (found.problem, found.rounds, found.plans, found.mining) if path]


def _is_bundled(name: str) -> bool:
    return _registered()[name].startswith("edgora.")


def outside_descriptions() -> dict[str, str]:
    """Return the `about` of each usable paper that is not bundled. Ours stay unimported, because they need numpy."""
    found = {}
    for name in names():
        if not _is_bundled(name):
            try:
                found[name] = paper(name).about
            except UnusablePaper as error:
                _log.warning("passed over: %s", error.detail)
    return found


def _import(name: str, path: str, field: str) -> Any:
    """Import `path`, a module or `module:object`, for the paper `name`. Raises UnusablePaper."""
    module, _, attribute = path.partition(":")
    package = module.partition(".")[0]
    try:
        loaded = importlib.import_module(module)
        return getattr(loaded, attribute) if attribute else loaded
    except ModuleNotFoundError as error:
        missing = error.name or ""
        library = missing.partition(".")[0]
        if library == package:
            detail = f"the code of {name} is not installed: there is no module {missing}"
            fix = f"install {package} again"
        else:
            detail = f"problem {name} needs the library {library}"
            fix = extras.install_command("solve") if package == "edgora" else f"install what {package} needs"
        raise UnusablePaper(detail, field=field, fix=fix) from error
    except Exception as error:  # a package may raise anything while it is imported
        detail = f"problem {name} cannot be imported: {type(error).__name__}: {error}"
        raise UnusablePaper(detail, field=field) from error
