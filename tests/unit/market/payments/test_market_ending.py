"""The ledger takes no task that the contract would no longer pay, and gives none to a server that cannot be fined."""

import pytest
from msgspec.structs import replace

from edgora.market.duties import advert_due
from edgora.market.hindrances import hindrance
from edgora.market.payments import stakes
from edgora.wire.chain.facts import ChainFact, EndScheduled
from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.transactions import TaskState
from unit.market.audited import ALWAYS, NEVER, code
from unit.market.world import World

DAY_MS = 86_400_000


def schedule(w, serial, ends_at_s):
    return w.attest(ChainFact(keccak(b"end %d" % serial), 0, 0, EndScheduled(serial, ends_at_s)))


def verdict(w, ue):
    w.see_chain()
    offer = w.offer(ue)
    return code(w.send(ue.key, Kind.TASK, ue.task(offer, ue.voucher_for(w.market, offer))))


def selling(**how):
    w = World(**how)
    w.advertise()
    return w, w.funded_ue()


def test_tasks_are_refused_once_the_end_is_too_near_for_the_grace_of_an_audit():
    w, ue = selling()
    schedule(w, 1, w.now_s() + 14_400)
    assert verdict(w, ue) == "OK"
    schedule(w, 2, w.now_s() + 1_800)  # enough for all but the half hour of a last draw
    assert verdict(w, ue) == "CONSORTIUM_ENDS"
    with pytest.raises(AssertionError, match="this consortium ends at"):
        w.submit_locked(ue)
    assert hindrance(w.market.execution, w.server(0), w.now_ms + 1_800_000).code == "ENDS"


def test_the_newest_word_counts_in_whatever_order_facts_arrive():
    w, ue = selling()
    schedule(w, 2, 0)
    schedule(w, 1, w.now_s() + 60)
    assert verdict(w, ue) == "OK"
    schedule(w, 4, w.now_s() + 60)
    schedule(w, 3, 0)
    assert verdict(w, ue) == "CONSORTIUM_ENDS"


def test_earlier_rules_refuse_the_fact_as_their_releases_do():
    w, ue = selling(version=8)
    assert {code(outcome) for outcome in schedule(w, 1, w.now_s())} == {"BAD_PAYLOAD"}
    assert verdict(w, ue) == "OK"


@pytest.mark.parametrize("version", [8, 9])
def test_no_task_by_lock_outlasts_a_notice(version):
    w, ue = selling(version=version)
    w.market.execution.genesis = replace(w.genesis, unbond_delay_s=3_600)
    w.submit_locked(ue, deadline_ms=w.now_ms + 1_000_000)
    if version == 8:
        w.submit_locked(ue, deadline_ms=w.now_ms + 2_000_000)
    else:
        with pytest.raises(AssertionError, match="longer than a notice of the end lasts"):
            w.submit_locked(ue, deadline_ms=w.now_ms + 2_000_000)


def test_a_batch_that_waits_for_more_tasks_is_frozen_before_the_end():
    w, ue = selling(params=replace(NEVER, batch_ms=3_000_000))
    finished = w.assigned(ue)
    w.submit(ue, deadline_ms=w.now_ms + 600_000, price=1_000)  # an idle market would pay at once
    assert w.finish(finished).state == TaskState.FINAL
    schedule(w, 1, end_s := w.now_s() + 15)
    w.run_until(lambda: w.market.batch() is not None)
    assert w.now_ms == 1000 * end_s - w.market.params.margin_ms // 2


# ---- fines


def caught_lying(w, ue):
    """Server 0 alone is cheap enough, and files what its auditors do not find."""
    w.advertise(0, ask=1)
    task = w.assigned(ue, source=0, price=1)
    assert w.task(task).executor == 0
    w.file(task, output=b"made up")
    w.draw(task)
    for auditor in w.auditors(task):
        w.file_audit(task, auditor)
    assert w.server(0).disputed
    return stakes.fine(w.market.execution, w.task(task))


def staked(fines, version=9):
    """A world whose minimum stake is ten times so many fines."""
    fine = caught_lying(*selling(params=ALWAYS))
    w, ue = selling(params=ALWAYS, version=version)
    w.market.execution.min_stake = int(10 * fines * fine)
    return w, ue


def is_live_after_an_advert(w):
    w.advertise(0)
    return w.market.is_live(w.server(0))


def test_a_server_whose_limit_is_used_up_gets_no_work_for_a_day():
    w, ue = staked(fines=1.5)
    caught_lying(w, ue)
    assert is_live_after_an_advert(w)
    caught_lying(w, ue)
    until_ms = w.now_ms + DAY_MS
    assert not w.market.is_live(w.server(0))
    assert not advert_due(w.market, 0, w.now_ms, lead_ms=0)
    assert not is_live_after_an_advert(w)
    why = hindrance(w.market.execution, w.server(0), w.now_ms)
    assert (why.code, why.numbers) == ("FINED_OUT", (until_ms,))
    assert w.task(w.assigned(ue, source=1)).executor != 0
    w.run(until_ms - w.now_ms - 1_000)
    assert not is_live_after_an_advert(w)
    w.run(1_000)
    assert advert_due(w.market, 0, w.now_ms, lead_ms=0)
    assert is_live_after_an_advert(w)


def test_fines_of_yesterday_do_not_count():
    w, ue = staked(fines=1.5)
    caught_lying(w, ue)
    w.settle()
    w.run(DAY_MS)
    w.advertise()
    caught_lying(w, ue)
    assert is_live_after_an_advert(w)


def test_earlier_rules_know_no_pause():
    w, ue = staked(fines=0.5, version=8)
    caught_lying(w, ue)
    assert is_live_after_an_advert(w)


def test_more_is_audited_while_a_paid_fine_still_counts():
    w, ue = staked(fines=2)
    caught_lying(w, ue)
    w.settle()
    w.advertise(0, ask=1)
    task = w.task(w.assigned(ue, source=0, price=1))
    w.market.execution.params = replace(ALWAYS, audit_bps=1)
    now = stakes.audit_rates(w.market.execution, [task])[0]
    w.market.execution.now_ms += DAY_MS
    assert now > stakes.audit_rates(w.market.execution, [task])[0]
