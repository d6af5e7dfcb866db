"""Solve a problem by names: of the problem, and of a solver or of a user's policy.

A user's policy is `module:object`, where the object, or what the class makes without arguments, has

    propose(instance, budget_s) -> solution

A solution is a plan, or anything with `plan` and optionally `bound`. A policy that reads only `instance.table` runs
unchanged on the mta paper's instances and in live rounds (`policies`).
"""

import dataclasses
import importlib
import importlib.metadata
import math
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Protocol

from edgora.allocator import papers
from edgora.allocator.arrays import Settings
from edgora.allocator.files import written_later
from edgora.allocator.learn.problem import Evaluation, Learning, Note, silent
from edgora.allocator.places import Places
from edgora.allocator.solvers import Found, Search, Solver
from edgora.wire.errors import EdgoraError, NotFound, Refused

__all__ = [
    "PROBLEMS",
    "Chosen",
    "Policy",
    "PolicyError",
    "Problem",
    "Solvers",
    "draw",
    "evaluate",
    "learning",
    "policy",
    "problem",
    "shipped",
    "solve",
    "user_policy",
    "versions",
]

PROBLEMS = papers.names()  # released name

FOREIGN_BUDGET_S = 60.0
"""budget_s of a user's policy in `solve` where no time limit is given."""

Instance = Any
"""A problem's own instance, solution or score: the registry hands them through and looks at none of their fields."""


class PolicyError(EdgoraError):
    """A user's policy raised, or answered something that is not a solution."""

    code = "policy_failed"


class Policy(Protocol):
    def propose(self, instance: Instance, budget_s: float) -> object: ...


class Solvers(Protocol):
    """Solvers by name, and users' policies beside them, for one kind of instance.

    Where instances have several slots, an optional method `ask(policy, instance, budget_s)` asks a user's policy for one
    slot at a time; without it the policy is given the whole instance.
    """

    def solver(self, name: str, settings: Settings) -> Any:
        """The solver of this name with its options. Raises NotFound, Refused."""
        ...

    def search(self, solver: Any, instance: Instance, search: Search) -> Found:
        """Run a solver."""
        ...

    def foreign(self, answer: object, instance: Instance) -> Found:
        """A user policy's answer as a plan. Raises Refused."""
        ...


class Problem(Solvers, Protocol):
    """A problem with files: instances and solutions can be drawn, stored and scored."""

    name: str
    solvers: tuple[str, ...]

    def draw(self, seed: int, settings: Settings) -> Instance: ...
    def load_instance(self, data: bytes) -> Instance: ...
    def dump_instance(self, instance: Instance) -> bytes: ...
    def load_solution(self, data: bytes, instance: Instance) -> Any: ...
    def dump_solution(self, solution: Any) -> bytes: ...
    def score(self, instance: Instance, solution: Any) -> Any: ...

    def nothing(self, instance: Instance) -> Found:
        """A plan that is always allowed: what is left of a search that was cut off before it had one."""
        ...

    def solution(self, instance: Instance, solver: str, seed: int, found: Found, wall_s: float, cpu_s: float) -> Any:
        """Audit and value a plan."""
        ...


class Chosen:
    """A solver with its options, or a user's policy; itself a `Policy`, whose answers are plans."""

    def __init__(self, room: Solvers, name: str, seed: int, settings: Settings, user: Policy | None) -> None:
        """room: the solvers of a problem (released name)."""
        self._solvers, self._seed, self._user = room, seed, user
        self.name = name
        self._solver: Solver | None = None
        if user is None:
            self._solver = room.solver(name.rpartition(":")[2], settings)
        elif settings:
            raise Refused(f"{name} is a user's policy and takes no settings", field=next(iter(settings)))
        self.libraries = self._solver.libraries if self._solver else ()

    @property
    def stoppable(self) -> bool:
        """Whether it looks at the search's stop and deadline; a user's policy knows its budget only."""
        return self._solver is not None

    def limit_s(self, asked: float | None) -> float | None:
        if asked is not None:
            return asked
        return self._solver.default_limit_s if self._solver else FOREIGN_BUDGET_S

    def search(self, instance: Instance, search: Search) -> Found:
        if self._user is None:
            return self._solvers.search(self._solver, instance, search)
        budget_s = search.left_s()
        try:
            answer = self._asked(self._user, instance, budget_s if math.isfinite(budget_s) else FOREIGN_BUDGET_S)
            return self._solvers.foreign(answer, instance)
        except Refused as error:
            raise PolicyError(f"policy {self.name}: {error.detail}", field=error.field) from error
        except Exception as error:  # a user's code may raise anything
            raise PolicyError(f"policy {self.name} raised {type(error).__name__}: {error}") from error

    def _asked(self, user: Policy, instance: Instance, budget_s: float) -> object:
        """The user's answer; a problem whose instances have several slots asks for one slot at a time."""
        ask: Callable[[Policy, Instance, float], object] | None = getattr(self._solvers, "ask", None)
        return user.propose(instance, budget_s) if ask is None else ask(user, instance, budget_s)

    def propose(self, instance: Instance, budget_s: float) -> Found:
        """A plan within about budget_s of wall time. Raises PolicyError, Refused."""
        return self.search(instance, Search(self._seed, time.monotonic() + budget_s))


def problem(name: str) -> Problem:
    """The problem of this name. Raises NotFound, or Refused where it cannot be imported."""
    found: Problem = papers.part(name, "problem")
    return found


def policy(problem_name: str, name: str, *, seed: int = 0, settings: Settings | None = None) -> Chosen:
    """A solver by its name, or a user's `module:object`.

    `PAPER:` before either takes what another paper offers for live rounds, as `baas:exact`.
    """
    paper, inner = papers.split(name, problem_name)
    solvers: Solvers = problem(problem_name) if inner == name else papers.part(paper, "rounds")
    return Chosen(solvers, name, seed, settings or {}, user_policy(inner) if ":" in inner else None)


def solve(
    problem_name: str,
    solver: str | Policy,
    instance: Instance,
    *,
    seed: int = 0,
    time_limit_s: float | None = None,
    settings: Settings | None = None,
    stopped: Callable[[], bool] | None = None,
    report: Callable[[float, float | None], None] | None = None,
) -> Any:
    """Solve an instance and return the audited solution.

    `stopped` is asked now and then; once it says True, the best plan so far is the solution. Only with `stopped` does
    Ctrl-C end the search in the same way; without it, KeyboardInterrupt passes on, so that a sweep ends and takes no
    half-done search for a result. `report` hears worth and bound of each improvement. Raises NotFound for a name,
    Refused for a setting or an instance that does not fit, PolicyError for a user's policy.
    """
    paper_problem = problem(problem_name)
    if not 0 <= seed < 2**63:
        raise Refused(f"seed is {seed}: must be within 0..2^63-1", field="seed")
    if isinstance(solver, str):
        chosen = policy(problem_name, solver, seed=seed, settings=settings)
    else:
        name = f"{type(solver).__module__}:{type(solver).__qualname__}"
        chosen = Chosen(paper_problem, name, seed, settings or {}, solver)
    limit_s = chosen.limit_s(time_limit_s)
    search = Search(seed, None if limit_s is None else time.monotonic() + limit_s)
    search.stopped, search.report = stopped or search.stopped, report or search.report
    wall, cpu = time.perf_counter(), time.process_time()
    try:
        found = chosen.search(instance, search)
    except KeyboardInterrupt:
        if stopped is None:
            raise
        found = search.best or paper_problem.nothing(instance)
    wall, cpu = time.perf_counter() - wall, time.process_time() - cpu
    found = dataclasses.replace(found, info={**found.info, "versions": versions(chosen.libraries)})
    return paper_problem.solution(instance, chosen.name, seed, found, wall, cpu)


def draw(paper_problem: Problem, seed: int, settings: Settings, places: Places | None = None) -> Instance:
    """Draw an instance, with stations and users at real places if they are given. Raises Refused."""
    if places is None:
        return paper_problem.draw(seed, settings)
    if not getattr(paper_problem, "mapped", False):
        able = " or ".join(name for name in papers.names() if getattr(problem(name), "mapped", False))
        raise Refused(f"{paper_problem.name} has no places", field="--data", fix=f"use {able}")
    return paper_problem.draw(seed, settings, places)  # type: ignore[call-arg]  # of those that are mapped


def learning(problem_name: str) -> Learning:
    """The learners of a problem. Raises NotFound, or Refused where the problem has none."""
    found: Learning = papers.part(problem_name, "learners")
    return found


def shipped() -> dict[str, Path]:
    """The trained policies that come with the papers, by `PROBLEM:FILE`."""
    folders = {name: getattr(learning(name), "weights", None) for name in papers.offering("learners")}
    return {
        f"{name}:{file.stem}": file
        for name, folder in folders.items()
        if folder is not None
        for file in sorted(folder.glob("*.npz"))
    }


def evaluate(
    problem_name: str,
    name: str,
    seeds: range,
    *,
    settings: Settings | None = None,
    trace: Path | None = None,
    note: Note = silent,
) -> Evaluation:
    """Play a policy, named as a file, a solver or `module:object`, on one environment for each seed."""
    learners = learning(problem_name)
    if trace is not None:
        written_later(trace, "--trace")
    chosen = user_policy(name) if ":" in name and not Path(name).exists() else name
    return learners.evaluate(chosen, seeds, settings or {}, trace, note)


def versions(libraries: tuple[str, ...]) -> dict[str, str]:
    """Versions that a result depends on: ours and those of the solver's libraries."""
    return {name: importlib.metadata.version(name) for name in ("edgora", *libraries)}


def user_policy(name: str) -> Policy:
    """The policy at `module:object`. Raises NotFound if it cannot be imported, Refused if it is no policy."""
    module, _, attribute = name.partition(":")
    try:
        found: Any = importlib.import_module(module)
        for part in attribute.split("."):
            found = getattr(found, part)
        made = found() if isinstance(found, type) else found
    except Exception as error:  # so may a user's module while it is imported
        raise NotFound(f"no policy {name!r}: {type(error).__name__}: {error}", field="solver") from error
    if not callable(getattr(made, "propose", None)):
        raise Refused(f"policy {name} has no method propose(instance, budget_s)", field="solver")
    user: Policy = made
    return user
