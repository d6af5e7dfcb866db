"""Keeps the ledger from taking work that the contract would no longer pay (contracts.md 16).

The contract refuses batches from the consortium's end on. It announces that time at least `unbond_delay_s` ahead. So a
task must become payable before the announced end, and before any end that could be announced now.
"""

from edgora.market.model.execution import Execution
from edgora.market.model.rules import require
from edgora.wire.chain.facts import EndScheduled
from edgora.wire.market import times
from edgora.wire.market.transactions import Code, Offer


def schedule(execution: Execution, fact: EndScheduled) -> None:
    """Apply the fact, unless a later one has overtaken it."""
    known = execution.state.end
    if known is None or fact.serial >= known.serial:
        execution.state.end = fact


def ends_ms(execution: Execution) -> int:
    """The time from which the contract refuses batches; 0 if no end is scheduled."""
    known = execution.state.end
    return 0 if known is None else 1000 * known.ends_at_s


def _paid_by_ms(execution: Execution, offer: Offer) -> int:
    """The time by which the task is paid, even if its audit needs the last draw and all of its grace."""
    params = execution.params
    last_draw_ms = times.grace_ms(params) + times.audit_max_ms(params, offer.run_ms, offer.file_bytes)
    return execution.payable_by_ms(offer.deadline_ms, offer.run_ms, offer.file_bytes) + last_draw_ms + params.margin_ms


def check_end(execution: Execution, offer: Offer) -> None:
    """Raises Refusal if the task could become payable after the scheduled end."""
    if end_ms := ends_ms(execution):
        require(_paid_by_ms(execution, offer) < end_ms, Code.CONSORTIUM_ENDS, end_ms // 1000)


def check_notice(execution: Execution, offer: Offer) -> None:
    """Raises Refusal if the task could outlast a notice that begins now. A voucher's life is too short for that."""
    if execution.rules.endings:
        excess_ms = _paid_by_ms(execution, offer) - execution.now_ms - 1000 * execution.genesis.unbond_delay_s
        require(excess_ms <= 0, Code.BEYOND_NOTICE, excess_ms)
