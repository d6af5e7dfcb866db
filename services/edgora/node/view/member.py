"""What the parts of a node's API process share: server id, ledger state, outbox of transactions, clock and telemetry."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field

import msgspec

from edgora.compute.runtimes.registry import engine_ids
from edgora.crypto.sign import SigningKey
from edgora.market.machine import Market
from edgora.market.model.records import Server
from edgora.node.view.follower import Follower
from edgora.node.view.outbox import Outbox
from edgora.ports.clock import Clock
from edgora.ports.tracing import NO_TRACING, Attribute, Span, Stage, Tracing
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.encoding.codec import encode
from edgora.wire.ledger.application import Outcome
from edgora.wire.ledger.blocks import Kind, OrderedTx, Receipt, Tx

_NO_TX_HASH = bytes(32)
"""Stands in for the hash of a transaction that is only predicted, and never signed."""


async def wait_at_most(seconds: float, awaitable: Awaitable[object]) -> None:
    """Wait for `awaitable` for at most `seconds`. On timeout, cancel it and return without an error."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await awaitable


@dataclass(frozen=True, slots=True)
class Member:
    """This server as a member of the consortium. `index` is its server id."""

    genesis: Genesis
    index: int
    clock: Clock
    follower: Follower
    outbox: Outbox
    tracing: Tracing = NO_TRACING
    record_stage_ms: Callable[[str, int], None] = lambda _stage, _elapsed_ms: None
    """Called with a stage of a task (`transfer`, `run` or `hold`) and the milliseconds that this server spent on it.

    `transfer` fetches the input, and `hold` copies the result to other servers.
    """
    engines: Mapping[str, str] = field(default_factory=engine_ids)
    """This server's engine for each runtime."""

    def clock_s(self) -> float:
        return self.clock.now_ms() / 1000

    @property
    def market(self) -> Market:
        """The current market state. Do not cache it: a state transfer replaces the object."""
        return self.follower.market

    @property
    def signer(self) -> SigningKey:
        """This server's key. It signs transactions and statements to UEs and servers, and owns the chain account."""
        return self.outbox.key

    @property
    def own_record(self) -> Server | None:
        """The ledger's record of this server, or None before the server is registered."""
        return self.market.server(self.index)

    def ledger_ms(self) -> int:
        """Return the local time, or the ledger time if that is later."""
        return max(self.clock.now_ms(), self.follower.header_time_ms)

    async def submit_tx(self, kind: Kind, payload: msgspec.Struct, *, offer_id: bytes = b"") -> Receipt:
        """Submit a transaction signed by this server, and wait for its receipt without a timeout.

        `offer_id` matters only for a RESULT_HASH, where it picks one of the sender's sequences (`outbox.lane_of`).
        """
        return await self.outbox.send(kind, encode(payload), offer_id=offer_id)

    async def ask_for_block(self) -> None:
        """Wait for a block, and file a NOOP if the ledger might make none for seconds (ledger.md 3)."""
        height = self.follower.height
        if all(order.kind is not Kind.NOOP for order in self.outbox.orders):
            await self.outbox.post(Kind.NOOP, b"")
        if self.follower.height == height:
            await self.follower.wait_for_block()

    def predict(self, kind: Kind, payload: msgspec.Struct) -> Outcome:
        """Predict the outcome of a transaction from this server if it were executed now."""
        draft = Tx(int(kind), self.signer.address, lane=int(kind), seq=0, valid_until=0, payload=encode(payload))
        return self.follower.predict(OrderedTx(_NO_TX_HASH, draft), self.clock.now_ms())

    async def wait_for_block(self, seconds: float) -> None:
        """Wait for the next block, but at most `seconds`."""
        await wait_at_most(seconds, self.follower.wait_for_block())

    def record_span(
        self,
        task: bytes,
        stage: Stage,
        began_ms: int,
        *span_key: int,
        error: str | None = None,
        **attributes: Attribute,
    ) -> None:
        """Record a tracing span for a task stage that ends now. `span_key` distinguishes spans of the same stage."""
        if self.tracing.on:
            self.tracing.span(Span(task, stage, began_ms, self.clock.now_ms(), span_key, attributes, error or None))
