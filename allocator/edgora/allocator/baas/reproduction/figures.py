"""Reproduces the figures and tables of the BaaS paper by the method of baas.md 10, which `trial` implements.

The paper's utility curves have no numbers, so we compare their trends and their order. `random` and `exact`, each
slot's optimum, show the range in which a scheme can lie. `constant` shows what it earns without learning.

Symbols: U (or N) users, M servers, work per Mbit xi, block size b. A slot is a step of time. A `Comparison` holds a
quantity, the paper's value, and ours.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

import numpy as np
from matplotlib.figure import Figure

from edgora.allocator.baas.model import Params, read_params
from edgora.allocator.baas.reproduction.trial import (
    COPIES,
    PAPER_STEPS,
    READINGS,
    SMALL_GA,
    Outcome,
    Protocol,
    difference,
    sign,
)
from edgora.allocator.reproduce.item import Comparison, Note, Points, Reproduction, Setting, Spread, plot_lines, spread
from edgora.allocator.reproduce.verdict import Finding, all_of, assess, exceeds, grade, listed, unless_short
from edgora.contracts import gas_table
from edgora.gas.paper_trading import measure_paper_trading

PAPER_NAMES = {"ga": "GA", "qlearning": "Q-learning", "dqn": "DQN", "ddqn": "double DQN"}
"""Maps the solver name of each of the paper's schemes to its name in the paper."""
_LEARNERS = {scheme: name for scheme, name in PAPER_NAMES.items() if scheme != "ga"}
_RIVALS = {"dqn": "DQN", "qlearning": "Q-learning", "ga": "the genetic algorithm"}
_ALL_SCHEMES = ("random", "constant", *PAPER_NAMES, "exact")
_LEVELS = {1: "higher than", 0: "level with", -1: "lower than"}
_SPEEDS = {1: "sooner than", 0: "as soon as", -1: "later than"}
_TIMES = {1: "slower than", 0: "as fast as", -1: "faster than"}
_TRENDS = {1: "rises", 0: "stays level", -1: "falls"}
_AXES = {"utility": "utility, token/slot", "ecl": "latency, s/slot"}


class SchemeResult(NamedTuple):
    """A row of a sweep's data: the `Outcome` of one scheme and seed at one point."""

    point: float  # the swept value: U, xi or b
    scheme: str
    seed: int
    utility: float
    utility_if_all_pay: float
    utility_without_fees: float
    score: float
    ecl: float
    cpu_s: float


@dataclass(frozen=True, slots=True)
class _Sweep:
    """The outcomes of several schemes at several points."""

    protocol: Protocol
    rows: Sequence[SchemeResult]
    last: Params
    """Those of the last point."""
    full: Protocol | None
    """The trial of the paper's length that decides what a short one leaves open. None if the user chose the length."""
    retrials: dict[str, Spread] = field(default_factory=dict)
    """Double DQN's leads in that trial, by what was compared."""

    @classmethod
    def run(
        cls, item: str, points: Mapping[float, Params], schemes: Sequence[str], setting: Setting, note: Note
    ) -> "_Sweep":
        protocol = Protocol.of(setting)
        rows = []
        for point, params in points.items():
            for scheme in schemes:
                note(f"baas.{item}: {point:g}, {scheme}")
                outcomes = protocol.outcomes(scheme, params)
                rows += [SchemeResult(point, scheme, seed, *outcome[:-1]) for seed, outcome in enumerate(outcomes)]
        full = replace(Protocol.of(setting, long=True), first_seed=setting.fresh_seeds(protocol.seeds).start)
        return cls(protocol, rows, points[max(points)], full if full.steps > protocol.steps else None)

    def values(self, scheme: str, column: str, *points: float) -> list[float]:
        """Return a value for each seed: the mean over `points`, or over all points if none is given."""
        rows = [row for row in self.rows if row.scheme == scheme and (row.point in points or not points)]
        return [
            float(np.mean([getattr(row, column) for row in rows if row.seed == seed]))
            for seed in range(self.protocol.seeds)
        ]

    def change(self, column: str, first: float, last: float) -> Spread:
        """Return how double DQN's value changes from one point to another."""
        return difference(self.values("ddqn", column, last), self.values("ddqn", column, first))

    def leads(self, rivals: Mapping[str, str], column: str = "utility", *points: float) -> dict[str, Spread]:
        """Return double DQN minus each rival, by the rival's printed name."""
        own = self.values("ddqn", column, *points)
        return {name: difference(own, self.values(rival, column, *points)) for rival, name in rivals.items()}

    def rises(self, column: str, first: float, last: float) -> Finding:
        """Whether double DQN's value rises from one point to another."""
        return exceeds(self.values("ddqn", column, last), self.values("ddqn", column, first))

    def beats(self, rivals: Iterable[str], column: str = "utility", *points: float) -> Finding:
        """Whether double DQN is better than each rival. Against the paper's schemes, a full training settles a doubt."""
        own, findings = self.values("ddqn", column, *points), list[Finding]()
        # One failure decides, so a rival that needs no training comes first.
        for rival in sorted(rivals, key=_LEARNERS.__contains__):
            found = _is_better(column, own, self.values(rival, column, *points))
            found = unless_short(found, self.protocol.steps, PAPER_STEPS)
            if found is None and self.full and rival in _RIVALS and False not in findings:
                found = self._retry(self.full, rival, column)
            findings.append(found)
        return all_of(findings)

    def _retry(self, full: Protocol, rival: str, column: str) -> Finding:
        own, other = ([getattr(each, column) for each in full.outcomes(name, self.last)] for name in ("ddqn", rival))
        what = "latency" if column == "ecl" else f"utility if {_PAYERS[column]}"
        self.retrials[f"{what}: double DQN minus {_RIVALS[rival]}"] = difference(own, other)
        return _is_better(column, own, other)

    def retrial_rows(self, paper: str = "above 0") -> list[Comparison]:
        """Return the full trainings that `beats` has needed so far."""
        return [
            Comparison(f"last point, after {PAPER_STEPS:,} steps on fresh seeds; {what}", paper, gap.text)
            for what, gap in self.retrials.items()
        ]

    def plot(self, xlabel: str, ylabel: str, **panels: str) -> Any:
        """Plot one panel for each keyword, which maps a column to the panel's title."""
        points: Points = []
        for column, title in panels.items():
            for point, scheme in dict.fromkeys((row.point, row.scheme) for row in self.rows):
                value = spread(self.values(scheme, column, point))
                points.append((title, scheme, (point, value.mean, value.half)))
        return plot_lines(points, xlabel, ylabel)


def _is_better(column: str, own: Sequence[float], other: Sequence[float]) -> Finding:
    return exceeds(other, own) if column == "ecl" else exceeds(own, other)


def _paper(**settings: object) -> Params:
    return read_params({"profile": "paper", **settings}, "baas reproduce")


def _standing(leads: Mapping[str, Spread], phrases: Mapping[int, str] = _LEVELS) -> str:
    """Say where double DQN stands, such as "higher than Q-learning and level with DQN"."""
    groups = {words: [name for name, lead in leads.items() if sign(lead) == level] for level, words in phrases.items()}
    parts = [f"{words} {listed(names)}" for words, names in groups.items() if names]
    return ", and ".join(parts) if len(parts) == 2 else listed(parts)


def _wins(leads: Iterable[Spread]) -> list[bool]:
    return [sign(lead) > 0 for lead in leads]


def _lead_rows(leads: Mapping[str, Spread], what: str, paper: str = "above 0") -> list[Comparison]:
    return [
        Comparison(
            f"{what}: double DQN minus {name}", "not tried" if name == _WITH_CONSTANT["constant"] else paper, lead.text
        )
        for name, lead in leads.items()
    ]


def _trend(change: Spread) -> str:
    return _TRENDS[sign(change)]


def _final_utility(outcome: Outcome) -> float:
    """Return the mean utility in the last tenth of the training."""
    return float(np.mean([utility for _, utility in outcome.curve[-max(len(outcome.curve) // 10, 1) :]]))


def _convergence_step(outcome: Outcome, floor: float) -> float:
    """Return the first logged step with 90 % of the final gain over `floor`."""
    steps, utilities = np.transpose(outcome.curve)
    return float(steps[np.argmax(utilities >= floor + 0.9 * (_final_utility(outcome) - floor))])


def _long_outcomes(
    protocol: Protocol, item: str, note: Note, readings: Iterable[str]
) -> dict[str, dict[str, list[Outcome]]]:
    """Return the outcomes of the paper's learners, by reading and scheme."""
    outcomes: dict[str, dict[str, list[Outcome]]] = {}
    for reading in readings:
        for scheme in _LEARNERS:
            note(f"baas.{item}: {reading}, {scheme}")
            outcomes.setdefault(reading, {})[scheme] = protocol.outcomes(scheme, _paper(), reading)
    return outcomes


_READING_PHRASES = {
    "sorted": "With the users sorted by demand",
    "as they come": "With the users as they come",
    "reward by server": "With sorted users and a reward for each server",
    "shared weights": "With sorted users and networks whose weights the servers share, as they share the table",
}
_LIKELIEST = "one flat network, users sorted by demand, the slot's utility as the reward"
_ALIKE = "users sorted by demand, and weights that the servers share in the networks as in the table"
"""The reading under which the learners are ranked, since sharing alone gives a learner ten times the samples."""
_WITH_CONSTANT = {**_RIVALS, "constant": "the constant policy"}
_SWEEP_LIMITS = (
    "The learners see the users sorted by demand; we try no other reading of that here. The genetic algorithm evaluates "
    "3,050 actions in each slot, where a learner tries one."
)
_PAPER_CONVERGENCE = {"ddqn": "about 250", "dqn": "about 400", "qlearning": "the last"}


def fig4(setting: Setting, note: Note) -> Reproduction:
    """Fig. 4: utility against the steps of training."""
    protocol = Protocol.of(setting, long=True)
    floor = float(np.mean([outcome.utility for outcome in protocol.outcomes("random", _paper())]))
    rows, printed, sentences = [], [], []
    rivals = ("dqn", "qlearning")
    findings: dict[str, dict[str, Finding]] = {}
    for reading, schemes in _long_outcomes(protocol, "fig4", note, ("shared weights", "sorted")).items():
        steps, ends = {}, {}
        for scheme, outcomes in schemes.items():
            for entries in zip(*(outcome.curve for outcome in outcomes), strict=True):
                utility = spread([value for _, value in entries])
                rows.append((reading, scheme, entries[0][0], utility.mean, utility.half))
            steps[scheme] = [_convergence_step(outcome, floor) for outcome in outcomes]
            ends[scheme] = [_final_utility(outcome) for outcome in outcomes]
            ours = f"{spread(steps[scheme], (',.0f', ',.0f')).text}; it ends at {spread(ends[scheme]).text} token"
            printed.append(
                Comparison(f"{reading}: {_LEARNERS[scheme]} converges at step", _PAPER_CONVERGENCE[scheme], ours)
            )
        speed = {_LEARNERS[rival]: difference(steps[rival], steps["ddqn"]) for rival in rivals}
        level = {_LEARNERS[rival]: difference(ends["ddqn"], ends[rival]) for rival in rivals}
        parts = {
            "it converges sooner than both": all_of(exceeds(steps[rival], steps["ddqn"]) for rival in rivals),
            "it ends higher than both": all_of(exceeds(ends["ddqn"], ends[rival]) for rival in rivals),
        }
        findings[reading if findings else _ALIKE] = {
            part: unless_short(holds, protocol.steps, PAPER_STEPS) for part, holds in parts.items()
        }
        sentences.append(
            f"{_READING_PHRASES[reading]}, double DQN converges {_standing(speed, _SPEEDS)}. It ends {_standing(level)}."
        )
    return Reproduction(
        title="Convergence: utility over the steps of training",
        claim="Double DQN converges sooner than DQN and Q-learning, and ends higher.",
        **assess(findings),
        how=f"20 users and 10 servers. {protocol.describe(_LEARNERS)} {protocol.method()}",
        columns=("reading", "scheme", "step", "utility", "half_width_95"),
        rows=rows,
        paragraph="The paper's double DQN converges after about 250 steps, its DQN after about 400, and its Q-learning "
        "last. It leaves open what the learners see, so each panel shows one reading, applied to all three. "
        f"{' '.join(sentences)} A learner has converged here when it has 90 % of its final gain over random play, which "
        f"earns {floor:.1f} token. So a learner that gains little can converge early; `baas.training` compares what "
        "they reach. The curves include random actions. These are frequent in the first 100 steps, which hides how "
        "soon a quick learner is ready.",
        figure=plot_lines(
            ((reading, scheme, xy) for reading, scheme, *xy in rows), "steps of training", _AXES["utility"]
        ),
        printed=printed,
    )


def training(setting: Setting, note: Note) -> Reproduction:
    """The order of the schemes after as much training as the paper's: 100,000 samples."""
    protocol = Protocol.of(setting, long=True)
    untrained = {scheme: protocol.outcomes(scheme, _paper()) for scheme in ("ga", SMALL_GA, "constant")}
    rows, printed, sentences = [], [], []
    leads: dict[str, dict[str, Spread]] = {}
    findings: dict[str, dict[str, Finding]] = {}
    for reading, learners in _long_outcomes(
        protocol, "training", note, dict.fromkeys(("shared weights", *READINGS))
    ).items():
        scores = {scheme: [outcome.score for outcome in each] for scheme, each in (learners | untrained).items()}
        rows += [(reading, scheme, seed, score) for scheme, each in scores.items() for seed, score in enumerate(each)]
        leads[reading] = {name: difference(scores["ddqn"], scores[rival], 3) for rival, name in _WITH_CONSTANT.items()}
        beats = {
            rival: unless_short(exceeds(scores["ddqn"], scores[rival]), protocol.steps, PAPER_STEPS) for rival in scores
        }
        findings[reading if findings else _ALIKE] = {
            f"it beats {name}": beats[rival] for rival, name in _RIVALS.items()
        }
        findings.setdefault("a small genetic algorithm", {f"it beats {_RIVALS['ga']}": beats[SMALL_GA]})
        printed += _lead_rows(leads[reading], f"score, {reading}")
        own, table = (np.mean(scores[scheme]) for scheme in ("ddqn", "qlearning"))
        sentences.append(
            f"{_READING_PHRASES[reading]}, double DQN scores {own:.2f} and Q-learning {table:.2f}. "
            f"Double DQN is then {_standing(leads[reading])}."
        )
    widest = max(abs(each["DQN"].mean) for each in leads.values())
    large, small, constant = (spread([outcome.score for outcome in each]).text for each in untrained.values())
    return Reproduction(
        title=f"The order of the schemes after {protocol.steps * COPIES:,} samples",
        claim="Double DQN earns more than DQN, Q-learning and a genetic algorithm.",
        **assess(findings),
        how=f"20 users and 10 servers. {protocol.describe(_LEARNERS)}",
        columns=("reading", "scheme", "seed", "score"),
        rows=rows,
        paragraph=f"A score of 0 is random play, and no policy can exceed 1. A constant policy, which always "
        f"serves the first ten of the sorted users at 60 MHash/s each, scores {constant}. {' '.join(sentences)} "
        f"The two networks never differ by more than {widest:.2f}. The genetic algorithm "
        f"scores {large} when it may evaluate the true utility of 3,050 actions in each slot, and {small} with 20 "
        f"(`{SMALL_GA}`). The paper gives no budget for it. Nor does it say how its network and its table encode an "
        "action for ten servers, so these results rest on our encodings.",
        figure=_plot_scores(rows),
        printed=printed,
    )


def _plot_scores(rows: Sequence[tuple[str, str, int, float]]) -> Figure:
    """Plot the mean score of each scheme as a bar, in one panel for each reading."""
    figure = Figure(figsize=(12, 3.2), layout="constrained")
    axes: Any = figure.subplots(1, len(READINGS), sharex=True, sharey=True)
    schemes = list(dict.fromkeys(row[1] for row in rows))
    for axis, reading in zip(axes, READINGS, strict=True):
        scores = [spread([row[3] for row in rows if row[:2] == (reading, scheme)]) for scheme in schemes]
        axis.barh(schemes, [score.mean for score in scores], xerr=[score.half for score in scores], capsize=3)
        axis.set(title=reading, xlabel="score: 0 is random play, 1 the bound")
    return figure


_PAYERS = {"utility_if_all_pay": "all users pay", "utility": "served users pay"}
"""The two readings of equation 11, by the column that has their utility. Its sum runs over all users."""


def _users_sweep(item: str, users: Sequence[int], setting: Setting, note: Note) -> _Sweep:
    return _Sweep.run(item, {U: _paper(U=U) for U in users}, _ALL_SCHEMES, setting, note)


def fig5(setting: Setting, note: Note) -> Reproduction:
    """Fig. 5: utility against the number of users."""
    sweep = _users_sweep("fig5", (5, 10, 30) if setting.quick else (5, 10, 20, 30), setting, note)
    few, many = sweep.change("utility", 5, 10), sweep.change("utility", 10, 30)
    all_pay = sweep.change("utility_if_all_pay", 5, 30)
    leads = sweep.leads(_WITH_CONSTANT, "utility", 30)
    return Reproduction(
        title="Utility over the number of users",
        claim="Utility rises with the number of users, and double DQN earns the most.",
        **assess(
            {
                reading: {
                    "utility rises up to 10 users": sweep.rises(column, 5, 10),
                    "it rises from there on": sweep.rises(column, 10, 30),
                    "double DQN earns the most": sweep.beats(_RIVALS, column, 30),
                }
                for column, reading in _PAYERS.items()
            }
        ),
        how=f"10 servers. {_SWEEP_LIMITS} {sweep.protocol.describe(_LEARNERS)}",
        columns=SchemeResult._fields,
        rows=sweep.rows,
        paragraph="With the paper's constants, a task costs more in latency than it earns, and every server must serve "
        f"one. If only served users pay, double DQN's utility {_trend(few)} from 5 to 10 users, as more servers get a "
        f"task. From 10 to 30 users it {_trend(many)}, as the servers can pick smaller tasks. The paper's equation 11 "
        f"sums over all users, so more likely all pay, served or not. That changes nothing up to 10 users, and over the whole "
        f"range utility then {_trend(all_pay)}. At 30 "
        f"users, double DQN is {_standing(leads)}.",
        figure=sweep.plot("users U", _AXES["utility"], **_PAYERS),
        printed=[
            Comparison("change of utility from 5 to 10 users, token", "above 0", few.text),
            Comparison("the same from 10 to 30 users", "above 0", many.text),
            Comparison("the same from 5 to 30 users, if all users pay", "above 0", all_pay.text),
            *_lead_rows(leads, "utility at 30 users if served users pay"),
            *sweep.retrial_rows(),
        ],
    )


def fig6(setting: Setting, note: Note) -> Reproduction:
    """Fig. 6: utility against the work per Mbit of task data."""
    demands = (0.6, 1.6) if setting.quick else (0.6, 1.1, 1.6)
    sweep = _Sweep.run("fig6", {xi: _paper(xi_lo=xi, xi_hi=xi) for xi in demands}, _ALL_SCHEMES, setting, note)
    all_pay, served = (sweep.change(column, 0.6, 1.6) for column in _PAYERS)
    leads = sweep.leads(_WITH_CONSTANT)
    return Reproduction(
        title="Utility over the demand of tasks",
        claim="Utility rises with the demand of tasks, and double DQN earns the most.",
        **assess(
            {
                reading: {
                    "utility rises": sweep.rises(column, 0.6, 1.6),
                    "double DQN earns the most": sweep.beats(_RIVALS, column),
                }
                for column, reading in _PAYERS.items()
            }
        ),
        how=f"20 users and 10 servers. {_SWEEP_LIMITS} {sweep.protocol.describe(_LEARNERS)}",
        columns=SchemeResult._fields,
        rows=sweep.rows,
        paragraph="A Gcycle of work earns 0.15 token and takes 0.2 s, and the paper's equation 11 subtracts seconds from "
        f"tokens. So if only served users pay, more work is a greater loss: double DQN's utility {_trend(served)} with "
        f"demand. But the equation sums over all users, so more likely all 20 pay, while only 10 are served. Then utility "
        f"{_trend(all_pay)}. On average over the demands, double DQN is {_standing(leads)}.",
        figure=sweep.plot("demand xi, Gcycle/Mbit", _AXES["utility"], **_PAYERS),
        printed=[
            Comparison("change of utility from a demand of 0.6 to 1.6, token", "above 0", served.text),
            Comparison("the same if all users pay", "above 0", all_pay.text),
            *_lead_rows(leads, "mean utility if served users pay"),
            *sweep.retrial_rows(),
        ],
    )


def fig7(setting: Setting, note: Note) -> Reproduction:
    """Fig. 7: utility against the block size, for the full schemes and their ablations."""
    schemes = ("ddqn", "ddqn-no-alloc", "ddqn-no-select", "dqn", "dqn-no-alloc", "dqn-no-select", "constant", "exact")
    points = {b: _paper(b_lo=0.5 * b, b_hi=1.5 * b) for b in (1.0, 10.0)}
    sweep = _Sweep.run("fig7", points, schemes, setting, note)
    with_fees, without = (sweep.change(column, *points) for column in ("utility", "utility_without_fees"))
    leads = sweep.leads({"ddqn-no-select": "`no-select`", "ddqn-no-alloc": "`no-alloc`", "dqn": "DQN"})
    selects, allocates, _ = _wins(leads.values())
    selection, allocation = ("gains" if is_gain else "gains nothing" for is_gain in (selects, allocates))
    optimum, even = (sweep.values(scheme, "utility", 10.0) for scheme in ("exact", "ddqn-no-alloc"))
    possible = difference(optimum, even)
    possible_at_1_kb = difference(sweep.values("exact", "utility", 1.0), sweep.values("ddqn-no-alloc", "utility", 1.0))
    missed = (
        f" So there is a gain, which our learner misses in {sweep.protocol.steps} steps."
        if sign(possible) > 0 and not allocates
        else ""
    )
    return Reproduction(
        title="Utility over the size of blocks, and the ablations",
        claim="Utility rises with the block size, and choosing both users and hash power earns the most.",
        **assess(
            {
                "larger blocks earn more, as the text says": {
                    "utility rises": sweep.rises("utility", 1.0, 10.0),
                    "choosing users gains": sweep.beats(["ddqn-no-select"]),
                    "choosing hash power gains": sweep.beats(["ddqn-no-alloc"]),
                },
                "equation 6 as printed": {"utility rises": sweep.rises("utility_without_fees", 1.0, 10.0)},
            },
            cause=f"utility rises from a fee `rho` of {without.mean / (without.mean - with_fees.mean):.2f} on, where we chose 1",
            resting=["utility rises"],
            without_constant=["equation 6 as printed"],
        ),
        how="20 users and 10 servers. Each block has between half and one and a half times the mean size. The learners "
        "see the users sorted by demand; we try no other reading of that here. "
        + sweep.protocol.describe({scheme: PAPER_NAMES[scheme] for scheme in ("dqn", "ddqn")}),
        columns=SchemeResult._fields,
        rows=sweep.rows,
        paragraph="The paper says that larger blocks earn more, but its equation 6 pays the same reward for every block, "
        f"and loses large ones more often. Counted by that equation, double DQN's utility {_trend(without)} with the "
        f"block size. We add a fee of one token for each KB, and then it {_trend(with_fees)}. Double DQN {selection} by "
        f"choosing users, compared with serving random ones (`no-select`). It {allocation} by choosing hash power, "
        "compared with asking the same for all servers (`no-alloc`). At 10 KB, each slot's optimum earns "
        f"{np.mean(optimum):.2f} token and `no-alloc` {np.mean(even):.2f}.{missed} At 1 KB, where blocks differ little, "
        f"the two are {possible_at_1_kb.mean:.2f} apart. "
        "Hash power can matter only as far as the servers' "
        "blocks differ, and the paper does not say how far they do.",
        figure=sweep.plot(
            "mean block size b, KB", _AXES["utility"], utility="with fees", utility_without_fees="without fees"
        ),
        printed=[
            Comparison("change of utility from 1 to 10 KB with fees, token", "above 0", with_fees.text),
            Comparison("the same without fees", "above 0", without.text),
            *_lead_rows(leads, "mean utility"),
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


def table2(setting: Setting, note: Note) -> Reproduction:
    """Table II: latency and running time of the schemes."""
    users = (10, 20, 30)
    sweep = _users_sweep("table2", users, setting, note)
    # If latency is free, `exact` serves the largest tasks.
    largest = [np.mean([each.ecl for each in sweep.protocol.outcomes("exact", _paper(U=U, k_T=0))]) for U in users]
    latency, cpu = (sweep.leads(_RIVALS, column, 20, 30) for column in ("ecl", "cpu_s"))
    has_latency = {1: "a higher latency than", 0: "the same latency as", -1: "a lower latency than"}
    printed = [
        Comparison(
            f"{PAPER_NAMES[scheme]}: {quantity} at 10 / 20 / 30 users",
            paper_values,
            " / ".join(f"{np.mean(sweep.values(scheme, column, U)):.1f}" for U in users),
        )
        for quantity, column, table in (
            ("latency, s,", "ecl", _PAPER_LATENCIES),
            ("running time, s,", "cpu_s", _PAPER_TIMES),
        )
        for scheme, paper_values in table.items()
    ]
    return Reproduction(
        title="Latency and running time of the schemes (Table II)",
        claim="Double DQN has the lowest latency and the shortest running time.",
        **assess(
            {_LIKELIEST: {"it has the lowest latency": sweep.beats(_RIVALS, "ecl", 20, 30)}},
            untestable="it runs fastest, since the programs that we time are our own",
        ),
        how=f"10 servers. A running time is the CPU time for {sweep.protocol.steps * COPIES:,} slots: of training for a "
        "learner, and for the genetic algorithm of deciding, extrapolated from the slots that it played. "
        f"{_SWEEP_LIMITS} {sweep.protocol.describe(_LEARNERS)}",
        columns=SchemeResult._fields,
        rows=sweep.rows,
        paragraph=f"Latency is the sum over the tasks of a slot. With 20 and 30 users, double DQN has "
        f"{_standing(latency, has_latency)}. It runs {_standing(cpu, _TIMES)}. With 10 users, ten equal servers serve everybody, so "
        f"the schemes cannot differ as they do in the paper. Our latency {_trend(sweep.change('ecl', 10, 30))} with "
        "more users, because the paper's reward favours small tasks. The paper's latency rises. Its figures for double "
        "DQN at 10 and 20 users are close to those of a policy that always serves the largest tasks, which has "
        f"{largest[0]:.1f} and {largest[1]:.1f} s. At 30 users that policy has {largest[2]:.1f} s, and no choice of ten "
        "tasks takes longer, so we cannot explain the paper's 99 to 146 s. All this assumes that no two servers serve "
        "the same user, which the paper leaves open.",
        figure=sweep.plot("users N", _AXES["ecl"], ecl=""),
        printed=[*printed, *sweep.retrial_rows("below 0")],
    )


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
        claim=f"A trade on the chain costs little: {paper_total:,} gas.",
        verdict=grade(
            [[plain_total <= paper_total]], f"the two functions that it describes take {plain_total:,.0f} gas"
        ),
        how="Gas is read from the receipts of transactions on a local chain (anvil). As in the paper, a unit of gas "
        "costs 20 gwei, and an ether 195 USD."
        + (" The gas of Edgora's contract is taken from its committed table." if setting.quick else ""),
        columns=("trade", "gas", "ether", "usd", "times_less_than_printed", "times_less_than_plain"),
        rows=[
            (name, float(gas), gas * _ETHER_PER_GAS, _usd(gas), paper_total / gas, plain_total / gas)
            for name, gas in trades.items()
        ],
        paragraph=f"The paper's sum is right: {paper_total:,} gas are {_usd(paper_total):.4f} USD at its prices. Its two "
        f"rows add up to {sum(usd for _, usd in _PAPER_COSTS.values()):.4f} USD, because the first was computed from "
        "rounded ether. The paper does not print its contract, so we wrote the two functions as it describes them. "
        f"Storing a trade then takes {creation:,.0f} gas, and paying takes {trading:,.0f}. The paper's payment takes "
        f"{_PAPER_COSTS['Trading'][0] / trading:.0f} times as much, so it must do more than the paper describes. Edgora's "
        f"own contract pays for tasks in batches. In a batch of 100, a task whose money was locked for it alone takes "
        f"{lock:,.0f} gas. A task that is paid from its user's deposit takes {table['settle_100x100'] / 100:,.0f}, if "
        "all 100 users differ. These are the costs of the transactions. [What a user is charged](gas.md#what-a-user-pays) "
        "is more.",
        figure=figure,
        printed=printed,
    )
