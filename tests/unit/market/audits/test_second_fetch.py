"""An executor that did not get the input keeps the task once, so that a source cannot pass it to a friend."""

import pytest

from edgora.market.duties import runs_owed
from edgora.wire.encoding.codec import from_u96
from edgora.wire.market.events import TaskFinal
from edgora.wire.market.transactions import ResultCode, TaskState, code_name
from unit.market.world import World


def starved(**options):
    """A world with a task whose source, server 3, is too dear to run it."""
    w = World(**options)
    w.advertise()
    w.advertise(3, ask=10**6)
    w.id = w.assigned(w.funded_ue(), flags=0, source=3)
    w.first = w.task(w.id)
    return w


def complain(w):
    return code_name(w.file(w.id, code=ResultCode.NO_KEY, fuel_used=0).code)


def test_the_executor_keeps_the_task_and_gains_neither_fee_nor_reputation_by_its_complaint():
    w = starved()
    before = w.server(w.first.executor)
    assert complain(w) == "OK"
    (duty,) = runs_owed(w.market, w.first.executor)
    assert (duty.offer_id, duty.input_withheld, duty.assigned_ms) == (w.id, True, w.now_ms)
    assert w.server(w.first.executor) == before
    assert w.finish(w.id).state == TaskState.FINAL
    (final,) = [event for event in w.events if isinstance(event, TaskFinal)]
    assert from_u96(final.source_share) == from_u96(final.amount) * w.market.params.lambda_bps // 10_000 > 0
    assert w.server(w.first.executor).actual_ms == w.first.offer.desired_ms


def test_after_a_second_complaint_another_server_gets_one_try():
    w = starved()
    assert (complain(w), complain(w)) == ("OK", "OK")
    assert w.until_state(w.id, TaskState.ASSIGNED).executor not in {3, w.first.executor}
    assert complain(w) == "OK"
    assert (w.task(w.id).cause, w.task(w.id).reason.code) == (TaskState.FAILED, "UNAVAILABLE")
    assert [w.server(number).used for number in range(4)] == [0, 0, 0, 0]


def test_an_executor_that_complains_and_then_files_nothing_is_late():
    w = starved()
    complain(w)
    w.run_until(lambda: w.task(w.id).executor not in {None, w.first.executor})
    assert w.server(w.first.executor).late == 1


def test_an_executor_that_has_withdrawn_does_not_keep_the_task():
    w = starved()
    w.advertise(w.first.executor, capacity=0)
    complain(w)
    assert w.until_state(w.id, TaskState.ASSIGNED).executor != w.first.executor


@pytest.mark.parametrize("version", [1, 2, 3])
def test_earlier_rules_refuse_the_complaint(version):
    assert complain(starved(version=version)) == "RESULT_CODE"
