"""Who may sell: anybody with a stake, or only those whom a quorum has approved (market.md 3).

A server that may not sell gets no new task and is no source. It already has the inputs of its running tasks, so it may
finish them, and is paid as usual.
"""

from edgora.market.model.execution import Execution
from edgora.market.model.records import PermitRecord, Server
from edgora.market.model.rules import require
from edgora.market.tasks.lifecycle import end_unpaid, mark_not_live
from edgora.wire.encoding.codec import encode
from edgora.wire.market import events
from edgora.wire.market.transactions import Code, Reason, TaskState
from edgora.wire.market.votes import Endorsed, Endorsement, Permit
from edgora.wire.units import ZERO_ADDRESS

_MAX_WALLET_VOTES = 64
"""A validator's undecided votes on wallets. Addresses cost nothing, so a faulty one could fill the state with them."""


def _record(execution: Execution, subject: int | bytes | None) -> PermitRecord:
    return execution.state.permits.get(encode(subject)) or PermitRecord(subject)


def decision(execution: Execution, subject: int | bytes | None) -> bool | None:
    """What holds for the subject of a `Permit`. None for a server that is neither approved nor removed by name."""
    allowed = _record(execution, subject).allowed
    if isinstance(subject, int):
        return None if not allowed and execution.is_trusted(subject) else allowed
    return subject is None and execution.genesis.is_open if allowed is None else allowed


def is_open(execution: Execution) -> bool:
    return bool(decision(execution, None))


def why_barred(execution: Execution, server: int) -> str:
    """The code of the reason why a server may not sell; empty if it may."""
    if execution.is_trusted(server):
        return ""
    if (allowed := decision(execution, server)) is not None:
        return "" if allowed else "REMOVED"
    endorsement = execution.state.endorsements.get(server)
    return "" if is_open(execution) or (endorsement and decision(execution, endorsement.wallet)) else "NOT_APPROVED"


def may_sell(execution: Execution, server: int) -> bool:
    return not why_barred(execution, server)


def open_votes(execution: Execution, subject: int | bytes | None) -> dict[int, bool]:
    """The votes of today's validators that lack a quorum, by server id."""
    votes = _record(execution, subject).votes
    return {voter: allowed for voter, allowed in votes if execution.validator_index(voter) is not None}


def vote(execution: Execution, validator: int, given: Permit, *, dry: bool) -> None:
    """Execute PERMIT. A quorum of equal votes decides; a vote for what holds withdraws an earlier one."""
    _check_vote(execution, validator, given)
    if dry:
        return
    state, subject = execution.state, given.subject
    votes = open_votes(execution, subject) | {validator: given.allowed}
    if given.allowed == decision(execution, subject):
        del votes[validator]
    if sum(allowed == given.allowed for allowed in votes.values()) < execution.q:
        record = PermitRecord(subject, _record(execution, subject).allowed, tuple(sorted(votes.items())))
        state.permits.put(encode(subject), None if record == PermitRecord(subject) else record)
        return
    state.permits.put(encode(subject), PermitRecord(subject, given.allowed))
    if isinstance(subject, int) and not given.allowed:
        if execution.is_trusted(subject):  # as an auditor it would go on reading inputs
            execution.emit(events.AdmissionChanged(subject, admitted=False))
        state.admissions.delete(subject)
        _expire_tasks_from(execution, subject)  # it need not be live
    enforce(execution)


def _check_vote(execution: Execution, validator: int, given: Permit) -> None:
    subject = given.subject
    if isinstance(subject, int):
        server = execution.state.servers.get(subject)
        require(server is not None and server.registered, Code.ADMIT_UNKNOWN, subject)
        require(given.allowed or execution.validator_index(subject) is None, Code.VALIDATOR_SELLS, subject)
    elif subject is not None and given.allowed and not decision(execution, subject):
        others = (each for each in execution.state.permits.values() if each.subject != subject)
        undecided = sum(isinstance(each.subject, bytes) and (validator, True) in each.votes for each in others)
        require(undecided < _MAX_WALLET_VOTES, Code.WALLET_VOTES, undecided)


def endorse(execution: Execution, server: Server, given: Endorsement, *, dry: bool) -> None:
    """Execute ENDORSE, which replaces the server's earlier endorsement."""
    wallet = execution.recover(Endorsed(server.signer).digest(execution.ledger_domain), given.signature)
    require(wallet == given.wallet and wallet != ZERO_ADDRESS, Code.ENDORSEMENT_INVALID, server.id)
    if not dry:
        execution.state.endorsements.put(server.id, given)
        enforce(execution)


def enforce(execution: Execution) -> None:
    """Take those that may not sell off the market, in the record that clients of every release read."""
    for server in execution.live():
        if reason := why_barred(execution, server.id):
            mark_not_live(execution, server.id, reason)
            _expire_tasks_from(execution, server.id)


def _expire_tasks_from(execution: Execution, source: int) -> None:
    """End the OPEN tasks of a source, which no round could place. Clients then send them to another one."""
    state = execution.state
    for task in [state.tasks[offer_id] for _, offer_id in state.open]:
        if task.offer.source == source:
            reason = Reason("EXPIRED", task.offer_id.hex(), (task.offer.deadline_ms, execution.now_ms))
            end_unpaid(execution, task, TaskState.EXPIRED, reason)
