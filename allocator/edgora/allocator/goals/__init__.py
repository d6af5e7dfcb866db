"""Measures the papers' goals, with one `Measured` for each goal in `edgora bench allocator`.

`edgora bench allocator` prints every measured value next to its goal, whether or not the goal is met. Each paper
provides a `Measure`, which yields the values one by one and calls `note` with progress messages. Times are CPU seconds
of this process, on one thread.

This package imports no paper. A new goal goes into its paper's `goals` module.
"""

from edgora.allocator.goals.measured import Measure, Measured, Note, run_goals

__all__ = ["Measure", "Measured", "Note", "run_goals"]
