"""Get the vote of a restored validator back (ledger.md 12).

The validator puts the random number of this start on the ledger, which then begins a new epoch. An epoch that began
after that number also began after this start, so no earlier life of the key has signed in it.
"""

from edgora.ledger.agreement import gossip
from edgora.ledger.effects import ClientTx, VotingStatus
from edgora.ledger.execution.returns import ReturnRecord
from edgora.ledger.model.state import ReplicaState
from edgora.ledger.recovery import sync, voting
from edgora.wire.encoding.codec import encode
from edgora.wire.ledger.blocks import Kind, SignedTx, Tx
from edgora.wire.ledger.members import Return
from edgora.wire.versions import rules_of

_LANE = 99
"""A lane that no other part of a node uses."""
_MAX_PAUSE_MS = 60_000


def advance_return(replica: ReplicaState) -> bool:
    """Ask for a new epoch if that is due, or vote if it has begun. Return True if we start to vote."""
    if replica.voting_status in {VotingStatus.VOTES, VotingStatus.CHECKING}:
        # That process will vote in the next epoch, so this one must not.
        other = replica.executor.members.returns.records.get(replica.address)
        if other is not None and other.epoch >= replica.voting_epoch:
            replica.observe("another start of its key has asked to return; if that one still runs, stop one of the two")
    if replica.voting_status is not VotingStatus.LOST_LOG or replica.me < 0 or replica.attempt is not None:
        return False
    record = _own_record(replica)
    if record is not None and record.epoch < replica.config.epoch:
        replica.search = None  # any sign would be of an earlier epoch
        voting.begin(replica, replica.config.epoch)
        return True
    is_behind = sync.target_height(replica) > replica.chain.head.height + replica.params.buffer
    is_due = replica.now >= replica.return_request.due_ms and not replica.is_searching and not is_behind
    if is_due and not _wait(replica):
        _file(replica)
    return False


def outlook(replica: ReplicaState) -> str:
    """Say what an observing validator waits for."""
    return _wait(replica) or (
        f"it asks for a new epoch, which takes {replica.q} validators that vote; with fewer, run `edgora consortium restart`"
    )


def _own_record(replica: ReplicaState) -> ReturnRecord | None:
    record = replica.executor.members.returns.records.get(replica.address)
    return record if record is not None and record.nonce == replica.boot_nonce else None


def _wait(replica: ReplicaState) -> str:
    """Say why a request would have no effect now; "" if it would."""
    executor, record = replica.executor, _own_record(replica)
    if not rules_of(executor.upgrades.version_at(executor.height + 1)).recovery:
        return "it can return once a quorum has run `edgora consortium upgrade`; without a quorum, run `edgora consortium restart`"
    if record is None:
        return ""
    if (upcoming := executor.members.next_term) is not None:
        return f"it votes again from block {upcoming.first_height}"
    if (wait_ms := record.allowed_ms - replica.wall) > 0:
        return f"it has caused too many epochs, and returns within {wait_ms // 3_600_000 + 1} hours"
    if (unfit := executor.members.first_unfit()) is not None:
        return (
            f"the contract would refuse a new epoch with server {unfit}; replace that with `edgora consortium rotate`"
        )
    return ""


def _file(replica: ReplicaState) -> None:
    request, lane = replica.return_request, (replica.address, _LANE)
    seq = replica.executor.next_seq(lane)
    if replica.pool.at(lane, seq) is not None:  # the pool sends it again
        return
    request.due_ms, request.pause_ms = replica.now + request.pause_ms, min(2 * request.pause_ms, _MAX_PAUSE_MS)
    valid_until = replica.chain.head.height + replica.params.validity_window // 2
    tx = Tx(
        int(Kind.RECONFIG),
        replica.address,
        _LANE,
        seq,
        valid_until,
        encode(Return(replica.boot_nonce, replica.config.epoch)),
    )
    gossip.on_client_tx(replica, ClientTx(SignedTx(tx, replica.sign_as_observer(tx)), tx.digest(replica.config.domain)))
