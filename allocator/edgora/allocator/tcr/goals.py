"""Measure the goals that `edgora bench allocator` sets for the TCR (trust-cost ratio) problem.

Instances use the profile `delegate` unless a goal says otherwise. A size is users x servers. Objective values come from
the model's audit, which also checks the constraints. Times are CPU seconds of one thread, without imports.

`priced` and `exact` are our solvers. `dashf` is the paper's algorithm, and `aauco`, `gucro`, `rucaa` and `gucaa` are
its baselines.

The arguments of `_at_most` and `_at_least` are the goal's label (`Measured.goal`), a description, the measured value,
its unit, and the limit.
"""

import math
import time
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from statistics import mean, median

import numpy as np

from edgora.allocator import registry
from edgora.allocator.goals.measured import Measured, Note, cpu_timed, goal_result
from edgora.allocator.solvers import Search
from edgora.allocator.tcr import Instance, Solution, draw
from edgora.allocator.tcr.bound import upper_bound
from edgora.allocator.tcr.closed_form import local_only
from edgora.allocator.tcr.instance import make_instance
from edgora.allocator.tcr.resources import optimise_resources, reoptimise
from edgora.allocator.tcr.solution import decision
from edgora.allocator.tcr.solvers import Priced
from edgora.wire.errors import EdgoraError

_at_most = partial(goal_result, "tcr")
_at_least = partial(goal_result, "tcr", at_least=True)
_solve = partial(registry.solve, "tcr")

Size = tuple[int, int]
Values = Mapping[Size, Sequence[float]]

_SIZES: Sequence[Size] = ((10, 2), (20, 3), (30, 4))
# fmt: off
_OPTIMA = (
    1.364837, 1.383639, 1.383117, 1.390777, 1.452565, 1.313914, 1.359343, 1.665715, 1.316290, 1.551947,
    1.204772, 1.337491, 1.388004, 1.455942, 1.346624, 1.436587, 1.309058, 1.356830, 1.267529, 1.464679,
)
# fmt: on
"""The optimal TCR at 6x2, seeds 0..19."""
_CHAIN_OPTIMA = (1.140336, 1.132714, 1.144761)
"""The optimal TCR at 6x2 in the profile `chain`, seeds 0..2."""
_BEST_KNOWN: Values = {
    (10, 2): (1.798591, 1.717689, 1.883198, 1.805050, 1.460744),
    (20, 3): (2.479899, 2.311313, 2.904027, 2.511143, 2.453608),
    (30, 4): (3.271089, 3.442891, 3.077031, 3.505555, 3.654314),
}
"""The best known TCR by size, seeds 0..4."""
_DASHF: Values = {
    (10, 2): (1.784121, 1.576182, 1.793589, 1.716346, 1.437458),
    (20, 3): (2.262012, 2.191903, 2.821369, 2.410123, 2.443794),
    (30, 4): (3.087190, 3.072259, 2.802394, 3.277074, 3.564700),
}
"""Reference values of DASHF by size, seeds 0..4."""
_MEANS = {"aauco": (0.908, 1.224, 1.382), "gucro": (1.601, 2.088, 2.921)}
"""Reference values of the mean TCR, one for each of `_SIZES`."""
_LOCAL_ONLY_OPTIMUM = 4.877042704904
"""The optimal TCR at 6x2 in the profile `paper`, seed 0. That optimum offloads nothing."""


def measure(note: Note) -> Iterator[Measured]:
    """Yield every measurement, in the order of `edgora bench allocator`."""
    # The first solves in a process are slow, so two untimed ones warm it up.
    _solve("gucaa", draw(0))
    _solve("priced", _draw(4, 2))
    baselines: dict[str, dict[Size, list[float]]] = {}
    yield from _model_goals()
    yield from _baseline_goals(note, baselines)
    yield from _small_goals()
    yield from _priced_goals(baselines)
    yield from _scale_goals()
    yield from _warm_goals()
    yield from _profile_goals()


def _objective(solution: Solution) -> float:
    return -math.inf if solution.objective is None else solution.objective


def _relative_error(value: float, reference: float) -> float:
    return abs(value / reference - 1.0)


def _draw(users: int, servers: int, seed: int = 0, **settings: object) -> Instance:
    return draw(seed, {"N": users, "M": servers, **settings})


def _draw_instances(size: Size, seeds: int = 5, **settings: object) -> list[Instance]:
    return [_draw(size[0], size[1], seed, **settings) for seed in range(seeds)]


def _with_arrays(instance: Instance, **arrays: object) -> Instance:
    """Return a copy of `instance` with some arrays replaced."""
    return make_instance(None, instance.params, vars(instance) | arrays)


def _improvements(instance: Instance, limit_s: float) -> list[tuple[float, float]]:
    """Run `priced` for at most `limit_s`. Return the CPU time and TCR of each improvement.

    The limit is in CPU seconds too, so that other load on the machine does not affect the result.
    """
    history: list[tuple[float, float]] = []
    began = time.process_time()
    search = Search(deadline=began + limit_s, clock=time.process_time)
    search.report = lambda value, _: history.append((time.process_time() - began, value))
    Priced().solve(instance, search)
    return history


def _worked_example() -> float:
    """Return the TCR of a fixed example decision with 3 users and 2 servers. tcr.md 1 defines the symbols."""
    base = _draw(3, 2, N0=4e-21, wire=1.6e7, eta_u=300, eta_r=300, eta_s=300, eta_b=700)
    gain = [[2.4e-13, 1e-14], [2e-13, 1.4e-12], [3e-14, 4e-14]]
    instance = _with_arrays(base, d=[8e6, 12e6, 16e6], score=[0.1, 0.4], gain=gain)
    chosen = {
        "assoc": [0, 1, 1],
        "phi": [0.5, 0.75, 0.5],
        "gamma": [0.4, 0.5, 0.25],
        "b": [4e6, 5e6, 2e6],
        "pu": [0.2, 0.1, 0.2],
        "ps": [5.0, 4.0, 6.0],
        "fu": [1e9, 8e8, 1e9],
        "fs": [6e9, 8e9, 5e9],
    }
    return instance.model.terms(decision(chosen, instance)).tcr


def _model_goals() -> Iterator[Measured]:
    error = _relative_error(_worked_example(), 0.294767972861)
    yield _at_most("1", "relative error of the worked example", error, "", 1e-9)
    error = _relative_error(_draw(6, 2).gain[0, 0], 2.240323204967e-12)
    yield _at_most("1", "relative error of a drawn gain", error, "", 1e-12)
    paper = _draw(6, 2, profile="paper")
    local = local_only(paper)
    error = _relative_error(paper.model.terms(local).tcr if local else 0.0, _LOCAL_ONLY_OPTIMUM)
    yield _at_most("1", "relative error of the closed form, 6x2", error, "", 1e-6)
    large = _draw(1000, 20, profile="paper")
    cpu_s = median(cpu_timed(local_only, large)[1] for _ in range(5))
    yield _at_most("1", "median CPU time of the closed form, 1000x20", cpu_s, "s", 0.1)


def _baseline_goals(note: Note, baselines: dict[str, dict[Size, list[float]]]) -> Iterator[Measured]:
    """Measure the paper's algorithms, and store their TCR values in `baselines`.

    If a convex solver fails on an instance, the value is 0 and the failure is reported through `note`.
    """
    from edgora.allocator.conic.program import speedup  # import cvxpy only when needed
    from edgora.allocator.tcr.association import Association, Coefficients, PairResources
    from edgora.allocator.tcr.powers import Powers

    for solver in ("dashf", "aauco", "gucro", "rucaa", "gucaa"):
        baselines[solver] = {}
        for size, dashf_limit_s in zip(_SIZES, (0.75, 1.4, 1.9), strict=True):
            values, times = [], []
            for instance in _draw_instances(size):
                try:
                    solution = _solve(solver, instance)
                    values.append(_objective(solution))
                    times.append(solution.cpu_s)
                except EdgoraError as error:
                    note(f"tcr: {solver} fails at {size[0]} x {size[1]}, seed {instance.seed}: {error.detail}")
                    values.append(0.0)
            baselines[solver][size] = values
            if solver == "dashf":
                what = "median CPU time of dashf, 5 instances"
                yield _at_most(f"2 {size[0]}x{size[1]}", what, median(times), "s", dashf_limit_s)
    ratio = min(_ratios(baselines["dashf"], _DASHF))
    yield _at_least("2", "least value of dashf in parts of the known ones, 15 instances", ratio, "", 0.99)
    for instance in (_draw(20, 3), _draw(200, 3)):
        _solve("dashf", instance, settings={"outer": 1})  # leaves its numbers in the programs of this size
        ratio = speedup(Association(instance).program, Powers(instance).program)
        yield _at_least(f"2 {instance.N}x3", "speed of dashf's two programs against plain cvxpy", ratio, "", 2.0)
    # A lift is a form of DASHF's semidefinite relaxation: one matrix (full) or one per user (blocks). Both must agree.
    differences = []
    for instance in (_draw(6, 2), _draw(10, 2)):
        pairs = PairResources.nominal(instance)
        coefficients = Coefficients.of(instance, pairs)
        full, blocks = (
            Association(instance, lift, 1).relax(1.0, coefficients, pairs).value for lift in ("full", "blocks")
        )
        differences.append(abs(full - blocks) / max(abs(full), 1.0))
    yield _at_most("2", "greatest relative difference of the two lifts, 6x2 and 10x2", max(differences), "", 1e-5)
    for solver, expected in (("rucaa", 0.5258831827611), ("gucaa", 0.5449099471532)):
        deviation = _relative_error(_objective(_solve(solver, _draw(6, 2))), expected)
        yield _at_most("3", f"relative error of {solver}, 6x2", deviation, "", 1e-9)
    for solver, means in _MEANS.items():
        ratio = min(
            mean(values) / reference for values, reference in zip(baselines[solver].values(), means, strict=True)
        )
        yield _at_least("3", f"least mean of {solver} in parts of the known ones, 3 sizes", ratio, "", 0.99)


def _ratios(values: Values, references: Values) -> list[float]:
    return [ours / ref for size in _SIZES for ours, ref in zip(values[size], references[size], strict=True)]


def _small_goals() -> Iterator[Measured]:
    instances = _draw_instances((6, 2), 20)
    exact, priced = ([_solve(solver, instance) for instance in instances] for solver in ("exact", "priced"))
    matches = sum(_relative_error(_objective(s), optimum) <= 1e-5 for s, optimum in zip(exact, _OPTIMA, strict=True))
    yield _at_least("4", "optima that exact finds to 1e-5, 6x2", matches, "instances", 20)
    yield _at_most("4", "greatest CPU time of exact, 6x2", max(s.cpu_s for s in exact), "s", 1.0)
    ratios = [_objective(s) / optimum for s, optimum in zip(priced, _OPTIMA, strict=True)]
    yield _at_least("5", "least value of priced in parts of the optimum, 6x2", min(ratios), "", 0.999)
    matches = sum(ratio >= 1.0 - 1e-5 for ratio in ratios)
    yield _at_least("5", "optima that priced finds to 1e-5, 6x2", matches, "instances", 19)
    yield _at_most("5", "median CPU time of priced, 6x2", median(s.cpu_s for s in priced), "s", 0.4)


def _priced_goals(baselines: Mapping[str, Values]) -> Iterator[Measured]:
    reached: dict[Size, list[float]] = {}
    gaps: list[float] = []
    quick_wins = bad_bounds = 0
    limits_s = ((1.2, 0.15, 1.5), (2.5, 0.25, 3.0), (5.0, 0.5, 6.0))  # by size: a solve, a quick solve, the bound
    for size, (solve_s, quick_s, bound_s) in zip(_SIZES, limits_s, strict=True):
        name = f"{size[0]}x{size[1]}"
        instances = _draw_instances(size)
        runs = [_solve("priced", instance) for instance in instances]
        reached[size] = [_objective(s) for s in runs]
        median_s = median(s.cpu_s for s in runs)
        yield _at_most(f"6 {name}", "median CPU time of priced, 5 instances", median_s, "s", solve_s)
        quick = [_improvements(instance, quick_s)[-1][1] for instance in instances]  # the TCR of the last improvement
        quick_wins += sum(tcr >= reference for tcr, reference in zip(quick, _DASHF[size], strict=True))
        times = []
        for instance, solution, best in zip(instances, runs, _BEST_KNOWN[size], strict=True):
            bound, cpu_s = cpu_timed(upper_bound, instance, decision(solution, instance), Search())
            times.append(cpu_s)
            gaps.append(math.inf if bound is None else 100.0 * (bound / _objective(solution) - 1.0))
            bad_bounds += bound is not None and bound < max(_objective(solution), best * (1.0 - 1e-6))
        yield _at_most(f"7 {name}", "median CPU time of the bound, 5 instances", median(times), "s", bound_s)
    ratios = _ratios(reached, _BEST_KNOWN)
    best_baselines = [max(other[size][seed] for other in baselines.values()) for size in _SIZES for seed in range(5)]
    ours = [value for values in reached.values() for value in values]
    beaten = sum(value < other * (1.0 - 1e-9) for value, other in zip(ours, best_baselines, strict=True))
    yield _at_least("6", "least value of priced in parts of the best known, 15 instances", min(ratios), "", 0.995)
    yield _at_least("6", "mean value of priced in parts of the best known", mean(ratios), "", 0.999)
    yield _at_most("6", "instances where dashf, gucro or a baseline is above priced", beaten, "instances", 0)
    yield _at_least("6", "instances at dashf's value within 0.15, 0.25, 0.5 s", quick_wins, "instances", 12)
    yield _at_most("7", "greatest gap of the bound, 15 instances", max(gaps), "%", 0.5)
    yield _at_most("7", "median gap of the bound", median(gaps), "%", 0.2)
    yield _at_most("7", "bounds below a value reached", bad_bounds, "instances", 0)


def _scale_goals() -> Iterator[Measured]:
    for size, goals in (  # each goal is (CPU seconds, the TCR to reach by then)
        ((100, 5), ((4.0, 6.45),)),
        ((300, 10), ((4.0, 15.0),)),
        ((1000, 20), ((10.0, 28.0), (30.0, 29.5))),
    ):
        instance = _draw(*size)
        history = _improvements(instance, goals[-1][0])
        for limit, goal in goals:
            value = max((value for cpu, value in history if cpu <= limit), default=0.0)
            yield _at_least(f"8 {size[0]}x{size[1]}", f"value of priced after {limit:g} s", value, "", goal)


def _warm_goals() -> Iterator[Measured]:
    times: list[float] = []
    errors = []
    for seed, instance in enumerate(_draw_instances((20, 3))):
        before = decision(_solve("priced", instance), instance)
        increased = np.random.default_rng(seed).random(instance.gain.shape) < 0.5
        changed = _with_arrays(instance, gain=instance.gain * np.where(increased, 1.05, 0.95))
        times += [cpu_timed(reoptimise, changed, before)[1] for _ in range(3)]
        cold = float(optimise_resources(changed, before.assoc[None]).value[0])  # a batch of one association
        errors.append(1.0 - changed.model.terms(reoptimise(changed, before)).tcr / cold)
    yield _at_most("9", "median CPU time of a warm solve", 1e3 * median(times), "ms", 20.0)
    yield _at_most("9", "greatest relative loss against a cold solve", max(errors), "", 1e-5)


def _profile_goals() -> Iterator[Measured]:
    problem = registry.problem("tcr")
    failed = 0
    for profile in ("paper", "chain"):
        instance = _draw(6, 2, profile=profile)
        failed += sum(not problem.score(instance, _solve(solver, instance)).holds for solver in problem.solvers)
    yield _at_most("10", "solvers whose solution of paper or chain does not hold", failed, "solvers", 0)
    errors = [
        _relative_error(_objective(_solve(solver, instance)), optimum)
        for instance, optimum in zip(_draw_instances((6, 2), 3, profile="chain"), _CHAIN_OPTIMA, strict=True)
        for solver in ("exact", "priced")
    ]
    yield _at_most("10", "greatest relative error at chain 6x2, seeds 0-2", max(errors), "", 1e-5)
