"""Two figures on the semidefinite relaxation in DAUR's association step.

fig2 compares five roundings of the same relaxed solutions, starting from random resources. fig3 shows how the rank
penalty's weight affects the rank gap, and how much the penalty improves the objective.

DAUR is the paper's algorithm, and AAUCO its first association step. The objective is DPE, data processing efficiency.
The rank gap is how far the relaxed matrix is from rank one. A network is a drawn instance; a size is (users, servers).
GUCAA is the greedy association. phi is the share of its data that a user offloads, and gamma splits a server's CPU
between the data and the block. DPE is a user part, which no association changes, plus a server part.
"""

import dataclasses
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from itertools import product

import numpy as np

from edgora.allocator.conic import rounding
from edgora.allocator.conic.lift import LiftSolution
from edgora.allocator.dpe import Model
from edgora.allocator.dpe.association import Rank, Rounding, Shares, StepOptions, associate, nominal_shares, rounded
from edgora.allocator.dpe.model import cpu_split
from edgora.allocator.dpe.reproduction.constants import network
from edgora.allocator.dpe.reproduction.methods import COLUMNS, Run, rows, run, warm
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
from edgora.allocator.reproduce.verdict import Finding, all_of, assess, exceeds, is_ahead, lead, listed

CAPPED: tuple[Rounding, ...] = ("hungarian", "secondary", "greedy")
"""The roundings that put at most ceil(N/M) users on a server. Without that cap, all three take the largest fraction."""
_AS_IN_DAUR: tuple[Rounding, ...] = (*CAPPED, "random", "rank1")


def _round(how: Rounding, lifted: LiftSolution, rng: np.random.Generator) -> Ints:
    return rounded(lifted, how, rng)


ROUNDINGS: Mapping[str, Callable[[LiftSolution, np.random.Generator], Ints]] = {
    **{how: partial(_round, how) for how in _AS_IN_DAUR},
    "rank1, capped": lambda lifted, _: rounding.hungarian(rounding.rank_one(lifted.matrices, *lifted.x.shape)),
    "largest": lambda lifted, _: rounding.largest(lifted.x),
}
RIVALS: Mapping[str, Sequence[str]] = {"rank1, capped": CAPPED, "rank1": ("largest", "random")}
"""The paper's favourite with and without the cap, and the roundings that obey the same rule."""
RANK_LABELS: dict[Rank, str] = {"drop": "without the rank penalty", "keep": "with the rank penalty"}

STARTS = 25
"""The number of random starts per network. With 20 networks, that gives 500 runs."""


def fig2(setting: Setting, note: Note) -> Reproduction:
    warm(10, 2)  # keeps one-time compilation out of the CPU times
    networks = setting.seeds(20)
    starts = 3 if setting.quick else STARTS
    dpes = {key: np.zeros((len(networks), starts)) for key in product(RANK_LABELS, ROUNDINGS)}
    cpu_ms: dict[str, list[float]] = {method: [] for method in ROUNDINGS}
    table: Rows = []
    for seed in networks:
        note(f"dpe.fig2: network {seed}")
        model = network(seed)
        rng = np.random.default_rng([seed, 1])
        assoc = model.gucaa()
        half_phi = np.full(model.instance.N, 0.5)
        for start in range(starts):
            initial = random_start(model, assoc, rng)
            shares = nominal_shares(model, initial.p, initial.gamma)
            for rank in RANK_LABELS:
                step = associate(model, assoc, half_phi, shares, StepOptions(rank=rank), rng=rng, at=initial)
                for method, round_off in ROUNDINGS.items():
                    chosen, cpu_s = cpu_timed(round_off, step.lifted, rng)
                    equal_shares = model.equal_shares(chosen, 0.0, initial.gamma)  # phi = 0 is replaced below
                    value = model.dpe(dataclasses.replace(equal_shares, phi=step.phi, p=initial.p, fu=model.best_fu))
                    dpes[rank, method][seed, start] = value
                    cpu_ms[method].append(1e3 * cpu_s)
                    table.append((f"fig2 {rank}", start, method, seed, value, value - model.user_part, cpu_s))

    by_network = {key: values.mean(axis=1).tolist() for key, values in dpes.items()}  # starts share their network
    mean_ms = {method: float(np.mean(times)) for method, times in cpu_ms.items()}
    slowest = max(mean_ms, key=mean_ms.__getitem__)
    printed = []
    wins = losses = 0
    findings: dict[str, dict[str, Finding]] = {}
    for (rank, label), (favourite, rivals) in product(RANK_LABELS.items(), RIVALS.items()):
        rival = max(rivals, key=lambda name: float(dpes[rank, name].mean()))
        ours, theirs = by_network[rank, favourite], by_network[rank, rival]
        wins += is_ahead(ours, theirs)
        losses += is_ahead(theirs, ours)
        cap = "with" if favourite != "rank1" else "without"
        findings[f"{label}, {cap} the cap"] = {
            "rank-1 beats the best other rounding": exceeds(ours, theirs),
            "the secondary problem is the slowest": slowest == "secondary",
        }
        what = f"rank-1 against the best other rounding, {label}, {cap} the cap"
        printed.append(Comparison(what, "higher", f"{lead(ours, theirs, '.3f').text} % against {rival}"))
    cases = len(printed)
    likeliest = f"{RANK_LABELS['keep']}, without the cap"  # the penalty is the paper's, and the cap ours
    agreeing = int((np.ptp([dpes["keep", method] for method in ROUNDINGS], axis=0) < 1e-9).sum())
    points: Points = []
    for (rank, method), values in by_network.items():
        mean = spread(values)
        points.append(("DPE, Mbit per unit cost", RANK_LABELS[rank], (method, mean.mean, mean.half)))
    return Reproduction(
        title="Five ways to round the relaxed solution",
        claim="Rank-1 approximation is the best of five roundings, and the secondary problem is the slowest.",
        **assess({likeliest: findings[likeliest]} | findings),
        how=f"{len(networks)} random networks of 10 users and 2 servers, with {starts} random starts each. Every run "
        "takes one association step, and is valued with equal shares of bandwidth and clock.",
        columns=COLUMNS,
        rows=table,
        paragraph=(
            "DAUR first lets a user belong to several servers in part, and then rounds to one server. A penalty on the "
            "rank of its matrix can push the solution towards whole numbers beforehand. With that penalty, all "
            f"roundings give the same DPE in {agreeing} of {starts * len(networks)} runs. Three of our roundings cap the "
            "users of a server at an even share, so we compare all with that cap and all without it. With and without "
            f"the penalty, that makes {cases} cases. Rank-1 approximation is clearly the best in {wins} of them, and "
            f"clearly behind in {losses}. Solving a secondary integer problem takes {mean_ms['secondary']:.2f} ms, and the "
            f"Hungarian method {mean_ms['hungarian']:.2f} ms."
        ),
        figure=plot_lines([*points, *(("CPU time, ms", "rounding", at) for at in mean_ms.items())], "", ""),
        printed=[*printed, Comparison("slowest rounding", "secondary", slowest)],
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
    return Shares(b, fs, p, cpu_split(model, "half"))


PENALTY_WEIGHTS = (1.0, 5.0, 25.0, 50.0, 100.0, 175.0, 250.0)
"""The penalty weights tau_w that part (a) of fig3 compares."""
_PAPER_WEIGHT = 175.0


def fig3(setting: Setting, note: Note) -> Reproduction:
    table: Rows = []
    seeds = setting.seeds(10, quick=1)
    note("dpe.fig3 (a): rank gap against the penalty's weight")
    warm(10, 2)
    gaps: dict[float, list[float]] = {tau: [] for tau in PENALTY_WEIGHTS}
    for seed, tau in product(seeds, PENALTY_WEIGHTS):
        result = run("aauco", network(seed), tau_w=tau)
        gaps[tau].append(result.steps[0]["rank_gaps"][-1])
        table.append(("fig3a", tau, "rank_gap", seed, gaps[tau][-1], None, result.cpu_s))
    means = {tau: float(np.mean(values)) for tau, values in gaps.items()}
    points: Points = [("distance from rank one, by the penalty's weight", "mean", at) for at in means.items()]
    # The curve is flat from the weight on which it stays within 1 % of its whole fall.
    margin = 0.01 * (max(means.values()) - min(means.values()))
    flat_from = next(tau for tau in means if all(abs(means[t] - means[250.0]) <= margin for t in means if t >= tau))

    printed = [Comparison("the penalty stops falling at a weight of", f"{_PAPER_WEIGHT:g}", f"{flat_from:g}")]
    helps, gains = [], []
    for users, servers in SIZES[: 2 if setting.quick else 3]:
        size = f"{users} x {servers}"
        note(f"dpe.fig3 (b): rank kept and dropped at {size}")
        warm(users, servers)
        dpes: dict[str, list[float]] = {rank: [] for rank in RANK_LABELS}
        for seed in seeds:
            model = network(seed, {"N": users, "M": servers})
            runs: dict[str, Run] = {rank: run("daur", model, rank=rank) for rank in RANK_LABELS}
            table += rows("fig3b", f"{users}x{servers}", seed, runs)
            for name, result in runs.items():
                dpes[name].append(result.dpe)
        gain = lead(dpes["keep"], dpes["drop"], ".2f")
        helps.append(exceeds(dpes["keep"], dpes["drop"]))
        gains.append(f"{gain.mean:.1f}")
        points.append(("DPE gained by the penalty, %", "mean", (size, gain.mean, gain.half)))
        printed.append(Comparison(f"gain of the penalty, {users} users", "slight", f"{gain.text} % of DPE"))
    return Reproduction(
        title="The penalty that keeps the rank at one",
        claim="A penalty weight of 175 is enough, and the penalty improves the result slightly.",
        **assess(
            {
                "": {
                    "a weight of 175 is enough": flat_from <= _PAPER_WEIGHT,
                    "the penalty helps at every size": all_of(helps),
                }
            }
        ),
        how=f"{len(seeds)} random networks for each point. The weights are tried on one association step with 10 users "
        "and 2 servers, and the gain is that of a whole run of DAUR, which always rounds by rank-1 approximation.",
        columns=COLUMNS,
        rows=table,
        paragraph=(
            "A relaxed solution is a real assignment only if its matrix has rank one, and DAUR penalises the distance "
            f"from that. The mean distance is {means[1.0]:.2f} with a weight of 1, and {means[_PAPER_WEIGHT]:.2f} with "
            f"the paper's {_PAPER_WEIGHT:g}. It hardly changes beyond a weight of {flat_from:g}; where that happens depends "
            f"on the unit of DPE. The penalty raises DPE by {listed(gains)} %, from the smallest network to the largest."
        ),
        figure=plot_lines(points, "", ""),
        printed=printed,
    )
