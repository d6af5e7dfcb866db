"""Applies facts from the chain to the state, once a quorum of validators has attested them (contracts.md 9).

A fact is identified by its place on the chain: block hash, transaction index and log index. At most one fact takes
effect per place. If a validator attests two different facts for one place, the second is refused and a `FactConflict`
event is emitted.

Byzantine validators can change the order in which facts take effect. A payment may thus come before its deposit, which
leaves the account with a shortfall: a debt that the next deposit repays.

A `Head` reports the number and time of a chain block. It needs no quorum: the state keeps each validator's newest one.
"""

from msgspec.structs import replace

from edgora.market.model.costs import MAX_WEI
from edgora.market.model.execution import Execution
from edgora.market.model.records import ENDED_UNPAID, Account, Attestation, FactRecord, HeadSeen, Lock, Server
from edgora.market.model.rules import Refusal, require
from edgora.market.payments import restarts
from edgora.market.payments.settlement import close_batch
from edgora.market.tasks import ending
from edgora.market.tasks.lifecycle import mark_refunded
from edgora.wire.chain.facts import EndScheduled
from edgora.wire.chain.settlement import lock_key
from edgora.wire.encoding.codec import encode, from_u96, to_u96
from edgora.wire.encoding.hashing import keccak
from edgora.wire.market import events
from edgora.wire.market.transactions import (
    MAX_SERVERS,
    BatchSettled,
    ChainFact,
    Code,
    Deposited,
    EpochAdvanced,
    Exited,
    ExitRequested,
    Fact,
    Head,
    OfferOpened,
    OfferRefunded,
    ServerMetaChanged,
    ServerRegistered,
    ServerSlashed,
    ServerUnbonding,
)
from edgora.wire.units import Digest

MAX_PENDING = 256
"""The most attestations of one validator that may wait for a quorum. Beyond that, its oldest one is dropped."""


def fact_key(fact: ChainFact) -> Digest:
    """The key of the fact's place on the chain."""
    return keccak(fact.block_hash + fact.tx_index.to_bytes(4, "big") + fact.log_index.to_bytes(4, "big"))


def is_known_kind(execution: Execution, fact: Fact) -> bool:
    """Whether the rules in force have such facts."""
    return not isinstance(fact, EndScheduled) or execution.rules.endings


def _content_hash(fact: ChainFact) -> Digest:
    return keccak(encode(fact.fact))


def check_attestation(execution: Execution, server: Server, fact: ChainFact) -> None:
    """Raises Refusal if the attestation repeats or contradicts the validator's own, or contradicts the applied fact."""
    if isinstance(fact.fact, Head):
        return
    record = execution.state.facts.get(fact_key(fact)) or FactRecord()
    content = _content_hash(fact)
    own_content = next((a.content for a in record.attestations if a.server == server.id), None)
    require(own_content != content, Code.FACT_GIVEN)
    earlier_content = record.applied or own_content
    require(earlier_content is None or earlier_content == content, Code.FACT_CONFLICT)


def attest(execution: Execution, server: Server, fact: ChainFact) -> None:
    """Execute CHAIN_FACT: record a validator's attestation, and apply the fact if that completes a quorum."""
    if isinstance(fact.fact, Head):
        execution.state.heads.put(server.id, HeadSeen(fact.fact.number, fact.fact.time_s, execution.now_ms))
        return
    try:
        check_attestation(execution, server, fact)
    except Refusal as refusal:
        if refusal.code == Code.FACT_CONFLICT:
            execution.emit(events.FactConflict(server.id, fact.block_hash, fact.tx_index, fact.log_index))
        raise
    restarts.note_attested(execution, server.id, fact.fact)
    key = fact_key(fact)
    content = _content_hash(fact)
    record = execution.state.facts.get(key) or FactRecord()
    if record.applied is not None:
        return
    matching = [
        a for a in record.attestations if a.content == content and execution.validator_index(a.server) is not None
    ]
    if len(matching) + 1 >= execution.q:  # with this attestation, a quorum
        _apply(execution, fact.fact)
        execution.state.put_fact(key, FactRecord(applied=content))
        execution.emit(events.FactApplied(fact.block_hash, fact.tx_index, fact.log_index, fact.fact))
        return
    attestation = Attestation(server.id, content, execution.state.next_order())
    execution.state.put_fact(key, replace(record, attestations=(*record.attestations, attestation)))
    _limit_pending(execution, server)


def _limit_pending(execution: Execution, server: Server) -> None:
    """Drop the validator's oldest attestation if more than MAX_PENDING wait for a quorum."""
    pending = execution.state.pending[server.id]  # fact keys, by order of attestation
    if len(pending) > MAX_PENDING:
        oldest_key = pending[min(pending)]
        record = execution.state.facts[oldest_key]
        remaining = tuple(a for a in record.attestations if a.server != server.id)
        execution.state.put_fact(oldest_key, replace(record, attestations=remaining))


# ---- effects ---------------------------------------------------------------------------------------------------------


def _apply(execution: Execution, fact: Fact) -> None:
    """Raises Refusal with FACT_UNFIT if the fact does not fit the state."""
    if isinstance(fact, Deposited):
        _apply_deposit(execution, fact)
    elif isinstance(fact, OfferOpened):
        _apply_lock(execution, fact)
    elif isinstance(fact, OfferRefunded):
        _apply_refund(execution, fact)
    elif isinstance(fact, ExitRequested):
        execution.put_account(_account(execution, fact.ue)._replace(exit_at_s=fact.when_s))
    elif isinstance(fact, Exited):
        account = _account(execution, fact.ue)
        balance = account.balance - from_u96(fact.wei)
        execution.put_account(
            account._replace(balance=max(balance, 0), shortfall=account.shortfall + max(-balance, 0), exit_at_s=0)
        )
    elif isinstance(fact, BatchSettled):
        close_batch(execution, fact)
    elif isinstance(fact, ServerRegistered):
        _apply_registration(execution, fact)
    elif isinstance(fact, ServerMetaChanged):
        execution.state.put_server(replace(_server(execution, fact.id), meta_hash=fact.meta_hash))
    elif isinstance(fact, ServerUnbonding | ServerSlashed):
        execution.state.put_server(replace(_server(execution, fact.id), leaving=True))
    elif isinstance(fact, EpochAdvanced):
        epoch = max(execution.state.meta.chain_epoch, fact.epoch)
        execution.state.meta = replace(execution.state.meta, chain_epoch=epoch)
        restarts.note_handover(execution, fact)
    elif isinstance(fact, EndScheduled):
        ending.schedule(execution, fact)


def _account(execution: Execution, ue: bytes) -> Account:
    return execution.state.accounts.get(ue) or Account(ue)


def _server(execution: Execution, server_id: int) -> Server:
    server = execution.state.servers.get(server_id)
    if server is None:
        raise Refusal(Code.FACT_UNFIT)
    return server


def _apply_deposit(execution: Execution, fact: Deposited) -> None:
    account = _account(execution, fact.ue)
    wei = from_u96(fact.wei)
    repaid = min(wei, account.shortfall)
    balance = account.balance + wei - repaid
    require(balance <= MAX_WEI, Code.FACT_UNFIT)
    execution.put_account(account._replace(balance=balance, shortfall=account.shortfall - repaid))


def _apply_lock(execution: Execution, fact: OfferOpened) -> None:
    execution.state.put_lock(
        lock_key(fact.ue, fact.offer), Lock(fact.ue, fact.offer, from_u96(fact.wei), fact.deadline_s)
    )
    execution.emit(events.LockChanged(fact.offer, fact.ue, fact.wei, fact.deadline_s))


def _apply_refund(execution: Execution, fact: OfferRefunded) -> None:
    key = lock_key(fact.ue, fact.offer)
    require(key in execution.state.locks, Code.FACT_UNFIT)
    execution.state.delete_lock(key)
    execution.emit(events.LockChanged(fact.offer, fact.ue, wei=to_u96(0), deadline_s=0))
    task = execution.state.tasks.get(fact.offer)
    if task is not None and task.offer.ue == fact.ue and task.state in ENDED_UNPAID:
        mark_refunded(execution, task)


def _apply_registration(execution: Execution, fact: ServerRegistered) -> None:
    """Add or update a server that registered on the chain. A known server must register with its known signer."""
    server = execution.state.servers.get(fact.id)
    if server is None:
        # Only version 1 of the market's rules limits the server id.
        if (not execution.rules.any_server_ids and fact.id >= MAX_SERVERS) or fact.signer in execution.state.signers:
            raise Refusal(Code.FACT_UNFIT)
        server = Server(fact.id, fact.signer, fact.meta_hash, credit=execution.credit0)
    elif server.signer != fact.signer:
        raise Refusal(Code.FACT_UNFIT)
    execution.state.put_server(replace(server, registered=True, meta_hash=fact.meta_hash))
