"""The SDK as a user of a simulated platform has it."""

from collections.abc import Callable, Sequence
from typing import Any

from edgora.client.aio import AsyncClient
from edgora.client.keys.wallet import Wallet
from edgora.client.network import steps
from edgora.client.tasks.transactions import post_task_action
from edgora.ports.clock import Clock
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.transactions import Dispute

_DISPUTE_LANE = 2


class SimulatedClient(AsyncClient):
    """Takes the date from the platform's clock, and random bytes from its seed."""

    def __init__(
        self, nodes: Sequence[str], wallet: Wallet, clock: Clock, entropy: Callable[[int], bytes], **options: Any
    ) -> None:
        super().__init__(nodes, wallet, **options)
        self._clock, self._entropy = clock, entropy

    def skip_entropy(self, count: int) -> None:
        """Give the next task another id."""
        for _ in range(count):
            self._entropy(1)

    async def dispute(self, task: bytes) -> None:
        """Ask for an audit of a result, which the SDK does only for one that does not open."""
        await self._run(post_task_action(self.session, "dispute", Kind.DISPUTE, Dispute(task), _DISPUTE_LANE))

    def _perform_common(self, step: steps.Step) -> Any:
        match step:
            case steps.UnixTime():
                return self._clock.now_ms()
            case steps.Entropy(count):
                return self._entropy(count)
        return super()._perform_common(step)
