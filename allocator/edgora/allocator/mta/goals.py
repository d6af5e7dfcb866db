"""Measures the goals of `edgora bench allocator` for multi-task allocation (mta), on one thread.

The solvers are `exact`, the anytime heuristic `priced`, and the learner `qlearning`. The first two work on a `Table`,
the value of each task on each server, and prove an upper bound. A plan's worth is the sum of its values. Instances are
drawn with the default settings, which give integer values, unless stated otherwise.

Budgets are CPU seconds of this process: the search's clock is `time.process_time`. Numba functions are compiled before
anything is timed. At 20 x 50, gaps are measured against the optimum that `exact` proves first, or against its bound if
it finds no proof.

Sizes are servers x tasks. Each `_at_most` or `_at_least` reports one figure: the goal's name, what was measured, the
value, its unit, and the limit that the goal sets.
"""

import math
import subprocess
import sys
import time
from collections.abc import Generator, Iterable, Iterator
from dataclasses import dataclass
from functools import partial
from statistics import fmean, median

import numpy as np

from edgora.allocator import solve
from edgora.allocator.formats.arrays import Settings
from edgora.allocator.goals.measured import Measured, Note, goal_result
from edgora.allocator.live import LiveRound
from edgora.allocator.mta import Table, draw
from edgora.allocator.mta.solvers.exact import Exact
from edgora.allocator.mta.solvers.priced import Priced
from edgora.allocator.solvers import Found, Search
from edgora.wire.market.transactions import LiveServer, OpenTask, RoundInstance

_at_most = partial(goal_result, "mta")
_at_least = partial(goal_result, "mta", at_least=True)

_SMALL_SEEDS = range(24)
"""Seeds of the 20 x 50 instances."""
_LARGE_SEEDS = range(5)
"""Seeds of the larger instances."""
_EXACT_LIMIT_S = 60.0
"""Time limit of `exact`, in CPU seconds."""


@dataclass
class _TimedRun:
    """The final result and the first plan of one run, each with its CPU seconds, which include building the table."""

    table: Table
    found: Found
    cpu_s: float
    first_found: Found
    first_s: float

    @property
    def worth(self) -> float:
        return self.table.worth(self.found.plan)

    def gap(self, best: float | None = None, *, first: bool = False) -> float:
        """Return the gap in percent to `best`, or else to the run's own bound. `first` selects the first plan."""
        found = self.first_found if first else self.found
        reference = best or found.bound or math.inf
        return 100.0 * (reference - self.table.worth(found.plan)) / reference


def _run(
    solver: Priced | Exact, seed: int, budget_s: float, settings: Settings, table: Table | None = None
) -> _TimedRun:
    """Time one run on the instance that `seed` and `settings` draw, or on `table` if it is given."""
    instance = draw(seed, settings)
    clock = time.process_time
    began = clock()
    search = Search(seed, began + budget_s, clock=clock)
    first_report: list[tuple[Found, float]] = []  # at most one entry: the first plan and its CPU seconds

    def on_report(_worth: float, _bound: float | None) -> None:
        if not first_report and search.best is not None:
            first_report.append((search.best, clock() - began))

    search.report = on_report
    table = instance.table if table is None else table
    found = solver.on_table(table, search)
    return _TimedRun(table, found, clock() - began, *first_report[0])


def _runs(solver: Priced | Exact, seeds: Iterable[int], budget_s: float, **settings: object) -> list[_TimedRun]:
    return [_run(solver, seed, budget_s, settings) for seed in seeds]


def _mean_gap(runs: Iterable[_TimedRun]) -> float:
    """Return the mean gap of the runs to their own bounds, in percent."""
    return fmean(run.gap() for run in runs)


def measure(note: Note) -> Iterator[Measured]:
    _run(Priced(), 0, 0.05, {})  # warm-up, so that one-time initialization is not measured

    note("exact, 20 x 50, 24 instances")
    proofs = _runs(Exact(), _SMALL_SEEDS, _EXACT_LIMIT_S)
    optima = [run.worth if run.found.status == "optimal" else float(run.found.bound or 0.0) for run in proofs]
    proven = sum(run.found.status == "optimal" for run in proofs)
    yield _at_least("exact 20x50", "proven, of 24", proven, "instances", 24)
    yield _at_most("exact 20x50", "longest CPU time", max(run.cpu_s for run in proofs), "s", 5.0)
    yield _at_most("exact 20x50", "median CPU time", median(run.cpu_s for run in proofs), "s", 2.5)

    yield from _priced_against_optima(note, optima)

    for n, m, budget_s, max_gap in ((50, 500, 0.1, 0.05), (50, 500, 3.0, 0.015), (200, 2_000, 2.0, 0.08)):
        goal = f"priced {n}x{m}, {budget_s:g} s"
        note(f"{goal}, {len(_LARGE_SEEDS)} instances")
        gap = _mean_gap(_runs(Priced(), _LARGE_SEEDS, budget_s, n=n, m=m))
        yield _at_most(goal, "mean gap to its own bound", gap, "%", max_gap)

    note("priced 200 x 20,000")
    large = _runs(Priced(), _LARGE_SEEDS, 1.0, n=200, m=20_000)
    goal = "priced 200x20000"
    median_s = median(run.first_s for run in large)
    yield _at_most(goal, "first plan with a proven bound, median CPU time", median_s, "s", 0.3)
    gap = fmean(run.gap(first=True) for run in large)
    yield _at_most(goal, "gap of the first plan to its own bound, mean", gap, "%", 0.05)
    # `cap_scale` multiplies every server's capacity.
    roomy = _runs(Priced(), _LARGE_SEEDS, 6.0, n=200, m=20_000, cap_scale=40.0)
    goal = "priced 200x20000, cap_scale 40"
    median_s = median(run.first_s for run in roomy)
    yield _at_most(f"{goal}, 6 s", "mean gap to its own bound", _mean_gap(roomy), "%", 0.012)
    yield _at_most(goal, "first plan, median CPU time", median_s, "s", 2.0)

    for n, m in ((50, 500), (20, 200)):
        goal = f"exact {n}x{m}, 60 s"
        note(f"{goal}, {len(_LARGE_SEEDS)} instances")
        yield _at_most(goal, "mean gap", _mean_gap(_runs(Exact(), _LARGE_SEEDS, _EXACT_LIMIT_S, n=n, m=m)), "%", 0.02)

    note("qlearning 20 x 50, K = 500")
    goal = "qlearning 20x50, K = 500"
    median_s = median(solve("mta", "qlearning", draw(seed), seed=seed).cpu_s for seed in _LARGE_SEEDS)
    yield _at_most(goal, "median CPU time, compiled", median_s, "s", 0.05)
    yield _at_most(goal, "median CPU time, without numba", _run_program(_WITHOUT_NUMBA), "s", 0.15)

    note("priced, real draws and live tables, 100 ms")
    gap = _mean_gap(_runs(Priced(), _SMALL_SEEDS, 0.1, draw="real"))
    yield _at_most("priced real 20x50, 100 ms", "mean gap to its own bound", gap, "%", 0.1)
    gap = _mean_gap(_run(Priced(), seed, 0.1, {}, LiveRound(live_round(seed)).table) for seed in _LARGE_SEEDS)
    yield _at_most("priced live 64x256, 100 ms", "mean gap to its own bound", gap, "%", 0.1)

    note("memory at 200 x 20,000")
    what = "greatest resident size of a solving process"
    yield _at_most("memory 200x20000", what, _run_program(_PEAK_MEMORY), "MiB", 600)


def _priced_against_optima(note: Note, optima: list[float]) -> Iterator[Measured]:
    """Measure `priced` at 20 x 50 with three budgets. `optima` holds the optimum of each of `_SMALL_SEEDS`."""

    def gaps(runs: list[_TimedRun], *, first: bool = False) -> list[float]:
        return [run.gap(optimum, first=first) for optimum, run in zip(optima, runs, strict=True)]

    def measure_gaps(budget_s: float, max_mean: float, max_worst: float) -> Generator[Measured, None, list[_TimedRun]]:
        """Yield the mean and the worst gap at this budget, with their limits in percent. Return the runs."""
        goal = f"priced 20x50, {budget_s * 1000:g} ms"
        note(f"{goal}, 24 instances")
        runs = _runs(Priced(), _SMALL_SEEDS, budget_s)
        yield _at_most(goal, "mean gap to the optimum", fmean(gaps(runs)), "%", max_mean)
        yield _at_most(goal, "worst gap to the optimum", max(gaps(runs)), "%", max_worst)
        return runs

    runs = yield from measure_gaps(0.03, max_mean=0.08, max_worst=0.30)
    goal = "priced 20x50, first plan"
    yield _at_most(goal, "median CPU time", median(1000.0 * run.first_s for run in runs), "ms", 4.0)
    yield _at_most(goal, "mean gap to the optimum", fmean(gaps(runs, first=True)), "%", 0.45)

    goal = "against the learner"
    learner_total = sum(solve("mta", "qlearning", draw(seed), seed=seed).objective for seed in _SMALL_SEEDS)
    priced_total = sum(run.worth for run in runs)
    # The ratio 1.43 is out of reach: even the optima have only 1.427. So the second goal compares with the optima.
    yield _at_least(goal, "priced at 30 ms over qlearning, mean utilities", priced_total / learner_total, "", 1.43)
    yield _at_least(goal, "that as a share of what the optima reach", priced_total / sum(optima), "", 0.9958)

    yield from measure_gaps(0.1, max_mean=0.04, max_worst=0.25)
    runs = yield from measure_gaps(1.0, max_mean=0.010, max_worst=0.10)
    optimal = sum(gap < 1e-7 for gap in gaps(runs))
    yield _at_least("priced 20x50, 1000 ms", "optimal, of 24", optimal, "instances", 18)


def live_round(seed: int, servers: int = 64, tasks: int = 256) -> RoundInstance:
    """Generate a full, contended market round whose prices, asks and deadlines vary like those of a busy fleet."""
    rng = np.random.default_rng(seed)
    now_ms = 1_800_000_000_000  # any fixed time

    def between(low: int, high: int) -> int:
        return int(rng.integers(low, high))

    live_servers = tuple(
        LiveServer(
            id=i,
            speed=between(20, 120) * 1_000_000,
            capacity=between(100, 600) * 1_000_000,
            slots=between(1, 5),
            ask=between(5, 30),
            uplink=between(1, 20) * 125_000,
            forward=between(0, 2_000),
            credit=10**12,
            used=0,
        )
        for i in range(servers)
    )
    open_tasks = tuple(
        OpenTask(
            offer_id=j.to_bytes(32, "big"),
            ue=bytes(20),
            source=between(0, servers),
            fuel_limit=between(10_000_000, 120_000_000),
            price=between(15, 60),
            input_octets=between(1_000, 400_000),
            output_octets=between(100, 50_000),
            desired_ms=1,
            deadline_ms=now_ms + between(1_000, 20_000),
            excluded=(),
        )
        for j in range(tasks)
    )
    return RoundInstance(seed, now_ms, 500, open_tasks, live_servers)


_WITHOUT_NUMBA = """
import statistics, sys
sys.modules["numba"] = None
from edgora.allocator import solve
from edgora.allocator.mta import draw
from edgora.allocator.compiled import COMPILED
assert not COMPILED
print(statistics.median(solve("mta", "qlearning", draw(seed), seed=seed).cpu_s for seed in range(5)))
"""

_PEAK_MEMORY = """
import resource
from pathlib import Path
from edgora.allocator import solve
from edgora.allocator.mta import draw
found = solve("mta", "priced", draw(0, {"n": 200, "m": 20_000}), time_limit_s=5.0)
assert found.objective is not None
status = Path("/proc/self/status")
if status.exists():
    print(int(dict(line.split(":") for line in status.read_text().splitlines())["VmHWM"].split()[0]) / 2**10)
else:
    print(resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 2**20)
"""
"""A program that prints its peak resident memory in MiB after solving a 200 x 20,000 instance.

On Linux a child inherits its parent's `ru_maxrss`, so the program reads VmHWM there. It uses `ru_maxrss` only on macOS,
where the unit is bytes.
"""


def _run_program(program: str) -> float:
    """Run `program` in a new Python process and return the number that it prints."""
    process = subprocess.run([sys.executable, "-c", program], check=True, capture_output=True, text=True)
    return float(process.stdout)
