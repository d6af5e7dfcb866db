"""A run that has met other surroundings than its caller's gives the right value or raises, and a harmless one is left alone."""

import glob
import locale
import os
import sqlite3
import sys
import time
from contextlib import closing, nullcontext
from datetime import UTC, datetime, timedelta
from itertools import product
from pathlib import Path

import pytest

from edgora import Refused
from edgora.client.files.caches import is_cache
from edgora.client.functions.calls import Function, single_call
from edgora.client.functions.changes import ChangeWatch
from edgora.client.programs.findings import Finding, Lookups
from edgora.wire.tasks.imports import IMPORTS
from unit.client.functions.test_same_results import pytestmark, script, served  # noqa: F401 - fixtures

# ruff: noqa: F811 - the fixtures

START = """
import argparse, array, calendar, configparser, getpass, gettext, glob, linecache, logging, os, shutil, sqlite3
import struct, sys, tempfile, time
from datetime import UTC, date, datetime
from os import access, environ, getcwd, getenv, getenv as read, listdir, stat
from struct import iter_unpack
from pathlib import Path
NAME, PRICE, NOW = "SHOP_RATE", "{:>9n} euros", int(time.time())
"""


@pytest.fixture
def outcome(served, script, monkeypatch):
    """Returns the outcome of a function with this body. Its caller is in Berlin, and has a variable and an argument."""

    def calls(body, x="SHOP_RATE", **options):
        return served(single_call(script(f"{START}def f(x):\n    {body}").f, (x,), options))[0]

    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "Europe/Berlin")
        time.tzset()
        for name in ("SHOP_RATE", "TERM", "COLUMNS", "USER", "HOME"):
            monkeypatch.setenv(name, "70")
        monkeypatch.setattr(sys, "argv", ["shop.py", "7"])
        yield calls
    time.tzset()


def choose_german(monkeypatch):
    """Few machines have that locale installed."""
    monkeypatch.setattr(locale, "setlocale", lambda category: "de_DE.UTF-8")


@pytest.mark.parametrize(
    ("body", "words"),
    [
        ("return os.environ['SHOP_RATE']", "variable SHOP_RATE"),
        ("return 'SHOP_RATE' in environ", "variable SHOP_RATE"),
        ("return os.environ.get(NAME)", "variable SHOP_RATE"),
        ("return read(x, 0)", "variable SHOP_RATE"),
        ("return getenv('shop'.upper() + '_RATE')", "variable SHOP_RATE"),
        ("return os.path.expandvars('$SHOP_RATE/a')", "variable SHOP_RATE"),
        ("return dict(os.environ)", "lists the environment variables"),
        ("return os.path.expanduser('~/a')", "variable HOME"),
        ("return getpass.getuser()", "variable USER"),
        ("return os.getcwd()", "working folder"),
        ("return os.path.abspath(x)", "working folder"),
        ("return Path(x).resolve()", "working folder"),
        ("return sys.argv[1:]", "sys.argv"),
        ("return argparse.ArgumentParser().parse_known_args()[1]", "sys.argv"),
        ("return datetime(2101, 1, 5).timestamp()", "time zone for a date so far"),
        ("return time.ctime(-3e9)", "time zone for a date so far"),
        ("return os.path.basename(os.getcwd())", "working folder"),
        ("shutil.rmtree('data', ignore_errors=True)", "looks for data"),
        ("return os.path.exists('data/a.txt')", "looks for data/a.txt"),
        ("return configparser.ConfigParser().read('data/a.txt')", "looks for data/a.txt"),
        ("return glob.glob('*/*.txt')", "looks for data/a.txt"),
        ("return os.listdir()", "lists a folder with"),
        ("return listdir()", "lists a folder with"),
        ("return getcwd()", "working folder"),
        ("return access('data/a.txt', os.R_OK)", "looks for data/a.txt"),
        ("return linecache.getline('data/a.txt', 1)", "looks for data/a.txt"),
        ("stat('data/a.txt')", "looks for data/a.txt"),
        ("os.readlink('data/a.txt')", "looks for data/a.txt"),
        ("os.chdir('data')", "looks for data"),
        ("return array.array('l', bytes(16)).tolist()", "array of the type 'l'"),
        ("return bytes(array.array('L', [1]))", "array of the type 'L'"),
    ],
)
def test_a_run_that_has_missed_what_its_caller_has_raises_with_its_value(outcome, body, words):
    missed = outcome(body)
    with pytest.raises(Refused, match=words) as raised:
        missed.unwrap()
    assert vars(raised.value)["value"] == missed.value
    assert ("accept_differences=True" in raised.value.fix) == (missed.error is None)
    assert outcome(body, accept_differences=True).refusal is None


@pytest.mark.parametrize(
    "body",
    [
        "return os.environ.get('SHOP_UNSET', 'SHOP_RATE')",
        "os.environ['SHOP_OWN'] = '1'; return os.environ.pop('SHOP_OWN')",
        "return bool(shutil.get_terminal_size() and argparse.ArgumentParser().format_help())",
        "return argparse.ArgumentParser().parse_known_args(['a'])[1]",
        "return os.path.exists('absent.ini'), glob.glob('*.absent')",
        "logging.getLogger('shop').info('at %s', datetime.now()); return time.time() > 10**9",
        "return datetime.fromtimestamp(0, UTC), datetime(2027, 1, 5, tzinfo=UTC).timestamp()",
        "return round(datetime.now().timestamp() - time.time(), -1) + 0.0",
        "import sys as system; return min(sys.maxsize, 5 * 10**9), system.maxsize, x.replace('S', '', sys.maxsize)",
        "return time.timezone, time.tzname, time.localtime().tm_gmtoff, datetime.now().astimezone().utcoffset()",
        "return datetime.fromtimestamp(NOW), date.fromtimestamp(NOW), time.ctime(NOW), time.mktime(time.localtime(NOW))",
        "return datetime.fromtimestamp(NOW).timestamp(), datetime.fromtimestamp(NOW).astimezone(UTC)",
        "print(os.getcwd(), os.path.abspath(x)); return '1/2'",
        "Path(name := str(time.time_ns())).exists(); Path(name).write_text(x); return os.remove(name)",
        "with tempfile.TemporaryDirectory() as d: Path(d, 'a').write_text(x); return os.listdir(d)",
        "return struct.pack('blP', 1, 2**40, 3), list(iter_unpack('l', bytes(16))), struct.calcsize('<l')",
        "return struct.Struct('@2N').size, memoryview(bytes(16)).cast('l').tolist(), array.array('q', bytes(8))",
        "return gettext.gettext(x), __import__('mimetypes').guess_type('a.txt'), len(__import__('traceback').format_stack()) > 0",
        "Path('scratch').write_text(x); return os.remove('scratch')",
        "return sqlite3.connect(':memory:').execute('select 1').fetchall()",
    ],
)
def test_harmless_code_gives_what_it_gives_at_home(outcome, body):
    assert outcome(body).unwrap() == sys.modules["users_script"].f("SHOP_RATE")


LOCAL_TIMES = """
import dataclasses, email.utils, logging, time
from datetime import UTC, date, datetime, timedelta
from time import localtime

class Day(date): ...

@dataclasses.dataclass
class Order:
    placed: datetime = dataclasses.field(default_factory=datetime.now)

def at(moment):
    local, wall = datetime.fromtimestamp(moment), datetime(1970, 1, 1) + timedelta(seconds=moment)
    record = logging.makeLogRecord({"created": moment, "msecs": 0})
    return [
        local, datetime.timestamp(local), local.replace(hour=12).strftime("%s"), Day.fromtimestamp(moment).day,
        *((each.timestamp(), each.astimezone(), each.astimezone(UTC)) for each in (wall, wall.replace(fold=1))),
        wall.replace(tzinfo=UTC).astimezone(), localtime(moment), time.ctime(moment), time.mktime(localtime(moment)),
        time.strftime("%z %Z %%s", localtime(moment)), email.utils.formatdate(moment, localtime=True),
        logging.Formatter().formatTime(record),
    ]

def f():
    changes = datetime(2021, 3, 28, tzinfo=UTC).timestamp(), datetime(2021, 10, 31, tzinfo=UTC).timestamp()
    moments = [-1.75, 1.5e9 + 0.25, 4e9, *(day + half * 1800 for day in changes for half in range(7))]
    hours = round(Order().placed.timestamp() - time.time(), -2) + 0.0
    return repr([hours, time.strftime("%z"), *map(at, moments)])
"""


@pytest.mark.slow
@pytest.mark.parametrize("zone", ["Europe/Berlin", "JST-9"])
def test_local_time_is_the_callers_however_it_is_asked_for(served, script, outcome, zone):
    os.environ["TZ"] = zone  # the fixture takes it back
    time.tzset()
    user = script(LOCAL_TIMES)
    assert served(single_call(user.f, (), {}))[0].unwrap() == user.f()
    assert served(single_call(datetime.fromtimestamp, (0,), {}))[0].unwrap().hour == time.localtime(0).tm_hour


@pytest.mark.slow
def test_a_package_that_is_imported_ahead_finds_the_callers_zone(served, script, outcome):
    script(
        "from datetime import datetime\nimport time\nconvert, BEHIND = datetime.fromtimestamp, time.timezone", "clocks"
    )
    user = script("import clocks\ndef f(): return clocks.convert(0).hour, clocks.BEHIND")
    batch = single_call(user.f, (), {"packages": "clocks"})
    assert "clocks" in dict(each.split("=", 1) for each in batch.program.env)[IMPORTS]
    assert served(batch)[0].unwrap() == (1, -3600)


@pytest.mark.parametrize("zone", ["UTC", "Europe/Berlin"])
def test_sqlite_has_the_callers_local_time(outcome, monkeypatch, zone):
    monkeypatch.setenv("TZ", zone)
    time.tzset()
    values = "1092941466, 'unixepoch'", "'2027-01-10 23:30:00.25'", "'2027-07-01 12:00+05:00'", "2451545.0", "'no date'"
    modifiers = (
        "'LocalTime'",
        "'utc'",
        "'localtime', 'start of day', 'utc'",
        "'+6 months', 'subsec', 'localtime', 'localtime'",
        "'-1 day'",
    )
    starts = "date(", "time(", "datetime(", "julianday(", "unixepoch(", "strftime('%j %H:%M:%f', "
    columns = ", ".join(f"{start}{value}, {each})" for start, value, each in product(starts, values, modifiers))
    body = "base = sqlite3.connect(''); base.execute(x); return base.execute('select * from v').fetchone()"
    with closing(sqlite3.connect("")) as base:
        assert (
            outcome(body, f"create view v as select {columns}").unwrap() == base.execute(f"select {columns}").fetchone()
        )


@pytest.mark.parametrize("accepts", [False, True])
def test_the_present_time_is_the_callers_local_time(outcome, accepts):
    body = "return datetime.now(), date.today(), time.strftime('%d %H')"
    now, today, hour = outcome(body, accept_differences=accepts).unwrap()
    assert timedelta() <= datetime.now(UTC) - now.astimezone() < timedelta(minutes=30)
    assert (today, hour) == (now.date(), f"{now:%d %H}")


def test_sent_files_have_their_times_and_the_folder_has_nothing_else(outcome):
    os.utime("data/a.txt", (1e9, 1e9))
    body = "return os.path.getmtime('data/a.txt'), sorted(os.listdir()), sorted(map(str, Path().glob('*')))"
    there = outcome(body, files=".").unwrap()
    assert there == sys.modules["users_script"].f(0)


@pytest.mark.parametrize("change", ["os.remove('data/a.txt')", "os.rename('data/a.txt', 'data/b.txt')"])
def test_a_removal_that_would_not_happen_at_home_is_refused(outcome, change):
    with pytest.raises(Refused, match=r"removes or renames data/a\.txt"):
        outcome(change, files="data").unwrap()


def test_a_run_whose_differences_are_accepted_has_a_home(outcome):
    assert outcome("return Path.home().is_dir()", accept_differences=True).unwrap()


@pytest.mark.parametrize(
    ("paths", "pattern"), [(["a.csv", "b.csv"], "*.csv"), (["t/1/a.csv", "t/2/a.csv"], "t/**/*.csv")]
)
def test_the_fix_for_one_of_many_files_sends_them_all(outcome, paths, pattern):
    for path in map(Path, paths):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text("7")
    body = "return [Path(each).read_text() for each in x]"
    with pytest.raises(Refused) as raised:
        outcome(body, paths).unwrap()
    assert f"files=glob.glob({pattern!r}, recursive=True)" in raised.value.fix
    assert outcome(body, paths, files=glob.glob(pattern, recursive=True)).unwrap() == ["7", "7"]


def test_a_plot_that_is_shown_is_refused_unless_it_is_saved_too(monkeypatch):
    monkeypatch.setenv("DISPLAY", ":0")
    assert "leave out show()" in Lookups().difference([Finding("plot", "", 1)]).fix
    assert Lookups().difference([Finding("plot", "", 1), Finding("wrote", "a.png", 1)]) is None


def test_a_function_of_os_is_watched_as_the_callable_itself(served, outcome):
    with pytest.raises(Refused, match="working folder"):
        served(single_call(os.getcwd, (), {}))[0].unwrap()


def test_only_a_folder_that_is_named_as_a_cache_may_be_lost():
    assert list(map(is_cache, (".cache/a", "numba_cache/a", "a/__pycache__/b", "geocache/a"))) == [True] * 3 + [False]


def test_a_package_that_misses_a_file_of_the_working_folder_is_noticed(tmp_path, monkeypatch):
    """python-dotenv looks for it by an absolute path, which the user's code never spells."""
    monkeypatch.chdir(tmp_path)
    assert Lookups().difference([Finding("missed", "/.env", 0)]) is None
    Path(".env").touch()
    assert "looks for .env" in Lookups().difference([Finding("missed", "/.env", 0)]).detail


@pytest.mark.parametrize(
    ("kind", "name"),
    [
        ("variable", "SECRET_TOKEN"),
        ("missed", "/home/ada/.ssh/id_rsa"),
        ("missed", "../secret"),
        ("missed", "//host/share/spelled"),
        ("listed", "\\\\host\\share"),
        ("pattern", "/etc/*"),
        ("pattern", "../[s]*"),
        ("pattern", "../*"),
        ("variable", "_"),
    ],
)
@pytest.mark.parametrize("is_own", [0, 1])
def test_a_forged_record_learns_nothing_of_a_name_that_is_not_spelled(monkeypatch, tmp_path, kind, name, is_own):
    lookups, looked_up = Lookups([b"open('//host/share/spelled'), [2 * s, ...]"]), []
    monkeypatch.chdir(tmp_path)
    without = lookups.difference([Finding(kind, name, is_own)])
    monkeypatch.setenv("SECRET_TOKEN", "1")
    monkeypatch.setenv("_", "1")
    for function in ("lstat", "listdir", "scandir"):
        plain = getattr(os, function)
        monkeypatch.setattr(os, function, lambda path, plain=plain: looked_up.append(path) or plain(path))
    found = lookups.difference([Finding(kind, name, is_own)])
    monkeypatch.undo()
    assert found == without
    assert all(Path(tmp_path, path).resolve().is_relative_to(tmp_path) for path in looked_up)


@pytest.mark.parametrize(
    ("body", "depends"),
    [
        ("f'{x:n}'", True),
        ("f'{x:>{x}n}'", True),
        ("format(x, '.5n')", True),
        ("PRICE.format(x)", True),
        ("x.strftime('%d %B')", True),
        ("f'{x:%A}'", True),
        ("calendar.month_name[x]", True),
        ("time.gmtime(), x.to_csv(date_format='%b')", True),
        ("x.day.strftime(x.formats['long'])", True),
        ("x.strptime('1 Mai', x.form)", True),
        ("f'{x:{x.form}}'", True),
        ("'{0:n}'.format(x)", True),
        ("f'{x:>{x.width}}'", False),
        ("f'{x:,.2f} in Berlin'", False),
        ("x.strftime('%Y-%m-%d')", False),
        ("f\"{x['n']} like '%a'\"", False),
    ],
)
def test_a_format_is_refused_if_it_depends_on_the_locale(script, monkeypatch, body, depends):
    function = script(f"{START}def f(x): return {body}").f
    single_call(function, (1,), {})
    choose_german(monkeypatch)
    with pytest.raises(Refused, match="not de_DE") if depends else nullcontext():
        single_call(function, (1,), {})


@pytest.mark.parametrize(
    ("change", "matters"),
    [
        (choose_german, True),
        (lambda patch: patch.setattr(time, "timezone", -3600), True),
        (lambda patch: patch.setenv("SHOP_UNREAD", "1"), False),
    ],
)
def test_a_later_change_is_noticed_if_it_matters(script, monkeypatch, change, matters):
    monkeypatch.setattr(time, "timezone", 0)
    monkeypatch.setattr(time, "altzone", 0)
    user, watch = script(f"{START}def f(x): return getenv('SHOP_UNSET'), f'{{x.timestamp():n}}'"), ChangeWatch()
    watch.add_settings(Function(user.f).captured)
    change(monkeypatch)
    assert bool(watch.change()) == matters
