"""What the checks of the bundled kernels share. A check recomputes a result in plain Python, without WASM.

The checks share no code with the kernels, so a bug in a kernel is not repeated in its check. A check takes a few
seconds at most. Large results are checked by random sampling, seeded with the result's own hash, so a forger cannot
know the samples in advance.
"""

import random
from collections.abc import Mapping, Sequence
from typing import Final

from edgora.kernels import Value
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Refused

STEP_BUDGET: Final = 2_000_000
"""The budget of elementary steps for one check, about one second."""


U64_MASK: Final = 2**64 - 1


LCG_MULTIPLIER = 6_364_136_223_846_793_005
"""The multiplier of the linear congruential generator in spin and cachemiss."""


LCG_INCREMENT = 1_442_695_040_888_963_407
"""The increment of that generator."""


Values = Mapping[str, Value]


def int_arg(values: Values, name: str) -> int:
    value = values[name]
    assert isinstance(value, int)
    return value


def bytes_arg(values: Values, name: str) -> bytes:
    value = values[name]
    assert isinstance(value, bytes)
    return value


def sample_indices(output: bytes, count: int, limit: int) -> Sequence[int]:
    """Return all indices below `count`, or `limit` random ones if there are more. The output's hash is the seed."""
    return range(count) if count <= limit else rng_for(output).choices(range(count), k=limit)


def rng_for(output: bytes) -> random.Random:
    return random.Random(keccak(output))  # noqa: S311 - a forger cannot choose the output's hash


def require_bounded(name: str, steps: int) -> int:
    """Return `steps`, the value of the argument `name`. Raises Refused if that many would take too long."""
    if steps > 5 * STEP_BUDGET:
        raise Refused(f"{steps} {name} are too many to recompute here; the limit is {5 * STEP_BUDGET}", field=name)
    return steps
