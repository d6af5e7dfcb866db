"""Shared code for reinforcement learning.

problem      the interface of a paper with learners: train, evaluate, and their result types
training     the `Agent` base class, the training loop, and the run folder with its checkpoints
network      multi-layer perceptrons in numpy, and their file format
replay       a replay buffer
card         a trained policy's model card: training data, commands to reproduce it, and score
intervals    means and ratios with 95 % confidence intervals
bench        a benchmark of environment steps per second

Each learning algorithm is one file in its paper's folder.
"""

from edgora.allocator.learn.problem import Evaluation, Learning, Progress, Statistic, Trained

__all__ = ["Evaluation", "Learning", "Progress", "Statistic", "Trained"]
