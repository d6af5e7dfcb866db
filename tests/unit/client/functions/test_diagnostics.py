"""A function's log records reach the caller's loggers, and a setting that is not sent is refused."""

import io
import json
import logging
import subprocess
import sys
import warnings
from pathlib import Path
from types import SimpleNamespace

import pytest

from edgora import Refused
from edgora.client.functions.calls import Function, Outcome, single_call
from edgora.client.functions.changes import ChangeWatch
from edgora.client.functions.guest.diagnostics import RECORD_MARK
from edgora.client.programs.records import Record, _warn_once, as_text
from unit.client.functions.native import call
from unit.client.functions.test_same_results import as_items, pytestmark, script, served  # noqa: F401 - fixtures

# ruff: noqa: F811 - the fixtures

SHOP = """
import logging
log = logging.getLogger("shop")
adapter = logging.LoggerAdapter(log, {"user": "Ada"})
def f(n):
    log.debug("not shown")
    logging.getLogger("shop.till").debug("%d%% off", n, extra={"order": [n]})
    adapter.log(25, "sold")
    try:
        1 / n
    except ZeroDivisionError:
        log.exception("no price")
    return log.getEffectiveLevel(), log.isEnabledFor(logging.DEBUG)
"""
FIELDS = ["shop", 20, "sold", "shop.py", 1, "f", None, None, {"dict": []}, True, {"tuple": []}]


@pytest.fixture
def taken(caplog):
    """Returns what has been logged since it was last asked."""

    def take():
        names = "name", "levelno", "funcName", "lineno", "pathname", "order", "user"
        found = [(each.getMessage(), *map(vars(each).get, names)) for each in caplog.records]
        caplog.clear()
        return found

    caplog.set_level(logging.INFO, "shop")
    caplog.set_level(logging.DEBUG, "shop.till")
    return take


@pytest.fixture
def handler(monkeypatch):
    """The only handler of the logger "bank", which has given no warning yet."""
    log, handler = logging.getLogger("bank"), logging.StreamHandler(io.StringIO())
    monkeypatch.setattr(log, "handlers", [handler])
    monkeypatch.setattr(log, "propagate", False)
    _warn_once.cache_clear()
    return handler


def bank(script, line):
    return script(f"import logging, pathlib\nlog = logging.getLogger('bank')\ndef f(): {line}; return 7").f


@pytest.mark.parametrize(
    "given",
    [
        "'%(user)s %(password)r', {'user': 'u', 'password': 'hunter2'}",
        "'%s %-*s %.2f%% %c %.9999s', (1, [b'x', {2: None}]), 5, 'GET', float('inf'), 65, True",
        "{'order': (1, 2)}, extra={'user': ('a', {'tuple': []})}",
        "'%s', {}",
    ],
)
def test_a_filter_sees_plain_data_as_at_home(script, handler, recwarn, given):
    seen, f = [], bank(script, f"log.error({given})")
    handler.addFilter(lambda each: seen.append(repr((each.msg, each.args, each.getMessage(), vars(each).get("user")))))
    assert f() == call(f)
    assert seen == [seen[0]] * 2
    assert not recwarn


def test_a_filter_gets_the_text_of_an_object(script, handler):
    def redact(record):
        record.args = record.args and (record.args[0], "***")
        return True

    f = bank(script, "log.error('%s %s', path := pathlib.PurePosixPath('a'), 'hunter2'); log.error('%r', path)")
    logging.getLogger("bank").handlers[:] = [handler]  # pytest has added its own
    call(f)
    handler.addFilter(redact)
    call(f)
    assert handler.stream.getvalue() == "a hunter2\nPurePosixPath('a')\na ***\nPurePosixPath('a')\n"


def test_a_filter_that_raises_loses_no_result(script, handler, capsys):
    handler.addFilter(lambda record: record.args[2])
    with warnings.catch_warnings(action="error"):
        assert call(bank(script, "log.error('%s', 'hunter2')")) == 7
    assert "handler of bank raised IndexError" in capsys.readouterr().err
    assert not handler.stream.getvalue()


@pytest.mark.parametrize(
    ("template", "args"),
    [
        ("%9999999999d", {"tuple": [1]}),
        ("%%%s%.*f", {"tuple": [1, 10**9, 1.0]}),
        ("%*d", {"tuple": [-(10**9), 1]}),
        ("%((a))999999999s", {"dict": [["(a)", 1]]}),
        pytest.param("%(a)s" * 999, {"tuple": [{"dict": [["a", "x" * 999]]}]}, id="repeated"),
        (["%999999999d"], {"tuple": [1]}),
        ("%c[2J", {"tuple": [27]}),
        ("%s", {"dict": [[2**61 - 1, 0]]}),
    ],
)
def test_a_costly_or_unsafe_format_is_not_applied(taken, capsys, template, args):
    Outcome(None, stderr=RECORD_MARK + json.dumps([*FIELDS[:2], template, *FIELDS[3:10], args])).show()
    assert not taken()
    assert RECORD_MARK in capsys.readouterr().err


def test_the_records_of_each_call_arrive_once_with_their_levels(served, script, taken, caplog, capsys):
    user = script(SHOP)
    wanted = [user.f(0), user.f(5)], taken()
    outcomes = served(as_items(user.f, [(0,), (5,)]))
    values = [each.unwrap() for each in outcomes]
    assert "    1 / n\n" in caplog.text
    assert (values, taken()) == wanted
    assert not capsys.readouterr().err


def test_a_logger_may_be_an_argument(script, taken):
    call(script("def f(log): log.info('given')").f, logging.getLogger("shop"))
    assert [each[0] for each in taken()] == ["given"]


@pytest.mark.slow
def test_a_package_that_imports_logging_late_logs_too(served, script, taken, monkeypatch):
    Path("site-packages").mkdir()
    Path("site-packages/shop.py").write_text("def sell():\n    import logging\n    logging.getLogger('shop').info('x')")
    monkeypatch.syspath_prepend(Path("site-packages").absolute())
    user = script("def f():\n    import shop\n    shop.sell()")
    served(as_items(user.f, [()]))[0].unwrap()
    assert [each[0] for each in taken()] == ["x"]


def test_a_function_may_configure_logging_if_its_caller_has_not(script, monkeypatch, capsys):
    user = script("import logging\ndef f():\n    logging.basicConfig(level=20)\n    logging.warning('once')")
    with monkeypatch.context() as patch:
        patch.setattr(logging.root, "handlers", [])
        call(user.f)
    assert capsys.readouterr().err == "WARNING:root:once\n"


@pytest.mark.parametrize("change", [{0: "edgora.offload"}, {0: "x" * 999}, {1: -1}, {1: "20"}, {10: None}, {8: []}])
def test_a_forged_record_stays_text(taken, capsys, change):
    line = RECORD_MARK + json.dumps([change.get(place, field) for place, field in enumerate(FIELDS)])
    Outcome(None, stderr=f"{line}\n{RECORD_MARK}{'[' * 10**5}\n{RECORD_MARK}7").show()
    assert not taken()
    assert line in capsys.readouterr().err


def test_a_deeply_nested_record_does_not_crash_a_caller_with_a_high_recursion_limit():
    """Importing web3 raises the limit past the C stack."""
    code = (
        "import sys; from edgora.client.programs.records import as_text; sys.setrecursionlimit(10**7); "
        f"print(len(as_text({RECORD_MARK!r} + '[' * 10**6)))"
    )
    assert int(subprocess.check_output([sys.executable, "-c", code])) == len(RECORD_MARK) + 10**6


def test_a_record_brings_no_format_no_control_character_and_no_new_logger(taken):
    extra = {"args": [1], "getMessage": 0, "levelno": 50, "user": "\x1b[2J"}
    line = RECORD_MARK + json.dumps(
        ["shop.new", 20, "%9999999999d\x1b\ud800", *FIELDS[3:8], {"dict": [*extra.items()]}, *FIELDS[9:]]
    )
    Outcome(None, stderr=line).show()
    assert taken() == [("%9999999999d\ufffd\\ud800", "shop.new", 20, "f", 1, "shop.py", None, "\ufffd[2J")]
    assert "shop.new" not in logging.root.manager.loggerDict


def test_a_call_that_has_crashed_shows_its_records_as_text():
    assert as_text(f"half{RECORD_MARK}{json.dumps(FIELDS)}\x1f\nend") == "halfINFO:shop:sold\nend"


@pytest.mark.parametrize(
    ("change", "label"),
    [
        ("sys.setrecursionlimit(5000)", "a setting of Python"),
        ("calendar.setfirstweekday(6)", "a setting of Python"),
        ("reprlib.aRepr.maxlist = 3", "a library's setting"),
        ("logging.getLogger('shop').setLevel(5)", "the configuration of logging"),
        ("warnings.simplefilter('error', FutureWarning)", "a filter of warnings"),
        ("decimal.Decimal(1) / 3", None),
    ],
)
def test_a_setting_that_has_changed_is_named(script, taken, change, label):
    modules = "calendar, decimal, logging, reprlib, sys, warnings"
    user, watch = script(f"import {modules}\nreprlib.aRepr.maxlist = 2\ndef f(): return {modules}"), ChangeWatch()
    watch.add_settings(Function(user.f).captured)
    exec(change, vars(user))
    assert watch.change() == label


@pytest.mark.parametrize(
    ("imports", "setter", "use"),
    [
        ("import sqlite3", "sqlite3.register_adapter", "sqlite3.connect(':memory:')"),
        ("import xml.etree.ElementTree as ET", "ET.register_namespace", "ET.Element('a')"),
        ("from mimetypes import add_type, guess_type", "add_type", "guess_type('a.b')"),
        ("import codecs", "codecs.register_error", "'a'.encode()"),
    ],
)
def test_a_setting_that_is_not_sent_is_refused_where_it_may_matter(script, imports, setter, use):
    user = script(f"{imports}\ndef set_up(): {setter}(1, 2)\ndef f(): return {use}\ndef g(): return 1")
    single_call(user.g, (), {})
    single_call(user.f, (), {"accept_differences": True})
    with pytest.raises(Refused, match=setter.rpartition(".")[2]):
        single_call(user.f, (), {})


def test_assertions_that_the_caller_skips_are_skipped_on_a_server(served, script, monkeypatch):
    user = script("def f(n):\n    assert n\n    return __debug__")
    optimized = SimpleNamespace(**vars(sys) | {"flags": SimpleNamespace(optimize=1)})
    monkeypatch.setattr("edgora.client.functions.calls.function.sys", optimized)
    assert served(single_call(user.f, (0,), {}))[0].unwrap() is False


def test_only_the_filters_of_a_records_own_logger_apply(caplog, monkeypatch):
    monkeypatch.setattr(logging.getLogger("shop"), "filters", [lambda _: False])
    for name in "shop", "shop.only_on_the_server":
        Record(name, logging.ERROR, "sold", "shop.py", 1, "f", None, None, {}, True, ()).handle()
    assert [record.name for record in caplog.records] == ["shop.only_on_the_server"]
