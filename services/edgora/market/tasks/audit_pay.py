"""Pays the auditors of sampled results out of their executors' earnings (market.md 5).

A proven audit becomes a debt of the result's executor. Its auditors get their lines out of the executor's part of that
task and, if this is too little, of its next tasks. So users pay nothing for it, and there is no common pool:
a server that orders work from itself, at whatever price, takes from nobody.

With k auditors for a share r of the results, a task is run 1 + r k times on average. Each of these runs is paid alike.
"""

from collections.abc import Sequence

from edgora.market.model.costs import MAX_WEI, is_paid_by_lock, price_of, split
from edgora.market.model.execution import Execution
from edgora.market.model.records import AuditDebts, Repayment, Sample, Task
from edgora.market.model.rules import BASIS_POINTS
from edgora.wire.encoding.codec import from_u96, to_u96
from edgora.wire.market import events

_MOST_ASKS = 2
"""A witness pays at most this many times its own ask, whatever price the task's user has chosen."""


def note_sample(execution: Execution, task: Task, payer: int, rate_bps: int) -> None:
    """Record that a result is audited although its UE has not asked for that. `rate_bps` is how likely this was."""
    if execution.rules.paid_audits:
        execution.state.samples.put(task.offer_id, Sample(payer, rate_bps))


def debts_of(execution: Execution, server: int) -> dict[int, int]:
    """The wei that a server owes each auditor."""
    debts = execution.state.audit_debts.get(server) or AuditDebts()
    return {auditor: from_u96(wei) for auditor, wei in debts.owed}


def _put_debts(execution: Execution, server: int, debts: dict[int, int]) -> None:
    owed = tuple((auditor, to_u96(min(wei, MAX_WEI))) for auditor, wei in sorted(debts.items()) if wei)
    execution.state.audit_debts.put(server, AuditDebts(owed) if owed else None)


def book_debt(execution: Execution, task: Task, auditors: Sequence[int]) -> None:
    """Let the `auditors` that have upheld a sampled result share the pay for all runs of its first draw."""
    sample = execution.state.samples.get(task.offer_id)
    if sample is None:
        return
    assert task.audit is not None
    drawn = max(len(auditors), sum(auditor.number == 1 for auditor in task.audit.auditors))
    price: int = price_of(task.offer, task.audited_fuel)
    if sample.payer != task.executor:
        ask = execution.terms_of(execution.state.servers[sample.payer]).fine_ask
        price = min(price, _MOST_ASKS * ask * task.audited_fuel)
    pay = drawn * price * BASIS_POINTS // (BASIS_POINTS + drawn * sample.rate_bps)
    debts = debts_of(execution, sample.payer)
    for auditor in auditors:
        if auditor != sample.payer:
            debts[auditor] = debts.get(auditor, 0) + pay // len(auditors)
    _put_debts(execution, sample.payer, debts)


def repay(execution: Execution, task: Task) -> None:
    """Give the pay for a task that becomes FINAL to the auditors that its executor owes, in proportion to the debts.

    A lock repays nothing, because the contract accepts only one line for it.
    """
    offer = task.offer
    assert task.executor is not None
    if task.executor not in execution.state.audit_debts or is_paid_by_lock(offer):
        return
    debts, unit_wei = debts_of(execution, task.executor), price_of(offer, offer.LINE_FUEL)
    if not unit_wei:
        return
    available, owed = min(price_of(offer, task.charged_fuel), sum(debts.values())), sum(debts.values())
    units = {auditor: available * wei // owed // unit_wei for auditor, wei in debts.items()}
    lines = tuple((auditor, count * offer.LINE_FUEL) for auditor, count in units.items() if count)
    if not lines:
        return
    _put_debts(execution, task.executor, {auditor: wei - units[auditor] * unit_wei for auditor, wei in debts.items()})
    execution.state.repayments.put(task.offer_id, Repayment(lines))
    pays = tuple(events.AuditorPay(auditor, to_u96(wei)) for auditor, wei in repaid_wei(execution, task).items())
    execution.emit(events.AuditsRepaid(task.offer_id, pays))


def repaid_fuel(execution: Execution, task: Task) -> tuple[tuple[int, int], ...]:
    """Pairs of (auditor, fuel): the parts of the task's line that go to auditors in the executor's place."""
    repayment = execution.state.repayments.get(task.offer_id)
    return () if repayment is None else repayment.lines


def repaid_wei(execution: Execution, task: Task) -> dict[int, int]:
    """What each of those auditors gets. The source has its share of their lines, as of the executor's."""
    amounts = {auditor: price_of(task.offer, fuel) for auditor, fuel in repaid_fuel(execution, task)}
    return {auditor: split(wei, execution.params.lambda_bps)[1] for auditor, wei in amounts.items()}
