"""The preconditions of each operation (market.md 3 and 8, contracts.md 9).

A check never changes the state. It raises Refusal for the first broken rule. Signatures are verified last, because that
is the most expensive step. The checks of a TASK are in `offer_checks`.

Each check is named after its transaction kind and returns what the execution needs. A filing is a server's report of
its run of a task. The task's executor files first. Then its witness, a server, reveals a random number in a DRAW. That
decides whether auditors run the task again. `core.f` is the number of faulty validators that the ledger tolerates.
"""

from typing import NamedTuple

from edgora.crypto.sign import recover
from edgora.market.execution import Execution
from edgora.market.offer_checks import CheckedOffer, task
from edgora.market.records import Auditor, Server, Task
from edgora.market.rules import Refusal, require, run_ms
from edgora.wire.evidence import Evidence, find_offender
from edgora.wire.hashing import keccak
from edgora.wire.market import (
    AUDITOR_CODES,
    EXECUTOR_CODES,
    MAX_DEADLINE_MS,
    MAX_SERVERS,
    PAID_CODES,
    Advert,
    Cancel,
    Code,
    Computed,
    Dispute,
    Draw,
    Held,
    ResultHash,
    SettlementPayload,
    TaskState,
)
from edgora.wire.units import ZERO_ADDRESS

__all__ = [
    "Admission",
    "AuditFiling",
    "CheckedOffer",
    "ExecutorFiling",
    "advert",
    "audit_time_ms",
    "cancel",
    "dispute",
    "draw",
    "evidence",
    "result",
    "sender_server",
    "sender_validator",
    "settlement",
    "task",
    "tasks_awaiting_draw",
]

ADVERT_GAP_MS = 100
"""The minimum time between two adverts of one server."""
_AUDIT_RUN_FACTOR = 4
_AUDIT_EXTRA_MS = 5_000
"""An auditor gets `_AUDIT_RUN_FACTOR` times the duration of its run, plus this."""


class ExecutorFiling(NamedTuple):
    """An executor's RESULT_HASH that passed its checks."""

    task: Task
    filing: ResultHash
    done_ms: int
    holders: tuple[int, ...]
    """The other servers that signed that they hold the sealed result."""
    run_key: bytes | None = None
    """The address of a key that only running the task yields; None under rules version 1 or for an unpaid code."""


class AuditFiling(NamedTuple):
    """An auditor's RESULT_HASH that passed its checks."""

    task: Task
    filing: ResultHash
    auditor: Auditor
    run_key: bytes | None = None


def sender_server(core: Execution, sender: bytes) -> Server:
    server = core.server_of(sender)
    if server is None:
        raise Refusal(Code.NOT_A_SERVER)
    return server


def sender_validator(core: Execution, sender: bytes) -> Server:
    server = core.validator_of(sender)
    if server is None:
        raise Refusal(Code.NOT_A_VALIDATOR)
    return server


# ---- EVIDENCE --------------------------------------------------------------------------------------------------------


def evidence(core: Execution, sender: bytes, item: Evidence) -> Server:
    """Check EVIDENCE that a server signed conflicting messages. Return that server."""
    sender_server(core, sender)
    offender = find_offender(item, core.ledger_domain, recover)
    server = core.server_of(offender or b"")
    if server is None:
        raise Refusal(Code.EVIDENCE_WEAK)
    conviction = core.state.convictions.get(server.signer)
    if conviction is not None:
        raise Refusal(Code.GUILTY_ALREADY, server.id, conviction.height)
    return server


# ---- ADVERT ----------------------------------------------------------------------------------------------------------


def advert(core: Execution, sender: bytes, advert: Advert) -> Server:
    server = sender_server(core, sender)
    require(server.registered, Code.SERVER_UNREGISTERED, server.id)
    require(not server.leaving, Code.SERVER_UNBONDING, server.id)
    require(min(advert.speed, advert.slots, advert.ask, advert.uplink) > 0, Code.ADVERT_ZERO)
    require(
        core.now_ms < advert.until_ms <= core.now_ms + MAX_DEADLINE_MS, Code.ADVERT_UNTIL, advert.until_ms, core.now_ms
    )
    if server.advert is not None and core.now_ms - server.advert_ms < ADVERT_GAP_MS:
        raise Refusal(Code.ADVERT_TOO_SOON, core.now_ms - server.advert_ms)
    # The first advert must commit to a hash chain's tip (`draws`). A later one may replace it if no DRAW is awaited.
    if advert.tip is None:
        if server.tip is None:
            raise Refusal(Code.TIP_MISSING)
    elif server.tip is not None and (waiting := tasks_awaiting_draw(core, server.id)):
        raise Refusal(Code.TIP_BUSY, len(waiting))
    if core.version >= 2 and advert.capacity:  # a capacity of 0 withdraws the server
        _check_server_limit(core, server)
    return server


def _check_server_limit(core: Execution, server: Server) -> None:
    """Refuse a non-validator that would exceed MAX_SERVERS live servers. Each validator has a reserved place."""
    if core.validator_index(server.id) is None and not core.is_live(server):
        non_validators = sum(core.validator_index(other.id) is None for other in core.live())
        require(non_validators + core.validators < MAX_SERVERS, Code.SERVERS_FULL, non_validators)


def tasks_awaiting_draw(core: Execution, server_id: int) -> list[Task]:
    """DONE tasks whose result waits for this witness's DRAW, in ledger order."""
    waiting = (core.state.tasks[offer_id] for offer_id in core.state.awaiting_draw.get(server_id, ()))
    return sorted(waiting, key=lambda task: task.result.order if task.result else 0)


# ---- RESULT_HASH -----------------------------------------------------------------------------------------------------


def result(core: Execution, sender: bytes, filing: ResultHash) -> ExecutorFiling | AuditFiling:
    """Check a RESULT_HASH. The executor may file while the task is ASSIGNED, an auditor until its own deadline."""
    server = sender_server(core, sender)
    task = core.state.tasks.get(filing.offer_id)
    if task is None:
        raise Refusal(Code.TASK_UNKNOWN)
    require(filing.fuel_used <= task.offer.fuel_limit, Code.FUEL_OVER, filing.fuel_used, task.offer.fuel_limit)
    if task.executor == server.id:
        return _check_executor_filing(core, server, task, filing)
    return _check_audit_filing(core, server, task, filing)


def _check_executor_filing(core: Execution, server: Server, task: Task, filing: ResultHash) -> ExecutorFiling:
    require(task.result is None, Code.RESULT_GIVEN, server.id)
    require(filing.code in EXECUTOR_CODES, Code.RESULT_CODE, filing.code)
    closes_ms = task.offer.deadline_ms + core.params.file_ms
    require(task.state == TaskState.ASSIGNED and core.now_ms <= closes_ms, Code.FILING_CLOSED, closes_ms)
    if filing.code not in PAID_CODES:  # there is no result that others could hold
        return ExecutorFiling(task, filing, done_ms=core.now_ms, holders=())
    if filing.cipher_digest is None:
        raise Refusal(Code.AUDIT_FORM)
    holder_times = _holder_times(core, server, filing, filing.cipher_digest)
    require(len(holder_times) > core.f, Code.HELD_SHORT, len(holder_times), core.f + 1)
    done_ms = min(core.now_ms, max(holder_times.values()))
    run_key = None
    if core.version >= 2:
        run_key = _recover_run_key(core, server, filing)
        require(run_key is not None, Code.AUDIT_FORM)
    return ExecutorFiling(task, filing, done_ms, tuple(sorted(holder_times)), run_key)


def _recover_run_key(core: Execution, server: Server, filing: ResultHash) -> bytes | None:
    """Recover the address of the key with which the server proves its run; None unless there is exactly one proof."""
    digest = Computed(filing.offer_id, server.id).digest(core.ledger_domain)
    # The proof travels in `held`, as the entry under the server's own id.
    proofs = [recover(digest, part.signature) for part in filing.held if part.server == server.id]
    return proofs[0] if len(proofs) == 1 and proofs[0] != ZERO_ADDRESS else None


def _holder_times(core: Execution, executor: Server, filing: ResultHash, cipher_digest: bytes) -> dict[int, int]:
    """Map each other server with a valid Held signature to the time at which it received the result.

    Only the first Held of each server counts.
    """
    seen_ms: dict[int, int] = {}
    checked = {executor.id}
    for part in filing.held:
        holder = core.state.servers.get(part.server)
        if holder is None or holder.id in checked or not holder.registered:
            continue
        checked.add(holder.id)
        held = Held(filing.offer_id, filing.result_digest, cipher_digest, part.seen_ms)
        if recover(held.digest(core.ledger_domain), part.signature) == holder.signer:
            seen_ms[holder.id] = part.seen_ms
    return seen_ms


def _check_audit_filing(core: Execution, server: Server, task: Task, filing: ResultHash) -> AuditFiling:
    drawn = [a for a in task.audit.auditors if a.server == server.id] if task.audit is not None else []
    require(bool(drawn), Code.NOT_YOURS, server.id)
    require(drawn[-1].filing is None, Code.RESULT_GIVEN, server.id)  # a second draw may pick it again
    require(filing.code in AUDITOR_CODES, Code.RESULT_CODE, filing.code)
    needs_proof = filing.code in PAID_CODES and task.offer_id in core.state.run_proofs
    run_key = _recover_run_key(core, server, filing) if needs_proof else None
    # In an auditor's filing, `held` carries the proof of its run if one is needed, and nothing else.
    held_ok = (len(filing.held) == 1 and run_key is not None) if needs_proof else not filing.held
    require(filing.cipher_digest is None and held_ok, Code.AUDIT_FORM)
    for auditor in drawn:
        if not auditor.closed and core.now_ms <= auditor.by_ms:
            return AuditFiling(task, filing, auditor, run_key)
    raise Refusal(Code.AUDIT_CLOSED)


def audit_time_ms(core: Execution, fuel: int, speed: int) -> int:
    """The time that an auditor of this speed gets for a task of `fuel`."""
    return min(_AUDIT_RUN_FACTOR * run_ms(fuel, speed) + _AUDIT_EXTRA_MS, core.params.audit_max_ms)


# ---- DRAW, CANCEL, DISPUTE, SETTLEMENT -------------------------------------------------------------------------------


def draw(core: Execution, sender: bytes, payload: Draw, height: int) -> Server:
    """Check a DRAW: the preimage must hash to the sender's tip, the last known number of its hash chain (`draws`).

    A DRAW is accepted even if no result waits for it, because its number is now public and must not be used later.
    It covers the results filed up to the block `up_to`, which must precede the DRAW's own block, at `height`.
    """
    server = sender_server(core, sender)
    if server.tip is None or keccak(payload.preimage) != server.tip:
        raise Refusal(Code.BAD_PREIMAGE)
    require(payload.up_to < height, Code.UP_TO, payload.up_to, height)
    return server


def cancel(core: Execution, sender: bytes, payload: Cancel) -> Task:
    task = _sender_task(core, sender, payload.offer_id)
    require(task.state == TaskState.OPEN, Code.NOT_OPEN, task.state)
    return task


def dispute(core: Execution, sender: bytes, payload: Dispute) -> Task:
    """Check a DISPUTE. It is refused while the state holds an earlier dispute in which this UE underpaid auditors."""
    task = _sender_task(core, sender, payload.offer_id)
    require(task.state == TaskState.DONE, Code.NOT_DISPUTABLE, task.state)
    disputed_tasks = (core.state.tasks[offer_id] for offer_id in core.state.disputes.ordered())
    has_underpaid = any(other.offer.ue == sender and _has_underpaid_auditors(core, other) for other in disputed_tasks)
    require(not has_underpaid, Code.DISPUTE_UNPAID)
    return task


def _has_underpaid_auditors(core: Execution, task: Task) -> bool:
    """Whether auditors upheld a disputed result and got less than the price of their runs.

    The UE pays them only from the unused part of the task's fuel limit (`lifecycle.pay_auditors`).
    """
    if task.state not in {TaskState.FINAL, TaskState.CERTIFIED, TaskState.SETTLED} or task.result is None:
        return False
    paid_fuel = core.state.disputes[task.offer_id].auditor_fuel
    return not paid_fuel or any(fuel < task.result.filing.fuel_used for _, fuel in paid_fuel)


def _sender_task(core: Execution, sender: bytes, offer_id: bytes) -> Task:
    task = core.state.tasks.get(offer_id)
    if task is None:
        raise Refusal(Code.TASK_UNKNOWN)
    require(task.offer.ue == sender, Code.NOT_YOUR_TASK)
    return task


def settlement(core: Execution, sender: bytes, payload: SettlementPayload) -> None:
    """Check a SETTLEMENT: it must name the batch that awaits payment. It is certified only once per contract epoch."""
    sender_validator(core, sender)
    batch = core.state.batch
    if batch is None:
        raise Refusal(Code.NO_BATCH)
    require((payload.batch_id, payload.batch_hash) == (batch.id, batch.hash), Code.WRONG_BATCH, batch.id)
    if batch.certified_epoch is not None and batch.certified_epoch >= core.state.meta.chain_epoch:
        raise Refusal(Code.BATCH_CERTIFIED, batch.id)


Admission = CheckedOffer  # former name, kept for users' code
waiting_for = tasks_awaiting_draw  # former name, kept for users' code
