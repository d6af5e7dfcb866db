"""What this paper offers to Edgora. The entry point in pyproject.toml leads here."""

from pathlib import Path

from edgora.allocator.papers import Demo, Paper

PAPER = Paper(
    problem="regret_paper.problem:PROBLEM",
    rounds="regret_paper.problem:PROBLEM",
    about="Assign tasks to servers, beginning with the task that loses most without its best server.",
    baseline="first-fit",
    live_solvers=("regret", "first-fit"),
    demo=Demo(scenario=Path(__file__).with_name("demo.toml"), best="exact"),
)
