"""Among distant servers, a short call runs at its source while the ledger orders it. Times are virtual."""

import asyncio
import statistics
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest
from msgspec import structs

from edgora import Budget, Program, order_for_kernel
from edgora.deploy.scenario import Scenario
from edgora.wire.errors import Unavailable
from edgora.wire.market.short_calls import NEAR_DESIRED_MS
from edgora.wire.market.transactions import ResultCode
from edgora.wire.units import FINE_PER_WHOLE
from support.runtimes.python_runtime import python_offered
from virtual.distant import USUAL_ASKS, Distant, now_s
from virtual.test_nearest_node import DOES_NOTHING, add, in_virtual_time, multiply

DEAREST, CHEAPEST = 0, 3
USUAL_PRICE = sorted(USUAL_ASKS)[1]


def three_near(*ends):
    return 100 if CHEAPEST in ends else 2


@asynccontextmanager
async def warm_users(between_ms, at, **how):
    """Users beside these servers, which have compiled the kernel and measured each other."""
    async with Distant(between_ms, **{"asks": USUAL_ASKS, **how}) as platform:
        users = [platform.user(server) for server in at]
        await asyncio.gather(*(edge.fund(10**16) for edge in users))
        await asyncio.sleep(4)
        await asyncio.gather(*(calls_ms(edge, 2) for edge in users))
        yield platform, users


async def calls_ms(edge, count, call=multiply):
    times = []
    for number in range(count):
        began_s = now_s()
        await call(edge, number)
        times.append(1000 * (now_s() - began_s))
    return times


def part(result):
    return result.parts[0] if hasattr(result, "parts") else result


def price_of(result):
    return part(result).ticket.offer.fine_price / FINE_PER_WHOLE


def executor_of(result):
    return part(result).delivery.executor


@pytest.mark.slow
@pytest.mark.parametrize(("at", "most_ms"), [([0], 370), ([2], 370), ([0, 1, 2, 3] * 2, 450), ([0, 1, 2, 3] * 8, 450)])
@in_virtual_time
async def test_a_call_takes_seven_messages_for_one_user_and_hardly_more_for_many(at, most_ms):
    async with warm_users(50, at) as (_, users):
        times = await asyncio.gather(*(calls_ms(edge, 4) for edge in users))
        assert statistics.median(ms for each in times for ms in each) <= most_ms


@pytest.mark.slow
@in_virtual_time
async def test_so_does_a_python_function():
    with python_offered():
        async with warm_users(50, [2]) as (_, [edge]):
            times = await calls_ms(edge, 4, lambda edge, number: edge.call(add, number))
            assert statistics.median(times) <= 370


@pytest.mark.slow
@in_virtual_time
async def test_three_near_servers_never_wait_for_the_far_one_that_asks_least():
    async with warm_users(three_near, [0, 1, 2]) as (_, users):
        for edge in users:
            assert max(await calls_ms(edge.limited(verify=False), 8)) < 100
            assert sum(ms >= 100 for ms in await calls_ms(edge, 12)) <= 1, "the ledger learns that a checker is far"


@pytest.mark.slow
@in_virtual_time
async def test_a_result_that_ran_ahead_has_its_copies_and_is_audited_and_paid():
    async with warm_users(50, [2], params=structs.replace(Scenario().market_params(), audit_bps=10_000)) as (
        platform,
        [edge],
    ):
        result = part(await multiply(edge))
        assert (executor_of(result), len(result.delivery.sealed.holders)) == (2, 2)
        final = await edge.finish(result.ticket.task)
        assert (final.state, int(final.amount)) == ("SETTLED", result.delivery.cost)
        assert final.confirmed_by
        await platform.kill(2)
        assert (await platform.user(0, wallet=edge.wallet).deliver(result.ticket)).output == result.delivery.output


@pytest.mark.slow
@in_virtual_time
async def test_a_run_that_outlasts_its_first_block_goes_on_and_is_not_repeated():
    async with warm_users(50, [2]) as (platform, [edge]):
        platform.run_s = 0.6
        assert max(await calls_ms(edge, 2)) <= 600 + 370


@pytest.mark.slow
@in_virtual_time
async def test_only_a_short_call_among_distant_servers_offers_more_and_only_within_its_limits():
    async with warm_users(50, [DEAREST]) as (platform, [edge]):
        near = await multiply(edge)
        assert (price_of(near), executor_of(near)) == (USUAL_ASKS[DEAREST], DEAREST)
        assert executor_of(await multiply(edge, verify=True)) == DEAREST
        most_wei = part(near).ticket.offer.max_cost
        thrifty = platform.user(DEAREST, wallet=edge.wallet, budget=Budget(1_000 * most_wei))
        usual = [
            await multiply(edge, max_price=USUAL_PRICE),
            await multiply(edge, max_cost=most_wei - 1),
            await multiply(edge, fuel_limit=2 * (await edge.servers())[DEAREST].advert.speed),
            await edge.run(Program(DOES_NOTHING, stdin=bytes(2**16))),
            await multiply(thrifty),
        ]
        assert max(map(price_of, usual)) == pytest.approx(USUAL_PRICE, abs=0.0015)
        assert price_of(await multiply(edge, max_price="lowest")) < USUAL_PRICE
    async with warm_users(1, [DEAREST]) as (_, [edge]):
        assert price_of(await multiply(edge)) == pytest.approx(USUAL_PRICE, abs=0.0015)


@pytest.mark.slow
@in_virtual_time
async def test_a_plan_offers_more_only_for_its_short_attempts():
    async with warm_users(50, [DEAREST]) as (_, [edge]):
        plan = await edge.plan(program := Program(DOES_NOTHING))
        long = plan.first._replace(fuel=plan.ladder.top.fuel)
        prices = [(await edge.quote(plan.order(program, rung))).price for rung in (plan.first, long)]
        assert prices == [USUAL_ASKS[DEAREST], pytest.approx(USUAL_PRICE, abs=0.0015)]
        assert plan.reserve(long.fuel) == (await edge.quote(plan.order(program, long))).maximum
        assert plan.affordable_fuel(plan.reserve(long.fuel)) // 1000 == long.fuel // 1000


@pytest.mark.slow
@in_virtual_time
async def test_a_call_whose_source_stops_running_goes_elsewhere_and_is_paid_once():
    async with warm_users(50, [2]) as (platform, [edge]):
        platform.run_s = 1
        calling = asyncio.ensure_future(multiply(edge))
        await asyncio.sleep(0.5)
        platform.run_s = 0
        await platform.kill(2)
        result = await calling
        assert part(result).delivery.code is ResultCode.OK
        assert executor_of(result) != 2
        finals = [await edge.finish(task) for task in result.tasks]
        assert [final.state for final in finals].count("SETTLED") == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    ("between_ms", "call"),
    [
        (50, lambda edge: edge.compute(order_for_kernel("spin", b"", {"rounds": 1000}))),
        (50, lambda edge: multiply(edge, deadline=30)),
        (50, lambda edge: multiply(edge, source=2)),
        (1, multiply),
    ],
)
@in_virtual_time
async def test_a_call_that_is_not_sent_again_or_has_no_far_server_outlives_its_source(between_ms, call):
    async with warm_users(between_ms, [2]) as (platform, [edge]):
        platform.run_s = 1
        calling = asyncio.ensure_future(call(edge.limited(verify=False)))
        await asyncio.sleep(0.6)
        await platform.kill(2)
        async with asyncio.timeout(3):
            await calling


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["hangs", "is closed"])
@in_virtual_time
async def test_the_ledger_moves_the_very_task_whose_source_cannot_run_it(fault):
    async def run(_job):
        if fault == "is closed":
            raise Unavailable("the runner is closed")
        await asyncio.Future()

    async with warm_users(50, [2]) as (platform, [edge]):
        platform.runners[2].run = run
        for _ in range(2):
            order = order_for_kernel("spin", b"", {"rounds": 1000})
            delivery = await edge.compute(replace(order, price=USUAL_ASKS[2], desired_ms=NEAR_DESIRED_MS))
            assert (delivery.code, delivery.executor != 2) == (ResultCode.OK, True)
