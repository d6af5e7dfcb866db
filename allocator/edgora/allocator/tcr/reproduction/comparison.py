"""The figures that compare the methods.

fig3   a map of which server serves which user
fig6   delay, energy, trust, cost and TCR of each method, and our upper bound
fig7   TCR against bandwidth
fig8   TCR against the servers' CPU frequency
fig9   delay, energy, trust and TCR against the weights of delay and energy

TCR is the trust-cost ratio. DASHF is the paper's algorithm, and GUCRO, AAUCO, GUCAA and RUCAA are its baselines.
`priced` is our solver. In the profile `delegate`, each user offloads half of its task or more; `paper` has no minimum.
PAPER_ORDER is the paper's ranking by TCR, best first. A `Spread` has a mean and `half`, its 95 % interval's half-width.
"""

from collections.abc import Callable, Mapping, Sequence
from itertools import pairwise
from operator import attrgetter
from typing import NamedTuple

import numpy as np

from edgora.allocator.reproduce.item import Comparison, Note, Points, Reproduction, Rows, Setting, Spread, plot_lines
from edgora.allocator.tcr.reproduction.methods import (
    COLUMNS,
    LABELS,
    METHODS,
    PAPER_ORDER,
    Run,
    compare,
    profiles,
    rows,
    run,
    run_with_bound,
    seeds,
    sized_instance,
    spread,
    warm_up,
)

__all__ = ["fig3", "fig6", "fig7", "fig8", "fig9"]


def fig3(setting: Setting, note: Note) -> Reproduction:  # noqa: ARG001 - the map has no quick mode
    note("tcr.fig3: the map of seed 0")
    inst = sized_instance(20, 3)
    runs = {name: run(name, inst) for name in ("dashf", "priced")}
    assocs = {name: result.plan.assoc for name, result in runs.items()}
    table: Rows = [("fig3", "server", m, *position, None, None) for m, position in enumerate(inst.pos_s.tolist())]
    served = np.column_stack(list(assocs.values())).tolist()
    table += [("fig3", "user", n, *position, *served[n]) for n, position in enumerate(inst.pos_u.tolist())]
    points: Points = []
    for name, result in runs.items():
        for user, m in zip(inst.pos_u, assocs[name], strict=True):
            panel_and_line = (f"{LABELS[name]}: TCR {result.tcr:.3f}", f"server {m}")
            # The line returns to the server after each user, so that one polyline draws a star.
            points += [(*panel_and_line, user), (*panel_and_line, inst.pos_s[m])]
    nearest = np.linalg.norm(inst.pos_u[:, None] - inst.pos_s, axis=2).argmin(axis=1)
    # The number of users that each method puts on their nearest server.
    near = {name: int((assoc == nearest).sum()) for name, assoc in assocs.items()}
    loads = {name: ", ".join(map(str, np.bincount(assoc, minlength=inst.M))) for name, assoc in assocs.items()}
    return Reproduction(
        title="Users and servers of one network, and their links",
        how="Seed 0, 20 users, 3 servers, `delegate`; links by DASHF and by our solver.",
        columns=("item", "kind", "index", "x_m", "y_m", "dashf_server", "priced_server"),
        rows=table,
        paragraph=(
            "The paper's map is one draw of 20 users and 3 servers on a square of 1000 m, without coordinates; ours is "
            "the draw of seed 0. Places enter through path loss only, and fading can favour a distant server: "
            f"{near['dashf']} of 20 users of DASHF and {near['priced']} of ours are at their nearest server. DASHF "
            f"spreads users {loads['dashf']}, since its rounding allows at most seven a server; the better decision "
            f"has {loads['priced']} and TCR {runs['priced'].tcr:.3f} instead of {runs['dashf'].tcr:.3f}."
        ),
        figure=plot_lines(points, "metres", "metres"),
        printed=(Comparison("network", "20 users, 3 servers, 1000 m square", "the same, seed 0 of the generator"),),
    )


PANELS = {"T": "delay T, s", "E": "energy E, J", "trust": "trust", "cost": "cost C", "tcr": "TCR"}

Means = Mapping[tuple[str, str], Mapping[str, Spread]]
"""(profile, field of `Run`) -> a mean for each method."""


def fig6(setting: Setting, note: Note) -> Reproduction:
    warm_up()
    table: Rows = []
    results: dict[str, list[dict[str, Run]]] = {profile: [] for profile in profiles(setting)}
    for profile, runs in results.items():
        for seed in seeds(setting):
            note(f"tcr.fig6: {profile}, seed {seed}")
            settings = (("N", 20), ("M", 3), ("profile", profile))
            runs.append({**compare(seed, settings), "priced": run_with_bound(seed, settings)})
            table += rows("fig6", profile, "20x3", seed, runs[-1])
    means = {
        (profile, field): {name: spread([getattr(by_method[name], field) for by_method in runs]) for name in METHODS}
        for profile, runs in results.items()
        for field in PANELS
    }
    upper = [by_method["priced"].found.bound or np.inf for by_method in results["delegate"]]
    points = [
        (f"{profile}: {PANELS[field]}", "mean", (name, summary.mean, summary.half))
        for (profile, field), by_name in means.items()
        for name, summary in by_name.items()
    ]
    printed = []
    for name in METHODS:
        tcr, T, E, trust = (means["delegate", field][name].text for field in ("tcr", "T", "E", "trust"))
        paper_text = "order only" if name in PAPER_ORDER else "-"
        printed.append(Comparison(LABELS[name], paper_text, f"TCR {tcr}; T {T} s, E {E} J, trust {trust}"))
    printed.append(Comparison("upper bound of TCR", "-", spread(upper).text))
    return Reproduction(
        title="What the methods consume, and their trust-cost ratio",
        how=f"20 x 3, {len(seeds(setting))} seeds, {' and '.join(results)}; means and 95 % intervals; weights 0.5, 0.5.",
        columns=COLUMNS,
        rows=table,
        paragraph=_fig6_paragraph(results["delegate"], means, upper),
        figure=plot_lines(points, "", ""),
        printed=printed,
    )


def _fig6_paragraph(runs: Sequence[Mapping[str, Run]], means: Means, upper: Sequence[float]) -> str:
    tcr, joules, delay = (
        {name: mean.mean for name, mean in means["delegate", field].items()} for field in ("tcr", "E", "T")
    )
    holds = all(tcr[a] > tcr[b] for a, b in pairwise(PAPER_ORDER))
    lost_seeds = [str(seed) for seed, results in enumerate(runs) if results["dashf"].tcr < results["gucro"].tcr]
    caveat = (
        f"GUCRO beats DASHF at seed {', '.join(lost_seeds)}"
        if lost_seeds
        else "here DASHF wins each, at 10 x 2 seed 4 GUCRO beats it"
    )
    gain = 100 * np.mean([results["priced"].tcr / results["dashf"].tcr - 1 for results in runs])
    gap = 100 * np.mean([limit / results["priced"].tcr - 1 for results, limit in zip(runs, upper, strict=True)])
    text = (
        f"The order of TCR {'holds' if holds else 'does not hold'} on the means: "
        + ", ".join(f"{LABELS[name]} {tcr[name]:.3f}" for name in PAPER_ORDER)
        + f". It does not hold for every network: {caveat}. Our solver is {gain:.1f} % above DASHF on average and within "
        f"{gap:.2f} % of a proven bound. What the methods gain is energy: {joules['gucaa']:.0f} J of GUCAA, which runs "
        f"every clock at its cap, become {joules['dashf']:.1f} J, at a delay of {delay['dashf']:.1f} s instead of "
        f"{delay['gucaa']:.1f} s. Consumption can therefore not be read off one bar: DASHF is the "
        f"{'slower' if delay['dashf'] > delay['gucaa'] else 'faster'} of the two. AAUCO's energy stays near GUCAA's, "
        "since association alone does not lower a clock."
    )
    if ("paper", "tcr") in means:
        tcr = {name: mean.mean for name, mean in means["paper", "tcr"].items()}
        text += (
            " In `paper`, the literal reading, offloading is not worth anything (phi falls to its floor) and the "
            f"ratios are those of idle servers that buy trust: DASHF {tcr['dashf']:.2f}, ours {tcr['priced']:.2f}, "
            f"AAUCO {tcr['aauco']:.2f} far above GUCRO {tcr['gucro']:.2f}, which keeps phi at 1/2. The paper's order "
            "needs a least share of offloading, which it does not state."
        )
    return text


class Sweep(NamedTuple):
    """All runs of one figure."""

    setting: Setting
    runs: Mapping[str, Mapping[float, Sequence[Mapping[str, Run]]]]
    """The runs by profile, sweep point, seed and method."""
    table: Rows

    def mean(self, point: float, method: str, field: str = "tcr", profile: str = "delegate") -> float:
        return float(np.mean([getattr(results[method], field) for results in self.runs[profile][point]]))

    def points(self) -> list[float]:
        return list(self.runs["delegate"])

    def order_text(self) -> str:
        """Return, as text, at how many points the mean TCRs follow the paper's ranking."""
        holds = sum(all(self.mean(x, a) > self.mean(x, b) for a, b in pairwise(PAPER_ORDER)) for x in self.points())
        return f"at {holds} of {len(self.points())} points"

    def is_rising(self, method: str) -> bool:
        return all(self.mean(a, method) < self.mean(b, method) for a, b in pairwise(self.points()))

    @property
    def gap_sentence(self) -> str:
        """A sentence on our solver's proven optimality gap on seed 0. A quick run has no bounds, so it is empty."""
        ours = [runs[0]["priced"] for runs in self.runs["delegate"].values()]
        gaps = [result.found.bound / result.tcr - 1.0 for result in ours if result.found.bound is not None]
        return f" On seed 0 our values are proven to within {100 * max(gaps):.2f} % at every point." if gaps else ""

    def curves(
        self, panel: str, value: Callable[[Run], float], methods: Sequence[str] = METHODS, profile: str = "delegate"
    ) -> Points:
        """Return the mean and the confidence interval of `value` at each point, in the format of `plot_lines`."""
        points: Points = []
        for x, runs in self.runs[profile].items():
            for name in methods:
                summary = spread([value(results[name]) for results in runs])
                points.append((panel, name, (x, summary.mean, summary.half)))
        return points

    def plot(self, label: str) -> object:
        """Plot TCR against the swept setting, with one panel per profile."""
        points = [point for profile in self.runs for point in self.curves(profile, attrgetter("tcr"), profile=profile)]
        return plot_lines(points, label, "TCR", yscale="log")

    def tcr_text(self, method: str) -> str:
        """Return, as text, the mean TCR of `method` at a few of the points."""
        points = self.points()
        chosen = points if len(points) <= 5 else points[:: max(1, len(points) // 3)]
        return ", ".join(f"{x:g}: {self.mean(x, method):.3g}" for x in chosen)

    def reproduction(self, title: str, paragraph: str, drawing: object, printed: Sequence[Comparison]) -> Reproduction:
        """Build the `Reproduction` of this sweep."""
        return Reproduction(
            title=title,
            how=f"20 x 3, {len(seeds(self.setting))} seeds, the same at every point, {' and '.join(self.runs)}; means "
            "and 95 % intervals; the upper bound (CSV) is of seed 0 of `delegate`.",
            columns=COLUMNS,
            rows=self.table,
            paragraph=paragraph + self.gap_sentence,
            figure=drawing,
            printed=printed,
        )


def run_sweep(item: str, points: Mapping[float, tuple[tuple[str, object], ...]], setting: Setting, note: Note) -> Sweep:
    """Run all methods at each point. `points` maps a value on the x axis to the draw settings that it changes."""
    warm_up()
    by_profile: dict[str, dict[float, list[Mapping[str, Run]]]] = {profile: {} for profile in profiles(setting)}
    table: Rows = []
    for profile, by_point in by_profile.items():
        for x, overrides in points.items():
            note(f"tcr.{item}: {profile}, {x:g}")
            by_point[x] = []
            for seed in seeds(setting):
                settings = (("N", 20), ("M", 3), ("profile", profile), *overrides)
                runs = compare(seed, settings)
                if seed == 0 and profile == "delegate" and not setting.quick:
                    runs = {**runs, "priced": run_with_bound(seed, settings)}
                table += rows(item, profile, x, seed, runs)
                by_point[x].append(runs)
    return Sweep(setting, by_profile, table)


def fig7(setting: Setting, note: Note) -> Reproduction:
    values = (10, 40, 100) if setting.quick else range(10, 101, 10)
    result = run_sweep("fig7", {float(x): (("B", x * 1e6),) for x in values}, setting, note)
    first, second, *_, last = result.points()
    ours = {x: result.mean(x, "priced") for x in (first, second, last)}
    share = (ours[second] - ours[first]) / (ours[last] - ours[first])
    rising = ", ".join(LABELS[name] for name in METHODS if result.is_rising(name)) or "none"
    text = (
        f"Rises: {rising} at every step. The paper's order stands {result.order_text()}. The gain saturates: of what our "
        f"solver gains from {first:g} to {last:g} MHz, {100 * share:.0f} % comes by {second:g} MHz, for bandwidth "
        "shortens the transfers only, and the share of it that counts as trust is a share, whatever the total. Ours: "
        f"{result.tcr_text('priced')}; DASHF: {result.tcr_text('dashf')}."
    )
    if "paper" in result.runs:
        text += (
            " In `paper` bandwidth hardly matters to DASHF and ours "
            f"({result.mean(first, 'priced', profile='paper'):.2f} and "
            f"{result.mean(last, 'priced', profile='paper'):.2f}): nothing is sent."
        )
    printed = [
        Comparison("shape", "all rise with B", f"rise at every step: {rising}"),
        Comparison("order", "DASHF, GUCRO, AAUCO, GUCAA, RUCAA", result.order_text()),
    ]
    return result.reproduction("TCR against bandwidth", text, result.plot("bandwidth of a server, MHz"), printed)


def fig8(setting: Setting, note: Note) -> Reproduction:
    values = (20, 80, 200) if setting.quick else range(20, 201, 20)
    result = run_sweep("fig8", {float(x): (("fs_max", x * 1e9),) for x in values}, setting, note)
    points = result.points()
    first, *_, last = points
    change = {name: 100 * (result.mean(last, name) / result.mean(first, name) - 1.0) for name in METHODS}
    fixed_clocks = ("rucaa", "gucaa", "aauco")
    holds = max(change[name] for name in fixed_clocks) < -50.0 and abs(change["gucro"]) < 20.0
    text = (
        f"{'Holds' if holds else 'Does not hold'}: from {first:g} to {last:g} GHz "
        + ", ".join(f"{LABELS[name]} changes by {percent:+.0f} %" for name, percent in change.items())
        + ". Who shares clocks equally must run them, and energy grows with their square; who optimises leaves them "
        "idle and loses only trust, since the same cycles are a smaller share of a larger clock. Flat is relative: "
        f"GUCRO has {result.tcr_text('gucro')}, ours {result.tcr_text('priced')}, GUCAA {result.tcr_text('gucaa')}."
    )
    dashf_wins = sum(result.mean(x, "dashf") > result.mean(x, "gucro") for x in points)
    printed = [
        Comparison("RUCAA, GUCAA, AAUCO", "fall", ", ".join(f"{change[name]:+.0f} %" for name in fixed_clocks)),
        Comparison("GUCRO", "flat", f"{change['gucro']:+.1f} %"),
        Comparison("DASHF", "best", f"{change['dashf']:+.1f} %, above GUCRO at {dashf_wins} of {len(points)} points"),
    ]
    return result.reproduction("TCR against server clocks", text, result.plot("clock of a server, GHz"), printed)


def repriced_tcr(result: Run) -> float:
    """TCR of a run's delay, energy and trust at the weights (0.5, 0.5)."""
    return result.trust / (0.5 * result.T + 0.5 * result.E)


def fig9(setting: Setting, note: Note) -> Reproduction:
    values = (0.1, 0.5, 0.9) if setting.quick else (0.1, 0.3, 0.5, 0.7, 0.9)
    result = run_sweep("fig9", {w: (("w_t", w), ("w_e", round(1.0 - w, 10))) for w in values}, setting, note)
    panels: dict[str, Callable[[Run], float]] = {
        "delay T, s": attrgetter("T"),
        "energy E, J": attrgetter("E"),
        "trust": attrgetter("trust"),
        "TCR at its own weights": attrgetter("tcr"),
        "TCR re-priced at (0.5, 0.5)": repriced_tcr,
    }
    points = [p for label, value in panels.items() for p in result.curves(label, value, ("gucro", "dashf", "priced"))]
    tcr = {w: result.mean(w, "priced") for w in values}
    even_tcr = {
        w: float(np.mean([repriced_tcr(r["priced"]) for r in runs])) for w, runs in result.runs["delegate"].items()
    }
    lowest = min(tcr, key=tcr.__getitem__)
    best = max(even_tcr, key=even_tcr.__getitem__)

    def series(field: str) -> str:
        return ", ".join(f"{result.mean(w, 'priced', field):.3g}" for w in values)

    def consumption(w: float) -> str:
        return f"T {result.mean(w, 'priced', 'T'):.1f} s, E {result.mean(w, 'priced', 'E'):.2f} J"

    text = (
        f"The first half holds: at w_t = {', '.join(f'{w:g}' for w in values)} our solver takes T = {series('T')} s "
        f"and E = {series('E')} J, so the energy-minded weights save energy and are slow. The second half, that "
        f"balanced weights have the higher TCR, does not: TCR at its own weights is {series('tcr')}, lowest at w_t = "
        f"{lowest:g}, because seconds and joules have different units and a weight near 0 on the larger one makes the "
        f"cost small. Re-priced at (0.5, 0.5) it is {', '.join(f'{even_tcr[w]:.3g}' for w in values)}, highest at "
        f"{best:g} for the trivial reason that this is what was optimised there."
    )
    printed = [
        Comparison("energy-minded (0.1, 0.9)", "saves energy, slow", consumption(values[0])),
        Comparison("delay-minded (0.9, 0.1)", "fast", consumption(values[-1])),
        Comparison(
            "balanced", "higher TCR", f"lowest at w_t = {lowest:g}: {tcr[lowest]:.2f}; re-priced highest at {best:g}"
        ),
    ]
    title = "Delay, energy and TCR against the weights"
    return result.reproduction(title, text, plot_lines(points, "w_t = 1 - w_e", ""), printed)
