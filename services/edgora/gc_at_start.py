"""Keeps Python's garbage collector from searching modules while a process loads them, and again when it ends."""

import atexit
import gc

__all__ = ["collect_seldom"]

_NEW_OBJECTS = 20_000


def collect_seldom() -> None:
    """For a process of our own, before its large imports. With Python's defaults, a third of their time is collection."""
    gc.set_threshold(_NEW_OBJECTS)
    atexit.register(gc.freeze)
