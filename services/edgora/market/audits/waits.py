"""Finds out, at the verdict on a verified task, which servers have kept its user waiting (market.md 5).

Only a result that f + 1 servers have computed is a measure for the others, and only the ledger's clock times them: a
liar can neither be right before it has run the task, nor gain by a figure of its own. The one exception is a native
executor, whose checkers must wait for it. Its own figure is compared with those of f + 1 verifiers.
"""

from collections.abc import Sequence
from itertools import chain

from edgora.market.audits.filings import filing_of
from edgora.market.model.execution import Execution
from edgora.market.model.records import Filing, Task, TimedCheckers
from edgora.market.tasks import bans, standstills
from edgora.market.tasks.late_checkers import LATE_MS
from edgora.market.tasks.soonest import core_sellers
from edgora.wire.market import times
from edgora.wire.market.terms import WHOLE_CORE
from edgora.wire.market.transactions import OfferFlag
from edgora.wire.tasks.environments import FUEL_PER_MS

_SLOW_FACTOR, _SLOW_MS = 2, 500


def judge(execution: Execution, task: Task, verdict: Filing, differing: Sequence[int] = ()) -> None:
    """Call it while the task still has its checkers. `differing` are further servers that no fine awaits."""
    if not (execution.rules.user_bans and task.offer.flags & OfferFlag.VERIFY.value):
        return
    assert task.result is not None
    checkers = {
        each.server: each.confirmation for each in execution.state.checkers_of(task.offer_id) if each.is_current
    }
    wrong = set(differing).union(
        server
        for server, filed in checkers.items()
        if filed is not None and filing_of(execution, task, filed) != verdict
    )
    for server in sorted(wrong):
        bans.note(execution, task, server, "DIFFERED")
    if verdict == task.result.filing and not standstills.excuses(execution, task):
        named = execution.state.checkers.get(task.offer_id)
        filed_ms = dict(named.filed_ms) if isinstance(named, TimedCheckers) else {}
        ends_ms = {
            server: execution.now_ms if filed is None else filed_ms[server]
            for server, filed in checkers.items()
            if server not in wrong and (filed is None or server in filed_ms)
        }
        _judge_times(execution, task, ends_ms, [server for server in ends_ms if checkers[server] is not None])


def _judge_times(execution: Execution, task: Task, ends_ms: dict[int, int], confirming: Sequence[int]) -> None:
    """`ends_ms` has when each checker confirmed, or the present if it has not."""
    assert task.result is not None
    assert task.executor is not None
    offer, filed_ms, is_native = task.offer, task.result.filed_ms, execution.kind_of(task.offer).is_paid_by_time
    needed_ms = max(0, min((filed_ms, *(ends_ms[server] for server in confirming))) - task.assigned_ms)
    for server, end_ms in ends_ms.items():
        if _is_slow(execution, task, server, end_ms - task.assigned_ms, needed_ms):
            bans.note(execution, task, server, "SLOW")
        elif end_ms > (filed_ms if is_native else task.result.done_ms) + LATE_MS:
            bans.note(execution, task, server, "LATE")
        else:
            bans.forget_lateness(execution, offer, server)
    took_ms = filed_ms - task.assigned_ms
    if is_native:
        figures, per_ms = sorted(spent for _, spent in task.run.timings), FUEL_PER_MS * offer.cores
        took_ms = task.result.filing.fuel_used // per_ms
        needed_ms = figures[execution.f] // per_ms if len(figures) > execution.f else took_ms
    if _is_slow(execution, task, task.executor, took_ms, needed_ms):
        bans.note(execution, task, task.executor, "SLOW")


def _is_slow(execution: Execution, task: Task, server: int, took_ms: int, needed_ms: int) -> bool:
    """The input's transfer excuses a server, and so does the other work on its cores. A study's servers are paced.

    The output's transfer does not, because the ledger knows only its limit, which is generous.
    """
    state, offer = execution.state, task.offer
    if took_ms <= _SLOW_FACTOR * needed_ms + _SLOW_MS or not core_sellers(execution, execution.sellers()):
        return False
    advert, octets = state.servers[offer.source].advert, offer.input_octets + offer.file_bytes
    transfer_ms = 0 if advert is None or server == offer.source else times.transfer_ms(octets, advert.uplink)
    cores = max(execution.terms_of(state.servers[server]).cores, WHOLE_CORE)
    busy_ms = offer.cores * took_ms + _other_work_ms(execution, task, server, task.assigned_ms + took_ms)
    shared_ms = max(needed_ms, needed_ms * busy_ms * WHOLE_CORE // (took_ms * cores))
    return took_ms > _SLOW_FACTOR * shared_ms + _SLOW_MS + transfer_ms


def _other_work_ms(execution: Execution, task: Task, server: int, until_ms: int) -> int:
    """Return for how long other tasks have held a server's cores since this one was assigned, also those that have ended."""
    state, now_ms, total_ms = execution.state, execution.now_ms, 0
    for other in map(state.tasks.__getitem__, chain.from_iterable(state.tasks_by_state.values())):
        if other.executor is None or 0 < other.ended_ms <= task.assigned_ms or other.offer_id == task.offer_id:
            continue
        ends_ms = [auditor.by_ms for auditor in other.auditors if auditor.server == server]
        ends_ms += [now_ms for each in state.checkers_of(other.offer_id) if each.server == server and each.is_at_work]
        if other.executor == server:
            ends_ms.append(now_ms if other.result is None else other.result.filed_ms)
        end_ms = min(max(ends_ms, default=0), other.ended_ms or now_ms, until_ms)
        total_ms += other.offer.cores * max(0, end_ms - max(other.assigned_ms, task.assigned_ms))
    return total_ms
