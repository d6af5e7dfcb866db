"""Begin to vote, after a start has found that this is safe (ledger.md 12)."""

from edgora.ledger.agreement import checkpoints
from edgora.ledger.effects import ALL, VotingStatus
from edgora.ledger.model.state import ReplicaState
from edgora.ledger.recovery import sync


def begin(replica: ReplicaState, first_epoch: int) -> None:
    """Vote from this epoch on, in which our key has signed nothing, and have the driver record that."""
    replica.voting_epoch = replica.out.voting_epoch = first_epoch
    replica.out.voting_status = VotingStatus.VOTES
    replica.why_observing = ""
    resume(replica)


def resume(replica: ReplicaState) -> None:
    """Vote on from what the log holds."""
    replica.voting_status = VotingStatus.VOTES
    replica.view.entered_ms = replica.timers.heartbeat_ms = replica.now  # the primary's timeouts start only now
    checkpoints.vote_for_missed(replica)
    replica.send(ALL, sync.own_status(replica))  # other validators on their first start are waiting for our STATUS
