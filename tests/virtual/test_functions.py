"""Functions and scripts on a platform, from a client that is given nothing but the command line's environment."""

import re
import runpy
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import joblib
import numpy as np
import pytest
from typer.testing import CliRunner

from edgora import Client, ProgramFailed, Refused, Untrusted
from edgora.cli import app
from edgora.client import Bill, Budget
from edgora.client.functions.calls import Function
from edgora.client.joblib_backend import Backend
from edgora.client.keys.home import Pins
from edgora.client.tasks.ticket import ticket_of
from support.runtimes.python_runtime import INSTALL_S, python_offered
from unit.client.functions import specimens
from unit.client.functions.comparisons import SCRIPTS
from unit.client.functions.scripts import users_scripts
from unit.client.functions.test_values import VALUES
from virtual import Virtual
from virtual.users import at_home

pytestmark = pytest.mark.timeout(INSTALL_S)
MANUAL = re.findall(
    r"^```python\n(.*?)^```$", (Path(__file__).parents[2] / "docs/functions.md").read_text(), re.DOTALL | re.MULTILINE
)


@pytest.fixture(scope="module")
def platform(tmp_path_factory):
    with python_offered(), Virtual() as platform, at_home(platform, tmp_path_factory.mktemp("home")):
        yield platform


@pytest.fixture
def edge(platform, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with Client() as client:
        yield client


def edgora(*arguments):
    return CliRunner().invoke(app, list(arguments), catch_exceptions=False)


@pytest.mark.slow
def test_the_manuals_program_shares_the_command_lines_journal_and_pins(platform, edge, capsys) -> None:
    Path("first.py").write_text(MANUAL[0])
    runpy.run_path("first.py", run_name="__main__")
    assert capsys.readouterr().out == "111\n"
    task = next(task for task, fields in edge.journal.tasks().items() if fields["name"] == "collatz")
    assert task.hex() in edgora("tasks", "list", "--json").stdout
    assert Pins().get(platform.urls[0]) == platform.genesis_id


def test_a_package_is_uploaded_once(edge) -> None:
    assert edge.run(Function(len, packages=["idna"]).batch([]).program).check().uploaded > 0
    other = Function(abs, packages=["idna"]).batch([]).program
    other.source = ticket_of(*edge.journal.tasks().popitem()).offer.source
    assert edge.run(other).check().uploaded == 0


def test_a_pinned_consortium_is_enforced(platform, monkeypatch, tmp_path) -> None:
    monkeypatch.setenv("EDGORA_HOME", str(tmp_path))
    Pins().pin(platform.urls[0], "0x" + "11" * 32)
    with Client(wallet=platform.wallet()) as edge, pytest.raises(Untrusted):
        edge.call(abs, -1)


@pytest.mark.slow
def test_functions_and_values_cross_to_another_python(edge) -> None:
    cases = {name: case for name, case in vars(specimens).items() if name.startswith("case_")}
    results, values = edge.call(lambda: ({name: case() for name, case in cases.items()}, VALUES))
    assert results == {name: case() for name, case in cases.items()}
    assert repr(values) == repr(VALUES)


@pytest.mark.slow
def test_files_arrays_printing_and_exceptions(edge, tmp_path, capsys) -> None:
    def total(path, counts, *, currency):
        import csv

        with open(path, newline="") as file:
            prices = [int(row["price"]) for row in csv.DictReader(file)]
        print(sum(price * count for price, count in zip(prices, counts, strict=True)), currency)
        return counts

    path = tmp_path / "prices.csv"
    path.write_text("item,price\ntea,5\nfig,7\n")
    assert edge.call(total, path, np.array([2, 1]), currency="€", files=[path]).tolist() == [2, 1]
    assert capsys.readouterr().out == "17 €\n"
    with pytest.raises(specimens.Overdrawn) as raised:
        edge.call(specimens.withdraw, 5)
    assert re.search(r'specimens\.py", line \d+, in withdraw\n +raise Overdrawn\("Ann"', str(raised.value.__cause__))


@pytest.mark.slow
def test_a_refusal_costs_nothing_and_a_limit_is_named(edge) -> None:
    before = len(edge.journal.tasks())
    with pytest.raises(Refused, match=r"(?s)uses numpy.*fix: "):
        edge.call(lambda: np.zeros(3))
    assert len(edge.journal.tasks()) == before
    with pytest.raises(ProgramFailed, match="max_cost"):
        edge.call(lambda: sum(range(10**9)), max_cost="20 gwei")


@pytest.mark.slow
def test_a_second_call_starts_with_the_limits_that_the_first_needed(edge) -> None:
    def hungry(mebibytes):
        return len(bytearray(mebibytes * 2**20))

    counts = [len(edge.journal.tasks())]
    for mebibytes in (100, 101):
        assert edge.call(hungry, mebibytes) == mebibytes * 2**20
        counts.append(len(edge.journal.tasks()))
        edge.call(abs, -1)  # another function in between
        counts.append(len(edge.journal.tasks()))
    assert np.diff(counts).tolist() == [2, 1, 1, 1]


@pytest.mark.slow
@pytest.mark.usefixtures("edge")
def test_a_script_runs_with_its_modules_packages_and_arguments() -> None:
    Path("tools/words").mkdir(parents=True)
    Path("tools/words/__init__.py").write_text("from . import join\n")
    Path("tools/words/join.py").write_text("import idna\nGLUE = idna.encode('ö').decode()\ndef plot(): import numpy\n")
    script = "import sys, words\nprint(words.join.GLUE.join(sys.argv[1:]))\nopen('out.txt', 'w').write(__name__)\nsys.exit(3)\n"
    Path("tools/glue.py").write_text(script)
    done = edgora("submit", "tools/glue.py", "--yes", "--out-dir", "results", "--", "--a", "b c")
    assert (done.exit_code, done.stdout, Path("results/out.txt").read_text()) == (3, "--axn--ndab c\n", "__main__")
    Path("serve.py").write_text("import socket\n")
    refused = edgora("submit", "serve.py", "--json")
    assert refused.exit_code == 2
    assert "serve.py uses socket" in refused.stdout


@pytest.mark.asyncio
async def test_a_blocking_call_works_inside_an_event_loop_and_can_raise_stop_iteration(edge) -> None:
    with pytest.raises(StopIteration):
        edge.call(lambda: next(iter(())))


@pytest.mark.slow
@pytest.mark.parametrize("name", SCRIPTS)
def test_a_function_gives_what_it_gives_at_home(platform, tmp_path, name):
    def outcome(call):
        try:
            return repr(user.shown(call()))
        except getattr(user, "BadRow", ()) as error:
            return repr(error)

    with users_scripts(tmp_path) as script:
        user, edge = script(SCRIPTS[name]), platform.edge
        there = {outcome(lambda: edge.call(user.f, *user.ARGS))}
        if user.ARGS and name != "networkx":  # which takes seconds to import
            user = script(SCRIPTS[name])  # the call has used up its iterators
            there.add(outcome(lambda: list(edge.map(user.f, *zip(user.ARGS)))[-1]))
        assert there == {outcome(partial(user.f, *user.ARGS))}


@dataclass(frozen=True)
class BadRow(Exception):
    row: int


def check_row(row):
    raise BadRow(row)


def check_rows(row):
    yield row
    raise BadRow(row)


def inside(block, use=lambda _: check_row(4)):
    with block as entered:
        return use(entered)


def by_joblib(edge):
    with joblib.parallel_config(Backend(edge)):
        joblib.Parallel(2)(joblib.delayed(check_row)(4) for _ in range(2))


WAYS = {
    "call": lambda edge: edge.call(check_row, 4),
    "call with a timeout": lambda edge: edge.limited(timeout=600).call(check_row, 4),
    "map": lambda edge: list(edge.map(check_row, [4, 5])),
    "a map's items": lambda edge: list(edge.map(abs, map(check_row, [4]))),
    "executor": lambda edge: inside(edge.executor(), lambda pool: pool.submit(abs, pool.submit(check_row, 4)).result()),
    "joblib": by_joblib,
    "channel": lambda edge: inside(edge.channel(check_row), lambda near: near(4)),
    "a channel's future": lambda edge: inside(edge.channel(check_row), lambda near: near.submit(4).result()),
    "a channel's generator": lambda edge: inside(edge.channel(check_rows), lambda near: list(near(4))),
    "offload": lambda edge: inside(edge.offload(check_row), lambda near: near(4)),
    "a bill's block": lambda _: inside(Budget(1).charged_to(Bill())),
}


@pytest.mark.parametrize("way", WAYS)
def test_a_frozen_exception_keeps_its_class(platform, way):
    with pytest.raises(BadRow) as raised, platform.as_default(), platform.client(platform.edge.session.wallet) as edge:
        WAYS[way](edge)
    assert raised.value.row == 4
    assert way != "map" or raised.value.__notes__ == ["in item 0 of the map"]


@pytest.mark.slow
@pytest.mark.parametrize("way", ["call", "map", "channel", "offload"])
def test_a_frozen_exception_keeps_its_class_under_asyncio(platform, way):
    async def use(keys):
        async with platform.async_client(keys) as client:
            edge = client if way == "offload" else client.limited(timeout=600)
            if way == "call":
                return await edge.call(check_row, 4)
            if way == "map":
                return [each async for each in edge.map(check_row, [4, 5])]
            async with getattr(edge, way)(check_row) as near:
                return await near(4)

    with pytest.raises(BadRow):
        platform.run(use(platform.edge.session.wallet))
