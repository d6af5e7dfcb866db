"""What a task has otherwise than its caller's process gives a warning where the code may notice, and only there."""

import locale
import sys
import time

import pytest

from edgora.client.functions.calls import Function, single_call
from edgora.client.functions.changes import ChangeWatch
from unit.client.functions.test_same_results import pytestmark, script  # noqa: F401 - fixtures

# ruff: noqa: F811 - the fixtures

START = """
import argparse, calendar, getpass, os, time
from os import environ, getenv, environ as variables, getenv as read
from pathlib import Path
NAME, PRICE = "SHOP_RATE", "{:>9n} euros"
"""


@pytest.fixture
def warned(script, recwarn, monkeypatch):
    """Returns the warnings about a function with this body, in one text."""

    def capture(body, parameters="x"):
        Function(script(f"{START}def f({parameters}): {body}").f)
        return "\n".join(str(each.message) for each in recwarn)

    monkeypatch.setenv("SHOP_RATE", "7")
    return capture


def choose_german(monkeypatch):
    """Few machines have that locale installed."""
    monkeypatch.setattr(locale, "setlocale", lambda category: "de_DE.UTF-8")


@pytest.mark.parametrize(
    ("body", "words"),
    [
        ("return os.environ['SHOP_RATE']", "variable SHOP_RATE"),
        ("return 'SHOP_RATE' in environ", "variable SHOP_RATE"),
        ("return getenv('SHOP_RATE', '0')", "variable SHOP_RATE"),
        ("return os.environ.get(NAME)", "environment variables"),
        ("return os.getenv(x)", "environment variables"),
        ("return os.getenv('SHOP_UNSET'), dict(os.environ)", "environment variables"),
        ("return os.path.expandvars('$SHOP_RATE/a')", "environment variables"),
        ("return variables['SHOP_RATE']", "environment variables"),
        ("return read('SHOP_RATE')", "environment variables"),
        ("from os import getenv as get; return get('SHOP_RATE')", "environment variables"),
        ("return os.getcwd()", "working directory"),
        ("return os.path.abspath(x)", "working directory"),
        ("return Path(x).resolve()", "working directory"),
        ("return Path(x).resolve(strict=False)", "working directory"),
        ("return list(map(os.path.abspath, x))", "working directory"),
        ("return os.path.abspath(__file__), os.path.abspath(x)", "working directory"),
        ("return argparse.ArgumentParser().parse_known_args()", "sys.argv"),
        ("return Path.home()", "home folder"),
        ("return os.path.expanduser('~/a')", "home folder"),
        ("return getpass.getuser()", "its user"),
    ],
)
def test_a_use_of_the_process_warns(warned, body, words):
    assert words in warned(body)


@pytest.mark.parametrize("name", ["x", "environ"])
def test_the_environment_warns_as_a_default_too(warned, name):
    assert "environment variable" in warned(f"return {name}['SHOP_RATE']", f"{name}=environ")


@pytest.mark.parametrize(
    ("body", "parameters"),
    [
        ("return os.environ.get('SHOP_UNSET', 'SHOP_RATE')", ""),
        ("os.environ['SHOP_RATE'] = '1'", ""),
        ("os.environ.update(SHOP_RATE='1')", ""),
        ("return os.path.dirname(os.path.abspath(__file__))", ""),
        ("return os.path.basename(dict(environ)['PATH_INFO'])", "environ"),
        ("return (Path(__file__).resolve().parent / 'a').name", ""),
        ("return resolver.resolve(), resolver.home(), resolver.getuser()", "resolver"),
        ("return f'{x:n}', PRICE.format(x), x.strftime('%B')", "x"),
    ],
)
def test_what_cannot_notice_gives_no_warning(warned, body, parameters):
    assert not warned(body, parameters)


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
def test_a_format_warns_if_it_depends_on_the_locale(warned, monkeypatch, body, depends):
    choose_german(monkeypatch)
    assert ("not de_DE" in warned(f"return {body}")) == depends


def test_a_call_with_an_argument_warns_once(script, recwarn):
    single_call(script(f"{START}def f(x): return os.getcwd()").f, ([1],), {})
    assert len(recwarn) == 1


def test_a_lowered_recursion_limit_warns(warned):
    sys.setrecursionlimit(900)
    assert "limit of 1000, not 900" in warned("return f(x - 1)")


def test_an_argument_may_be_in_local_time(warned, monkeypatch):
    monkeypatch.setattr(time, "timezone", -3600)
    assert "time zone is UTC" in warned("return x.timestamp()")


@pytest.mark.parametrize(
    ("change", "matters"),
    [
        (lambda patch: patch.setenv("SHOP_UNSET", "1"), True),
        (choose_german, True),
        (lambda patch: patch.setattr(time, "timezone", -3600), True),
        (lambda patch: sys.setrecursionlimit(900), True),
        (lambda patch: patch.setenv("SHOP_UNREAD", "1"), False),
    ],
)
def test_a_later_change_is_noticed_if_it_matters(script, monkeypatch, change, matters):
    monkeypatch.setattr(time, "timezone", 0)
    monkeypatch.setattr(time, "altzone", 0)
    user, watch = script(f"{START}def f(x): return getenv('SHOP_UNSET'), f'{{x.timestamp():n}}'"), ChangeWatch()
    watch.add_settings(Function(user.f).captured)
    change(monkeypatch)
    assert bool(watch.poll() or watch.catch_up()) == matters
