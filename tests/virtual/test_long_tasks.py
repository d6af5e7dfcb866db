"""Long tasks on servers that sell their processor, with the real sandbox: slow, cancelled, verified, large, restarted."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from edgora.client import Client
from edgora.client.programs.program import Program
from edgora.wire.market.transactions import ResultCode
from support.platforms.embedded import binary, spin
from virtual import Virtual

MIB = 2**20


def program(body: str, pages: int = 1, written: int = 8, **limits: Any) -> Program:
    """A program that runs `body`, and then writes the first bytes of its memory from 16 on, which begin with $x."""
    wat = f"""(module
      (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
      (memory (export "memory") {pages})
      (func (export "_start") (local $x i64) (local $n i32) (local $at i32)
        {body}
        (i64.store (i32.const 16) (local.get $x))
        (i32.store (i32.const 0) (i32.const 16))
        (i32.store (i32.const 4) (i32.const {written}))
        (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))"""
    return Program(binary(wat), **limits)


def repeated(times: int, step: str) -> str:
    count = "(local.tee $n (i32.add (local.get $n) (i32.const 1)))"
    return f"(loop $next {step} (br_if $next (i32.lt_u {count} (i32.const {times}))))"


def summing(times: int) -> str:
    return repeated(times, "(local.set $x (i64.add (local.get $x) (i64.extend_i32_u (local.get $n))))")


def sum_below(times: int) -> bytes:
    return (times * (times - 1) // 2).to_bytes(8, "little")


ENDLESS = "(loop $next (br $next))"


@pytest.fixture
def ue(platform: Virtual) -> Iterator[Client]:
    with platform.client(platform.funded(10**17)) as client:
        yield client


def running_task(platform: Virtual, ue: Client) -> Any:
    """Wait until the client's newest task has used fuel, and return its progress."""
    path = f"/v1/tasks?ue=0x{ue.session.wallet.address.hex()}&state=ASSIGNED"
    (task,) = platform.until(lambda: platform.get(path).json()["items"])
    return platform.until(lambda: (p := platform.get(f"/v1/tasks/{task['id']}/progress").json())["fuel"] and p)


def settled(platform: Virtual, task: bytes) -> Any:
    platform.run(platform.simulated.until(lambda: platform.simulated.state(task) == "SETTLED"))
    return platform.get(f"/v1/tasks/0x{task.hex()}").json()


def assert_nobody_is_blamed(platform: Virtual) -> None:
    for server in platform.get("/v1/servers").json()["items"]:
        assert (server["live"], server["reputation"]["late"], server["reputation"]["disputed"]) == (True, 0, 0)


def test_a_verified_result_comes_from_two_servers_and_pays_both(platform: Virtual, ue: Client) -> None:
    result = ue.run(program(summing(10**6), verify=True))
    assert result.stdout == sum_below(10**6)
    assert len(set(result.servers)) == 2
    assert int(settled(platform, result.task)["amount"]) <= ue.plan(program(summing(10**6), verify=True)).maximum
    assert_nobody_is_blamed(platform)


@pytest.mark.slow
def test_a_small_task_passes_an_endless_one_which_is_then_cancelled(platform: Virtual, ue: Client) -> None:
    with ThreadPoolExecutor(1) as pool, platform.client(ue.session.wallet) as other:
        endless = pool.submit(ue.run, program(ENDLESS, fuel_limit=10**12))
        before = running_task(platform, ue)
        assert other.compute(spin(source=before["server"])).code is ResultCode.OK
        other.cancel(bytes.fromhex(before["task"][2:]))
        result = endless.result()
    assert result.code is ResultCode.CANCELLED
    assert before["fuel"] <= result.fuel_used < 10**12
    assert 0 < int(settled(platform, result.task)["amount"]) <= result.cost
    assert_nobody_is_blamed(platform)


@pytest.mark.slow
def test_a_program_that_is_slow_for_its_fuel_ends_within_the_price_shown(platform: Virtual, ue: Client) -> None:
    """Each step waits for a cache miss."""
    wander = """
        (local.set $at (i32.add (i32.add (i32.mul (local.get $at) (i32.const 1664525)) (i32.const 1013904223))
          (i32.load8_u (i32.shr_u (local.get $at) (i32.const 4)))))"""
    fill = "(memory.fill (i32.const 0) (i32.const 0) (i32.const 268435456))"
    slow = program(f"{fill} {repeated(5_000_000, wander)} (local.set $x (i64.extend_i32_u (local.get $n)))", 4096)
    agreed = ue.plan(slow)
    result = ue.run(slow, agreed)
    assert result.stdout == (5_000_000).to_bytes(8, "little")
    assert int(settled(platform, result.task)["amount"]) <= result.cost <= agreed.maximum
    assert_nobody_is_blamed(platform)


@pytest.mark.slow
def test_a_run_is_stopped_at_its_seconds_and_paid(platform: Virtual, ue: Client) -> None:
    stalls = "(loop $next (local.set $x (i64.div_u (i64.const -1) (i64.or (local.get $x) (i64.const 3)))) (br $next))"
    result = ue.run(program(stalls, seconds=0.3))
    assert result.code is ResultCode.SLOW
    assert settled(platform, result.task)["confirmed_by"], "an auditor has reached the same state"
    assert_nobody_is_blamed(platform)


@pytest.mark.slow
def test_memory_and_output_beyond_the_classic_limits(platform: Virtual, ue: Client) -> None:
    grows = "(if (i32.lt_s (memory.grow (i32.const 16384)) (i32.const 0)) (then unreachable)) " + summing(100)
    result = ue.run(program(grows, written=20 * MIB))
    assert result.stdout == sum_below(100).ljust(20 * MIB, b"\0")
    refused = ue.run(program(grows, memory="100MB"))
    assert refused.code is ResultCode.MEMORY
    assert_nobody_is_blamed(platform)


@pytest.mark.slow
def test_a_server_that_is_stopped_in_mid_run_comes_back_and_delivers(platform: Virtual, ue: Client) -> None:
    times = 2**31
    with ThreadPoolExecutor(1) as pool:
        run = pool.submit(ue.run, program(summing(times), fuel_limit=10**12))
        executor = running_task(platform, ue)["server"]
        platform.run(platform.simulated.reboot(executor, 2))
        result = run.result()
    assert result.stdout == sum_below(times)
    assert settled(platform, result.task)["executor"] == executor
    assert_nobody_is_blamed(platform)
