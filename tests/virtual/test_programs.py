"""Your own program, from the SDK and from the command line: limits that grow, the total, files, proofs, interruptions."""

import asyncio
import threading
from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock

import httpx2
import msgspec
import pytest
from msgspec import structs
from typer.testing import CliRunner, Result

from edgora.cli import app
from edgora.client import Client, Journal, MemoryJournal, Program, ProgramFailed, Tell, Wallet
from edgora.compute.limits import RunResult
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import RunLog
from support.platforms.embedded import ECHO, binary
from virtual import Virtual
from virtual.users import in_its_loop

Edgora = Callable[..., Result]

COMMAND = """(module
  (import "wasi_snapshot_preview1" "args_sizes_get" (func $arg_sizes (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "args_get" (func $args (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "environ_sizes_get" (func $env_sizes (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "environ_get" (func $env (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "path_open" (func $path_open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_read" (func $fd_read (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $fd_write (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32)))
  (memory (export "memory") 1)
  (data (i32.const 100) "answer\\n") (data (i32.const 120) "data/in.txt") (data (i32.const 140) "copy.txt")
  (func $write (param $fd i32) (param $at i32) (param $size i32)
    (i32.store (i32.const 0) (local.get $at)) (i32.store (i32.const 4) (local.get $size))
    (drop (call $fd_write (local.get $fd) (i32.const 0) (i32.const 1) (i32.const 8))))
  (func $say (call $write (i32.const 1) (i32.const 100) (i32.const 7)))
  (func $open (param $at i32) (param $size i32) (param $flags i32) (param $rights i64) (result i32)
    (if (call $path_open (i32.const 3) (i32.const 0) (local.get $at) (local.get $size) (local.get $flags)
          (local.get $rights) (i64.const 0) (i32.const 0) (i32.const 12)) (then (call $exit (i32.const 99))))
    (i32.load (i32.const 12)))
  (func $count (param $n i32) (loop $again (br_if $again (local.tee $n (i32.sub (local.get $n) (i32.const 1))))))
  (func (export "_start") {body}))"""

COPY = """
  (drop (call $arg_sizes (i32.const 16) (i32.const 20))) (drop (call $args (i32.const 500) (i32.const 1000)))
  (call $write (i32.const 1) (i32.const 1000) (i32.load (i32.const 20)))
  (drop (call $env_sizes (i32.const 16) (i32.const 20))) (drop (call $env (i32.const 500) (i32.const 1000)))
  (call $write (i32.const 2) (i32.const 1000) (i32.sub (i32.load (i32.const 20)) (i32.const 1)))
  (i32.store (i32.const 24) (i32.const 1000)) (i32.store (i32.const 28) (i32.const 100))
  (drop (call $fd_read (call $open (i32.const 120) (i32.const 11) (i32.const 0) (i64.const 2)) (i32.const 24) (i32.const 1) (i32.const 32)))
  (call $write (call $open (i32.const 140) (i32.const 8) (i32.const 1) (i64.const 64)) (i32.const 1000) (i32.load (i32.const 32)))
  (call $exit (i32.const 10))"""
"""Prints its arguments, and to stderr its environment. Copies data/in.txt to copy.txt, and exits with 10."""

MALLOC = (
    "(if (i32.lt_s (memory.grow (i32.const 1600)) (i32.const 0)) (then (call $exit (i32.const {status})))) (call $say)"
)
"""Needs 100 MiB, and gives up with a status."""
FOREVER = "(loop $again (br $again))"


def command(body: str) -> bytes:
    return binary(COMMAND.format(body=body))


def longer_than_a_first_attempt(ue: Client) -> Program:
    first = ue.plan(Program(command("(call $say)"))).first
    return Program(command(f"(call $count (i32.const {first.fuel // 4})) (call $say)"))  # five instructions a round


def charged(ue: Client) -> int:
    """What the ledger takes for all tasks in the client's journal."""
    return sum(int(ue.finish(task).amount) for task in ue.journal.tasks())


@pytest.mark.slow
def test_limits_grow_within_the_total_and_are_remembered(platform: Virtual, rich: Wallet, tmp_path: Path) -> None:
    with platform.client(rich, journal=Journal(tmp_path / "journal")) as ue:
        program = longer_than_a_first_attempt(ue)
        plan = ue.plan(program)
        assert plan.expected_cost is None
        first = ue.run(program, plan)
        assert (first.stdout, first.exit_status, first.attempts) == (b"answer\n", 0, 2)
    with platform.client(rich, journal=Journal(tmp_path / "journal")) as ue:
        known = ue.plan(program)
        second = ue.run(program, known)
        assert (second.attempts, second.fuel_used, second.cost) == (1, first.fuel_used, known.expected_cost)
        assert charged(ue) == first.cost + second.cost <= plan.maximum


@pytest.mark.slow
@pytest.mark.parametrize("status", [0, 1])
def test_a_program_whose_malloc_failed_gets_more_memory(platform: Virtual, rich: Wallet, status: int) -> None:
    with platform.client(rich) as ue:
        result = ue.run(Program(command(MALLOC.format(status=status)))).check()
    assert (result.stdout, result.attempts, result.reason) == (b"answer\n", 2, "")


def with_log(change: Callable[[RunLog], RunLog]) -> AbstractContextManager[object]:
    """Executors seal this log instead of the true one."""
    pack = RunLog.pack
    return mock.patch.object(RunLog, "pack", lambda log: pack(change(log)))


@pytest.mark.slow
def test_a_false_log_buys_no_second_attempt(platform: Virtual, rich: Wallet) -> None:
    program = Program(command("(call $say)"))
    with platform.client(rich) as ue, with_log(lambda log: structs.replace(log, memory_wanted=1)):
        result = ue.run(program)
        assert (result.ok, result.stdout, result.attempts) == (True, b"answer\n", 1)
        assert "its server says" in result.reason
        assert ue.fetch_result(result.task).fix == result.fix
        (mapped,) = ue.map(program, [b""])
        assert (mapped.ok, len(ue.journal.tasks())) == (True, 2)


def test_a_program_that_gave_up_is_not_ok_when_the_log_is_empty(platform: Virtual, rich: Wallet) -> None:
    with platform.client(rich) as ue, with_log(lambda _: RunLog()):
        cramped = ue.run(Program(command(MALLOC.format(status=0)), memory="64MiB"))
        assert (cramped.code, cramped.exit_status) == (ResultCode.MEMORY, 0)
        assert ue.run(Program(command(MALLOC.format(status=0)))).check().stdout == b"answer\n"


@pytest.mark.slow
def test_a_log_that_hides_the_memory_used_is_not_paid_for_again(platform: Virtual, rich: Wallet) -> None:
    program = Program(command(MALLOC.format(status=1)))
    with platform.client(rich) as ue, with_log(lambda log: structs.replace(log, peak_memory=1, cpu_ms=10**9)):
        fuel = ue.plan(program).first.fuel
        assert [ue.run(program).check().attempts for _ in range(3)] == [2, 1, 1]
        assert ue.plan(program).first.fuel < 4 * fuel, "nor does a false time raise the next reserve"


def test_your_own_limit_is_named_with_its_numbers_and_its_option(platform: Virtual, rich: Wallet) -> None:
    with platform.client(rich) as ue:
        result = ue.run(Program(command(MALLOC.format(status=1)), memory="64MiB"))
    assert (result.code, result.attempts) == (ResultCode.MEMORY, 1)
    with pytest.raises(ProgramFailed, match=r"it had 64 MiB of memory and wanted at least 105 MB; .*--memory"):
        result.check()


@pytest.mark.slow
def test_a_program_that_never_ends_costs_no_more_than_is_allowed(platform: Virtual, rich: Wallet) -> None:
    with platform.client(rich) as ue:
        allowed = ue.plan(Program(command(FOREVER))).quote.maximum * 5
        result = ue.run(Program(command(FOREVER), max_cost=allowed))
        assert (result.code, result.attempts) == (ResultCode.OUT_OF_FUEL, 2)
        assert "--max-cost" in result.fix
        assert charged(ue) == result.cost <= allowed


@pytest.mark.slow
def test_each_attempt_is_paid_by_a_lock_of_its_own(platform: Virtual) -> None:
    keys = platform.wallet()
    with platform.client(keys, open_lock=platform.lock_opener(keys)) as ue:
        result = ue.run(Program(command(MALLOC.format(status=1)), lock=True, verify=False))
        assert (result.stdout, result.attempts, charged(ue)) == (b"answer\n", 2, result.cost)
        assert ue.account().balance == "0"


@pytest.mark.slow
def test_a_lost_run_by_lock_is_repeated_and_all_callbacks_stay_in_the_callers_thread() -> None:
    threads, lost = set[int](), list[object]()

    def noted(call: Callable[..., Any]) -> Callable[..., Any]:
        return lambda *args: threads.add(threading.get_ident()) or call(*args)

    with Virtual() as platform:

        async def lose_once(run: Any, job: object) -> RunResult:
            return await run(job) if lost else RunResult(ResultCode.WALL)

        for runner in platform.runners:
            runner.run = partial(lose_once, runner.run)
        keys, journal = platform.wallet(), MemoryJournal()
        journal.note = noted(journal.note)
        callbacks = {"open_lock": platform.lock_opener(keys), "on_done": lambda done: done.error and lost.append(done)}
        callbacks = {name: noted(call) for name, call in {**callbacks, "on_progress": str}.items()}
        with platform.client(keys, journal=journal, **callbacks) as ue:
            result = ue.run(Program(command("(call $say)"), lock=True, verify=False), on_result=noted(str))
    assert (result.stdout, result.attempts, threads) == (b"answer\n", 2, {threading.get_ident()})


def interrupt_at(stage: str, times: int = 1) -> Callable[[Tell], None]:
    seen = []

    def on_progress(told: Tell) -> None:
        seen.append(told.stage)
        if told.stage == stage and seen.count(stage) == times:
            raise KeyboardInterrupt

    return on_progress


@pytest.mark.slow
def test_ctrl_c_stops_the_task_for_less_than_its_limit(platform: Virtual, rich: Wallet) -> None:
    with platform.client(rich, on_progress=interrupt_at("running")) as ue:
        plan = ue.plan(Program(command(FOREVER)))
        with pytest.raises(KeyboardInterrupt):
            ue.run(Program(command(FOREVER), fuel_limit=plan.ladder.top.fuel))
        (task,) = ue.journal.tasks()
        ended = ue.finish(task)
        assert ended.result is not None
        assert ended.result.code == "CANCELLED"
        assert int(ended.amount) < int(ended.maximum) // 2


@pytest.mark.slow
@in_its_loop
async def test_a_cancelled_call_cancels_its_task(platform: Virtual, rich: Wallet) -> None:
    submitted = asyncio.Event()
    async with platform.async_client(rich, on_progress=lambda told: told.stage == "task" and submitted.set()) as ue:
        plan = await ue.plan(Program(command(FOREVER)))
        running = asyncio.create_task(ue.run(Program(command(FOREVER), fuel_limit=plan.ladder.top.fuel)))
        await submitted.wait()
        running.cancel()
        with pytest.raises(asyncio.CancelledError):
            await running
        ended = await ue.finish(*ue.journal.tasks())
    assert ended.state == "REFUNDED" if ended.result is None else ended.result.code == "CANCELLED"


@pytest.mark.slow
@pytest.mark.parametrize("is_map", [False, True])
def test_a_timeout_comes_while_offline_and_its_task_is_cancelled_later(platform: Virtual, rich: Wallet, is_map) -> None:
    def send(request):
        if is_gone and "accepted" in [fields["stage"] for fields in ue.journal.tasks().values()]:
            raise httpx2.ConnectError("network is unreachable")
        if request.url.path.endswith("/cancel"):
            cancelled.set()
        return network.handle_request(request)

    is_gone, network, cancelled = True, httpx2.HTTPTransport(), threading.Event()
    with platform.client(rich, http=httpx2.Client(transport=httpx2.MockTransport(send))) as ue:
        hasty, program, began_s = ue.limited(timeout=20), Program(command("")), platform.loop.time()
        with pytest.raises(TimeoutError, match="timeout of 20 s"):
            list(hasty.map(program, [b""])) if is_map else hasty.run(program)
        assert round(platform.loop.time() - began_s, 6) >= 20
        with pytest.raises(TimeoutError):
            ue.limited(timeout=0.1).account()
        is_gone = False
        cancelled.wait()


@pytest.mark.slow
def test_a_run_whose_client_died_goes_on_and_pays_once(platform: Virtual, rich: Wallet, tmp_path: Path) -> None:
    with platform.client(rich, journal=Journal(tmp_path / "journal"), on_progress=interrupt_at("task", 2)) as ue:
        program = longer_than_a_first_attempt(ue)
        with pytest.raises(KeyboardInterrupt):
            ue.run(program, detach=True)
    with platform.client(rich, journal=Journal(tmp_path / "journal")) as ue:
        result = ue.run(program)
        assert (result.stdout, result.attempts, len(ue.journal.tasks())) == (b"answer\n", 2, 2)
        assert charged(ue) == result.cost


# ---- the command line


@pytest.fixture
def edgora(platform: Virtual, rich: Wallet, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Edgora:
    rich.save(tmp_path / "ue.key")
    monkeypatch.setenv("EDGORA_HOME", str(tmp_path))
    monkeypatch.setenv("EDGORA_NODE", " ".join(platform.urls))
    monkeypatch.chdir(tmp_path)
    Path("copy.wasm").write_bytes(command(COPY))
    Path("data").mkdir()
    Path("data/in.txt").write_text("the content")
    return lambda *arguments: CliRunner().invoke(app, arguments, catch_exceptions=False)


def document(result: Result, status: int = 0) -> Any:
    assert result.exit_code == status, result.output
    return msgspec.json.decode(result.stdout)


@pytest.mark.slow
def test_the_command_stands_in_for_the_program(edgora: Edgora) -> None:
    given = ("submit", "--module", "copy.wasm", "--file", "data/", "--env", "QUALITY=high", "--yes")
    done = edgora(*given, "--out-dir", "new/results", "--", "two words", "--json", "")
    assert (done.exit_code, done.stdout_bytes) == (10, b"copy\0two words\0--json\0\0")
    assert "\nQUALITY=high\n" in done.stderr
    assert "it costs " in done.stderr
    assert "\nexit status 10 after " in done.stderr
    assert Path("new/results/copy.txt").read_text() == "the content"

    again = document(edgora(*given, "--json"), 10)
    assert (again["uploaded_bytes"], again["stdout"], again["files"]) == (0, "copy\0", ["copy.txt"])
    assert edgora("tasks", "fetch", again["task"][:14], "--out", "copy.txt").exit_code == 10
    assert Path("copy.txt").read_text() == "the content"


@pytest.mark.parametrize("work", [("--module", "copy.wasm"), ("--kernel", "spin", "--arg", "rounds=9")])
def test_a_quote_says_what_a_missed_deadline_can_cost(edgora: Edgora, work: tuple[str, ...]) -> None:
    quote = document(edgora("quote", *work, "--deadline", "600", "--json"))
    assert int(quote["late_wei"]) == int(quote["maximum_wei"]) > 0
    assert "past the deadline" in edgora("quote", *work, "--deadline", "600").stdout


@pytest.mark.slow
def test_a_verified_result_has_a_proof_that_shows_it(edgora: Edgora) -> None:
    given = ("--module", "copy.wasm", "--file", "data", "--env", "A=b", "--json")
    kept = ("--out", "stdout", "--out-dir", "results", "--proof", "proof.json")
    told = document(edgora("submit", *given, *kept, "--verify", "--settled"), 10)
    assert len({told["executor"], *told["confirmed_by"]}) == 2
    assert told["amount_wei"] == told["cost_wei"]
    alone, verified = (int(document(edgora("quote", *given, *more))["expected_wei"]) for more in (("--no-verify",), ()))
    assert verified == 2 * alone

    def failed_checks() -> list[str]:
        checked = edgora("verify", "proof.json", "--output", "stdout", "--out-dir", "results", "--json")
        checks = msgspec.json.decode(checked.stdout)["checks"]
        assert {"verified", "output"} <= {check["name"] for check in checks}
        return [check["name"] for check in checks if not check["ok"]]

    assert failed_checks() == []
    Path("results/copy.txt").write_text("another content")
    assert failed_checks() == ["output"]
    proof = msgspec.json.decode(Path("proof.json").read_bytes())
    own_filing = [item for item in proof["proofs"] if item["name"] == "RESULT_HASH"]
    Path("proof.json").write_bytes(msgspec.json.encode(proof | {"confirmations": own_filing}))
    assert failed_checks() == ["verified", "output"]


def test_with_a_fuel_limit_a_file_after_two_dashes_is_still_the_input(edgora: Edgora) -> None:
    Path("echo.wat").write_text(ECHO)
    Path("-input").write_text("the input")
    done = edgora("submit", "--module", "echo.wat", "--fuel-limit", "100000", "--yes", "--out", "out", "--", "-input")
    assert (done.exit_code, Path("out").read_text()) == (0, "the input")
    assert "certified by a quorum" in done.stdout
