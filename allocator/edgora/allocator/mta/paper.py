"""The entry points through which the platform uses the mta paper."""

from edgora.allocator.papers import Growth, Paper

__all__ = ["PAPER"]

PAPER = Paper(
    problem="edgora.allocator.mta.problem:MTA",
    rounds="edgora.allocator.mta.problem:MTA",
    goals="edgora.allocator.mta.goals:measure",
    reproduction="edgora.allocator.mta.reproduction",
    items=("fig2", "fig3", "fig4"),
    growth=Growth(
        users="m",
        servers="n",
        sizes=((25, 10), (50, 20), (200, 40), (500, 50), (2_000, 200), (20_000, 200)),
        limited={"priced": 1.0, "exact": 60.0},
    ),
)
