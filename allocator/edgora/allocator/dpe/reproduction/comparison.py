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
from itertools import pairwise
from typing import Any, NamedTuple

import numpy as np

from edgora.allocator.conic.program import Step
from edgora.allocator.dpe import Model, fractional
from edgora.allocator.dpe.association import relaxation
from edgora.allocator.dpe.model import DrawSettings
from edgora.allocator.dpe.reproduction.constants import INFERRED, PAPER_RATIO, candidates, network
from edgora.allocator.dpe.reproduction.methods import (
    COLUMNS,
    LABELS,
    METHODS,
    PAPER,
    SPLITS,
    Run,
    compare,
    compare_papers,
    rows,
    run,
    run_optimum,
    warm,
)
from edgora.allocator.formats.arrays import Floats
from edgora.allocator.reproduce.item import (
    Comparison,
    Note,
    Points,
    Reproduction,
    Rows,
    Setting,
    convergence_index,
    plot_lines,
    spread,
)
from edgora.allocator.reproduce.verdict import Finding, all_of, assess, exceeds, lead, listed

_VARIANTS: Mapping[str, Mapping[str, object]] = {
    "share free": {},
    "all offload everything": {"phi_min": 1.0},
    "kappa 1e-28": {"kappa_u": 1e-28, "kappa_s": 1e-28, "c": 1.1e-6},
    "kappa 1e-29": {"kappa_u": 1e-29, "kappa_s": 1e-29, "c": 1e-6},
}
"""The readings of the offloaded share and of the lost constants, as draw settings. The most likely is first."""


def _dpes(networks: Sequence[Mapping[str, Run]], name: str) -> list[float]:
    return [runs[name].dpe for runs in networks]


def _is_first(networks: Sequence[Mapping[str, Run]]) -> Finding:
    """Whether DAUR is ahead of each of its baselines."""
    return all_of(exceeds(_dpes(networks, "daur"), _dpes(networks, name)) for name in PAPER if name != "daur")


def fig5(setting: Setting, note: Note) -> Reproduction:
    warm(10, 2)  # compiles the programs for 10 users and 2 servers, so that no timed run has to
    note("dpe.fig5 (a)(b): iterations of the solver")
    table: Rows = []
    points: Points = []
    traced = setting.seeds(5, quick=1)
    counts: dict[str, list[int]] = {"association": [], "resource": []}  # iterations until within 1 %, by network
    for seed in traced:
        for part, name, steps in zip("ab", counts, solver_traces(network(seed)), strict=True):
            counts[name].append(convergence_index([step.primal for step in steps]))
            for k, step in enumerate(steps):
                table.append((f"fig5{part}", k, name, seed, step.primal, None, None))
                if seed == 0 and k > 1:  # the first iterates are far from the optimum and would distort the axis
                    panel = f"objective of the {name} step, by iteration"
                    points += [(panel, side, (k, getattr(step, side))) for side in ("primal", "dual")]
    converged = [max(each) for each in counts.values()]

    seeds = setting.seeds(20)
    readings: dict[str, list[dict[str, Run]]] = {}
    gaps: dict[str, list[float]] = {}  # DAUR's server part below each optimum, in percent
    for share, changes in _VARIANTS.items():
        note(f"dpe.fig5 (c): {share}")
        for seed in seeds:
            model = network(seed, changes)
            optima = {} if changes else {"optimum": run_optimum(model), "even": run("exact", model, even_loads=1)}
            for gamma, split in SPLITS.items():
                runs = compare_papers(model, gamma) | optima
                readings.setdefault(f"{split}, {share}", []).append(runs)
                table += rows("fig5c", f"{gamma}, {share}", seed, runs)
                for name, best in optima.items():
                    gaps.setdefault(f"{gamma} {name}", []).append(runs["daur"].percent_below(best))
    default = next(iter(readings.values()))
    printed = [
        Comparison(
            LABELS[m] + (", used in the fit" if m == "daur" else ""),
            f"{PAPER[m]:.2f}" if m in PAPER else "not given",
            spread(_dpes(default, m)).text_with_range,
        )
        for m in METHODS
    ]
    for label, networks in readings.items():
        means = {name: spread(_dpes(networks, name)) for name in PAPER}
        points += [("DPE, Mbit per unit cost", label, (name, mean.mean, mean.half)) for name, mean in means.items()]
        order = sorted(PAPER, key=lambda name: -means[name].mean)
        rival = next(name for name in order if name != "daur")
        ahead = lead(_dpes(networks, "daur"), _dpes(networks, rival), ".2f")
        ours = f"{', '.join(LABELS[name] for name in order)}; {ahead.text} %"
        printed.append(Comparison(f"order, and DAUR's lead: {label}", "DAUR, GUCRO, AAUCO, RUCAA, GUCAA; +3.6 %", ours))
    points += [("DPE, Mbit per unit cost", "printed", (name, value, 0.0)) for name, value in PAPER.items()]
    printed += [
        Comparison(
            f"kappa {kappa:g}, c {c:.2g}: ratio of figure 7(e)'s ends (the fit); GUCRO over GUCAA",
            f"{PAPER_RATIO:.2f}; {PAPER['gucro'] / PAPER['gucaa']:.3f}",
            f"{ends:.2f}; {gucro:.3f}",
        )
        for kappa, c, ends, gucro in candidates(1 if setting.quick else 3)
    ]
    findings = {
        label: {
            "DAUR is best": _is_first(networks),
            "GUCRO is second": all_of(
                exceeds(_dpes(networks, "gucro"), _dpes(networks, name)) for name in ("aauco", "gucaa", "rucaa")
            ),
        }
        for label, networks in readings.items()
    }
    first, second = (
        sum(bool(parts[part]) for parts in findings.values()) for part in ("DAUR is best", "GUCRO is second")
    )
    kappas = [
        f"{changes.get('kappa_u', INFERRED['kappa_u']):g}"
        for name, changes in _VARIANTS.items()
        if "phi_min" not in changes and findings[f"{SPLITS['half']}, {name}"]["GUCRO is second"]
    ]
    gap = {key: f"{np.mean(values):.1f} %" for key, values in gaps.items()}
    return Reproduction(
        title="Convergence, and the five methods compared",
        claim="Both steps of DAUR converge within 8 iterations. DAUR is the best of five methods, and GUCRO is second.",
        **assess(
            findings,
            untestable="8 iterations are enough, since the paper counts those of another solver",
            cause=f"GUCRO is second from a kappa of {kappas[-1]} on, a constant that we fitted" if kappas else "",
            resting=["GUCRO is second"] if second < len(findings) else [],
        ),
        how=f"The methods solve the same {len(seeds)} random networks of 10 users and 2 servers. The paper has one "
        "network. Brackets give the range over our networks. The iterations are those of the solver Clarabel on "
        f"the first {len(traced)} networks, and the plots show network 0.",
        columns=COLUMNS,
        rows=table,
        paragraph=(
            "DPE, the data processing efficiency, counts the bits processed for a unit of delay and energy. DAUR "
            "alternates two steps: one assigns users to servers, and one divides the servers' resources. AAUCO runs "
            "only the first step and GUCRO only the second. RUCAA and GUCAA optimise nothing. The steps come within "
            f"1 % of their result after at most {listed(converged)} iterations. Our copy of the paper does not show how a server "
            "splits its clock between data and blocks, or how much the baselines offload. So we try two answers to "
            "each, always the same for all methods. It has also lost the capacitance kappa and the preference c. We infer "
            f"{INFERRED['kappa_u']:g} and {INFERRED['c']:g} from DAUR's three values in figure 7(e), so only the other "
            "values test our model. We also try the next two powers of ten below; `edgora draw` has the lower. "
            f"DAUR is clearly first under {first} of these {len(readings)} "
            f"readings, and GUCRO second under {second}. With the clock split in half, the servers' part of DPE is "
            f"{gap['half optimum']} below the optimum under DAUR, and with the other split {gap['gamma0 optimum']}. Our "
            "DAUR must load the servers evenly. Against the best plan that does so too, the gaps are "
            f"{gap['half even']} and {gap['gamma0 even']}."
        ),
        figure=plot_lines(points, "", ""),
        printed=printed,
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
    curves: dict[str, list[Floats]] = {name: [] for name in ("daur", "gucro", "rucaa", "gucaa", "aauco")}
    optima: list[float] = []
    table: Rows = []
    for seed in setting.seeds(20):
        note(f"dpe.fig6: network {seed}")
        model = network(seed)
        runs = compare(model)
        optima.append(runs["optimum"].dpe)
        association, resources = runs["daur"].steps[:2]
        curves["daur"].append(progress_curve(model, resources, association["cpu_s"], association["dpe"]))
        curves["gucro"].append(progress_curve(model, runs["gucro"].found.info, start_dpe=runs["gucaa"].dpe))
        for name in ("rucaa", "gucaa", "aauco"):  # these methods yield a single point
            curves[name].append(np.array([[runs[name].cpu_s, runs[name].dpe]]))
        for name, series in curves.items():
            for k, (cpu_s, dpe) in enumerate(series[-1].tolist(), 1):
                # Only a resource step changes the users' clocks.
                user_part = model.user_part if k > 1 else runs["gucaa"].dpe - runs["gucaa"].server_part
                table.append(("fig6", k, name, seed, dpe, dpe - user_part, cpu_s))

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
    final = {name: [curve[-1, 1] for curve in series] for name, series in curves.items()}
    gain = daur[-1, 1] - daur[0, 1]
    return Reproduction(
        title="DPE against running time",
        claim="DAUR passes all baselines within a second, and its resource step brings most of its gain.",
        **assess(
            {
                SPLITS["half"]: {
                    "DAUR is first": all_of(exceeds(final["daur"], final[name]) for name in final if name != "daur"),
                    "it takes less than a second": bool(daur[-1, 0] < 1.0),
                    "the resource step brings most of the gain": exceeds(
                        np.subtract(final["daur"], final["aauco"]).tolist(),
                        np.subtract(final["aauco"], final["gucaa"]).tolist(),
                    ),
                }
            }
        ),
        how=f"{len(optima)} random networks of 10 users and 2 servers, with the clock split in half. The curves show "
        "DAUR's first round, with a point after each convex program. Times are CPU time, without compiling the programs.",
        columns=COLUMNS,
        rows=table,
        paragraph=(
            f"DAUR starts from the plan of GUCAA, whose DPE is {means['gucaa'][0, 1]:.2f}. Its association step, which "
            f"also chooses how much each user offloads, takes {1e3 * aauco_s:.0f} ms and reaches {aauco:.2f}. Its "
            f"resource step then adds {gain:.2f}, where the paper's adds 4.6. That step also slows the users' "
            "clocks to save energy. Its gain depends on the capacitance, which we infer from figure 7(e)."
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
    Sweep("a", "bandwidth, MHz", _scaled("B", 1e6, (1, 2, 5, 10)), {"1": "83.35", "10": "87.87"}),
    Sweep("b", "server clock, GHz", _scaled("fs_max", 1e9, (2, 5, 10, 20)), {"2": "78.99", "20": "87.87"}),
    Sweep("c", "user clock, GHz", _scaled("fu_max", 1e9, (0.1, 0.25, 0.5, 1)), {"0.1": "26.29", "1": "87.87"}),
    Sweep("d", "power, W", _scaled("p_max", 1.0, (0.02, 0.05, 0.1, 0.2)), {"0.02": "85.52", "0.2": "87.87"}),
    Sweep(
        "e",
        "weight of delay",
        {f"{k / 10:g}": {"w_t": k / 10, "w_e": 1 - k / 10} for k in range(1, 10, 2)},
        # Our copy has lost the weights. The text calls 203.99 delay-centric, but it fits ours only with them swapped.
        {"0.1": "203.99, but called delay-centric", "0.5": "87.87", "0.9": "81.38, but called energy-centric"},
    ),
    Sweep(
        "f",
        "preference",
        {
            "low": {"c": 0.2 * INFERRED["c"]},
            "medium": {"c": 0.5 * INFERRED["c"]},
            "high": {},
            "mixed": {"c_mixed": True},
        },
        {"low": "17.29", "medium": "43.03", "high": "87.87", "mixed": "52.42"},
    ),
)

QUICK_TICKS = {"a": ("1", "10"), "b": ("2", "20"), "c": ("0.1", "1"), "d": ("0.02", "0.2"), "e": ("0.1", "0.5")}
"""The tick labels that a quick run computes, by panel."""


def fig7(setting: Setting, note: Note) -> Reproduction:
    warm(10, 2)
    seeds = setting.seeds(10, quick=1)
    table: Rows = []
    printed: list[Comparison] = []
    points: Points = []
    daur: dict[str, list[float]] = {}  # DAUR's mean DPE at each tick, by panel
    firsts: dict[str, list[Finding]] = {gamma: [] for gamma in SPLITS}  # whether DAUR is first, at each point
    solved: dict[DrawSettings, dict[str, list[dict[str, Run]]]] = {}  # by split; all panels share the default point
    for part, label, changes, paper in SWEEPS:
        panel = f"({part}) {label}"
        for tick in QUICK_TICKS.get(part, ("low", "high")) if setting.quick else changes:
            note(f"dpe.fig7 {panel} {tick}")
            models = [network(seed, changes[tick]) for seed in seeds]
            if (point := models[0].instance.params) not in solved:
                solved[point] = {
                    "half": [compare(m) for m in models],
                    "gamma0": [compare_papers(m, "gamma0") for m in models],
                }
            networks = solved[point]["half"]
            for gamma, results in solved[point].items():
                firsts[gamma].append(_is_first(results))
                for seed, runs in zip(seeds, results, strict=True):
                    table += rows(f"fig7{part} {gamma}", tick, seed, runs)
            spreads = {name: spread(_dpes(networks, name)) for name in METHODS}
            daur.setdefault(part, []).append(spreads["daur"].mean)
            x = tick if tick.isalpha() else float(tick)
            points += [(panel, name, (x, dpe.mean, dpe.half)) for name, dpe in spreads.items()]
            if tick in paper:
                printed.append(Comparison(f"DAUR, {label}: {tick}", paper[tick], spreads["daur"].text_with_range))
    # The weights (e) are judged apart, as our copy has lost them. The preference "mixed" has no place in an order.
    ordered = {part: daur[part] for part in "abcd"} | {"f": daur["f"][:3]}
    by_weight = "falls" if daur["e"][-1] < daur["e"][0] else "rises"
    # A resource that is no longer scarce leaves DPE level, within DAUR's own tolerance.
    trends = sum(
        values[0] < values[-1] and all(a < b * 1.0001 for a, b in pairwise(values)) for values in ordered.values()
    )
    count = len(firsts["half"])
    half, other = (firsts[gamma].count(True) for gamma in SPLITS)
    return Reproduction(
        title="DPE against the resources, the weights and the preference",
        claim="DPE rises with every resource and with the weight of delay, and DAUR is the best method at every point.",
        **assess(
            {
                SPLITS["half"]: {
                    "DPE rises with every resource": trends == len(ordered),
                    "DAUR is first at every point": all_of(firsts["half"]),
                    "DPE rises with the weight of delay": by_weight == "rises",
                },
                SPLITS["gamma0"]: {"DAUR is first at every point": all_of(firsts["gamma0"])},
            },
            cause="our copy has lost the weights, so we chose them",
            resting=["DPE rises with the weight of delay"],
        ),
        how=f"Each point has the same {len(seeds)} random networks of 10 users and 2 servers. The plot and the table "
        "have the clock split in half, and the data have both splits. Brackets give the range over our networks.",
        columns=COLUMNS,
        rows=table,
        paragraph=(
            "In the paper, DPE rises with bandwidth, with the clocks of servers and users, with transmit power and with "
            f"the preference, a factor on every bit. We find {trends} of these "
            f"{len(ordered)} trends. DAUR is clearly ahead of all four baselines at {half} of {count} points if servers "
            f"split their clock in half, and at {other} if they split it for the least delay. The users' clock matters "
            "most, because the users' own computing makes up most of DPE. Kappa and c are fitted to panel (e), and the other panels test them. Our copy of the paper has lost "
            "the weights of panel (e) and the preferences of (f), so we chose values that fit its numbers. In panel (e), "
            f"our DPE {by_weight} as delay gains weight. The paper's text gives the other direction: its DPE falls from "
            "delay-centric to energy-centric weights. Its numbers fit ours only with the two weights swapped, so this "
            "trend leaves the verdict undecided."
        ),
        figure=plot_lines(points, "", "DPE"),
        printed=printed,
    )
