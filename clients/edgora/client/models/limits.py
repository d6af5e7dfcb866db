"""What to offer for a model's first run in the sandbox, where only running shows what it needs."""

from typing import NamedTuple

from edgora.wire.tasks.models import model_pages
from edgora.wire.tasks.runtimes import ONNX, PAGE, RUNTIMES

__all__ = ["FirstOffer", "first_offer"]

_FUEL_PER_BYTE = 600
"""A run uses 100 for each byte of ResNet-50, and 400 for DETR. Fuel that is not used is not paid, and a second attempt is."""
_LEAST_FUEL = 10**9


class FirstOffer(NamedTuple):
    fuel: int
    memory_bytes: int


def first_offer(model_bytes: int, input_bytes: int = 0) -> FirstOffer:
    fuel = min(_LEAST_FUEL + _FUEL_PER_BYTE * model_bytes, RUNTIMES[ONNX].fuel)
    return FirstOffer(fuel, PAGE * model_pages(model_bytes, input_bytes))
