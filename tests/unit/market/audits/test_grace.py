"""An executor that owes its auditors something is stopped at once, and fined only after a grace (market.md 5)."""

import pytest
from msgspec.structs import replace

from edgora.market.duties import advert_due, audits_owed
from edgora.market.reasons import explain_task
from edgora.market.tasks.debts import owes
from edgora.wire.encoding.codec import from_u96
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.transactions import ResultCode, TaskState
from unit.market.audited import code
from unit.market.cores import CORES_PARAMS, Cores, M

ALWAYS = replace(CORES_PARAMS, audit_bps=10_000)
GRACE_MS = 1_800_000
RUN = {"fuel_used": 100 * M}
NO_KEY = {"code": ResultCode.NO_KEY, "fuel_used": 0}
WALL = {"code": ResultCode.WALL, "fuel_used": 0}
MAXIMUM = 1_000 * M * 100
"""What the task may cost, in wei."""
LEAST_FINE = 10 * 10**9 * 50
"""Ten seconds of a core at 50 wei a fuel."""


class Audited(Cores):
    """Server 0 has filed a result, and two auditors are drawn."""

    def __init__(self, params=ALWAYS, version=None, **advert):
        super().__init__(params, fine_ask=50, **advert)
        self.version = version or self.version
        self.taken = {}
        """The wei that was ever queued to be taken from each stake."""
        put_entry = self.market.execution.state.put_entry

        def note(order, entry):  # a batch may take an entry in the block that queues it
            for part in entry.penalties:
                self.taken[part.server] = self.taken.get(part.server, 0) + from_u96(part.wei)
            put_entry(order, entry)

        self.market.execution.state.put_entry = note
        self.start()
        self.ends(**RUN)
        self.draw(self.id)

    def all_file(self, **filing):
        for auditor in self.auditors(self.id):
            assert code(self.file_audit(self.id, auditor, **filing)) == "OK"

    def until_the_grace_ends(self, early_ms=0):
        self.run(self.task(self.id).audit.grace_ends_ms - self.now_ms - early_ms)

    def is_live(self, server):
        return self.market.is_live(self.server(server))


def test_an_executor_that_owes_gets_no_work_whatever_it_advertises():
    w = Audited()
    w.all_file(**NO_KEY)
    assert (w.is_live(0), advert_due(w.market, 0, w.now_ms, 0)) == (False, False)
    w.sell(0)
    assert (w.is_live(0), owes(w.market.execution, 0)) == (False, True)
    (reason,) = explain_task(w.market, w.id, w.now_ms)
    assert (reason.code, reason.numbers[1:]) == ("GRACE", (0,))


def test_one_complaint_stops_nobody():
    w = Audited()
    w.confirm(**NO_KEY)
    assert w.is_live(0)


def test_an_executor_that_returns_within_the_grace_is_paid_and_nobody_is_fined():
    w = Audited()
    w.all_file(**NO_KEY)
    assert w.task(w.id).audit.grace_ends_ms == w.now_ms + GRACE_MS
    w.until_the_grace_ends(early_ms=1_000)
    w.confirm(**RUN)
    assert (w.state(), w.taken, w.faults()) == (TaskState.FINAL, {}, [])
    assert w.bill() == 100 * M * 100
    w.sell(0)
    assert w.is_live(0)


def test_no_auditor_can_end_the_grace_early():
    w = Audited()
    w.all_file(**NO_KEY)
    w.until_the_grace_ends(early_ms=51)
    assert [code(w.file_audit(w.id, a, **NO_KEY)) for a in w.auditors(w.id)[:2]] == ["GRACE_RUNS", "OK"]


def test_an_executor_that_still_owes_after_the_grace_is_fined_as_for_a_lie():
    w = Audited()
    w.all_file(**NO_KEY)
    w.until_the_grace_ends()
    w.all_file(**NO_KEY)
    assert (w.state(), w.ending().reason.code) == (TaskState.DISPUTED, "NO_KEY")
    assert w.taken == {0: 2 * MAXIMUM + LEAST_FINE}


@pytest.mark.parametrize("complaint", [NO_KEY, WALL])
def test_one_complaint_after_the_grace_fines_no_executor(complaint):
    w = Audited()
    w.all_file(**NO_KEY)
    w.until_the_grace_ends()
    w.confirm(**complaint)
    w.all_file(code=ResultCode.UNAVAILABLE, fuel_used=0)
    assert (w.ending().reason.code, w.taken) == ("AUDIT_OWED", {})


@pytest.mark.parametrize(("gives_in", "reason"), [(True, "STOP_REFUTED"), (False, "NO_KEY")])
def test_a_false_stop_is_not_paid_because_only_one_auditor_gets_to_time_it(gives_in, reason):
    w, stop = Cores(), {"code": ResultCode.SLOW, "fuel_used": 10 * M}
    w.start()
    w.ends(**stop, spent=1_100 * M)
    w.confirm(**stop, spent=3 * M)
    for _ in range(2):
        w.confirm(**NO_KEY)
    w.run(GRACE_MS)
    while w.state() == TaskState.DONE:
        w.confirm(**({**stop, "spent": 3 * M} if gives_in else NO_KEY))
    assert (w.state(), w.ending().reason.code) == (TaskState.DISPUTED, reason)


def test_a_friend_that_stays_silent_only_delays_the_fine():
    w = Audited()
    friend = w.auditors(w.id)[0]
    while w.state() == TaskState.DONE:
        w.until_the_grace_ends()
        for auditor in w.auditors(w.id):
            if auditor != friend:
                w.file_audit(w.id, auditor, **NO_KEY)
        w.run(10_000)
    assert list(w.taken) == [0]


def test_the_grace_shrinks_with_the_time_for_which_stakes_are_locked():
    w = Audited(replace(ALWAYS, exit_delay_s=800))
    w.all_file(**NO_KEY)
    assert w.task(w.id).audit.grace_ends_ms == w.now_ms + 200_000


def test_every_other_result_of_an_executor_that_owes_is_audited():
    w = Cores(replace(CORES_PARAMS, audit_bps=1), cores=2000)
    other, w.id = w.start(), w.start()
    w.ends(**RUN)
    w.dispute()
    for _ in range(2):
        w.confirm(**NO_KEY)
    w.file(other, **RUN)
    w.draw(other)
    assert w.auditors(other)


@pytest.mark.parametrize("cores", [2_000, 0])
def test_auditors_that_give_up_get_four_times_as_long_before_the_executor_is_fined(cores):
    w = Audited(cores=cores)
    first_ms = audits_owed(w.market, w.auditors(w.id)[0])[0].budget_ms
    w.all_file(**WALL)
    assert (w.taken, w.is_live(0)) == ({}, False)
    assert {duty.budget_ms for a in (1, 2, 3) for duty in audits_owed(w.market, a)} == {4 * first_ms}
    w.all_file(**WALL)
    assert (w.ending().reason.code, list(w.taken)) == ("NOT_REPEATABLE", [0])


@pytest.mark.parametrize("filing", [NO_KEY, WALL, None])
def test_an_auditor_that_was_refused_slow_or_away_pays_nothing(filing):
    w = Audited()
    if filing is None:
        w.run_until(lambda: w.task(w.id).audit.number == 2)
    else:
        w.confirm(**filing)
    w.confirm(**RUN)
    assert (w.state(), w.taken) == (TaskState.FINAL, {})


def test_an_auditor_that_declines_pays_the_price_of_the_run():
    w = Audited()
    lazy = w.confirm(code=ResultCode.UNAVAILABLE, fuel_used=0)
    w.confirm(**RUN)
    assert w.taken == {lazy: 100 * M * 100}


def test_an_executor_whose_auditors_were_all_busy_is_paid_once_one_has_time():
    w = Audited()
    w.run(600_000)
    assert w.auditors(w.id) != []
    w.confirm(**RUN)
    assert (w.state(), w.taken, w.faults()) == (TaskState.FINAL, {}, [])


def test_an_audit_without_a_verdict_names_the_auditors_and_the_silent_ones_pay_the_run():
    w = Audited()
    w.run(600_000)
    assert code(w.file_audit(w.id, 2, code=ResultCode.UNAVAILABLE, fuel_used=0)) == "OK"
    w.run_until(lambda: w.state() != TaskState.DONE, most_ms=GRACE_MS)
    reason = w.ending().reason
    assert (reason.code, reason.numbers) == ("AUDIT_OWED", (0, 1, 2, 3))
    assert w.taken == {1: 100 * M * 100, 3: 100 * M * 100}


@pytest.mark.parametrize(("capacity", "valid_ms"), [(0, 3_000_000), (10**12, 600_000)])
def test_neither_an_auditor_that_has_tried_nor_one_that_was_stopped_pays_for_its_silence(capacity, valid_ms):
    w = Audited()
    tried = w.confirm(**NO_KEY)
    stopped, silent = {1, 2, 3} - {tried}
    seller = w.seller(stopped)
    w.accepted(seller.key, Kind.ADVERT, seller.long_advert(until_ms=w.now_ms + valid_ms, capacity=capacity))
    w.run_until(lambda: w.state() != TaskState.DONE, most_ms=2 * GRACE_MS)
    assert (w.ending().reason.code, list(w.taken)) == ("AUDIT_OWED", [silent])


def test_a_liar_does_not_escape_by_dropping_the_engine_and_stalling_its_auditors():
    w = Cores(ALWAYS)
    others = tuple(runtime for runtime in w.market.terms(0).runtimes if runtime[0] != "wasi")
    w.sell(3, runtimes=others)
    w.start(runtime="wasi")
    w.ends(output=b"a lie", **RUN)
    w.sell(0, runtimes=others)
    w.draw(w.id)
    w.run(600_000)
    for _ in range(2):
        w.confirm(**RUN)
    assert (w.ending().reason.code, w.faults()) == ("LOST_DISPUTE", [0])


def test_an_audit_that_began_under_version_3_gets_the_grace():
    w = Audited(version=3)
    w.all_file(**NO_KEY)
    w.version = 4
    w.all_file(**NO_KEY)
    assert (w.state(), w.taken) == (TaskState.DONE, {})
    w.confirm(**RUN)
    assert (w.state(), w.taken) == (TaskState.FINAL, {})


def test_one_dear_validator_does_not_raise_the_least_fine():
    w = Audited()
    w.sell(3, fine_ask=10**6)
    w.all_file(output=b"the truth", **RUN)
    assert w.taken == {0: 2 * MAXIMUM + LEAST_FINE}
