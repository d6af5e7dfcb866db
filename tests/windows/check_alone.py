"""What a user does on Windows without a server."""

import json
import os
from pathlib import Path

import pytest
from user import edgora, output_of, python

from edgora import Refused
from edgora.client.files import LocalFile
from edgora.client.functions.calls import single_call
from edgora.client.keys.claims import claims_of
from edgora.foundation.extras import install_command
from edgora.foundation.systems import lock_file

HOLDER = """
import sys
from edgora.foundation.systems import lock_file
from edgora.client.keys.claims import claims_of
lock_file((file := open("file", "r+")).fileno())
claims = claims_of("journal")
for name in "aabb":
    claims.add(name)
claims.discard("b")
print("held")
sys.stdin.read()
"""


def test_locks_hold_against_another_process_until_it_is_killed():
    Path("file").write_bytes(b"text")
    claims = claims_of(Path("journal").resolve())
    with python(HOLDER) as holder, open("file", "r+") as file:
        assert holder.stdout.readline() == "held\n"
        assert ("a" in claims, "b" in claims, lock_file(file.fileno(), wait=False)) == (True, False, False)
        assert file.read() == "text"
        holder.kill()
        assert lock_file(file.fileno())
    assert "a" not in claims


def test_a_key_is_imported_and_read_again():
    edgora("wallet import - --key a.key", input="11" * 32)
    assert edgora("wallet address --key a.key").lower() == "0x19e7e376e7c213b7e7e7e46cc70a5dd086daff2a\n"


def test_a_file_that_was_changed_after_its_birth_is_sent():
    Path("a").write_bytes(b"old")
    LocalFile.open("a").wait_until_settled()
    Path("a").write_bytes(b"new")
    assert LocalFile.open("a").read_chunk(0) == b"new"


def test_every_command_has_its_help():
    from edgora.cli import COMMAND_MODULES

    for command in COMMAND_MODULES:
        assert "Usage" in edgora(f"{command} --help")


@pytest.mark.parametrize(
    "command", ["demo", "up", "node run", "allocators", "jobs serve --folder jobs", "runtime list"]
)
def test_a_server_names_where_it_runs(command):
    assert edgora(command, 2) == "edgora: servers do not run on Windows: use WSL 2, or `docker compose up`\n"
    assert not os.listdir()


def test_advice_has_the_quotes_of_windows():
    assert install_command("lab").endswith(' "edgora[lab]"')


def test_json_survives_a_code_page(monkeypatch):
    monkeypatch.setenv("PYTHONIOENCODING", "cp1252")
    printed = output_of(python(f"from edgora.cli.output import print_json; print_json({'é語🙂'!a})"))
    assert json.loads(printed) == "é語🙂"


def test_a_paper_is_solved():
    edgora("draw mta --seed 7 --out instance.json")
    edgora("solve mta --solver greedy --instance instance.json --out solution.json")


@pytest.mark.skipif(os.name != "nt", reason="takes too long for CI's stripped Python")
def test_a_figure_is_reproduced():
    edgora("reproduce mta.fig4 --quick --out figures")
    assert os.listdir("figures")


@pytest.mark.skipif(os.name != "nt", reason="needs drives")
def test_one_path_on_two_drives_is_refused():
    with pytest.raises(Refused, match="no drives"):
        single_call(abs, (1,), {"files": [r"D:\data\a.txt"], "outputs": [r"C:\data"]})
