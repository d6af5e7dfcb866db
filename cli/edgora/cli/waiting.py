"""Waits for a service that is still starting, and says so."""

import asyncio
import time
from collections.abc import Callable, Coroutine
from typing import Any

from edgora.cli.output import progress
from edgora.wire.errors import Unavailable

STARTUP_WAIT_S = 120.0


async def retry_until_available[T](
    request: Callable[[], Coroutine[Any, Any, T]], timeout_s: float = STARTUP_WAIT_S
) -> T:
    """Retry `request` every second while it raises Unavailable, for up to `timeout_s`.

    This lets the services of a deployment start in any order. The reason for waiting is printed whenever it changes.
    """
    deadline = time.monotonic() + timeout_s
    last_reason = ""
    while True:
        try:
            return await request()
        except Unavailable as error:
            if time.monotonic() > deadline:
                raise
            if error.detail != last_reason:
                last_reason = error.detail
                progress.print(f"waiting: {last_reason}", soft_wrap=True)
            await asyncio.sleep(1)
