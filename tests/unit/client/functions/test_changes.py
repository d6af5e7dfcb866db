"""A change at home to anything that went with a function is noticed, and nothing else is."""

import sys
import threading
from functools import partial

import pytest

from edgora.client.functions.calls import Function
from edgora.client.functions.changes import ChangeWatch

LIMIT, TABLE = 1000, {"rows": [[0]], "lock": threading.Lock(), "key": lambda: 0}


class Gauge:
    scale = 1


@pytest.mark.parametrize(
    ("change", "label"),
    [
        ("patch.setattr(here, 'LIMIT', 5)", "the variable LIMIT"),
        ("patch.setattr(here, 'LIMIT', int('1000'))", None),
        ("patch.setitem(TABLE, 'rows', [[1]])", "the variable TABLE"),
        ("patch.setattr(Gauge, 'scale', 2)", "the variable Gauge.scale"),
        ("frame[-1] = 1", "the variable frame"),
        ("look.__defaults__[0].append(1)", "a default of look"),
        ("gauge.level = 1", "the object or a fixed argument"),
        ("(folder / 'new').touch()", "the content of {}"),
        ("folder.rmdir()", "the content of {}"),
        ("look(gauge)", None),
    ],
)
def test_a_change_is_named(change, label, monkeypatch, tmp_path):
    frame, gauge, watch = bytearray(10**5), Gauge(), ChangeWatch()

    def look(gauge, seen=[]):  # noqa: B006 - it is to be changed
        return LIMIT, TABLE, frame, gauge.scale, seen

    watch.add_variables(Function(partial(look, gauge)).captured)
    watch.add_paths([tmp_path])
    assert watch.change() is None
    exec(change, globals(), locals() | {"patch": monkeypatch, "here": sys.modules[__name__], "folder": tmp_path})
    assert watch.change() == (label and label.format(tmp_path))
