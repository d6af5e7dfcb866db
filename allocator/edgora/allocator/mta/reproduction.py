"""Reproduces the figures of the paper on multi-task allocation, MTA (reproductions.md).

The paper prints curves without numbers. The values quoted as the paper's come from the authors' notebook and are only a
rough guide. Every plan is audited and evaluated by its settled utility, the total earnings of all servers. The paper
plots the reward sum, the total of the plan's Q-learning rewards, so that is shown too. A size sweep cuts all its
instances from the largest one (mta.md 2). All methods get the same instances. "Printed" means as in the paper.

Sizes are n servers x m tasks, and K is the number of Q-learning episodes. In the reports, C1 is the capacity
constraint, D_j is a task's data size, theta_i is a server's cycles per unit of data, and R3 to R10 name defects of the
authors' program (mta.md 5).
"""

import statistics
from collections.abc import Sequence
from typing import Any, NamedTuple

from edgora.allocator import solve
from edgora.allocator.formats.arrays import Settings
from edgora.allocator.mta import Instance, draw, nested
from edgora.allocator.reproduce.item import Cell, Comparison, Note, Reproduction, Setting, Spread, plot_lines, spread

__all__ = ["fig2", "fig3", "fig4"]

_SEED_COUNT = 24
_PRICED_ROUNDS = 20_000
"""Iteration budget of `priced`, our near-optimal solver, which also proves an upper bound.

The budget takes about 0.1 s at 20 x 50 and, unlike a time limit, is reproducible.
"""
_METHODS = (
    "random-naive",
    "random",
    "greedy-naive",
    "greedy",
    "greedy-global",
    "qlearning-paper",
    "qlearning",
    "priced",
)


class Panel(NamedTuple):
    """One panel of a figure: the results of all methods over one swept parameter."""

    name: str
    label: str
    """The label of the x axis."""
    points: Sequence[float]
    curves: dict[tuple[str, str], list[Spread]]
    """(method, "settled utility" or "reward sum") -> means over seeds, one for each point.

    The extra method "bound" holds the upper bound that `priced` proves.
    """

    def means(self, method: str, measure: str = "settled utility") -> list[Spread]:
        return self.curves[method, measure]

    def count_above(self, first: tuple[str, str], second: tuple[str, str]) -> int:
        """Count the points at which the mean of curve `first` is above that of curve `second`."""
        return sum(a.mean > b.mean for a, b in zip(self.curves[first], self.curves[second], strict=True))


def fig2(setting: Setting, note: Note) -> Reproduction:
    """Total reward over the number of servers (a), and of tasks (b)."""
    seeds = setting.seeds(_SEED_COUNT)
    servers = (10, 30) if setting.quick else (5, 10, 20, 30, 40, 50, 60)
    tasks = (50, 100) if setting.quick else (50, 60, 70, 80, 90, 100, 200, 500)
    largest_n = [draw(seed, {"n": servers[-1], "m": 50}) for seed in seeds]
    largest_m = [draw(seed, {"n": 20, "m": tasks[-1]}) for seed in seeds]
    a = _sweep("a", "servers n, m = 50", servers, lambda n: [nested(inst, n, 50) for inst in largest_n], note)
    b = _sweep("b", "tasks m, n = 20", tasks, lambda m: [nested(inst, 20, m) for inst in largest_m], note)
    best_a, best_b = _format_means(a.means("priced")), _format_means(b.means("priced"))
    printed = []
    for name, paper_a, paper_b, method in (
        ("learning", "~28,200, flat", "~35,400, flat", "qlearning-paper"),
        ("greedy", "~27,200, flat", "~32,800, flat", "greedy-naive"),
        ("random", "~20,500, jumpy", "~23,800, flat", "random-naive"),
    ):
        printed.append(Comparison(f"(a) {name}, reward sum", paper_a, _format_means(a.means(method, "reward sum"))))
        printed.append(Comparison(f"(b) {name}, reward sum", paper_b, _format_means(b.means(method, "reward sum"))))
    printed.append(Comparison("(a) optimum, settled utility (ours, within its bound)", "-", best_a))
    printed.append(Comparison("(b) optimum, settled utility (ours, within its bound)", "-", best_b))
    # `qlearning-paper` is the paper's learner, whose plans may exceed capacity. `qlearning` is our repair of it.
    repaired_wins = [
        panel.count_above(("qlearning", "settled utility"), ("greedy", "settled utility")) for panel in (a, b)
    ]
    printed_wins = [
        panel.count_above(("qlearning-paper", "reward sum"), ("greedy-naive", "reward sum")) for panel in (a, b)
    ]
    paragraph = (
        "The curves are not flat. With one nested draw for all points the utility of a good plan rises with the number "
        f"of servers and saturates ({best_a} at n = {_format_points(servers)}), and rises with the number of tasks "
        f"until the capacity is full ({best_b} at m = {_format_points(tasks)}). The paper's flat curves, for which it "
        "gives three explanations, come from a program that cuts arrays which are already cut (R5): all its points "
        "have the same size. Nor is learning > greedy > random a rule: with the printed parameters the repaired "
        f"learner is above feasible greedy at {repaired_wins[0]} of {len(servers)} points of (a) and "
        f"{repaired_wins[1]} of {len(tasks)} of (b), and the printed learner's reward sum is above naive greedy's at "
        f"{printed_wins[0]} and {printed_wins[1]}; naive greedy's plans in turn break C1 and settle for little. Totals "
        "near 35,000 at 20 servers are beyond what is feasible at m = 50: the program counts D_j where it should count "
        f"D_j theta_i (R3). `priced` is at most {_max_gap([a, b]):.2f} % below its own proven bound at every point."
    )
    how = f"nested instances; `priced` with {_PRICED_ROUNDS} rounds; K = 500; 95 % intervals"
    return _sweep_report(
        "Total reward over servers and over tasks", _setup_text(seeds, how), (a, b), paragraph, printed
    )


def fig3(setting: Setting, note: Note) -> Reproduction:
    """Total reward over prices (a), and over data sizes (b), raised by 0..100 %."""
    seeds = setting.seeds(_SEED_COUNT)
    scales = (1.0, 2.0) if setting.quick else tuple(1.0 + k / 10 for k in range(11))
    a = _sweep("a", "price scale", scales, lambda x: [draw(seed, {"price_scale": x}) for seed in seeds], note)
    b = _sweep("b", "data size scale", scales, lambda x: [draw(seed, {"size_scale": x}) for seed in seeds], note)
    price, size = a.means("priced"), b.means("priced")
    by_price = price[-1].mean / price[0].mean
    by_size = size[-1].mean / size[0].mean
    learned = [_format_ends(panel.means("qlearning-paper", "reward sum")) for panel in (a, b)]
    printed = [
        Comparison("(a) learning, first to last point", "17,900 to 33,400, noisy", learned[0]),
        Comparison("(b) learning, first to last point", "7,500 to 14,500", learned[1]),
        Comparison("(a) optimum, settled utility (ours)", "-", _format_ends(price)),
        Comparison("(b) optimum, settled utility (ours)", "-", _format_ends(size)),
    ]
    paragraph = (
        "That both curves rise holds. (a) is almost exactly linear, since payments are linear in the price and energy "
        f"is next to nothing: at twice the price the best plan is worth {by_price:.3f} times as much; the paper's "
        "noise comes from one episode per point on a fresh instance (R6, R9). (b) does not double: cycles grow with "
        f"the data, but capacity does not, and deadlines bite, so the curve is concave and ends at {by_size:.3f} times "
        "its start. The paper's (b) nearly doubles because its program scales the price list and stores it as size "
        f"(R6): it never varies D_j. `priced` is at most {_max_gap([a, b]):.2f} % below its own proven bound "
        "throughout."
    )
    how = f"20 x 50, one instance set for all points; `priced` with {_PRICED_ROUNDS} rounds; K = 500"
    return _sweep_report(
        "Total reward over prices and over data sizes", _setup_text(seeds, how), (a, b), paragraph, printed
    )


def fig4(setting: Setting, note: Note) -> Reproduction:
    """Total reward of each episode, over learning rates (a), discounts (b), and exploit probabilities (c)."""
    seeds = setting.seeds(_SEED_COUNT)
    episodes = 60 if setting.quick else 500
    sizes = {"20x20": {"n": 20, "m": 20}, "20x50": {"n": 20, "m": 50}}
    sweeps: dict[str, Sequence[float]] = {
        "rate": (0.01, 0.1, 0.5, 0.9),
        "discount": (0.1, 0.5, 0.9),
        "epsilon": (0.1, 0.5, 0.9),
    }
    rows: list[Sequence[Cell]] = []
    # By (size, parameter, value): the mean reward sum of the first episode, and of the last fifth of the episodes.
    early: dict[tuple[str, str, float], float] = {}
    late: dict[tuple[str, str, float], float] = {}
    for size, options in sizes.items():
        instances = [draw(seed, options) for seed in seeds]
        for key, values in sweeps.items():
            for value in values:
                note(f"fig4: {size}, {key} {value:g}")
                solutions = _solve_all("qlearning-paper", instances, {key: value, "episodes": episodes})
                curves = [solution.info["curve"] for solution in solutions]
                means = [spread(of_episode) for of_episode in zip(*curves, strict=True)]
                rows += [(size, key, value, k + 1, means[k].mean, means[k].half) for k in range(0, episodes, 5)]
                tail = means[-episodes // 5 :]
                early[size, key, value] = means[0].mean
                late[size, key, value] = statistics.fmean(m.mean for m in tail)

    def late_means(size: str, key: str) -> str:
        return ", ".join(f"{late[size, key, v]:,.0f} at {v:g}" for v in sweeps[key])

    printed = [
        Comparison(what, paper, f"20x20 late mean: {late_means('20x20', key)}")
        for what, paper, key in (
            ("(a) alpha = 0.1, 0.5, 0.9", "quick rise; 0.9 slower and lower", "rate"),
            ("(b) gamma = 0.1, 0.5, 0.9", "larger gamma is better", "discount"),
            ("(b) as its program swept it: epsilon", "larger is better", "epsilon"),
        )
    ]
    # Both at the learning rate that the paper prints.
    first = early["20x50", "rate", 0.01]
    last = late["20x50", "rate", 0.01]
    better = [f"{v:g}" for v in sweeps["rate"] if late["20x50", "rate", v] > 1.02 * last]
    paragraph = (
        f"Raw means over {len(instances)} seeds, not the polynomial fits of degree 20 and 10 that the paper draws "
        "(R10). The mean of the last fifth of the episodes at 20 x 50: by learning rate "
        f"{late_means('20x50', 'rate')}; by discount, with the printed rate 0.01, {late_means('20x50', 'discount')}; "
        f"by exploit probability {late_means('20x50', 'epsilon')}. At the printed rate of 0.01 the learner hardly "
        f"learns (first episode {first:,.0f}, late {last:,.0f}): rewards are positive and Q starts at 0, so the first "
        "action tried in a state wins every later argmax. Rates that end more than 2 % above it: "
        f"{', '.join(better) or 'none'}. In the paper's (a) the largest value is the worst: its program passes its "
        "arguments shifted by one (R4) and in truth sweeps the discount there. The discount itself matters little at "
        "that rate; what the paper's (b) shows is the effect of the exploit probability."
    )
    points = ((f"{size}, {key}", f"{key} {value}", (k, mean)) for size, key, value, k, mean, _ in rows)
    return Reproduction(
        title="Reward of each episode over the learner's parameters",
        how=_setup_text(
            seeds, f"mode `paper`, K = {episodes}, other parameters as printed; every fifth episode is shown"
        ),
        columns=("size", "parameter", "value", "episode", "mean", "interval"),
        rows=rows,
        paragraph=paragraph,
        figure=plot_lines(points, "episode", "reward sum of the episode, money"),
        printed=printed,
    )


# ---- sweeps ----------------------------------------------------------------------------------------------------------


def _sweep(name: str, label: str, points: Sequence[float], instances_at: Any, note: Note) -> Panel:
    """Run every method on `instances_at(point)` for each point."""
    panel = Panel(name, label, points, {})
    for point in points:
        instances = instances_at(point)
        for method in _METHODS:
            note(f"{label} {point:g}: {method}")
            settings = {"rounds": _PRICED_ROUNDS} if method == "priced" else {}
            solutions = _solve_all(method, instances, settings)
            metrics = {  # an infeasible plan has no objective, so only the tasks that fit count (`settlement`)
                (method, "settled utility"): [s.settlement if s.objective is None else s.objective for s in solutions],
                (method, "reward sum"): [s.reward_sum for s in solutions],
            }
            if method == "priced":
                metrics["bound", "settled utility"] = [s.bound for s in solutions]
            for key, values in metrics.items():
                panel.curves.setdefault(key, []).append(spread(values))
    return panel


def _solve_all(method: str, instances: Sequence[Instance], settings: Settings) -> list[Any]:
    """Solve each instance, with its index as the solver's seed."""
    return [solve("mta", method, inst, seed=seed, settings=settings) for seed, inst in enumerate(instances)]


def _sweep_report(
    title: str, how: str, panels: Sequence[Panel], paragraph: str, printed: Sequence[Comparison]
) -> Reproduction:
    """Build the report of a figure, with the settled utility and the paper's reward sum for each panel."""
    rows = [
        (panel.name, point, method, measure, mean.mean, mean.half)
        for panel in panels
        for (method, measure), means in panel.curves.items()
        for point, mean in zip(panel.points, means, strict=True)
    ]
    labels = {panel.name: panel.label for panel in panels}
    points = ((f"{measure} over {labels[name]}", method, (x, *mean)) for name, x, method, measure, *mean in rows)
    return Reproduction(
        title=title,
        how=how,
        columns=("panel", "x", "method", "measure", "mean", "interval"),
        rows=rows,
        paragraph=paragraph,
        figure=plot_lines(points, "", "money"),
        printed=printed,
    )


def _format_means(means: Sequence[Spread]) -> str:
    return ", ".join(f"{mean.mean:,.0f}" for mean in means)


def _format_ends(means: Sequence[Spread]) -> str:
    return f"{means[0].mean:,.0f} to {means[-1].mean:,.0f}"


def _format_points(points: Sequence[float]) -> str:
    return ", ".join(f"{point:g}" for point in points)


def _max_gap(panels: Sequence[Panel]) -> float:
    """Return the largest gap, over all points, between the mean value and the mean bound of `priced`, in percent."""
    return max(
        100.0 * (bound.mean - plan.mean) / bound.mean
        for panel in panels
        for plan, bound in zip(panel.means("priced"), panel.means("bound"), strict=True)
    )


def _setup_text(seeds: range, details: str) -> str:
    return f"Seeds {seeds[0]}..{seeds[-1]}, solver seed = instance seed; {details}."
