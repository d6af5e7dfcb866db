"""The time in which the ledger made no block counts against no server (market.md 5)."""

import pytest
from msgspec.structs import replace

from edgora.wire.market.events import AuditMissed, DrawMissed, LedgerResumed
from edgora.wire.market.transactions import ResultCode, TaskState
from unit.market.audited import code
from unit.market.cores import CORES_PARAMS, Cores, M

ALWAYS = replace(CORES_PARAMS, audit_bps=10_000)
RUN = {"fuel_used": 100 * M}


@pytest.mark.parametrize(("stands_still", "faults"), [(True, []), (False, [0])])
def test_an_executor_that_files_nothing_is_at_fault_only_if_the_ledger_went_on(stands_still, faults):
    w = Cores()
    w.start(deadline_ms=w.now_ms + 20_000)
    w.block(after_ms=600_000) if stands_still else w.run(60_000)
    assert (w.state(), w.faults(), w.market.account(w.ue.address).reserved) == (TaskState.LATE, faults, 0)


def test_an_executor_keeps_its_task_through_a_standstill_and_is_paid():
    w = Cores()
    w.start()
    assert w.task(w.id).file_by_ms < w.now_ms + 200_000
    w.block(after_ms=200_000)
    w.ends(**RUN)
    assert (w.bill(), w.faults()) == (100 * M * 100, [])


@pytest.mark.parametrize("files", [True, False])
def test_a_run_that_a_standstill_has_set_back_is_placed_again_without_a_fault(files):
    w = Cores()
    w.start()
    w.block(after_ms=100_000)
    assigned_ms = w.task(w.id).assigned_ms
    if files:
        w.ends(code=ResultCode.WALL, fuel_used=0)
    w.run_until(lambda: w.task(w.id).assigned_ms > assigned_ms)
    assert (w.faults(), w.task(w.id).excluded) == ([], ())


def test_a_later_task_has_no_excuse():
    w = Cores()
    w.start()
    w.block(after_ms=100_000)
    w.ends(**RUN)
    w.start(deadline_ms=w.now_ms + 20_000)
    w.run(60_000)
    assert w.faults() == [0]


def test_witness_and_auditors_get_their_time_back():
    w = Cores(ALWAYS)
    w.start()
    w.ends(**RUN)
    w.block(after_ms=100_000)
    w.draw(w.id)
    w.block(after_ms=100_000)
    w.confirm(**RUN)
    assert w.state() == TaskState.FINAL
    assert not [event for event in w.events if isinstance(event, DrawMissed | AuditMissed)]


def test_a_standstill_beyond_all_deadlines_does_not_spare_a_liar():
    w = Cores(ALWAYS)
    w.start()
    w.ends(output=b"lie", **RUN)
    w.block(after_ms=2_000_000)
    w.confirm(**RUN)
    w.confirm(**RUN)
    assert w.faults() == [0]


def test_a_standstill_does_not_use_up_the_grace():
    w = Cores(ALWAYS)
    w.start()
    w.ends(**RUN)
    w.draw(w.id)
    for _ in range(2):
        w.confirm(code=ResultCode.NO_KEY, fuel_used=0)
    w.block(after_ms=3_000_000)
    assert code(w.file_audit(w.id, 1, code=ResultCode.NO_KEY, fuel_used=0)) == "GRACE_RUNS"


def test_an_idle_ledger_does_not_stand_still():
    w = Cores()
    w.block(after_ms=600_000)
    assert (w.market.wake_at(), [event for event in w.events if isinstance(event, LedgerResumed)]) == (None, [])
