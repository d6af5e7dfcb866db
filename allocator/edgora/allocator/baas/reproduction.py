"""Reproduces the figures and tables of the BaaS paper (baas.md 5, reproductions.md).

The paper's utility curves have no numbers, so no utility value is claimed as reproduced. All schemes are evaluated on
the same random slots, from seeds that were not used in training. The deep learners are the paper's flat networks with
an exact argmax. We add `pair-q`, which learns one scorer for all user-server pairs, and `exact`, each slot's optimum.
They show what can be achieved with the same information.

Symbols: U (or N) users, M servers, work per Mbit xi, block size b. Profile `paper` has equal servers and no radio;
`hetero` has unequal speeds and uplinks. A slot is a step of time. A layout is one seed's speeds and uplinks, which stay
fixed over its slots. A `Comparison` holds a quantity, the paper's value, and ours.
"""

import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
import numpy as np
from matplotlib.figure import Figure

from edgora.allocator.baas.learning import LEARNING, SCORE_SEEDS, play, score_scale
from edgora.allocator.baas.model import Params
from edgora.allocator.baas.policies import LEARNERS, SOLVERS, Policy, load_policy
from edgora.allocator.learn.libraries import Library
from edgora.allocator.learn.problem import ignore_progress, never_stop
from edgora.allocator.reproduce.item import (
    Comparison,
    Note,
    Points,
    Reproduction,
    Setting,
    learning_curve,
    plot_lines,
    spread,
)
from edgora.contracts import gas_table
from edgora.gas.paper_trading import measure_paper_trading

__all__ = ["fig4", "fig5", "fig6", "fig7", "table2", "table3", "training"]

PAPER_NAMES = {"ga": "GA", "qlearning": "Q-learning", "dqn": "DQN", "ddqn": "double DQN"}
"""Maps the solver name of each of the paper's schemes to its name in the paper."""
_ALL_SCHEMES = ("random", *PAPER_NAMES, "pair-q", "exact")
_WINDOW_SLOTS = 50
"""Number of slots averaged into one point of Fig. 4."""


class SchemeResult(NamedTuple):
    """The results of one scheme at one point of a sweep, as means per slot."""

    profile: str
    point: float  # the swept value: U, xi or b
    scheme: str
    utility: float
    half_width_95: float
    """Half the width of the utility's 95 % confidence interval over layouts."""
    ecl: float
    """Sum of the latencies in a slot, s. The paper calls it ECL."""
    served: float
    cpu_s: float
    """CPU seconds for training and evaluation, on one thread."""


def fig4(setting: Setting, note: Note) -> Reproduction:
    """Fig. 4: utility against the number of training slots."""
    slots, seeds = (400, range(1)) if setting.quick else (2_000, range(5))
    params = Params(profile="paper")
    library = setting.deep_library()
    rows = []
    for scheme in ("qlearning", "dqn", "ddqn", "pair-q"):
        deep = {"warm_slots": 128, **library.settings()} if scheme in LEARNING.torch_algorithms else {}
        settings = {"profile": "paper", "copies": 1, "log_slots": _WINDOW_SLOTS, "slots": slots} | deep
        curve = learning_curve(LEARNING, scheme, settings, "reward", seeds, note, f"baas.fig4: {scheme}")
        rows += [(scheme, *point) for point in curve]
    optimum = play(params, SOLVERS["exact"]().policy(0), SCORE_SEEDS[:4], slots=50).metrics["utility"].mean()
    ends = {name: f"ends at {mean:.2f} +- {std:.2f} of {optimum:.2f}" for name, _, mean, std in rows}  # last row wins
    points = ((f"per-slot optimum: {optimum:.2f}", name, xy) for name, *xy in rows)
    return Reproduction(
        title="Convergence: utility over slots of training",
        how=f"Profile paper, U = 20, M = 10, {len(seeds)} seeds, one environment, one update a slot, epsilon 1 to 0.05 "
        f"over the first 40 %. Means of {_WINDOW_SLOTS} slots, with the deviation over seeds. "
        f"DQNs trained with {library}.",
        columns=("scheme", "slot", "utility", "std_over_seeds"),
        rows=rows,
        paragraph="The gap between double and plain DQN does not return. Rewards are additive and nearly myopic, so "
        "there is no over-estimation for the double target to cure. The paper's curve is flat after 250 slots. A flat "
        "network cannot learn that fast from one slot at a time; the paper trains on 100,000 prepared samples. pair-q, "
        "a scorer that all pairs share, gets there from what the ledger records of each served pair.",
        figure=plot_lines(points, "slots of training", "utility, token"),
        printed=[
            Comparison("ddqn is flat after", "about 250 slots", ends["ddqn"]),
            Comparison("dqn is flat after", "about 400 slots, lower", ends["dqn"]),
            Comparison("Q-learning", "slowest and lowest", ends["qlearning"]),
        ],
    )


def fig5(setting: Setting, note: Note) -> Reproduction:
    """Fig. 5: utility against the number of users."""
    users = (5, 20) if setting.quick else (5, 10, 15, 20, 25, 30)
    points = [(u, Params(profile=profile, U=u)) for profile in ("paper", "hetero") for u in users]
    rows = _evaluate_schemes("fig5", points, _ALL_SCHEMES, setting, note)
    order = sorted(PAPER_NAMES, key=lambda scheme: np.mean([row.utility for row in rows if row.scheme == scheme]))
    return _sweep_reproduction(
        "Utility over the number of users",
        "users U",
        rows,
        setting,
        "Utility rises with the number of users, as printed: more users leave a better choice of ten. The paper's "
        "order does not return. Its lowest curve, the genetic algorithm, evaluates the true utility of the slot and is "
        "above every flat network. Those read one long vector, so they learn the same thing U M times. The shared "
        "table of Q-learning is above them too: it looks at demand alone, and soon sees that heavy tasks pay.",
        [
            Comparison("utility over U = 5..30", "rises for all", _describe_endpoints(rows)),
            Comparison(
                "from lowest to highest", "GA, ..., double DQN", ", ".join(PAPER_NAMES[scheme] for scheme in order)
            ),
        ],
    )


def fig6(setting: Setting, note: Note) -> Reproduction:
    """Fig. 6: utility against the work per Mbit of task data."""
    demands = (0.6, 1.6) if setting.quick else (0.6, 0.8, 1.0, 1.2, 1.4, 1.6)
    points = [(xi, Params(profile="paper", xi_lo=xi, xi_hi=xi)) for xi in demands]
    rows = _evaluate_schemes("fig6", points, _ALL_SCHEMES, setting, note)
    return _sweep_reproduction(
        "Utility over the demand of tasks",
        "work for each data xi, Gcycle/Mbit",
        rows,
        setting,
        "Utility rises with demand for every scheme, because a served task is worth mu - k_T / f = 0.05 token for each "
        "Gcycle. Equation 11 adds tokens and seconds with weight 1. With that weight a task would be worth 0.15 - 0.2 "
        "token, the best policy would serve nobody, and the figure could not rise (`k_T=1` shows it).",
        [Comparison("utility over xi = 0.6..1.6", "rises", _describe_endpoints(rows))],
    )


def fig7(setting: Setting, note: Note) -> Reproduction:
    """Fig. 7: utility against the block size, for the full schemes and their ablations.

    `no-alloc` fixes the hash power instead of learning it. `no-select` matches users to servers at random.
    """
    sizes = (2.0, 10.0) if setting.quick else (1.0, 4.0, 7.0, 10.0)
    schemes = ("ddqn", "ddqn-no-alloc", "ddqn-no-select", "dqn", "dqn-no-alloc", "dqn-no-select", "exact")
    points = [(b, Params(profile="paper", b_lo=0.5 * b, b_hi=1.5 * b)) for b in sizes]
    rows = _evaluate_schemes("fig7", points, schemes, setting, note)
    means = {scheme: np.mean([row.utility for row in rows if row.scheme == scheme]) for scheme in schemes}
    return _sweep_reproduction(
        "Utility over the size of blocks, and the ablations",
        "block size b, KB (b_m uniform in [0.5 b, 1.5 b])",
        rows,
        setting,
        "Utility rises with the block size by about its fees, rho b. Equation 6 alone falls with the size, so fees "
        "must be part of a block's reward. The full scheme gains little over its halves. What hash power can gain "
        "depends on how much blocks differ: with equal blocks and all of H spent, income would not depend on the split "
        "at all. Double and plain DQN lie within the noise of training.",
        [Comparison("utility over b = 1..10", "rises", _describe_endpoints(rows))]
        + [
            Comparison(f"joint against {ablation}", "higher", f"{means['ddqn'] - means[f'ddqn-{ablation}']:+.2f} token")
            for ablation in ("no-alloc", "no-select")
        ],
    )


def table2(setting: Setting, note: Note) -> Reproduction:
    """Table II: latency and running time of the schemes."""
    points = [(u, Params(profile=profile, U=u)) for profile in ("paper", "hetero") for u in (10, 20, 30)]
    rows = _evaluate_schemes("table2", points, _ALL_SCHEMES, setting, note)
    printed = [
        Comparison(
            f"{PAPER_NAMES[scheme]}, {profile}: {quantity} at N = 10 / 20 / 30",
            paper_values,
            " / ".join(f"{getattr(row, column):.2f}" for row in rows if (row.profile, row.scheme) == (profile, scheme)),
        )
        for quantity, column, profile, table in (
            ("latency, s", "ecl", "paper", _PAPER_LATENCIES),
            ("latency, s", "ecl", "hetero", _PAPER_LATENCIES),
            ("running time, s", "cpu_s", "paper", _PAPER_TIMES),
        )
        for scheme, paper_values in table.items()
    ]
    return _sweep_reproduction(
        "Latency and running time of the schemes (Table II)",
        "users N",
        rows,
        setting,
        "The printed 53.42 and 74.09 s of double DQN at N = 10 and 20 are what a policy has that serves the heaviest "
        "tasks. That confirms the reading of xi as work for each data: 10 x 24 x 1.1 / 5 = 52.8 s. The printed "
        "differences at N = 10 cannot come from equal servers: there everybody is served, and no scheme can differ "
        "from another. At N = 30 the ten heaviest tasks take 82 s on average, so the printed 99 to 146 s need more "
        "tasks than one for each server. A low latency is not good by itself, since serving nobody has none. So "
        "utility and served tasks stand beside it in the data. The genetic algorithm takes milliseconds a slot here, "
        "not hours.",
        printed,
        "ecl",
    )


def training(setting: Setting, note: Note) -> Reproduction:
    """The order of the schemes after as much training as the paper's: 100,000 samples."""
    lengths, seeds, layouts, slots = ((640,), 2, 4, 20) if setting.quick else ((8_000, 100_000), 3, 16, 60)
    params, library = Params(profile="paper"), setting.deep_library()
    scale = score_scale(params, SCORE_SEEDS[:layouts], slots)

    def score(policy: Policy) -> float:
        return scale.score(play(params, policy, SCORE_SEEDS[:layouts], slots)).mean

    genetic = score(SOLVERS["ga"]().policy(0))
    rows, scores = [], {}
    points: Points = []
    for length in lengths:
        points.append(("", "ga", (length, genetic)))
        for scheme in ("qlearning", "dqn", "ddqn"):
            note(f"baas.training: {scheme}, {length:,} slots")
            values = [score(_train_policy(scheme, params, length, library, seed)) for seed in range(seeds)]
            rows += [(scheme, length, seed, value) for seed, value in enumerate(values)]
            points.append(("", scheme, (length, spread(values).mean, spread(values).half)))
            scores[scheme] = values  # those of the longest training remain
    lead = spread(np.subtract(scores["ddqn"], scores["dqn"]).tolist(), ("+.2f", ".2f"))
    best = spread(scores["ddqn"]).text
    return Reproduction(
        title="The order of the schemes after the paper's 100,000 samples",
        how=f"Profile paper, U = 20, M = 10. {seeds} seeds of training, with intervals of 95 % over them; {layouts} "
        f"layouts of {slots} slots that no training saw. DQNs trained with {library}.",
        columns=("scheme", "slots", "seed", "score"),
        rows=[("ga", 0, 0, genetic), *rows],
        paragraph="The other figures train for 8,000 slots; this one checks whether their order comes from that. A score "
        "of 0 is random play, and 1 a bound on every policy. The paper does not say how its network encodes a joint "
        "action, so the networks' scores are those of our encoding: a sum of heads with an exact argmax.",
        figure=plot_lines(points, "slots of training", "score", xscale="log"),
        printed=[
            Comparison(f"double DQN minus DQN after {lengths[-1]:,} slots", "above 0", lead.text),
            Comparison("double DQN; Q-learning", "the first is higher", f"{best}; {spread(scores['qlearning']).text}"),
            Comparison("double DQN; GA", "the first is higher", f"{best}; {genetic:.2f}"),
        ],
    )


_PAPER_LATENCIES = {
    "ga": "63.03 / 89.05 / 145.97",
    "qlearning": "61.54 / 84.21 / 119.34",
    "dqn": "59.67 / 80.90 / 110.38",
    "ddqn": "53.42 / 74.09 / 99.05",
}
"""The latencies in the paper's Table II for 10, 20 and 30 users, s."""
_PAPER_TIMES = {
    "ga": "12804 / 18048 / 26889",
    "qlearning": "29.12 / 131.02 / 538.33",
    "dqn": "26.09 / 127.71 / 478.19",
    "ddqn": "21.54 / 122.38 / 445.63",
}
"""The running times in the paper's Table II for 10, 20 and 30 users, s."""


def _evaluate_schemes(
    item: str, points: Sequence[tuple[float, Params]], schemes: Sequence[str], setting: Setting, note: Note
) -> list[SchemeResult]:
    """Evaluate every scheme at every point on the same held-out layouts. Learners are trained first."""
    train_slots, layouts, slots = (640, 4, 20) if setting.quick else (8_000, 16, 60)
    library = setting.deep_library()  # before the clock starts: importing torch is no part of a running time
    rows = []
    for point, params in points:
        for scheme in schemes:
            note(f"baas.{item}: {params.profile}, {point:g}, {scheme}")
            began = time.process_time()
            if scheme in LEARNERS:
                policy = _train_policy(scheme, params, 1_000 if scheme == "pair-q" else train_slots, library)
            else:
                policy = SOLVERS[scheme]().policy(0)
            statistics = play(params, policy, SCORE_SEEDS[:layouts], slots).statistics()
            cpu_s = time.process_time() - began
            utility = statistics["utility"]
            half_width = utility.mean - (utility.low or utility.mean)  # `low`: the interval's lower end, if any
            ecl, served = statistics["ecl"].mean, statistics["served"].mean
            rows.append(SchemeResult(params.profile, point, scheme, utility.mean, half_width, ecl, served, cpu_s))
    return rows


def _train_policy(scheme: str, params: Params, slots: int, library: Library, seed: int = 0) -> Policy:
    settings = {**msgspec.to_builtins(params), "slots": slots}
    if scheme in LEARNING.torch_algorithms:
        settings |= library.settings()
    with tempfile.TemporaryDirectory() as folder:
        trained = LEARNING.train(scheme, Path(folder), seed, settings, ignore_progress, never_stop)
        return load_policy(Path(str(trained.policy)))


def _sweep_reproduction(
    title: str,
    xlabel: str,
    rows: Sequence[SchemeResult],
    setting: Setting,
    paragraph: str,
    printed: Sequence[Comparison],
    metric: str = "utility",
) -> Reproduction:
    """Build a reproduction that plots the rows, with one curve per scheme and one panel per profile."""
    points = []
    for row in rows:
        error_bar = [row.half_width_95] if metric == "utility" else []
        points.append((row.profile, row.scheme, (row.point, getattr(row, metric), *error_bar)))
    train_slots, layouts = ("640", "4 layouts of 20") if setting.quick else ("8,000", "16 layouts of 60")
    return Reproduction(
        title=title,
        how=f"Learners: one training seed, {train_slots} slots of 32 environments; {layouts} slots that no training "
        f"saw, the same for all. Intervals of 95 % over layouts. DQNs trained with {setting.deep_library()}.",
        columns=SchemeResult._fields,
        rows=rows,
        paragraph=paragraph,
        figure=plot_lines(points, xlabel, {"utility": "utility, token/slot", "ecl": "latency, s/slot"}[metric]),
        printed=printed,
    )


def _describe_endpoints(rows: Sequence[SchemeResult]) -> str:
    """Describe each scheme's utility at the first and the last point of the sweep, for the last profile."""
    curves: dict[str, list[float]] = {}
    for row in rows:
        if row.profile == rows[-1].profile:
            curves.setdefault(row.scheme, []).append(row.utility)
    return ", ".join(f"{scheme} {curve[0]:.2f} to {curve[-1]:.2f}" for scheme, curve in curves.items())


_PAPER_COSTS = {"CreationTrade": (170_948, 0.6630), "Trading": (3_904_827, 15.2275)}
"""The gas and the cost in USD of each function in the paper's Table III."""
_ETHER_PER_GAS = 20e-9
"""Ether per unit of gas (20 gwei)."""
_USD_PER_ETHER = 195.0
"""USD per ether."""


def _usd(gas: float) -> float:
    return gas * _ETHER_PER_GAS * _USD_PER_ETHER


def table3(setting: Setting, note: Note) -> Reproduction:
    """Table III: gas per trade in the paper, in a plain implementation of its two functions, and in our contract."""
    note("baas.table3: anvil")
    from edgora.gas.measure import measure_on_fresh_anvil  # only this table needs the chain libraries

    plain_gas = dict(zip(_PAPER_COSTS, measure_paper_trading(), strict=True))
    table = gas_table() if setting.quick else measure_on_fresh_anvil()
    paper_total = sum(gas for gas, _ in _PAPER_COSTS.values())
    plain_total = sum(plain_gas.values())
    # The table has the gas of whole transactions. `settle_100x10` pays a batch of 100 tasks of 10 users.
    # A lock is money held for one task, which takes its own `open`. A voucher is a signed total, paid from a deposit.
    lock = table["open"] + table["settle_100_locks"] / 100
    voucher = table["settle_1000x10"] / 1000
    trades = {
        **{f"{name}, printed": gas for name, (gas, _) in _PAPER_COSTS.items()},
        "total, printed": paper_total,
        **{f"{name}, written plainly": gas for name, gas in plain_gas.items()},
        "total, written plainly": plain_total,
        "payment by lock, a batch of 100": lock,
        "payment by voucher, 100 tasks of 100 users": table["settle_100x100"] / 100,
        "payment by voucher, 100 tasks of 10 users": table["settle_100x10"] / 100,
        "payment by voucher, 1000 tasks of 10 users": voucher,
    }
    figure = Figure(figsize=(8, 4.2), layout="constrained")
    axis: Any = figure.subplots()
    bars = {name: gas for name, gas in trades.items() if name.partition(",")[0] not in _PAPER_COSTS}  # whole trades
    axis.barh(list(bars), list(bars.values()), color="tab:blue")
    axis.set(xscale="log", xlabel="gas of a trade")
    axis.invert_yaxis()
    creation, trading = plain_gas.values()
    printed = []
    for name, (gas, usd) in _PAPER_COSTS.items():
        ours = f"{plain_gas[name]:,.0f} gas, {_usd(plain_gas[name]):.4f} USD, written plainly"
        printed.append(Comparison(name, f"{gas:,} gas, {usd:.4f} USD", ours))
    total = f"{paper_total:,} gas, 15.8955 USD, 3.1791 USD a user for five users"
    printed.append(Comparison("total", total, f"{lock:,.0f} gas in our contract, paid by lock"))
    return Reproduction(
        title="Gas of a trade (Table III)",
        how="Receipts of transactions on anvil; 20 gwei for a gas, 195 USD for an ether."
        + (" Our contract's row from its reviewed gas table." if setting.quick else ""),
        columns=("trade", "gas", "ether", "usd", "times_less_than_printed", "times_less_than_plain"),
        rows=[
            (name, float(gas), gas * _ETHER_PER_GAS, _usd(gas), paper_total / gas, plain_total / gas)
            for name, gas in trades.items()
        ],
        paragraph=f"The arithmetic of the table carries over: {paper_total:,} gas at 20 gwei and 195 USD are "
        f"{paper_total * _ETHER_PER_GAS:.4f} ether and {_usd(paper_total):.4f} USD, as printed. Its two rows add up "
        f"to {sum(usd for _, usd in _PAPER_COSTS.values()):.4f} only, because the first was computed from a rounded "
        "0.0034 ether. The gas does not carry over. The paper's two functions written plainly, one stored record and "
        f"one payment, cost {creation:,.0f} and {trading:,.0f}, so the printed Trading must hold more than a payment. "
        f"In our contract a trade that is paid by lock costs {lock:,.0f} in all: {paper_total / lock:.0f} times less "
        f"than printed, and {plain_total / lock:.1f} times less than written plainly. Repeat users, who pay by "
        f"voucher, pay {voucher:,.0f} for each task of a batch of 1,000, with deposit, exit and withdrawal apart.",
        figure=figure,
        printed=printed,
    )
