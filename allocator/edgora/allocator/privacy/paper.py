"""The entry points through which the platform uses the privacy paper."""

from edgora.allocator.papers import Demo, EnvBenchmark, Paper

_ENV = "edgora/Privacy-v0"
_MODULE = "edgora.allocator.privacy.env"

PAPER = Paper(
    problem="edgora.allocator.privacy.problem:PRIVACY",
    mining="edgora.allocator.privacy.mining:MINERS",
    learners="edgora.allocator.privacy.learning:LEARNING",
    about="Decide in each time slot whether to mine on the device, or on a server that may spy on it.",
    example=(("slots", 500),),  # with any setting of its own, DRLO learns while it solves
    solvers=(
        "CMDP",
        "DRLO",
        "EO",
        "NO",
        "RL-privacy",
        "RLO",
        "RVI",
        "VI",
        "afterstate",
        "blind",
        "ddqn-vec",
        "inverse",
        "lookahead",
        "myopic",
        "random",
    ),
    compared=("DRLO", "ddqn-vec"),
    live_solvers=("VI", "DRLO", "RLO", "blind", "myopic", "EO", "NO"),
    baseline="RLO",
    measure="reward of a slot",
    demo=Demo(
        scenario="paper-privacy",
        key="fleet.mining.policy",
        best="VI",
        others=(("blind", "hides the channel"),),
        measures=(
            ("mining_reward", "reward of a slot"),
            ("mining_privacy", "privacy of a slot"),
            ("mining_guessed", "share of channels guessed"),
            ("mining_cost", "cost of a slot"),
        ),
    ),
    goals="edgora.allocator.privacy.goals:measure",
    reproduction="edgora.allocator.privacy.reproduction",
    items=("fig4", "fig5", "fig6", "fig7", "table2", "table3", "observer"),
    environments=(
        EnvBenchmark(_ENV, _MODULE, {}, batch=1024, goal=5_000_000.0),  # slots per second; one miner with one stream
        EnvBenchmark(_ENV, _MODULE, {"N": 5, "M": 2}, batch=128),  # five miners with two streams each
        EnvBenchmark(_ENV, _MODULE, {}, batch=1),
    ),
)
