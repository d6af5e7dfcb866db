"""When room is scarce, accounts take turns, whatever their limits are worth."""

import pytest
from msgspec.structs import replace

from edgora.market.tasks import full_table
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.events import RoundClosed
from edgora.wire.market.transactions import OfferFlag, TaskState
from edgora.wire.tasks.runtimes import PAGE
from unit.market.cores import CORES_PARAMS, Cores, M
from unit.market.tasks.test_market_rounds import closed, propose
from unit.market.tasks.test_packs_in_turns import QUARTER, Crowded, beside_a_restarted_replica

HALF = 2048 * 2**20 // PAGE
LONG = {"fuel_limit": 10_000 * M, "run_ms": 10_000}


def crowded(version=6):
    w = Crowded(version)
    beside_a_restarted_replica(w)
    return w, [w.submit(w.ue, memory_pages=QUARTER, fine_price=500) for _ in range(8)]


@pytest.mark.parametrize(("version", "is_next"), [(5, False), (6, True)])
def test_the_account_that_holds_least_goes_first(version, is_next):
    w, flood = crowded(version)
    modest = w.submit(w.funded_ue(), memory_pages=QUARTER, fuel_limit=M, fine_price=51)
    w.file(flood[0], fuel_used=M)
    w.run(2_000)
    assert w.running(modest, flood[4]) == [is_next, not is_next]


def test_among_equals_the_higher_price_then_the_older_task_and_a_packs_bid_counts_for_nothing():
    w, flood = crowded()
    pack = w.pack(w.funded_ue())
    older, larger, dearer = (
        w.submit(w.funded_ue(), memory_pages=QUARTER, fuel_limit=fuel * M, fine_price=price)
        for fuel, price in ((1, 60), (1_000, 60), (1, 61))
    )
    for ended in range(3):
        w.file(flood[ended], fuel_used=M)
        assert w.running(dearer, older, larger, pack) == [place <= ended for place in range(4)]
    w.file(dearer, fuel_used=M)
    assert w.running(pack, flood[4]) == [True, False]


def test_only_a_task_that_waits_for_its_turn_makes_the_markets_timers_urgent():
    w, flood = crowded()
    for task in flood[:4]:
        assert w.market.is_wake_urgent
        w.file(task, fuel_used=M)
    assert w.market.wake_at() is not None
    assert not w.market.is_wake_urgent


def test_the_first_in_line_reserves_its_room():
    w, flood = crowded()
    large = w.submit(w.funded_ue(), memory_pages=HALF)
    for task in flood[:3]:
        assert w.running(large, flood[4]) == [False, False]
        w.file(task, fuel_used=M)
    assert w.running(large) == [True]


def test_a_task_that_waits_for_a_long_run_lets_short_ones_pass_and_no_long_one():
    w = Crowded(6)
    w.sell(0, cores=4000)
    w.submit(w.ue, memory_pages=HALF, **LONG)
    large = w.submit(w.funded_ue(), memory_pages=HALF, fine_price=500, **LONG)
    long, short = w.submit(w.funded_ue(), **LONG), w.submit(w.funded_ue(), fuel_limit=M)
    assert w.running(large, long, short) == [False, False, True]


def test_a_full_table_drops_the_newest_task_of_whoever_has_most_for_their_deposit(monkeypatch):
    monkeypatch.setattr(full_table, "MAX_OPEN", 6)
    w = Cores()
    w.sell(0, fine_ask=10**6)
    poor, unwanted = w.funded_ue(10**9), {"flags": OfferFlag.AT_SOURCE, "source": 0, "fuel_limit": 1}
    beside_a_restarted_replica(w)
    tasks = [w.submit(ue, **unwanted) for ue in (poor, poor, *[w.ue] * 5)]
    assert [w.task(task).state == TaskState.OPEN for task in tasks] == [True, False, *[True] * 5]
    assert w.task(tasks[1]).reason.code == "DISPLACED"
    w.ue = poor
    assert w.refusal(**unwanted) == "TASKS_FULL"


def test_money_in_locks_counts_like_a_deposit_in_a_full_table(monkeypatch):
    monkeypatch.setattr(full_table, "MAX_OPEN", 3)
    w = Cores()
    w.sell(0, fine_ask=10**6)
    locker, poor = w.new_ue(), w.funded_ue(10**9)
    locked = w.submit_locked(locker, wei=10**15, flags=OfferFlag.AT_SOURCE | OfferFlag.BY_LOCK, fuel_limit=1, run_ms=1)
    tasks = [locked, *(w.submit(ue, flags=OfferFlag.AT_SOURCE, fuel_limit=1) for ue in (poor, w.ue, w.ue))]
    assert [w.task(task).state == TaskState.OPEN for task in tasks] == [True, False, True, True]


def test_with_more_accounts_than_seats_each_gets_its_turn_whatever_the_others_offer():
    w = Crowded(7)
    beside_a_restarted_replica(w)
    w.submit(w.ue, **LONG)
    users, served = [w.funded_ue() for _ in range(3)], []
    for user, price in zip(users, (500, 51, 900), strict=True):
        for _ in range(3):
            w.submit(user, fine_price=price, **LONG)
    for _ in range(10):
        (task,) = w.market.tasks(TaskState.ASSIGNED)
        served.append(task.offer.ue)
        w.file(task.offer_id)
    assert served[1:] == [user.address for user in users] * 3


def test_a_plan_of_more_value_loses_if_it_leaves_out_a_task_whose_turn_it_is():
    w = Cores()
    w.watch = None  # it knows no turns, and expects the highest value to win
    w.sell(0, capacity=10**9, cores=8000)
    w.sell(1, capacity=10**9, cores=8000, fine_ask=90)
    w.sell(2, 3, fine_ask=10**6)
    # Greedy gives the cheap server the largest task. The next two would fill it better.
    offers = [(w.funded_ue(), fuel) for fuel in (600 * M, 500 * M, 500 * M, 1)]
    offers = [(ue, w.offer(ue, fuel_limit=fuel)) for ue, fuel in offers]
    w.block(*(w.tx(ue.key, Kind.TASK, ue.task(offer, ue.voucher_for(w.market, offer))) for ue, offer in offers))
    assert propose(w, 1, ((0, 1), (1, 0), (2, 0))).code == 0
    w.run(1_000)
    closed = next(event for event in w.events if isinstance(event, RoundClosed))
    assert closed.accepted[0].value > closed.value
    assert None not in [choice.server for choice in closed.choices]


def preferring(version=8, **advert):
    w = Cores(replace(CORES_PARAMS, prefer="mine", floor_bps=0), slots=1, **advert)
    w.version = version
    beside_a_restarted_replica(w)
    return w


@pytest.mark.parametrize(("version", "cores", "is_next"), [(7, 1000, False), (8, 1000, True), (8, 0, False)])
def test_under_a_preferred_policy_accounts_take_turns_unless_servers_are_paced(version, cores, is_next):
    w = preferring(version, cores=cores)
    flood = [w.submit(w.ue, fine_price=500) for _ in range(8)]
    modest = w.submit(w.funded_ue(), fuel_limit=M, fine_price=90)
    w.run(2_000)
    w.file(flood[0], fuel_used=M)
    w.run(1_000)
    assert (w.task(modest).state == TaskState.ASSIGNED) == is_next


@pytest.mark.parametrize(("pairs", "winner", "executor"), [([(0, 3)], "mine", 3), ([], "greedy", 0)])
def test_a_preferred_policy_chooses_the_server_of_an_overdue_task_but_cannot_leave_it_out(pairs, winner, executor):
    w = preferring()
    w.sell(3, speed=10**8)
    task = w.submit(w.ue)
    while (round_ := w.market.round_state()).opened_ms < w.task(task).opened_ms + 2_000:
        assert propose(w, 0, [], policy="mine").code == 0
        while (w.market.round_state() or round_).opened_ms == round_.opened_ms:
            assert w.task(task).state == TaskState.OPEN
            w.block(after_ms=10)
    assert propose(w, 0, pairs, policy="mine").code == 0
    assert (w.until_state(task, TaskState.ASSIGNED).executor, closed(w).policy) == (executor, winner)
