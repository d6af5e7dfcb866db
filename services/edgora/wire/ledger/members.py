"""The validators of an epoch, and how one set hands over to the next (ledger.md 13).

The last header of an epoch commits to the next set. Anyone who knows the validators of one epoch can verify the next
set from that header and its certificate.
"""

from collections.abc import Sequence
from typing import Annotated

import msgspec

from edgora.wire.encoding.codec import B20, B32, U16, U64, encode
from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger.blocks import Certificate, Epoch, Header, validators_hash
from edgora.wire.units import Digest

MIN_MEMBERS = 4
"""The minimum size of a validator set. The contract refuses smaller sets."""
_MAX_MEMBERS = 64


class Member(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A validator of an epoch after the first. The genesis document lists those of the first epoch, the founders."""

    address: B20
    server: U16
    """The server id that the contract assigned to this address. A founder's id is its index in the genesis document."""
    link_key: bytes
    """SPKI DER of its TLS key."""
    endpoint: Annotated[str, msgspec.Meta(max_length=255)] = ""
    """The host:port at which the other nodes connect to it. If empty, they keep using the address that they have."""


Members = Annotated[tuple[Member, ...], msgspec.Meta(max_length=_MAX_MEMBERS)]


def members_hash(members: Sequence[Member]) -> Digest:
    """Return `Epoch.params_hash` of a later epoch. It covers only the members: genesis fixes the parameters."""
    return keccak(encode(members))


def epoch_hash(number: int, first_height: int, members: Sequence[Member]) -> Digest:
    """Return the hash of an epoch, as it appears in `next_epoch` of the previous epoch's last header."""
    addresses = tuple(member.address for member in members)
    return Epoch(number, first_height, validators_hash(addresses), members_hash(members)).struct_hash()


class NextMembers(msgspec.Struct, frozen=True, array_like=True, tag=True, forbid_unknown_fields=True):
    """Payload of RECONFIG: a validator approves the whole set of the next epoch.

    The class's name is encoded, to tell this payload from `ledger.Upgrade`.
    """

    epoch: U64
    """The number of the next epoch. It keeps an approval from counting towards a later change."""
    members: Members


class Return(msgspec.Struct, frozen=True, array_like=True, tag=True, forbid_unknown_fields=True):
    """Payload of RECONFIG: a validator that may have lost votes asks for a new epoch, in which it can vote again."""

    nonce: U64
    """The random number of this start. It proves to the sender that an epoch began after that start."""
    epoch: U64
    """The only epoch in which it counts. Later, it would make its sender believe that a second process has its key."""


class EpochRecord(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """An epoch after the first, as the ledger's state keeps it."""

    number: U64
    first_height: U64
    members: Members
    parent: B32 = bytes(32)
    """The hash of the previous epoch's last block. All zeros until that block exists."""

    @property
    def hash(self) -> Digest:
        return epoch_hash(self.number, self.first_height, self.members)

    @property
    def addresses(self) -> tuple[bytes, ...]:
        return tuple(member.address for member in self.members)


class Handover(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A proof of the next epoch's validators, for anyone who knows the validators of the ending epoch."""

    header: Header
    """The last header of the ending epoch."""
    certificate: Certificate
    """The commit certificate of this very block, not of a later one."""
    members: Members
    """The validators of the next epoch."""

    @property
    def addresses(self) -> tuple[bytes, ...]:
        """The addresses of the next epoch's validators, by index."""
        return tuple(member.address for member in self.members)

    def is_consistent(self) -> bool:
        """Return whether the header commits to `members`, and the certificate to the header.

        The signatures are not checked.
        """
        header = self.header
        next_epoch = epoch_hash(header.epoch + 1, header.height + 1, self.members)
        return (header.next_epoch, self.certificate.vote.block_hash) == (next_epoch, header.hash)
