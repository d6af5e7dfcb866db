"""What is piped into a command or a caller reaches the code that reads it, or the call says how to send it."""

# ruff: noqa: PLW0108, SIM115 - the readers must look `sys.stdin` up on the server, as a user's code does

import fileinput
import io
import os
import sys
from contextlib import ExitStack
from pathlib import Path
from unittest import mock

import pytest
from typer.testing import CliRunner

from edgora import Client, Program, Refused
from edgora.cli import app
from edgora.wire.market.events import TaskOpened
from support.platforms.embedded import binary
from support.runtimes.python_runtime import INSTALL_S, python_offered
from virtual import Virtual
from virtual.users import at_home

pytestmark = pytest.mark.timeout(INSTALL_S)

IMPORT = '(import "wasi_snapshot_preview1" "{0}" (func ${0} (param {1}) (result i32)))'
READ, WRITE = (IMPORT.format(name, "i32 i32 i32 i32") for name in ("fd_read", "fd_write"))
OPEN = IMPORT.format("path_open", "i32 i32 i32 i32 i32 i64 i64 i32 i32")
COPY = """(i32.store (i32.const 0) (i32.const 16)) (i32.store (i32.const 4) (i32.const 99))
  (drop (call $fd_read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 4)))
  (drop (call $fd_write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))"""
MODULES = {
    "filter": (READ + WRITE, COPY),
    "filter_with_files": (READ + WRITE + OPEN, COPY),
    "reader_of_files": (READ + OPEN, ""),
    "deaf": (WRITE, ""),
}
READERS = [
    lambda: sys.stdin.read(),
    lambda: sys.stdin.buffer.readline(),
    lambda: sys.__stdin__.read(),
    lambda: input(),
    lambda: list(fileinput.FileInput("-")),
    lambda: os.read(0, 9),
    lambda: open(0, closefd=False).read(),
    lambda: Path("/dev/stdin").read_text(),
]


@pytest.fixture(scope="module")
def platform(tmp_path_factory):
    with python_offered(), Virtual() as platform, at_home(platform, tmp_path_factory.mktemp("home")):
        yield platform


@pytest.fixture
def edge(platform, monkeypatch):
    monkeypatch.setattr(sys, "stdin", io.StringIO("north"))
    with Client() as client:
        yield client


@pytest.fixture
def pipe(platform, tmp_path, monkeypatch):
    """The open end of a pipe that is this process's standard input."""
    monkeypatch.chdir(tmp_path)
    for name, (imports, body) in MODULES.items():
        module = f'(module {imports} (memory (export "memory") 1) (func (export "_start") {body}))'
        Path(f"{name}.wasm").write_bytes(binary(module))
    (reading, writing), own = os.pipe(), os.dup(0)
    with ExitStack() as undo:
        for descriptor in (reading, own):
            undo.callback(os.close, descriptor)
        undo.callback(os.dup2, own, 0)
        os.dup2(reading, 0)
        yield undo.enter_context(io.FileIO(writing, "w"))


def edgora(line, piped=None):
    return CliRunner().invoke(app, line.split(), input=piped, catch_exceptions=False)


def is_refused(done):
    return done.exit_code == 2 and "standard input" in done.stderr and not done.stdout


@pytest.mark.slow
@pytest.mark.parametrize("read", READERS)
def test_a_function_that_reads_it_is_refused(edge, read):
    with pytest.raises(Refused, match="reads standard input") as raised:
        edge.call(read)
    assert "as an argument" in raised.value.fix


@pytest.mark.slow
def test_so_is_one_in_a_map_or_a_channel(edge):
    def read(wanted):
        return sys.stdin.read() if wanted else sys.stdin.isatty()

    first, second, third = edge.map(read, [False, True, False], return_exceptions=True)
    assert (first, "reads standard input" in str(second), third) == (False, True, False)
    with edge.channel(read) as near, pytest.raises(Refused, match="reads standard input"):
        near(True)


@pytest.mark.slow
def test_a_caller_without_an_input_gets_what_it_gets_at_home(edge, monkeypatch):
    with Path(os.devnull).open() as nothing:
        monkeypatch.setattr(sys, "stdin", nothing)
        assert edge.call(READERS[0]) == ""


@pytest.mark.slow
def test_a_script_is_refused_unless_it_is_given_an_input(edge):
    count = b"import sys; print(len(sys.stdin.read()))"
    with pytest.raises(Refused, match="reads standard input"):
        edge.run(Program(count, runtime="python"))
    assert edge.run(Program(count, b"", runtime="python")).stdout == b"0\n"
    assert [each.stdout for each in edge.map(Program(count, runtime="python"), [b"", b"ab"])] == [b"0\n", b"2\n"]


@pytest.mark.slow
def test_the_command_names_a_fix_that_works_for_a_script(pipe):
    Path("count.py").write_text("import sys; print(len(sys.stdin.read()))")
    Path("deaf.py").write_text("print(7)")
    assert edgora("submit deaf.py --yes").stdout == "7\n"
    refused = edgora("submit count.py --yes", "north")
    assert is_refused(refused)
    fix = " ".join(refused.stderr.split()).split("`edgora ")[1].partition("`")[0]
    assert edgora(fix.replace("SCRIPT", "count.py"), "north").stdout == "5\n"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("module", "piped"), [("filter", b"north"), ("filter_with_files", b"north"), ("filter", b"")], ids=str
)
def test_a_module_that_would_miss_it_is_refused_before_it_is_paid(platform, pipe, module, piped):
    pipe.write(piped)
    sent = len(platform.simulated.events(TaskOpened))
    assert is_refused(edgora(f"submit --module {module}.wasm --yes"))
    assert len(platform.simulated.events(TaskOpened)) == sent
    pipe.close()
    assert os.read(0, 9) == piped, "it may belong to a shell's loop"
    assert edgora(f"submit - --module {module}.wasm --yes", "north").stdout == "north"
    assert edgora(f"submit --module {module}.wasm --yes").exit_code == 0


def test_input_that_comes_during_the_run_is_not_dropped(pipe):
    def plan_and_pipe(*arguments):
        pipe.write(b"north")
        return plan(*arguments)

    plan = Client.plan
    with mock.patch.object(Client, "plan", plan_and_pipe):
        assert is_refused(edgora("submit --module filter_with_files.wasm --yes"))


@pytest.mark.slow
def test_a_module_that_reads_none_does_not_wait_for_a_silent_pipe(pipe):
    unsure = edgora("submit --module reader_of_files.wasm --yes")
    assert (unsure.exit_code, unsure.stderr.count("an open pipe, and was not sent")) == (0, 1)
    pipe.write(b"for the next command")
    sure = edgora("submit --module deaf.wasm --yes")
    assert (sure.exit_code, "standard input" in sure.stderr) == (0, False)


@pytest.mark.slow
def test_a_trial_run_does_not_drop_a_redirected_file(pipe):
    Path("input").write_text("north")
    with Path("input").open() as file:
        os.dup2(file.fileno(), 0)
    assert is_refused(edgora("kernel check filter.wasm --out -"))
    assert edgora("kernel check filter.wasm --out - --input -", "north").stdout == "north"
