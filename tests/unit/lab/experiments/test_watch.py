"""What accompanies a live experiment: its faults, its row for each second, and its word on the generator."""

import asyncio
from contextlib import nullcontext

import pytest

from edgora.allocator.outcomes import RunOutcome, TaskOutcome
from edgora.deploy.load import Load
from edgora.deploy.reports.ledger_events import TimedEvent
from edgora.deploy.scenario import PlannedFault, parse
from edgora.lab.experiments.fault_schedule import FaultSchedule, check_schedule
from edgora.lab.experiments.generator import Busy, generator_figures
from edgora.lab.experiments.watch import Watch
from edgora.wire.errors import Refused, Unavailable
from edgora.wire.market.events import PenaltyPart, ServerNotLive, Verdict
from edgora.wire.market.transactions import Reason


class Board:
    def __init__(self, failing=()):
        self.orders, self.failing = [], failing

    async def act(self, order):
        self.orders.append((order.node, order.lie or order.act))
        if self.orders[-1] in self.failing:
            raise Unavailable("the engine refuses")


def task(arrival_ms, latency_ms, **more):
    own = {"task": 0, "user": 0, "workload": "", "deadline_ms": 9_000, **more}
    return TaskOutcome(arrival_ms=arrival_ms, latency_ms=latency_ms, **own)


@pytest.mark.parametrize(
    ("second", "words"),
    [
        ({"at_s": 3}, ""),
        ({"nodes": [1]}, ""),
        ({}, "at the same time"),
        ({"at_s": 3, "peers": [1]}, "from all others"),
        ({"at_s": 3, "one_way": True}, "in both directions"),
    ],
)
def test_only_what_cannot_be_injected_as_written_is_refused(second, words):
    first = {"at_s": 1, "for_s": 2, "kind": "cut", "nodes": [0]}
    load = Load(parse({"workloads": [{}], "city": {"seconds": 5}, "chaos": {"faults": [first, first | second]}}))
    with pytest.raises(Refused, match=words) if words else nullcontext():
        check_schedule(load, range(4))


async def test_faults_begin_and_end_in_order_and_one_may_follow_another_at_once():
    planned = [
        PlannedFault(at_s=3, for_s=1, kind="false_result", nodes=(0,)),
        PlannedFault(at_s=1, for_s=2, kind="kill", nodes=(0,)),
        PlannedFault(at_s=2, for_s=5, kind="pause", nodes=(1,)),
    ]
    schedule = FaultSchedule(planned, board := Board(), lambda: 99.0)
    await schedule.follow()
    await schedule.heal()
    assert board.orders == [(0, "kill"), (1, "pause"), (0, "heal"), (0, "false_result"), (0, "heal"), (1, "heal")]


async def test_a_fault_that_fails_ends_the_run_and_is_healed_all_the_same():
    watch, board = Watch([PlannedFault(at_s=0, for_s=9, kind="cut", nodes=(1, 2))]), Board([(2, "cut")])
    watch.begin()
    with pytest.raises(Unavailable, match="the engine refuses"):
        await watch.during(asyncio.Event().wait(), {}, board)
    assert board.orders[2:] == [(1, "heal"), (2, "heal")]


async def test_a_node_that_stays_broken_is_named():
    board = Board([(2, "kill"), (2, "heal")])
    schedule = FaultSchedule([PlannedFault(at_s=0, for_s=9, kind="kill", nodes=(1, 2))], board, lambda: 0.0)
    with pytest.raises(Unavailable):
        await schedule.follow()
    with pytest.raises(Unavailable, match=r"not healed: the engine refuses; run `edgora break 2 heal`$"):
        await schedule.heal()


def test_a_second_counts_its_results_and_its_fines_and_the_failures_of_its_arrivals():
    tasks = [
        task(100, 200),
        task(900, 600),
        task(1_200, 400),
        task(1_300, None),
        task(2_000, None, reason="WRONG_RESULT"),
    ]
    parts = PenaltyPart(3, 0, bytes(12)), PenaltyPart(3, None, bytes(12))
    watch = Watch([])
    watch.events = [
        TimedEvent(2_500, Verdict(bytes(32), False, 0, bytes(32), 0, (0, 1), (3,), parts)),
        TimedEvent(3_000, ServerNotLive(1, Reason("GUILTY", ()))),
        TimedEvent(1_000, ServerNotLive(2, Reason("SILENT", ()))),
        TimedEvent(10**7, ServerNotLive(2, Reason("GUILTY", ()))),
    ]
    figures, tables = watch.results(RunOutcome(policy="", tasks=tasks, rounds=0, rounds_decided=0, until_ms=3_000))
    seconds = tables["seconds"]
    assert [seconds[name] for name in ("sent", "results", "failed", "wrong", "fines", "latency_p50_ms")] == [
        [2, 2, 1, 0],
        [1, 2, 0, 0],
        [0, 1, 0, 0],
        [0, 0, 1, 0],
        [0, 0, 1, 1],
        [200, 500, None, None],
    ]
    assert (figures["wrong"], figures["fines"]) == (1, 2)


IN_A_ROW = [task(0, 110, order_ms=100), task(10, 200, order_ms=190), task(20, 290, order_ms=280)]
APART = [task(0, 110, order_ms=100), task(10, 200, order_ms=190, user=1), task(20, 290, order_ms=280, user=2)]


@pytest.mark.parametrize(
    ("busy", "tasks", "put_off", "has_one_key", "wait_ms", "words"),
    [
        (Busy(0.3, 1), APART, 0, False, 0, ""),
        (Busy(0.9, 1), APART, 0, False, 0, "no idle core"),
        (Busy(0.3, 80), APART, 0, False, 0, "no idle core"),
        (Busy(0.3, 1), IN_A_ROW, 0, False, 90, "Raise fleet.ues"),
        (Busy(0.3, 1), APART, 0, True, 90, "one task at a time"),
        (Busy(0.3, 1), IN_A_ROW, 5, False, 90, ""),
        (Busy(0.3, 1), [task(0, 900, order_ms=100), task(70, 900, order_ms=100)], 0, False, 15, ""),
    ],
)
def test_the_generator_says_if_it_was_the_limit(busy, tasks, put_off, has_one_key, wait_ms, words):
    figures, remarks = generator_figures(busy, tasks, put_off, has_one_key=has_one_key)
    assert figures["key_wait_ms"] == wait_ms
    assert [words in remark for remark in remarks] == [True] * bool(words)
