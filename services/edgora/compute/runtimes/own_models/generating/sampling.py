"""Chooses each token from a step's logits.

onnxruntime-genai seeds a generator only when it makes it, so its draws in a kept conversation would depend on earlier
turns. This module makes the same draws from the same seed, anew for each call.
"""

import math
from bisect import bisect_left
from itertools import accumulate
from typing import Final

import numpy as np
from numpy.random import RandomState

from edgora.compute.runtimes.own_models.session import Array

_TOP_K: Final = 50
_RANDOM: Final = RandomState()
"""C++'s mt19937. A confined process cannot make another, because numpy first asks the system for entropy."""


class Sampler:
    """The draws of one answer of up to `max_tokens`. `temperature` and `top_p` are in thousandths."""

    def __init__(self, temperature: int, top_p: int, seed: int, max_tokens: int) -> None:
        self._temperature, self._top_p = temperature / 1000, top_p / 1000
        _RANDOM.seed(seed)
        self._draws = iter(np.frombuffer(_RANDOM.bytes(8 * max_tokens), "<u8").tolist())

    def choose(self, logits: Array) -> int:
        """A token whose logit is -inf is never chosen. numpy only compares, since its sums vary with its version."""
        if not (self._temperature and self._top_p):
            return int(logits.argmax())
        least = np.partition(logits, -min(_TOP_K, len(logits)))[-_TOP_K:][0]
        tokens = np.flatnonzero((logits >= least) & (logits > -np.inf))
        tokens = tokens[np.argsort(-logits[tokens], kind="stable")[:_TOP_K]]
        scores = logits[tokens].tolist()
        sums = list(accumulate(math.exp((score - scores[0]) / self._temperature) for score in scores))
        last = bisect_left(sums, self._top_p * sums[-1]) if self._top_p < 1 else len(sums) - 1
        return int(tokens[bisect_left(sums, next(self._draws) / 2**64 * sums[last]) if last else 0])
