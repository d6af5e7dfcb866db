"""The requests of validators that want their vote back, and how often each may cause an epoch (ledger.md 12)."""

import msgspec

from edgora.wire.encoding.codec import U64, decode, encode
from edgora.wire.ledger.application import LEDGER_KEY_PREFIX

_PREFIX = LEDGER_KEY_PREFIX + b"return/"
_GAP_MS = 86_400_000
"""Each epoch costs gas, so in the long run a validator may cause only one in this time."""
_BURST = 3
"""An honest operator may need a few tries on one bad day."""


class ReturnRecord(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    nonce: U64
    epoch: U64
    """The epoch in which the nonce came to the ledger. Any later one is safe for the start that chose it."""
    rested_ms: U64 = 0
    """When the validator has its whole allowance again."""

    @property
    def allowed_ms(self) -> int:
        """The time from which the validator may cause another epoch."""
        return max(0, self.rested_ms - (_BURST - 1) * _GAP_MS)


class Returns:
    """Each validator's last request, by address."""

    def __init__(self) -> None:
        self.records: dict[bytes, ReturnRecord] = {}

    def note(self, sender: bytes, nonce: int, epoch: int, writes: dict[bytes, bytes | None]) -> ReturnRecord:
        record = self.records.get(sender)
        if record is None or record.nonce != nonce:
            self._put(sender, ReturnRecord(nonce, epoch, record.rested_ms if record else 0), writes)
        return self.records[sender]

    def charge(self, sender: bytes, now_ms: int, writes: dict[bytes, bytes | None]) -> None:
        """Count an epoch against the validator's allowance."""
        record = self.records[sender]
        self._put(sender, ReturnRecord(record.nonce, record.epoch, max(record.rested_ms, now_ms) + _GAP_MS), writes)

    def _put(self, sender: bytes, record: ReturnRecord, writes: dict[bytes, bytes | None]) -> None:
        self.records[sender] = record
        writes[_PREFIX + sender] = encode(record)

    def restore(self, state: dict[bytes, bytes]) -> None:
        self.records = {
            key[len(_PREFIX) :]: decode(value, ReturnRecord) for key, value in state.items() if key.startswith(_PREFIX)
        }
