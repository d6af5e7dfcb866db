"""A short call stays at its source, server 3, although server 0 asks less (market.md 4)."""

import pytest
from msgspec.structs import replace

from edgora.market.duties import likely_run, runs_owed
from edgora.market.obstacles import with_causes
from edgora.wire.market.events import RoundClosed, RoundOpened
from edgora.wire.market.short_calls import MAX_SHORT_BYTES, NEAR_DESIRED_MS
from edgora.wire.market.transactions import FileRef, OfferFlag
from unit.market.cores import CORES_PARAMS, Cores


def world(params=CORES_PARAMS, **source):
    w = Cores(params)
    w.sell(0, fine_ask=10)
    if source:
        w.sell(3, **source)
    return w


def executor(w, **fields):
    w.id = w.assigned(w.ue, source=3, **{"desired_ms": NEAR_DESIRED_MS, **fields})
    return w.task(w.id).executor


@pytest.mark.parametrize(
    ("fields", "server"),
    [
        ({"fuel_limit": 10**9, "input_octets": MAX_SHORT_BYTES}, 3),
        ({"fuel_limit": 10**9 + 1}, 0),
        ({"input_octets": MAX_SHORT_BYTES + 1}, 0),
        ({"files": (FileRef(bytes(32), 1),)}, 0),
        ({"flags": OfferFlag.AUDITABLE | OfferFlag.VERIFY}, 3),
        ({"fine_price": 49}, 0),
        ({"desired_ms": 1_000}, 0),
        ({"desired_ms": 500}, 0),
    ],
)
def test_only_a_short_call_that_asks_for_it_and_pays_the_price_stays(fields, server):
    assert executor(world(), **fields) == server


def test_it_does_not_stay_at_a_source_that_is_slow_or_busy():
    assert executor(world(speed=5 * 10**8), fuel_limit=5 * 10**8) == 0
    w = world(cores=1000)
    assert [executor(w), executor(w)] == [3, 0]


def test_a_source_that_files_nothing_loses_the_call_and_then_stands_last():
    w = world()
    assert executor(w) == 3
    w.run_until(lambda: w.task(w.id).executor is None)
    w.sell(3)  # as its node does at once; it can then pass the input on
    w.run_until(lambda: w.task(w.id).executor not in {3, None})
    w.ends()
    w.bill()
    assert executor(w) != 3


def test_a_preferred_policy_paced_servers_and_earlier_rules_keep_their_choice():
    assert executor(world(replace(CORES_PARAMS, prefer="mine"))) == 0
    paced = Cores(cores=0)
    paced.sell(0, fine_ask=10, cores=0)
    assert executor(paced) == 0
    earlier = world()
    earlier.version = 9
    assert executor(earlier) == 0


def test_a_source_can_tell_beforehand_what_it_will_owe():
    w = world()
    offer = w.offer(w.ue, source=3, desired_ms=NEAR_DESIRED_MS)
    offer_id = offer.digest(w.market.execution.genesis.market_domain())
    assert likely_run(w.market, offer_id, offer, 0, w.now_ms) is None
    before = dict(w.market.snapshot())
    guessed = likely_run(w.market, offer_id, offer, 3, w.now_ms)
    assert w.market.snapshot() == before
    assert executor(w) == 3
    [owed] = runs_owed(w.market, 3)
    late_ms = owed.assigned_ms - guessed.assigned_ms
    assert owed == guessed._replace(
        offer_id=owed.offer_id, offer=owed.offer, assigned_ms=owed.assigned_ms, file_by_ms=guessed.file_by_ms + late_ms
    )


def test_a_cheaper_server_is_told_that_it_was_not_the_source():
    w = world()
    assert executor(w) == 3
    opened, closed = (event for event in w.events if isinstance(event, RoundOpened | RoundClosed))
    [choice] = with_causes(w.market.execution, opened.instance, closed).choices
    assert {each.server: each.reason.subject for each in choice.alternatives}[0] == "NOT_SOURCE"
