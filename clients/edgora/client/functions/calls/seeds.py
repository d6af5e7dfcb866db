"""Derives the seeds of a call's `random` and `numpy.random` from the caller's own, so that a seeded program repeats.

Seeds never identify work in the journal: a program that is started again draws others, and must still find its tasks.
"""

import sys
from collections.abc import Iterable
from hashlib import shake_256
from itertools import count

GENERATORS = ("random", "numpy.random")
_SEED_BYTES, _ROOT_BYTES = 8, 16
_PICKLE_END = b"."


class Seeds:
    """Those of the calls of one map, or of one call. `fixed` stands in for the caller's generators.

    Each generator is drawn from once. A call's seeds follow from that and from its number, whichever task it is in.
    """

    def __init__(self, fixed: int | None = None) -> None:
        self._roots = {} if fixed is None else dict.fromkeys(GENERATORS, b"%d" % fixed)
        self._numbers = count()

    def draw(self, generators: Iterable[str] = GENERATORS) -> Seeds:
        """Draw now, while the order of the caller's own draws is certain. One that is not imported has no seed."""
        for name in generators:
            if name not in self._roots and (module := sys.modules.get(name)):
                self._roots[name] = (module.randbytes if name == "random" else module.bytes)(_ROOT_BYTES)
        return self

    def take(self, generators: tuple[str, ...]) -> bytes:
        """Return the next call's seeds as `guest.calls` reads them after its item: each, and then how many they are."""
        self.draw(generators)
        number, roots = next(self._numbers), self._roots
        # The hash keeps a server from working out the state of the caller's generators.
        seeds = [
            shake_256(b"%b %d %b" % (name.encode(), number, roots[name])).digest(_SEED_BYTES)
            for name in generators
            if name in roots
        ]
        return b"".join(seeds) + bytes([len(seeds)]) if seeds else b""


def without_seeds(item: bytes) -> bytes:
    return item if item.endswith(_PICKLE_END) else item[: -1 - _SEED_BYTES * item[-1]]
