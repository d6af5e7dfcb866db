"""Decide whether a validator that starts without a log may vote (ledger.md 12).

Such a validator is either new or has lost its disk. If it has voted before, it no longer knows for what, and its old
votes may still complete a quorum in any view. So it observes until a new epoch (`returning`), even after it has caught up.

The ledger tells the two cases apart, because every node files a transaction at startup. The validator first waits for
the STATUS of enough peers to form a quorum with itself, and fetches the blocks that they have committed. If the ledger
has no transaction from its key, and `signs` finds nothing, the validator is new and votes. Until then, transactions from
its own key are held back.

A node that is no validator in the epoch that it has reached may have been one in a later epoch, which its peers have
lost. So it sends its transactions, but keeps its search for signs until an epoch names it.
"""

from edgora.ledger.agreement import gossip
from edgora.ledger.effects import ClientTx, VotingStatus
from edgora.ledger.model.state import ReplicaState
from edgora.ledger.recovery import signs, sync, voting


def on_client_tx(replica: ReplicaState, event: ClientTx) -> None:
    """Handle a transaction from our API. Hold back those from our own key until the voting status is decided."""
    if replica.voting_status is VotingStatus.UNKNOWN and event.tx.tx.sender == replica.address:
        replica.held_txs.append(event)
    else:
        gossip.on_client_tx(replica, event)


def advance_first_start(replica: ReplicaState) -> bool:
    """Decide the voting status once we have caught up with enough peers. Return True if we start to vote."""
    was_unknown = replica.voting_status is VotingStatus.UNKNOWN
    if was_unknown and not _decide(replica):
        return False
    for event in replica.held_txs:
        gossip.on_client_tx(replica, event)
    replica.held_txs.clear()
    return was_unknown and replica.may_sign


def _decide(replica: ReplicaState) -> bool:
    head = replica.chain.head.height
    peers_not_ahead = sum(peer.status is not None and peer.status.height <= head for peer in replica.peers.values())
    is_validator = replica.me >= 0
    needed_peers = replica.q - 1 if is_validator else replica.q  # a validator counts towards the quorum itself
    if peers_not_ahead < needed_peers or sync.target_height(replica) > head:
        return False
    if replica.executor.lanes(replica.address):  # a lane is a sequence of one sender's transactions
        replica.observe("its log is gone, and the ledger has transactions of its key")
        return True
    if is_validator and not signs.is_clear(replica):
        return False
    voting.begin(replica, first_epoch=0)
    if not signs.is_clear(replica):
        replica.voting_status = VotingStatus.CHECKING
    return True
