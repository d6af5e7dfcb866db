"""A script or program gets its caller's date and fresh random bytes, and raises if it has missed what its caller has."""

import sys
import time
from pathlib import Path

import pytest

from edgora import Program, Refused
from edgora.client.tools import check_document, document_of
from edgora.testing import VirtualPlatform
from support.runtimes.python_runtime import INSTALL_S, python_offered

pytestmark = pytest.mark.timeout(INSTALL_S)
TOKEN = b"import secrets, sys, time; print(secrets.token_hex(), time.gmtime().tm_year, sys.maxsize)"
RATE = b"import os; print(os.environ.get('SHOP_RATE', 0))"


@pytest.fixture(scope="module")
def platform():
    with python_offered(), VirtualPlatform() as platform:
        yield platform


@pytest.fixture
def edge(platform, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SHOP_RATE", "7")
    return platform.edge


def script(text, **options):
    return Program(text, runtime="python", **options)


def test_each_run_has_its_own_secret_but_the_same_name(edge):
    program = script(TOKEN)
    results = [edge.run(program), edge.run(program), *edge.map(program, [b"", b""])]
    tokens, years, sizes = zip(*(each.check().stdout.split() for each in results), strict=True)
    assert len(set(tokens)) == 4
    assert {*map(int, years)} == {time.gmtime().tm_year}
    assert {*map(int, sizes)} == {sys.maxsize}
    assert program.fingerprint() == script(TOKEN).fingerprint() != script(TOKEN, seed=1).fingerprint()


def test_a_script_has_the_callers_local_time_and_sizes(edge):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "Europe/Berlin")
        time.tzset()
        text = (
            b"import datetime, struct; print(*map(datetime.datetime.fromtimestamp, (0, 1.5e9)), struct.calcsize('P'))"
        )
        result = edge.run(script(text))
        query = b"import sqlite3; print(*sqlite3.connect('').execute(\"select time(0, 'unixepoch', 'localtime')\"))"
        assert edge.run(script(query)).stdout == b"('01:00:00',)\n"
    time.tzset()
    assert result.stdout == b"1970-01-01 01:00:00 2017-07-14 04:40:00 8\n"


def test_a_seed_repeats_a_run_and_a_call(edge):
    first, again, other = (edge.run(script(TOKEN, seed=seed)).stdout for seed in (1, 1, 2))
    assert first == again != other
    first, again, other = (edge.call(lambda: __import__("os").urandom(8), seed=seed) for seed in (1, 1, 2))
    assert first == again != other
    for wrong in (-1, 2**128, "1", True):
        with pytest.raises(Refused, match="seed cannot be"):
            script(TOKEN, seed=wrong)


def test_a_missed_variable_raises_with_the_paid_result_and_each_fix_works(edge):
    with pytest.raises(Refused, match="variable SHOP_RATE") as raised:
        edge.run(script(RATE))
    paid = vars(raised.value)["result"]
    assert (paid.stdout, paid.files) == (b"0\n", {})
    assert edge.fetch_result(paid.task).stdout == b"0\n"
    with pytest.raises(Refused, match="variable SHOP_RATE"):
        list(edge.map(script(RATE), [b"a", b"b"]))
    assert edge.run(script(RATE, env={"SHOP_RATE": "7"})).stdout == b"7\n"
    with_home = script(RATE + b"; import pathlib; pathlib.Path.home()")
    assert edge.limited(accept_differences=True).run(with_home).check().stdout == b"0\n"


@pytest.mark.slow
def test_the_fixes_work_for_a_function_that_takes_any_keyword(edge):
    def write(**options):
        return Path("sold.txt").write_text(options["text"])

    with pytest.raises(Refused, match=r"sold\.txt") as raised:
        edge.call(write, text="7")
    assert "edge.limited(accept_differences=True)" in raised.value.fix
    assert "call(lambda: f(...), outputs=...)" in raised.value.fix
    assert edge.limited(accept_differences=True).call(write, text="7") == 1
    edge.call(lambda: write(text="7"), outputs="sold.txt")
    assert Path("sold.txt").read_text() == "7"


def test_a_missed_file_raises_only_if_the_caller_has_it(edge):
    Path("shop.py").write_text("import os\nprint(os.path.exists('shop.ini'))")
    assert edge.run(Program("shop.py")).stdout == b"False\n"
    Path("shop.ini").touch()
    with pytest.raises(Refused, match=r"looks for shop\.ini") as raised:
        edge.run(Program("shop.py"))
    assert "--file shop.ini" in raised.value.fix
    assert edge.run(Program("shop.py", files="shop.ini")).stdout == b"True\n"


def test_a_file_that_is_left_in_tmp_is_not_lost(edge):
    with pytest.raises(Refused, match=r"leaves /tmp/report\.txt") as raised:
        edge.run(script(b"open('/tmp/report.txt', 'w').write('sold')"))
    assert list(vars(raised.value)["result"].files.values()) == [b"sold"]
    assert edge.run(script(b"import tempfile; tempfile.mkstemp()")).check().files == {}


def test_the_proof_of_a_script_covers_its_record(edge):
    result = edge.run(script(b"import os; os.getenv('SHOP_UNSET'); open('-a', 'w'); open('b', 'w')"))
    document = document_of(edge.trust, result.ticket, result.delivery, with_salt=True)
    assert (b"SHOP_UNSET" in result.record, sorted(result.files)) == (True, ["-a", "b"])
    checks = check_document(document, edge.trust.id, document.program_output(result.stdout, result.files))
    assert [each.sentence for each in checks if not each.ok] == []
