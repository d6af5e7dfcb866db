"""Auditors: what f+1 equal filings decide, and what happens when they do not come (market.md 5)."""

import pytest
from msgspec.structs import replace

from edgora.market.duties import audits_owed, may_fetch_input
from edgora.wire.chain.settlement import BURN, Penalty, decode_payload
from edgora.wire.encoding.codec import from_u96
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.events import AuditDrawn, AuditMissed, TaskEnded, Verdict
from edgora.wire.market.transactions import Code, HeldPart, ResultCode, ResultHash, TaskState, audit_digest
from unit.market.audited import ALWAYS, audited, code, done, last, made
from unit.market.world import World


def test_auditors_have_a_time_that_fits_the_task_and_room_for_it():
    w = audited()
    auditors = w.auditors(w.id)
    assert sorted(auditors) == sorted({0, 1, 2} - {w.executor})
    for number in auditors:
        duty = audits_owed(w.market, number)[0]
        assert (duty.offer_id, duty.executor) == (w.id, w.executor)
        assert duty.by_ms == w.now_ms + 5_000  # min(4 x 100 + 5,000, audit_max_ms)
        assert w.server(number).used == 500_000_000
        assert may_fetch_input(w.market, w.id, number)
    assert w.file_audit(w.id, auditors[0]).code == 0
    assert w.task(w.id).state == TaskState.FINAL  # f+1 = 2 agree
    assert all(w.server(i).used == 0 for i in range(4))
    assert not any(audits_owed(w.market, number) for number in auditors)


def test_servers_too_slow_for_the_audit_time_are_not_drawn():
    w = made()
    others = [i for i in (0, 1, 2) if i != w.executor]
    w.advertise(others[0], speed=10**6)  # 10 s where 5 s are the most
    w.advertise(others[1], speed=2 * 10**6)  # exactly 5 s
    w.file(w.id)
    w.draw(w.id)
    assert w.auditors(w.id) == [others[1], 3]  # and then the source, since nobody else is there


def test_the_source_audits_only_while_nobody_else_is_there_and_the_executor_never():
    w = made()
    others = [i for i in (0, 1, 2) if i != w.executor]
    w.advertise(*others, capacity=0)
    w.file(w.id)
    assert w.task(w.id).audit.witness is None
    w.run_until(lambda: w.task(w.id).audit.number == 1)
    assert w.auditors(w.id) == [3]


@pytest.mark.parametrize("lie", [{"output": b"other"}, {"fuel_used": 4_999_999}, {"code": ResultCode.TRAP}])
def test_an_executor_against_the_auditors_is_disputed_and_fined(lie):
    w = audited(**lie)
    before = w.server(w.executor)
    for number in w.auditors(w.id):
        assert w.file_audit(w.id, number).code == 0
    task, server = w.task(w.id), w.server(w.executor)
    assert (task.cause, task.state, task.reason.code) == (TaskState.DISPUTED, TaskState.REFUNDED, "LOST_DISPUTE")
    assert (server.disputed, server.credit) == (1, before.credit // 2)
    assert server.actual_ms - before.actual_ms == 4 * task.offer.desired_ms
    assert w.market.account(w.ue.address).reserved == 0
    verdict = last(w, Verdict)
    assert (verdict.upheld, verdict.against) == (False, (w.executor,))
    assert len(verdict.agreeing) == 2
    # The auditors share what ten seconds cost at 10^8 fuel/s and 50 gwei/Mfuel. Twice the task's maximum is burnt.
    shares = dict.fromkeys(verdict.agreeing, 25 * 10**12)
    assert {p.to: from_u96(p.wei) for p in verdict.penalties} == {**shares, None: 2 * 10**12}


def test_an_executor_that_seals_other_bytes_than_it_computed_loses_the_dispute():
    """Its user could not open the result, whose digest is right."""
    w = audited(sealed=b"other bytes")
    for number in w.auditors(w.id):
        assert w.file_audit(w.id, number).code == 0
    task = w.task(w.id)
    assert (task.cause, task.state, task.reason.code) == (TaskState.DISPUTED, TaskState.REFUNDED, "LOST_DISPUTE")
    assert last(w, Verdict).against == (w.executor,)
    assert w.market.account(w.ue.address).reserved == 0


def test_the_first_version_compares_no_sealed_results_and_asks_for_no_proof():
    w = World(params=ALWAYS, version=1)
    w.advertise()
    w.id = w.assigned(w.funded_ue())
    executor = w.seller(w.task(w.id).executor)
    filing = executor.result(w.id, seen_ms=w.now_ms, holders=w.others(executor.id, 2), sealed=b"other bytes")
    w.accepted(executor.key, Kind.RESULT_HASH, replace(filing, held=filing.held[:-1]))
    assert w.draw(w.id).code == 0
    assert w.file_audit(w.id, w.auditors(w.id)[0]).code == 0
    assert w.task(w.id).state == TaskState.FINAL


def test_auditors_that_began_under_the_first_version_are_compared_by_it():
    """The executor lied. One auditor's filing is on its way when the second version begins, the other one's is not made yet."""
    w = made()
    w.version = 1
    w.file(w.id, output=b"lie")
    w.draw(w.id)
    one, two = w.auditors(w.id)
    on_its_way = w.seller(one).audit(w.id, proven=audits_owed(w.market, one)[0].needs_proof)
    w.version = 2
    w.accepted(w.seller(one).key, Kind.RESULT_HASH, on_its_way)
    w.accepted(
        w.seller(two).key, Kind.RESULT_HASH, w.seller(two).audit(w.id, proven=audits_owed(w.market, two)[0].needs_proof)
    )
    assert last(w, Verdict).against == (w.executor,)


def test_an_auditor_that_copies_the_executors_filing_is_fined():
    """It knows all that is public. What it cannot make is the signature of a key that follows from the run."""
    w = audited()
    result, executor = w.task(w.id).result, w.seller(w.executor)
    copying, honest = w.auditors(w.id)
    seller, copied = w.seller(copying), audit_digest(result.filing.result_digest, result.cipher_digest)
    for proof in (executor.run_proof(w.id, b"output"), HeldPart(copying, 0, bytes(65))):  # another's, and none
        filing = ResultHash(w.id, ResultCode.OK, copied, result.filing.fuel_used, held=(proof,))
        assert code(w.send(seller.key, Kind.RESULT_HASH, filing)) == "AUDIT_FORM"
    own = replace(executor.run_proof(w.id, b"output"), server=copying)  # signed for another server
    w.accepted(seller.key, Kind.RESULT_HASH, replace(filing, held=(own,)))
    assert w.task(w.id).state == TaskState.DONE
    w.file_audit(w.id, honest)
    verdict = last(w, Verdict)
    assert (verdict.upheld, verdict.against) == (True, (copying,))
    assert w.task(w.id).state == TaskState.FINAL


def test_a_liar_is_found_though_an_auditor_copies():
    """Neither agrees with anybody, so a second draw brings another honest server."""
    w = audited(fuel_used=10_000_000)
    result = w.task(w.id).result
    copying, honest = w.auditors(w.id)
    copied = audit_digest(result.filing.result_digest, result.cipher_digest)
    proof = w.seller(copying).run_proof(w.id, b"whatever")
    w.accepted(
        w.seller(copying).key, Kind.RESULT_HASH, ResultHash(w.id, ResultCode.OK, copied, 10_000_000, held=(proof,))
    )
    w.file_audit(w.id, honest)
    w.file_audit(w.id, *w.auditors(w.id))
    assert last(w, Verdict).against == tuple(sorted((copying, w.executor)))
    assert w.task(w.id).reason.code == "LOST_DISPUTE"


def test_an_executor_files_the_proof_of_its_run():
    w = made()
    seller = w.seller(w.executor)
    filing = seller.result(w.id, seen_ms=w.now_ms, holders=w.others(w.executor, 2))
    assert code(w.send(seller.key, Kind.RESULT_HASH, replace(filing, held=filing.held[:-1]))) == "AUDIT_FORM"
    w.accepted(seller.key, Kind.RESULT_HASH, filing)


def test_an_auditor_against_the_verdict_pays_and_the_remainder_is_burnt():
    """7 servers, f = 2: three must agree; of four auditors three say the same as the executor, one lies.

    The fine is twice what the task may cost, since all results are audited here. The auditors share audit_pay.
    """
    params = replace(ALWAYS, file_ms=30_000, auditors=4, audit_pay=1_001)
    w = audited(params, servers=7)
    liar, *honest = w.auditors(w.id)
    assert len(honest) == 3
    w.file_audit(w.id, liar, output=b"lie")
    assert w.file_audit(w.id, honest[0]).code == 0
    assert w.task(w.id).state == TaskState.DONE
    assert w.file_audit(w.id, honest[1]).code == 0
    assert w.task(w.id).state == TaskState.FINAL
    verdict = last(w, Verdict)
    assert (verdict.upheld, verdict.against, set(verdict.agreeing)) == (True, (liar,), {w.executor, *honest[:2]})
    fines = sorted((p.to if p.to is not None else -1, from_u96(p.wei)) for p in verdict.penalties)
    assert fines == sorted([(honest[0], 500), (honest[1], 500), (-1, 2 * 10**12 + 1)])
    assert w.server(liar).disputed == 1
    assert w.server(liar).actual_ms == 4 * w.server(liar).desired_ms > 0
    assert code(w.file_audit(w.id, honest[2])) == "AUDIT_CLOSED"


def test_who_may_file_an_audit_and_how():
    w = audited()
    auditor = w.auditors(w.id)[0]
    assert code(w.file_audit(w.id, 3)) == "NOT_YOURS"
    seller = w.seller(auditor)
    full = seller.result(w.id, seen_ms=w.now_ms, holders=[3])
    assert code(w.send(seller.key, Kind.RESULT_HASH, full)) == "AUDIT_FORM"
    assert code(w.file_audit(w.id, auditor, fuel_used=10_000_001)) == "FUEL_OVER"
    assert code(w.file_audit(w.id, auditor, code=10)) == "RESULT_CODE"
    assert w.file_audit(w.id, auditor, output=b"lie").code == 0
    assert code(w.file_audit(w.id, auditor)) == "RESULT_GIVEN"
    assert w.task(w.id).state == TaskState.DONE


def test_the_time_of_an_auditor_is_kept_to_the_millisecond():
    w = audited()
    number = w.auditors(w.id)[0]
    by_ms = audits_owed(w.market, number)[0].by_ms
    w.block(after_ms=by_ms - w.now_ms - 1)
    seller = w.seller(number)
    filing = w.tx(seller.key, Kind.RESULT_HASH, seller.audit(w.id))
    assert w.block(filing, after_ms=2)[0].code == Code.AUDIT_CLOSED
    assert {e.auditor for e in w.events if isinstance(e, AuditMissed)} >= {number}
    assert not w.market.is_live(w.server(number))


def test_before_version_4_a_missed_audit_leads_to_a_second_draw_and_then_to_an_end_without_fault():
    w = audited(version=3)
    first = w.auditors(w.id)
    w.run_until(lambda: w.task(w.id).audit.number == 2)
    assert {e.auditor for e in w.events if isinstance(e, AuditMissed)} == set(first)
    assert w.auditors(w.id) == [3]  # only the source is live beside the executor
    assert last(w, AuditDrawn).number == 2
    before = w.server(w.executor)
    w.run_until(lambda: w.task(w.id).state == TaskState.REFUNDED)
    task, server = w.task(w.id), w.server(w.executor)
    assert (task.cause, task.reason.code) == (TaskState.DISPUTED, "NO_VERDICT")
    assert (server.credit, server.disputed) == (before.credit, 0)
    assert not [e for e in w.events if isinstance(e, Verdict)]
    assert all(w.server(i).used == 0 for i in range(4))


def test_a_second_draw_may_still_find_a_verdict():
    w = audited()
    auditors = w.auditors(w.id)
    for number in auditors:  # one lies, one could not look
        w.file_audit(
            w.id, number, code=ResultCode.UNAVAILABLE if number == auditors[0] else ResultCode.OK, output=b"lie"
        )
    assert w.task(w.id).audit.number == 2
    assert w.auditors(w.id) == [3]
    assert w.file_audit(w.id, 3).code == 0
    assert w.task(w.id).state == TaskState.FINAL
    assert last(w, Verdict).against == (auditors[1],)  # who could not look is not fined


def without_key():
    """Executor and source give the input to no auditor. Version 3 draws the auditors once more."""
    w = audited(version=3)
    for number in w.auditors(w.id):
        assert w.file_audit(w.id, number, code=ResultCode.NO_KEY).code == 0
    assert (w.task(w.id).state, w.task(w.id).audit.number) == (TaskState.DONE, 2)
    return w


def test_before_version_4_an_executor_that_was_away_when_the_first_auditors_asked_is_not_fined():
    w = without_key()
    assert {duty.by_ms - w.now_ms for a in w.auditors(w.id) for duty in audits_owed(w.market, a)} == {5_000}
    assert w.file_audit(w.id, w.auditors(w.id)[0]).code == 0
    assert w.task(w.id).state == TaskState.FINAL
    assert last(w, Verdict).against == ()


def test_before_version_4_f_plus_1_without_a_key_twice_are_the_executors_fault_and_it_is_fined():
    w = without_key()
    before = w.server(w.executor)
    one, two = w.auditors(w.id)
    assert w.file_audit(w.id, one, code=ResultCode.NO_KEY).code == 0
    assert w.task(w.id).state == TaskState.DONE
    assert w.file_audit(w.id, two, code=ResultCode.NO_KEY).code == 0
    task, server = w.task(w.id), w.server(w.executor)
    assert (task.cause, task.reason.code) == (TaskState.DISPUTED, "NO_KEY")
    assert (server.credit, server.disputed) == (before.credit // 2, 1)
    payload = decode_payload(w.market.batch().record.payload, 4)
    assert payload.penalties == (Penalty(w.executor, BURN, w.market.params.audit_pay),)


@pytest.mark.parametrize("version", [3, 4])
def test_a_liar_that_gives_the_key_to_f_auditors_is_fined(version):
    """One contradicts it, one never got the key: one of them at least is honest."""
    w = audited(output=b"lie", version=version)
    one, two = w.auditors(w.id)
    w.file_audit(w.id, one)
    w.file_audit(w.id, two, code=ResultCode.NO_KEY)
    w.run(w.task(w.id).audit.grace_ends_ms - w.now_ms)
    for number in w.auditors(w.id):
        w.file_audit(w.id, number, code=ResultCode.NO_KEY)
    assert (last(w, TaskEnded).reason.code, w.server(w.executor).disputed) == ("NO_KEY", 1)


@pytest.mark.parametrize("code", [ResultCode.NO_KEY, ResultCode.UNAVAILABLE, None])
def test_before_version_4_an_auditor_that_leaves_the_run_to_others_pays_its_price(code):
    """None: it files nothing at all."""
    w = audited(version=3)
    one, two = w.auditors(w.id)
    if code is not None:
        w.file_audit(w.id, one, code=code)
        w.file_audit(w.id, two)
    else:  # the other one was away, too; a second draw finds the source
        w.run_until(lambda: w.task(w.id).audit.number == 2)
        w.file_audit(w.id, 3)
    assert w.task(w.id).state == TaskState.FINAL
    verdict = last(w, Verdict)
    assert verdict.against == ()
    price = 5_000_000 * 100 * 1000
    assert {(part.server, part.to, from_u96(part.wei)) for part in verdict.penalties} == {
        (server, None, price) for server in ((one, two) if code is None else (one,))
    }


def test_a_draw_that_finds_nobody_waits_for_somebody_to_come():
    w = made()
    others = [i for i in range(4) if i != w.executor]
    w.advertise(*others, capacity=0)
    w.file(w.id)
    w.run_until(lambda: w.task(w.id).audit.number == 1)
    assert w.auditors(w.id) == []
    ends = w.task(w.id).audit.ends_ms
    assert ends == w.now_ms + 5_000
    w.advertise(*others)
    w.run_until(lambda: w.task(w.id).audit.number == 2)
    assert w.now_ms == ends + 1
    w.file_audit(w.id, w.auditors(w.id)[0])
    assert w.task(w.id).state == TaskState.FINAL


def test_without_any_live_server_nobody_is_witness():
    w = made()
    w.advertise(capacity=0)
    w.file(w.id)
    assert w.task(w.id).audit.witness is None


def test_before_version_4_ledger_time_that_jumps_ends_an_audit_when_the_task_must_be_resolved():
    """J6: after an outage there is no time left for auditors, so nobody is charged and nobody at fault."""
    w = done(version=3)
    deadline = w.task(w.id).offer.deadline_ms
    resolved = deadline + 20_000 + 2 * (2_000 + 5_000)
    w.block(after_ms=resolved - w.now_ms)
    assert (w.task(w.id).cause, w.task(w.id).reason.code) == (TaskState.DISPUTED, "NO_VERDICT")


def test_an_auditors_room_counts_for_its_next_tasks():
    w = audited()
    number = w.auditors(w.id)[0]
    w.advertise(*(i for i in (0, 1, 2) if i != number), ask=10**6)
    ids = [w.submit(w.ue, source=3, flags=0, deadline_ms=w.now_ms + 100_000) for _ in range(4)]
    w.run(1_000)
    assert [w.task(x).state for x in ids].count(TaskState.ASSIGNED) == 3  # of four slots one is the audit's


def test_filings_of_strangers_to_the_task_change_nothing():
    w = audited()
    before = w.market.snapshot()
    filing = ResultHash(w.id, ResultCode.OK, bytes(32), 1)
    assert code(w.send(w.seller(3).key, Kind.RESULT_HASH, filing, 1)) == "NOT_YOURS"
    assert w.market.snapshot() == before
