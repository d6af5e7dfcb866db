"""Parameters, payloads and events of work rounds (market.md 11).

A work round is a proof-of-work race for the first turn to publish a batch. Each server in the race, a miner, is
granted a hash power, which multiplies its target. The validators propose the grants, which their allocators compute. A
consortium enables work rounds by including their parameters in its genesis document (`genesis.WorkGenesis`).

"Trust" in a name means a server's reputation, in millionths (ppm): the time that UEs desired for its tasks over the
time that they took. The `score` of a set of grants is the sum of hash power x reputation.
"""

from edgora.wire.encoding.codec import B32, U16, U32, U48, U64, U96, U128, WireEvent, WireStruct
from edgora.wire.encoding.hashing import keccak
from edgora.wire.units import Digest

PPM = 1_000_000

Grant = tuple[U16, U32]
"""(server id, hash power)."""
ServerReputation = tuple[U16, U32]
"""(server id, reputation in millionths)."""


class WorkParams(WireStruct, frozen=True):
    """Parameters of work rounds."""

    pace_ms: int = 10_000
    """Intended average duration of a round. The base target is adjusted every 64 rounds to keep this pace."""
    tries_per_s: int = 1_000
    """Hashes per second that count for each server. A grant changes only the chance that each hash wins."""
    least: int = 20
    """Minimum hash power of a server."""
    greatest: int = 100
    """Maximum hash power, which only a server with the best reputation may be granted."""
    mean: int = 60
    """Hash power budget per server: all grants add up to at most this value times the number of servers."""
    best_ppm: int = 1_000_000
    """Best reputation, in millionths. It allows the `greatest` hash power.

    Reputation is capped at this value, because a server could inflate it by running its own tasks quickly.
    """
    prefer: str = ""
    """Name of a policy whose valid grants win even against a higher score."""
    fixed_gwei: int = 0
    """Reward for publishing a batch."""
    line_gwei: int = 0
    """Reward for each task that the batch pays."""


# ---- payloads of transactions ----------------------------------------------------------------------------------------


class WorkPayload(WireStruct, frozen=True):
    """A server's proof of work. All fields are hashed, so it is valid only for this server, round and history."""

    round: U64
    previous: B32
    """The winning proof of the previous round."""
    batch: B32
    """The hash of the batch that opened the round."""
    server: U16
    nonce: U64

    @property
    def digest(self) -> Digest:
        return work_digest(work_prefix(self), self.nonce)


def work_prefix(proof: WorkPayload) -> bytes:
    """Return the prefix that all hash inputs of one server in one round share."""
    return proof.round.to_bytes(8, "big") + proof.previous + proof.batch + proof.server.to_bytes(2, "big")


def work_digest(prefix: bytes, nonce: int) -> Digest:
    """Return the hash for `nonce`. The proof is valid if this hash is below the server's target."""
    return keccak(prefix + nonce.to_bytes(8, "big"))


class GrantsPayload(WireStruct, frozen=True):
    """A validator's proposal: the hash power of every miner in the next work round."""

    round: U64
    """The work round that the grants are for."""
    grants: tuple[Grant, ...]
    """Sorted by server id."""
    policy: str


class GrantsInstance(WireStruct, frozen=True):
    """The allocators' input for the grants of the next work round. On the ledger, WorkRoundOpened carries this data."""

    round: U64
    params: WorkParams
    trusted: tuple[ServerReputation, ...]
    """The reputation of each miner."""


# ---- events ----------------------------------------------------------------------------------------------------------


class WorkRoundOpened(WireEvent, frozen=True):
    """A race began. Every proof must repeat `round`, `previous` and `batch`: see `WorkPayload`."""

    round: U64
    previous: B32
    batch: B32
    base: B32
    """The proof-of-work target for a hash power of 1."""
    grants: tuple[Grant, ...]
    proposer: U16 | None
    """The server that proposed the grants, or None if the built-in grants apply."""
    policy: str
    score: U128
    trusted: tuple[ServerReputation, ...]
    """The reputations against which grants for the next round are checked."""


class GrantsProposed(WireEvent, frozen=True):
    """A validator proposed valid grants for the next work round."""

    round: U64
    server: U16
    policy: str
    score: U128
    grants: tuple[Grant, ...]


class WorkWon(WireEvent, frozen=True):
    """A server won the round. It gets the first turn to publish the next batch that freezes."""

    round: U64
    server: U16
    nonce: U64
    proof: B32
    took_ms: U48


class WorkOrphaned(WireEvent, frozen=True):
    """A valid proof came after that of the winner."""

    round: U64
    server: U16
    winner: U16


class BatchPublisher(WireEvent, frozen=True):
    """A batch was frozen, and the winner of a work round has the first turn to publish it."""

    batch_id: U64
    server: U16
    round: U64
    reward: U96  # in wei


class RewardPaid(WireEvent, frozen=True):
    """The chain settled a batch that rewards its publisher."""

    batch_id: U64
    server: U16
    wei: U96


class TrustChanged(WireEvent, frozen=True):
    """A server's reputation after an ended task."""

    server: U16
    offer_id: B32
    desired_ms: U32
    actual_ms: U32
    paid: bool
    """False if the task was late or the filed result was wrong."""
    trust_ppm: U32
