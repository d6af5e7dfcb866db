"""The figures that compare the methods.

fig5   convergence of the convex programs, and the DPE of each method
fig6   DPE against CPU time
fig7   DPE against bandwidth, server and user CPU frequency, power, weights and preference

DPE is the objective, data processing efficiency: a constant user part plus a server part. DAUR, the paper's algorithm,
alternates an association step (a relaxed QCQP) and a resource step (FP, fractional programming). AAUCO is its first
step; RUCAA, GUCAA and GUCRO are baselines. A network is a drawn instance, by default of 10 users and 2 servers.
"Printed" values are the paper's.
"""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np

from edgora.allocator.conic.program import Step
from edgora.allocator.dpe import Model, draw, fractional
from edgora.allocator.dpe.association import relaxation
from edgora.allocator.dpe.reproduction.methods import COLUMNS, LABELS, METHODS, PAPER, compare, rows, run, warm
from edgora.allocator.formats.arrays import Floats
from edgora.allocator.reproduce.item import (
    Comparison,
    Note,
    Points,
    Reproduction,
    Rows,
    Setting,
    Spread,
    convergence_index,
    plot_lines,
    spread,
)

__all__ = ["fig5", "fig6", "fig7"]


def fig5(setting: Setting, note: Note) -> Reproduction:
    warm(10, 2)  # compiles the programs for 10 users and 2 servers, so that no timed run has to
    note("dpe.fig5 (a)(b): iterations of the solver")
    qcqp, resources = solver_traces(draw(0).model)
    table: Rows = []
    points: Points = []
    for part, name, steps in (("a", "qcqp", qcqp), ("b", "fp", resources)):
        for k, step in enumerate(steps):
            table.append((f"fig5{part}", k, name, 0, step.primal, None, None))
            if k > 1:  # the first iterates are far from the optimum and would distort the axis
                points += [(f"objective of {name}", side, (k, getattr(step, side))) for side in ("primal", "dual")]
    runs = []
    for seed in setting.seeds(20):
        note(f"dpe.fig5 (c): network {seed}")
        runs.append(compare(draw(seed).model))
        table += rows("fig5c", "10x2", seed, runs[-1])

    converged = [convergence_index([s.primal for s in steps]) for steps in (qcqp, resources)]
    means = {name: spread([by_method[name].dpe for by_method in runs]) for name in METHODS}
    for name, mean in means.items():
        points.append(("DPE, Mbit per unit cost", "here", (name, mean.mean, mean.half)))
    points += [("DPE, Mbit per unit cost", "printed, one network", (name, value, 0.0)) for name, value in PAPER.items()]
    within = sum(means[m].low <= PAPER[m] <= means[m].high for m in PAPER)
    gap = float(np.mean([by_method["daur"].percent_below(by_method["optimum"]) for by_method in runs]))
    return Reproduction(
        title="Convergence, and the methods compared",
        how=f"(a)(b) Clarabel's log on network 0: the first relaxation, the first resource program; (c) {len(runs)} "
        "networks 10 x 2, 95 % intervals, range in brackets.",
        columns=COLUMNS,
        rows=table,
        paragraph=(
            f"(a)(b) hold: both programs are within 1 % of their end after {converged[0]} and {converged[1]} "
            f"interior-point iterations (the paper: flat after 8), and close to full accuracy after {len(qcqp) - 1} "
            f"and {len(resources) - 1}. (c) holds in part. RUCAA and GUCAA are last and DAUR is first, but here AAUCO "
            f"({means['aauco'].mean:.2f}) is above GUCRO ({means['gucro'].mean:.2f}), the paper has it below: with "
            "gamma at its delay-optimal split and phi free, a good association is worth more than good resources. The "
            f"printed figures are of one unnamed network; {within} of 5 lie within what our {len(runs)} networks span. "
            f"DAUR's server part is on average {gap:.2f} % below the optimum, which the paper does not have."
        ),
        figure=plot_lines(points, "", ""),
        printed=[
            Comparison(LABELS[m], f"{PAPER[m]:.2f}" if m in PAPER else "not given", means[m].text_with_range)
            for m in METHODS
        ],
    )


def solver_traces(model: Model) -> tuple[Sequence[Step], Sequence[Step]]:
    """Return the solver's iterations for DAUR's first relaxation and for its first resource program."""
    inst = model.instance
    run("aauco", model, rank="drop")  # solves only the plain relaxation, without the penalty on its rank
    lifted = relaxation(inst.N, inst.M, inst.phi_min, inst.phi_max, "blocks", False)  # the default lift, no extra cuts
    qcqp = lifted.program.trace_iterations()  # the cached program still holds the parameters of that run
    run("daur", model, outer=1, fp_iters=1)
    return qcqp, fractional.program(inst.N, inst.M).trace_iterations()


def fig6(setting: Setting, note: Note) -> Reproduction:
    warm(10, 2)
    run("gucro", draw(0).model, resources="fp")  # warm-up
    curves: dict[str, list[Floats]] = {name: [] for name in ("daur", "gucro", "rucaa", "gucaa", "aauco")}
    optima: list[float] = []
    table: Rows = []
    for seed in setting.seeds(20):
        note(f"dpe.fig6: network {seed}")
        model = draw(seed).model
        runs = compare(model)
        optima.append(runs["optimum"].dpe)
        association, resources = runs["daur"].steps[:2]
        curves["daur"].append(progress_curve(model, resources, association["cpu_s"], association["dpe"]))
        curves["gucro"].append(progress_curve(model, run("gucro", model, resources="fp").found.info))
        for name in ("rucaa", "gucaa", "aauco"):  # these methods yield a single point
            curves[name].append(np.array([[runs[name].cpu_s, runs[name].dpe]]))
        for name, series in curves.items():
            for k, (cpu_s, dpe) in enumerate(series[-1].tolist(), 1):
                table.append(("fig6", k, name, seed, dpe, dpe - model.user_part, cpu_s))

    # A curve has one row (CPU seconds, DPE) per point, so curve[-1, 1] is its final DPE.
    means = {name: mean_curve(series) for name, series in curves.items()}
    daur, gucro = means["daur"], means["gucro"]
    aauco_s, aauco = means["aauco"][0]
    aauco_spread = spread([series[0, 1] for series in curves["aauco"]])
    baseline_s = max(means["rucaa"][0, 0], means["gucaa"][0, 0])
    solves = {name: np.mean([len(series) for series in curves[name]]) for name in ("daur", "gucro")}
    means["optimum"] = np.array([(s, np.mean(optima)) for s in (0.0, daur[-1, 0])])  # a horizontal line
    panels = {"network 0": {name: c[0] for name, c in curves.items()}, f"mean of {len(optima)} networks": means}
    points = (
        (title, name, (1e3 * cpu_s, dpe))
        for title, by_method in panels.items()
        for name, curve in by_method.items()
        for cpu_s, dpe in curve
    )
    return Reproduction(
        title="DPE against time, convex program by convex program",
        how=f"{len(optima)} networks 10 x 2; first outer round of DAUR; a point is one association step or one resource "
        "solve; CPU time, programs compiled before.",
        columns=COLUMNS,
        rows=table,
        paragraph=(
            f"The shape holds, the heights do not. One association step takes {1e3 * aauco_s:.0f} ms and reaches "
            f"{aauco:.2f} (the paper: 0.19 s, 83.25); the first solve of the resources then gains "
            f"{daur[1, 1] - daur[0, 1]:.2f}, the later ones of the round {daur[-1, 1] - daur[1, 1]:.2f} together. The "
            "paper's four rounds from 83.25 to 87.87 count convex programs, one QCQP and three FP. Its gain of 4.6 "
            "from the resources alone does not appear on any of our networks: AAUCO starts higher here. GUCRO with the "
            f"resource step goes from {gucro[0, 1]:.2f} to {gucro[-1, 1]:.2f}. RUCAA and GUCAA take "
            f"{1e3 * baseline_s:.2f} ms."
        ),
        figure=plot_lines(points, "CPU time, ms", "DPE, Mbit per unit cost"),
        printed=(
            Comparison("AAUCO", "83.25 at 0.19 s", f"{aauco_spread.text} at {aauco_s:.3f} s"),
            Comparison(
                "GUCRO (FP)",
                "84.82, two FP rounds, 0.08 s",
                f"{gucro[-1, 1]:.2f}, {solves['gucro'] - 1:.1f} FP solves, {gucro[-1, 0]:.3f} s",
            ),
            Comparison(
                "DAUR",
                "83.25 to 87.87 in four rounds, 0.22 s",
                f"{daur[0, 1]:.2f} to {daur[-1, 1]:.2f} in {solves['daur']:.1f} convex programs, {daur[-1, 0]:.3f} s",
            ),
            Comparison("RUCAA, GUCAA", "below 0.0012 s", f"{baseline_s:.5f} s"),
        ),
    )


def progress_curve(
    model: Model, step: Mapping[str, Any], start_s: float = 1e-5, start_dpe: float | None = None
) -> Floats:
    """Return rows of (CPU seconds, DPE): one for the start of a resource step, and one after each solve.

    `step` is the solver's record of the resource step. `start_s` and `start_dpe` are the time and the DPE at the end of
    the preceding step. If none precedes, the curve starts from equal shares, which take too little time to measure.
    """
    seconds = start_s + np.cumsum([0.0, *(solve["cpu_s"] for solve in step["solves"])])
    dpe = model.user_part + np.array(step["server_parts"])
    dpe[0] = dpe[0] if start_dpe is None else start_dpe
    return np.column_stack((seconds, dpe))


def mean_curve(curves: Sequence[Floats]) -> Floats:
    """Average the curves over networks. A shorter curve is padded with its last point."""
    steps = np.arange(max(map(len, curves)))
    mean: Floats = np.mean([curve[np.minimum(steps, len(curve) - 1)] for curve in curves], axis=0)
    return mean


class Sweep(NamedTuple):
    """One panel of fig7: the values of one draw setting, and the paper's results for comparison."""

    letter: str
    """The panel's letter."""
    label: str
    points: Mapping[str, Mapping[str, object]]
    """The draw settings to override, by tick label."""
    printed: Mapping[str, str]
    """The DPE that the paper reports for DAUR, by tick label."""


def _scaled(name: str, unit: float, values: Sequence[float]) -> dict[str, dict[str, object]]:
    """Return the points of a sweep that sets the draw setting `name` to each of `values` times `unit`."""
    return {f"{value:g}": {name: value * unit} for value in values}


SWEEPS = (
    Sweep("a", "bandwidth B, MHz", _scaled("B", 1e6, (1, 2, 4, 6, 8, 10)), {"1": "83.35", "10": "87.87"}),
    Sweep("b", "server clock F, GHz", _scaled("fs_max", 1e9, (2, 5, 10, 15, 20)), {"2": "78.99", "20": "87.87"}),
    Sweep("c", "user clock, GHz", _scaled("fu_max", 1e9, (0.1, 0.25, 0.5, 0.75, 1)), {"0.1": "26.29", "1": "87.87"}),
    Sweep("d", "power P, W", _scaled("p_max", 1.0, (0.02, 0.05, 0.1, 0.15, 0.2)), {"0.02": "85.52", "0.2": "87.87"}),
    Sweep(
        "e",
        "weight of delay w_t (w_e = 1 - w_t)",
        {f"{k / 10:g}": {"w_t": k / 10, "w_e": 1 - k / 10} for k in range(1, 10)},
        {"0.2": "203.99", "0.5": "87.87", "0.6": "81.38 (weights lost)"},  # the paper omits the weights of 81.38
    ),
    Sweep(
        "f",
        "preference",
        {"low": {"c": 0.2e-6}, "medium": {"c": 0.5e-6}, "high": {"c": 1e-6}, "mixed": {"c_mixed": True}},
        {"low": "17.29", "medium": "43.03", "high": "87.87", "mixed": "52.42"},
    ),
)

QUICK_TICKS = ("1", "10", "2", "20", "0.1", "0.02", "0.2", "0.5", "low", "mixed")
"""The tick labels that a quick run computes."""


def fig7(setting: Setting, note: Note) -> Reproduction:
    warm(10, 2)
    table: Rows = []
    printed: list[Comparison] = []
    points: Points = []
    means: dict[tuple[str, str], dict[str, Spread]] = {}
    for part, label, changes, paper in SWEEPS:
        panel = f"({part}) {label}"
        for tick in changes:
            if setting.quick and tick not in QUICK_TICKS:
                continue
            note(f"dpe.fig7 {panel} {tick}")
            networks = []
            for seed in setting.seeds(20):
                networks.append(compare(draw(seed, changes[tick]).model))
                table += rows(f"fig7{part}", tick, seed, networks[-1])
            spreads = means[part, tick] = {name: spread([runs[name].dpe for runs in networks]) for name in METHODS}
            points += [(panel, name, (tick, dpe.mean, dpe.half)) for name, dpe in spreads.items()]
            if tick in paper:
                points.append((panel, "printed", (tick, float(paper[tick].split()[0]), 0.0)))
                measured = f"DAUR {spreads['daur'].text}, optimum {spreads['optimum'].text_with_range}"
                printed.append(Comparison(f"({part}) {tick}", paper[tick], measured))
    return Reproduction(
        title="DPE against the resources, the weights and the preference",
        how=f"{len(setting.seeds(20))} networks 10 x 2 a point, 95 % intervals, range of the optimum in brackets; "
        "stars: printed.",
        columns=COLUMNS,
        rows=table,
        paragraph=_paragraph(means),
        figure=plot_lines(points, "", "DPE"),
        printed=printed,
    )


def _paragraph(means: Mapping[tuple[str, str], Mapping[str, Spread]]) -> str:
    """Write the verdict of fig7. `means` holds each method's DPE, by (panel letter, tick label)."""
    ordered = sum(
        point["rucaa"].mean <= point["aauco"].mean <= point["daur"].mean <= point["optimum"].mean + 1e-9
        for point in means.values()
    )
    outside, compared = [], 0
    for sweep in SWEEPS:
        for tick, printed in sweep.printed.items():
            point = means.get((sweep.letter, tick))
            # The weights of the paper's value at (e) 0.6 are lost, so it cannot be compared.
            if point is not None and (sweep.letter, tick) != ("e", "0.6"):
                compared += 1
                low, high = point["daur"].low, point["optimum"].high
                if not low <= float(printed) <= high:
                    outside.append(f"({sweep.letter}) {tick}: {float(printed):g} against {low:.1f} to {high:.1f}")
    exceptions = f", and these do not: {'; '.join(outside)}" if outside else ""

    def optimum(part: str, tick: str) -> str:
        return f"{means[part, tick]['optimum'].mean:.2f}"

    return (
        "The shapes hold in every panel: DPE rises with bandwidth, server clock, user clock and power, falls with the "
        "weight of delay, and is proportional to the preference. RUCAA, AAUCO, DAUR and the optimum stand in this "
        f"order at {ordered} of {len(means)} points. The user clock moves DPE most (optimum {optimum('c', '0.1')} at "
        "0.1 GHz) for a reason the paper does not give: it alone decides the constant user part, four fifths of DPE. "
        f"The paper's figures are one unnamed network's; {compared - len(outside)} of its {compared} lie within what "
        f"our networks span{exceptions}. Whether its network or a constant that its text has lost makes the difference "
        f"cannot be told. In (e) the weights themselves are lost: 203.99 fits w_t = 0.2 (here {optimum('e', '0.2')}), "
        "and 81.38 lies between our values at 0.5 and 0.6 and at no point of a sweep."
    )
