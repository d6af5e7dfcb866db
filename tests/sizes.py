"""A long search over seeds has a quick size, and with TEST_SIZE=full, which `make test-full` sets, its whole size."""

import os
from collections.abc import Iterable
from typing import TypeVar

T = TypeVar("T")


def sized(quick: T, full: T) -> T:
    return full if os.environ.get("TEST_SIZE") == "full" else quick


def sampled(cases: Iterable[T], every: int = 2) -> list[T]:
    """Cases that repeat one check. The quick size has one of every few, and always the last."""
    whole = list(cases)
    return sized(whole[::-every][::-1], whole)
