"""A UE disputes a result: when it may, who looks again, and who pays for it (market.md 5)."""

from edgora.market.reasons import explain_task
from edgora.wire.chain.settlement import decode_payload
from edgora.wire.encoding.codec import from_u96
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.events import AuditDrawn, AuditorsPaid, Verdict
from edgora.wire.market.transactions import Dispute, Reason, TaskState
from unit.market.audited import NEVER, code, done, last, made, spared
from unit.market.world import World


def test_a_ue_that_cannot_open_its_result_disputes_it_and_pays_nothing():
    w = spared(sealed=b"other bytes")
    w.accepted(w.ue.key, Kind.DISPUTE, Dispute(w.id))
    assert last(w, AuditDrawn).audited
    for number in w.auditors(w.id):
        w.file_audit(w.id, number)
    task = w.task(w.id)
    assert (task.cause, task.reason.code) == (TaskState.DISPUTED, "LOST_DISPUTE")
    assert {part.server for part in last(w, Verdict).penalties} == {w.executor}
    account = w.market.account(w.ue.address)
    assert (account.balance, account.reserved) == (10**18, 0)


def test_a_ue_that_disputes_a_right_result_pays_the_auditors_from_its_reserve():
    w = spared(fuel_used=4_000_000)  # of 10 Mfuel, so 6 are left for one auditor that wants 4
    w.accepted(w.ue.key, Kind.DISPUTE, Dispute(w.id))
    auditor = w.auditors(w.id)[0]
    w.file_audit(w.id, auditor, fuel_used=4_000_000)
    assert w.task(w.id).state == TaskState.FINAL
    assert [(pay.server, from_u96(pay.wei)) for pay in last(w, AuditorsPaid).auditors] == [(auditor, 4 * 10**11)]
    w.run_until(lambda: w.market.batch() is not None)
    payload = decode_payload(w.market.batch().record.payload, 4)
    ids = [row.id for row in payload.servers]
    paid = [(ids[x.receiver], ids[x.executor], x.fuel) for x in payload.sections[0].lines]
    assert paid == [(3, w.executor, 4_000_000), (auditor, auditor, 4_000_000)]
    w.settle()
    account = w.market.account(w.ue.address)
    assert (account.balance, account.spent, account.reserved) == (10**18 - 8 * 10**11, 8 * 10**11, 0)


def test_a_ue_whose_reserve_pays_no_auditors_disputes_a_right_result_once():
    """Its fuel limit is used up. So it cannot have others compute for nothing again and again."""
    w = spared(fuel_used=10_000_000)
    w.accepted(w.ue.key, Kind.DISPUTE, Dispute(w.id))
    w.file_audit(w.id, w.auditors(w.id)[0], fuel_used=10_000_000)
    assert w.task(w.id).state == TaskState.FINAL
    assert not [event for event in w.events if isinstance(event, AuditorsPaid)]
    first, w.id = w.id, w.assigned(w.ue, source=3)
    w.file(w.id)
    w.draw(w.id)
    assert code(w.send(w.ue.key, Kind.DISPUTE, Dispute(w.id))) == "DISPUTE_UNPAID"
    w.settle()
    w.run(w.task(first).offer.deadline_ms + 60_002 - w.now_ms)
    w.settle()
    w.id = w.assigned(w.ue, source=3)
    w.file(w.id)
    w.draw(w.id)
    w.accepted(w.ue.key, Kind.DISPUTE, Dispute(w.id))


def test_a_result_can_be_disputed_for_as_long_as_its_ue_may_need_to_open_it():
    w = made(NEVER, output_octets=512 * 1024)
    w.file(w.id)
    w.draw(w.id)
    until = w.task(w.id).result.filed_ms + 2_000 + 512
    w.run(until - w.now_ms)
    assert w.task(w.id).state == TaskState.DONE
    assert explain_task(w.market, w.id, w.now_ms) == [Reason("DISPUTABLE", w.id.hex(), (until,))]
    w.run(1)
    assert w.task(w.id).state == TaskState.FINAL
    assert code(w.send(w.ue.key, Kind.DISPUTE, Dispute(w.id))) == "NOT_DISPUTABLE"


def test_only_its_ue_disputes_a_task_and_an_audit_under_way_is_enough():
    w = done()
    assert code(w.send(w.funded_ue().key, Kind.DISPUTE, Dispute(w.id))) == "NOT_YOUR_TASK"
    w.draw(w.id)
    drawn = w.auditors(w.id)
    w.accepted(w.ue.key, Kind.DISPUTE, Dispute(w.id))
    assert w.auditors(w.id) == drawn
    w.file_audit(w.id, drawn[0])
    assert w.task(w.id).state == TaskState.FINAL
    assert not [event for event in w.events if isinstance(event, AuditorsPaid)], "it was drawn anyway"


def test_the_first_version_knows_no_disputes():
    w = World(params=NEVER, version=1)
    w.advertise()
    offer_id = w.assigned(ue := w.funded_ue())
    assert w.file(offer_id).code == 0
    assert code(w.send(ue.key, Kind.DISPUTE, Dispute(offer_id))) == "KIND_UNSUPPORTED"
    assert w.draw(offer_id).code == 0
    assert w.task(offer_id).state == TaskState.FINAL
