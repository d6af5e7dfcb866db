"""The figures that compare the methods.

fig3   a map of which server serves which user
fig6   delay, energy, trust, cost and TCR of each method, and our upper bound
fig7   TCR against bandwidth
fig8   TCR against the servers' CPU frequency
fig9   delay, energy, trust and TCR against the weights of delay and energy

TCR is the trust-cost ratio. DASHF is the paper's algorithm, and GUCRO, AAUCO, GUCAA and RUCAA are its baselines.
`priced` is our solver. In the profile `delegate`, each user offloads half of its task or more; `paper` has no minimum.
PAPER_ORDER is the paper's ranking by TCR, best first.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from itertools import chain, product
from operator import attrgetter
from typing import Any, NamedTuple

import numpy as np

from edgora.allocator.reproduce.item import Comparison, Note, Points, Reproduction, Rows, Setting, plot_lines
from edgora.allocator.reproduce.verdict import Finding, all_of, assess, exceeds, lead, listed
from edgora.allocator.tcr.model import DrawSettings
from edgora.allocator.tcr.reproduction.methods import (
    COLUMNS,
    LABELS,
    METHODS,
    PAPER_ORDER,
    READINGS,
    Run,
    Settings,
    compare,
    instance,
    profiles,
    rows,
    run,
    run_with_bound,
    seeds,
    sized_instance,
    spread,
    warm_up,
)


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
    loads = {name: listed(np.bincount(assoc, minlength=inst.M)) for name, assoc in assocs.items()}
    return Reproduction(
        title="Users and servers of one network, and their links",
        claim="The test network has 20 users and 3 servers on a square of 1000 m.",
        verdict="not testable: it is a map, and we draw networks of the same kind",
        how="The network of seed 0. Every user offloads at least half of its task.",
        columns=("item", "kind", "index", "x_m", "y_m", "dashf_server", "priced_server"),
        rows=table,
        paragraph=(
            "The paper gives no coordinates, so we draw our own. Lines join each user to its server, as chosen by the "
            "paper's algorithm DASHF and by our solver. TCR, the trust-cost ratio, is what both maximise. Fading can "
            f"favour a distant server, so only {near['dashf']} of the 20 users are at their nearest server under DASHF, "
            f"and {near['priced']} under our solver. DASHF gives the servers {loads['dashf']} users, because our version "
            f"of its rounding allows at most seven each. Our solver has no such cap, and gives them {loads['priced']}."
        ),
        figure=plot_lines(points, "metres", "metres"),
        printed=(Comparison("network", "20 users, 3 servers, 1000 m square", "the same"),),
    )


PANELS = {"T": "delay, s", "E": "energy, J", "tcr": "TCR"}
"""The fields of `Run` that fig6 plots."""
_HELD_AT_HALF = (("profile", "delegate"), ("phi_max", 0.501))  # the range of a share cannot be a single point
_KAPPAS = (1e-29, 1e-28, 1e-27, 1e-26)
"""The capacitances that fig9 tries, since our copy of the paper has lost its own."""
_NETWORKS = 20
"""Of a figure that ranks the methods."""
_FIT_SEEDS = range(1_000_000, 1_000_003)

Findings = dict[str, dict[str, Finding]]
"""The parts of a claim, by reading."""
Networks = Sequence[Mapping[str, Run]]
"""The runs by seed and method."""


def _values(networks: Networks, method: str, field: str = "tcr") -> list[float]:
    return [getattr(runs[method], field) for runs in networks]


def _capacitance(kappa: float) -> Settings:
    return (("kappa_u", kappa), ("kappa_s", kappa))


def _is_first(networks: Networks) -> Finding:
    """Whether DASHF is ahead of each of its baselines."""
    return all_of(exceeds(_values(networks, "dashf"), _values(networks, name)) for name in PAPER_ORDER[1:])


def _leader(networks: Networks) -> str:
    """Return the one of the paper's methods that has the highest mean TCR."""
    return max(PAPER_ORDER, key=lambda name: sum(_values(networks, name)))


def _describe_lead(cases: Sequence[Networks], unit: str) -> str:
    """Say in how many of the cases DASHF is first."""
    highest = sum(_leader(networks) == "dashf" for networks in cases)
    clear = sum(bool(_is_first(networks)) for networks in cases)
    single = [_leader([runs]) == "dashf" for networks in cases for runs in networks]
    sentence = (
        f"DASHF has the highest mean TCR in {highest} of the {len(cases)} {unit}, and wins {sum(single)} of the "
        f"{len(single)} single runs. "
    )
    if clear == len(cases):
        return f"{sentence}Its lead is clear in all {unit}."
    sentence += (
        f"Its lead is clear in {clear} of the {unit}. In the others it varies so much that {len(cases[0])} networks are "
        "too few to be sure."
    )
    return sentence


def fig6(setting: Setting, note: Note) -> Reproduction:
    warm_up()
    table: Rows = []
    readings: dict[str, Settings] = {profile: (("profile", profile),) for profile in profiles(setting)}
    results: dict[str, list[Mapping[str, Run]]] = {}
    for reading, changes in (
        readings | ({} if setting.quick else {"half": _HELD_AT_HALF, "kappa": _capacitance(1e-27)})
    ).items():
        for seed in setting.seeds(full=_NETWORKS, quick=1):
            note(f"tcr.fig6: {READINGS[reading]}, seed {seed}")
            settings = (("N", 20), ("M", 3), *changes)
            runs = compare(seed, settings)
            if reading == "delegate" and seed in seeds(setting):  # the bound takes as long as all methods together
                runs = {**runs, "priced": run_with_bound(seed, settings)}
            results.setdefault(reading, []).append(runs)
            table += rows("fig6", reading, "20x3", seed, runs)
    points: Points = []
    printed = []
    for reading, networks in results.items():
        for (field, label), name in product(PANELS.items(), METHODS):
            mean = spread(_values(networks, name, field))
            points.append((f"{label}; {READINGS[reading]}", "mean", (name, mean.mean, mean.half)))
        tcr = {name: float(np.mean(_values(networks, name))) for name in PAPER_ORDER}
        order = sorted(tcr, key=lambda name: -tcr[name])
        second = next(name for name in order if name != "dashf")
        ahead = lead(_values(networks, "dashf"), _values(networks, second))
        printed += [
            Comparison(
                f"order by TCR, {READINGS[reading]}",
                ", ".join(LABELS[name] for name in PAPER_ORDER[:3]) + ", then the other two",
                ", ".join(f"{LABELS[name]} {tcr[name]:.2f}" for name in order),
            ),
            Comparison(f"DASHF's lead, {READINGS[reading]}", "no number", f"{ahead.text} % over {LABELS[second]}"),
        ]
    default = results["delegate"]
    sentence = _describe_lead(list(results.values()), "readings")
    findings = {READINGS[reading]: {"DASHF is first": _is_first(networks)} for reading, networks in results.items()}
    joules, delay = ({name: np.mean(_values(default, name, field)) for name in METHODS} for field in ("E", "T"))
    bounded = [default[seed]["priced"] for seed in seeds(setting)]
    gap = 100 * np.mean([(result.found.bound or np.inf) / result.tcr - 1 for result in bounded])
    gain = lead(_values(default, "priced"), _values(default, "dashf")).mean
    return Reproduction(
        title="The five methods compared",
        claim="DASHF has the highest trust-cost ratio of five methods, and GUCRO is second.",
        **assess(findings, untestable="GUCRO is second, since we infer the minimum share from that"),
        how=f"All methods solve the same {len(default)} random networks of 20 users and 3 servers.",
        columns=COLUMNS,
        rows=table,
        paragraph=(
            "DASHF alternates two parts: one chooses each user's server and offloaded share, and one divides the "
            "resources. AAUCO runs only the first part and GUCRO only the second. RUCAA and GUCAA optimise nothing. Our "
            "copy of the paper does not show whether users must offload a minimum share, nor the capacitance, so we try "
            f"{len(results)} readings. We infer the minimum from GUCRO's second place, so that place is no test. {sentence} Without a minimum, our model "
            "rewards offloading nothing, and only DASHF and AAUCO can choose that. With a minimum of half, DASHF gains "
            f"by saving energy: it uses {joules['dashf']:.1f} J and {delay['dashf']:.1f} s, where GUCAA uses "
            f"{joules['gucaa']:.0f} J and {delay['gucaa']:.1f} s. Our solver `priced`, which may load the servers "
            f"unevenly, is another {gain:.1f} % higher. On the first {len(bounded)} networks, it is within {gap:.2f} % of a "
            "proven upper bound."
        ),
        figure=plot_lines(points, "", ""),
        printed=printed,
    )


class Sweep(NamedTuple):
    """All runs of one figure."""

    setting: Setting
    runs: Mapping[str, Mapping[float, Networks]]
    """The runs by profile, sweep point, seed and method."""
    table: Rows

    def mean(self, point: float, method: str, field: str = "tcr", profile: str = "delegate") -> float:
        return float(np.mean(_values(self.runs[profile][point], method, field)))

    def points(self) -> list[float]:
        return list(self.runs["delegate"])

    def change(self, method: str, profile: str = "delegate") -> float:
        """Return the change of the mean TCR from the first point to the last, in percent."""
        first, *_, last = (self.mean(x, method, profile=profile) for x in self.points())
        return 100.0 * (last / first - 1.0)

    def judge_lead(self) -> tuple[Findings, str]:
        """Return whether DASHF is first at every point, for `assess`, and a sentence on that."""
        sentence = _describe_lead([runs for by_x in self.runs.values() for runs in by_x.values()], "cases")
        parts = {
            READINGS[profile]: {"DASHF is first at every point": all_of(map(_is_first, by_x.values()))}
            for profile, by_x in self.runs.items()
        }
        return parts, f"We run each point with and without a minimum offloaded share. {sentence}"

    def changes(self, paper: Mapping[str, str]) -> list[Comparison]:
        """Compare each method's change over the sweep with what the paper says of it."""
        return [
            Comparison(
                f"{LABELS[name]}, first to last point",
                said,
                "; ".join(f"{self.change(name, profile):+.0f} % with {READINGS[profile]}" for profile in self.runs),
            )
            for name, said in paper.items()
        ]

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
        curves = (self.curves(READINGS[profile], attrgetter("tcr"), profile=profile) for profile in self.runs)
        return plot_lines(chain.from_iterable(curves), label, "TCR", yscale="log")

    def reproduction(self, **fields: Any) -> Reproduction:
        """Build the `Reproduction` of this sweep from its other fields."""
        counts = (f"{len(by_x[self.points()[0]])} with {READINGS[profile]}" for profile, by_x in self.runs.items())
        how = f"Each point has the same random networks of 20 users and 3 servers: {listed(counts)}."
        return Reproduction(how=how, columns=COLUMNS, rows=self.table, **fields)


def run_sweep(
    item: str, points: Mapping[float, Settings], setting: Setting, note: Note, networks: range | None = None
) -> Sweep:
    """Run all methods at each point. `points` maps a value on the x axis to the draw settings that it changes.

    `networks` are the seeds of the most likely reading. The other one has their first few.
    """
    networks = networks or seeds(setting)
    warm_up()
    by_profile: dict[str, dict[float, list[Mapping[str, Run]]]] = {profile: {} for profile in profiles(setting)}
    table: Rows = []
    for profile, by_point in by_profile.items():
        for x, overrides in points.items():
            note(f"tcr.{item}: {profile}, {x:g}")
            by_point[x] = []
            # Without the defaults, `compare` finds the point that all figures share in its cache.
            changes = [(key, value) for key, value in overrides if value != getattr(DrawSettings(), key)]
            for seed in networks if profile == "delegate" else networks[: len(seeds(setting))]:
                settings = (("N", 20), ("M", 3), ("profile", profile), *changes)
                runs = compare(seed, settings)
                if seed == networks[0] and profile == "delegate" and not setting.quick:
                    runs = {**runs, "priced": run_with_bound(seed, settings)}
                table += rows(item, profile, x, seed, runs)
                by_point[x].append(runs)
    return Sweep(setting, by_profile, table)


def fig7(setting: Setting, note: Note) -> Reproduction:
    values = (10, 100) if setting.quick else (10, 40, 70, 100)
    result = run_sweep(
        "fig7", {float(x): (("B", x * 1e6),) for x in values}, setting, note, setting.fresh_seeds(_NETWORKS, 1)
    )
    parts, sentence = result.judge_lead()
    return result.reproduction(
        title="TCR against bandwidth",
        claim="DASHF has the highest trust-cost ratio at every bandwidth from 10 to 100 MHz.",
        **assess(parts),
        paragraph=(
            f"{sentence} With a minimum share, ten times the bandwidth raises DASHF's TCR by only "
            f"{result.change('dashf'):.0f} %, through shorter transfers. Trust depends on a user's fraction of the "
            "bandwidth, so more total bandwidth does not raise it. Without a minimum share DASHF sends almost nothing, "
            "so bandwidth hardly matters."
        ),
        figure=result.plot("bandwidth of a server, MHz"),
        printed=result.changes(dict.fromkeys(PAPER_ORDER, "no number")),
    )


def fig8(setting: Setting, note: Note) -> Reproduction:
    values = (20, 200) if setting.quick else (20, 80, 140, 200)
    result = run_sweep(
        "fig8", {float(x): (("fs_max", x * 1e9),) for x in values}, setting, note, setting.fresh_seeds(_NETWORKS, 1)
    )
    parts, sentence = result.judge_lead()
    fixed_clocks = ("rucaa", "gucaa", "aauco")
    for profile in result.runs:
        falls = max(result.change(name, profile) for name in fixed_clocks) < 0.0
        parts[READINGS[profile]]["TCR falls"] = falls
        parts[READINGS[profile]]["GUCRO hardly changes"] = abs(result.change("gucro", profile)) < 20.0
    return result.reproduction(
        title="TCR against the servers' clocks",
        claim="Faster servers lower the trust-cost ratio, GUCRO hardly changes, and DASHF stays best.",
        **assess(parts),
        paragraph=(
            f"{sentence} RUCAA, GUCAA and AAUCO run the servers at full speed, and the energy of a cycle grows with the "
            f"square of the clock. From 20 to 200 GHz, GUCAA's TCR therefore changes by {result.change('gucaa'):+.0f} %. "
            "GUCRO and DASHF leave the extra speed unused. They lose only some trust, because the same speed is a "
            f"smaller fraction of a faster server: GUCRO's TCR changes by {result.change('gucro'):+.0f} %."
        ),
        figure=result.plot("clock of a server, GHz"),
        printed=result.changes(
            {"dashf": "stays best", "gucro": "little change"} | dict.fromkeys(fixed_clocks, "falls")
        ),
    )


def repriced_tcr(result: Run) -> float:
    """TCR of a run's delay, energy and trust at the weights (0.5, 0.5)."""
    return result.trust / (0.5 * result.T + 0.5 * result.E)


def _gain_at_equal_weights(kappa: float) -> float:
    """Return DASHF's mean TCR at equal weights over that at a weight of 0.1 on delay, on networks that no figure plots."""
    even, frugal = (
        sum(
            run("dashf", instance(seed, (*_capacitance(kappa), ("w_t", w), ("w_e", 1.0 - w)))).tcr
            for seed in _FIT_SEEDS
        )
        for w in (0.5, 0.1)
    )
    return even / frugal


def fig9(setting: Setting, note: Note) -> Reproduction:
    values = (0.1, 0.5) if setting.quick else (0.1, 0.3, 0.5, 0.7, 0.9)
    result = run_sweep("fig9", {w: (("w_t", w), ("w_e", round(1.0 - w, 10))) for w in values}, setting, note)
    panels: dict[str, Callable[[Run], float]] = {
        "delay, s": attrgetter("T"),
        "energy, J": attrgetter("E"),
        "TCR at its own weights": attrgetter("tcr"),
        "TCR of the same plan at equal weights": repriced_tcr,
    }
    points = [p for label, value in panels.items() for p in result.curves(label, value, ("gucro", "dashf", "priced"))]
    findings: Findings = {}
    printed = []
    for profile, by_weight in result.runs.items():
        frugal, even = (partial(_values, by_weight[w], "dashf") for w in (0.1, 0.5))
        findings[READINGS[profile]] = {
            "the weights trade energy for time": all_of(
                (exceeds(frugal("T"), even("T")), exceeds(even("E"), frugal("E")))
            ),
            "TCR is higher at equal weights": exceeds(even("tcr"), frugal("tcr")),
        }
        for w, paper in ((0.1, "less energy, more delay, moderate TCR"), (0.5, "higher TCR")):
            T, E, tcr = (result.mean(w, "dashf", field, profile) for field in ("T", "E", "tcr"))
            what = f"DASHF at a weight of {w:g} on delay, {READINGS[profile]}"
            printed.append(Comparison(what, paper, f"{E:.1f} J, {T:.1f} s, TCR {tcr:.2f}"))
    for kappa in () if setting.quick else _KAPPAS:
        note(f"tcr.fig9: kappa {kappa:g}")
        what = f"the fit: TCR at equal weights over that at 0.1, with kappa {kappa:g}"
        printed.append(Comparison(what, "above 1", f"{_gain_at_equal_weights(kappa):.2f}"))
    low, equal = (result.mean(w, "dashf") for w in (0.1, 0.5))
    return result.reproduction(
        title="Delay, energy and TCR against their weights",
        claim="More weight on energy saves energy and costs time, and equal weights give a higher trust-cost ratio.",
        **assess(
            findings, cause="our copy has lost the constants of the cost", resting=["TCR is higher at equal weights"]
        ),
        paragraph=(
            "The cost is a weighted sum of delay and energy. The plots show the reading in which users offload at least "
            f"half. DASHF's TCR is {low:.2f} when delay has a weight of 0.1, and {equal:.2f} at equal weights. Our copy of "
            "the paper has lost the capacitance kappa, so a full run tries to fit it to this claim, on three other networks. "
            "In any case the weights set the unit of cost, so TCRs under "
            "different weights do not rank plans. The last panel values all plans at equal weights."
        ),
        figure=plot_lines(points, "weight of delay", ""),
        printed=printed,
    )
