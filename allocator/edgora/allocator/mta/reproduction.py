"""Reproduces the figures of the paper on multi-task allocation, MTA (reproductions.md).

The paper prints curves without numbers. The values quoted as the paper's come from the authors' notebook and are only a
rough guide. Every plan is audited and evaluated by its settled utility, the total earnings of all servers from the
tasks that fit. The paper plots the reward sum, the total of the plan's Q-learning rewards, so the data have that too. A
size sweep cuts all its instances from the largest one (mta.md 2). mta.md 5 says which methods are compared, and why.
"""

import statistics
from collections.abc import Callable, Mapping, Sequence
from itertools import product
from typing import Any, NamedTuple

from edgora.allocator import solve
from edgora.allocator.formats.arrays import Settings
from edgora.allocator.mta import Instance, draw, nested
from edgora.allocator.reproduce.item import Comparison, Note, Points, Reproduction, Rows, Setting, plot_lines, spread
from edgora.allocator.reproduce.verdict import Finding, all_of, assess, exceeds, is_ahead, lead, listed, unless_short

TRAINED_ITEMS = ("fig2", "fig3", "fig4")
_PAPER_EPISODES = 500
_SEED_COUNT = 24
_PARAMETERS: Mapping[str, Settings] = {
    "authors' program": {"rate": 0.9, "discount": 0.01},
    "Table I": {},
    "Algorithm 3": {"epsilon": 0.1},
}
"""The learner's parameters. The most likely are first: those of the program that drew the paper's figures."""

Method = tuple[str, Settings]
"""A solver and its options."""

_CHECKED, _UNCHECKED = "capacity checked", "capacity not checked"
_UNTRAINED = "untrained, with the same help"
"""It has a learner's episodes, random choices and check of capacity. The paper lacks it, so it enters no verdict."""
_METHODS: Mapping[str, Mapping[str, Method]] = {
    _CHECKED: {
        **{f"Q-learning, {name}": ("qlearning", options) for name, options in _PARAMETERS.items()},
        "greedy": ("greedy", {}),
        "random": ("random", {}),
        "random, best of 500": ("qlearning", {"epsilon": 0.0}),  # a learner that never exploits
        _UNTRAINED: ("greedy-noisy", {}),
        # The budget takes about 0.1 s at 20 x 50 and, unlike a time limit, is reproducible.
        "priced": ("priced", {"rounds": 20_000}),
    },
    _UNCHECKED: {
        **{f"Q-learning, {name}": ("qlearning-paper", options) for name, options in _PARAMETERS.items()},
        "greedy": ("greedy-naive", {}),
        "random": ("random-naive", {}),
        "random, best of 500": ("qlearning-paper", {"epsilon": 0.0}),
    },
}
"""The methods by reading. Unchecked, the learners have only the partial check of the paper's Algorithm 2."""
_BASELINES = {"greedy": "+4 to +8 %", "random": "+38 to +49 %", "random, best of 500": "not tried"}
"""The learner's margin over each baseline in the authors' notebook. The last has as many samples as a learner."""


class Panel(NamedTuple):
    """The results of all methods over one swept parameter."""

    label: str
    """The label of the x axis."""
    points: Sequence[float]
    solutions: Mapping[tuple[str, str, float], Sequence[Any]]
    """The solution of each seed, by reading, method and point."""

    def utilities(self, reading: str, method: str, point: float) -> list[float]:
        """Return each seed's settled utility. A plan that exceeds a capacity counts only the tasks that fit."""
        return [s.settlement if s.objective is None else s.objective for s in self.solutions[reading, method, point]]

    def growth(self, method: str) -> float:
        """Return the mean utility at the last point over that at the first, with capacity checked."""
        first, *_, last = (statistics.fmean(self.utilities(_CHECKED, method, x)) for x in self.points)
        return last / first


def fig2(setting: Setting, note: Note) -> Reproduction:
    """Total reward over the number of servers (a), and of tasks (b)."""
    seeds = setting.fresh_seeds(40)
    episodes = setting.steps(_PAPER_EPISODES, full=500, quick=60)
    methods = _with_episodes(episodes)
    servers = (10, 20) if setting.quick else (5, 10, 20, 40, 60)
    tasks = (50, 100) if setting.quick else (50, 75, 100, 200)
    largest_n = [draw(seed, {"n": servers[-1], "m": 50}) for seed in seeds]
    largest_m = [draw(seed, {"n": 20, "m": tasks[-1]}) for seed in seeds]
    a = _sweep("servers", servers, lambda n: [nested(inst, int(n), 50) for inst in largest_n], methods, note)
    b = _sweep("tasks", tasks, lambda m: [nested(inst, 20, int(m)) for inst in largest_m], methods, note)
    sizes = [(panel, x) for panel in (a, b) for x in panel.points]
    clear: dict[tuple[str, str], dict[str, int]] = {}  # the points at which the learner is ahead of each baseline
    higher: dict[tuple[str, str], dict[str, int]] = {}  # and those at which its mean is higher
    findings: dict[str, dict[str, Finding]] = {}
    wins: dict[tuple[tuple[str, str], str], Finding] = {}
    margins = {}
    printed = []
    for reading, parameters in product(_METHODS, _PARAMETERS):
        case, learner = (reading, parameters), f"Q-learning, {parameters}"
        clear[case], higher[case] = {}, {}
        for name, paper in _BASELINES.items():
            pairs = [(panel.utilities(reading, learner, x), panel.utilities(reading, name, x)) for panel, x in sizes]
            clear[case][name] = sum(is_ahead(*pair) for pair in pairs)
            wins[case, name] = unless_short(all_of(exceeds(*pair) for pair in pairs), episodes, _PAPER_EPISODES)
            higher[case][name] = sum(sum(own) > sum(other) for own, other in pairs)
            margins[case, name] = f"{lead(b.utilities(reading, learner, 50), b.utilities(reading, name, 50)).text} %"
            printed.append(Comparison(f"{learner}, against {name}; {reading}", paper, margins[case, name]))
        findings[f"{parameters}, {reading}"] = {
            f"it beats {name} at every size": wins[case, name] for name in ("greedy", "random")
        }
    count = len(sizes)
    within_c4 = [
        is_ahead(*(panel.utilities(_CHECKED, name, x) for name in ("Q-learning, authors' program", "greedy")))
        for panel, x in sizes
        if panel is b or x <= 50
    ]
    program, table = (_CHECKED, "authors' program"), (_CHECKED, "Table I")
    explorer = (_CHECKED, "Algorithm 3")
    if wins[program, "greedy"] is None and not (setting.quick or setting.seed_count or setting.length):
        rivals = "Q-learning, authors' program", "greedy"
        for panel, x in sizes:
            if exceeds(*(panel.utilities(_CHECKED, name, x) for name in rivals)) is None:
                first, second = _retry(rivals, {"n" if panel is a else "m": x}, seeds.stop)
                what = f"{rivals[0]}, against greedy; {x} {panel.label}, {len(first)} further instances"
                printed.append(Comparison(what, _BASELINES["greedy"], f"{lead(first, second, '.2f').text} %"))
    findings["the best of 500 random plans"] = {"it beats random at every size": wins[program, "random, best of 500"]}
    own = b.utilities(_CHECKED, "Q-learning, authors' program", 50)
    short = -lead(own, b.utilities(_CHECKED, "priced", 50)).mean
    untrained = b.utilities(_CHECKED, _UNTRAINED, 50)
    untrained_gain = f"{lead(untrained, b.utilities(_CHECKED, 'greedy', 50)).text} %"
    learning_gain = f"{lead(own, untrained).text} %"
    printed[:0] = [
        Comparison(f"Q-learning, authors' program, against {_UNTRAINED}; {_CHECKED}", "not tried", learning_gain),
        Comparison(f"{_UNTRAINED}, against greedy; {_CHECKED}", "not tried", untrained_gain),
    ]
    twins = [
        [panel.utilities(_CHECKED, name, x) for name in ("Q-learning, authors' program", _UNTRAINED)]
        for panel, x in sizes
    ]
    unchecked = max(
        min(clear[_UNCHECKED, parameters][name] for name in ("greedy", "random")) for parameters in _PARAMETERS
    )
    return _report(
        (a, b),
        title="Total reward by the number of servers and of tasks",
        claim="Q-learning always earns more than greedy and random allocation.",
        **assess(findings),
        how=f"All methods solve the same {len(seeds)} random instances at each point, with 50 tasks or with 20 servers. "
        f"A learner runs {episodes} episodes. The table is for 20 servers and 50 tasks. The paper's margins are those of the "
        "authors' notebook.",
        paragraph=(
            "Each method assigns tasks to servers, and is valued by what the servers earn from the tasks that fit. The "
            "paper's Table I, its Algorithm 3 and the authors' program give the learner different parameters, so we try all. With the "
            "program's, and if every method checks the servers' capacity, Q-learning earns "
            f"{margins[program, 'greedy']} against greedy and {margins[program, 'random']} against the paper's single "
            f"random plan, with 20 servers and 50 tasks. Of the {count} points, its mean is above greedy's at "
            f"{higher[program]['greedy']}, clearly at {clear[program]['greedy']}, and above the random plan's at "
            f"{higher[program]['random']}, clearly at {clear[program]['random']}. "
            f"{len(within_c4)} points meet the paper's constraint C4 of no more servers than tasks, and it is clearly "
            f"ahead of greedy at {sum(within_c4)} of them. An untrained rule with the same help, `greedy-noisy`, "
            f"makes {episodes} greedy passes with one choice in ten at random, and keeps the best. It earns "
            f"{untrained_gain} against greedy, and the learner {learning_gain} against it. The learner is clearly ahead "
            f"of it at {sum(is_ahead(*pair) for pair in twins)} points, and clearly behind at "
            f"{sum(is_ahead(*pair[::-1]) for pair in twins)}. With equal samples, random allocation "
            "keeps the best of 500 plans as the learner does, and the learner is clearly ahead of it at "
            f"{clear[program]['random, best of 500']} points. With Table I it is clearly ahead of greedy at "
            f"{clear[table]['greedy']} points, and of the random plan at {clear[table]['random']}. With Algorithm 3's epsilon "
            f"it earns {margins[explorer, 'greedy']} against greedy, and {margins[explorer, 'random, best of 500']} against "
            "the best of 500 random plans. If the methods check "
            "capacity only as far as the paper describes, no learner is clearly ahead of both at more than "
            f"{unchecked} points. With 20 servers and 50 tasks, the "
            f"learner with the program's parameters earns {short:.0f} % less than our solver `priced`. The paper's curves "
            "are flat, while ours rise with servers and tasks. The authors' program slices its input repeatedly, so "
            "every point uses the same problem size."
        ),
        printed=printed,
    )


def _retry(methods: Sequence[str], size: Settings, first_seed: int) -> list[list[float]]:
    """Return each method's utilities on 400 further instances. They were not fixed in advance, so they decide no verdict."""
    instances = [draw(first_seed + k, size) for k in range(400)]
    return [[solution.objective for solution in _solve_all(_METHODS[_CHECKED][name], instances)] for name in methods]


def fig3(setting: Setting, note: Note) -> Reproduction:
    """Total reward over prices (a), and over data sizes (b), raised by 0..100 %."""
    seeds = setting.seeds(_SEED_COUNT)
    scales = (1.0, 2.0) if setting.quick else (1.0, 1.5, 2.0)
    checked = _with_episodes(setting.steps(_PAPER_EPISODES, full=500, quick=60))[_CHECKED]
    methods = {_CHECKED: {name: method for name, method in checked.items() if name not in {*_BASELINES, _UNTRAINED}}}
    a = _sweep("factor on prices", scales, lambda x: [draw(s, {"price_scale": x}) for s in seeds], methods, note)
    b = _sweep("factor on data sizes", scales, lambda x: [draw(s, {"size_scale": x}) for s in seeds], methods, note)
    learners = [f"Q-learning, {parameters}" for parameters in _PARAMETERS]
    rises = {
        parameters: {
            f"it rises with the {panel.label}": exceeds(
                panel.utilities(_CHECKED, name, 2.0), panel.utilities(_CHECKED, name, 1.0)
            )
            for panel in (a, b)
        }
        for parameters, name in zip(_PARAMETERS, learners, strict=True)
    }
    return _report(
        (a, b),
        title="Total reward by prices and by data sizes",
        claim="Higher prices and larger tasks both raise the total reward.",
        **assess(rises),
        how=f"Every point scales the same {len(seeds)} random instances of 20 servers and 50 tasks. The paper's factors "
        "are those of the authors' notebook.",
        paragraph=(
            f"At twice the prices, our solver's plan earns {a.growth('priced'):.2f} times as much, because payments are "
            f"proportional to the price and energy costs little. At twice the data it earns {b.growth('priced'):.2f} "
            "times as much, because larger tasks fill the servers and miss deadlines sooner. The paper's second curve "
            "nearly doubles. The authors' program scales the list of prices for that curve too, and uses it as the sizes."
        ),
        printed=[
            Comparison(f"{name}: growth at twice the {what}", "1.9", f"{panel.growth(name):.2f}")
            for what, panel in (("prices", a), ("data", b))
            for name in learners
        ],
    )


_SWEEPS: Mapping[str, tuple[str, Settings]] = {
    "learning rate": ("rate", {}),
    "discount": ("discount", {}),
    "discount, at a learning rate of 0.9": ("discount", {"rate": 0.9}),
    "chance to exploit": ("epsilon", {}),
    "learning rate, with Algorithm 3's epsilon": ("rate", {"epsilon": 0.1}),
    "discount, with Algorithm 3's epsilon": ("discount", {"epsilon": 0.1}),
}
"""The panels of fig4: the swept option, and those that differ from the paper's Table I."""
_JUDGED = ("learning rate", "discount")
"""Those of the most likely reading."""


def fig4(setting: Setting, note: Note) -> Reproduction:
    """Total reward of each episode, over learning rates, discounts and exploit probabilities."""
    seeds = setting.fresh_seeds(1_200)  # so many that the interval of the discount's gain is as narrow as a tie
    episodes = setting.steps(_PAPER_EPISODES, full=500, quick=60)
    instances = [draw(seed, {"n": 20, "m": 20}) for seed in seeds]
    few = len(setting.seeds(100))
    values = (0.1, 0.5, 0.9)
    rows: Rows = []
    late: dict[tuple[str, float], list[float]] = {}  # each seed's mean reward sum over the last fifth of the episodes
    whole: dict[tuple[str, float], list[float]] = {}  # and over all, which rewards getting there sooner
    for (panel, (key, others)), value in product(_SWEEPS.items(), values):
        note(f"mta.fig4: {panel} {value:g}")
        solutions = _solve_all(
            ("qlearning-paper", {**others, key: value, "episodes": episodes}),
            instances if panel in _JUDGED else instances[:few],
        )
        curves = [solution.info["curve"] for solution in solutions]
        late[panel, value] = [statistics.fmean(curve[-episodes // 5 :]) for curve in curves]
        whole[panel, value] = [statistics.fmean(curve) for curve in curves]
        for k in range(0, episodes, 5):
            mean = spread([curve[k] for curve in curves])
            rows.append((panel, value, k + 1, mean.mean, mean.half))
    helps = {
        panel: unless_short(
            all_of(exceeds(by[panel, 0.9], by[panel, 0.1]) for by in (late, whole)), episodes, _PAPER_EPISODES
        )
        for panel in _SWEEPS
    }
    overall = {panel: lead(whole[panel, 0.9], whole[panel, 0.1]) for panel in _SWEEPS}
    gains = {panel: lead(late[panel, 0.9], late[panel, 0.1]) for panel in _SWEEPS}
    rate, discount, fast_discount, exploit, *_ = (f"{gain.mean:+.1f} %" for gain in gains.values())
    said = (
        "a small one converges poorly",
        "larger is better",
        "larger is better",
        "not shown",
        "a small one converges poorly",
        "larger is better",
    )
    by_rate, by_discount = "a larger learning rate helps", "a larger discount helps"
    return Reproduction(
        title="How the learner's parameters affect its convergence",
        claim="Q-learning converges better with a larger learning rate, and with a larger discount factor.",
        **assess(
            {
                "Table I, with the parameters that the figure names": {
                    by_rate: helps["learning rate"],
                    by_discount: helps["discount"],
                },
                "a learning rate of 0.9": {by_discount: helps["discount, at a learning rate of 0.9"]},
                "Algorithm 3": {
                    by_rate: helps["learning rate, with Algorithm 3's epsilon"],
                    by_discount: helps["discount, with Algorithm 3's epsilon"],
                },
            }
        ),
        how=f"The paper's learner runs {episodes} episodes on the same {len(seeds):,} random instances of 20 servers and 20 "
        f"tasks, the size in the authors' notebook. The last four panels have {few} of them. The plots show every fifth episode, without smoothing.",
        columns=("parameter", "value", "episode", "mean", "interval"),
        rows=rows,
        paragraph=(
            "We raise one parameter from 0.1 to 0.9, and compare the reward in the last fifth of the episodes. It "
            f"changes by {rate} for the learning rate. For the discount it changes by {discount} at the paper's learning "
            f"rate of 0.01, and by {fast_discount} at a rate of 0.9. For the chance to exploit, that is to take the best "
            f"known action, it changes by {exploit}. The paper also speaks of the speed of convergence. We do not count "
            "episodes until convergence, but take the mean reward over all episodes, which is higher for a learner that "
            f"gets there sooner. In the order of the panels, it changes by {listed(f'{gain.mean:+.1f}' for gain in overall.values())} %. "
            "The authors' program passes these three parameters in the wrong "
            "order, so the curves that the paper labels with the discount vary the chance to exploit."
        ),
        figure=plot_lines(
            ((str(panel), f"{value}", (k, mean)) for panel, value, k, mean, _ in rows), "episode", "reward"
        ),
        printed=[
            Comparison(
                f"{panel}: 0.9 against 0.1",
                paper,
                f"{gain.text} % at the end, {overall[panel].text} % over all episodes",
            )
            for (panel, gain), paper in zip(gains.items(), said, strict=True)
        ],
    )


# ---- sweeps ----------------------------------------------------------------------------------------------------------


def _with_episodes(episodes: int) -> dict[str, dict[str, Method]]:
    """Return the methods by reading, with learners and their untrained rival running so many episodes."""
    return {
        reading: {
            name: (
                solver,
                {**options, "episodes": episodes} if name.startswith(("Q-learning", _UNTRAINED)) else options,
            )
            for name, (solver, options) in by_name.items()
        }
        for reading, by_name in _METHODS.items()
    }


def _sweep(
    label: str,
    points: Sequence[float],
    instances_at: Callable[[float], Sequence[Instance]],
    methods: Mapping[str, Mapping[str, Method]],
    note: Note,
) -> Panel:
    """Run every method on `instances_at(point)` for each point."""
    solutions: dict[tuple[str, str, float], Sequence[Any]] = {}
    for point in points:
        note(f"mta: {label} {point:g}")
        instances = instances_at(point)
        for reading, by_name in methods.items():
            solutions |= {(reading, name, point): _solve_all(method, instances) for name, method in by_name.items()}
    return Panel(label, points, solutions)


def _solve_all(method: Method, instances: Sequence[Instance]) -> list[Any]:
    """Solve each instance, with its index as the solver's seed."""
    solver, settings = method
    return [solve("mta", solver, inst, seed=seed, settings=settings) for seed, inst in enumerate(instances)]


def _report(panels: Sequence[Panel], **fields: Any) -> Reproduction:
    """Build the `Reproduction` of these sweeps from its other fields."""
    rows: Rows = []
    points: Points = []
    for panel in panels:
        for (reading, method, x), solutions in panel.solutions.items():
            utility = spread(panel.utilities(reading, method, x))
            rewards = spread([solution.reward_sum for solution in solutions])
            rows.append((panel.label, x, reading, method, utility.mean, utility.half, rewards.mean, rewards.half))
            points.append((f"by {panel.label}, {reading}", method, (x, utility.mean, utility.half)))
    columns = ("panel", "x", "reading", "method", "utility", "utility_interval", "reward_sum", "reward_sum_interval")
    return Reproduction(columns=columns, rows=rows, figure=plot_lines(points, "", "earnings of all servers"), **fields)
