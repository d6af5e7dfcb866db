"""Tunes Python's garbage collector to avoid long pauses in a node.

A full collection scans all objects for reference cycles. A node holds hundreds of thousands of objects, so a full
collection would pause it for about 200 ms. The survivors of each full collection are therefore frozen (`gc.freeze`),
which excludes them from later collections. They are unfrozen periodically, to collect cycles that became garbage in the
meantime.
"""

import gc
import time
from collections.abc import Iterator
from contextlib import contextmanager

_THRESHOLDS = 10_000, 2, 3
"""The arguments of `gc.set_threshold`. With them, no collection takes much more than 10 ms of CPU time.

Processing a ledger block allocates thousands of objects but hardly any cycles. With Python's default threshold of 700
new objects, collections take 4 % of a busy node's CPU time.
"""
_UNFREEZE_EVERY_S = 600.0


@contextmanager
def short_gc_pauses(unfreeze_every_s: float = _UNFREEZE_EVERY_S) -> Iterator[None]:
    """Apply the tuning to the whole process for the duration of the `with` block.

    `unfreeze_every_s` is the minimum interval between collections that include the frozen objects.
    """
    unfrozen_at = time.monotonic()
    old_thresholds = gc.get_threshold()

    def on_collection(phase: str, info: dict[str, int]) -> None:
        nonlocal unfrozen_at
        if info["generation"] < 2:  # not a full collection
            return
        if phase == "stop":
            gc.freeze()
        elif time.monotonic() - unfrozen_at >= unfreeze_every_s:  # the collection is about to start
            unfrozen_at = time.monotonic()
            gc.unfreeze()

    gc.set_threshold(*_THRESHOLDS)
    gc.callbacks.append(on_collection)
    gc.freeze()  # freezes what exists already, mostly modules
    try:
        yield
    finally:
        gc.callbacks.remove(on_collection)
        gc.unfreeze()
        gc.set_threshold(*old_thresholds)
