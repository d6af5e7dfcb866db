"""Broadcast new transactions to all replicas (ledger.md 6.1 and 8).

Every replica must know a transaction, so that it can suspect a primary that does not order it. A transaction from our
API is broadcast at once, or after a few milliseconds if another broadcast has just gone out. A transaction that is
still in the pool after a timeout is broadcast again, because a link may have lost it.
"""

from edgora.ledger.effects import ALL, Answer, ClientTx
from edgora.ledger.model.pool import Admission
from edgora.ledger.model.state import GUEST_OFFSET, ReplicaState
from edgora.wire.ledger import pbft
from edgora.wire.ledger.blocks import SignedTx, tx_hash

_BROADCAST_GAP_MS = 5
"""The minimum time between two broadcasts. Transactions that arrive sooner are batched into the next one."""
_MAX_MESSAGE_OCTETS = 2**20
"""A broadcast with more bytes of transactions is split into several messages."""
_MAX_PENDING_CHECKS = 256
"""Incoming gossip is dropped while this many signature checks are pending. Its senders resend it later."""
_MAX_RESENT = 256
"""The maximum number of transactions that one call of `resend_waiting` resends."""


def on_client_tx(replica: ReplicaState, event: ClientTx) -> None:
    """Add a transaction from our API to the pool, and queue it for broadcast. The API has verified its signature."""
    admission = replica.pool.add(event.tx, event.hash, replica.now, replica.chain.head.height + 1, own=True)
    if admission is Admission.ADMITTED:
        replica.gossip.append(event.hash)
    entry = replica.pool.get(event.hash)
    if admission is Admission.KNOWN and entry is not None:
        entry.own = True  # it came by gossip first, but now our API waits for its fate
    admitted = admission in {Admission.ADMITTED, Admission.KNOWN}
    replica.out.answers.append(Answer(event.hash, admitted, admission.name))


def flush(replica: ReplicaState) -> None:
    """Broadcast the queued transactions, or set the timer if the last broadcast was too recent."""
    if (
        replica.gossip
        and replica.now < replica.gossiped_ms + _BROADCAST_GAP_MS
        and len(replica.gossip) < pbft.MAX_BLOCK_TXS
    ):
        replica.set_timer("gossip", replica.gossiped_ms + _BROADCAST_GAP_MS)
        return
    replica.set_timer("gossip", None)
    if replica.gossip:
        _broadcast(replica, replica.gossip)
        replica.gossip = []
        replica.gossiped_ms = replica.now


def resend_waiting(replica: ReplicaState) -> None:
    """Resend transactions that have waited for a timeout: our own, and the oldest ready one of any origin.

    Our own came from our API. A transaction is ready if it has the next sequence number of its lane. If no other
    replica knew the oldest ready one, we alone would suspect the primary, forever. That one is resent well before the
    timeout, because its sender may have filled the primary's pool just when it first came.
    """
    cutoff_ms = replica.now - replica.params.timeout_ms
    oldest_cutoff_ms = replica.now - replica.params.timeout_ms // 4
    oldest, _ = replica.pool.oldest_ready() or (None, 0)
    hashes: list[bytes] = []
    for entry in replica.pool.entries():
        if (entry.own and entry.gossiped_ms <= cutoff_ms) or (
            entry is oldest and entry.gossiped_ms <= oldest_cutoff_ms
        ):
            entry.gossiped_ms = replica.now
            hashes.append(entry.hash)
            if len(hashes) == _MAX_RESENT:
                break
    _broadcast(replica, hashes)


def _broadcast(replica: ReplicaState, hashes: list[bytes]) -> None:
    batch: list[SignedTx] = []
    octets = 0
    max_bytes = _MAX_MESSAGE_OCTETS if replica.me >= 0 else pbft.MAX_GUEST_MESSAGE // 2
    for entry in filter(None, map(replica.pool.get, hashes)):
        if batch and (len(batch) == pbft.MAX_BLOCK_TXS or octets + entry.octets > max_bytes):
            replica.send(ALL, pbft.TxGossip(replica.config.epoch, tuple(batch)))
            batch, octets = [], 0
        batch.append(entry.signed)
        octets += entry.octets
    if batch:
        replica.send(ALL, pbft.TxGossip(replica.config.epoch, tuple(batch)))


def on_gossip(replica: ReplicaState, peer: int, message: pbft.TxGossip) -> None:
    """Request a signature check for the gossiped transactions that are new and could enter the pool."""
    if len(replica.verifying) >= _MAX_PENDING_CHECKS:
        return
    height = replica.chain.head.height + 1
    # The size counts as 0 here: `Pool.add` checks it after the signature.
    new_txs = tuple(
        (signed, tx_hash(signed.tx, replica.config.domain))
        for signed in message.txs
        if replica.pool.find_identical(signed) is None
        and replica.pool.refusal(signed, octets=0, next_height=height) is None
    )
    if new_txs:
        replica.request_verification(new_txs, work=(peer, new_txs))  # `work` is passed on to `on_gossip_verified`


def on_gossip_verified(
    replica: ReplicaState, peer: int, txs: tuple[tuple[SignedTx, bytes], ...], ok: tuple[bool, ...]
) -> None:
    """Put the transactions with good signatures into the pool.

    A validator broadcasts those of a node without a vote, as it does a client's. That node could otherwise have the
    primary replaced, by telling only the backups.
    """
    height = replica.chain.head.height + 1
    for (signed, digest), is_valid in zip(txs, ok, strict=True):
        if is_valid:
            is_new = replica.pool.add(signed, digest, replica.now, height) is Admission.ADMITTED
            if is_new and peer >= GUEST_OFFSET and replica.me >= 0:
                replica.gossip.append(digest)
        else:
            replica.fault(peer, "a gossiped transaction with a bad signature")
