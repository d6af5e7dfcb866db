"""Old names and calls of the allocators. Those of training and of learned policies are in `learners`."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from types import ModuleType
from typing import TYPE_CHECKING, Any

from edgora.compat.patches import adds, after, computes, converts, replaces

if TYPE_CHECKING:
    from edgora.allocator.conic.program import ConvexProgram, Solver
    from edgora.allocator.formats.arrays import Bools, Floats, Ints
    from edgora.allocator.privacy.exact import MinerTables
    from edgora.allocator.privacy.policies import RewardTerms
    from edgora.allocator.solvers import TracedProblem
    from edgora.allocator.tcr.pairs import Leaves


@after("edgora.allocator.formats.arrays")
def _released_field_orders(arrays: ModuleType) -> None:
    """A metaclass cannot be changed later, so it is replaced before any struct is defined with it."""
    from edgora.compat.fields import FormerFieldOrder

    vars(arrays)["StructMeta"] = FormerFieldOrder


@computes("edgora.allocator.registry:PROBLEMS")
@computes("edgora.allocator.goals.measured:PROBLEMS")
def _problems() -> object:
    from edgora.allocator import papers

    return papers.names()


@computes("edgora.allocator.fleet.radio_plan:PROBLEMS")
def _problems_with_plans() -> object:
    from edgora.allocator import papers

    return papers.names_offering("plans")


@computes("edgora.allocator.reproduce:ITEMS")
@computes("edgora.allocator.reproduce.item:ITEMS")
def _items() -> object:
    from edgora.allocator import papers

    return {paper: papers.paper(paper).items for paper in papers.names_offering("items")}


@computes("edgora.allocator.solvers:TracedProblem.learning")
def _learning(self: TracedProblem) -> object:
    from edgora.allocator import papers

    return papers.load_part(self.name, "learners")


@converts("edgora.allocator.reproduce.item:Spread.__init__")
def _spread(self: Any, mean: float, half: float, low: float | None = None, high: float | None = None) -> None:
    """DPE's `Spread` had a range. TCR's had none, and other digits in its text."""
    if low is None or high is None:
        type(self).__init__(self, mean, half, float("nan"), float("nan"), f"{mean:.3g} ± {half:.2g}")
    else:
        type(self).__init__(self, mean, half, low, high, f"{mean:.2f} ± {half:.2f}")


# ---- conic

_PROGRAM = "edgora.allocator.conic.program:ConvexProgram"


@adds(f"{_PROGRAM}.compile")
def _compile(self: ConvexProgram, solver: Solver = "clarabel") -> None:
    from edgora.allocator.conic.program import require_solver

    require_solver(solver)
    vars(self).setdefault("_compiled_for", set()).add(solver)  # cvxpy compiles at the first solve


@computes(f"{_PROGRAM}.compilations")
def _compilations(self: ConvexProgram) -> int:
    return len(vars(self).get("_compiled_for", ()))


@replaces(f"{_PROGRAM}.solve")
def _solve(
    solve: Callable[..., Any],
    self: ConvexProgram,
    solver: Solver = "clarabel",
    max_iter: int | None = None,
    *,
    tolerance: float | None = None,
    time_limit_s: float | None = None,
    trace: bool = False,
    **values: Any,
) -> object:
    """With `trace`, Clarabel solves a second time to report its iterations."""
    _compile(self, solver)
    result = solve(self, solver, max_iter, tolerance=tolerance, time_limit_s=time_limit_s, **values)
    if trace and solver == "clarabel":
        object.__setattr__(result, "steps", self.trace_iterations()[: result.iterations + 1])
    return result


@after("edgora.allocator.conic.program")
def _result_with_steps(program: ModuleType) -> None:
    from dataclasses import field, make_dataclass

    base = program.SolveResult
    steps = ("steps", Sequence[Any], field(default=(), repr=False))
    cls: Any = make_dataclass("SolveResult", [steps], bases=(base,), frozen=True)
    cls.__module__, cls.__doc__ = base.__module__, base.__doc__
    vars(program)["SolveResult"] = cls


# ---- mta


@adds("edgora.allocator.mta.prices:refined")
def _refined(table: Any, found: Any, cold: float | None = None, search: Any = None) -> object:
    from edgora.allocator.mta import prices

    cold = prices.FINAL_TEMPERATURE if cold is None else cold
    return prices.refine_prices(table, found, prices.SAMPLED_TEMPERATURE, cold, search)


@converts("edgora.allocator.mta.core_problem:CoreProblem.__new__")
def _core(cls: Any, tasks: Ints, value: Floats, weight: Floats, room: Floats, unit: float) -> object:
    return tuple.__new__(cls, (tasks, value, weight, room, bool(unit)))


@computes("edgora.allocator.mta.core_problem:CoreProblem.unit")
def _unit(self: Any) -> float:
    return float(self.integer_weights)


@adds("edgora.allocator.mta.ruin_recreate:RuinRecreate.worth")
def _worth(self: Any, plan: Ints) -> float:
    [tasks] = (plan >= 0).nonzero()
    return float(self._core.value[plan[tasks], tasks].sum())


@computes("edgora.allocator.mta.solvers.qlearning:Learning.parameters")
def _parameters(self: Any) -> object:
    from edgora.allocator.mta.solvers.qlearning import Parameters

    return Parameters(self.rate, self.discount, self.epsilon)


# ---- privacy

_TERMS = "edgora.allocator.privacy.policies:RewardTerms"


@adds("edgora.allocator.privacy.exact:MinerTables.metric")
def _metric(self: MinerTables, name: str) -> Floats:
    return self.metrics[name]


@adds(f"{_TERMS}.more")
def _more(self: RewardTerms, gain: Floats) -> RewardTerms:
    from dataclasses import replace

    return replace(self, gain=self.gain + gain)


@adds(f"{_TERMS}.total")
def _total(self: RewardTerms, x: Bools) -> Floats:
    """Return the value of a decision for each system (B,)."""
    streams, work = x.sum(axis=2), (self.work * x).sum(axis=2)
    waiting_alone = (work * (streams - 1).clip(0)).sum(axis=1)  # `value` counts this much already
    waiting = work.sum(axis=1) * (streams.sum(axis=1) - 1).clip(0)
    total: Floats = self.stay.sum(axis=(1, 2)) + self.value(x).sum(axis=1)
    total -= 0.5 * self.wait_price * (waiting - waiting_alone)
    return total


@adds("edgora.allocator.privacy.policies:alone")
def _alone(slot: RewardTerms) -> Bools:
    """Return each miner's best decision if there were no other miners."""
    import numpy as np

    shape = slot.gain.shape
    M = shape[2]
    if slot.joint is not None:
        candidates = [np.broadcast_to((code >> np.arange(M) & 1) == 1, shape) for code in range(2**M)]
    else:  # with k streams offloaded, both waits are linear in the streams: the k best ones go
        candidates = []
        for k in range(M + 1):
            waits = slot.device_price * max(M - k - 1, 0) * slot.bits - slot.wait_price * max(k - 1, 0) * slot.work
            candidates.append((-slot.gain - 0.5 * waits).argsort(axis=2, kind="stable").argsort(axis=2) < k)
    best = np.argmax([slot.value(x) for x in candidates], axis=0)
    chosen: Bools = np.take_along_axis(np.array(candidates), best[None, :, :, None], axis=0)[0]
    return chosen


# ---- tcr


@adds("edgora.allocator.tcr.pairs:Leaves.most")
def _most(self: Leaves, users: int) -> Floats:
    return self.user_bounds(users)


def _by_association(X: Floats | None, assoc: Ints) -> Floats | None:
    """The release kept the variables as (7, A, N). `start` and `variables` now give (A, 7, N), which passes as it is."""
    is_released = X is not None and X.shape[:2] == (7, len(assoc))
    return X.swapaxes(0, 1) if X is not None and is_released and len(assoc) != 7 else X


@adds("edgora.allocator.tcr.resources:settle")
def _settle(
    instance: Any,
    assoc: Ints,
    X: Floats | None = None,
    *,
    mu: float | None = None,
    final: float | None = None,
    over: Callable[[], bool] | None = None,
    **options: Any,
) -> object:
    from edgora.allocator.tcr.resources import optimise_resources

    options |= _given(x=_by_association(X, assoc), mu=mu, final_mu=final, should_stop=over)
    return optimise_resources(instance, assoc, **options)


@adds("edgora.allocator.tcr.local_search:LocalSearch.settled")
def _settled(
    self: Any, assoc: Ints, X: Floats | None = None, *, mu: float | None = None, final: float | None = None
) -> object:
    return self.optimise(assoc, **_given(x=_by_association(X, assoc), mu=mu, final_mu=final))


@converts("edgora.allocator.tcr.local_search:LocalSearch.settled")
def _settled_as_optimise(
    self: Any, assoc: Ints, x: Floats | None = None, *, mu: float | None = None, final_mu: float | None = None
) -> object:
    return _settled(self, assoc, x, mu=mu, final=final_mu)


@adds("edgora.allocator.tcr.local_search:LocalSearch.starts")
def _starts(self: Any, tightness: float = 1.3) -> Iterator[Ints]:
    """Yield three associations: by gain with a cap on each server's users, evenly spread, and by gain alone."""
    from math import ceil

    from edgora.allocator.table import associate_greedily

    instance = self.instance
    yield associate_greedily(instance.gain, ceil(tightness * instance.N / instance.M))
    yield instance.model.spread()
    yield instance.gain.argmax(axis=1)


@adds("edgora.allocator.tcr.local_search:LocalSearch.disturbed")
def _disturbed(self: Any, assoc: Ints, rng: Any) -> Ints:
    """Return the association with some users on another of their strongest servers."""
    changed = assoc.copy()
    for user in rng.choice(len(assoc), max(1, len(assoc) // 8), replace=False):
        changed[user] = rng.choice(self._candidates[user])
    return changed


def _given(**options: object) -> dict[str, Any]:
    return {name: value for name, value in options.items() if value is not None}


@adds("edgora.allocator.tcr.resources:inside")
def _inside(X: Floats, **options: Any) -> Floats:
    from edgora.allocator.tcr.resources import pull_inside

    if X.ndim == 3 and X.shape[1] == 7:
        return pull_inside(X, **options)
    return pull_inside(X.reshape(1, 7, -1), **options).reshape(X.shape)


@computes("edgora.allocator.tcr.resources:Points.X")
def _variables(self: Any) -> Floats:
    by_variable: Floats = self.x.swapaxes(0, 1)
    return by_variable


@replaces("edgora.allocator.tcr.reproduction.methods:rows")
def _rows(
    rows: Callable[..., Iterator[tuple[object, ...]]],
    item: str,
    profile: str,
    x: object,
    seed: int,
    runs: Mapping[str, object],
    upper: float | None = None,
) -> Iterator[tuple[object, ...]]:
    """`upper` is the bound in the row of `priced`."""
    for name, row in zip(runs, rows(item, profile, x, seed, runs), strict=True):
        yield (*row[:-3], upper, *row[-2:]) if name == "priced" and upper is not None else row
