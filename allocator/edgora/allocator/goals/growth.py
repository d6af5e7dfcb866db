"""Measures how each solver's CPU time grows with instance size, next to the times that the papers report.

Each solver runs on one instance of each size, smallest first, and stops after the first size that takes longer than
`CAP_S`. The growth exponent is the least-squares slope of log(CPU time) against log(users x servers). Times below
`_MIN_FIT_S` are mostly overhead and are left out of the fit. The papers had other machines and solvers, so compare only
the slopes.
"""

import math
import statistics
from collections.abc import Callable, Sequence
from pathlib import Path

import msgspec

from edgora.allocator import papers, registry
from edgora.allocator.papers import GrowthBenchmark
from edgora.wire.errors import Refused

CAP_S = 5.0
_MIN_FIT_S = 0.005


class Point(msgspec.Struct, frozen=True):
    users: int
    servers: int
    cpu_s: float


class Curve(msgspec.Struct, frozen=True, kw_only=True):
    problem: str
    solver: str
    """A solver's name, or the label of the times that a paper reports."""
    points: Sequence[Point]
    exponent: float | None
    """The growth exponent in users x servers, or null if fewer than two sizes took at least `_MIN_FIT_S`."""
    ended: str = ""
    """Why larger sizes are missing."""


def measure_growth(problems: Sequence[str], note: Callable[[str], None]) -> list[Curve]:
    """Measure one curve per solver, and add the curves that the papers report."""
    curves = []
    for problem in problems:
        growth = papers.paper(problem).growth
        if growth is None:  # a paper about learned policies: its `goals` module times them instead
            continue
        curves += [_measure_curve(problem, growth, solver, note) for solver in registry.problem(problem).solvers]
        if growth.published_times is not None:
            name, rows = growth.published_times
            points = [Point(*row) for row in rows]
            curves.append(Curve(problem=problem, solver=name, points=points, exponent=_exponent(points)))
    return curves


def _measure_curve(problem: str, growth: GrowthBenchmark, solver: str, note: Callable[[str], None]) -> Curve:
    points: list[Point] = []
    cause = ""
    paper_problem = registry.problem(problem)
    limit_s = growth.time_limits_s.get(solver)
    for users, servers in growth.sizes:
        instance = paper_problem.draw(0, {growth.users_setting: users, growth.servers_setting: servers})  # seed 0
        try:
            solution = registry.solve(problem, solver, instance, time_limit_s=limit_s)
        except Refused as error:  # for example, an exhaustive solver refuses a large instance
            cause = error.detail
            break
        points.append(Point(users, servers, solution.cpu_s))
        note(f"{problem} {solver} {users} x {servers}: {solution.cpu_s:.3g} s")
        if solution.cpu_s > CAP_S:
            cause = f"{users} x {servers} took {solution.cpu_s:.1f} s, and larger sizes are skipped above {CAP_S:g} s"
            break
    return Curve(problem=problem, solver=solver, points=points, exponent=_exponent(points), ended=cause)


def _exponent(points: Sequence[Point]) -> float | None:
    return log_log_slope([(p.users * p.servers, p.cpu_s) for p in points if p.cpu_s >= _MIN_FIT_S])


def log_log_slope(pairs: Sequence[tuple[float, float]]) -> float | None:
    """Return the least-squares slope of log y against log x for (x, y) pairs, or None for fewer than two pairs."""
    if len(pairs) < 2:
        return None
    logs = [(math.log(size), math.log(value)) for size, value in pairs]
    return round(statistics.linear_regression(*zip(*logs, strict=True)).slope, 2)


def draw_growth(curves: Sequence[Curve], out: Path) -> list[str]:
    """Write growth.csv, growth.png and growth.svg into `out`, and return their names."""
    from edgora.allocator.reproduce.item import plot_lines, write_files

    points = []
    for curve in curves:
        label = curve.solver + ("" if curve.exponent is None else f" ({curve.exponent:g})")
        # A logarithmic axis cannot show 0, so times are raised to 1e-5 s.
        points += [(curve.problem, label, (p.users * p.servers, max(p.cpu_s, 1e-5))) for p in curve.points]
    units = "seconds (ours: CPU, one thread); growth exponents"
    drawing = plot_lines(points, "users x servers", units, xscale="log", yscale="log")
    out.mkdir(parents=True, exist_ok=True)
    rows = [(c.problem, c.solver, p.users, p.servers, p.cpu_s, c.exponent) for c in curves for p in c.points]
    return write_files(out, "growth", ("problem", "solver", "users", "servers", "seconds", "exponent"), rows, drawing)
