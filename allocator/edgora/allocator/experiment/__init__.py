"""Experiments: sweeps over settings and seeds, as `edgora experiment` runs them.

A piece is one combination of settings with one seed.

    pieces       runs the pieces that the output folder does not hold yet, and stores each as soon as it finishes
    problem      two kinds of piece: draw, solve and audit an instance; or train a learner and evaluate its policy
    runs         the figures and tables of a piece that ran a scenario
    results      all pieces as rows, their means with confidence intervals, and their differences, paired by seed
    tables       these as Markdown and LaTeX
    plots        and as a plot
    table_plots  which function draws a further table of the pieces, such as those of `usual_plots`
    sweeps       a whole experiment, from its name to its files

A new kind of piece implements `pieces.Work`. `lab.experiments.sweep` has one that runs a whole platform. This
package imports no paper; it finds them through the registry.
"""

from edgora.allocator.experiment.pieces import Piece, SweepGrid, SweepProgress, Work, run_pieces
from edgora.allocator.experiment.problem import ProblemWork, TrainingWork
from edgora.allocator.experiment.results import Results
from edgora.allocator.experiment.sweeps import sweep

__all__ = [
    "Piece",
    "ProblemWork",
    "Results",
    "SweepGrid",
    "SweepProgress",
    "TrainingWork",
    "Work",
    "run_pieces",
    "sweep",
]
