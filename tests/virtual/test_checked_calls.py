"""Among servers 50 ms apart, a verified task takes no longer than an unverified one, and survives its checker."""

import asyncio
import dataclasses
import json
import statistics
from contextlib import asynccontextmanager

import pytest
from wasmtime import wat2wasm

from edgora import Program
from support.plugins.sizes import covering, sized
from virtual.distant import USUAL_ASKS, Distant, now_s
from virtual.test_nearest_node import in_virtual_time

SOURCE = 1
EMPTY = bytes(wat2wasm('(module (memory (export "memory") 1) (func (export "_start")))'))


@asynccontextmanager
async def user_of(**how):
    async with Distant(50, **how) as platform:
        user = platform.user(SOURCE)
        await user.fund(10**18)
        await asyncio.sleep(4)
        yield platform, user


async def multiply(user, number):
    """Return the seconds that a verified call takes, and the servers that vouch for it."""
    began_s = now_s()
    result = await user.run("matmul", b'{"a": [[%d]], "b": [[3]]}' % number, verify=True)
    assert json.loads(result.content)["c"] == [[3 * number]]
    return now_s() - began_s, set(result.parts[0].servers)


@pytest.mark.parametrize(("asks", "vouching"), [(USUAL_ASKS, 2), ((*USUAL_ASKS, *USUAL_ASKS[:3]), 3)], ids=["4", "7"])
@pytest.mark.slow
@in_virtual_time
async def test_a_short_call_waits_for_seven_messages(asks, vouching):
    async with user_of(asks=asks) as (_, user):
        calls = [await multiply(user, number) for number in range(30)]
        assert {len(servers) for _, servers in calls} == {vouching}
        assert statistics.median(seconds for seconds, _ in calls[20:]) <= 0.375  # each checker first compiles it


@pytest.mark.slow
@in_virtual_time
async def test_a_long_run_is_waited_for_once():
    async with user_of(asks=USUAL_ASKS) as (platform, user):
        times = []
        for number, platform.run_s in enumerate([0, 0, 10, 10, 10]):  # the first two bring the module to its servers
            began_s = now_s()
            result = await user.run(Program(EMPTY, b"%d" % number, fuel_limit=4 * 10**10), verify=True)
            times.append(now_s() - began_s)
            assert len(set(result.check().servers)) == 2
        assert statistics.median(times[2:]) <= 10.75


@pytest.mark.parametrize(("server", "fault"), covering([SOURCE, 3, *sized([], [0, 2])], ["false", "slow", "silent"]))
@pytest.mark.slow
@in_virtual_time
async def test_a_server_that_keeps_a_user_waiting_loses_its_work_from_the_third_call_on(server, fault):
    async with user_of(asks=USUAL_ASKS) as (platform, user):

        async def seconds(number):
            began_s = now_s()
            (await user.run(Program(EMPTY, b"%d" % number, fuel_limit=16 * 10**10))).check()
            return now_s() - began_s

        async def run(job, honest=platform.runners[server].run):
            await asyncio.sleep({"false": 0, "slow": 20, "silent": 10**5}[fault])
            result = await honest(job)
            return dataclasses.replace(result, output=result.output + b"!" * (fault == "false"))

        *_, healthy_s = [await seconds(number) for number, platform.run_s in enumerate([0, 0, 10])]
        platform.runners[server].run = run
        times = [await seconds(number) for number in range(3, 9)]
        assert max(times[:2]) > 1.5 * healthy_s or server not in {SOURCE, 3}
        assert statistics.mean(times[2:]) <= 1.1 * healthy_s
        assert not any(each.disputed for each in platform.ledger.market.servers() if each.id != server)


@pytest.mark.parametrize("liar", range(4))
@pytest.mark.slow
@in_virtual_time
async def test_no_lie_of_one_server_reaches_the_user_and_no_other_server_loses_an_audit(liar):
    async with user_of() as (platform, user):  # at equal asks, all take turns to check
        for number in range(8):
            await multiply(user, number)
        runner, lies = platform.runners[liar], []
        honest = runner.run

        async def lie(job):
            result = await honest(job)
            lies.append(job)
            return dataclasses.replace(result, output=result.output[:-1] + b"\x7f")

        runner.run = lie
        for number in range(12):
            assert liar not in (await multiply(user, number))[1]
        assert lies
        assert {server.id for server in platform.ledger.market.servers() if server.disputed or server.late} <= {liar}


@pytest.mark.slow
@in_virtual_time
async def test_a_checker_that_is_drawn_as_an_auditor_drops_its_check():
    """Else the check, which may end elsewhere, could be filed second, and would then be held against it."""
    async with user_of(asks=USUAL_ASKS) as (platform, user):
        [checker] = [await multiply(user, number) for number in range(8)][-1][1] - {SOURCE}
        lying, slow, seen = platform.runners[SOURCE], platform.runners[checker], []
        run_of_liar, run_of_checker = lying.run, slow.run

        async def lie(job):
            result = await run_of_liar(job)
            return dataclasses.replace(result, output=result.output[:-1] + b"\x7f")

        async def hang_once(job):
            if not seen:
                seen.append("check begins")
                try:
                    await asyncio.Event().wait()
                finally:
                    seen.append("check ends")
            result = await run_of_checker(job)
            seen.append("audit ends")
            return result

        lying.run, slow.run = lie, hang_once
        await multiply(user, 9)
        assert seen[:3] == ["check begins", "check ends", "audit ends"]


@pytest.mark.slow
@in_virtual_time
async def test_calls_go_on_when_a_checker_dies():
    async with user_of(asks=USUAL_ASKS) as (platform, user):
        checkers = [(await multiply(user, number))[1] - {SOURCE} for number in range(12)]
        dead = max(set().union(*checkers))
        await platform.kill(dead)
        calls = [await multiply(user, number) for number in range(12)]
        assert all(len(servers - {dead}) == 2 for _, servers in calls)
        assert max(seconds for seconds, _ in calls) < 10


@pytest.mark.slow
@in_virtual_time
async def test_a_full_platform_does_not_wait_for_an_auditor_that_has_died():
    """Too few have room to be checkers, so each task gets one auditor, which has twenty minutes."""
    async with user_of() as (platform, user):
        programs = [Program(EMPTY, b"%d" % number, fuel_limit=10**11) for number in range(14)]
        for program in programs[:2]:  # they bring the module to its servers
            await user.run(program)
        platform.run_s, began_s = 3, now_s()
        calls = asyncio.gather(*map(user.run, programs[2:]))
        await asyncio.sleep(1)
        await platform.kill(3)
        assert all(result.ok for result in await calls)
        assert now_s() - began_s < 60


@pytest.mark.slow
@in_virtual_time
async def test_under_version_10_the_check_follows_the_run():
    async with user_of(asks=USUAL_ASKS, version=10) as (_, user):
        calls = [await multiply(user, number) for number in range(6)]
        assert all(seconds > 0.7 and len(servers) == 2 for seconds, servers in calls)
