"""Packs of channels get room in turns and whatever they bid, and leave room for the tasks that wait."""

import random

import pytest

from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.transactions import Cancel, OfferFlag, ResultCode, ResultHash, TaskState, code_name
from edgora.wire.tasks.runtimes import PAGE
from support.plugins.sizes import sampled
from unit.market.cores import Cores, M

PACK = OfferFlag.AUDITABLE | OfferFlag.CHANNEL
QUARTER = 900 * 2**20 // PAGE
"""Four such packs fill a server's memory, beside which less than a slot is left."""


class Crowded(Cores):
    """Only server 0 is cheap enough."""

    def __init__(self, version=5):
        super().__init__()
        self.version = version
        self.sell(1, 2, 3, fine_ask=10**6)

    def pack(self, ue, pages=QUARTER, **fields):
        return self.submit(ue, flags=PACK, memory_pages=pages, output_octets=1024, **{"fine_price": 5_000} | fields)

    def close(self, pack):
        self.accepted(
            self.seller(0).key, Kind.RESULT_HASH, ResultHash(pack, ResultCode.CANCELLED, bytes(32), 0, None, ())
        )
        assert self.task(pack).cause == TaskState.CANCELLED

    def running(self, *ids):
        return [self.task(offer_id).state == TaskState.ASSIGNED for offer_id in ids]


@pytest.mark.parametrize(("version", "is_served"), [(4, False), (5, True), (6, True)])
def test_room_that_a_pack_frees_goes_to_a_task_before_the_packs_of_any_number_of_accounts(version, is_served):
    w = Crowded(version)
    packs = [w.pack(w.funded_ue()) for _ in range(8)]
    task = w.submit(w.ue, fuel_limit=M, fine_price=51)
    assert w.running(*packs, task) == [True] * 4 + [False] * 5
    w.close(packs[0])
    w.run(2_000)
    assert w.running(task) == [is_served]


def test_a_task_that_needs_most_of_a_server_is_not_kept_out_by_ever_new_packs():
    w = Crowded()
    packs = [w.pack(w.ue) for _ in range(8)]
    task = w.submit(w.funded_ue(), memory_pages=2048 * 2**20 // PAGE)
    for pack in packs[:3]:
        assert w.running(task) == [False]
        w.close(pack)
    assert w.running(task) == [True]


def test_an_account_without_a_pack_goes_before_those_that_have_some_and_bid_more():
    w = Crowded()
    packs = [w.pack(w.ue) for _ in range(8)]
    modest = w.pack(w.funded_ue(), fine_price=51)
    w.close(packs[0])
    assert w.running(modest, *packs[4:]) == [True] + [False] * 4


def test_tasks_that_never_stop_waiting_leave_packs_half_of_the_room():
    w = Crowded()
    tasks = [w.submit(w.ue, fuel_limit=M) for _ in range(40)]
    packs = [w.pack(w.funded_ue(), pages=16) for _ in range(12)]
    for task in tasks[:14]:
        w.run_until(lambda task=task: w.running(task)[0])
        w.file(task, fuel_used=M)
    w.run(2_000)
    assert sum(w.running(*packs)) == 8  # of 16 slots
    assert sum(w.running(*tasks)) == 8


def test_a_server_is_told_how_much_room_its_packs_should_free():
    w = Crowded()
    packs = [w.pack(w.ue) for _ in range(4)]
    assert w.market.wanted_room(0, w.now_ms, 0) == (0, 0)
    w.submit(w.funded_ue(), fuel_limit=M)
    assert w.market.wanted_room(0, w.now_ms, waited_ms=300) == (0, 0)
    of_idle, of_used = w.market.wanted_room(0, w.now_ms + 300, waited_ms=300)
    assert 0 < of_used == of_idle < w.task(packs[0]).weight
    assert w.market.wanted_room(1, w.now_ms + 300, waited_ms=300) == (0, 0), "the task cannot run there"


def test_one_large_pack_displaces_only_packs_that_get_no_calls():
    w = Crowded()
    for _ in range(4):
        w.pack(w.ue)
    w.pack(w.funded_ue(), pages=2048 * 2**20 // PAGE)
    of_idle, of_used = w.market.wanted_room(0, w.now_ms, 0)
    assert (of_idle > 0, of_used) == (True, 0)


def test_a_task_that_is_ever_replaced_does_not_keep_a_pack_out_beside_idle_ones():
    w = Crowded()
    w.pack(w.ue, pages=2000 * 2**20 // PAGE)
    large = w.submit(w.ue, memory_pages=2048 * 2**20 // PAGE, fuel_limit=M)
    pack = w.pack(w.funded_ue(), pages=16)
    for _ in range(5):
        older, large = large, w.submit(w.ue, memory_pages=2048 * 2**20 // PAGE, fuel_limit=M)
        w.accepted(w.ue.key, Kind.CANCEL, Cancel(older))
    assert w.running(pack) == [False]
    assert w.market.wanted_room(0, w.now_ms, waited_ms=300).of_idle > 0


def beside_a_restarted_replica(w):
    """From now on, a replica that has just restarted executes each block too, and must come to the same state."""
    apply = w.market.apply

    def apply_twice(context, txs):
        restarted = w.consortium.market()
        restarted.restore(w.market.snapshot())
        restarted.apply(context, txs)
        applied = apply(context, txs)
        assert restarted.snapshot() == w.market.snapshot()
        return applied

    w.market.apply = apply_twice


@pytest.mark.parametrize("is_cancelled", [True, False])
def test_a_pack_is_placed_when_the_task_ends_behind_which_it_waited(is_cancelled):
    w = Crowded()
    for _ in range(3):
        w.pack(w.ue)
    other = w.funded_ue()
    large = w.submit(w.ue, memory_pages=2048 * 2**20 // PAGE, deadline_ms=w.now_ms + 8_000)
    pack = w.pack(other, pages=16)
    beside_a_restarted_replica(w)
    w.run(2_000)
    assert w.running(large, pack) == [False, False]
    if is_cancelled:
        w.accepted(w.ue.key, Kind.CANCEL, Cancel(large))
    w.run(1_000 if is_cancelled else 7_000)
    assert w.running(pack) == [True]


def test_a_pack_that_waits_through_the_upgrade_is_placed_alike_on_all_replicas():
    w = Crowded(4)
    w.sell(1, 2, 3, fine_ask=50)
    for _ in range(3):
        w.pack(w.ue, source=0)
    users = [w.funded_ue() for _ in range(2)]
    offers = [
        w.offer(u, flags=PACK, memory_pages=QUARTER, output_octets=1024, fine_price=5_000, source=0) for u in users
    ]
    both = list(zip(users, offers, strict=True))
    w.block(*(w.tx(u.key, Kind.TASK, u.task(offer, u.voucher_for(w.market, offer))) for u, offer in both))
    w.run(3_000)
    packs = [u.offer_id(offer) for u, offer in both]
    assert sorted(w.running(*packs)) == [False, True]
    beside_a_restarted_replica(w)
    w.version = 5
    w.run(2_000)
    w.run(2_000)
    assert w.running(*packs) == [True, True]


@pytest.mark.slow
@pytest.mark.parametrize("seed", sampled(range(4)))
def test_restarts_change_nothing_while_packs_and_tasks_come_and_go(seed):
    draw, w, made = random.Random(seed), Crowded(5 + seed % 2), []
    users = [w.funded_ue() for _ in range(3)]
    beside_a_restarted_replica(w)
    for _ in range(60):
        ue, pages = draw.choice(users), draw.choice([16, QUARTER, 2048 * 2**20 // PAGE])
        waiting = [(ue, each) for ue, each in made if (task := w.task(each)) and task.state == TaskState.OPEN]
        match draw.choice(["pack", "task", "cancel", "wait"]):
            case "pack":
                made.append((ue, w.pack(ue, pages)))
            case "task":
                made.append((ue, w.submit(ue, memory_pages=pages, fuel_limit=M, deadline_ms=w.now_ms + 6_000)))
            case "cancel" if waiting:
                ue, offer_id = draw.choice(waiting)
                w.accepted(ue.key, Kind.CANCEL, Cancel(offer_id))
            case _:
                w.run(draw.randrange(1, 1_000))
        for _, offer_id in made:  # or the server would be late
            if (task := w.task(offer_id)) and task.state == TaskState.ASSIGNED and not task.offer.is_channel:
                w.file(offer_id, fuel_used=M)
    assert any(w.running(*(each for _, each in made if w.task(each))))


def test_a_replica_that_has_restarted_places_waiting_packs_like_the_others():
    """Which server a pack is open to depends on the room at that moment, so no replica may remember it."""
    w = Cores()
    held = [Crowded.pack(w, w.ue, source=number % 4) for number in range(16)]
    waiting = Crowded.pack(w, w.funded_ue(), source=2)
    w.accepted(w.ue.key, Kind.CANCEL, Cancel(held[1]))
    restarted = w.consortium.market()
    restarted.restore(w.market.snapshot())
    original, height, now_ms, w.watch = w.market, w.height, w.now_ms, None
    for w.market in (original, restarted):
        w.height, w.now_ms = height, now_ms
        w.run_until(lambda: w.task(waiting).state == TaskState.ASSIGNED)
    assert original.snapshot() == restarted.snapshot()
    assert original.task(waiting).executor == 1


@pytest.mark.parametrize(
    ("version", "flags", "code"), [(5, PACK, "OK"), (4, PACK, "RESULT_CODE"), (5, OfferFlag.AUDITABLE, "RESULT_CODE")]
)
def test_only_the_call_of_a_pack_may_be_stopped_unasked(version, flags, code):
    w = Crowded(version)
    offer_id = w.assigned(w.ue, flags=flags)
    assert code_name(w.file(offer_id, code=ResultCode.CANCELLED).code) == code
