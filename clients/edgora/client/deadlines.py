"""The limit `timeout` of `Client.limited`: a bound on the time from a call until it returns."""

import asyncio
import math
import time
from collections.abc import AsyncIterator, Iterator
from contextvars import ContextVar
from decimal import Decimal
from numbers import Real
from typing import NamedTuple

from edgora.client.raising import asynccontextmanager, contextmanager
from edgora.foundation.systems import LONGEST_WAIT_S
from edgora.wire.errors import Refused


class Deadline(NamedTuple):
    """When an operation must have returned, by the clock of its event loop or else the monotonic one."""

    at_s: float
    timeout_s: float

    @classmethod
    def after(cls, timeout_s: float | None) -> "Deadline | None":
        return None if timeout_s is None else cls(now_s() + timeout_s, timeout_s)

    def error(self) -> TimeoutError:
        return TimeoutError(f"no result within the timeout of {self.timeout_s:g} s")


_DEADLINE = ContextVar[Deadline | None]("deadline", default=None)
"""That of the operation which the blocking client performs in this thread."""


def checked_timeout(seconds: object) -> float:
    """Raises Refused."""
    if isinstance(seconds, bool) or not isinstance(seconds, Real | Decimal) or not 0 < float(seconds) < math.inf:
        raise Refused(f"timeout cannot be {seconds!r:.60}", field="timeout", fix="give a number of seconds above 0")
    return float(seconds)


@asynccontextmanager
async def asyncio_bound(deadline: Deadline | None) -> AsyncIterator[None]:
    """Cancel the block at the deadline, and raise TimeoutError."""
    if deadline is None:
        yield
        return
    try:
        async with asyncio.timeout_at(deadline.at_s) as scope:
            yield
    except TimeoutError:
        if not scope.expired():  # the user's function has raised it
            raise
        raise deadline.error() from None


@contextmanager
def blocking_bound(deadline: Deadline | None) -> Iterator[None]:
    """Make `wait_s` keep this deadline in the block, unless an earlier one holds."""
    token = _DEADLINE.set(min(filter(None, (deadline, _DEADLINE.get())), default=None))
    try:
        yield
    finally:
        _DEADLINE.reset(token)


@contextmanager
def unbounded() -> Iterator[None]:
    """Lift the deadline in the block, for work in the background."""
    token = _DEADLINE.set(None)
    try:
        yield
    finally:
        _DEADLINE.reset(token)


def is_bounded() -> bool:
    return _DEADLINE.get() is not None


def wait_s(wanted_s: float = LONGEST_WAIT_S) -> float:
    """Return how long this thread may block. Raises TimeoutError once its deadline has passed."""
    if (deadline := _DEADLINE.get()) is None:
        return wanted_s
    if (left_s := deadline.at_s - now_s()) <= 0:
        raise deadline.error()
    return min(wanted_s, left_s)


def now_s() -> float:
    try:
        return asyncio.get_running_loop().time()
    except RuntimeError:
        return time.monotonic()
