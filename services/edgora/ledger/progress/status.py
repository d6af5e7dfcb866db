"""Value types that describe the status of a replica.

The head is the last block that the replica has committed and executed. Validators are given by index.
"""

import msgspec

from edgora.wire.ledger import pbft
from edgora.wire.ledger.restarts import Ticket
from edgora.wire.reasons import CONSENSUS_WAITS
from edgora.wire.troubles import Trouble


class WaitReason(msgspec.Struct, frozen=True):
    """Why consensus waits: a code of `wire.reasons.CONSENSUS_WAITS`, and the numbers in its sentence."""

    code: str
    numbers: dict[str, int] = {}
    silent: tuple[int, ...] = ()
    """Validators whose vote or message is still missing."""

    def sentence(self) -> str:
        """Return the reason as a sentence, followed by the validators that we are waiting for."""
        validators = ", ".join(map(str, self.silent))
        text = CONSENSUS_WAITS[self.code].sentence.format(**self.numbers)
        return f"{text}; silent: {validators}" if validators else text


class VoteStatus(msgspec.Struct, frozen=True):
    """The validators that have and have not voted for the next height in this view."""

    height: int
    prepared: tuple[int, ...]
    committed: tuple[int, ...]
    silent: tuple[int, ...]


class PeerStatus(msgspec.Struct, frozen=True):
    """What a peer reported in its latest STATUS message. `age_ms` is the time since we last heard from the peer."""

    index: int
    view: int
    active: bool
    height: int
    checkpoint: int
    age_ms: int


class ReplicaStatus(msgspec.Struct, frozen=True):
    index: int
    epoch: int
    view: int
    active: bool
    """Whether `view` has started. False while we wait for its NEW_VIEW."""
    primary: int
    height: int
    """The height of the head: the last committed and executed block."""
    block_hash: bytes
    time_ms: int
    """Header time of the head."""
    state_root: bytes
    certified: int
    """The highest height whose results are in a committed header."""
    accepted: int
    """Last height accepted in this view."""
    tip_view: int
    """The view of the tip, the highest prepare or commit certificate that we know; 0 if there is none."""
    tip_height: int
    checkpoint: int
    """The height of the last stable checkpoint."""
    pool: int
    """The number of transactions in the pool."""
    pool_octets: int
    oldest_wait_ms: int
    """How long the oldest ready transaction has been ready; 0 if there is none."""
    timeout_ms: int
    """How long pending work may wait for a commit in this view."""
    timers: dict[str, int]
    """Armed timers and their deadlines, in ms of the wall clock."""
    votes: VoteStatus
    peers: tuple[PeerStatus, ...]
    waiting: WaitReason
    left_because: str
    """Why we left the previous view. Empty once the current view is active."""
    evidence: tuple[pbft.Evidence, ...]
    halted: str | None
    """Why we stopped voting for good, if we did."""
    validators: tuple[bytes, ...] = ()
    """The validators' addresses, by index."""
    servers: tuple[int, ...] = ()
    """The validators' server ids, by index."""
    earlier_servers: tuple[tuple[int, ...], ...] = ()
    """The same for each earlier epoch, by its number."""
    why_observing: str = ""
    """Why this validator has lost its vote, and what it waits for; empty if it has not."""
    last_batch: int = 0
    """The id of the newest batch that the ledger knows."""
    may_vote: bool = False
    halt_trouble: Trouble | None = None
    """`halted` as cause and fix."""
    used_tickets: tuple[Ticket, ...] = ()
    """The tickets of the restarts that a quorum has certified."""

    def server_id(self, epoch: int, index: int) -> int:
        """Return the server id of the validator that has this index in this epoch or an earlier one."""
        return (self.earlier_servers[epoch] if epoch < len(self.earlier_servers) else self.servers)[index]
