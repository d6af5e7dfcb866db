"""However calls are packed, each gives what it gives at home on a copy of its own."""

import asyncio
import copy
import random
from contextlib import nullcontext
from functools import partial

import pytest

from edgora import Refused
from edgora.client.functions.calls import Function
from support.plugins.sizes import sized
from support.runtimes.python_runtime import INSTALL_S, python_offered
from unit.client.functions.native import call, outcomes, run
from virtual import Virtual

pytestmark = pytest.mark.timeout(INSTALL_S)
TOTAL, SEEN = 0, []


def change(held, item):
    """Most items leave `held` alone, so that a change comes at any place of a pack."""
    before = len(held["rows"]), sum(held["bytes"]), sorted(held["names"]), list(item)
    match item.pop():
        case 0:
            held["rows"].append(1)
        case 1:
            held["bytes"][0] += 1
        case 2:
            held["names"].add("b")
    return before


def change_keyword(item, held):
    return change(held, item)


class Holder:
    calls = 0

    def __init__(self, held):
        self.held = held

    def __call__(self, item):
        return change(self.held, item)


def drawn(seed):
    """Return a function that changes its inputs, its items, and what separate copies give."""
    chance = random.Random(seed)
    held = {"rows": list(range(5000 if seed % 2 else 3)), "bytes": bytearray(2), "names": {"a"}}
    forms = partial(change, held), partial(change_keyword, held=held), Holder(held), Holder(held).__call__
    function, items = forms[seed // 2 % 4], [[number, chance.randrange(12)] for number in range(12)]
    return function, items, [copy.deepcopy(function)(list(item)) for item in items]


def in_one_buffer(items):
    buffer = []
    for buffer[:] in items:
        yield buffer


@pytest.fixture(scope="module")
def platform():
    with python_offered(), Virtual() as running:
        yield running


@pytest.mark.slow
@pytest.mark.parametrize("seed", sized([0, 3, 4, 6], range(8)))  # each form of function, and both sizes
def test_packs_of_every_size(seed):
    function, items, right = drawn(seed)
    captured = Function(function)
    encoded = [captured.encode((item,)) for item in items]
    for size in range(1, len(items) + 1):
        batch = captured.batch(encoded[-size:])
        assert [outcome.unwrap() for outcome in batch.read(run(batch.program))] == right[-size:]


@pytest.mark.slow
@pytest.mark.parametrize("seed", sized([13], [8, 11, 13, 14]))
def test_every_way_to_call(platform, seed):
    function, items, right = drawn(seed)
    with platform.client() as edge, edge.executor() as pool:
        assert [edge.call(function, item) for item in items[:2]] == right[:2]
        assert list(edge.map(function, in_one_buffer(items))) == right
        futures = [pool.submit(copy.deepcopy(function), item) for item in in_one_buffer(items)]
        assert [future.result() for future in futures] == right

    async def arriving():
        for item in in_one_buffer(items):
            yield item

    async def use():
        async with platform.async_client() as edge, edge.channel(function, accept_differences=True) as near:
            assert await asyncio.gather(*map(near, in_one_buffer(items))) == right
            assert [value async for value in edge.map(function, arriving())] == right

    platform.run(use())


def test_variables_begin_anew_for_each_call_of_a_pack():
    count = 0

    def in_global(_):
        global TOTAL
        return (TOTAL := TOTAL + 1)

    def in_closure(_):
        nonlocal count
        return (count := count + 1)

    def in_class(_):
        Holder.calls += 1
        return Holder.calls

    for function in (
        *(in_global, in_closure, in_class),
        lambda _, seen=[]: seen.append(1) or len(seen),
        lambda given: given.append(1) or len(SEEN),
    ):
        assert [outcome.unwrap() for outcome in outcomes(function, [(SEEN,)] * 3)] == [1, 1, 1]


@pytest.mark.slow
def test_a_change_that_the_next_call_would_undo_is_seen_beside_a_large_table():
    table, flags, is_on = bytearray(10**6), [0], 0

    def flip(row, step):
        row[0] ^= step
        return row[0]

    def in_argument(large, small, step):
        return large[0] + flip(small, step)

    def in_table(step):
        table[0] ^= step
        return table[0]

    def in_variable(step):
        nonlocal is_on
        return table[0] + (is_on := is_on ^ step)

    steps = [0] * 9 + [1, 0, 1] + [0] * 9
    for function in (
        in_table,
        in_variable,
        partial(in_argument, table, flags),
        lambda step: table[0] + flip(flags, step),
    ):
        assert [outcome.unwrap() for outcome in outcomes(function, [(step,) for step in steps])] == steps


def test_calls_that_change_nothing_share_one_copy():
    table = {number: Holder([number]) for number in range(2000)}

    def copies(_):
        import sys

        return len({id(each) for each in vars(sys).setdefault("tables", []).__iadd__([table])})

    assert {outcome.unwrap() for outcome in outcomes(copies, [(0,)] * 9)} == {1}


def test_a_second_call_that_draws_from_the_same_state_is_refused():
    for draws in (False, True):
        generator = random.Random(63)
        first = call(lambda generator: generator.random(), generator)
        assert first == random.Random(63).random()
        with pytest.raises(Refused, match="values repeat") if draws else nullcontext():
            call(lambda generator, draws: draws and generator.random(), generator, draws)
