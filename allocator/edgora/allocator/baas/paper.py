"""The entry points through which the platform uses the BaaS paper."""

from edgora.allocator.papers import Demo, EnvBenchmark, Paper

_ENV = "edgora/BaaS-v0"
_MODULE = "edgora.allocator.baas.env"

PAPER = Paper(
    problem="edgora.allocator.baas.problem:BAAS",
    rounds="edgora.allocator.baas.rounds:BAAS_ROUNDS",
    learners="edgora.allocator.baas.learning:LEARNING",
    about="Assign users to servers and hash power to miners, in each time slot.",
    solvers=(
        "constant",
        "ddqn",
        "ddqn-no-alloc",
        "ddqn-no-select",
        "dqn",
        "dqn-no-alloc",
        "dqn-no-select",
        "exact",
        "ga",
        "greedy",
        "pair-q",
        "priced",
        "qlearning",
        "random",
        "struct-ddqn",
    ),
    compared=("ddqn", "priced"),
    live_solvers=("priced", "ddqn", "dqn", "qlearning", "greedy", "constant", "random"),
    baseline="qlearning",
    has_grants=True,
    rounds_by="latency",
    demo=Demo(
        scenario="paper-baas",
        best="baas:priced",
        # The two terms of its utility that differ: every task is served, so the revenue at a fixed price does not.
        measures=(("compute_ms", "computing latency, ms"), ("grants_reputation", "reputation of hash power")),
    ),
    goals="edgora.allocator.baas.goals:measure",
    reproduction="edgora.allocator.baas.reproduction",
    items=("fig4", "fig5", "fig6", "fig7", "table2", "table3", "training"),
    environments=(  # U users and M servers; `goal` is the target speed in slots per second
        EnvBenchmark(_ENV, _MODULE, {"U": 20, "M": 10}, batch=512, goal=600_000.0),
        EnvBenchmark(_ENV, _MODULE, {"U": 1000, "M": 100}, batch=16, goal=30_000.0),
    ),
)
