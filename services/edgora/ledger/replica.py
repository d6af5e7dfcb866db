"""One PBFT replica as a sans-IO state machine (ledger.md 1; Castro and Liskov, OSDI 1999).

Call `Replica.step` with the time and one input, then perform the returned effects in the order that the module
`effects` describes. A step records the input, advances the protocol until nothing changes, and sets the timers. In a
batch of inputs, only the last step advances the protocol. Equal inputs give equal effects.
"""

from collections.abc import Callable
from typing import Any

from edgora.crypto.sign import recover as recover_signer
from edgora.ledger.agreement import chain, checkpoints, epochs, evidence, gossip, normal_case, proposing, views
from edgora.ledger.config import LedgerConfig, Recover, Signer
from edgora.ledger.effects import Boot, ClientTx, ContractSeen, Effects, Input, Recv, Restart, TimerFired, Verified
from edgora.ledger.model.state import GUEST_OFFSET, Proposal, ReplicaState
from edgora.ledger.progress import timers, waiting
from edgora.ledger.progress.status import ReplicaStatus
from edgora.ledger.recovery import boot, first_start, other_epochs, restart, returning, signs, sync, transfer
from edgora.wire.ledger import pbft
from edgora.wire.ledger.application import Application
from edgora.wire.ledger.members import Handover


def _on_status(replica: ReplicaState, peer: int, status: pbft.Status) -> None:
    if status.active and status.view == replica.view.view and replica.config.primary(status.view) == peer:
        timers.on_heartbeat(replica)
    sync.on_status(replica, peer, status)
    restart.resend_commit(replica, peer)


_HANDLERS: dict[type[pbft.Message], Callable[[ReplicaState, int, Any], None]] = {
    pbft.PrePrepare: normal_case.on_pre_prepare,
    pbft.Prepare: normal_case.on_vote,
    pbft.Commit: normal_case.on_vote,
    pbft.TxGossip: gossip.on_gossip,
    pbft.Status: _on_status,
    pbft.ViewChange: views.on_view_change,
    pbft.NewView: views.on_new_view,
    pbft.CheckpointVote: checkpoints.on_checkpoint,
    pbft.Evidence: evidence.receive,
    pbft.PrimaryVote: evidence.on_primary_vote,
    pbft.GetBlocks: sync.on_get_blocks,
    pbft.PutBlocks: sync.on_put_blocks,
    pbft.GetBody: sync.on_get_body,
    pbft.PutBody: sync.on_put_body,
    pbft.PutCertificate: sync.on_put_certificate,
    pbft.SnapshotOffer: transfer.on_snapshot_offer,
    pbft.GetChunk: transfer.on_get_chunk,
    pbft.PutChunk: transfer.on_put_chunk,
    pbft.PutHandovers: other_epochs.on_put_handovers,
}
"""What handles each message of a validator of this epoch."""


class Replica:
    """The entry point of the ledger: `step` passes each input to the module that handles it."""

    def __init__(
        self, config: LedgerConfig, signer: Signer, application: Application, recover: Recover = recover_signer
    ) -> None:
        """The first input must be Boot."""
        is_validator = config.index >= 0
        if config.voting and is_validator and signer.address != config.validators[config.index]:
            raise ValueError(f"the key of {signer.address.hex()} is not that of validator {config.index}")
        self._state = ReplicaState(config, signer, application, recover)
        self._advance_deferred = False
        """Whether the last input was recorded without advancing the protocol."""

    def step(self, now_ms: int, event: Input, *, more: bool = False) -> Effects:
        """Process one input at `now_ms` (Unix time), and return the effects.

        Set `more` if another input follows at once. This input is then only recorded, and the protocol advances later.

        The clock may jump. After a pause the timeouts restart, and setting the clock back delays none of them.
        """
        replica = self._state
        replica.out = out = Effects()
        elapsed = replica.set_clocks(now_ms)
        if elapsed > replica.params.timeout_ms and elapsed > 2 * replica.params.status_interval_ms:
            # So long without a step counts as a pause of the process, or as a jump of its clock.
            timers.on_clock_jump(replica, elapsed)
        match event:
            case Recv() if replica.booted:  # first, because most inputs are messages
                self._receive(replica.peer_number_of(event.peer), event.message)
                is_vote = type(event.message) in (pbft.Prepare, pbft.Commit)
                if is_vote and not replica.votes.ripe and not self._advance_deferred and replica.attempt is None:
                    return out  # shortcut: this vote completed no quorum, so nothing can advance
            case Boot(state):
                if replica.booted:
                    raise ValueError("a replica boots once")
                boot.boot(replica, state)
            case _ if not replica.booted:
                raise ValueError("the first input of a replica is Boot")
            case TimerFired(name):
                timers.on_timer(replica, name)
            case ClientTx():
                first_start.on_client_tx(replica, event)  # passes it to `gossip`, or holds it back at a first start
            case Verified(token, ok):  # the answer to a Verify effect: whether each signature is valid
                self._on_verified(token, ok)
            case ContractSeen():
                signs.on_contract(replica, event)
            case Restart(ticket):
                restart.on_ticket(replica, ticket)
        self._advance_deferred = more
        if not more:
            self._advance()
            timers.update(replica)
        return out

    def status(self, now_ms: int) -> ReplicaStatus:
        """Return the replica's status, including what it is waiting for."""
        return waiting.status(self._state, now_ms)

    def handover(self, epoch: int) -> Handover | None:
        """Return the proof of how `epoch` ended, if the replica has one."""
        return self._state.handovers.get(epoch)

    # ---- inputs -----------------------------------------------------------------------------------------------------

    def _receive(self, peer: int, message: pbft.Message) -> None:
        """`peer` is a validator's index in this epoch, or GUEST_OFFSET + id for any other server with a link."""
        replica = self._state
        is_validator = peer in replica.peers
        if not is_validator and peer < GUEST_OFFSET:  # this replica itself
            return
        replica.peers_items.note(replica.server_id_of(peer), message)
        if isinstance(message, pbft.Status):
            signs.on_status(replica, peer, message)
        if isinstance(message, pbft.Signed):
            signs.on_signed(replica, peer, message)
        elif not is_validator or message.epoch != replica.config.epoch:
            other_epochs.on_message(replica, peer, message)
        elif replica.attempt is not None and isinstance(message, pbft.Commit):
            restart.on_commit(replica, replica.attempt, peer, message)
        else:
            _HANDLERS[type(message)](replica, peer, message)

    def _on_verified(self, token: int, ok: tuple[bool, ...]) -> None:
        work = self._state.verifying.pop(token, None)  # a proposal, or gossip as (peer, transactions)
        if isinstance(work, Proposal):
            normal_case.on_verified(self._state, work, ok)
        elif work is not None:
            peer, txs = work
            gossip.on_gossip_verified(self._state, peer, txs, ok)

    # ---- advancing --------------------------------------------------------------------------------------------------

    def _advance(self) -> None:
        """Advance until nothing changes. The order is fixed, so effects do not depend on how inputs were grouped."""
        replica = self._state
        progressed = True
        while progressed:
            progressed = normal_case.advance_votes(replica)
            progressed |= chain.advance_commits(replica)
            progressed |= epochs.advance_epoch(replica)
            progressed |= restart.advance_restart(replica)
            progressed |= signs.advance_search(replica)
            progressed |= first_start.advance_first_start(replica)
            progressed |= returning.advance_return(replica)
            progressed |= views.advance_views(replica)
            progressed |= normal_case.advance_accept(replica)
            progressed |= proposing.advance_propose(replica)
        sync.advance_sync(replica)
        gossip.flush(replica)
