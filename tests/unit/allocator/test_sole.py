"""A scenario's `policy`: its plan is proposed as it is, its failures are named, and it sees the same fields everywhere."""

import asyncio
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from msgspec.structs import replace

from edgora.adapters.bus.memory_bus import MemoryBus
from edgora.allocator import registry
from edgora.allocator.allocd import AllocatorWorker, ThreadEngine
from edgora.allocator.live import LiveRound
from edgora.allocator.registry import PolicyError
from edgora.allocator.sole import SolePolicy
from edgora.allocator.view import Surroundings
from edgora.market.model import rules
from edgora.ports.bus import RoundRequest, rounds_topic
from edgora.wire.encoding.codec import encode
from edgora.wire.market.transactions import LiveServer, OpenTask, RoundInstance

NOW = 1_800_000_000_000
ROUND = RoundInstance(
    round=7,
    now_ms=NOW,
    slack_ms=500,
    tasks=(  # 2 and 1 Mfuel; the second is too urgent for the slow server
        OpenTask(bytes(32), bytes(20), 4, 2_000_000, 30, 5_000, 1_000, 1, NOW + 9_000, ()),
        OpenTask(bytes(32), bytes(20), 9, 1_000_000, 40, 2_000, 1_000, 1, NOW + 2_000, ()),
    ),
    servers=(  # each has one slot free
        LiveServer(4, 2_000_000, 10**7, 2, 10, 10_000, 0, 10**9, 5 * 10**6),
        LiveServer(9, 500_000, 10**7, 1, 5, 10_000, 0, 10**9, 0),
    ),
)


class Told:
    answer: Callable[[Any], object]

    def propose(self, instance: object, budget_s: float) -> object:
        return Told.answer(instance)


def policy_that(answer: Callable[[Any], object], **options: Any) -> SolePolicy:
    Told.answer = answer
    return SolePolicy(f"{__name__}:Told", **options)


@pytest.mark.parametrize(("plan", "pairs"), [([-1, -1], ()), ([1, -1], ((0, 9),))])
def test_what_it_rejects_stays_rejected_and_the_market_accepts_that(plan: list[int], pairs: object) -> None:
    proposal = policy_that(lambda _: plan).decide(ROUND, 1.0)
    table = rules.round_table(ROUND)
    assert (proposal.pairs, len(rules.greedy(table).pairs)) == (pairs, 2)
    rules.check_proposal(table, rules.instance_digest(ROUND), proposal, greedy_value=10**18, floor_bps=0, accepted={})


def test_it_may_count_down_the_room_that_it_was_given() -> None:
    def careless(instance: Any) -> list[int]:
        instance.table.room[:] = 0
        return [1, 0]

    assert policy_that(careless).decide(ROUND, 1.0).pairs == ((0, 9), (1, 4))


@pytest.mark.parametrize(
    ("answer", "words"),
    [
        (lambda instance: instance.deadlines, r"AttributeError.*\nTraceback.*\n  File .*test_sole.py.*in propose"),
        (lambda _: [0, 1], r"plan\[1\] is 1, but table.feasible\[1, 1\] is false"),
        (lambda _: [0, 0], r"a weight of 10000000 on server 0, but table.room\[0\] is 5000000"),
        (lambda _: [2, 0], r"plan\[0\] is 2; the servers are 0..1"),
        (lambda _: None, r"plan must be integers of the shape \(2,\)"),
    ],
)
def test_a_failure_names_the_round_and_the_cause(answer: Callable[[Any], object], words: str) -> None:
    with pytest.raises(PolicyError, match=f"Told failed in round 7: .*{words}"):
        policy_that(answer).decide(ROUND, 1.0)


async def test_a_failure_ends_its_worker() -> None:
    bus = MemoryBus()
    await bus.publish(rounds_topic(0), encode(RoundRequest(ROUND, NOW - 10**6, 100)))
    engine = ThreadEngine(policy_that(lambda _: 1 / 0))
    worker = AllocatorWorker(bus, 0, engine, now_ms=lambda: NOW - 10**6 + 200, role="sole")  # past its budget, too
    with pytest.raises(PolicyError, match="ZeroDivisionError"):
        await asyncio.create_task(worker.run())
    await bus.close()


def test_random_draws_anew_in_each_round() -> None:
    policy = SolePolicy("random", seed=3)
    firsts = {policy.decide(replace(ROUND, round=number), None).pairs[0] for number in range(20)}
    assert firsts == {(0, 4), (0, 9)}


def test_the_fields_of_a_live_round() -> None:
    around = Surroundings(3.0, np.zeros((2, 2)), np.ones((2, 2)), np.array([1.0, 0.5]), np.array([1e-6, 2e-6]))
    seen = LiveRound(ROUND, lambda _: around)
    assert (seen.now, seen.deadline.tolist(), seen.origin.tolist()) == (3.0, [9.0, 2.0], [0, 1])
    assert seen.time.tolist() == [[1.1, 0.8], [4.6, 2.1]]  # computing + 0.1 s of output + 0.5 or 0.2 s of forwarding
    assert (seen.size.tolist(), seen.price.tolist(), seen.queue.tolist()) == ([5_000, 2_000], [30, 40], [5e6, 0])
    assert seen.energy == pytest.approx(np.array([[2, 1], [4, 2]]))


def test_every_field_of_the_manual_has_its_shape_on_file_and_live() -> None:
    page = (Path(__file__).parents[3] / "docs/reference/studies.md").read_text()
    fields = re.findall(r"^\| `(\w+)` \| ([nm2,]*) ?\|", page, re.MULTILINE)
    assert len(fields) == 21
    mta = registry.problem("mta")
    plain = mta.load_instance(b"value[0],value[1],weight,room\n1,2,3,4\n5,6,7,8\n9,9,9\n")
    for instance in (mta.draw(1, {"n": 3, "m": 5}), plain, LiveRound(ROUND)):
        sizes = {"n": instance.n, "m": instance.m, "2": 2}
        for name, shape in fields:
            assert np.shape(getattr(instance, name)) == tuple(sizes[axis] for axis in shape.split(",") if axis), name
