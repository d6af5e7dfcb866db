"""The constants that our copy of the paper has lost, as inferred from three of its printed values (dpe.md 5).

DPE is proportional to the preference c. So the ratio of figure 7(e)'s two ends depends only on the capacitance kappa,
and its middle then gives c. All other printed values test the result.
"""

from collections.abc import Mapping
from typing import NamedTuple

import numpy as np

from edgora.allocator.dpe import Model, draw
from edgora.allocator.dpe.reproduction.methods import PAPER, run

INFERRED: Mapping[str, float] = {"kappa_u": 1e-27, "kappa_s": 1e-27, "c": 2e-6}
"""The draw settings of all figures: the best of `candidates`, with c rounded to one digit."""
PAPER_RATIO = 203.99 / 81.38
"""DAUR's DPE at the two ends of figure 7(e), which we take for weights of 0.1 and 0.9 on delay."""

_KAPPAS = (1e-29, 1e-28, 1e-27, 1e-26)
_FIRST_SEED = 1_000_000
"""The fit has networks of its own, from this seed on."""


class Candidate(NamedTuple):
    """A capacitance, the preference that gives DAUR its printed DPE, and two ratios that do not depend on that."""

    kappa: float
    c: float
    by_weights: float
    gucro_to_gucaa: float


def candidates(networks: int) -> list[Candidate]:
    """Try each power of ten on so many networks. The one that comes closest to `PAPER_RATIO` is first."""

    def dpe(name: str, kappa: float, w_t: float = 0.5) -> float:
        changes = {"kappa_u": kappa, "kappa_s": kappa, "w_t": w_t, "w_e": 1.0 - w_t}
        return float(np.mean([run(name, network(_FIRST_SEED + k, changes)).dpe for k in range(networks)]))

    found = (
        Candidate(
            kappa,
            INFERRED["c"] * PAPER["daur"] / dpe("daur", kappa),
            dpe("daur", kappa, 0.1) / dpe("daur", kappa, 0.9),
            dpe("gucro", kappa) / dpe("gucaa", kappa),
        )
        for kappa in _KAPPAS
    )
    return sorted(found, key=lambda candidate: abs(candidate.by_weights - PAPER_RATIO))


def network(seed: int, changes: Mapping[str, object] | None = None) -> Model:
    """Draw a network with the inferred constants, and with `changes` to the draw settings."""
    return draw(seed, {**INFERRED, **(changes or {})}).model
