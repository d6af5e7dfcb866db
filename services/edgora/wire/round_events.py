"""The events of an allocation round: it opens, validators propose plans, and it closes with a winner.

A plan assigns tasks to servers, and `policy` names the algorithm that made it. `value` is what the plan is worth, and
`bound` is a claimed limit on the value of any plan; both are in wei. `market_events.Event` lists all events.
"""

import msgspec

from edgora.wire.codec import B32, U16, U32, U48, U64, U128, WireEvent
from edgora.wire.market import Reason
from edgora.wire.round_instance import RoundInstance

__all__ = [
    "Alternative",
    "Choice",
    "ProposalAccepted",
    "ProposalPart",
    "ProposalRefused",
    "RefusedPart",
    "RoundClosed",
    "RoundOpened",
]


class RoundOpened(WireEvent, frozen=True):
    instance: RoundInstance
    digest: B32
    """The hash of `instance`. A proposal must name it."""
    closes_ms: U48


class ProposalAccepted(WireEvent, frozen=True):
    round: U64
    server: U16
    policy: str
    value: U128
    bound: U128 | None
    placed: U16
    """The number of tasks that the plan assigns."""
    solver_ms: U32


class ProposalRefused(WireEvent, frozen=True):
    round: U64
    server: U16
    policy: str
    reason: Reason


class ProposalPart(msgspec.Struct, frozen=True, array_like=True):
    """An accepted proposal at the close of its round. `dropped` counts its assignments that became infeasible."""

    server: U16
    policy: str
    value: U128
    placed: U16
    dropped: U16
    bound: U128 | None
    solver_ms: U32


class RefusedPart(msgspec.Struct, frozen=True, array_like=True):
    """A refused proposal, as listed at the close of its round."""

    server: U16
    policy: str
    reason: Reason


class Alternative(msgspec.Struct, frozen=True, array_like=True):
    """A server that did not get the task. `value` is in wei, and a negative value is recorded as 0."""

    server: U16
    value: U128
    reason: Reason


class Choice(msgspec.Struct, frozen=True, array_like=True):
    """The server that got a task (None if no server did), and the three best alternatives."""

    offer_id: B32
    server: U16 | None
    alternatives: tuple[Alternative, ...]


class RoundClosed(WireEvent, frozen=True):
    """A round closed. `winner` is the server whose proposal took effect, or None if the built-in greedy plan did."""

    round: U64
    winner: U16 | None
    policy: str
    value: U128
    greedy: U128
    """The value of the greedy plan at the close."""
    bound: U128 | None
    """The lowest claimed bound, ignoring bounds below the winner's value.

    A round closes in the block that opened it if the ledger proves that no plan beats the greedy one by over 0.1%. The
    bound is then 0.1% above the winner's value.
    """
    bounds_dropped: U16
    """The number of claimed bounds that were ignored because they were below the winner's value."""
    accepted: tuple[ProposalPart, ...]
    refused: tuple[RefusedPart, ...]
    choices: tuple[Choice, ...]
