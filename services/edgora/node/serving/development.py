"""Features for development chains only: a faucet for test money, and the fleet's reports for the web page."""

from collections.abc import Callable

from edgora.crypto.sign import SigningKey
from edgora.node.limits.bounded_map import BoundedMap
from edgora.node.limits.rate_limits import TokenBuckets
from edgora.node.view.resources import hex_of, unhex
from edgora.ports.chain import Chain
from edgora.wire import rest
from edgora.wire.errors import Refused

__all__ = ["Faucet", "Positions"]

FAUCET_CALLS_PER_S = 2
"""The rate limit on faucet calls, shared by all clients."""
FAUCET_BURST = 64
"""The burst size of that rate limit."""
MAX_POSITIONS = 1_024
"""The maximum number of UE positions kept."""
MAX_PARTS = 16
"""The maximum number of papers whose `PaperPart` is kept."""


class Faucet:
    """Pays deposits from the deployer's account, with a rate limit and a maximum amount per call."""

    def __init__(
        self,
        chain: Chain,
        key: SigningKey,
        most_wei: int,
        clock_s: Callable[[], float],
        on_mined: Callable[[], None] = lambda: None,
    ) -> None:
        """`most_wei` is the maximum amount per call."""
        self._chain, self._key, self._max_wei, self._on_mined = chain, key, most_wei, on_mined
        self._rate_limit = TokenBuckets(FAUCET_CALLS_PER_S, FAUCET_BURST, clock_s, "faucet calls")

    async def give(self, order: rest.FaucetOrder) -> rest.FaucetReceipt:
        """Make a deposit for an address, and return once the transaction is mined."""
        wei = int(order.wei)
        if not 0 < wei <= self._max_wei:
            raise Refused(f"wei {wei} is not within 1..{self._max_wei}", field="wei", fix="ask several times for more")
        self._rate_limit.take(key="all")  # one bucket for all clients
        mined = await self._chain.deposit_for(self._key, unhex(order.address, "address"), wei)
        self._on_mined()
        return rest.FaucetReceipt(address=order.address, wei=str(wei), chain_tx=hex_of(mined.tx_hash))


class Positions:
    """The latest position of each UE and the latest `PaperPart` of each paper, as reported by a fleet.

    A fleet is a group of simulated UEs that can apply the methods of research papers. A `PaperPart` sums up what one
    paper's method has done there. Only the MAX_POSITIONS most recently reported UEs are kept.
    """

    def __init__(self) -> None:
        self._positions = BoundedMap[str, rest.Position](MAX_POSITIONS)
        self._parts = BoundedMap[str, rest.PaperPart](MAX_PARTS)

    def update(self, report: rest.PositionReport) -> rest.PositionList:
        for position in report.items:
            self._positions[position.ue] = position
            self._positions.move_to_end(position.ue)
        for part in report.parts:
            self._parts[part.paper] = part
        return self.list()

    def list(self) -> rest.PositionList:
        return rest.PositionList(
            items=[*self._positions.values()], parts=[part for _, part in sorted(self._parts.items())]
        )
