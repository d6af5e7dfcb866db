"""Selects a task's witness, and the auditors that compute the task again (market.md 5).

The witness is a server that reveals a random number in a DRAW transaction. That number decides whether there is an
audit. A "draw" in lower case is one selection of auditors; further draws follow while there is no verdict. The
executor ran the task, and the source is the server that its UE uploaded to. "Version" is that of the ledger's rules.
"""

from msgspec.structs import replace

from edgora.market.audits import slow_runs
from edgora.market.model.execution import Execution
from edgora.market.model.records import LAST_DRAW, Audit, Auditor, Filing, Server, Task, with_run
from edgora.market.model.rules import ceil_div, pair_weight, room_of
from edgora.market.tasks import lifecycle
from edgora.market.tasks.checks import AUDIT_EXTRA_MS, AUDIT_RUN_FACTOR, audit_time_ms, can_audit_in_time
from edgora.market.tasks.debts import JUDGING_CODES
from edgora.wire.encoding.hashing import keccak
from edgora.wire.market import events, times
from edgora.wire.market.terms import TOKEN_CAPACITY
from edgora.wire.market.transactions import DETERMINISTIC_CODES, STOPPED_CODES, Advert, ResultCode

_OFFLINE_GRACE_MS = 60_000
"""The minimum duration of a second draw, and the duration of a draw without auditors. `audit_max_ms` caps it."""


def hash_to_int(digest: bytes) -> int:
    """Read a hash as a random number."""
    return int.from_bytes(digest, "big")


def may_have_a_friend(execution: Execution, task: Task) -> bool:
    """Whether the executor and its witness can both be faulty within the bound f."""
    return execution.rules.admission and execution.confirmations_needed(task) > 1


def witness_of(execution: Execution, task: Task) -> int | None:
    """Pick the witness by the hash of the offer id: a live server other than executor and source, or else None."""
    assert task.executor is not None
    live = [server for server in execution.live() if execution.counts(server.id)]
    if not live:
        return None
    barred = {task.executor, task.offer.source}
    if may_have_a_friend(execution, task):  # who knew the witness's number could try hashes until it spares the result
        barred.add(execution.state.signers.get(execution.proposer, task.executor))
    first = hash_to_int(keccak(task.offer_id)) % len(live)
    for offset in range(len(live)):
        server = live[(first + offset) % len(live)]
        if server.id not in barred:
            return server.id
    return None


def holders_in_order(execution: Execution, offer_id: bytes, executor: int | None) -> list[int]:
    """The servers whose confirmation counts, in the order in which the executor asks them to hold its result.

    The source comes first, because the UE asks there. The rest are rotated by the offer id to spread the load. Under
    rules that count strangers, those come last. So do the checkers of a native task, which could copy its result.
    """
    registered = (server.id for server in execution.state.servers.values() if server.registered)
    servers = [server for server in registered if server != executor and execution.counts(server)]
    start = int.from_bytes(offer_id[:4], "big") % len(servers) if servers else 0
    task = execution.state.tasks.get(offer_id)
    source = None if task is None else task.offer.source
    rotated = servers[start:] + servers[:start]
    is_native = task is not None and not execution.kind_of(task.offer).is_repeatable
    checkers = {each.server for each in execution.state.checkers_of(offer_id) if is_native and each.is_current}
    return sorted(rotated, key=lambda server: (not execution.is_trusted(server), server in checkers, server != source))


def _can_repeat(execution: Execution, server: Server, task: Task) -> bool:
    offer = task.offer
    return can_audit_in_time(execution, server, offer) and (
        not execution.is_long(offer) or execution.can_run(server, offer, execution.engine_of(task))
    )


def is_beyond_fines(execution: Execution, task: Task) -> bool:
    """Whether fewer than 2f + 1 servers that count can run the task, so that the honest ones may not outvote a liar."""
    if not (execution.rules.audits_what_few_can_run and execution.params.audit_bps):
        return False
    return len(_able_servers(execution, task)) <= 2 * execution.f


def _able_servers(execution: Execution, task: Task) -> set[int]:
    """Those that count and can run the task, live or not."""
    servers = (s for s in execution.state.servers.values() if execution.counts(s.id) and not s.leaving)
    return {server.id for server in servers if _can_repeat(execution, server, task)}


def _others_can_return(execution: Execution, task: Task) -> bool:
    """Whether enough auditors still have the engine. That they are not live may be the work of an executor that stalls."""
    others = _able_servers(execution, task) - {task.executor}
    return execution.rules.grace and len(others) >= execution.confirmations_needed(task)


def _may_be_drawn_again(execution: Execution, filing: Filing, number: int) -> bool:
    if number == LAST_DRAW:
        return filing.code not in JUDGING_CODES
    return execution.rules.patient_audits and filing.code == ResultCode.NO_KEY


def eligible_auditors(execution: Execution, task: Task, audit: Audit, number: int, seed: bytes) -> list[Server]:
    """The servers that can audit the task, starting at the one that `seed` selects. The source comes last."""
    # Since version 2 the seed selects among live servers only. Among all servers, it would favour a server whose
    # predecessors in the list have left.
    servers = execution.live() if execution.rules.live_draws else list(execution.state.servers.values())
    servers = [server for server in servers if execution.counts(server.id)]
    passed_over = {task.executor, task.offer.source} if execution.rules.even_draws else set()
    starts = [place for place, server in enumerate(servers) if server.id not in passed_over] or [0]
    first = starts[hash_to_int(seed) % len(starts)]
    servers = servers[first:] + servers[:first]
    if number == LAST_DRAW:  # the grace is also for auditors that are away
        others = (server for server in execution.state.servers.values() if not execution.is_live(server))
        servers += [server for server in others if execution.counts(server.id) and not server.leaving]
    already_filed = {
        a.server
        for a in audit.auditors
        if a.filing is not None and not _may_be_drawn_again(execution, a.filing, number)
    }
    offer = task.offer
    eligible = [
        server
        for server in servers
        if server.id != task.executor
        and server.id not in already_filed
        and (execution.is_live(server) or number == LAST_DRAW)
        and _can_repeat(execution, server, task)
    ]
    eligible.sort(key=lambda server: server.id == offer.source)
    if slow_runs.is_audited_at_once(task):  # somebody waits for this audit, and a paced server cannot time a run
        open_task = execution.as_open(task)

        def rank(server: Server) -> tuple[bool, bool, bool, bool]:
            seller = execution.as_seller(server)
            # A sick server keeps a token capacity, and would otherwise be as good as a busy one.
            is_sick = execution.rules.checkers and seller.capacity <= TOKEN_CAPACITY
            is_stranger = execution.validator_index(server.id) is None  # anybody can register any number of those
            return is_sick, not seller.cores, is_stranger, pair_weight(open_task, seller) > room_of(seller)

        eligible.sort(key=rank)
    if task.run.cores:  # `run_ms` bounds the executor's time, and says little about a much slower server's
        most_ms = times.audit_max_ms(execution.params, offer.run_ms, offer.file_bytes)
        eligible.sort(key=lambda server: server.advert is None or budget_ms_at(task, server.advert.speed) > most_ms)
    if not execution.kind_of(offer).is_repeatable and (result := task.result) is not None:
        # A holder could read the result instead of running. Who has refused to hold it must not gain a paid run by that.
        asked = holders_in_order(execution, task.offer_id, task.executor)[: execution.f + 1]
        eligible.sort(key=lambda server: (server.id in asked, server.id in result.holders))
    checkers = {checker.server for checker in execution.state.checkers_of(task.offer_id)}
    return sorted(eligible, key=lambda server: (not execution.is_live(server), server.id in checkers))


def budget_ms_at(task: Task, speed: int) -> int:
    """The executor's budget on an auditor of this speed. A slower one needs more time, and a faster one gets no less."""
    run = task.run
    return ceil_div(run.budget_ms * run.speed, min(speed, run.speed))


def fetch_ms_at(execution: Execution, task: Task, advert: Advert, octets: int) -> int:
    """The time in which the executor sends this much to all auditors of a draw, one of which has `advert`."""
    assert task.executor is not None
    sender = execution.state.servers[task.executor].advert or advert
    return times.transfer_ms(octets, min(advert.uplink, ceil_div(sender.uplink, execution.params.auditors)))


def _audit_duration_ms(execution: Execution, task: Task, auditor: Server) -> int:
    offer, advert, cores = task.offer, auditor.advert, execution.terms_of(auditor).cores
    assert advert is not None
    if cores and task.run.speed:  # a slower executor had more time
        advert = replace(advert, speed=min(advert.speed, task.run.speed))
    if not cores and not offer.run_ms:
        return audit_time_ms(execution, offer.fuel_limit, advert.speed)
    run_time_ms = times.allowed_ms(offer.fuel_limit, offer.run_ms, offer.module_bytes, advert, cores)
    if task.run.cores and not offer.run_ms:  # its budget follows its price too
        run_time_ms = max(run_time_ms, budget_ms_at(task, advert.speed))
    fetch_ms = fetch_ms_at(execution, task, advert, offer.input_octets + offer.file_bytes + offer.call_bytes)
    duration_ms = AUDIT_RUN_FACTOR * (run_time_ms + fetch_ms) + AUDIT_EXTRA_MS
    return min(duration_ms, times.audit_max_ms(execution.params, offer.run_ms, offer.file_bytes))


def draw_auditors(execution: Execution, task: Task, number: int, seed: bytes, witness: int | None) -> None:
    """Assign the audit to the first eligible servers and reserve capacity for it on each.

    `number` is 1, 2 or `LAST_DRAW`. `witness` is the server whose DRAW gave `seed`; None if a block hash gave it.
    """
    audit = task.audit
    assert audit is not None
    eligible = eligible_auditors(execution, task, audit, number, seed)
    has_too_few = sum(map(execution.is_live, eligible)) < execution.confirmations_needed(task)
    if has_too_few and may_stand(execution, task) and not _others_can_return(execution, task):
        let_stand(execution, task)
        return
    runs_again = slow_runs.is_verified(task) and not task.run.cancel_ms and _has_old_engine(execution, task)
    if has_too_few and runs_again:
        lifecycle.take_back(execution, task, "UNVERIFIABLE")
        return
    grace_ms = times.grace_ms(execution.params) if number == LAST_DRAW else 0
    if grace_ms:
        audit = replace(audit, draw_by_ms=execution.now_ms + grace_ms)
    drawn = []
    for server in eligible[: _auditor_count(execution, task, number)]:
        seller = execution.as_seller(server)
        weight = pair_weight(execution.as_open(task), seller)
        duration_ms = _audit_duration_ms(execution, task, server)
        if number > 1 and execution.rules.patient_audits:
            duration_ms = max(duration_ms, _offline_grace_ms(execution))
        if grace_ms:  # an input that comes at the last moment must not find the auditors too busy, or away
            duration_ms = times.audit_max_ms(execution.params, task.offer.run_ms, task.offer.file_bytes)
        by_ms = execution.now_ms + grace_ms + duration_ms
        drawn.append(Auditor(server.id, number, by_ms, weight))
        execution.state.put_server(replace(server, used=server.used + weight))
    ends_ms = max((a.by_ms for a in drawn), default=execution.now_ms + _offline_grace_ms(execution))
    audit = replace(audit, number=number, seed=seed, ends_ms=ends_ms, auditors=(*audit.auditors, *drawn))
    execution.state.put_task(replace(task, audit=audit))
    drawn_parts = tuple(events.AuditorDrawn(a.server, a.by_ms) for a in drawn)
    execution.emit(events.AuditDrawn(task.offer_id, number, witness, audited=True, auditors=drawn_parts))


def _auditor_count(execution: Execution, task: Task, number: int) -> int:
    needed, usual = execution.confirmations_needed(task), execution.params.auditors
    if number == 1 and slow_runs.is_audited_at_once(task):  # the UE pays, so as few as can confirm the result
        return needed
    if number == LAST_DRAW:
        return len(execution.state.servers)
    if number > 1 and execution.rules.grace:  # f + 1 of these are honest, and they agree or complain
        return max(usual, 2 * execution.f + 1)
    return usual if needed == execution.f else max(usual, needed)


def _has_old_engine(execution: Execution, task: Task) -> bool:
    return execution.rules.engine_changes and execution.engines().get(task.offer.runtime) != execution.engine_of(task)


def may_stand(execution: Execution, task: Task) -> bool:
    """Whether the consortium has left the task's engine, and neither an auditor nor the UE doubts the result."""
    assert task.audit is not None
    assert task.result is not None
    if not _has_old_engine(execution, task) or slow_runs.is_verified(task) or task.offer_id in execution.state.disputes:
        return False
    doubts = DETERMINISTIC_CODES | STOPPED_CODES | {ResultCode.NO_KEY}
    filings = (auditor.filing for auditor in task.audit.auditors if auditor.filing is not None)
    return all(filing == task.result.filing or filing.code not in doubts for filing in filings)


def let_stand(execution: Execution, task: Task) -> None:
    """DONE -> FINAL without a verdict. No auditor may be at work."""
    lifecycle.finalise(execution, with_run(task, replace(task.run, unaudited=True)))


def _offline_grace_ms(execution: Execution) -> int:
    """The time to wait for offline servers to come back: the executor, which has the input's key, or auditors."""
    return (
        execution.params.audit_max_ms
        if not execution.rules.patient_audits
        else min(execution.params.audit_max_ms, _OFFLINE_GRACE_MS)
    )
