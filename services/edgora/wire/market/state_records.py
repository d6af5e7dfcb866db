"""State records that clients read with a proof: their keys and their leading fields.

`market.model.records` defines the remaining fields. New fields are added at the end of a record, so clients of any
release can read it. Keys start with "m/" for the market, then "s/" for a server or "a/" for an account.
"""

import msgspec

from edgora.foundation.decoding import prepared
from edgora.wire.encoding.codec import B20, B32, U16, U48, U96
from edgora.wire.errors import WireError
from edgora.wire.market.transactions import Advert


def server_key(server: int) -> bytes:
    return b"m/s/" + server.to_bytes(2, "big")


def terms_key(server: int) -> bytes:
    """The key of the server's `terms.Terms`. It has no value if the server's newest advert has no terms."""
    return b"m/o/" + server.to_bytes(2, "big")


def admission_key(server: int) -> bytes:
    """The key of the server's `ServerAdmission`. It has no value until a validator has voted on the server."""
    return b"m/A/" + server.to_bytes(2, "big")


def account_key(ue: bytes) -> bytes:
    return b"m/a/" + ue


class ServerTerms(msgspec.Struct, frozen=True, array_like=True):
    """What a server sells, and the hash of its key document."""

    id: U16
    signer: B20
    meta_hash: B32
    registered: bool = False
    """Whether the server is registered on the chain. Until then, the contract refuses batches that name the server."""
    leaving: bool = False
    """Whether the server's stake is unbonding or was slashed."""
    tip: B32 | None = None
    """The tip of the server's hash chain, whose links feed the random draws for audits (`market.audits.draws`)."""
    advert: Advert | None = None
    """The newest advert, even if it has expired."""
    advert_ms: U48 = 0
    """When the newest advert was filed."""
    fit: bool = False
    """False from a failure of the server until its next advert. Meanwhile it gets no new work."""
    credit: U48 = 0
    """The fuel that the server may hold at once."""

    @property
    def has_withdrawn(self) -> bool:
        return self.advert is not None and not self.advert.capacity

    def is_live(self, now_ms: int) -> bool:
        """Return whether the server may get new work."""
        sells = self.advert is not None and self.advert.capacity > 0 and self.advert.until_ms > now_ms
        return sells and self.fit and self.registered and not self.leaving


class ServerAdmission(msgspec.Struct, frozen=True, array_like=True):
    """Whether a quorum has admitted a server to audit."""

    admitted: bool = False


class AccountTotals(msgspec.Struct, frozen=True, array_like=True):
    """A UE's deposit as the validators have seen it, in wei."""

    ue: B20
    balance: U96
    spent: U96
    """The total ever paid from the deposit. A voucher caps this total."""
    reserved: U96
    """The maximum cost of the UE's unfinished tasks that are paid by voucher."""


def read_record[R: msgspec.Struct](value: bytes, kind: type[R]) -> R:
    """Decode the leading fields of a proven record. Raises WireError."""
    try:
        return msgspec.msgpack.decode(value, type=prepared(kind))
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise WireError(f"{kind.__name__}: {error}") from None
