"""Move a replica from one epoch to the next (ledger.md 13).

The last header of an epoch names the next validators. Once its block is executed, consensus restarts with that block in
place of the genesis block. Votes, views and certificates of the old epoch are dropped, so they never mix with those of
the new one. The state, the pool and the committed blocks in memory are kept.

The head is the last block committed and executed here. A term is the state's record of an epoch after the first. A
handover is the proof of how an epoch ended, and of who came next.
"""

from msgspec.structs import replace

from edgora.ledger.model.state import Base, ReplicaState
from edgora.wire.ledger import pbft
from edgora.wire.ledger.members import Handover
from edgora.wire.ledger.restarts import is_restart


def advance_epoch(replica: ReplicaState) -> bool:
    """Enter the epoch that execution has reached. Return False if we are in that epoch already."""
    members, chain = replica.executor.members, replica.chain
    if members.term is None or members.epoch == replica.config.epoch:
        return False
    certificate = chain.certificates.get(chain.head.height)
    last_height = members.term.first_height - 1  # of the epoch that has ended
    if certificate is not None and chain.head.height == last_height:
        store_handover(replica, Handover(chain.head, certificate, members.term.members))
    chain.end_epoch()
    replica.checkpoints.votes.clear()
    replica.checkpoints.own = None  # our own CHECKPOINT vote
    replica.pool.on_ready = None  # stop feeding the batch that we may have been filling as primary
    index = (
        members.addresses.index(replica.address) if replica.address in members.validators else -1
    )  # -1: we only follow
    config = replace(replica.config, validators=members.addresses, index=index, epoch=members.epoch)
    # The new epoch builds on the old one's last block. `is_tip` is False because that block is committed.
    origin = Base(view=members.first_view, height=last_height, hash=members.term.parent, is_tip=False)
    replica.check.add_epoch(config.epoch, config.validators, origin.height, origin.view)
    replica.enter_epoch(config, origin)
    return True


def store_handover(replica: ReplicaState, handover: Handover) -> None:
    """Store and log a handover, if it is news, so that we can send it to nodes that are in an older epoch."""
    header = handover.header
    if not is_news(replica, handover):
        return
    if is_restart(header):
        forget_handovers(replica, header.epoch)
    replica.handovers[header.epoch] = handover
    replica.check.add_handover(handover)
    replica.add_members(handover.members)
    replica.persist(pbft.WalHandover(replica.config.epoch, handover))
    if is_restart(header):
        replica.chain.drop_certificates(replica.check.is_dropped)
        replica.sync.snapshot = None


def is_news(replica: ReplicaState, handover: Handover) -> bool:
    """Whether we know no end of its epoch, or it is a restart that replaces an end that we have not executed."""
    header, known = handover.header, replica.handovers.get(handover.header.epoch)
    may_replace = is_restart(header) and header.epoch >= replica.config.epoch
    return known is None or (may_replace and header.time_ms > known.header.time_ms)


def forget_handovers(replica: ReplicaState, first_epoch: int) -> None:
    """Forget how this epoch and all later ones ended."""
    replica.handovers = {epoch: handover for epoch, handover in replica.handovers.items() if epoch < first_epoch}
    replica.check.forget_after(first_epoch)
