"""Answers queries about tasks and accounts, and explains why a task or consensus waits (market.md 7, ledger.md 18).

A query reads the market state first, and falls back to the archive for tasks that the state has dropped. The sentence
templates are in `wire.reasons`.
"""

from collections.abc import Mapping

from edgora.market.audits.slow_runs import is_claim
from edgora.market.model.records import FINISHED
from edgora.market.reasons import explain_task, reason_sentence
from edgora.node.view import resources
from edgora.node.view.archive import TaskRecord
from edgora.node.view.member import Member
from edgora.ports.consensus import ConsensusStatus
from edgora.wire import rest
from edgora.wire.market.transactions import Reason, ResultCode, TaskState, filed_code, needs_confirming
from edgora.wire.reasons import CONSENSUS_WAITS
from edgora.wire.troubles import Trouble


class Queries:
    """Answers queries about tasks. Each answer includes the height at which it was read."""

    def __init__(self, member: Member, progress: Mapping[bytes, Reason]) -> None:
        """`progress` says, by offer id, what a task waits for while this node runs it."""
        self._member, self._follower, self._progress = member, member.follower, progress

    def state(self, record: TaskRecord) -> TaskState:
        task = self._member.market.task(record.offer_id)
        return record.state if task is None else TaskState(task.state)

    def task(self, record: TaskRecord) -> rest.Task:
        task = self._member.market.task(record.offer_id)
        filed, state = record.result, self.state(record)
        amount = record.amount if record.cause is None else 0  # only an unpaid task has a cause
        cost = None if state in {TaskState.OPEN, TaskState.ASSIGNED} else amount
        claims_time = None
        if task is not None and state is TaskState.DONE:
            cost, claims_time = self._member.market.task_cost(task), is_claim(task)
        return resources.build(
            rest.Task,
            record,
            id=record.offer_id,
            offer=resources.offer_body(record.offer),
            state=state,
            maximum=str(record.maximum),  # the most that the task can cost
            amount=str(amount),
            cost=None if cost is None else str(cost),
            claims_time=claims_time,
            earned=str(sum(record.shares) if record.cause is None else 0),
            cancelling=task is not None and state is TaskState.ASSIGNED and bool(task.run.cancel_ms),
            settling=str(record.settling),  # the task's share of the settlement gas
            result=filed and resources.build(rest.Result, filed, code=filed_code(record.offer, ResultCode(filed.code))),
            batch=task.batch if task is not None and task.batch else record.batch,
            why=self.sentence(record),
            trace_id=record.offer_id[:16].hex(),  # an OpenTelemetry trace id has 16 bytes
            height=self._follower.height,
        )

    def awaits_confirmation(self, record: TaskRecord) -> bool:
        """Whether the UE wants the filed result only once it is verified, and too few auditors have confirmed it."""
        filed = record.result
        if filed is None or not needs_confirming(record.offer.flags, filed.code):
            return False
        execution = self._member.market.execution
        counted = sum(map(execution.counts, (filed.executor, *record.confirmed_by)))
        return counted <= execution.f and self.state(record) is TaskState.DONE

    def why(self, record: TaskRecord) -> rest.Why:
        """Explain what the task waits for, or how it ended."""
        state = self.state(record)
        since_ms_by_state = {TaskState.OPEN: record.opened_ms, TaskState.ASSIGNED: record.assigned_ms}
        default_since_ms = record.ended_ms if state in FINISHED else record.done_ms
        return rest.Why(
            task=resources.hex_of(record.offer_id),
            state=resources.state_name(state),
            sentence=self.sentence(record),
            reasons=[resources.reason(reason) for reason in self._reasons(record)],
            choice=None if record.choice is None else resources.choice(record.choice, record.offer),
            since_ms=since_ms_by_state.get(state, default_since_ms),
            height=self._follower.height,
            time_ms=self._follower.header_time_ms,
        )

    def _reasons(self, record: TaskRecord) -> list[Reason]:
        """Return the reasons for the task's state, the most important first."""
        task = self._member.market.task(record.offer_id)
        if task is None:
            if record.state == TaskState.SETTLED:
                return [Reason("SETTLED", record.offer_id.hex(), (record.batch or 0,))]
            return [] if record.reason is None else [record.reason]
        reasons = explain_task(self._member.market, record.offer_id, self._member.ledger_ms())
        progress = self._progress.get(record.offer_id)
        return [progress, *reasons] if progress is not None and task.state == TaskState.ASSIGNED else reasons

    def sentence(self, record: TaskRecord) -> str:
        return "; ".join(map(reason_sentence, self._reasons(record))) or f"the task is {record.state.name}"


def account_of(member: Member, ue: bytes) -> rest.Account:
    """Return the current ledger account of an address. An unknown address has zero amounts."""
    follower = member.follower
    account = member.market.account(ue)
    balance, spent, reserved = (account.balance, account.spent, account.reserved) if account else (0, 0, 0)
    return rest.Account(
        address=resources.hex_of(ue),
        known=follower.executor.knows(ue),
        balance=str(balance),
        spent=str(spent),
        reserved=str(reserved),
        free=str(max(0, balance - reserved)),
        voucher=resources.build(rest.Voucher, account.voucher) if account and account.voucher else None,
        exit_at_ms=account.exit_at_s * 1000 if account and account.exit_at_s else None,
        unfinished=account.unfinished if account else 0,
        lanes=[rest.Lane(lane=lane, next_seq=seq) for lane, seq in follower.lanes_of(ue)],
        height=follower.height,
        time_ms=follower.header_time_ms,
    )


_STATUS_SENTENCES = {wait.status: wait.sentence for wait in reversed(CONSENSUS_WAITS.values())}
"""The sentence template for each `waiting` value of /v1/status, taken from the first reason with that value."""


_ALARM_FIX = (
    "keep its data, and compare its alarm.bin and /v1/evidence with those of the other operators before you restore it"
)


def alarm_trouble(status: ConsensusStatus) -> Trouble | None:
    """Return why the replica has stopped voting for good, and the cure; None if it has not."""
    if status.alarm is None:
        return None
    trouble = status.halt_trouble or Trouble(status.alarm)
    return Trouble(trouble.cause, trouble.fix or _ALARM_FIX)


def consensus_sentence(status: ConsensusStatus) -> str:
    """Describe what consensus waits for and which validators are disconnected. A halted node tells only of its halt."""
    if alarm := alarm_trouble(status):
        return f"voting has stopped for good: {alarm}"
    others = [voter for voter in status.voters if voter.index != status.own_index]
    deciding = status.waiting in {"ORDERING", "PREPARING", "COMMITTING"}
    target_height = max((voter.committed_height for voter in others), default=0)
    text = _STATUS_SENTENCES[status.waiting].format(
        height=status.next_height if deciding else status.committed_height,
        primary=status.primary,
        have=status.votes,
        need=status.quorum,
        view=status.view,
        behind=max(0, target_height - status.committed_height),
        target=target_height,
        validators=status.validators,
        connected=sum(voter.connected for voter in status.voters),
    )
    silent = [voter for voter in others if not voter.connected]
    silent_text = f"; silent: {', '.join(str(voter.index) for voter in silent)}" if silent else ""
    since_text = "" if status.waiting == "IDLE" else f"; since {status.waiting_since_ms} ms"
    problems = "".join(f"; {voter.index}: {voter.problem}" for voter in silent if voter.problem)
    why = f"; {status.why_observing}" if status.why_observing else ""
    return text + why + silent_text + since_text + problems
