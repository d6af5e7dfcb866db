"""Reproduces the figures and tables of the privacy paper (reproductions.md). `trial` trains and measures.

In each slot, a step of time, a miner offloads a task to the edge server or processes it itself. beta is the weight of
energy against latency. RLO is the paper's Q-learning and DRLO its DQN. NO offloads nothing and EO everything.
RL-privacy is a learner that the paper compares with. "Printed" values are the paper's.
"""

from collections.abc import Mapping, Sequence
from functools import partial
from itertools import pairwise, product
from statistics import fmean
from typing import NamedTuple

from edgora.allocator.privacy.evaluation import reference_rewards
from edgora.allocator.privacy.reproduction.trial import (
    BY_TEXT,
    COST_ONLY,
    PAPER_SLOTS,
    PRINTED,
    READINGS,
    Costs,
    Reading,
    Task,
    Trial,
)
from edgora.allocator.reproduce.item import Comparison, Note, Points, Reproduction, Rows, Setting, plot_lines, spread
from edgora.allocator.reproduce.verdict import (
    Assessment,
    Finding,
    all_of,
    assess,
    exceeds,
    is_ahead,
    lead,
    listed,
    unless_short,
)

_SCHEMES = ("DRLO", "RLO", "EO", "NO")
_PAPER_REWARDS = {0.5: "4.5 against 4", 0.8: "5 against 4.3"}
"""The final rewards of DRLO and RLO in the paper, by beta."""


def fig4(setting: Setting, note: Note) -> Reproduction:
    """Fig. 4: reward against the number of training slots, for RLO and DRLO at both values of beta."""
    trials = {PRINTED: Trial(setting, note, fresh=10), BY_TEXT: Trial(setting, note)}
    trial = trials[PRINTED]
    long_slots = trial.slots * 5 // 2  # by default the paper's 10,000
    longer = f"RLO, {long_slots:,} slots"
    rows: Rows = []
    points: Points = []
    printed = []
    final: dict[tuple[Task, str], list[float]] = {}
    rising = []  # the settings in which DRLO's mean reward is highest at the end, with its gain in the second half
    tasks = [Task(reading, beta) for reading in (BY_TEXT, PRINTED) for beta in _PAPER_REWARDS]
    for task in tasks:
        panel = f"beta {task.beta:g}, {task.reading.name}"
        _, best = reference_rewards(task.system(), 0)
        learned = {algo: trials[task.reading].learn(algo, task) for algo in ("DRLO", "RLO")}
        for name, runs in (learned | {longer: trials[task.reading].learn("RLO", task, long_slots)}).items():
            final[task, name] = [fmean(list(run.curve.values())[-3:]) for run in runs]  # one checkpoint is noisy
            for seed, run in zip(trials[task.reading].seeds, runs, strict=True):
                rows += [(task.reading.name, task.beta, name, seed, *point) for point in run.curve.items()]
            for slot in runs[0].curve:
                reward = spread([run.curve[slot] for run in runs])
                points.append((panel, name, (slot, reward.mean, reward.half)))
        means = [spread([run.curve[slot] for run in learned["DRLO"]]).mean for slot in learned["DRLO"][0].curve]
        middle = means[(len(means) - 1) // 2]
        if means[-1] == max(means) > middle:
            rising.append(f"from {middle:.1f} to {means[-1]:.1f} at beta {task.beta:g} under {task.reading.name}")
        points += [(panel, "optimum", (slot, best)) for slot in (0, long_slots)]
        deep, table, long = (spread(final[task, name]).text for name in ("DRLO", "RLO", longer))
        ours = f"{deep} against {table}; RLO after {long_slots:,} slots {long}; optimum {best:.2f}"
        printed.append(Comparison(f"DRLO against RLO, {panel}", _PAPER_REWARDS[task.beta], ours))
    wins, long_wins = ([is_ahead(final[t, "DRLO"], final[t, name]) for t in tasks] for name in ("RLO", longer))
    findings = {
        reading.name: {
            f"DRLO is ahead at beta {task.beta:g}": unless_short(
                exceeds(final[task, "DRLO"], final[task, "RLO"]), trial.slots, PAPER_SLOTS
            )
            for task in tasks
            if task.reading == reading
        }
        for reading in (PRINTED, BY_TEXT)
    }
    still_rising = f" In the second half of its training, DRLO's reward still rises {listed(rising)}." if rising else ""
    return Reproduction(
        title="Reward during training",
        claim="The deep Q-network DRLO learns a higher reward than tabular Q-learning, RLO.",
        **assess(findings),
        how=f"{trial.describe()} Every 500 slots, its policy so far is evaluated exactly, and the mean of the last "
        f"three values counts. Our correction has {len(trials[BY_TEXT].seeds)} seeds.",
        columns=("reading", "beta", "algorithm", "seed", "slot", "reward"),
        rows=rows,
        paragraph=(
            "A device that mines decides in each time slot whether to send its task to a server. Its reward is privacy "
            "minus cost, and beta is the weight of energy against latency in that cost. The paper's equation 8 "
            "measures privacy by how far the data sent differ from the buffered data. Our correction, which is our "
            "default, puts the new data in the buffer's place. We train with both, and with both values of beta. "
            f"DRLO is clearly ahead of RLO in {sum(wins)} of these {len(tasks)} settings. We train for {trial.slots:,} "
            f"slots, and the paper for 10,000.{still_rising} Only RLO also gets a run of {long_slots:,} slots, which "
            f"favours it, and DRLO is clearly ahead of that in {sum(long_wins)} settings. The paper gives no units for its reward, "
            "and we chose them to fit its plot, so only the order of the two learners is a finding."
        ),
        figure=plot_lines(points, "time slots of training", "average reward"),
        printed=printed,
    )


Results = Mapping[tuple[Reading, int, str], Sequence[Costs]]
"""The costs for each training seed, by reading, point of the x axis, and scheme."""


_LIKELIEST = PRINTED._replace(name="equation 8 as printed, trained in that system")
"""The learners train in the system that is measured, with the paper's reward. It has the first and the last point."""
_THERE = COST_ONLY._replace(name="cost only, trained in that system")
"""The same without privacy in the reward. It has only the last point."""


def _measure(trial: Trial, beta: float, systems: Mapping[int, tuple[int, int]]) -> Results:
    """Measure every scheme under every reading. `systems` has the numbers of miners and tasks at each point."""
    first, last = min(systems), max(systems)
    usual = Trial(trial.setting, trial.note)
    there = {
        (reading, x, name): (trial if reading == _LIKELIEST else usual).costs_trained_there(
            name, beta, *systems[x], reading
        )
        for (reading, x), name in product(((_LIKELIEST, first), (_LIKELIEST, last), (_THERE, last)), _SCHEMES)
    }
    return there | {
        (reading, x, name): usual.costs(name, Task(reading, beta), *systems[x])
        for reading, x, name in product(READINGS, systems, _SCHEMES)
    }


def _values(results: Results, reading: Reading, x: int, name: str, measure: str) -> list[float]:
    return [getattr(costs, measure) for costs in results[reading, x, name]]


def _rows(results: Results, seeds: range) -> Rows:
    return [
        (reading.name, x, name, seed, *costs)
        for (reading, x, name), by_seed in results.items()
        for seed, costs in enumerate(by_seed, seeds.start if reading == _LIKELIEST else 0)
    ]


def _points(results: Results, measures: Mapping[str, str]) -> Points:
    """Return one panel for each measure and place of training, with the printed reward."""
    points: Points = []
    for reading, x, name in (key for key in results if key[0] in {_LIKELIEST, PRINTED}):
        place = "in that system" if reading == _LIKELIEST else "on one task"
        for measure, label in measures.items():
            value = spread(_values(results, reading, x, name, measure))
            points.append((f"{label}; trained {place}", name, (x, value.mean, value.half)))
    return points


class _Optimum(NamedTuple):
    """A perfect learner against RLO after the paper's length of training, in the smallest system."""

    x: int
    by_weight: Mapping[float, tuple[list[float], list[float]]]
    """The costs of both for each seed, by falling weight of privacy, down to the first at which RLO costs more."""

    @classmethod
    def measure(cls, trial: Trial, beta: float, x: int, miners: int, measure: str) -> "_Optimum":
        by_weight = {}
        for weight in () if trial.setting.quick else (PRINTED.w_P, 40.0, 30.0, 20.0, 10.0, 0.0):
            reading = PRINTED._replace(w_P=weight)
            best = trial.optimal_costs(Task(reading, beta), miners, 2)
            table = trial.costs_trained_there("RLO", beta, miners, 2, reading, PAPER_SLOTS)
            own, rival = ([getattr(costs, measure) for costs in each] for each in (best, table))
            by_weight[weight] = own, rival
            if exceeds(rival, own):
                break
        return cls(x, by_weight)

    def is_cheaper(self, weight: float = PRINTED.w_P) -> Finding:
        return exceeds(*reversed(self.by_weight[weight])) if self.by_weight else None

    def cause(self) -> str:
        if self.is_cheaper() is not False:
            return ""
        least = min(self.by_weight)
        holds = f"cheaper at {least:g}" if self.is_cheaper(least) else "never cheaper"
        return f"at our fitted weight of privacy, `w_P` = {PRINTED.w_P:g}, even the optimal policy is no cheaper than RLO; going down by tens, it is {holds}"

    def points(self) -> Points:
        costs = [own[0] for own, _ in self.by_weight.values()]
        return [("cost; trained in that system", "optimum", (self.x, cost)) for cost in costs[:1]]

    def rows(self, unit: str) -> list[Comparison]:
        return [
            Comparison(
                f"cost of the optimal policy against RLO after {PAPER_SLOTS:,} slots, {self.x} {unit}, `w_P` = {weight:g}",
                "not tried",
                f"{own[0]:.1f} against {spread(rival, ('.1f', '.1f')).text}",
            )
            for weight, (own, rival) in self.by_weight.items()
        ]


def _judge_costs(trial: Trial, results: Results, optimum: _Optimum, measure: str, unit: str) -> tuple[Assessment, str]:
    """Return the verdict on "DRLO costs least at every point", and sentences that explain it."""
    perfect = {(_LIKELIEST, optimum.x, "RLO"): optimum.is_cheaper()}
    cost = partial(_values, results, measure=measure)
    findings: dict[str, dict[str, Finding]] = {}
    for reading in (_LIKELIEST, _THERE, *READINGS):
        xs = {x for other, x, _ in results if other == reading}
        name, slots = (
            (f"{reading.name}, trained on one task", trial.slots)
            if reading in READINGS
            else (reading.name, trial.system_slots)
        )
        findings[name] = {
            f"it costs less than {rival}": all_of(
                unless_short(
                    exceeds(cost(reading, x, rival), cost(reading, x, "DRLO")),
                    slots,
                    PAPER_SLOTS,
                    perfect=perfect.get((reading, x, rival)),
                )
                for x in xs
            )
            for rival in _SCHEMES[1:]
        }
    sentences = [
        (
            f"Both learners train in the system in which they are judged, with the paper's reward, for {trial.system_slots:,} "
            f"slots; the paper has {PAPER_SLOTS:,}."
        )
    ]
    for x in sorted({x for reading, x, _ in results if reading == _LIKELIEST}):
        margins = (
            f"{lead(cost(_LIKELIEST, x, 'DRLO'), cost(_LIKELIEST, x, rival)).text} % against {rival}"
            for rival in _SCHEMES[1:]
        )
        sentences.append(f"With {x} {unit}, DRLO costs {listed(margins)}.")
    sentences.append(
        "That reward includes privacy, so a better learner need not be cheaper. A full run shows where perfect "
        "learning would lead: to the optimal policy for that reward, which also sees both tasks and the server's load. "
        "Under other readings the learners train in the "
        "largest system for cost only, or on a single task, where they never meet a queue."
    )
    cause = optimum.cause()
    resting = ["it costs less than RLO"] if cause else []
    cost_only = [name for name in findings if name.startswith(COST_ONLY.name)]
    return assess(findings, cause=cause, resting=resting, without_constant=cost_only), " ".join(sentences)


_PAPER_SAVINGS = {0.5: {}, 0.8: {"RLO": "-18.7 %", "EO": "-57 %", "NO": "-65 %"}}
"""DRLO's cost against that of the other schemes with 12 tasks, as the paper's text gives it, by beta."""


def _tasks_figure(beta: float, setting: Setting, note: Note) -> Reproduction:
    """Fig. 5 or 6: energy, latency and cost against the number of tasks."""
    trial = Trial(setting, note, fresh=5)
    counts = (2, 12) if setting.quick else (2, 4, 6, 8, 10, 12)
    results = _measure(trial, beta, {count: (1, count) for count in counts})
    cost = partial(_values, results, measure="cost")
    optimum = _Optimum.measure(trial, beta, x=2, miners=1, measure="cost")
    verdict, findings = _judge_costs(trial, results, optimum, "cost", "tasks")
    printed = [
        Comparison(
            f"cost of DRLO against {name} with 12 tasks, {reading.name}",
            _PAPER_SAVINGS[beta].get(name, "lower"),
            f"{lead(cost(reading, 12, 'DRLO'), cost(reading, 12, name)).text} %",
        )
        for reading, name in product((_LIKELIEST, _THERE, *READINGS), _SCHEMES[1:])
    ]
    growth = {name: cost(COST_ONLY, 12, name)[0] / cost(COST_ONLY, 2, name)[0] for name in ("EO", "NO")}
    if beta == 0.5:
        printed += [
            Comparison(f"cost of {name} with 12 tasks, over that with 2", paper, f"{growth[name]:.1f}")
            for name, paper in (("EO", "2"), ("NO", "2.25"))
        ]
    return Reproduction(
        title=f"Energy, latency and cost by the number of tasks, beta {beta:g}",
        claim=f"For one miner with 2 to 12 tasks, DRLO has the lowest cost at beta {beta:g}.",
        **verdict,
        how=f"{trial.describe(in_system=True)} All policies decide task by task, in the same {trial.runs[0]} simulated runs.",
        columns=("reading", "tasks", "algorithm", "seed", *Costs._fields),
        rows=_rows(results, trial.seeds),
        paragraph=(
            "The learners DRLO and RLO are compared with sending every task to the server (EO) and sending none (NO). "
            "The cost is the weighted sum of the tasks' energies and latencies. "
            f"{findings} From 2 to 12 tasks, the "
            f"cost of EO grows {growth['EO']:.0f} times, because tasks also wait for each other."
            + (" We could not reproduce the paper's growth, which is only twofold." if beta == 0.5 else "")
        ),
        figure=plot_lines(
            _points(results, {"energy_mj": "energy, mJ", "latency_ms": "latency, ms", "cost": "cost"})
            + optimum.points(),
            "tasks of the miner",
            "",
        ),
        printed=printed + optimum.rows("tasks"),
    )


fig5 = partial(_tasks_figure, 0.5)
fig6 = partial(_tasks_figure, 0.8)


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


def _miners_table(beta: float, setting: Setting, note: Note) -> Reproduction:
    """Table II or III: power, latency and cost for five and for ten miners."""
    trial = Trial(setting, note, fresh=5)
    results = _measure(trial, beta, {miners: (miners, 2) for miners in (5, 10)})
    optimum = _Optimum.measure(trial, beta, x=5, miners=5, measure="table_cost")
    verdict, findings = _judge_costs(trial, results, optimum, "table_cost", "miners")
    measures = {"power_W": "power, W", "latency_ms": "latency, ms", "table_cost": "cost"}
    printed = []
    for name, (_, paper) in PAPER_TABLES[beta].items():
        power, latency, cost = (spread(_values(results, _LIKELIEST, 10, name, m)).mean for m in measures)
        ours = f"{power:.1f} W, {latency:.1f} ms, {cost:.1f}"
        printed.append(Comparison(f"{name} with 10 miners: power, latency, cost", paper, ours))
    for reading in (_LIKELIEST, _THERE, *READINGS):
        deep, table = (_values(results, reading, 10, name, "table_cost") for name in ("DRLO", "RLO"))
        difference = lead(deep, table)
        what = f"cost of DRLO against RLO with 10 miners, {reading.name}"
        printed.append(Comparison(what, "-13 %" if beta == 0.5 else "-11 %", f"{difference.text} %"))
    return Reproduction(
        title=f"Power, latency and cost of several miners, beta {beta:g}",
        claim=f"For 5 and for 10 miners, DRLO has the lowest cost at beta {beta:g}.",
        **verdict,
        how=f"{trial.describe(in_system=True)} Each miner has two tasks, and all policies "
        f"meet the same {trial.runs[0]} simulated runs. Power is the energy of all miners in a slot, divided by 47.5 ms.",
        columns=("reading", "miners", "algorithm", "seed", *Costs._fields),
        rows=_rows(results, trial.seeds),
        paragraph=(
            "Several miners share one server, so the tasks that they send wait for each other. The cost weights power "
            f"and latency as the paper's table does. {findings} The powers and latencies in the table below are from "
            "the most likely reading. Their size depends on radio rates that the paper does not give, so compare the order "
            "of the schemes. In the paper, EO and NO change with beta. They cannot here, because neither looks at it."
        ),
        figure=plot_lines(_points(results, measures) + optimum.points(), "miners", ""),
        printed=printed + optimum.rows("miners"),
    )


table2 = partial(_miners_table, 0.5)
table3 = partial(_miners_table, 0.8)

_PAPER_LEADS = {10.0: "+5.2 %", 100.0: "+5.5 %"}
"""DRLO's privacy against that of RL-privacy in the paper, by the mean size of new data in kb."""
_EMPTY_BUFFER = "at 10 kb they tie, and no buffer fills unless our fitted limit `C` is below 15 kb, where we have 100"


def fig7(setting: Setting, note: Note) -> Reproduction:
    """Fig. 7: privacy against the size of new data, for DRLO and RL-privacy."""
    names = ("DRLO", "RL-privacy")
    rows: Rows = []
    points: Points = []
    printed = []
    rises, wins, ties = [], [], []
    margins = {}
    findings: dict[str, dict[str, Finding]] = {}
    for reading, trial in ((PRINTED, Trial(setting, note, fresh=5)), (BY_TEXT, Trial(setting, note))):
        privacy = {}
        for kb, name in product(_PAPER_LEADS, names):
            averages = [run.averages for run in trial.learn(name, Task(reading, 0.5, kb))]
            rows += [
                (reading.name, kb, name, seed, a.privacy, a.cost, a.reward)
                for seed, a in zip(trial.seeds, averages, strict=True)
            ]
            privacy[kb, name] = [a.privacy for a in averages]
            mean = spread(privacy[kb, name])
            points.append((reading.name, name, (kb, mean.mean, mean.half)))
        rises += [is_ahead(privacy[b, name], privacy[a, name]) for a, b in pairwise(_PAPER_LEADS) for name in names]
        more = []
        for kb in _PAPER_LEADS:
            most, rival = Task(reading, 0.5, kb).most_privacy(), privacy[kb, "RL-privacy"]
            points.append((reading.name, "highest possible", (kb, most)))
            printed.append(
                Comparison(f"highest possible privacy at {kb:g} kb, {reading.name}", "not given", f"{most:.3f}")
            )
            perfect = exceeds([most] * len(rival), rival)
            more.append(unless_short(exceeds(privacy[kb, "DRLO"], rival), trial.slots, PAPER_SLOTS, perfect=perfect))
        findings[reading.name] = {
            "privacy rises": all_of(exceeds(privacy[100.0, name], privacy[10.0, name]) for name in names),
            "DRLO keeps more of it": all_of(more),
        }
        for kb, paper in _PAPER_LEADS.items():
            deep, table = (privacy[kb, name] for name in names)
            wins.append(is_ahead(deep, table))
            margins[reading, kb] = f"{lead(deep, table).text} %"
            if max(*deep, *table) - min(*deep, *table) < 1e-9:
                ties.append(f"{deep[0]:.3f} at {kb:g} kb")
            what = f"privacy of DRLO against RL-privacy at {kb:g} kb, {reading.name}"
            printed.append(Comparison(what, paper, margins[reading, kb]))
    tied = f" In {len(ties)} of the cases the two tie exactly, with {listed(dict.fromkeys(ties))}." if ties else ""
    return Reproduction(
        title="Privacy by the size of new data",
        claim="Privacy rises with the amount of data, and DRLO keeps more of it than earlier schemes.",
        **assess(findings, cause=_EMPTY_BUFFER if ties else "", resting=["DRLO keeps more of it"] if ties else []),
        how=f"{trial.describe()} New data vary from half to one and a half times their mean. Policies are evaluated "
        "exactly, at the two sizes for which the paper gives numbers. At 100 kb, DRLO is that of figure 4.",
        columns=("reading", "kb", "algorithm", "seed", "privacy", "cost", "reward"),
        rows=rows,
        paragraph=(
            "RL-privacy is an earlier scheme that learns a table. We compare it with DRLO at two sizes of data, and "
            f"under equation 8 with and without our correction. From 10 to 100 kb, privacy rises on {sum(rises)} of the {len(rises)} "
            f"curves. DRLO keeps clearly more privacy in {sum(wins)} of the {len(wins)} cases.{tied} At 100 kb, its margin is "
            f"{margins[BY_TEXT, 100.0]} with our correction and {margins[PRINTED, 100.0]} without, where the paper has "
            f"{_PAPER_LEADS[100.0]}. "
            "Both learners maximise privacy minus cost, so the "
            "better learner need not be the more private one. We leave out the paper's third scheme, CMDP. It keeps "
            "whatever minimum of privacy it is given, and the paper does not say which."
        ),
        figure=plot_lines(points, "mean size of new data, kb", "average privacy"),
        printed=printed,
    )
