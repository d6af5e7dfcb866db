"""Explains from the market's state why a task waits, and why a plan won its round.

Reasons are values (market.md 7). `wire.reasons` turns them into sentences.
"""

from collections import Counter
from collections.abc import Iterator

from edgora.market.machine import Market
from edgora.market.model.records import Task
from edgora.market.model.rules import exclusion, pair_value, room_of
from edgora.market.payments.settlement import freeze_at_ms
from edgora.market.tasks import debts
from edgora.wire.encoding.codec import from_u128
from edgora.wire.market import events
from edgora.wire.market.transactions import Reason, TaskState
from edgora.wire.reasons import NODE_REASON_CODES, reason_sentence, skipped_sentence, worth_numbers
from edgora.wire.tasks.runtimes import CLASSIC
from edgora.wire.units import FINE_PER_WHOLE

__all__ = ["NODE_REASON_CODES", "explain_task", "explain_winner", "reason_sentence", "skipped_sentence"]


def explain_winner(closed: events.RoundClosed, late: int, prefer: str) -> Reason:
    """Explain why the winning plan won its round.

    `late` counts the proposals that arrived after the close. `prefer` names the consortium's preferred policy, if any.
    """
    value, greedy = from_u128(closed.value), from_u128(closed.greedy)
    if closed.winner is not None:  # a validator's proposal won, not the built-in greedy plan
        if value < greedy or (prefer and closed.policy == prefer):  # a quorum may have changed `prefer` since
            return Reason("PREFERRED", closed.policy, worth_numbers(value, greedy))
        if value > greedy:
            return Reason("WORTH_MORE", closed.policy, worth_numbers(value, greedy))
        return Reason("AS_GOOD", closed.policy, worth_numbers(greedy))
    if closed.bound is not None and not closed.accepted:  # no proposal claimed this bound: the market proved it
        return Reason("UNBEATABLE", closed.policy, worth_numbers(greedy))
    if closed.accepted:
        return Reason("EQUAL_TO_GREEDY", closed.policy, (len(closed.accepted), *worth_numbers(greedy)))
    if closed.refused:
        return Reason("PROPOSALS_REFUSED", closed.policy, (len(closed.refused),))
    return Reason("PROPOSALS_LATE", closed.policy, (late,)) if late else Reason("NO_PROPOSAL", closed.policy)


# ---- why is my task waiting ------------------------------------------------------------------------------------------


def explain_task(market: Market, offer_id: bytes, now_ms: int) -> list[Reason]:
    """Explain what a task waits for, or how it ended, with the main reason first. Empty for an unknown task."""
    task = market.task(offer_id)
    return [] if task is None else list(_task_reasons(market, task, offer_id.hex(), now_ms))


def _task_reasons(market: Market, task: Task, subject: str, now_ms: int) -> Iterator[Reason]:
    state = TaskState(task.state)
    if state == TaskState.OPEN:
        yield from _explain_open(market, task, subject, now_ms)
    elif state == TaskState.ASSIGNED and task.executor is not None and task.run.cancel_ms:
        yield Reason("CANCELLING", subject, (task.executor, task.file_by_ms))
    elif state == TaskState.ASSIGNED and task.executor is not None:
        server = market.server(task.executor)
        speed = server.advert.speed if server is not None and server.advert is not None else 0
        elapsed_ms = max(0, now_ms - task.assigned_ms)
        estimated_fuel = min(task.offer.fuel_limit, elapsed_ms * speed // 1000)
        yield Reason("RUNNING", subject, (task.executor, estimated_fuel, task.offer.fuel_limit))
    elif state == TaskState.DONE and task.audit is not None:
        yield _explain_audit(market, task, subject)
    elif state == TaskState.FINAL:
        yield from _explain_final(market, task, subject)
    elif state == TaskState.CERTIFIED:
        yield Reason("BATCH_ON_ITS_WAY", subject, (task.batch,))
        yield from _explain_unseen_chain(market, subject)
    elif state == TaskState.SETTLED:
        yield Reason("SETTLED", subject, (task.batch,))
    else:  # it ended without pay
        if task.reason is not None:
            yield task.reason
        lock = market.lock(task.offer.ue, task.offer_id)
        if state != TaskState.REFUNDED and lock is not None:
            yield Reason("REFUND_AWAITED", subject, (lock.deadline_s,))


def _explain_unseen_chain(market: Market, subject: str) -> Iterator[Reason]:
    if not market.chain_seen():
        seen_ms = market.chain_seen_ms()
        yield Reason("CHAIN_NOT_SEEN_SINCE", subject, (seen_ms,) if seen_ms else ())


def _explain_open(market: Market, task: Task, subject: str, now_ms: int) -> Iterator[Reason]:
    round_ = market.round_state()
    if round_ is not None and any(t.offer_id == task.offer_id for t in round_.instance.tasks):
        proposals = sum(voter.pairs is not None for voter in round_.voters)  # `pairs` is an accepted plan
        yield Reason("ROUND_OPEN", subject, (round_.instance.round, max(0, now_ms - round_.opened_ms), proposals))
        return
    execution = market.execution
    sellers = {seller.id: seller for seller in execution.sellers()}
    if not sellers:
        yield Reason("NO_ADVERT", subject)
        return
    offer = task.offer
    if offer.runtime not in market.engines():
        implied = execution.genesis_engine if offer.runtime == CLASSIC else None
        counts = Counter(terms.engine(offer.runtime) if terms else implied for terms in execution.validator_terms())
        most = max((count for engine, count in counts.items() if engine), default=0)
        yield Reason("NO_ENGINE", subject, (most, 2 * execution.f + 1))
        return
    cheapest = min(sellers.values(), key=lambda seller: seller.fine_ask)
    if cheapest.fine_ask > offer.fine_price:
        if cheapest.fine_ask % FINE_PER_WHOLE or offer.fine_price % FINE_PER_WHOLE:
            yield Reason("EVERY_FINE_ASK_ABOVE_PRICE", subject, (offer.fine_price, cheapest.fine_ask))
        else:
            yield Reason("EVERY_ASK_ABOVE_PRICE", subject, (offer.price, cheapest.ask))
        return
    open_task = execution.as_open(task)
    source = sellers.get(offer.source)
    opening_ms = max(now_ms, market.meta.last_close_ms + market.params.round_ms)
    obstacles = [  # one for each server on which the task has no negative value; None if that server can take it
        exclusion(
            open_task,
            seller,
            source,
            now_ms=opening_ms + market.params.proposal_ms,
            slack_ms=market.params.slack_ms,
            room=room_of(seller),
        )
        for seller in sellers.values()
        if pair_value(open_task, seller, source) >= 0
    ]
    if any(obstacle is None for obstacle in obstacles):
        yield Reason("NEXT_ROUND", subject, (opening_ms - now_ms,) if opening_ms > now_ms else ())
    elif any(obstacle is not None and obstacle.code == "NO_ROOM" for obstacle in obstacles):
        room_at_ms = _first_room_ms(market)
        if room_at_ms is None or room_at_ms <= now_ms:  # an overdue task may end at any time
            yield Reason("NO_ROOM_YET", subject, (offer.fuel_limit,))
        else:
            yield Reason("ROOM_EXPECTED", subject, (offer.fuel_limit, room_at_ms))
    else:
        yield Reason("NOTHING_FITS", subject)


def _first_room_ms(market: Market) -> int | None:
    """The earliest time at which a running task is expected to finish and free capacity; None if no task runs."""
    running = (task.assigned_ms + task.expected_ms for task in market.tasks(TaskState.ASSIGNED))
    return min(running, default=None)


def _explain_audit(market: Market, task: Task, subject: str) -> Reason:
    audit = task.audit
    assert audit is not None
    if audit.number:  # auditors were drawn at least once
        waiting = tuple(a.server for a in audit.auditors if not a.closed)
        if waiting and audit.grace_ends_ms > market.now_ms and task.executor is not None:
            owing = (task.executor,) if debts.is_owing(market.execution, task) else waiting
            return Reason("GRACE", subject, (audit.grace_ends_ms, *owing))
        return Reason("AUDIT" if waiting else "AUDIT_ENDS", subject, (audit.ends_ms, *waiting))
    if checking := [each.server for each in market.execution.state.checkers_of(task.offer_id) if each.is_at_work]:
        return Reason("AUDIT", subject, (audit.draw_by_ms, *checking))
    if audit.is_spared:  # the draw chose no audit; `draw_by_ms` is now the deadline for a dispute
        return Reason("DISPUTABLE", subject, (audit.draw_by_ms,))
    if audit.witness is None:  # the witness is the server that draws whether to audit; without one, a block hash does
        return Reason("DRAW_BY_BLOCK", subject, (audit.draw_by_ms,))
    return Reason("DRAW_AWAITED", subject, (audit.witness, audit.draw_by_ms))


def _explain_final(market: Market, task: Task, subject: str) -> Iterator[Reason]:
    batch = market.execution.state.batch
    if batch is not None and task.batch == batch.id:
        yield Reason("BATCH_FROZEN", subject, (batch.id,))
    elif batch is not None:
        yield Reason("BATCH_BEFORE", subject, (batch.id,))
        yield from _explain_unseen_chain(market, subject)
    else:
        waiting = len(market.execution.state.queue)
        freeze_ms = freeze_at_ms(market.execution) or 0
        yield Reason("BATCH_WAITS", subject, (waiting, freeze_ms))
