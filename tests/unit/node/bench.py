"""A driver among stand-ins. Its core is scripted: each input names the effects of its step.

Log, transport, store and clock make no move that the test does not decide or see.
"""

import asyncio
from collections.abc import Callable, Sequence
from typing import Any

from edgora.ledger.effects import DurableState, Effects, Executed, Input, Recv, SnapshotImage
from edgora.ledger.progress.status import ReplicaStatus
from edgora.node.consensus.driver import Driver
from edgora.ports.store import StoredBlock
from edgora.ports.transport import LinkView, Receiver
from edgora.wire.encoding.hashing import EMPTY_ROOT
from edgora.wire.errors import Unavailable
from edgora.wire.ledger.blocks import Block, Header, SignedTx, Tx
from edgora.wire.ledger.pbft import Commit, TrafficClass, WalAccepted, WalRecord, decode_message, encode_message

STATE = DurableState(None, (), 5)
TX = SignedTx(Tx(9, bytes(20), 0, 0, 99, b""), bytes(65))


def vote(number: int) -> Commit:
    return Commit(0, 0, number, bytes(32), bytes(65))


def record(number: int) -> WalRecord:
    return WalAccepted(0, 0, number, bytes(32), bytes(65))


def executed(height: int) -> Executed:
    head = Header(0, height, bytes(32), EMPTY_ROOT, 0, 0, bytes(32), EMPTY_ROOT, 0, bytes(32), height, bytes(20))
    return Executed(Block(head, ()), None, (), (), bytes(32))


def image(height: int) -> SnapshotImage:
    return SnapshotImage(executed(height).block.header, bytes(32), {b"k": b"v"})


class Script:
    """A core whose answers the test writes; what it was given stands in `inputs`."""

    def __init__(self) -> None:
        self.inputs: list[Input] = []
        self.followed: list[bool] = []
        """Of each input, whether it was told that more come at once."""
        self.reply: Callable[[Input], Effects | None] = lambda _: None
        self.stepped = asyncio.Event()

    def step(self, now_ms: int, event: Input, *, more: bool = False) -> Effects:
        self.inputs.append(event)
        self.followed.append(more)
        self.stepped.set()
        return self.reply(event) or Effects()

    def status(self, now_ms: int) -> ReplicaStatus:
        raise NotImplementedError


class NotedLog:
    """A log whose syncs the test sees among the moves, and may let fail."""

    def __init__(self, moves: list[Any]) -> None:
        self.moves = moves
        self.records: list[WalRecord] = []
        self.durable = self.written = 0
        self.error: Exception | None = None

    @property
    def end(self) -> int:
        return self.durable

    def append(self, records: Sequence[WalRecord], *, compacted: bool = False) -> int:
        self.records.extend(records)
        return len(self.records)

    def write(self) -> None:
        if self.error is not None:
            raise self.error
        self.written = len(self.records)

    def flush(self) -> int:
        self.moves.append(("sync", len(self.records)))
        if self.error is not None:
            raise self.error
        self.durable = len(self.records)
        return self.durable

    def drop_before(self, index: int) -> None:
        self.moves.append(("drop", index))

    def close(self) -> None:
        self.moves.append("closed")


class NotedTransport:
    peers = (1, 2, 3)

    def __init__(self, moves: list[Any]) -> None:
        self.moves = moves
        self.sent = asyncio.Event()
        self.on_send: Callable[[bytes], None] = lambda _: None
        self.receiver: Receiver | None = None

    async def start(self, receiver: Receiver, boot_nonce: int) -> None:
        self.receiver = receiver
        self.moves.append(("up", boot_nonce))

    def send(self, peer: int, lane: TrafficClass, data: bytes) -> None:
        self.on_send(data)
        message = decode_message(data)
        self.moves.append(("send", peer, lane, message.height if isinstance(message, Commit) else message))
        self.sent.set()

    async def call(self, peer: int, request: bytes, timeout_ms: int) -> bytes:
        raise Unavailable("nobody")

    def endpoints(self) -> dict[int, str]:
        return {}

    def cut(self, peer: int, reason: str) -> None:
        self.moves.append(("cut", peer))

    def links(self) -> list[LinkView]:
        return [LinkView(peer, True, 0, "", 0) for peer in (1, 2, 3)]

    async def stop(self) -> None:
        self.moves.append("down")


class NotedStore:
    def __init__(self, moves: list[Any]) -> None:
        self.moves = moves
        self.error: Exception | None = None
        self.disk_error: Exception | None = None

    def height(self) -> int:
        return 0

    def append(self, stored: StoredBlock, events: Sequence[bytes], writes: Any = None) -> None:
        if self.error is not None:
            raise self.error
        self.moves.append(("block", stored.block.header.height))

    def sync_to_disk(self) -> None:
        self.moves.append("written out")
        if self.disk_error is not None:
            raise self.disk_error

    def save_snapshot(self, snapshot: SnapshotImage) -> None:
        self.moves.append(("snapshot", snapshot.height))


class ManualClock:
    def __init__(self) -> None:
        self.now = 1_000
        self.alarms: list[tuple[int, Callable[[], None], list[bool]]] = []

    def now_ms(self) -> int:
        return self.now

    def call_at(self, deadline_ms: int, call: Callable[[], None]) -> Any:
        cancelled = [False]
        self.alarms.append((deadline_ms, call, cancelled))

        class Handle:
            def cancel(self) -> None:
                cancelled[0] = True

        return Handle()

    def advance(self, to: int) -> None:
        self.now = to
        due = [a for a in self.alarms if a[0] <= to]
        self.alarms = [a for a in self.alarms if a[0] > to]
        for _, call, cancelled in due:
            if not cancelled[0]:
                call()


class Bench:
    """A driver among stand-ins. `moves` is everything that left it, in order."""

    def __init__(self, kind: type[Driver] = Driver) -> None:
        self.moves: list[Any] = []
        self.core, self.log = Script(), NotedLog(self.moves)
        self.transport, self.store, self.clock = NotedTransport(self.moves), NotedStore(self.moves), ManualClock()
        self.alarms: list[str] = []
        self.driver = kind(
            self.core,
            clock=self.clock,
            transport=self.transport,
            log=self.log,
            store=self.store,
            on_alarm=self.alarms.append,
        )

    async def receive(self, message: Any, peer: int = 1, lane: TrafficClass = TrafficClass.CONSENSUS) -> None:
        await self.driver.received(peer, lane, encode_message(message))

    def syncs(self) -> int:
        return sum(move[0] == "sync" for move in self.moves)

    def sends(self) -> list[int]:
        return [move[3] for move in self.moves if move[0] == "send" and move[1] == 1]


def numbered(reply: Callable[[int], Effects]) -> Callable[[Input], Effects | None]:
    """A script for received votes, by their height."""
    return lambda event: reply(event.message.height) if isinstance(event, Recv) else None
