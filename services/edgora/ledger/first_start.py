"""Whether a validator that starts without a log may vote (ledger.md 12).

It is new, or it has lost its disk. If it has voted before, it no longer knows for what, and its old votes may still
complete a quorum in any view. So it must never vote with that key again, whatever it has fetched since.

The ledger tells the two apart, because every node files a transaction as it starts. A validator without a log first
hears as many others as can commit a block together with it, and fetches what they have committed. If the ledger has no
transaction of its key, it is new and votes. Otherwise it observes. Until that is known, its own transactions wait here.
"""

from edgora.ledger import gossip, sync
from edgora.ledger.effects import ALL, ClientTx
from edgora.ledger.state import ReplicaState, VotingStatus

__all__ = ["advance_first_start", "on_client_tx"]


def on_client_tx(core: ReplicaState, event: ClientTx) -> None:
    """Take a transaction from our API. One of our own key waits until we know whether there was one before."""
    if core.voting_status is VotingStatus.UNKNOWN and event.tx.tx.sender == core.address:
        core.held.append(event)
    else:
        gossip.on_client_tx(core, event)


def advance_first_start(core: ReplicaState) -> bool:
    """Decide whether we vote once enough others are heard. True if we do from now on."""
    if core.voting_status is not VotingStatus.UNKNOWN:
        return False
    head = core.chain.head.height
    level = sum(peer.status is not None and peer.status.height <= head for peer in core.peers.values())
    if level < core.q - (core.me >= 0) or sync.behind_target(core) > head:
        return False
    core.voting_status = VotingStatus.LOST_LOG if core.executor.lanes(core.address) else VotingStatus.VOTES
    core.out.voting_status = core.voting_status
    for event in core.held:
        gossip.on_client_tx(core, event)
    core.held.clear()
    core.view.entered_ms = core.timers.heartbeat_ms = core.now  # the primary owed us nothing before
    core.send(ALL, sync.own_status(core))  # who starts with us waits for it
    return core.may_sign
