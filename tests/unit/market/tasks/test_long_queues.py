"""A block's cost does not grow with the queue, and a long queue still hides no task and skips no account's turn."""

import cProfile
import random
from itertools import product

import pytest

from edgora.lab.benchmarks.waiting_tasks import BusyMarket
from edgora.market.tasks import sweeps
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.transactions import Cancel, OfferFlag, TaskState
from support.plugins.sizes import sampled, sized
from unit.market.cores import M
from unit.market.tasks.test_packs_in_turns import QUARTER, Crowded, beside_a_restarted_replica

UNWANTED = {"flags": OfferFlag.AT_SOURCE, "source": 1}


def calls_of(execute):
    with cProfile.Profile() as profile:
        execute()
    return sum(entry.callcount for entry in profile.getstats())


@pytest.mark.slow
@pytest.mark.parametrize(("waiting", "prefer"), list(product(sampled((50, 200)), ("", "own"))))
def test_ten_times_the_waiting_tasks_cost_a_block_at_most_twice_as_much(waiting, prefer):
    short, long = (BusyMarket(count, servers=12, prefer=prefer) for count in (waiting, 10 * waiting))
    assert len(list(long.market.tasks(TaskState.OPEN))) == 10 * waiting
    for block in BusyMarket.empty_block, BusyMarket.block_with_new_speed, BusyMarket.block_with_result:
        assert calls_of(block(long)) <= 2 * calls_of(block(short)), block.__name__


@pytest.fixture
def w(monkeypatch):
    """A queue is long from nine tasks on."""
    monkeypatch.setattr(sweeps, "_WINDOW", 4)
    world = Crowded(7)
    beside_a_restarted_replica(world)
    return world


def test_a_new_task_starts_at_once_and_an_old_one_is_found_behind_what_does_not_fit(w):
    for _ in range(12):
        w.submit(w.ue, **UNWANTED)
    hidden = w.submit(w.ue, **UNWANTED | {"source": 2})
    assert w.running(w.submit(w.ue), hidden) == [True, False]
    w.run(1_000)
    assert w.market.wake_at() > w.now_ms + 100, "the sweep has ended"
    w.sell(2)
    w.run(500)
    assert w.running(hidden) == [True]


def test_accounts_with_unwanted_offers_do_not_take_the_others_turns(w):
    for _ in range(6):
        w.submit(w.funded_ue(), **UNWANTED)
    flood = [w.submit(w.ue, memory_pages=QUARTER) for _ in range(20)]
    modest = w.submit(w.funded_ue(), memory_pages=QUARTER)
    for task in flood[:2]:
        w.file(task, fuel_used=M)
    assert w.running(modest) == [True]


def test_an_accounts_unwanted_offers_do_not_hide_its_other_tasks(w):
    flood, user = [w.submit(w.ue, memory_pages=QUARTER) for _ in range(30)], w.funded_ue()
    for _ in range(3):
        w.submit(user, **UNWANTED)
    modest = w.submit(user, memory_pages=QUARTER)
    for task in flood[:3]:
        w.file(task, fuel_used=M)
    assert w.running(modest) == [True]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(sized(1, 3)))
def test_a_replica_that_restarts_or_only_follows_agrees_while_the_queue_grows_and_shrinks(w, seed):
    chance, users, follower, apply = (
        random.Random(seed),
        [w.funded_ue() for _ in range(5)],
        w.consortium.market(),
        w.market.apply,
    )
    follower.restore(w.market.snapshot())

    def apply_and_follow(block, txs):
        applied = apply(block, txs)
        if chance.random() < 0.5:
            follower.follow(block, applied.writes)
        else:
            assert follower.apply(block, txs) == applied
        return applied

    w.market.apply = apply_and_follow
    for _ in range(60):
        user, kind = chance.choice(users), chance.choice(({}, {}, UNWANTED))
        task = w.submit(user, memory_pages=QUARTER, deadline_ms=w.now_ms + chance.randint(3_000, 9_000), **kind)
        if chance.random() < 0.1:
            w.accepted(user.key, Kind.CANCEL, Cancel(task))
        for running in list(w.market.tasks(TaskState.ASSIGNED))[: chance.random() < 0.3]:
            w.file(running.offer_id, fuel_used=M)
        if chance.random() < 0.2:
            w.sell(0, speed=chance.randint(10**9, 10**10))
        w.run(chance.choice((0, 0, 500)))
    w.run(10_000)
    assert not [key for key in w.market.snapshot() if key[:3] in {b"m/T", b"m/Q"}], "nothing is kept of the queue"
