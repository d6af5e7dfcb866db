"""The Duty protocol, and the loops that restart a duty and feed it bus messages.

A duty is a background job that a node performs for the market. It derives its pending work from the ledger state, so a
node restart loses no work. A duty that fails is restarted with exponential backoff.
"""

import asyncio
import logging
from collections.abc import Callable
from typing import Protocol

from edgora.ports.bus import Bus
from edgora.wire.errors import Broken, EdgoraError, Unavailable

_log = logging.getLogger("edgora.duty")
FIRST_BACKOFF_S = 0.2
"""The base of the backoff before a failed duty is restarted."""
MAX_BACKOFF_S = 10.0
"""The cap of that backoff. A duty that ran for longer than this resets the backoff."""
BUS_GROUP = "node"
"""The consumer group in which duties read the bus."""
BUS_WAIT_MS = 5_000
"""How long one read of the bus waits for messages."""
BUS_BATCH_SIZE = 16
"""The maximum number of messages per read."""
BUS_RETRY_S = 1.0
"""The delay before a retry when the bus is unreachable."""


class Duty(Protocol):
    name: str
    says: str
    """A status line for /v1/status: what the duty last did or is waiting for."""

    async def run(self) -> None:
        """Serve until cancelled."""
        ...


async def supervise(duty: Duty) -> None:
    """Run a duty forever, restarting it when it fails. Only Broken propagates, and then the node must stop."""
    backoff_s = FIRST_BACKOFF_S
    loop = asyncio.get_running_loop()
    while True:
        started_at = loop.time()
        try:
            await duty.run()
        except Broken:
            raise
        except EdgoraError as error:
            duty.says = f"failed: {error.detail}; it is tried again"
            _log.warning("duty failed", extra={"duty": duty.name, "code": error.code, "detail": error.detail})
        except Exception as error:
            duty.says = f"failed: {type(error).__name__}; it is tried again"
            _log.exception("duty failed", extra={"duty": duty.name})
        ran_long = loop.time() - started_at > MAX_BACKOFF_S
        backoff_s = FIRST_BACKOFF_S if ran_long else min(2 * backoff_s, MAX_BACKOFF_S)
        await asyncio.sleep(backoff_s)


async def consume(
    duty: Duty, bus: Bus, topic: str, node: int, on_message: Callable[[bytes], None], group: str = BUS_GROUP
) -> None:
    """Call `on_message` with every message of `topic`, until cancelled. Report an unreachable bus in `duty.says`.

    `node` is this node's number, which serves as its consumer name on the bus.
    """
    while True:
        try:
            deliveries = await bus.take(topic, group, str(node), limit=BUS_BATCH_SIZE, wait_ms=BUS_WAIT_MS)
            for delivery in deliveries:
                on_message(delivery.data)
            if deliveries:
                await bus.ack(topic, group, [delivery.id for delivery in deliveries])
        except Unavailable as error:
            duty.says = f"the bus is unreachable: {error.detail}"
            await asyncio.sleep(BUS_RETRY_S)
