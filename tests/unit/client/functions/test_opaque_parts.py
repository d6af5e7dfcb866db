"""The opaque parts of one result share their data, wherever they go next."""

import json
import pickle
from collections import UserList
from string import Template

import pytest

from edgora import Opaque, Refused
from edgora.client.functions.calls import Function, single_call
from edgora.client.functions.values import Sent, decode
from unit.client.functions.native import call, run

SIZE = 20_000


class Point:
    pass


def regions():
    picture, point = bytearray(SIZE), Point()
    return [UserList([picture, n]) for n in range(20)], Template("alone"), [UserList([point]), UserList([point])]


def share(parts):
    return [part[1] for part in parts] == list(range(20)) and all(part[0] is parts[0][0] for part in parts)


@pytest.fixture(scope="module")
def result():
    batch = single_call(regions, (), {})
    output = run(batch.program)
    assert len(output) < 2 * SIZE
    return batch.read(output)[0].unwrap()


def test_parts_share_their_data_when_loaded_or_stored(result):
    parts = result[0]
    assert share([part.load(trust=True) for part in parts])
    assert parts[3].load(trust=True) is not parts[3].load(trust=True)
    assert len(stored := pickle.dumps(parts)) < 2 * SIZE
    assert share(Opaque.load_all(pickle.loads(stored)))


def test_a_saved_part_is_that_part(result, tmp_path):
    result[0][7].save(tmp_path / "plain")
    result[2][1].save(tmp_path / "own")
    assert b"edgora" not in (plain := (tmp_path / "plain").read_bytes())
    assert pickle.loads(plain)[1] == 7
    assert type(pickle.loads((tmp_path / "own").read_bytes())[0]) is Point


def test_the_next_call_gets_shared_data_once_and_only_if_it_is_needed(result):
    assert call(share, result[0])
    assert SIZE < len(Function(len).encode(tuple(result[0]))) < 2 * SIZE
    assert len(Function(len).encode((result[1],))) < 1000


@pytest.mark.parametrize("unpickle", [False, True])
def test_a_part_that_cannot_come_back_takes_no_other_with_it(unpickle):
    def make():
        parts = regions()[0]
        return UserList([parts[0][0], (n for n in "a")]), parts, parts[5], UserList(parts)

    batch = single_call(make, (), {}, unpickle=unpickle)
    got = batch.read(run(batch.program))[0].value[1:]
    parts, again, holder = got if unpickle else Opaque.load_all(got)
    assert share(parts)
    assert again is parts[5] is holder[5]


WHOLE = {"opaque": ["tuple", [], [], {"bytes": 0}]}


@pytest.mark.parametrize(
    "fields", [[WHOLE, -1], [WHOLE, "0"], [{"tuple": [1]}, 0], [{"opaque part": ["a", WHOLE, 0]}, 0]]
)
def test_a_forged_part_is_refused(fields):
    with pytest.raises(Refused):
        decode(json.dumps({"opaque part": ["a", *fields]}).encode(), b"", Sent({}, {}, (), (), ()))
