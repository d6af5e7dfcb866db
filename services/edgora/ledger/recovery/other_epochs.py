"""Handle messages from other epochs, and from nodes that are not validators of this epoch (ledger.md 11 and 13).

An epoch is the period with one set of validators. Its handover is the proof of how it ended, and of who came next.

A STATUS names the sender's epoch. If that epoch is older than ours, we reply with the handovers of that epoch and of
all later ones. The sender can then verify every block and snapshot up to the present, and fetches them as usual
(`sync`, `transfer`). A new validator, which starts with only the genesis document, catches up in the same way.
"""

from edgora.ledger.agreement import chain, epochs, gossip
from edgora.ledger.model.state import ReplicaState
from edgora.ledger.recovery import sync, transfer
from edgora.wire.ledger import pbft
from edgora.wire.ledger.members import Handover


def on_message(replica: ReplicaState, peer: int, message: pbft.Message) -> None:
    """Handle a message from another epoch, or from a node that is not a current validator. Votes are ignored."""
    same_epoch = message.epoch == replica.config.epoch  # if so, the sender is not a validator
    match message:
        case pbft.TxGossip():
            gossip.on_gossip(replica, peer, message)
        case pbft.Status():
            if same_epoch:
                sync.resend_missing(replica, peer, message)
            elif message.epoch < replica.config.epoch:
                _send_handovers(replica, peer, message.epoch)
            else:
                replica.sync.in_later_epoch.add(replica.server_id_of(peer))
        case pbft.GetBlocks() if message.epoch <= replica.config.epoch:
            sync.on_get_blocks(replica, peer, message)
        case pbft.GetChunk() if message.epoch <= replica.config.epoch:
            transfer.on_get_chunk(replica, peer, message)
        case pbft.PutHandovers() if same_epoch:
            on_put_handovers(replica, peer, message)
        case pbft.PutBlocks() if same_epoch:
            sync.on_put_blocks(replica, peer, message)
        case pbft.SnapshotOffer() if same_epoch:
            transfer.on_snapshot_offer(replica, peer, message)
        case pbft.PutChunk() if same_epoch:
            transfer.on_put_chunk(replica, peer, message)
        case _:
            pass


def _send_handovers(replica: ReplicaState, peer: int, epoch: int) -> None:
    """Send a peer the handovers of `epoch` and of later epochs, as many as fit in one message."""
    handovers: list[Handover] = []
    while (next_epoch := epoch + len(handovers)) in replica.handovers and len(handovers) < pbft.MAX_HANDOVERS:
        handovers.append(replica.handovers[next_epoch])
    if handovers:
        replica.send(peer, pbft.PutHandovers(epoch, tuple(handovers)))


def on_put_handovers(replica: ReplicaState, peer: int, message: pbft.PutHandovers) -> None:
    """Verify and store handovers. Each needs a commit certificate from the validators of the epoch that it ends."""
    for handover in message.handovers:
        header = handover.header
        if not epochs.is_news(replica, handover):
            continue
        ends_attempt = replica.attempt is not None and replica.attempt.is_overtaken_by(header)
        if replica.attempt is not None and not ends_attempt and not replica.may_commit(header.height, header.hash):
            break
        if not replica.check.is_valid_handover(handover):
            replica.fault(peer, f"a false proof of how epoch {header.epoch} ended")
            return
        if ends_attempt:
            replica.attempt = None
        epochs.store_handover(replica, handover)
    own_handover = replica.handovers.get(replica.config.epoch)
    if own_handover is not None:  # our epoch has ended, and this certificate commits its last block
        chain.learn_valid_certificate(replica, own_handover.certificate)
