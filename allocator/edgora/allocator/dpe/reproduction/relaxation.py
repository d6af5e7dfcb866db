"""Two figures on the semidefinite relaxation in DAUR's association step.

fig2 compares five roundings of the same relaxed solutions, starting from random resources. fig3 shows how the rank
penalty's weight affects the rank gap, and how much the penalty improves the objective.

DAUR is the paper's algorithm, and AAUCO its first association step. The objective is DPE, data processing efficiency.
The rank gap is how far the relaxed matrix is from rank one. A network is a drawn instance; a size is (users, servers).
GUCAA is the greedy association. phi is the share of its data that a user offloads, and gamma splits a server's CPU
between the data and the block. DPE is a user part, which no association changes, plus a server part.
"""

import dataclasses
from itertools import product

import numpy as np

from edgora.allocator.dpe import Model, draw
from edgora.allocator.dpe.association import Rank, Rounding, Shares, StepOptions, associate, nominal_shares, rounded
from edgora.allocator.dpe.reproduction.methods import COLUMNS, Run, rows, run, run_optimum, warm
from edgora.allocator.formats.arrays import Floats, Ints
from edgora.allocator.goals.measured import cpu_timed
from edgora.allocator.reproduce.item import (
    SIZES,
    Comparison,
    Note,
    Points,
    Reproduction,
    Rows,
    Setting,
    plot_lines,
    spread,
)

__all__ = ["fig2", "fig3"]

ROUNDINGS: tuple[Rounding, ...] = ("hungarian", "random", "secondary", "rank1", "greedy")
RANK_LABELS: dict[Rank, str] = {"drop": "rank dropped", "keep": "rank penalty"}

STARTS = 25
"""The number of random starts per network. With 20 networks, that gives 500 runs."""


def fig2(setting: Setting, note: Note) -> Reproduction:
    warm(10, 2)  # keeps one-time compilation out of the CPU times
    networks = setting.seeds(20)
    starts = 5 if setting.quick else STARTS
    dpes: dict[tuple[Rank, Rounding], list[float]] = {key: [] for key in product(RANK_LABELS, ROUNDINGS)}
    cpu_ms: dict[Rounding, list[float]] = {method: [] for method in ROUNDINGS}
    is_rank_one: list[bool] = []
    table: Rows = []
    for seed in networks:
        note(f"dpe.fig2: network {seed}")
        model = draw(seed).model
        rng = np.random.default_rng([seed, 1])
        assoc = model.gucaa()
        half_phi = np.full(model.instance.N, 0.5)
        for start in range(starts):
            initial = random_start(model, assoc, rng)
            shares = nominal_shares(model, initial.p, model.gamma0)
            for rank in RANK_LABELS:
                options = StepOptions(rank=rank, rounding="hungarian")
                step = associate(model, assoc, half_phi, shares, options, rng=rng, at=initial)
                if rank == "keep":
                    is_rank_one.append(step.rounds.ended == "rank one")
                for method in ROUNDINGS:
                    chosen, cpu_s = cpu_timed(rounded, step.lifted, method, rng)
                    equal_shares = model.equal_shares(chosen, 0.0, model.gamma0)  # phi = 0 is replaced below
                    value = model.dpe(dataclasses.replace(equal_shares, phi=step.phi, p=initial.p, fu=model.best_fu))
                    dpes[rank, method].append(value)
                    cpu_ms[method].append(1e3 * cpu_s)
                    table.append((f"fig2 {rank}", start, method, seed, value, value - model.user_part, cpu_s))

    means = {key: spread(values) for key, values in dpes.items()}
    mean_ms = {method: float(np.mean(times)) for method, times in cpu_ms.items()}
    drop = {method: means["drop", method].mean for method in ROUNDINGS}  # the mean DPE without the penalty
    best = max(drop, key=drop.__getitem__)
    runs = len(is_rank_one)
    rank_ones = sum(is_rank_one)
    # How far the five roundings differ in each run with the penalty.
    spans = [max(values) - min(values) for values in zip(*(dpes["keep", method] for method in ROUNDINGS), strict=True)]
    agreeing = sum(rank_one and span < 1e-9 for rank_one, span in zip(is_rank_one, spans, strict=True))
    averages = f"Hungarian {means['keep', 'hungarian'].mean:.2f}, rank-1 {means['keep', 'rank1'].mean:.2f}"
    paragraph = (
        f"The paper finds its rank-1 rounding best. With the rank dropped it is not: over {runs} runs the Hungarian "
        f"method reaches {drop['hungarian']:.2f}, greedy {drop['greedy']:.2f}, rank-1 {drop['rank1']:.2f}, random "
        f"{drop['random']:.2f}, because the leading eigenvector of a block of higher rank forgets that servers fill "
        f"up. With the penalty the question is void wherever the rounds reach rank one: {rank_ones} of {runs} runs do, "
        f"and in {agreeing} of them all five roundings agree to the last "
        f"digit{f' (on average over all runs, {averages})' if rank_ones < runs else ''}. The secondary optimisation "
        "has the Hungarian method's optimum by construction (x^2 = x makes it the same linear program), and that it is "
        f"slow does hold: {mean_ms['secondary']:.2f} ms against {mean_ms['hungarian']:.2f} ms."
    )
    points = [
        ("DPE, Mbit per unit cost", RANK_LABELS[rank], (method, m.mean, m.half)) for (rank, method), m in means.items()
    ]
    return Reproduction(
        title="Five roundings of the relaxation",
        how=f"{runs} runs on 10 x 2: {starts} random starts of b, p, f for each of {len(networks)} networks, one "
        "association step, valued with average bandwidths and clocks and the start's powers; 95 % intervals.",
        columns=COLUMNS,
        rows=table,
        paragraph=paragraph,
        figure=plot_lines([*points, *(("CPU time, ms", "rounding", at) for at in mean_ms.items())], "", ""),
        printed=(
            Comparison(
                "best rounding, rank dropped", "rank-1", f"{best}: {drop[best]:.2f}, rank-1 {drop['rank1']:.2f}"
            ),
            Comparison(
                "best rounding, rank penalty",
                "rank-1",
                f"all five agree in {agreeing} of the {rank_ones} runs of {runs} that reach rank one",
            ),
            Comparison(
                "slowest",
                "secondary optimisation",
                f"secondary: {mean_ms['secondary'] / mean_ms['hungarian']:.0f} times Hungarian",
            ),
        ),
    )


def random_start(model: Model, assoc: Ints, rng: np.random.Generator) -> Shares:
    """Draw each user's bandwidth, power and server CPU frequency uniformly at random.

    Bandwidths and CPU frequencies are then scaled so that the users of each server use its whole budgets.
    """
    inst = model.instance

    def split_randomly(budget: Floats) -> Floats:
        fractions = 1.0 - rng.random(inst.N)  # never 0
        amounts: Floats = budget[assoc] * fractions / np.bincount(assoc, weights=fractions, minlength=inst.M)[assoc]
        return np.broadcast_to(amounts[:, None], (inst.N, inst.M))

    b = split_randomly(inst.B)
    p = inst.p_max * (1.0 - rng.random(inst.N))
    fs = split_randomly(inst.fs_max)
    return Shares(b, fs, p, model.gamma0)


PENALTY_WEIGHTS = (1.0, 5.0, 25.0, 50.0, 100.0, 175.0, 250.0)
"""The penalty weights tau_w that part (a) of fig3 compares."""
NETWORKS = {(10, 2): 10, (20, 3): 6, (30, 4): 6}
"""The number of networks in part (b) of fig3, by (users, servers)."""


def fig3(setting: Setting, note: Note) -> Reproduction:
    table: Rows = []
    note("dpe.fig3 (a): rank gap against tau_w")
    warm(10, 2)
    gaps: dict[float, list[float]] = {tau: [] for tau in PENALTY_WEIGHTS}
    for seed in setting.seeds(5):
        for tau in PENALTY_WEIGHTS:
            result = run("aauco", draw(seed).model, tau_w=tau)
            gaps[tau].append(result.steps[0]["rank_gaps"][-1])
            table.append(("fig3a", tau, "rank_gap", seed, gaps[tau][-1], None, result.cpu_s))
    losses: dict[str, dict[str, list[float]]] = {}  # percent below the optimum, by size and rank option
    for users, servers in SIZES[: 2 if setting.quick else 3]:
        size = f"{users} x {servers}"
        note(f"dpe.fig3 (b): rank kept and dropped at {size}")
        warm(users, servers)
        losses[size] = {rank: [] for rank in RANK_LABELS}
        for seed in setting.seeds(NETWORKS[users, servers]):
            model = draw(seed, {"N": users, "M": servers}).model
            runs: dict[str, Run] = {rank: run("daur", model, rank=rank, gamma="half") for rank in RANK_LABELS}
            best = run_optimum(model)
            table += rows("fig3b", f"{users}x{servers}", seed, {**runs, "optimum": best})
            for rank, result in runs.items():
                losses[size][rank].append(result.percent_below(best))

    means = [float(np.mean(gaps[tau])) for tau in PENALTY_WEIGHTS]
    gains = ", ".join(f"{np.mean(loss['drop']) - np.mean(loss['keep']):.1f}" for loss in losses.values())
    higher_rank = sum(gap > 1e-3 for gap in gaps[175.0])  # at the default weight
    points: Points = [
        ("rank gap over the penalty's weight tau_w", "mean", at) for at in zip(PENALTY_WEIGHTS, means, strict=True)
    ]
    for size, loss in losses.items():
        for rank, label in RANK_LABELS.items():
            lost = spread(loss[rank])
            points.append(("server part below the optimum, %", label, (size, lost.mean, lost.half)))
    return Reproduction(
        title="The rank-one penalty: its weight, and what it is worth",
        how=f"(a) {len(gaps[1.0])} networks 10 x 2, one association step from GUCAA; (b) DAUR with gamma = 1/2, "
        f"{', '.join(str(len(loss['keep'])) for loss in losses.values())} networks by size, 95 % intervals.",
        columns=COLUMNS,
        rows=table,
        paragraph=(
            f"(a) holds in its shape: a weight of 1 leaves a mean rank gap of {means[0]:.2f}, 5 leaves {means[1]:.2f}, "
            f"and from 25 on nothing changes ({means[2]:.3f}, at 250 {means[-1]:.3f}); the paper's curve is flat "
            "beyond 175, but so is ours seven times earlier. It is not flat at zero: the rounds stop at critical "
            f"points of higher rank on {higher_rank} of {len(gaps[175.0])} networks, whatever the weight. (b) does not "
            f"hold as written: the paper calls the gain of keeping rank one slight, and it is {gains} points of the "
            "server part, growing with the size (gamma = 1/2, rank-1 rounding). It looks slight only in DPE, where a "
            "constant user part of four fifths hides it."
        ),
        figure=plot_lines(points, "", ""),
        printed=(
            Comparison(
                "(a) flat beyond tau_w",
                "175",
                f"25; mean rank gap {means[0]:.2f}, {means[1]:.2f}, then {means[-1]:.3f}",
            ),
            Comparison("(b) gain of keeping rank one", '"slight improvement"', f"{gains} points of the server part"),
        ),
    )
