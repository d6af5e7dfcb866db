"""When a node says that it is busy."""

import random
from collections import deque
from collections.abc import Iterable, Sequence
from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from edgora.node.limits import load_shedding
from edgora.node.limits.load_shedding import LoadShedder
from edgora.wire.errors import TooMany
from edgora.wire.market.events import TaskAssigned, TaskOpened
from support.plugins.sizes import sampled


class Clock:
    now = 100.0

    def __call__(self) -> float:
        return self.now


@pytest.fixture
def clock() -> Clock:
    return Clock()


def test_many_requests_of_which_one_is_old_are_too_many(clock: Clock) -> None:
    node = LoadShedder(clock, 0)
    with ExitStack() as in_hand:
        first = ExitStack()
        first.enter_context(node.track_request())
        clock.now += 5
        for _ in range(load_shedding.SHED_THRESHOLD - 1):
            in_hand.enter_context(node.track_request())
        with pytest.raises(TooMany) as refused, node.track_request():
            pass
        assert refused.value.retry_after_s == 5
        first.close()  # the old one is done: the others have just come
        in_hand.enter_context(node.track_request())
        in_hand.enter_context(node.track_request())


def test_there_is_a_most_however_fast_they_come(clock: Clock) -> None:
    node = LoadShedder(clock, 0)
    with ExitStack() as in_hand:
        for _ in range(load_shedding.MAX_REQUESTS):
            in_hand.enter_context(node.track_request())
        with pytest.raises(TooMany), node.track_request():
            pass
    with node.track_request():
        pass


def block(nodes: Sequence[LoadShedder], clock: Clock, opened: Iterable[int] = (), assigned: Iterable[int] = ()) -> None:
    """These tasks come, or get a server, at this moment. The source of a task is its number modulo 4."""
    at_ms = int(1000 * clock.now)
    came = [(at_ms, TaskOpened(task.to_bytes(4), SimpleNamespace(source=task % 4), 0)) for task in opened]
    went = [(at_ms, TaskAssigned(task.to_bytes(4), 0, 1, 70, 0, 1)) for task in assigned]
    for node in nodes:
        node.observe_block([*came, *went])


def admits(node: LoadShedder) -> bool:
    try:
        node.check_capacity()
    except TooMany:
        return False
    return True


def test_tasks_that_no_server_wants_make_nobody_busy(clock: Clock) -> None:
    node = LoadShedder(clock, 0)
    block([node], clock, opened=range(200))
    clock.now += 1
    block([node], clock, opened=[200], assigned=[200])
    assert all(admits(node) for _ in range(100))


def test_tasks_that_get_a_server_soon_make_nobody_busy(clock: Clock) -> None:
    node = LoadShedder(clock, 0)
    for first in range(0, 2_000, 20):
        block([node], clock, opened=range(first, first + 20))
        clock.now += 0.1
        block([node], clock, assigned=range(first, first + 20))
        assert all(admits(node) for _ in range(20))


def test_who_comes_too_early_is_told_when_there_will_be_room(clock: Clock) -> None:
    node = LoadShedder(clock, 0)
    block([node], clock, opened=range(40))
    clock.now += 2
    block([node], clock, assigned=range(40))
    clock.now += 0.1
    block([node], clock, opened=range(40, 100))
    told = []
    for _ in range(200):
        try:
            node.check_capacity()
        except TooMany as refused:
            told.append(refused.retry_after_s)
    # 60 tasks wait, and 20 a second get a server, 5 of them ours. As they wait for 3 s, we take fewer than that.
    assert told[0] == 4
    assert told == sorted(told)
    assert told[-1] == load_shedding.MAX_RETRY_S


@pytest.mark.slow
@pytest.mark.parametrize("times", sampled([1.3, 3, 10]))
def test_under_too_many_tasks_servers_are_never_idle_and_the_queue_stays_short(clock: Clock, times: float) -> None:
    """Servers take seven tasks in each tenth of a second, the oldest first. More than that want to come."""
    nodes, rng = [LoadShedder(clock, index) for index in range(4)], random.Random(f"load:{times}")
    queue, admitted, came, idle, longest = deque[int](), 0, 0.0, 0, 0
    for tenth in range(600):
        clock.now += 0.1
        came += 7 * times
        fresh = []
        while came >= 1:
            came -= 1
            index = rng.randrange(4)
            if admits(nodes[index]):
                admitted += 1
                fresh.append(4 * admitted + index)
        taken = [queue.popleft() for _ in range(min(7, len(queue)))]
        queue.extend(fresh)
        block(nodes, clock, fresh, taken)
        if tenth > 100:
            idle, longest = idle + 7 - len(taken), max(longest, len(queue))
    assert idle == 0
    assert longest < 2 * 70 * load_shedding.SLOW_S
