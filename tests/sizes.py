"""A long search over seeds has a quick size, and with TEST_SIZE=full, which `make test-full` sets, its whole size."""

import os
from typing import TypeVar

T = TypeVar("T")


def sized(quick: T, full: T) -> T:
    return full if os.environ.get("TEST_SIZE") == "full" else quick
