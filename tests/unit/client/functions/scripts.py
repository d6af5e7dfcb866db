"""A user's script in a folder of its own."""

import calendar
import csv
import decimal
import importlib.util
import reprlib
import sys
from contextlib import contextmanager

import mpmath
import pytest


@contextmanager
def users_scripts(folder):
    """Yields what runs a text as a module of the user's, and afterwards takes its settings back."""

    def runs(text, name="users_script"):
        (folder / f"{name}.py").write_text(text)
        spec = importlib.util.spec_from_file_location(name, folder / f"{name}.py")
        module = importlib.util.module_from_spec(spec)
        module.ARGS, module.shown = (), lambda result: result
        monkeypatch.setitem(sys.modules, name, module)
        spec.loader.exec_module(module)
        return module

    monkeypatch = pytest.MonkeyPatch()
    (folder / "data").mkdir()
    (folder / "data/a.txt").write_text("a")
    monkeypatch.chdir(folder)
    monkeypatch.setattr(reprlib.aRepr, "maxlist", reprlib.aRepr.maxlist)
    before = {
        sys.setrecursionlimit: sys.getrecursionlimit(),
        sys.set_int_max_str_digits: sys.get_int_max_str_digits(),
        csv.field_size_limit: csv.field_size_limit(),
        calendar.setfirstweekday: calendar.firstweekday(),
    }
    try:
        with decimal.localcontext(), mpmath.workdps(15):
            yield runs
    finally:
        monkeypatch.undo()
        for restore, value in before.items():
            restore(value)
