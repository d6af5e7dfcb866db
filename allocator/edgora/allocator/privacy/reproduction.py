"""Reproduces the figures and tables of the privacy paper (reproductions.md).

N is the number of miners and M the number of data streams per miner. In each slot, a step of time, a miner offloads a
stream to the edge server or processes it itself. beta is the weight of energy against latency, and w_P is the weight of
privacy. RLO is the paper's Q-learning and DRLO its DQN. NO offloads nothing and EO everything.

The learning curves and the privacy figure (fig4, fig7) use one miner with w_P = 50, evaluated exactly. The results for
cost, power and latency (fig5, fig6, table2, table3) use w_P = 0, so the agents minimise cost only. This is needed
because privacy has a cost, and no single policy is best in both (privacy.md 5). Systems with several streams are
simulated, with the same random numbers for all policies.

CMDP and RL-privacy are learners that the paper compares with; afterstate and lookahead are our own policies, and RVI is
the exact optimum. "Printed" values are the paper's.
"""

from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from edgora.allocator.formats.arrays import Settings
from edgora.allocator.learn.problem import ignore_progress, never_stop
from edgora.allocator.privacy.evaluation import exact_averages, offload_probabilities, play, reference_rewards
from edgora.allocator.privacy.exact import miner_tables
from edgora.allocator.privacy.learning import LEARNING
from edgora.allocator.privacy.model import Instance, Params, make
from edgora.allocator.privacy.policies import Policy
from edgora.allocator.privacy.problem import solve_policy
from edgora.allocator.privacy.qlearning import FLOOR_SHARE, min_cost_policy
from edgora.allocator.privacy.trained import load
from edgora.allocator.privacy.training import describe_instance
from edgora.allocator.reproduce.item import (
    Comparison,
    Note,
    Points,
    Reproduction,
    Rows,
    Setting,
    learning_curve,
    plot_lines,
)

__all__ = ["fig4", "fig5", "fig6", "fig7", "table2", "table3"]


def fig4(setting: Setting, note: Note) -> Reproduction:
    """Fig. 4: reward against the number of training slots, for RLO and DRLO at both values of beta."""
    slots, seeds = (1_000, range(1)) if setting.quick else (10_000, range(5))
    rows: Rows = []
    points: Points = []
    paper_values = {("DRLO", 0.5): "4.5", ("DRLO", 0.8): "5", ("RLO", 0.5): "4", ("RLO", 0.8): "4.3"}
    printed = []
    library = setting.deep_library()
    for beta in (0.5, 0.8):
        references = dict(zip(("random", "best average"), reference_rewards(make(beta=beta), 0), strict=True))
        points += [(f"beta = {beta:g}", name, (slot, y)) for name, y in references.items() for slot in (0, slots)]
        for algo in ("RLO", "DRLO"):
            label = f"privacy.fig4: {algo}, beta {beta:g}"
            settings = {"beta": beta, "slots": slots, **(library.settings() if algo == "DRLO" else {})}
            curve = learning_curve(LEARNING, algo, settings, "greedy", seeds, note, label)
            rows += [(beta, algo, *point) for point in curve]
            points += [(f"beta = {beta:g}", algo, point) for point in curve]
            ours = f"{curve[-1][1]:.2f} of {references['best average']:.2f}"  # a point is (slot, mean, deviation)
            printed.append(Comparison(f"{algo}, beta {beta:g}, final reward", paper_values[algo, beta], ours))
    return Reproduction(
        title="Fig. 4: reward over training, RLO and DRLO",
        how=f"N = M = 1, w_P = 50, {slots:,} slots, seeds 0..{seeds[-1]}. Greedy policies, evaluated exactly every 500 "
        f"slots; means and deviations over seeds. DRLO trained with {library}.",
        columns=("beta", "algorithm", "slot", "greedy_exact", "std_over_seeds"),
        rows=rows,
        paragraph="DRLO is above RLO, as printed. The paper's levels are near the best average, so its axis fits these "
        "constants. RLO is further below DRLO than printed. Ten thousand slots visit the 4,092 cells of its table some "
        "2.4 times each, so a curve that is flat after 2,500 slots cannot be a table that has converged.",
        figure=plot_lines(points, "slot", "average reward"),
        printed=printed,
    )


class Row(NamedTuple):
    """The results of one algorithm in a system of N miners with M streams each."""

    N: int
    M: int
    algorithm: str
    power_W: float  # noqa: N815  # in files
    """Energy of the whole system per slot, divided by the reference busy time of 47.5 ms."""
    latency_ms: float
    table_cost: float
    """The weighted sum of power and latency that is compared with the paper's tables; see `SimulationResult`."""
    cost_c: float
    """The model's cost c per slot and miner (privacy.md 1)."""


def _policy(name: str, instance: Instance, options: Settings, setting: Setting) -> Policy:
    """Compute or train the named policy, with seed 0."""
    if name not in LEARNING.torch_algorithms:
        return solve_policy(name, instance, options)
    settings = {**describe_instance(instance), **options, **setting.deep_library().settings()}
    with TemporaryDirectory() as folder:
        trained = LEARNING.train(name, Path(folder), 0, settings, ignore_progress, never_stop)
        return load(Path(str(trained.policy)), instance)[0]


def _evaluate_algorithms(item: str, systems: Iterable[Instance], setting: Setting, note: Note) -> list[Row]:
    """Evaluate every algorithm on every system. Learners are trained first. `item` is a name such as "fig5"."""
    slots = 400 if setting.quick else 10_000
    rows = []
    for instance in systems:
        lookahead = ["lookahead"] if instance.M <= 2 else []  # with more streams its tables are too large
        # Independent copies of the system, measured slots, and unmeasured slots before those.
        size = (32, 60, 60) if setting.quick else (128, 250 if instance.N > 1 else 800, 100)
        for name in ("DRLO", "RLO", "EO", "NO", "afterstate", *lookahead):
            note(f"privacy.{item}: N = {instance.N}, M = {instance.M}, {name}")
            options = {"slots": slots, "log_every": slots} if name in LEARNING.algorithms else {}
            if name == "afterstate":
                options["copies"] = 20
            run = play(_policy(name, instance, options, setting), instance, 1_000, *size)  # no training uses this seed
            latency_ms = 1e3 * run.averages.latency
            rows.append(Row(instance.N, instance.M, name, run.power, latency_ms, run.table_cost, run.averages.cost))
    return rows


def _comparison(
    title: str,
    setup: str,
    x_column: str,
    measures: Mapping[str, str],
    rows: Sequence[Row],
    setting: Setting,
    paragraph: str,
    printed: Sequence[Comparison],
) -> Reproduction:
    """Build a reproduction that compares the algorithms, with one panel per measure, plotted against `x_column`."""
    points = (
        (label, row.algorithm, (getattr(row, x_column), getattr(row, name)))
        for name, label in measures.items()
        for row in rows
    )
    sizes = "32 copies x 60 slots, learners 400 slots" if setting.quick else "10^5 miner-slots, learners 10,000 slots"
    return Reproduction(
        title=title,
        how=f"{setup}, w_P = 0; {sizes}, one training seed, common draws. Power is the system's energy over 47.5 ms. "
        f"DRLO trained with {setting.deep_library()}.",
        columns=Row._fields,
        rows=rows,
        paragraph=paragraph,
        figure=plot_lines(points, {"M": "streams of the miner", "N": "miners"}[x_column], ""),
        printed=printed,
    )


def _streams_figure(item: str, beta: float, setting: Setting, note: Note) -> Reproduction:
    """Fig. 5 or 6: cost against the number of streams."""
    stream_counts = (2, 12) if setting.quick else (2, 4, 6, 8, 10, 12)
    rows = _evaluate_algorithms(item, (make(M=streams, beta=beta, w_P=0.0) for streams in stream_counts), setting, note)
    costs = {name: [row.cost_c for row in rows if row.algorithm == name] for name in ("DRLO", "RLO", "EO", "NO")}
    paper = {"EO": "15 -> 30", "NO": "16 -> 36", "RLO": "9 at M = 12"}
    if beta == 0.8:
        paper = {"DRLO": "-", "RLO": "DRLO is 18.7 % below", "EO": "DRLO is 57 % below", "NO": "DRLO is 65 % below"}
    return _comparison(
        f"Fig. {item[3:]}: cost against the number of streams, beta {beta:g}",
        "N = 1, streams of 25..75 kb",
        "M",
        {"cost_c": "cost c of a slot"},
        rows,
        setting,
        "Agents cost less than both fixed policies, and cost grows with the streams, as printed. The printed growth "
        "does not return. The data grow sixfold; so does the energy, and waits grow faster. The paper's costs double. "
        "No model in which a stream costs energy can do that. DRLO has a head with two values for each stream, and "
        "each learns as if the other streams were chance. `afterstate` values waits exactly, so it is the line to "
        "compare with.",
        [
            Comparison(f"{name}, cost at M = 2 -> 12", paper[name], f"{costs[name][0]:.1f} -> {costs[name][-1]:.1f}")
            for name in paper
        ],
    )


fig5 = partial(_streams_figure, "fig5", 0.5)
fig6 = partial(_streams_figure, "fig6", 0.8)


PAPER_TABLES = {
    0.5: {
        "DRLO": ("3.5 W, 32.6 ms, 19.8", "6.9 W, 55.8 ms, 34.8"),
        "RLO": ("4.2 W, 35.3 ms, 21.9", "8.6 W, 63.2 ms, 40.2"),
        "EO": ("6.2 W, 53.2 ms, 32.8", "14.3 W, 94.6 ms, 53.5"),
        "NO": ("4.5 W, 39.7 ms, 24.6", "9.1 W, 75.4 ms, 46.8"),
    },
    0.8: {
        "DRLO": ("3.3 W, 55.9 ms, 13.8", "6.5 W, 90.7 ms, 23.3"),
        "RLO": ("3.9 W, 59.1 ms, 14.9", "8.3 W, 98.5 ms, 26.3"),
        "EO": ("6.0 W, 82.2 ms, 21.2", "13.9 W, 163.8 ms, 35.6"),
        "NO": ("4.2 W, 66.3 ms, 16.6", "8.5 W, 116.7 ms, 30.1"),
    },
}
"""The paper's power, latency and cost for five and for ten miners, by beta and algorithm."""


def _miners_table(item: str, beta: float, setting: Setting, note: Note) -> Reproduction:
    """Table II or III: power, latency and cost for five and for ten miners."""
    rows = _evaluate_algorithms(item, (make(N=miners, M=2, beta=beta, w_P=0.0) for miners in (5, 10)), setting, note)
    if beta == 0.5:  # this table of the paper weights power by 1, not by beta
        rows = [row._replace(table_cost=row.power_W + 0.5 * row.latency_ms) for row in rows]
    printed = [
        Comparison(
            f"{row.algorithm}, N = {row.N}: power, latency, cost",
            PAPER_TABLES[beta][row.algorithm][row.N == 10],  # entry 0 is for five miners, entry 1 for ten
            f"{row.power_W:.1f} W, {row.latency_ms:.1f} ms, {row.table_cost:.1f}",
        )
        for row in rows
        if row.algorithm in PAPER_TABLES[beta]
    ]
    return _comparison(
        f"Table {'II' if beta == 0.5 else 'III'}: power, latency and cost, beta {beta:g}",
        "M = 2",
        "N",
        {"power_W": "power, W", "latency_ms": "latency, ms", "table_cost": "table cost"},
        rows,
        setting,
        "The power of DRLO is close to the printed one, and EO and NO cost more than agents, as printed. Three things "
        "cannot hold. NO and EO differ between the paper's two tables, although fixed policies do not know beta. NO's "
        "latency doubles with the miners, although devices share nothing; here it stays. And EO's printed cost at N = "
        "10 is a misprint: it fits neither weighting of watts and milliseconds.",
        printed,
    )


table2 = partial(_miners_table, "table2", 0.5)
table3 = partial(_miners_table, "table3", 0.8)


def fig7(setting: Setting, note: Note) -> Reproduction:
    """Fig. 7: privacy against the size of new data, for DRLO, RL-privacy, CMDP and the exact optimum."""
    sizes = (10, 100) if setting.quick else tuple(range(10, 101, 10))
    slots = 600 if setting.quick else 10_000
    rows: Rows = []
    curves: dict[str, list[tuple[float, float]]] = {}  # the points (kb, privacy) of each algorithm
    for kb in sizes:
        # New data are uniform on D1_lo..D1_hi. C is what the device processes per slot, and B its buffer; all in kb.
        instance = make(params=Params(D1_lo=kb / 2, D1_hi=3 * kb / 2, C=100.0, B=300.0, grid=5.0))
        tables = miner_tables(instance)
        note(f"privacy.fig7: {kb} kb")
        _, afterstate_values = tables.optimum
        averages = {"RVI": tables.averages(tables.table(tables.greedy(afterstate_values, discount=1.0)))}
        for name, pretraining in (("DRLO", {}), ("RL-privacy", {"past_slots": slots})):
            policy = _policy(name, instance, {"slots": slots, "log_every": slots, **pretraining}, setting)
            averages[name] = exact_averages(offload_probabilities(policy, instance), instance)
        # CMDP is the cheapest policy that keeps FLOOR_SHARE of DRLO's privacy.
        averages["CMDP"] = exact_averages(min_cost_policy(tables, FLOOR_SHARE * averages["DRLO"].privacy)[0], instance)
        for name, result in averages.items():
            rows.append((kb, name, result.privacy, result.cost, result.reward))
            curves.setdefault(name, []).append((kb, result.privacy))
    # The paper's gaps between DRLO and the others, at the first (0) and the last (-1) size.
    paper = {(0, "RL-privacy"): "5.2 %", (0, "CMDP"): "12.7 %", (-1, "RL-privacy"): "5.5 %", (-1, "CMDP"): "13.4 %"}
    points = (("beta = 0.5, w_P = 50", name, point) for name, curve in curves.items() for point in curve)
    return Reproduction(
        title="Fig. 7: privacy against the size of new data",
        how=f"N = M = 1, D1 uniform on x/2..3x/2 kb in steps of 5, {slots:,} slots of training, one seed, exact "
        f"evaluation. DRLO trained with {setting.deep_library()}.",
        columns=("kb", "algorithm", "privacy", "cost_c", "reward"),
        rows=rows,
        paragraph="Privacy rises with the data, as printed. That DRLO is above CMDP is no finding: CMDP keeps whatever "
        f"floor it is given, here {FLOOR_SHARE:g} of DRLO's privacy, at the least cost. The gap to RL-privacy is set "
        "by how long its table trains. Neither of them is paid for privacy alone.",
        figure=plot_lines(points, "mean new data, kb", "average privacy P"),
        printed=[
            Comparison(
                f"DRLO above {other} at {sizes[index]} kb",
                paper_gap,
                f"{100.0 * (curves['DRLO'][index][1] / curves[other][index][1] - 1.0):.1f} %",
            )
            for (index, other), paper_gap in paper.items()
        ],
    )
