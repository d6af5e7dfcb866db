"""The payloads with which a consortium decides who sells, and which policies it prefers (market.md 3)."""

from edgora.wire.encoding.codec import B20, B65, U16, WireStruct
from edgora.wire.encoding.eip712 import Typed


class Permit(WireStruct, frozen=True):
    """A validator's vote that somebody may sell, or may not."""

    subject: U16 | B20 | None
    """A server's id, a wallet for all sellers that it has endorsed, or None for anybody with a stake."""
    allowed: bool


class Endorsed(Typed, frozen=True):
    """The statement with which a wallet answers for a seller's key."""

    TYPE = "Endorsed(address seller)"

    seller: B20


class Endorsement(WireStruct, frozen=True):
    """A wallet's signature over `Endorsed`. The contract's `owner` cannot serve, since a server names whom it likes."""

    wallet: B20
    signature: B65


class Preference(WireStruct, frozen=True):
    """Values for the market's `prefer` and `floor_bps`, and for `prefer` of work rounds."""

    policy: str
    floor_bps: U16
    grants_policy: str = ""
