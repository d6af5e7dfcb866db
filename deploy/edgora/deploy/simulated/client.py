"""The SDK as a user of a simulated platform has it."""

from collections.abc import Callable, Sequence
from typing import Any

from edgora.client.aio import AsyncClient
from edgora.client.keys.wallet import Wallet
from edgora.client.network import steps
from edgora.ports.clock import Clock

__all__ = ["SimulatedClient"]


class SimulatedClient(AsyncClient):
    """Takes the date from the platform's clock, and random bytes from its seed."""

    def __init__(
        self, nodes: Sequence[str], wallet: Wallet, clock: Clock, entropy: Callable[[int], bytes], **options: Any
    ) -> None:
        super().__init__(nodes, wallet, **options)
        self._clock, self._entropy = clock, entropy

    def _perform_common(self, step: steps.Step) -> Any:
        match step:
            case steps.UnixTime():
                return self._clock.now_ms()
            case steps.Entropy(count):
                return self._entropy(count)
        return super()._perform_common(step)
