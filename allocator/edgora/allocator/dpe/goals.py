"""Measure the DPE (data processing efficiency) goals of `edgora bench allocator`, here named G1 to G7. A size is users x servers.

Times are the CPU seconds that solutions report. A timed solver is the first to run on its instance, and uses default
options unless the goal says otherwise. Only imports and compiled convex programs carry over between runs. All goals
exclude imports and G6 excludes compilation, so an untimed solve of another instance comes first.

The objective is a user part, which is the same for every association of users with servers, plus a server part. A gap
is the distance from the optimum, relative to the optimal server part. In `_scale`, best known values replace optima.

The solvers: `priced` is the platform's own, whose fast mode is proof=0; `exact` tries every set of users on every
server; `daur` is the paper's algorithm and `aauco` its first step; `rucaa`, `gucaa` and `gucro` are its baselines.
`_at_most` and `_at_least` take a goal's name, a description, the measured value, its unit and its limit.
"""

from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from itertools import product
from statistics import mean, median
from typing import Any

import numpy as np

from edgora.allocator import registry
from edgora.allocator.compiled import COMPILED
from edgora.allocator.dpe import Instance, draw
from edgora.allocator.dpe.continuous import optimise_resources
from edgora.allocator.dpe.pairs import Pairs
from edgora.allocator.goals.measured import Measured, Note, cpu_timed, goal_result

Size = tuple[int, int]

_SIZES: Sequence[Size] = ((10, 2), (20, 3), (30, 4))
_PROOF_GAP = 1e-9
"""The relative gap between bound and objective at which a solution counts as proven optimal."""

_at_most = partial(goal_result, "dpe")
_at_least = partial(goal_result, "dpe", at_least=True)
_solve = partial(registry.solve, "dpe")


def measure(note: Note) -> Iterator[Measured]:
    _solve("priced", draw(99))  # warm-up, on a seed that no goal uses
    for goal in (_exact, _proof, _fast, _scale, _continuous, _daur, _baselines):
        note(f"dpe: {goal.__name__[1:]} ...")
        yield from goal()


def _instances(size: Size, seeds: int, **settings: object) -> list[Instance]:
    return [draw(seed, {"N": size[0], "M": size[1], **settings}) for seed in range(seeds)]


def _mean_cpu_s(solutions: Sequence[Any]) -> float:
    return float(mean(solution.cpu_s for solution in solutions))


def _gaps(instances: Sequence[Instance], found: Sequence[Any], best: Sequence[Any]) -> list[float]:
    """Return the gap between `found` and `best` on each instance, in percent of the optimal server part."""
    return [
        100.0 * (optimum.objective - solution.objective) / (optimum.objective - inst.model.user_part)
        for inst, solution, optimum in zip(instances, found, best, strict=True)
    ]


def _exact() -> Iterator[Measured]:
    """G1: `priced` finds the same optimum as `exact`."""
    equal = 0
    for size, seeds in (((8, 2), 20), ((10, 2), 20), ((8, 3), 10)):
        for inst in _instances(size, seeds):
            priced, exact = (_solve(solver, inst).objective for solver in ("priced", "exact"))
            equal += abs(priced - exact) <= 1e-6 * exact
    yield _at_least("G1", "instances where priced equals the subset table to 1e-6", equal, "instances", 50)


def _proof() -> Iterator[Measured]:
    """G2: `priced` proves its optimum, and how long that takes."""
    proven = 0
    for size, seeds, limit_s in zip((*_SIZES, (100, 5)), (20, 20, 20, 5), (0.040, 0.080, 0.120, 0.5), strict=True):
        name = f"{size[0]}x{size[1]}"
        solutions = [_solve("priced", inst) for inst in _instances(size, seeds)]
        count = sum(s.bound is not None and s.bound - s.objective <= _PROOF_GAP * s.objective for s in solutions)
        yield _at_most(
            f"G2 {name}", f"mean CPU time of a proof, {seeds} instances", _mean_cpu_s(solutions), "s", limit_s
        )
        if size in _SIZES:
            proven += count
        else:
            yield _at_least(f"G2 {name}", "instances proven", count, "instances", seeds)
    yield _at_least("G2", "instances proven at 10x2, 20x3, 30x4", proven, "instances", 60)


def _fast() -> Iterator[Measured]:
    """G3: the gap and the time of the fast mode."""
    not_below = 0
    for size, limit_s in zip(_SIZES, (0.010, 0.030, 0.050), strict=True):
        goal = f"G3 {size[0]}x{size[1]}"
        instances = _instances(size, 10)
        fast = [_solve("priced", inst, settings={"proof": 0}) for inst in instances]
        best, daur = ([_solve(solver, inst) for inst in instances] for solver in ("priced", "daur"))
        gaps = _gaps(instances, fast, best)
        not_below += sum(a.objective >= b.objective for a, b in zip(fast, daur, strict=True))
        yield _at_most(goal, "mean gap of the fast mode, 10 instances", mean(gaps), "%", 0.005)
        yield _at_most(goal, "greatest gap of the fast mode", max(gaps), "%", 0.05)
        yield _at_most(goal, "mean CPU time of the fast mode", _mean_cpu_s(fast), "s", limit_s)
    yield _at_least("G3", "instances where the fast mode is not below daur", not_below, "instances", 30)


def _scale() -> Iterator[Measured]:
    """G4: the fast mode on large instances."""
    for size, best_known, limit_s in (((300, 10), 2288.5489, 0.060), ((1000, 20), 7433.6547, 0.3)):
        goal = f"G4 {size[0]}x{size[1]}"
        instances = _instances(size, 2)
        fast = [_solve("priced", inst, settings={"proof": 0}) for inst in instances]
        one_percent = (best_known - mean(inst.model.user_part for inst in instances)) / 100.0
        below = best_known - mean(s.objective for s in fast)
        above = mean(s.bound or np.inf for s in fast) - best_known
        yield _at_most(goal, "mean CPU time, bound included, seeds 0 and 1", _mean_cpu_s(fast), "s", limit_s)
        yield _at_most(goal, "gap below the best known, mean", below / one_percent, "%", 0.001)
        yield _at_most(goal, "bound above the best known, mean", above / one_percent, "%", 0.005)


_VARIANTS: Sequence[Mapping[str, object]] = (
    {},
    {"B": 1e6, "fs_max": 2e9},
    {"w_t": 0.9},
    {"w_e": 0.0},
    {"kappa_u": 1e-27, "kappa_s": 1e-27},
    {"c_mixed": True},
)
"""Draw settings: default, small servers, delay first, free energy, power-hungry CPUs, and random preferences."""


def _continuous() -> Iterator[Measured]:
    """G5: the accuracy and the time of optimising the resources of a given association."""
    solved = []
    for changes in _VARIANTS:
        for seed, inst in enumerate(_instances((30, 4), 5, **changes)):
            random_assoc = np.random.default_rng(seed).integers(0, 4, 30)
            solved += [
                optimise_resources(inst.model, assoc)
                for assoc in (inst.model.gucaa(), random_assoc, inst.gain.argmax(axis=1))
            ]
    # A certificate is the relative distance from the server part that was reached (`worth`) to its proven bound.
    certificates = [(result.bound - result.worth) / result.worth for result in solved]
    residual = max(result.residual for result in solved)
    yield _at_most("G5", "greatest relative KKT residual, 90 associations", residual, "", 1e-8)
    yield _at_most("G5", "greatest relative certificate, 90 associations", max(certificates), "", _PROOF_GAP)
    for size, limit_s in (((30, 4), 0.5e-3), ((1000, 20), 4e-3)):
        for compiled in (False, True) if COMPILED else (False,):
            goal = f"G5 {size[0]}x{size[1]}"
            form = "compiled kernels" if compiled else "array kernels"
            times = []
            for inst in _instances(size, 5):
                pairs = Pairs.of(inst.model, compiled=compiled)
                assoc = inst.model.gucaa()
                optimise_resources(inst.model, assoc, pairs)  # compiles
                times.append(median(cpu_timed(optimise_resources, inst.model, assoc, pairs)[1] for _ in range(40)))
            yield _at_most(goal, f"mean CPU time, {form}, 5 instances", mean(times), "s", limit_s)


def _daur() -> Iterator[Measured]:
    """G6: the gap and the time of `daur`, and whether all its options give feasible decisions."""
    from edgora.allocator.conic.program import speedup  # import cvxpy only when needed
    from edgora.allocator.dpe import association, fractional

    for users in (10, 100):
        instance = draw(0, {"N": users, "M": 2})
        _solve("daur", instance, settings={"outer": 1})  # leaves its numbers in the programs of this size
        relaxation = association.relaxation(users, 2, instance.phi_min, instance.phi_max, "blocks", False)
        ratio = speedup(relaxation.program, fractional.program(users, 2))
        yield _at_least(f"G6 {users}x2", "speed of daur's two programs against plain cvxpy", ratio, "", 2.0)
    for size, max_gap, limit_s in zip(_SIZES, (0.9, 1.0, 1.2), (0.2, 0.4, 0.8), strict=True):
        goal = f"G6 {size[0]}x{size[1]}"
        _solve("daur", draw(98, {"N": size[0], "M": size[1]}))  # compiles, on a seed that no goal uses
        instances = _instances(size, 10)
        daur = [_solve("daur", inst, settings={"gamma": "gamma0"}) for inst in instances]
        gap = mean(_gaps(instances, daur, [_solve("priced", inst) for inst in instances]))
        yield _at_most(goal, "mean gap of daur with gamma0, 10 instances", gap, "%", max_gap)
        yield _at_most(goal, "mean CPU time of daur, compiled before", _mean_cpu_s(daur), "s", limit_s)
    # The full lift relaxes with one semidefinite matrix for all users. The default, blocks, has one per user.
    instance = draw(0)
    full = [_solve("daur", instance, settings={"lift": "full"}) for _ in range(2)][1]  # the first compiles
    deviation = abs(_relaxed_value(full) / _relaxed_value(_solve("daur", instance)) - 1.0)
    yield _at_most("G6 10x2 full", "CPU time with the rank penalty, compiled before", full.cpu_s, "s", 1.5)
    yield _at_most("G6 10x2 full", "relaxed value against the blocks', relative", deviation, "", 1e-6)
    larger = _solve("aauco", draw(0, {"N": 20, "M": 3}), settings={"lift": "full", "rank": "drop"})
    yield _at_most("G6 20x3 full", "CPU time of the relaxation with Clarabel", larger.cpu_s, "s", 15.0)
    passed = 0
    total = len(_SIZES) * len(_DAUR_OPTIONS)
    for size, options in product(_SIZES, _DAUR_OPTIONS):
        (instance,) = _instances(size, 1)
        passed += _solve("daur", instance, settings={"outer": 1, **options}).objective is not None
    yield _at_least("G6", f"option sets of {total} that pass the audit at three sizes", passed, "runs", total)


_DAUR_OPTIONS: Sequence[Mapping[str, object]] = (
    *(
        {"rounding": how, "rank": rank}
        for how in ("hungarian", "random", "secondary", "rank1", "greedy")
        for rank in ("keep", "drop")
    ),
    {"weights": "whatif"},
    {"weights": "literal"},
    {"gamma": "gamma0"},
)


def _relaxed_value(solution: Any) -> float:
    """The value of the first relaxation, without the penalty."""
    return float(solution.info["steps"][0]["relaxed"][0])


_REFERENCE = (
    (0, {"N": 8, "M": 2}, (65.84942681, 66.93167523, 70.93187430)),
    (1, {"N": 10, "M": 2}, (83.06359512, 82.27008696, 86.85712416)),
    (2, {"N": 8, "M": 3, "c_mixed": True}, (30.95550218, 29.63510459, 31.58581598)),
)
"""Reference cases: the seed, the draw settings, and the DPE of RUCAA, GUCAA and GUCRO with `resources=exact`."""


def _baselines() -> Iterator[Measured]:
    """G7: the baselines reproduce their known values."""
    options: Mapping[str, Mapping[str, object]] = {"rucaa": {}, "gucaa": {}, "gucro": {"resources": "exact"}}
    deviation = max(
        abs(_solve(solver, draw(seed, settings), settings=options[solver]).objective - value) / value
        for seed, settings, values in _REFERENCE
        for solver, value in zip(options, values, strict=True)
    )
    yield _at_most("G7", "furthest baseline from its known value, relative", deviation, "", 1e-8)
