"""The restart of a ledger that has lost its quorum, and the views that follow it (ledger.md 12).

The restart block ends its epoch with a handover to the same validators. All later epochs begin in a view that follows
from that block's time, so nothing that is signed in them can contradict a signature whose record was lost. The epoch of
a validator's return gets such a view from the block before it.
"""

import re
from typing import Self

import msgspec

from edgora.wire.encoding.codec import U32, U64
from edgora.wire.errors import Refused
from edgora.wire.ledger.blocks import Header
from edgora.wire.units import ZERO_ADDRESS

_VIEWS_PER_S = 2**20
"""Far more views, and epochs, than a ledger uses. Their product with a Unix time is still exact in JavaScript."""
_HASH_OCTETS = 8
"""A ticket only tells certified blocks apart, and people pass it on."""


class Ticket(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """What operators agree on for a restart: the last block that stays, and the time of this attempt."""

    height: U64
    hash_prefix: bytes
    time_s: U32

    @classmethod
    def after(cls, height: int, block_hash: bytes, time_s: int) -> Self:
        return cls(height, bytes(block_hash[:_HASH_OCTETS]), time_s)

    @classmethod
    def parse(cls, text: str) -> Self:
        """Read what `str` writes. Raises Refused."""
        found = re.fullmatch(r"([0-9]{1,18})-([0-9a-f]{16})-([0-9]{1,10})", text.strip().lower())
        if found is None or int(found[3]) >= 2**32:
            fix = "copy it whole from `edgora consortium restart`, run without a ticket"
            raise Refused(f"{text!r:.80} is no ticket", field="ticket", fix=fix)
        return cls(int(found[1]), bytes.fromhex(found[2]), int(found[3]))

    def __str__(self) -> str:
        return f"{self.height}-{self.hash_prefix.hex()}-{self.time_s}"


def is_restart(header: Header) -> bool:
    """Whether this is a restart block. Any block that a primary proposes names its proposer."""
    return header.proposer == ZERO_ADDRESS and header.next_epoch != bytes(32)


def first_view_at(time_ms: int) -> int:
    """Return a view that no ledger has used before this time."""
    return time_ms // 1000 * _VIEWS_PER_S


def checkpoint_epoch(epoch: int, first_view: int) -> int:
    """Return what a CHECKPOINT names as its epoch. It has no view, and must differ from those that a restart dropped."""
    return first_view + epoch


def split_checkpoint_epoch(named: int) -> tuple[int, int]:
    """Return the (epoch, first view) that a CHECKPOINT names."""
    epoch = named % _VIEWS_PER_S
    return epoch, named - epoch
