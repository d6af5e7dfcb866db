"""The records of work rounds (market.md 11). A consortium without such rounds has none of these records.

In a work round, servers (the miners) race by proof of work for the first turn to publish a batch of task payments.
"""

from typing import NamedTuple

import msgspec

from edgora.wire.encoding.codec import B32, U16, U32, U48, U64, U96, U128, from_u96, to_u96
from edgora.wire.market.work import Grant, ServerReputation


class _Record(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    pass


class WorkRound(_Record, frozen=True):
    """The newest work round, open or won."""

    number: U64
    opened_ms: U48
    previous: B32
    """The proof that won the round before; the genesis id in the first one."""
    batch: B32
    """The hash of the batch whose freezing, the fixing of its content, opened the round."""
    base_target: B32
    """The proof-of-work target for a hash power of 1."""
    grants: tuple[Grant, ...]
    """The hash power of each miner, sorted by server id."""
    next_miners: tuple[ServerReputation, ...]
    """The miners of the next round, each with the reputation against which proposed grants are checked."""
    spent_ms: U64 = 0
    """The total duration of the rounds that were won since the base target was last set."""
    winner: U16 | None = None
    proof: B32 = bytes(32)
    orphans: tuple[U16, ...] = ()
    """Servers whose valid proof came too late."""


class ProposedGrants(_Record, frozen=True):
    """The grants that a validator proposed for the next work round."""

    order: U64
    """A sequence number that sorts the proposals by arrival."""
    grants: tuple[Grant, ...]
    policy: str
    score: U128
    """The sum of hash power x reputation over the miners. The best score wins."""


class Publisher(_Record, frozen=True):
    """The server that has the first turn to publish the newest batch."""

    batch: U64
    server: U16
    round: U64
    """The number of the work round that the server won."""
    reward: U96
    """The reward in wei that the batch pays the publisher."""


class LatencySample(_Record, frozen=True):
    """The contribution of one ended task to a server's reputation."""

    offer_id: B32
    desired_ms: U32
    """The latency that the task's offer asked for."""
    actual_ms: U32
    paid: bool


class Miner(NamedTuple):
    """A server's record in work rounds: the decaying latency sums behind its reputation, and its winnings."""

    desired_ms: int = 0
    actual_ms: int = 0
    samples: tuple[LatencySample, ...] = ()
    """The latencies of the most recent tasks, oldest first."""
    wins: int = 0
    orphans: int = 0
    """The number of the server's valid proofs that came after the winner's."""
    published: int = 0
    """The number of batches for which the server had the first turn to publish."""
    reward: int = 0
    """The total reward in wei that settled batches paid the server."""

    def to_wire(self) -> "MinerWire":
        reward = to_u96(self.reward)
        return MinerWire(self.desired_ms, self.actual_ms, self.samples, self.wins, self.orphans, self.published, reward)


class MinerWire(_Record, frozen=True):
    desired_ms: U64
    actual_ms: U64
    samples: tuple[LatencySample, ...]
    wins: U32
    orphans: U32
    published: U32
    reward: U96

    def to_record(self) -> Miner:
        reward = from_u96(self.reward)
        return Miner(self.desired_ms, self.actual_ms, self.samples, self.wins, self.orphans, self.published, reward)
