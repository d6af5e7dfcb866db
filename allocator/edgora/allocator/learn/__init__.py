"""Shared code for reinforcement learning. It imports no paper: each algorithm is one file in its paper's folder.

The interface:

problem      what a paper with learners offers: train, evaluate, and their result types

Parts of a learner. Add one here when two papers need it:

training     the `Agent` base class, the training loop, and the run folder with its checkpoints
network      multi-layer perceptrons in numpy, and their file format
replay       a replay buffer
libraries    chooses between torch and numpy for a training
torch_training   checkpoints, policy files and the command line of the torch programs; the only file here with torch

Reporting:

card         a trained policy's model card: training data, commands to reproduce it, and score
intervals    means and ratios with 95 % confidence intervals
bench        a benchmark of environment steps per second
"""

from edgora.allocator.learn.problem import Evaluation, Learning, Progress, Statistic, Trained

__all__ = ["Evaluation", "Learning", "Progress", "Statistic", "Trained"]
