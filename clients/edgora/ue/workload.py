"""The tasks of simulated UEs: a bundled WASM kernel, an input drawn from a seed, and a check of the result."""

from collections.abc import Callable
from typing import NamedTuple

from edgora.client import Order
from edgora.client.kernels import demo_input, order_for_input
from edgora.kernels.bundled import to_kernel_input, verify_output

__all__ = ["DrawnTask", "air_bits", "draw_task"]

_OVERHEAD_OCTETS = 2_048
"""The bytes of overhead on a sealed (encrypted) input or result: keys, offer and header."""
_LONG_PUZZLE = (b"edgora demo 1", {"bits": 20, "max_tries": 1_600_000})
"""A header and options. It takes 1,590,752 tries, some seconds of a core. With a drawn header that is luck."""


class DrawnTask(NamedTuple):
    kernel: str
    order: Order
    check: Callable[[bytes], bool]
    """Returns whether an output is correct, by recomputing it outside the sandbox."""


def air_bits(octets: int) -> float:
    """Return the bits sent for an input or result of `octets` bytes: sealed, in base64, within JSON (protocol.md 2)."""
    return 8.0 * (_OVERHEAD_OCTETS + 4.0 * octets / 3.0)


def draw_task(kernel: str, seed: int, *, is_long: bool = False) -> DrawnTask:
    """Draw a task for this kernel. The same seed gives the same task. The only long task is a hash puzzle."""
    plaintext = to_kernel_input(kernel, *_LONG_PUZZLE) if is_long else demo_input(kernel, seed)

    def check(output: bytes) -> bool:
        return verify_output(kernel, plaintext, output)

    return DrawnTask(kernel, order_for_input(kernel, plaintext), check)
