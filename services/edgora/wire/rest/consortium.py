"""The REST resource with a consortium's decisions on sellers and policies: /v1/consortium."""

from dataclasses import dataclass

from edgora.wire.rest.shapes import Hex20


@dataclass(frozen=True, slots=True, kw_only=True)
class Permit:
    """Whether somebody may sell, and the server ids of the validators whose votes on that lack a quorum."""

    allowed: bool
    votes_for: list[int]
    votes_against: list[int]


@dataclass(frozen=True, slots=True, kw_only=True)
class WalletPermit(Permit):
    wallet: Hex20


@dataclass(frozen=True, slots=True, kw_only=True)
class SellerPermit(Permit):
    server: int
    signer: Hex20
    decision: bool | None
    """Whether a quorum has approved this very server, or removed it. Null if it has done neither."""
    wallet: Hex20 | None
    """The wallet that has signed its key."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Preference:
    """The policies whose proposals win rounds of tasks and work rounds. An empty name prefers none."""

    policy: str
    floor_bps: int
    grants_policy: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Consortium:
    """Who may sell, and which policies are preferred."""

    can_vote: bool
    """False until a stored ledger has reached the rules under which this release works."""
    quorum: int
    anybody: Permit
    """Allowed in an open consortium."""
    wallets: list[WalletPermit]
    sellers: list[SellerPermit]
    """The bonded servers that are no validators."""
    preference: Preference
    preference_votes: dict[str, Preference]
    """By server id, the votes of validators that lack a quorum."""
