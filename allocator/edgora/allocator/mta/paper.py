"""The entry points through which the platform uses the mta paper."""

from edgora.allocator.papers import Demo, GrowthBenchmark, Paper

PAPER = Paper(
    problem="edgora.allocator.mta.problem:MTA",
    rounds="edgora.allocator.mta.problem:MTA",
    about="Assign tasks to servers within capacities and deadlines.",
    solvers=(
        "associated",
        "exact",
        "greedy",
        "greedy-global",
        "greedy-naive",
        "greedy-noisy",
        "priced",
        "qlearning",
        "qlearning-explore",
        "qlearning-paper",
        "random",
        "random-naive",
    ),
    compared=("qlearning", "priced"),
    live_solvers=("exact", "priced", "qlearning-explore", "qlearning", "greedy", "random"),
    baseline="greedy",
    demo=Demo(scenario="paper-mta", best="exact"),
    goals="edgora.allocator.mta.goals:measure",
    reproduction="edgora.allocator.mta.reproduction",
    items=("fig2", "fig3", "fig4"),
    growth=GrowthBenchmark(
        users_setting="m",
        servers_setting="n",
        sizes=((25, 10), (50, 20), (200, 40), (500, 50), (2_000, 200), (20_000, 200)),
        time_limits_s={"priced": 1.0, "exact": 60.0},
    ),
)
