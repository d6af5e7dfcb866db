"""A small application of counters and alarms, to check that operations take effect exactly once (ledger.md 19: P6).

Each answer contains the value after the operation, so the answers reveal the order in which operations took effect.

State keys start with "n/" for a counter, "a/" for a pending alarm and "s/" for an enrolled sender.
"""

from collections.abc import Iterable, Mapping, Sequence
from enum import IntEnum

import msgspec

from edgora.wire.encoding.codec import U8, U32, U64, decode
from edgora.wire.errors import WireError
from edgora.wire.ledger.application import Applied, Outcome
from edgora.wire.ledger.blocks import BlockContext, Kind, LedgerCode, OrderedTx
from edgora.wire.units import Millis

LIMIT = 1_000_000
"""The maximum value of a counter. An addition that would exceed it is refused."""

OVER_LIMIT = 16
"""The receipt code of an addition that would exceed LIMIT."""

_OK = 0
"""The receipt code of a success."""

_FIRED_KEY = b"n/rung"
"""The state key of the number of alarms that have fired."""


class CounterAction(IntEnum):
    ADD = 0
    PUT = 1
    READ = 2
    ALARM = 3
    """Set an alarm that fires `amount` ms after the block's time."""
    ENROL = 4
    """Make the address in `key` a known sender."""


class CounterOp(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """Payload of a transaction to this application."""

    do: U8
    """A `CounterAction`."""
    key: bytes
    amount: U32


class AlarmRang(msgspec.Struct, frozen=True, array_like=True, tag=True):
    due_ms: U64
    height: U64


def _encode_u64(value: int) -> bytes:
    return value.to_bytes(8, "big")


class CounterApp:
    """The `Application` of the simulator's default load."""

    def __init__(self, known: Iterable[bytes]) -> None:
        self._genesis_senders = frozenset(known)
        self._state: dict[bytes, bytes] = {}
        self._alarms: list[int] = []
        """The due times of the pending alarms, earliest first. Each has the state key "a/" + due + height + index."""

    def knows(self, sender: bytes) -> bool:
        return sender in self._genesis_senders or b"s/" + sender in self._state

    def may_validate(self, _address: bytes, _server: int) -> bool:
        return True

    def wake_at(self) -> Millis | None:
        return Millis(self._alarms[0]) if self._alarms else None

    def snapshot(self) -> Mapping[bytes, bytes]:
        return dict(self._state)

    def restore(self, state: Mapping[bytes, bytes]) -> None:
        self._state = dict(state)
        due_times = (key[2:10] for key in state if key.startswith(b"a/"))  # the 8 bytes after the prefix
        self._alarms = sorted(int.from_bytes(due, "big") for due in due_times)

    def precheck(self, tx: OrderedTx) -> Outcome:
        try:
            decode(tx.tx.payload, CounterOp)
        except WireError:
            return Outcome(LedgerCode.BAD_PAYLOAD)
        return Outcome(_OK)

    def apply(self, block: BlockContext, txs: Sequence[OrderedTx]) -> Applied:
        writes: dict[bytes, bytes | None] = {}
        events: list[msgspec.Struct] = []
        outcomes = [self._execute(block, tx, index, writes) for index, tx in enumerate(txs)]
        while self._alarms and self._alarms[0] <= block.time_ms:
            self._fire_alarm(block, writes, events)
        return Applied(outcomes, writes, events)

    def _read_counter(self, key: bytes) -> int:
        return int.from_bytes(self._state.get(key, b""), "big")

    def _put(self, key: bytes, value: bytes, writes: dict[bytes, bytes | None]) -> None:
        self._state[key] = writes[key] = value

    def _execute(self, block: BlockContext, tx: OrderedTx, index: int, writes: dict[bytes, bytes | None]) -> Outcome:
        if tx.tx.kind == Kind.EVIDENCE:  # the ledger passes this kind on, but this application has no use for it
            return Outcome(LedgerCode.BAD_PAYLOAD)
        try:
            op = decode(tx.tx.payload, CounterOp)
        except WireError:
            return Outcome(LedgerCode.BAD_PAYLOAD)
        key = b"n/" + op.key
        value = self._read_counter(key)
        if op.do == CounterAction.ADD:
            if value + op.amount > LIMIT:
                return Outcome(OVER_LIMIT, _encode_u64(value))
            value += op.amount
        elif op.do == CounterAction.PUT:
            value = op.amount
        elif op.do == CounterAction.READ:
            return Outcome(_OK, _encode_u64(value))
        elif op.do == CounterAction.ALARM:
            due = block.time_ms + op.amount
            alarm_key = b"a/" + _encode_u64(due) + _encode_u64(block.height) + index.to_bytes(4, "big")
            self._put(alarm_key, b"\x01", writes)
            self._alarms = sorted([*self._alarms, due])
            return Outcome(_OK, _encode_u64(due))
        elif op.do == CounterAction.ENROL and len(op.key) == 20:  # the length of an address
            self._put(b"s/" + op.key, b"\x01", writes)
            return Outcome(_OK, _encode_u64(1))
        else:
            return Outcome(LedgerCode.BAD_PAYLOAD)
        self._put(key, _encode_u64(value), writes)
        return Outcome(_OK, _encode_u64(value))

    def _fire_alarm(self, block: BlockContext, writes: dict[bytes, bytes | None], events: list[msgspec.Struct]) -> None:
        due = self._alarms.pop(0)
        key = min(k for k in self._state if k.startswith(b"a/" + _encode_u64(due)))
        del self._state[key]
        writes[key] = None
        self._put(_FIRED_KEY, _encode_u64(self._read_counter(_FIRED_KEY) + 1), writes)
        events.append(AlarmRang(due, block.height))
