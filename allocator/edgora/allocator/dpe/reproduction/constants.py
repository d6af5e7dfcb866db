"""The constants that our copy of the paper has lost, as inferred from two of its printed values (dpe.md 5).

DPE is proportional to the preference c. So the ratio of GUCRO's DPE to GUCAA's depends only on the capacitance kappa,
and GUCAA's level then gives c. All other printed values test the result.
"""

from collections.abc import Mapping
from typing import NamedTuple

import numpy as np

from edgora.allocator.dpe import Model, draw
from edgora.allocator.dpe.reproduction.methods import PAPER, run

__all__ = ["FITTED_ON", "INFERRED", "Candidate", "candidates", "network"]

INFERRED: Mapping[str, float] = {"kappa_u": 1e-27, "kappa_s": 1e-27, "c": 2e-6}
"""The draw settings of all figures: the best of `candidates`, with c rounded to one digit."""
FITTED_ON = ("gucaa", "gucro")

_KAPPAS = (1e-29, 1e-28, 1e-27, 1e-26)
_FIRST_SEED = 1_000_000
"""The fit has networks of its own, from this seed on."""


class Candidate(NamedTuple):
    """A capacitance, the preference that gives GUCAA its printed DPE, and the DPE that GUCRO then has."""

    kappa: float
    c: float
    gucro: float


def candidates(networks: int) -> list[Candidate]:
    """Try each power of ten on so many networks. The one that comes closest to GUCRO's printed DPE is first."""
    found = []
    for kappa in _KAPPAS:
        models = [network(_FIRST_SEED + k, {"kappa_u": kappa, "kappa_s": kappa}) for k in range(networks)]
        gucaa, gucro = (float(np.mean([run(name, model).dpe for model in models])) for name in FITTED_ON)
        factor = PAPER["gucaa"] / gucaa
        found.append(Candidate(kappa, factor * INFERRED["c"], factor * gucro))
    return sorted(found, key=lambda candidate: abs(candidate.gucro - PAPER["gucro"]))


def network(seed: int, changes: Mapping[str, object] | None = None) -> Model:
    """Draw a network with the inferred constants, and with `changes` to the draw settings."""
    return draw(seed, {**INFERRED, **(changes or {})}).model
