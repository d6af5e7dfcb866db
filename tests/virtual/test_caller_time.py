"""A program's clock starts at its caller's time from version 11 on, and no honest server is fined in the passage."""

import asyncio
import struct
import time

import pytest
from msgspec import structs
from wasmtime import wat2wasm

from edgora import Program
from edgora.deploy.scenario import Scenario
from edgora.wire.encoding.codec import encode
from edgora.wire.ledger.blocks import Kind, Upgrade
from edgora.wire.market.transactions import TaskState
from virtual.distant import USUAL_ASKS, Distant
from virtual.test_nearest_node import in_virtual_time

SOURCE = 1
AUDIT_ALL = structs.replace(Scenario().market_params(), audit_bps=10_000)
LOOK = bytes(
    wat2wasm("""(module
  (import "wasi_snapshot_preview1" "clock_time_get" (func $time (param i32 i64 i32) (result i32)))
  (import "wasi_snapshot_preview1" "environ_sizes_get" (func $sizes (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 1)
  (data (i32.const 0) "\\10\\00\\00\\00\\0c")
  (func (export "_start")
    (drop (call $time (i32.const 0) (i64.const 0) (i32.const 16)))
    (drop (call $sizes (i32.const 24) (i32.const 28)))
    (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))""")
)
"""Writes the time and the number of its variables."""
OLD, NEW = "the year 2000 and the variables", "today and no variable"


def look(stdin=b""):
    return Program(LOOK, stdin, fuel_limit=10**7)


def seen(result):
    time_ns, variables = struct.unpack("<QI", result.stdout)
    if variables and time_ns // 10**9 == 946_684_800:
        return OLD
    assert (variables, time_ns / 10**9) == (0, pytest.approx(time.time(), abs=3600))
    return NEW


async def funded_user(platform):
    user = platform.user(SOURCE)
    await user.fund(10**18)
    await asyncio.sleep(4)
    return user


async def approach_version_11(platform):
    """Approve it, and make blocks until a few are left under version 10."""
    for node in platform.nodes[:3]:
        await node._outbox.send(Kind.RECONFIG, encode(Upgrade(11, 0)))
    follower = platform.nodes[SOURCE].follower
    while follower.executor.upgrades.version_at(follower.height + 4) < 11:
        await platform.nodes[0]._outbox.send(Kind.NOOP, b"")
    assert follower.rules_version == 10


async def reach_version_11(platform):
    while platform.nodes[0].follower.rules_version < 11:
        await platform.nodes[0]._outbox.send(Kind.NOOP, b"")


async def assert_all_are_paid(platform):
    market = platform.ledger.market
    await platform.until(lambda: not any(market.tasks(TaskState.OPEN, TaskState.ASSIGNED, TaskState.DONE)))
    assert not any(task.cause for task in market.execution.state.tasks.values())
    assert not any(server.disputed or server.late for server in market.servers())


@pytest.mark.parametrize(("version", "expected"), [(10, OLD), (11, NEW)])
@pytest.mark.slow
@in_virtual_time
async def test_tasks_packs_and_channels_follow_the_rules_in_force(version, expected):
    async with Distant(50, asks=USUAL_ASKS, params=AUDIT_ALL, version=version) as platform:
        user = await funded_user(platform)
        results = [await user.run(look(), verify=verify) for verify in (True, True, False)]
        results += [result async for result in user.map(look(), [b"%d" % number for number in range(12)])]
        async with user.channel(look()) as near:
            results += [await near(b"one"), await near(b"two")]
        assert {seen(result) for result in results} == {expected}
        await assert_all_are_paid(platform)


@pytest.mark.slow
@in_virtual_time
async def test_a_task_and_a_segment_of_version_10_keep_their_clock_under_version_11():
    async with Distant(50, asks=USUAL_ASKS, params=AUDIT_ALL, version=10) as platform:
        user = await funded_user(platform)
        await user.run(look())
        async with user.channel(look()) as near:
            assert seen(await near(b"before")) == OLD
            platform.run_s = 6
            running = asyncio.ensure_future(user.run(look(b"long"), verify=True))
            await asyncio.sleep(1)
            await approach_version_11(platform)
            await reach_version_11(platform)
            assert not running.done()
            platform.run_s = 0
        assert (seen(await running), seen(await user.run(look(b"after")))) == (OLD, NEW)
        await assert_all_are_paid(platform)


@pytest.mark.slow
@in_virtual_time
async def test_an_early_run_is_dropped_if_its_task_is_opened_under_version_11():
    async with Distant(50, asks=USUAL_ASKS, params=AUDIT_ALL, version=10) as platform:
        user = await funded_user(platform)
        for number in range(4):
            await user.run(look(b"%d" % number), verify=False)
        await approach_version_11(platform)
        consensus, runner, clocks = platform.replicas[SOURCE].consensus, platform.runners[SOURCE], []
        submit, run, is_ordered = consensus.submit, runner.run, asyncio.Event()

        async def late_submit(signed, digest):
            """The task misses version 10, and an early filing would come right behind it."""
            if signed.tx.kind == Kind.TASK:
                await reach_version_11(platform)
                is_ordered.set()
            elif signed.tx.kind == Kind.RESULT_HASH:
                await is_ordered.wait()
                await asyncio.sleep(0.1)
            return await submit(signed, digest)

        async def noted_run(job):
            clocks.append(job.limits.has_caller_time)
            return await run(job)

        consensus.submit, runner.run = late_submit, noted_run
        assert seen(await user.run(look(b"at the passage"), verify=False)) == NEW
        assert clocks == [False, True]
        await assert_all_are_paid(platform)
