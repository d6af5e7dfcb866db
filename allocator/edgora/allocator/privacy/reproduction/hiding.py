"""What hiding the channel costs: each policy's reward and cost against an observer's success (privacy.md 6)."""

from edgora.allocator.privacy.evaluation import offload_probabilities
from edgora.allocator.privacy.exact import miner_tables
from edgora.allocator.privacy.model import draw
from edgora.allocator.privacy.observer import guessed_from_decision, guessed_from_history
from edgora.allocator.privacy.problem import solve_policy
from edgora.allocator.privacy.trained import load_shipped
from edgora.allocator.reproduce.item import Comparison, Note, Points, Reproduction, Rows, Setting, plot_lines
from edgora.allocator.reproduce.verdict import grade

_HIDDEN = 0.52
"""The most right guesses at which a channel counts as hidden."""


def observer(setting: Setting, note: Note) -> Reproduction:
    instance, frugal = draw(0), draw(0, {"w_P": 0.0})
    tables = miner_tables(instance)
    policies = {
        name: load_shipped(name, instance) or solve_policy(name, instance)
        for name in ("DRLO", "RLO", "inverse", "blind", "random")
    } | {"cheapest": solve_policy("RVI", frugal), "cheapest blind": solve_policy("blind", frugal)}
    chances = {name: offload_probabilities(policy, instance) for name, policy in policies.items()}
    for share in () if setting.quick else (0.25, 0.5, 0.75):
        chances[f"{100 * share:.0f} % DRLO, else blind"] = share * chances["DRLO"] + (1.0 - share) * chances["blind"]
    rows: Rows = []
    points: Points = []
    printed, guessed = [], {}
    for name, policy in chances.items():
        note(f"privacy.observer: {name}")
        means = tables.averages(tables.table(policy))
        once, guessed[name] = guessed_from_decision(tables, policy), guessed_from_history(tables, policy)
        rows.append((name, once, guessed[name], means.privacy, means.reward, means.cost))
        line = name if name in policies else "DRLO and blind, mixed"
        points += [(panel, line, (100 * guessed[name], getattr(means, panel))) for panel in ("reward", "cost")]
        ours = f"{100 * guessed[name]:.0f} %, {means.privacy:.2f}, {means.reward:.2f}, {means.cost:.1f}"
        printed.append(Comparison(f"{name}: guessed, privacy, reward, cost", "not tried", ours))
    figure = plot_lines(points, "slots in which the channel is guessed, %", "")
    for axis in figure.axes:  # single points are told apart by their names
        axis.get_legend().remove()
        axis.set_xlim(46, 108)
        for series in axis.containers:
            series[0].set(marker="o", color="#1565c0")
            axis.annotate(
                series.get_label(), series[0].get_xydata()[0], (5, -9), textcoords="offset points", fontsize=8
            )
    return Reproduction(
        title="What hiding the channel costs",
        claim="DRLO hides a miner's location, which its channel stands for, from a curious server.",
        verdict=grade(
            [[guessed["DRLO"] <= _HIDDEN]],
            f"an observer who knows the policy guesses the channel in {100 * guessed['DRLO']:.0f} % of the slots",
        ),
        how="The default instance, with the shipped weights. The observer sees the decisions and sizes of one simulated "
        "run. All other values are exact.",
        columns=("policy", "guessed", "guessed_from_history", "privacy", "reward", "cost"),
        rows=rows,
        paragraph="This test is ours; the paper has no such figure. Its equation 9 rewards sending over a bad channel. That "
        "misleads a server which expects the opposite, but hides nothing from one that knows the policy. Our policy `blind` "
        "ignores the channel, so a guess is a coin's toss. The two cheapest policies give privacy no weight.",
        figure=figure,
        printed=printed,
    )
