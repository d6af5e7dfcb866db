"""When room is scarce, accounts take turns, whatever their limits are worth."""

import pytest

from edgora.market.tasks import full_table
from edgora.wire.market.transactions import OfferFlag, TaskState
from edgora.wire.tasks.runtimes import PAGE
from unit.market.cores import Cores, M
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
