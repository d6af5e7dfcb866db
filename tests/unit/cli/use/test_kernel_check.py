"""`edgora kernel check` runs a module as servers do."""

import json
import shlex
from functools import partial
from pathlib import Path

import pytest
from typer.testing import CliRunner

from edgora.cli import app
from edgora.compute import sandbox
from edgora.compute.runtimes.classic.engine import compile_module

SCRIPT = Path(__file__).parents[2] / "compute" / "programs" / "script.c.wasm"


@pytest.fixture
def check(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("EDGORA_HOME", str(tmp_path / "home"))
    monkeypatch.setattr(sandbox, "Sandbox", partial(sandbox.Sandbox, compiler=compile_module))  # saves a process
    return lambda *words: CliRunner().invoke(app, ["kernel", "check", *map(str, words)], catch_exceptions=False)


def module(body, more=""):
    Path("my prog.wat").write_text(f"""(module
      (import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32)))
      (import "wasi_snapshot_preview1" "poll_oneoff" (func $poll (param i32 i32 i32 i32) (result i32)))
      (memory (export "memory") 80) {more} (func (export "_start") {body}))""")
    return "my prog.wat"


NAP = """(i32.store (i32.const 216) (i32.const 1)) (i64.store (i32.const 224) (i64.const 1000000))
  (call $exit (call $poll (i32.const 200) (i32.const 300) (i32.const 1) (i32.const 400)))"""


def test_a_program_gets_files_variables_and_arguments_and_keeps_its_output_at_status_10(check):
    Path("data").mkdir()
    Path("data/a").write_bytes(b"12345")
    Path("lines").write_text("stat data/a -\nshow - -\ncreate 0 answer\nwrite 0 2\nexit - 10\n")
    options = ["--input", "lines", "--file", "data", "--env", "A=b", "--out-dir", "out", "--out", "printed", "--json"]
    done = check(SCRIPT, *options, "--", "--fast", "two words")
    told = json.loads(done.stdout)
    assert (done.exit_code, told["code"], told["exit_status"], told["files"]) == (1, "TRAP", 10, ["answer"])
    assert told["stdout"] == Path("printed").read_text() == "5\nscript.c\n--fast\ntwo words\nA=b\n3\n0\n2\n"
    assert Path("out/answer").read_bytes() == b"\2\2"


def test_a_sleep_succeeds_except_in_the_classic_runtime(check):
    assert check(module(NAP)).exit_code == 0
    assert json.loads(check(module(NAP), "--classic", "--json").stdout)["exit_status"] == 58


def test_exceptions_run_and_the_classic_runtime_names_them(check):
    throws = module("(block $h (try_table (catch $e $h) (throw $e)))", "(tag $e)")
    assert check(throws).exit_code == 0
    refused = check(throws, "--classic")
    assert (refused.exit_code, "exceptions" in refused.stderr) == (2, True)


def test_a_refused_grow_names_the_limit(check):
    grows = module("(call $exit (i32.lt_s (memory.grow (i32.const 384)) (i32.const 0)))")
    assert check(grows).exit_code == 0
    done = check(grows, "--memory", "10MiB")
    assert done.exit_code == 1
    assert "it asked for 29.0 MiB of memory; the limit is 10.0 MiB" in " ".join(done.stdout.split())
    assert "fix: give it more --memory" in done.stdout


def test_the_suggested_command_repeats_what_was_given(check):
    done = check(module(""), "--args", "fast 3", "--memory", "60MB", "--env", "A=b c", "--", "two words")
    suggested = shlex.split(done.stdout.partition("have it run: ")[2])
    assert suggested == shlex.split(
        "edgora submit --module 'my prog.wat' --arg 'args=fast 3' --env 'A=b c' --memory 60MB -- 'two words'"
    )
