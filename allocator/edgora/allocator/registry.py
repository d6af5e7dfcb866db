"""Looks up problems, solvers and user policies by name, and solves instances with them.

A user's policy is named as `module:object`. If the object is a class, it is instantiated with the options
that a scenario gives. The policy must have the method

    propose(instance, budget_s) -> solution

A solution is a plan, or anything with `plan` and optionally `bound`. A policy that reads only a `view.RoundView` runs
unchanged on instances of the problem `mta` and in live rounds, which allocate a running platform's tasks (`policies`).
Each problem comes from a research paper and has that paper's short name, such as `mta` or `baas`.
"""

import dataclasses
import importlib
import importlib.metadata
import math
import time
from collections.abc import Callable, Iterable
from functools import cache
from pathlib import Path
from typing import Any, Protocol

from edgora.allocator import own_policies, papers
from edgora.allocator.formats.arrays import Settings
from edgora.allocator.formats.files import check_writable, seed_range
from edgora.allocator.learn.problem import Evaluation, Learning, Note, ignore_progress
from edgora.allocator.neighbourhoods import TracePositions
from edgora.allocator.solvers import Found, Search, Solver
from edgora.foundation.numpy_values import from_numpy, takes_numpy
from edgora.wire.errors import EdgoraError, NotFound, Refused

_USER_BUDGET_S = 60.0
"""The `budget_s` that a user's policy gets when no time limit is given."""

Instance = Any
"""A problem's own instance, solution or score type. The registry passes these through without reading their fields."""


class PolicyError(EdgoraError):
    """A user's policy raised an exception, or returned something that is not a solution."""

    code = "policy_failed"


class Policy(Protocol):
    def propose(self, instance: Instance, budget_s: float) -> object: ...


class Solvers(Protocol):
    """Creates and runs the solvers for one kind of instance, and interprets the answers of user policies.

    If instances span several time slots, an optional method `ask(policy, instance, budget_s)` calls a user's policy
    once per slot. Without that method, the policy receives the whole instance.
    """

    def solver(self, name: str, settings: Settings) -> Any:
        """Create the named solver with these options. Raises NotFound or Refused."""
        ...

    def search(self, solver: Any, instance: Instance, search: Search) -> Found:
        """Run a solver."""
        ...

    def foreign(self, answer: object, instance: Instance) -> Found:
        """Convert a user policy's answer to a `Found`. Raises Refused."""
        ...


class Problem(Solvers, Protocol):
    """A problem whose instances can be drawn at random, and whose instances and solutions can be stored and scored."""

    name: str
    solvers: tuple[str, ...]
    """The names that `solver` accepts."""

    def draw(self, seed: int, settings: Settings) -> Instance:
        """Return a random instance. Raises Refused for a setting."""
        ...

    def load_instance(self, data: bytes) -> Instance:
        """Parse an instance's file. Raises Refused."""
        ...

    def dump_instance(self, instance: Instance) -> bytes:
        """Encode an instance as a JSON object."""
        ...

    def load_solution(self, data: bytes, instance: Instance) -> Any:
        """Parse a solution's file. Raises Refused."""
        ...

    def dump_solution(self, solution: Any) -> bytes:
        """Encode a solution as a JSON object."""
        ...

    def score(self, instance: Instance, solution: Any) -> Any:
        """Check a solution's plan and claims, and return an object with the fields of `Score`."""
        ...

    def nothing(self, instance: Instance) -> Found:
        """Return a trivial feasible plan, for a search that was interrupted before it found any."""
        ...

    def solution(self, instance: Instance, solver: str, seed: int, found: Found, wall_s: float, cpu_s: float) -> Any:
        """Check the plan's constraints, compute its objective, and return a document like `Solution`."""
        ...


class PolicyRunner:
    """Wraps a configured solver or a user's policy as a `Policy` that returns a `Found`."""

    def __init__(self, solvers: Solvers, name: str, seed: int, settings: Settings, user: Policy | None) -> None:
        """If there is no `user` policy, `name` selects one of the solvers."""
        self._solvers = solvers
        self._seed = seed
        self._user = user
        self.name = name
        self._solver: Solver | None = None
        if user is None:
            self._solver = solvers.solver(name.rpartition(":")[2], settings)  # without a `PAPER:` prefix
        elif settings:
            raise Refused(f"{name} is a user's policy and takes no settings", field=next(iter(settings)))
        self.libraries: tuple[str, ...] = getattr(self._solver, "libraries", ())

    @property
    def stoppable(self) -> bool:
        """Whether the search honours a stop request and a deadline. A user's policy only receives its time budget."""
        return self._solver is not None

    def limit_s(self, asked: float | None) -> float | None:
        """Return the time limit `asked` for, or the policy's default. None means no limit."""
        if asked is not None:
            return asked
        return getattr(self._solver, "default_limit_s", None) if self._solver else _USER_BUDGET_S

    def search(self, instance: Instance, search: Search) -> Found:
        if self._user is None:
            return self._solvers.search(self._solver, instance, search)
        budget_s = search.left_s()
        if not math.isfinite(budget_s):
            budget_s = _USER_BUDGET_S
        ask = getattr(self._solvers, "ask", None)
        try:
            answer = self._user.propose(instance, budget_s) if ask is None else ask(self._user, instance, budget_s)
            return self._solvers.foreign(answer, instance)
        except Refused as error:
            raise PolicyError(f"policy {self.name}: {error.detail}", field=error.field) from error
        except Exception as error:  # a user's code may raise anything
            raise PolicyError(f"policy {self.name} raised {type(error).__name__}: {error}") from error

    def propose(self, instance: Instance, budget_s: float) -> Found:
        """Return a plan within about `budget_s` seconds of wall time. Raises PolicyError or Refused."""
        return self.search(instance, Search(self._seed, time.monotonic() + budget_s))


def problem(name: str) -> Problem:
    """Return the named problem. Raises NotFound, or Refused if it cannot be imported."""
    paper_problem: Problem = papers.load_part(name, "problem")
    return paper_problem


@takes_numpy
def policy(problem_name: str, name: str, *, seed: int = 0, settings: Settings | None = None) -> PolicyRunner:
    """Return the named solver, or the user's policy `module:object`.

    With a `PAPER:` prefix, as in `baas:exact`, the name refers to that paper's policies for live rounds.
    """
    paper, unprefixed = papers.split_policy_name(name, problem_name)
    has_prefix = unprefixed != name
    solvers: Solvers = papers.load_part(paper, "rounds") if has_prefix else problem(problem_name)
    return PolicyRunner(solvers, name, seed, settings or {}, user_policy(unprefixed) if ":" in unprefixed else None)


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
    clock: Callable[[], float] | None = None,
) -> Any:
    """Solve an instance and return the solution, checked against the problem's constraints.

    The solver polls `stopped`. Once it returns True, the best plan so far becomes the solution. If `stopped` is given,
    Ctrl-C ends the search in the same way. Otherwise KeyboardInterrupt propagates, so that a sweep does not record an
    unfinished search as a result. `report` is called with the objective and the bound of each improvement.
    `clock` measures the time limit in place of the wall clock.

    Raises NotFound for an unknown name, Refused for an invalid setting or instance, and PolicyError if a user's policy
    fails.
    """
    paper_problem = problem(problem_name)
    seed, time_limit_s, settings = from_numpy((seed, time_limit_s, settings))
    if not 0 <= seed < 2**63:
        raise Refused(f"seed is {seed}: must be within 0..2^63-1", field="seed")
    if isinstance(solver, str):
        chosen = policy(problem_name, solver, seed=seed, settings=settings)
    else:
        name = f"{type(solver).__module__}:{type(solver).__qualname__}"
        chosen = PolicyRunner(paper_problem, name, seed, settings or {}, solver)
    limit_s = chosen.limit_s(time_limit_s)
    clock = clock or time.monotonic
    search = Search(seed, None if limit_s is None else clock() + limit_s, clock=clock)
    search.stopped = stopped or search.stopped
    search.report = report or search.report
    wall_start, cpu_start = time.perf_counter(), time.process_time()
    try:
        found = chosen.search(instance, search)
    except KeyboardInterrupt:
        if stopped is None:
            raise
        found = search.best or paper_problem.nothing(instance)
    wall_s, cpu_s = time.perf_counter() - wall_start, time.process_time() - cpu_start
    papers.require_fields(f"the result of {problem_name}'s search()", ("info",), dir(found))
    found = dataclasses.replace(found, info={**found.info, "versions": versions(chosen.libraries)})
    return paper_problem.solution(instance, chosen.name, seed, found, wall_s, cpu_s)


@takes_numpy
def draw(paper_problem: Problem, seed: int, settings: Settings, places: TracePositions | None = None) -> Instance:
    """Draw an instance, with stations and users at real places if they are given. Raises Refused."""
    if places is None:
        return paper_problem.draw(seed, settings)
    if not getattr(paper_problem, "mapped", False):  # whether its `draw` takes places
        names = " or ".join(name for name in papers.names() if getattr(problem(name), "mapped", False))
        raise Refused(f"{paper_problem.name} has no places", field="--data", fix=f"use {names}")
    return paper_problem.draw(seed, settings, places)  # type: ignore[call-arg]  # checked above


def split_instance_options(settings: Settings) -> tuple[dict[str, object], dict[str, object]]:
    """Return the settings `instance.NAME`, by NAME, and all others."""
    prefix = "instance."
    options = {name.removeprefix(prefix): value for name, value in settings.items() if name.startswith(prefix)}
    return options, {name: value for name, value in settings.items() if not name.startswith(prefix)}


def read_instance(paper_problem: Problem, data: bytes, options: Settings) -> Instance:
    """Parse an instance's file. `options` are for a problem that reads plain tables. Raises Refused."""
    read_table = getattr(paper_problem, "read_table", None)
    if read_table is not None and (instance := read_table(data, options)) is not None:
        return instance
    if options:
        name = f"instance.{min(options)}"
        raise Refused(f"{name} is for plain tables, and this is none", field=name, fix="leave it out")
    return paper_problem.load_instance(data)


def learning(problem_name: str) -> Learning:
    """Return a problem's learners, which train policies. Raises NotFound, or Refused if the problem has none."""
    learners: Learning = papers.load_part(problem_name, "learners")
    return learners


def shipped_policies() -> dict[str, Path]:
    """Return the files of the trained policies that ship with the papers, keyed by `PROBLEM:FILE`."""
    folders = {name: getattr(learning(name), "weights", None) for name in papers.names_offering("learners")}
    return {
        f"{name}:{file.stem}": file
        for name, folder in folders.items()
        if folder is not None
        for file in sorted(folder.rglob("*.npz"))
    }


@takes_numpy
def evaluate(
    problem_name: str,
    name: str,
    seeds: Iterable[int],
    *,
    settings: Settings | None = None,
    trace: Path | None = None,
    note: Note = ignore_progress,
) -> Evaluation:
    """Evaluate a policy on one environment per seed. `name` is a file, a solver's name, or `module:object`.

    `trace` is a file that records every time slot. `note` receives the progress.
    """
    learners = learning(problem_name)
    if trace is not None:
        check_writable(trace, "--trace")
    chosen = user_policy(name) if ":" in name and not Path(name).exists() else name
    return learners.evaluate(chosen, seed_range(seeds), settings or {}, trace, note)


_version = cache(importlib.metadata.version)  # it reads and parses a file, which takes longer than a small solve


def versions(libraries: tuple[str, ...]) -> dict[str, str]:
    """Return the installed versions of edgora and of these libraries."""
    return {name: _version(name) for name in ("edgora", *libraries)}


def user_policy(name: str, options: Settings | None = None) -> Policy:
    """Load the policy `module:object`. If it is a class, `options` are its keyword arguments.

    Raises NotFound if that fails, and Refused if it has no `propose` method.
    """
    module, _, attribute = name.partition(":")
    own_policies.add_folder_to_path()
    try:
        target: Any = importlib.import_module(module)
        for part in attribute.split("."):
            target = getattr(target, part)
        candidate = target(**(options or {})) if isinstance(target, type) else target
    except Exception as error:  # importing a user's module may raise anything
        raise NotFound(f"no policy {name!r}: {type(error).__name__}: {error}", field="solver") from error
    if options and candidate is target:
        raise Refused(f"policy {name} is no class, so it takes no options", field=min(options), fix="name its class")
    if not callable(getattr(candidate, "propose", None)):
        raise Refused(f"policy {name} has no method propose(instance, budget_s)", field="solver")
    user: Policy = candidate
    return user
