"""Ignores a warning that we cause, and leaves the other warnings of the host program alone.

`warnings.catch_warnings` cannot do that. It silences all threads, forgets which warnings were shown, and at its end
restores a list that another thread may have replaced, so that its filter can stay for good.
"""

import re
import warnings
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any


class _Filter(tuple[Any, ...]):
    """An entry of `warnings.filters`."""

    __slots__ = ()


@contextmanager
def ignoring(*, message: str = "", module: str = "") -> Iterator[None]:
    """Add one filter, and take it out again. The patterns must fit none of the host program's warnings."""
    entry = _Filter(("ignore", re.compile(message), Warning, re.compile(module), 0))
    filters: Any = warnings.filters
    filters.insert(0, entry)
    try:
        yield
    finally:
        with suppress(ValueError):  # the program has reset its filters
            filters.remove(entry)


def is_ours(entry: object) -> bool:
    """Whether `ignoring` has put this entry into `warnings.filters`, perhaps in another thread."""
    return isinstance(entry, _Filter)
