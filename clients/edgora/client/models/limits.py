"""What to offer for a model's first run in the sandbox, where only running shows what it needs."""

from typing import NamedTuple

from edgora.wire.tasks.models import model_pages
from edgora.wire.tasks.runtimes import ONNX, PAGE, RUNTIMES

_FUEL_PER_BYTE = 600
"""An overestimate: unused fuel is free, and retries are not. ResNet-50 uses 100 for each byte, and DETR 400."""
_LEAST_FUEL = 10**9


class FirstOffer(NamedTuple):
    fuel: int
    memory_bytes: int


def first_offer(model_bytes: int, input_bytes: int = 0) -> FirstOffer:
    fuel = min(_LEAST_FUEL + _FUEL_PER_BYTE * model_bytes, RUNTIMES[ONNX].fuel)
    return FirstOffer(fuel, PAGE * model_pages(model_bytes, input_bytes))
