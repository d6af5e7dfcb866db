"""Which calls share a task, and how their inputs travel in it."""

import random
from typing import NamedTuple

import pytest

from edgora.client.maps.sizing import PACK_BYTES
from edgora.client.sharing.calls import Lines
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import WireError
from edgora.wire.tasks.shares import SharedInput, ShareInput, pieces_of


class Call(NamedTuple):
    number: int
    size: int = 1


def test_the_first_call_waits_for_nothing_and_the_others_go_together_in_order():
    lines, calls = Lines(), list(map(Call, range(41)))
    assert [list(lines.join("line", [call])) for call in calls] == [calls[:1]] + [[]] * 40
    assert lines.join("another", [Call(99)]) == [Call(99)]
    lines.leave("line", calls.pop(7))
    assert [lines.advance("line") for _ in range(3)] == [calls[1:33], calls[33:], []]
    assert lines.join("line", [Call(98)]) == [Call(98)]


def test_tasks_are_small_for_large_inputs_and_for_a_while_after_a_slow_call():
    assert len(Lines().join("line", [Call(number, PACK_BYTES // 3) for number in range(9)])) == 3
    lines = Lines()
    first = lines.join("line", list(map(Call, range(200))), most=2)
    assert [len(first), *(len(lines.advance("line")) for _ in range(5))] == [2, 4, 8, 16, 32, 32]


def shared(pieces, common):
    return SharedInput.unpack(encode(SharedInput((ShareInput(pieces, 1, 1, 1, bytes(32)),), 1, 1, common)))


@pytest.mark.parametrize("seed", range(30))
def test_an_input_arrives_whole_and_what_it_has_in_common_travels_once(seed):
    draw = random.Random(seed)
    own = common = draw.choice((draw.randbytes(20_000), bytes(20_000), b""))
    for _ in range(3):
        place = draw.randint(0, len(own))
        own = own[:place] + draw.randbytes(draw.randrange(100)) + own[place + draw.randrange(100) :]
    task = shared(pieces := pieces_of(own, common), common)
    assert task.plaintext_of(task.inputs[0]) == own
    assert len(encode(pieces)) < 4_000


def test_a_small_input_cannot_stand_for_a_huge_one():
    with pytest.raises(WireError, match="pieces"):
        shared((0,) * 10_000, bytes(512))
