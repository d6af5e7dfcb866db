"""What a replica of the tests runs on: keys, a small replicated application, and a disk in memory."""

from collections.abc import Mapping, Sequence

import msgspec

from edgora.crypto.sign import SigningKey
from edgora.ledger.effects import DurableState, Effects, SnapshotImage
from edgora.ledger.storage.snapshot import decode_snapshot, encode_snapshot
from edgora.ledger.storage.wal import LogCursor, scan
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger.application import Applied, Outcome
from edgora.wire.ledger.blocks import BlockContext, OrderedTx

GENESIS_ID = keccak(b"test genesis")
DOMAIN = Domain.ledger(7, GENESIS_ID)
START = 1_700_000_000_000
KEYS = [SigningKey.derived(f"validator {i}") for i in range(7)]
CLIENTS = [SigningKey.derived(f"client {i}") for i in range(8)]


class Noted(msgspec.Struct, frozen=True):
    """Event of the test application."""

    key: bytes
    value: bytes


class Registers:
    """key=value payloads set a register; "wake T" asks to be woken at T; "+key" counts executions."""

    is_wake_urgent = True
    seals_are_urgent = True
    draw_patience_ms = 250

    def __init__(self, known: Sequence[bytes]) -> None:
        self.state: dict[bytes, bytes] = {b"known/" + address: b"" for address in known}
        self.blocks: list[tuple[int, int]] = []
        self.versions: list[int] = []

    def is_seal_urgent(self, _events: Sequence[object], _tx_count: int) -> bool:
        return self.seals_are_urgent

    def apply(self, block: BlockContext, txs: Sequence[OrderedTx]) -> Applied:
        writes: dict[bytes, bytes | None] = {}
        outcomes, events = [], []
        wake = self.state.get(b"wake")
        if wake is not None and int(wake) <= block.time_ms:
            writes[b"wake"] = None
            writes[b"woken"] = b"%d" % block.height
            events.append(Noted(b"woken", wake))
        for ordered in txs:
            payload = ordered.tx.payload
            if payload.startswith(b"wake "):
                writes[b"wake"] = payload[5:]
            elif payload.startswith(b"+"):
                count = int(writes.get(payload[1:]) or self.state.get(payload[1:]) or b"0") + 1
                writes[payload[1:]] = b"%d" % count
            elif b"=" in payload:
                key, value = payload.split(b"=", 1)
                writes[key] = value
                events.append(Noted(key, value))
            else:
                outcomes.append(Outcome(16))
                continue
            outcomes.append(Outcome(0, payload[:4]))
        for key, value in writes.items():
            if value is None:
                self.state.pop(key, None)
            else:
                self.state[key] = value
        self.blocks.append((block.height, block.time_ms))
        self.versions.append(block.version)
        return Applied(outcomes, writes, events)

    def knows(self, sender: bytes) -> bool:
        return b"known/" + sender in self.state

    def may_validate(self, _address: bytes, server: int) -> bool:
        return b"unfit/%d" % server not in self.state

    def wake_at(self) -> int | None:
        wake = self.state.get(b"wake")
        return None if wake is None else int(wake)

    def snapshot(self) -> Mapping[bytes, bytes]:
        return dict(self.state)

    def restore(self, state: Mapping[bytes, bytes]) -> None:
        self.state = dict(state)

    def precheck(self, tx: OrderedTx) -> Outcome:
        return Outcome(0)


class Disk:
    """What survives a crash."""

    def __init__(self) -> None:
        self.segments: dict[int, bytearray] = {}
        self.cursor = LogCursor(segment_octets=2**20)
        self.snapshot: bytes | None = None
        self.boots = 0

    def write(self, effects: Effects) -> None:
        if effects.snapshot is not None:
            self.snapshot = encode_snapshot(effects.snapshot)
        if effects.compacted:
            self.cursor.segment = None  # these records replace all others: they start a segment of their own
        writes = self.cursor.place(effects.persist)
        for segment, offset, data in writes:
            self.segments.setdefault(segment, bytearray())[offset:] = data
        if effects.compacted:
            for old in [s for s in self.segments if s < writes[0].segment]:
                del self.segments[old]

    def read(self) -> DurableState:
        found = scan([(first, bytes(data)) for first, data in sorted(self.segments.items())], 2**20)
        self.cursor = found.cursor
        self.boots += 1
        image: SnapshotImage | None = None if self.snapshot is None else decode_snapshot(self.snapshot)
        return DurableState(image, found.records, self.boots)
