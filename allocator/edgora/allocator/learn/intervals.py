"""Means with 95 % confidence intervals over independent seeds.

The time slots of one seed share a layout (such as the positions of servers and UEs), so they are not independent. The
sample size is therefore the number of seeds, not of slots. Intervals use Student's t, and the delta method for a ratio
of two means.
"""

import math

import numpy as np
from numpy.typing import ArrayLike
from scipy.special import stdtrit

from edgora.allocator.learn.problem import Statistic

_UPPER_QUANTILE = 0.975
"""A two-sided 95 % interval leaves 2.5 % in each tail."""


def mean(values: ArrayLike) -> Statistic:
    """Return the mean and its confidence interval. `values` has one entry per seed."""
    sample = np.asarray(values, dtype=np.float64)
    centre = float(sample.mean())
    return _with_interval(centre, sample - centre)


def ratio(numerator: ArrayLike, denominator: ArrayLike) -> Statistic:
    """Return the ratio of two means and its confidence interval. Both arguments have one entry per seed."""
    top, bottom = np.asarray(numerator, dtype=np.float64), np.asarray(denominator, dtype=np.float64)
    bottom_mean = float(bottom.mean())
    centre = float(top.mean()) / bottom_mean
    return _with_interval(centre, (top - centre * bottom) / bottom_mean)


def _with_interval(centre: float, residuals: np.ndarray) -> Statistic:
    n = residuals.size
    if n < 2:
        return Statistic(centre, None, None)
    # `stdtrit` is the quantile function of Student's t. The square root is the standard error.
    half_width = float(stdtrit(n - 1, _UPPER_QUANTILE)) * math.sqrt(float(residuals @ residuals) / (n - 1) / n)
    return Statistic(centre, centre - half_width, centre + half_width)
