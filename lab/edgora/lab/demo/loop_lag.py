"""Measures how late the event loop of a live run is, to tell a machine that cannot keep up from a slow platform."""

import asyncio

_TICK_S = 0.02
_MOST_LAG_MS = 250
"""A task passes through the loop dozens of times, so this much lag adds many seconds to it."""


async def mean_lag_ms(until: asyncio.Event) -> float:
    """Return how long an event at a random moment would have waited for the loop, from now until `until` is set."""
    clock = asyncio.get_running_loop().time
    began_s, waited = clock(), 0.0
    while not until.is_set():
        due_s = clock() + _TICK_S
        await asyncio.sleep(_TICK_S)
        waited += max(0.0, clock() - due_s) ** 2 / 2  # a longer stall meets more events, and keeps each one longer
    return round(1000 * waited / max(clock() - began_s, _TICK_S), 1)


def overload_of(lag_ms: float) -> str:
    """Return that the machine has not kept up, or "" if it has."""
    if lag_ms <= _MOST_LAG_MS:
        return ""
    return (
        f"this machine did not keep up: an event waited {lag_ms:,.0f} ms for the processor on average, where "
        f"{_MOST_LAG_MS} are allowed, so the run's times and misses are not the platform's"
    )
