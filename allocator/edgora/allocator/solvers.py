"""Shared by all problems: the state of a search, creating a solver by name, and reading a user policy's answer.

A solver checks `Search.should_stop` between steps, passes each better plan to `Search.keep`, and returns a `Found`. A
caller that stops the search (on Ctrl-C, or when a round closes) still has the best plan so far.

A problem is the model of one paper, such as mta, tcr or dpe. A user policy is a user's own solver (see `registry`).
"""

import math
import pkgutil
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, ClassVar, Literal, Protocol

import numpy as np

from edgora.allocator.formats.arrays import Settings, StrictStruct
from edgora.allocator.formats.files import check_writable, checked_indices, read_settings
from edgora.allocator.table import Table
from edgora.foundation.numpy_values import from_numpy
from edgora.wire.errors import NotFound, Refused

Status = Literal["done", "optimal", "time_limit", "interrupted", "numerical"]
"""Why a search ended: its own stopping rule, a proof of optimality, the deadline, the caller, or numerical failure."""
STOPPED_BY = {
    "time_limit": "reached its time limit",
    "interrupted": "was interrupted",
    "numerical": "met numerical trouble",
}
"""In words, the statuses with which a solver returns its best plan so far."""
_RIVAL_S = 1.0
"""A score tests a claimed bound against a plan of the problem's own solver, which gets this many seconds."""


@dataclass(frozen=True, slots=True)
class Found:
    """A plan and what is known about it."""

    plan: Any
    """The plan in the problem's own type: a `Plan` for mta, a `Decision` for tcr and dpe."""
    bound: float | None = None
    """A proven upper bound on the objective of any plan, or None."""
    status: Status = "done"
    info: Mapping[str, object] = field(default_factory=dict)
    """Further details, such as iteration counts and curves. The values must be JSON-serialisable."""


def _no_report(objective: float, bound: float | None) -> None:
    """Report nothing."""


class StepClock:
    """A clock that advances only when it is read, so that a budget is a number of steps and the result repeats."""

    def __init__(self, budget_s: float, steps: int) -> None:
        """`budget_s` will have passed after `steps` readings."""
        self.steps = steps
        self._step_s = budget_s / steps
        self._readings = 0

    def __call__(self) -> float:
        self._readings += 1
        return self._readings * self._step_s

    def rewind(self) -> None:
        """Begin again at 0, so that rounding does not depend on how many searches came before."""
        self._readings = 0


@dataclass(slots=True)
class Search:
    """The seed, limits and best result so far of one solver call."""

    seed: int = 0
    deadline: float | None = None
    """The time on `clock` at which the search must end. With None, only the solver's own stopping rule applies."""
    stopped: Callable[[], bool] = bool
    """Returns True once the caller wants the search to stop. The default, `bool`, always returns False."""
    report: Callable[[float, float | None], None] = _no_report
    """Called with the objective and the bound of each improvement, for progress displays."""
    best: Found | None = None
    """The last result that the solver passed to `keep`."""
    clock: Callable[[], float] = time.monotonic
    """The clock for the deadline. Benchmarks that limit CPU time use `time.process_time`."""

    @property
    def steps(self) -> int | None:
        """The budget in steps if the clock counts those. A solver must then not let real time decide anything."""
        return self.clock.steps if isinstance(self.clock, StepClock) else None

    def left_s(self) -> float:
        """Seconds until the deadline, never negative; infinite without one."""
        return math.inf if self.deadline is None else max(0.0, self.deadline - self.clock())

    def should_stop(self) -> bool:
        """Whether the caller has stopped the search or the deadline has passed."""
        return self.stopped() or self.left_s() <= 0.0

    def status(self, default: Status = "done") -> Status:
        """Return the status of a search that ends now: "interrupted" or "time_limit" if one applies, else `default`."""
        if self.stopped():
            return "interrupted"
        return "time_limit" if self.left_s() <= 0.0 else default

    def keep(self, found: Found, worth: float) -> None:
        """Record and report an improved plan, whose objective is `worth`. An interrupted search returns it."""
        self.best = found
        self.report(worth, found.bound)


def rival_search() -> Search:
    """Return the search in which a score looks for a plan that refutes a bound."""
    return Search(deadline=time.monotonic() + _RIVAL_S)


class Solver(Protocol):
    """An immutable record of solver options, whose fields are the `--set` keys. Each problem adds a solving method."""

    @property
    def default_limit_s(self) -> float | None:
        """The limit in seconds of wall time if `--time-limit` is not given. None means that the solver stops itself."""
        ...

    @property
    def libraries(self) -> tuple[str, ...]:
        """The Python distributions whose versions affect the solver's results."""
        ...


class SolverOptions(StrictStruct, frozen=True):
    """Base class for solvers. By default, a solver has no time limit and depends only on NumPy."""

    default_limit_s: ClassVar[float | None] = None
    """The time limit in seconds if `--time-limit` is not given."""
    libraries: ClassVar[tuple[str, ...]] = ("numpy",)
    """The distributions whose versions a solution records."""


class PaperProblem(ABC):
    """A `registry.Problem` that delegates to a paper's `instances` and `solutions` modules.

    The bundled papers use it, because their files have formats of their own. A new paper derives from `BaseProblem`.
    """

    name: str
    solver_classes: Mapping[str, str | type[Any]]
    """The solvers by name. Each is a class or a `module:object` path, as described in `solver_of`."""
    instances: Any  # a module with `Instance`, `draw`, `load` and `dump`; for /docs, `InstanceFile`, `EXAMPLE`, `DRAW_SETTINGS`
    solutions: Any  # a module with `build`, `load`, `dump` and `score`; for /docs, `Solution` and `Score`
    mapped: bool = False
    """Whether `draw`, which generates a random instance, accepts the positions of real stations and users."""

    def __init__(self) -> None:
        self.solvers = tuple(sorted(self.solver_classes))
        self.draw = self.instances.draw
        self.load_instance = self.instances.load
        self.dump_instance = self.instances.dump
        self.load_solution = self.solutions.load
        self.dump_solution = self.solutions.dump
        self.score = self.solutions.score

    @abstractmethod
    def nothing(self, instance: object) -> Found:
        """Return a trivial plan that is always feasible."""

    def require_instance(self, instance: object) -> Any:
        """Return `instance`. Raises Refused if it is not an instance of this problem."""
        if not isinstance(instance, self.instances.Instance):
            raise Refused(f"{self.name} needs a {self.name} instance, not a {type(instance).__name__}")
        return instance

    def solution(self, instance: object, solver: str, seed: int, found: Found, wall_s: float, cpu_s: float) -> Any:
        return self.solutions.build(self.require_instance(instance), solver, seed, found, wall_s, cpu_s)

    def solver(self, name: str, settings: Settings) -> Any:
        """Create the named solver with these options. Raises NotFound for the name, and Refused for an option."""
        return solver_of(self.name, self.solver_classes, name, settings)


class TracedProblem(PaperProblem):
    """A problem whose solvers also accept the option `trace`, a file that records each time slot of a run."""

    def solver(self, name: str, settings: Settings) -> "Traced":
        return traced_of(self.name, self.solver_classes, name, settings)


@dataclass(frozen=True, slots=True)
class Traced:
    """A solver, and the file to which the trace of its run is written."""

    solver: Any
    trace: Path | None

    @property
    def default_limit_s(self) -> float | None:
        limit: float | None = self.solver.default_limit_s
        return limit

    @property
    def libraries(self) -> tuple[str, ...]:
        names: tuple[str, ...] = self.solver.libraries
        return names


def solver_of(problem: str, solvers: Mapping[str, str | type[Any]], name: str, settings: Settings) -> Any:
    """Create the named solver with these options.

    Each value of `solvers` is an immutable msgspec Struct class whose fields are the `--set` keys, or the
    `module:object` path of such a class. A path is imported on demand, so that one solver does not load the libraries
    of another. Raises NotFound for an unknown name, and Refused for an invalid option.
    """
    target = solvers.get(name)
    if target is None:
        names = ", ".join(sorted(solvers))
        raise NotFound(f"{problem} has no solver {name!r}: use one of {names}, or module:object", field="solver")
    return read_settings(settings, solver_class(target), f"{problem} solver {name}")


def solver_class(target: str | type[Any]) -> type[Any]:
    """Return the class, and import it if it is given as a `module:object` path."""
    return pkgutil.resolve_name(target) if isinstance(target, str) else target


def traced_of(problem: str, solvers: Mapping[str, str | type[Any]], name: str, settings: Settings) -> Traced:
    """Like `solver_of`, but also accept the option `trace`, a file path."""
    options = dict(settings)
    path = options.pop("trace", None)
    solver = solver_of(problem, solvers, name, options)
    if not (path is None or isinstance(path, str)):
        raise Refused(f"trace is {path!r}: must be a file's path", field="trace")
    return Traced(solver, None if path is None else check_writable(Path(path), "--trace"))


def plan_and_bound(answer: object) -> tuple[Any, float | None]:
    """Return (plan, bound) from a user policy's answer: a bare plan, or a mapping or object with `plan` and `bound`."""
    if isinstance(answer, Mapping):
        plan, bound = answer.get("plan", answer), answer.get("bound")
    else:
        plan, bound = getattr(answer, "plan", answer), getattr(answer, "bound", None)
    if (bound := from_numpy(bound)) is None:
        return plan, None
    if isinstance(bound, bool) or not isinstance(bound, int | float) or not math.isfinite(bound):
        raise Refused(f"must answer a finite bound or none, answered {bound!r:.60}", field="bound")
    return plan, float(bound)


def table_of(instance: object) -> Table:
    """Return the assignment table of a live round or an instance. Raises Refused if it has none."""
    table = getattr(instance, "table", None)
    if not isinstance(table, Table):
        raise Refused(f"an instance with an assignment table is needed, not a {type(instance).__name__}")
    return table


def read_table_answer(answer: object, table: Table) -> Found:
    """Convert a user policy's answer, with one server index per task, to a `Found`. Raises Refused."""
    if isinstance(answer, Found):
        return answer
    plan, bound = plan_and_bound(answer)
    if type(plan) is np.ndarray and plan.dtype == np.int64 and plan.shape == (table.m,):
        plan = plan.copy()  # the usual answer, whose conversion would take as long as a small policy
        plan.flags.writeable = False
        return Found(plan, bound)
    # The range is wide on purpose: whether the servers exist is checked later, with the rest of the plan.
    return Found(checked_indices("plan", plan, table.m, -(10**15), 10**15), bound)
