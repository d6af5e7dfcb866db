"""Features for development chains only: a faucet for test money, and the fleet's reports for the web page."""

import asyncio
from collections.abc import Callable

from cachetools import FIFOCache

from edgora.crypto.sign import SigningKey
from edgora.node.chain.deposits import deposit_unless
from edgora.node.limits.rate_limits import TokenBuckets
from edgora.node.serving.idempotency import IdempotencyKeys
from edgora.node.view.resources import hex_of, unhex
from edgora.ports.chain import AccountView, Chain, Mined
from edgora.ports.journal import Journal
from edgora.wire import rest
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Refused

FAUCET_CALLS_PER_S = 2
"""The rate limit on faucet calls, shared by all clients."""
FAUCET_BURST = 64
"""The burst size of that rate limit."""
_REMEMBERED_ORDERS = 4_096
"""The most orders with an id that the faucet remembers."""
MAX_POSITIONS = 1_024
"""The maximum number of UE positions kept."""
_SILENT_MS = 45_000
"""A fleet reports every 20 s."""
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
        journal: Journal | None = None,
    ) -> None:
        """`most_wei` is the maximum amount per call. `journal` keeps orders across failures and restarts."""
        self._chain, self._key, self._max_wei, self._on_mined = chain, key, most_wei, on_mined
        self._rate_limit = TokenBuckets(FAUCET_CALLS_PER_S, FAUCET_BURST, clock_s, "faucet calls")
        self._journal = journal
        self._idempotency_keys = IdempotencyKeys("faucet", journal)
        self._topping_up = asyncio.Lock()
        self._payments = FIFOCache[bytes, asyncio.Task[Mined | None]](_REMEMBERED_ORDERS)

    def _checked(self, order: rest.FaucetOrder) -> tuple[int, bytes]:
        wei, address = int(order.wei), unhex(order.address, "address")
        if not 0 < wei <= self._max_wei:
            raise Refused(f"wei {wei} is not within 1..{self._max_wei}", field="wei", fix="ask several times for more")
        return wei, address

    async def top_up(self, order: rest.FaucetOrder) -> None:
        """Send an address what it lacks of so much ether."""
        wei, address = self._checked(order)
        self._rate_limit.take(key="all")
        async with self._topping_up:  # or a request and its repetition would both find the wallet empty
            if (lacking := wei - await self._chain.balance(address)) > 0:
                await self._chain.transfer(self._key, address, lacking)

    async def give(
        self, order: rest.FaucetOrder, order_id: str = "", idempotency_key: str | None = None
    ) -> rest.FaucetReceipt:
        """Make a deposit for an address, and return once it is mined. An order with an id or a key is paid only once."""
        wei, address = self._checked(order)
        if order_id or idempotency_key:
            name = keccak(address + f"{wei} {order_id or idempotency_key}".encode())
            self._idempotency_keys.check(idempotency_key, name)
            payment = self._payments.get(name)
            if payment is None or (payment.done() and (payment.cancelled() or payment.exception())):
                self._rate_limit.take(key="all")
                self._idempotency_keys.bind(idempotency_key, name)
                payment = self._payments[name] = asyncio.create_task(self._pay_once(name, address, wei))
            mined = await payment
        else:
            self._rate_limit.take(key="all")  # one bucket for all clients
            mined = await self._chain.deposit_for(self._key, address, wei)
        self._on_mined()
        tx_hash = bytes(32) if mined is None else mined.tx_hash
        return rest.FaucetReceipt(address=order.address, wei=str(wei), chain_tx=hex_of(tx_hash))

    async def _pay_once(self, name: bytes, address: bytes, wei: int) -> Mined | None:
        slot = f"faucet/{int.from_bytes(name) % _REMEMBERED_ORDERS}"  # a journal deletes nothing, so keys are reused
        stored = self._journal.get(slot) if self._journal is not None else None
        if stored and stored.startswith(name):  # an attempt has failed, or the node has restarted
            goal = int(stored[len(name) :])
            return await deposit_unless(self._chain, self._key, address, wei, lambda now: _deposited(now) >= goal)
        goal = _deposited(await self._chain.account(address)) + wei
        if self._journal is not None:
            self._journal.put(slot, name + str(goal).encode())
        return await self._chain.deposit_for(self._key, address, wei)


def _deposited(account: AccountView) -> int:
    return account.balance + account.spent


class Positions:
    """The latest position of each UE and the latest `PaperPart` of each paper, as reported by a fleet.

    A fleet is a group of simulated UEs that can apply the methods of research papers. A `PaperPart` sums up what one
    paper's method has done there. Only the MAX_POSITIONS most recently reported UEs are kept.
    """

    def __init__(self, now_ms: Callable[[], int] = lambda: 0) -> None:
        """Without a clock, no device falls silent."""
        self._now_ms = now_ms
        self._positions = FIFOCache[str, tuple[rest.Position, int]](MAX_POSITIONS)
        """Each with the time of its report."""
        self._parts = FIFOCache[str, rest.PaperPart](MAX_PARTS)

    def update(self, report: rest.PositionReport) -> rest.PositionList:
        for position in report.items:
            self._positions.pop(position.ue, None)  # the list is in the order of the reports
            self._positions[position.ue] = position, self._now_ms()
        for part in report.parts:
            self._parts[part.paper] = part
        return self.list()

    def list(self) -> rest.PositionList:
        newest_ms = max((told_ms for _, told_ms in self._positions.values()), default=0)
        return rest.PositionList(
            items=[position for position, _ in self._positions.values()],
            parts=[part for _, part in sorted(self._parts.items())],
            silent=[ue for ue, (_, told_ms) in self._positions.items() if newest_ms - told_ms > _SILENT_MS],
        )
