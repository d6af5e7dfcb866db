"""No answer calls what the user sent, crashes the client, or takes far more memory than it has bytes."""

import copy
import random

import pytest

from edgora.client.functions.values import decode
from support.plugins.sizes import sized
from unit.client.functions.forgeries import (
    SENT,
    answer_of,
    check,
    check_files,
    forged,
    honest,
    hostile,
    mapping,
    places,
)


@pytest.mark.slow
def test_no_forged_answer_does_harm():
    assert all(map(check, honest()))
    draw = random.Random(1)
    accepted = [check(forged(draw.randrange)) for _ in range(sized(800, 25_000))]
    assert len(accepted) / 20 < sum(accepted) < len(accepted) / 2


def test_no_forged_name_of_a_file_leaves_the_outputs():
    draw = random.Random(1)
    written = [check_files(draw.randrange) for _ in range(sized(300, 5000))]
    assert 0 < sum(written) < len(written)


@pytest.mark.slow
def test_no_builder_does_harm_with_any_hostile_field():
    builders = {}
    for holder, key in places(honest()):
        if type(node := holder[key]) is dict and type(fields := next(iter(node.values()))) is list:
            builders.setdefault(fields[0] if "science" in node else next(iter(node)), node)
    assert len(builders) > 40
    step = sized(4, 1)
    for number, node in enumerate(builders.values()):
        ((tag, fields),) = node.items()
        for at in range(len(fields)):
            for field in hostile()[(number + at) % step :: step]:
                if check(forgery := {tag: [*fields[:at], field, *fields[at + 1 :]]}):
                    check([forgery] * 8)  # what one may take, many must not take again and again


@pytest.mark.slow
def test_no_number_of_an_estimator_does_harm():
    """KMeans with -1 threads would make OpenMP end the process."""
    accepted = []
    for node in copy.deepcopy([each for each in honest() if "n_features_in_" in str(each)]):
        for holder, key in places(node):
            if type(number := holder[key]) is int:
                for holder[key] in sized([-1, 10**8], [-1, 0, 10**8]):
                    accepted.append(check(node))
                holder[key] = number
    assert 0 < sum(accepted) < len(accepted)


def array(code, shape, data=b""):
    return {"science": ["array", code, shape, "C", {"view": data}]}


def chain(kind, link):
    """Each object holds the one before it, so the answer is flat."""
    held = (link({"again": n - 1} if n else None) for n in range(300))
    return [{"shared": [n, {"new": [n, kind]}, each]} for n, each in enumerate(held)]


def gaps(levels):
    inner = gaps(levels - 1) if levels else array("|u1", [1], b"\0")
    return {"science": ["records", [1], ["a"], [0], 64 ** (levels + 1), False, inner]}


def changed(name, **fields):
    """An honest GradientBoostingRegressor, in whose part of this class some fields are others."""
    root = [copy.deepcopy(next(each for each in honest() if "GradientBoostingRegressor" in str(each)))]
    part = next(holder for holder, key in places(root) if holder[key] == name)
    names, held = part[-1]["dict"]
    held[:] = [fields.get(field, old) for field, old in zip(names, held, strict=True)]
    return root[0]


def error(name, *arguments, **fields):
    return {"exception": [[[None, "builtins", name]], list(arguments), list(fields), list(fields.values()), []]}


def colliding(count=6000):
    labels = [{"int": hex(number * (2**61 - 1))} for number in range(count)]
    return {"science": ["index", None, {"science": ["objects", "O", [count], labels]}, None]}


FUNCTION, RANGE = {"function": "2"}, {"science": ["range", None, 0, 2**24, 1]}
REFUSED = {
    "keys as methods": lambda: {
        "science": ["instance", "sklearn.utils", "Bunch", mapping(__array__={"named": "list"}), mapping()]
    },
    "a first guess with many outputs": lambda: changed("DummyRegressor", n_outputs_=10**8),
    "a first guess with two outputs": lambda: changed("DummyRegressor", n_outputs_=2),
    "a text with methods": lambda: {
        "exception": [[[None, {"types.SimpleNamespace": [mapping(partition=FUNCTION)]}, "E"]], [], [], [], []]
    },
    "categories with one hash": lambda: {"science": ["category type", colliding(), False]},
    "a level with one hash": lambda: {"science": ["levels", [None], colliding(), array("|i1", [1], b"\0")]},
    "records in records": lambda: gaps(4),
    "intervals between ranges": lambda: {"science": ["intervals", RANGE, RANGE, "left"]},
    "many levels that are ranges": lambda: [{"science": ["levels", [None], RANGE, array("|i1", [1], b"\0")]}] * 24,
    "images without pixels": lambda: (
        [{"science": ["image", "L", 0, 2**16, {"bytes": b""}, None, None, mapping(), None]}] * 99
    ),
    "a chain of arrays": lambda: chain("science", lambda held: {"science": ["objects", "O", [1], [held]]}),
    "a chain of deques": lambda: chain("deque", lambda held: {"collections.deque": [[held], None]}),
    "tuples that double": lambda: chain("science", lambda held: {"tuple": [held, held]}),
    "an index before the bytes": lambda: error(
        "UnicodeDecodeError", "utf-8", {"bytes": b"a"}, 0, 1, "no", start=-9, end=-8
    ),
    "a cache on disk": lambda: {"science": ["instance", "sklearn.pipeline", "Pipeline", None, mapping(memory="c")]},
    "a thousand processes": lambda: {
        "science": ["instance", "sklearn.pipeline", "FeatureUnion", None, mapping(n_jobs=1000)]
    },
}


@pytest.mark.parametrize("name", REFUSED)
def test_a_known_forgery_is_refused(name):
    assert not check(REFUSED[name]())


def test_an_exception_prints_no_memory_before_its_bytes():
    arguments = "utf-8", {"bytes": b"a"}, -9, -8, "no"
    assert "0x" not in str(decode(*answer_of(error("UnicodeDecodeError", *arguments)), SENT))
