"""Look for signs that this validator's disk is an old copy, and show peers their own signatures (ledger.md 12).

There are two signs: a signature of our own that the log lacks, and a batch or epoch in the contract that no quorum
knows. No crash makes either, and no peer can forge one. A validator that finds one observes until it returns
(`returning`).
"""

from collections.abc import Iterable, Iterator

from msgspec.structs import replace

from edgora.ledger.effects import ContractSeen, DurableState, VotingStatus
from edgora.ledger.model.rollbacks import Place, Search, place_of, statement_of
from edgora.ledger.model.state import ReplicaState
from edgora.ledger.recovery import sync, voting
from edgora.wire.ledger import pbft
from edgora.wire.ledger.blocks import Certificate, quorum
from edgora.wire.ledger.restarts import split_checkpoint_epoch

_GRACE_MS = 1_500
"""How long we wait for the other peers once enough for a quorum are heard. A peer dials again within a second."""
_CONTRACT_WAIT_MS = 1_000
_MAX_LATE_QUESTIONS = 20
"""A faulty peer may never answer."""


def begin_search(replica: ReplicaState, state: DurableState) -> None:
    """Note what the log says that we have signed, and stop signing. Call this once the log is replayed."""
    epoch, view, head = replica.config.epoch, replica.view, replica.chain.head.height
    # The log forgets votes of earlier views and of committed blocks, where we never sign again.
    for kind in ("PREPARE", "COMMIT"):
        replica.note_signed(kind, (epoch, view.view, head if view.active else 0))
    replica.note_signed("VIEW_CHANGE", (epoch, view.view, 0))
    replica.note_signed("CHECKPOINT", (epoch, replica.origin.view, head))
    for place in _logged_places(state.records):
        replica.note_signed(*place)
    contract_due_ms: int | None = replica.now + (_CONTRACT_WAIT_MS if state.awaits_contract else 0)
    if state.awaits_contract and replica.voting_status is VotingStatus.UNKNOWN:
        contract_due_ms = None  # if a quorum starts from its keys alone, only the contract knows their past
    replica.search = Search(state.boot_nonce | pbft.ASKS_FOR_SIGNED, contract_due_ms, replica.now)
    if replica.voting_status is VotingStatus.VOTES:
        replica.voting_status = VotingStatus.CHECKING


def _logged_places(records: Iterable[pbft.WalRecord]) -> Iterator[Place]:
    for record in records:
        match record:
            case pbft.WalAccepted(epoch, view, height):
                yield Place("PREPARE", (epoch, view, height))
            case pbft.WalTip(epoch, certificate, signature) if signature is not None:
                yield Place("COMMIT", (epoch, *certificate.vote.rank))
            case pbft.WalView(_, change):
                yield place_of(change.body)
            case pbft.WalCheckpoint(_, body):
                yield place_of(body)
            case _:
                pass


# ---- answering -------------------------------------------------------------------------------------------------------


def on_status(replica: ReplicaState, peer: int, status: pbft.Status) -> None:
    """Answer the question that a STATUS of any epoch may carry, or ask a peer that has not answered ours."""
    server, search = replica.server_id_of(peer), replica.search
    if (
        search is not None and replica.me >= 0
    ):  # only a validator asks, so a peer that was heard earlier got no question
        search.heard.add(server)
    if status.nonce & pbft.ASKS_FOR_SIGNED:
        items = _highest(_held_items(replica, server))
        replica.send(peer, pbft.Signed(replica.config.epoch, status.nonce, replica.chain.head.height, items))
    elif search is not None and not search.is_waiting and peer in replica.peers and server not in search.answers:
        search.asked[server] = search.asked.get(server, 0) + 1
        if search.asked[server] <= _MAX_LATE_QUESTIONS or search.contract is not None:
            replica.send(peer, replace(sync.own_status(replica), nonce=search.nonce))


def _highest(items: Iterable[pbft.SignedItem]) -> tuple[pbft.SignedItem, ...]:
    placed = sorted(((place_of(statement_of(item)), item) for item in items), key=lambda pair: pair[0])
    return tuple({place.kind: item for place, item in placed}.values())


def _held_items(replica: ReplicaState, server: int) -> Iterator[pbft.SignedItem]:
    """Yield what this server has signed. Unlike its messages, our certificates outlast a restart of our own."""
    yield from replica.peers_items.of(server)
    chain, view, stable = replica.chain, replica.view, replica.checkpoints.stable
    prepared = (record.certificate for record, _, _ in view.commits.values())
    ended = (handover.certificate for handover in replica.handovers.values())
    for certificate in (*chain.certificates.values(), *chain.heard.values(), chain.best, chain.tip, *prepared, *ended):
        if certificate is not None and (signature := _signature_in(replica, certificate, server)):
            yield pbft.SignedVote(certificate.vote, signature)
    if stable is not None and (signature := _signature_in(replica, stable, server)):
        yield pbft.SignedCheckpoint(stable.body, signature)
    for change in view.new_view.view_changes if view.new_view is not None else ():
        if replica.server_id_of(change.signer) == server:
            yield pbft.SignedViewChange(change.body, change.signature)


def _signature_in(replica: ReplicaState, certificate: Certificate | pbft.CheckpointCertificate, server: int) -> bytes:
    """Return the server's signature in the certificate, or b"" if it is no signer."""
    named = certificate.vote.epoch if isinstance(certificate, Certificate) else certificate.body.epoch
    epoch, _ = split_checkpoint_epoch(named)
    if epoch > replica.config.epoch:
        return b""
    servers = replica.executor.members.server_ids_in(epoch)
    pairs = zip(certificate.signers(), certificate.signatures, strict=True)
    return next((signature for index, signature in pairs if servers[index] == server), b"")


# ---- judging ---------------------------------------------------------------------------------------------------------


def on_signed(replica: ReplicaState, peer: int, answer: pbft.Signed) -> None:
    server, search = replica.server_id_of(peer), replica.search
    if search is None or answer.nonce != search.nonce or server in search.answers:
        return
    search.heard.add(server)
    search.answers[server] = answer
    if replica.voting_status is VotingStatus.LOST_LOG:
        return
    for item in answer.items:
        statement = statement_of(item)
        kind, rank = place_of(statement)
        epoch, view, height = rank
        could_matter = epoch >= replica.voting_epoch and view >= replica.origin.view
        if not could_matter or rank <= replica.signed_ranks[kind]:
            continue
        if replica.recover(statement.digest(replica.config.domain), item.signature) != replica.address:
            replica.fault(peer, "a signature that is not ours")
            return
        where = f"at height {height}" if height else f"for view {view}"
        replica.observe(f"server {server} holds its {kind} {where}, which its log lacks")
        return


def on_contract(replica: ReplicaState, contract: ContractSeen) -> None:
    """Stop signing if the contract is ahead. Our ledger may only be behind, which peers must now say afresh."""
    search = replica.search
    if search is None:
        return
    if contract.is_known or search.contract_due_ms is not None:
        search.contract_due_ms, search.begun_ms = replica.now, None
    if _lack(replica, contract) and replica.voting_status is not VotingStatus.LOST_LOG:
        search.contract, search.nonce = contract, search.nonce ^ 1
        search.answers.clear()
        if replica.voting_status is VotingStatus.VOTES:
            replica.voting_status = VotingStatus.CHECKING


def _lack(replica: ReplicaState, contract: ContractSeen) -> str:
    """Name what the contract has and our ledger does not know; "" if there is nothing.

    A faulty validator may be the only one that holds the certificate for the contract. So it is enough that the ledger
    has frozen the batch, or decided the epoch: a quorum had those blocks on disk before it signed that certificate.
    """
    members = replica.executor.members
    if replica.on_chain is not None and contract.batch_id > replica.on_chain.last_batch_id:
        return f"batch {contract.batch_id}"
    return f"epoch {contract.epoch}" if contract.epoch > members.epoch + (members.next_term is not None) else ""


def is_clear(replica: ReplicaState) -> bool:
    """Whether no search keeps this replica from signing."""
    search = replica.search
    return search is None or (not search.is_waiting and search.contract is None)


def advance_search(replica: ReplicaState) -> bool:
    """End the waiting, judge the contract's state, and vote if nothing was found. Return True if anything changed."""
    search, status = replica.search, replica.voting_status
    if search is None or replica.me < 0:
        return False
    if search.begun_ms is not None and replica.now > search.begun_ms:
        if search.contract_due_ms is not None:
            search.contract_due_ms += replica.now - search.begun_ms
        search.begun_ms = None
    if search.is_waiting:
        search.is_waiting = not _has_waited(replica, search)
        return not search.is_waiting
    if search.contract is not None:
        lack, head = _lack(replica, search.contract), replica.chain.head.height
        answers = (search.answers.get(replica.server_id_of(peer)) for peer in replica.peers)
        if lack and sum(answer is not None and answer.height <= head for answer in answers) < replica.q - 1:
            return False
        search.contract = None
        if lack:
            replica.observe(f"the contract has {lack}, which neither its ledger nor its peers know")
    if replica.voting_status is VotingStatus.CHECKING:
        voting.resume(replica)
    return replica.voting_status is not status


def _has_waited(replica: ReplicaState, search: Search) -> bool:
    """The validators that count are the newest that we know of: those of an old copy's epoch may all be gone."""
    epoch, servers = replica.config.epoch, set(replica.executor.members.server_ids)
    while epoch in replica.handovers:
        epoch, servers = epoch + 1, {member.server for member in replica.handovers[epoch].members}
    peers = servers - {replica.server_id_of(replica.me)}
    if len(peers & search.heard) < quorum(len(servers)) - 1:
        return False
    if search.quorum_heard_ms is None:
        search.quorum_heard_ms = replica.now
    # The handovers of a peer in a later epoch are on their way, and may tell of a restart.
    have_all_answered = all(peer in search.answers and search.answers[peer].epoch <= epoch for peer in peers)
    has_contract = search.contract_due_ms is not None and replica.now >= search.contract_due_ms
    return has_contract and (have_all_answered or replica.now >= search.quorum_heard_ms + _GRACE_MS)
