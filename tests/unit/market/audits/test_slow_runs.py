"""Runs that are slow for their fuel, cancelled or verified (market.md 5). `cores` has the numbers that all tests share."""

import pytest
from msgspec.structs import replace

from edgora.market.duties import audits_owed, runs_owed
from edgora.wire.chain.settlement import BURN, decode_payload
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.events import SlowRunJudged
from edgora.wire.market.transactions import FileRef, OfferFlag, ResultCode, TaskState
from unit.market.audited import code, last
from unit.market.cores import CORES_PARAMS, Cores, M

RUN = {"fuel_used": 100 * M}
STOP = {"code": ResultCode.SLOW, "fuel_used": 10 * M}
BUDGET = 1_062_500_000
"""What 4,250 ms are worth."""
VERIFY = OfferFlag.AUDITABLE | OfferFlag.VERIFY


@pytest.fixture
def w() -> Cores:
    world = Cores()
    world.start()
    return world


@pytest.fixture
def seven() -> Cores:
    world = Cores(servers=7)
    world.start()
    return world


def test_a_run_is_paid_by_its_fuel_until_its_time_is_worth_twice_that(w):
    w.ends(**RUN, spent=262_500_000)
    assert not w.auditors(w.id)
    assert w.bill() == 100 * M * 100


def test_just_beyond_that_the_charge_rises_by_just_as_much(w):
    w.ends(**RUN, spent=262_501_000)
    w.confirm(**RUN, spent=262_501_000)
    assert w.task(w.id).charged_fuel == 100_001_000


def test_a_slow_run_that_an_auditor_backs_pays_both_for_their_time(w):
    w.ends(**RUN, spent=900 * M)
    assert w.task(w.id).charged_fuel == 100 * M, "until then, the executor's word counts for nothing"
    auditor = w.confirm(**RUN, spent=1_000 * M)
    each = 73_750_000_000  # 900 - 100 - 62.5 Mfuel
    assert w.market.auditor_payments(w.task(w.id)) == {auditor: each}
    assert w.bill() == 2 * each
    assert (w.penalties(), w.faults()) == ([], [])


@pytest.mark.parametrize(("claim", "charge"), [(500, 337.5), (600, 437.5), (700, 387.5), (900, 287.5)])
def test_the_executor_gets_most_for_naming_what_the_auditor_finds(w, claim, charge):
    w.ends(**RUN, spent=claim * M)
    w.confirm(**RUN, spent=600 * M)
    assert (w.state(), w.task(w.id).charged_fuel) == (TaskState.FINAL, charge * M)


@pytest.mark.parametrize(("figure", "pay"), [(400, 437.5), (900, 437.5), (1_800, 137.5), (90_000, 100)])
def test_no_figure_of_its_own_raises_an_auditors_pay(w, figure, pay):
    w.ends(**RUN, spent=600 * M)
    auditor = w.confirm(**RUN, spent=figure * M)
    assert w.market.auditor_payments(w.task(w.id)) == {auditor: pay * M * 100}


@pytest.mark.parametrize("figure", [0, 200, 399, 400, 500, 599])
def test_whatever_one_auditor_says_an_honest_executor_is_paid_for_half_of_its_time(w, figure):
    w.ends(**RUN, spent=600 * M)
    w.confirm(**RUN, spent=figure * M)
    if w.state() == TaskState.DONE:
        w.confirm(**RUN, spent=600 * M)
    assert w.state() == TaskState.FINAL
    assert w.task(w.id).charged_fuel >= 137_500_000  # 300 - 100 - 62.5 Mfuel
    assert (w.penalties(), w.faults()) == ([], [])


def test_one_auditor_cannot_refute_an_honest_claim_and_loses_by_trying(w):
    w.ends(**RUN, spent=600 * M)
    liar = w.confirm(**RUN, spent=0)
    assert (w.state(), len(w.auditors(w.id))) == (TaskState.DONE, 2)
    honest = w.confirm(**RUN, spent=600 * M)
    task = w.task(w.id)
    assert task.charged_fuel == 437_500_000
    assert w.market.auditor_payments(task) == {liar: 100 * M * 100, honest: 43_750_000_000}
    assert (w.penalties(), w.faults()) == ([], [])


@pytest.mark.parametrize(("flags", "each", "bill"), [(OfferFlag.AUDITABLE, 30, 90), (VERIFY, 75, 180)])
def test_a_refuted_claim_costs_the_executor_most_of_its_pay_no_stake_and_the_user_nothing(flags, each, bill):
    w, run = Cores(), {"fuel_used": 90 * M}
    w.start(flags=flags)
    w.ends(**run, spent=600 * M)
    auditors = [w.confirm(**run, spent=25 * M) for _ in range(2)]
    task = w.task(w.id)
    assert (task.charged_fuel, w.penalties()) == (30 * M, [])
    assert w.market.auditor_payments(task) == dict.fromkeys(auditors, each * M * 100)
    assert w.bill() == bill * M * 100


@pytest.mark.parametrize(("is_stopped", "faults"), [(True, []), (False, [0])])
def test_no_auditor_is_fined_because_it_is_quicker_or_slower_than_one_that_ends_a_classic_run(is_stopped, faults):
    w = Cores(replace(CORES_PARAMS, audit_bps=10_000))
    w.start(runtime="")
    w.ends(**STOP, spent=BUDGET)
    ended, stopped = {"fuel_used": 9 * M, "spent": BUDGET - 1}, {**STOP, "spent": BUDGET}
    w.confirm(**ended)
    w.confirm(**(stopped if is_stopped else ended))
    assert (w.state() == TaskState.FINAL, w.faults()) == (is_stopped, faults)


def test_before_version_4_a_refuted_claim_costs_the_executor_the_audits(w):
    w.version = 3
    w.ends(**RUN, spent=600 * M)
    auditors = sorted(w.confirm(**RUN, spent=25 * M) for _ in range(2))
    assert w.penalties() == [(0, auditor, 600 * M * 100) for auditor in auditors]
    assert w.bill() == 100 * M * 100


def test_an_executor_and_an_accomplice_are_not_enough_where_two_servers_may_lie(seven):
    w = seven
    w.ends(**RUN, spent=600 * M)
    w.confirm(**RUN, spent=600 * M)
    for _ in range(3):
        assert w.state() == TaskState.DONE
        w.confirm(**RUN, spent=25 * M)
    assert last(w, SlowRunJudged).refuted
    assert w.bill() == 100 * M * 100


def test_an_accomplice_is_paid_no_more_than_the_honest_auditor_found(seven):
    w = seven
    w.ends(**RUN, spent=900 * M)
    accomplice = w.confirm(**RUN, spent=900 * M)
    w.confirm(**RUN, spent=600 * M)
    task = w.task(w.id)
    assert (task.charged_fuel, w.market.auditor_payments(task)[accomplice]) == (287_500_000, 43_750_000_000)


def test_a_run_that_is_stopped_at_its_budget_is_paid_within_the_reserve(w):
    assert runs_owed(w.market, 0)[0].budget_ms == 4_250
    w.ends(**STOP, spent=BUDGET)
    (duty,) = audits_owed(w.market, w.auditors(w.id)[0])
    assert (duty.stopped, duty.fuel, duty.budget_ms) == (ResultCode.SLOW, 10 * M, 17_000)
    w.confirm(**STOP, spent=BUDGET)
    assert w.bill() == 2 * 990 * M * 100
    assert w.faults() == []


def test_a_server_that_stops_before_the_budget_is_late_and_another_gets_the_task(w):
    w.ends(**STOP, spent=BUDGET - 1)
    assert w.faults() == [0]
    assert (w.task(w.id).reopened, w.task(w.id).excluded) == (True, (0,))


def test_a_false_stop_is_not_paid(w):
    w.ends(**STOP, spent=BUDGET)
    for _ in range(2):
        w.confirm(**STOP, spent=3 * M)
    assert (w.state(), w.task(w.id).reason.code, w.faults()) == (TaskState.DISPUTED, "STOP_REFUTED", [0])
    assert w.penalties() == []
    assert w.market.account(w.ue.address).reserved == 0


def test_a_short_offer_shares_its_one_reserved_run_with_the_auditor():
    w = Cores(replace(CORES_PARAMS, audit_max_ms=60_000), fine_ask=1_000)
    w.start(short=True, fuel_limit=1_000 * M, price=1)
    stop = w.seller(0).result(w.id, seen_ms=w.now_ms, holders=(1, 2), spent=BUDGET, **STOP)
    w.accepted(w.seller(0).key, Kind.RESULT_HASH, replace(stop, code=ResultCode.WALL))  # released clients lack SLOW
    auditor = w.confirm(**STOP, spent=BUDGET)
    assert w.market.auditor_payments(w.task(w.id)) == {auditor: 500 * M * 1_000}
    assert w.bill() == 1_000 * M * 1_000


def test_the_price_of_a_short_offer_buys_it_processor_time():
    w = Cores(replace(CORES_PARAMS, audit_max_ms=720_000), fine_ask=20)
    w.start(short=True, fuel_limit=500 * M, price=1)
    assert runs_owed(w.market, 0)[0].budget_ms == 250 + 50 * 2_000
    w.ends(fuel_used=500 * M, spent=25_000 * M)
    (duty,) = audits_owed(w.market, w.auditors(w.id)[0])
    assert duty.by_ms - w.now_ms > duty.budget_ms == 401_000


def test_a_short_offer_gets_only_the_processor_time_that_its_auditors_can_repeat():
    w = Cores(replace(CORES_PARAMS, audit_max_ms=6_000))
    w.start(short=True, fuel_limit=6_000 * M, price=1)  # the most that released clients compute to be auditable
    assert runs_owed(w.market, 0)[0].budget_ms == 2_000
    w.ends(**STOP, spent=500 * M)
    assert w.state() == TaskState.DONE


def test_before_version_4_a_run_that_no_auditor_can_finish_is_fined_at_once():
    w = Cores(replace(CORES_PARAMS, audit_bps=10_000))
    w.version = 3
    w.start()
    w.ends(fuel_used=1_000 * M)
    w.draw(w.id)
    w.confirm(code=ResultCode.WALL, fuel_used=0)
    assert w.state() == TaskState.DONE
    w.confirm(code=ResultCode.WALL, fuel_used=0)
    assert (w.state(), w.task(w.id).reason.code, w.faults()) == (TaskState.DISPUTED, "NOT_REPEATABLE", [0])
    penalties = decode_payload(w.market.batch().record.payload, 4).penalties
    assert [(p.server, p.wei) for p in penalties if p.beneficiary != BURN] == [(0, 5 * 10**14)] * 2


@pytest.mark.parametrize(("spent", "pays"), [(BUDGET, True), (BUDGET + 1, False)])
def test_before_version_4_an_auditor_that_gave_up_pays_if_the_run_was_within_its_budget(spent, pays):
    w = Cores(replace(CORES_PARAMS, audit_bps=10_000))
    w.version = 3
    w.start()
    w.ends(**RUN)
    w.draw(w.id)
    idle = w.confirm(code=ResultCode.WALL, fuel_used=0)
    w.confirm(**RUN, spent=spent)
    assert w.penalties() == ([(idle, None, 100 * M * 100)] if pays else [])


def test_the_auditors_of_a_paced_executor_get_as_much_time_as_it_had():
    w = Cores(replace(CORES_PARAMS, audit_bps=10_000))
    w.sell(0, cores=0, speed=2 * M)
    w.sell(1, 2, 3, fine_ask=101)  # or a quicker one would get the task
    w.start(fuel_limit=10 * M, run_ms=600_000)
    w.ends()
    w.draw(w.id)
    (duty,) = audits_owed(w.market, w.auditors(w.id)[0])
    assert duty.budget_ms == 4 * 20_250
    assert duty.by_ms - w.now_ms > duty.budget_ms


def test_a_much_slower_auditor_is_drawn_last_and_does_not_give_up_too_soon():
    w = Cores()
    w.sell(1, 2, speed=100 * M)
    for _ in range(4):
        w.start(run_ms=2_000)
        w.ends(**RUN)
        w.dispute()
        assert w.confirm(code=ResultCode.UNAVAILABLE, fuel_used=0) == 3
        assert audits_owed(w.market, w.auditors(w.id)[0])[0].budget_ms == 4 * 10 * 2_000
        w.confirm(**RUN)


def test_an_audit_lasts_long_enough_to_fetch_the_files():
    w = Cores()
    w.start(files=(FileRef(bytes(32), 2 * 10**9),), run_ms=1_000, flags=VERIFY)
    w.ends()
    w.miss_checkers()
    (duty,) = audits_owed(w.market, w.auditors(w.id)[0])
    assert duty.by_ms - w.now_ms == 1_001_000, "where two auditors need 400 s at 10 MB/s"


def test_a_deadline_that_left_a_busy_server_too_little_time_is_not_its_fault():
    w = Cores()
    w.start(deadline_ms=w.now_ms + 2_000)
    w.run(2_000)
    w.ends(code=ResultCode.WALL)
    assert (w.state(), w.task(w.id).reason.code, w.faults()) == (TaskState.LATE, "DEADLINE_SHORT", [])


def test_a_run_that_had_its_promised_time_is_paid_when_its_deadline_stops_it():
    w = Cores()
    w.start(deadline_ms=w.now_ms + 2_000)
    w.run(2_000)
    w.ends(**STOP, spent=400 * M)
    w.confirm(**STOP, spent=400 * M)
    assert (w.task(w.id).charged_fuel, w.faults()) == (327_500_000, [])


def test_a_deadline_is_free_if_an_earlier_server_has_used_up_its_time():
    w = Cores()
    deadline_ms = w.now_ms + 33_000
    w.start(deadline_ms=deadline_ms)
    w.run(30_000)
    w.ends(code=ResultCode.WALL)
    w.sell(0)  # it is the source
    w.run_until(lambda: w.state() == TaskState.ASSIGNED)
    w.run(deadline_ms - w.now_ms)
    w.ends(**STOP, spent=400 * M)
    assert (w.state(), w.ending().reason.code) == (TaskState.LATE, "DEADLINE_SHORT")
    assert w.task(w.id).executor not in w.faults()


def test_an_advert_of_many_slots_excuses_no_more_than_64_budgets():
    w = Cores(cores=1, slots=65_535)
    w.start()
    assert w.task(w.id).run.excused_ms - w.task(w.id).assigned_ms == 64 * 4_250 + 1  # 1 ms for the output


# ---- cancel


def test_a_cancelled_run_costs_what_it_used(w):
    assert w.cancel(after_ms=300) == "OK"
    assert runs_owed(w.market, 0)[0].cancelled
    assert w.cancel(after_ms=10) == "CANCEL_GIVEN"
    w.ends(code=ResultCode.CANCELLED, fuel_used=200 * M, spent=75 * M)
    assert w.bill() == 200 * M * 100


@pytest.mark.parametrize("filed", [ResultCode.CANCELLED, ResultCode.OK])
def test_going_on_after_a_cancel_earns_nothing(w, filed):
    w.cancel(after_ms=300)
    w.run(3_700)
    w.ends(code=filed, fuel_used=1_000 * M)
    assert w.bill() == 200 * M * 100, "300 + 500 of 4,000 ms"


@pytest.mark.parametrize(("filed", "charge"), [(ResultCode.OK, 1_000 * M), (ResultCode.CANCELLED, 800 * M)])
def test_right_after_a_cancel_a_result_is_paid_in_full_and_a_stop_at_most_for_its_time(w, filed, charge):
    w.cancel(after_ms=300)
    w.run(500)
    w.ends(code=filed, fuel_used=1_000 * M)
    assert w.bill() == charge * 100


def test_a_cancel_that_the_server_does_not_answer_costs_nobody_anything(w):
    w.cancel(after_ms=300)
    w.run(30_501)
    assert (w.state(), w.faults(), w.server(0).used) == (TaskState.CANCELLED, [], 0)
    assert w.market.account(w.ue.address)[1:4] == (10**18, 0, 0)


def test_a_server_cannot_cancel_by_itself(w):
    assert code(w.file(w.id, code=ResultCode.CANCELLED)) == "RESULT_CODE"


def test_a_running_task_of_a_short_offer_cannot_be_cancelled():
    w = Cores()
    w.start(short=True)
    assert w.cancel(after_ms=10) == "NOT_OPEN"


# ---- verify


@pytest.mark.parametrize(("servers", "runs"), [(4, 2), (7, 3)])
def test_a_verified_result_stands_once_f_plus_1_servers_agree_and_costs_as_many_runs(servers, runs):
    w = Cores(servers=servers)
    w.start(flags=VERIFY)
    w.ends(**RUN)
    for _ in range(runs - 1):
        assert w.state() == TaskState.DONE
        w.confirm(**RUN)
    assert w.bill() == runs * 100 * M * 100


def test_validators_verify_before_servers_that_anybody_can_register():
    w = Cores(servers=7)
    w.validators = tuple(key.address for key in w.consortium.keys[:4])
    for _ in range(6):
        w.start(flags=VERIFY)
        w.ends(**RUN)
        assert w.confirm(**RUN) in {1, 2, 3}


def test_a_wrong_result_is_never_verified():
    w = Cores()
    w.start(flags=VERIFY)
    w.ends(**RUN, output=b"lie")
    for _ in range(3):  # the checker, and two auditors
        w.confirm(**RUN)
    assert (w.state(), w.faults()) == (TaskState.DISPUTED, [0])


def test_a_cancel_gives_no_verification_for_free():
    w = Cores()
    w.start(flags=VERIFY)
    w.cancel(after_ms=1)
    w.run(5_000)
    w.ends(**RUN)
    auditor = w.confirm(**RUN)
    assert w.market.auditor_payments(w.task(w.id)) == {auditor: 100 * M * 100}
