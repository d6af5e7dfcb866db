"""How a client's limits join those of an operation. `virtual/test_limits.py` has every way to run something."""

from collections.abc import AsyncIterator
from dataclasses import replace

import pytest
import pytest_asyncio

from api.test_simulated_platform import ORDER
from edgora import Program, Refused
from edgora.client.tools import KernelWork
from edgora.lab.platform_sim import SimulatedPlatform, sandbox_runner
from support.platforms.embedded import binary

pytestmark = pytest.mark.asyncio(loop_scope="module")

MODULE = binary('(module (memory (export "memory") 2) (func (export "_start")))')


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def platform() -> AsyncIterator[SimulatedPlatform]:
    async with SimulatedPlatform(runner=sandbox_runner) as running:
        yield running


@pytest.mark.slow
async def test_the_tighter_limit_holds_and_the_originals_keep_theirs(platform) -> None:
    edge, program = platform.user(verify=False), Program(MODULE, seconds=0.5, memory="64MiB")
    limited = edge.limited(seconds=9, memory="32MiB", verify=True).limited(memory="1GB", verify=False, price=3)
    results = [await limited.run(program, await limited.plan(program))]
    results += [result async for result in limited.map(program, [b""])]
    for result in results:
        offer = result.ticket.offer
        assert (offer.run_ms, offer.memory_pages, offer.price, len(result.delivery.confirmed_by)) == (500, 512, 3, 1)
    result = await edge.run(program)
    assert (result.ticket.offer.memory_pages, result.delivery.confirmed_by) == (1_024, ())


@pytest.mark.slow
async def test_an_order_has_the_limits_whoever_made_its_quote(platform) -> None:
    edge = platform.user()
    limited = edge.limited(deadline=25, verify=True, max_cost="1 ether")
    for agreed in (None, await edge.quote(ORDER)):
        ticket = await limited.submit(ORDER, agreed)
        assert ticket.offer.deadline_ms <= platform.clock.now_ms() + 25_000
        assert (await edge.deliver(ticket)).confirmed_by


async def test_no_argument_gets_around_a_limit(platform) -> None:
    edge, program = platform.user(), Program(MODULE)
    poor, thrifty, small = edge.limited(max_cost=0), edge.limited(max_price=2), edge.limited(memory=1)
    plan, dear = await edge.plan(program), replace(ORDER, price=3)
    quote = await edge.quote(dear)
    for field, operation in (
        ("max_cost", lambda: poor.compute(ORDER)),
        ("max_cost", lambda: poor.run(program, plan)),
        ("max_cost", lambda: poor.run("spin", max_cost="1 ether")),
        ("max_cost", lambda: anext(poor.map(program, [b""], max_cost="1 ether"))),
        ("price", lambda: thrifty.compute(dear)),
        ("price", lambda: thrifty.submit(ORDER, quote)),
        ("price", lambda: thrifty.run(Program(MODULE, price=3, max_price=9))),
        ("price", lambda: thrifty.run("spin", price=3)),
        ("memory", lambda: edge.run(KernelWork("spin"), memory=1)),
        ("price", lambda: edge.run(program, plan, price=3)),
        ("expected_seconds", lambda: edge.channel(abs, expected_seconds=3)),
        ("typo", lambda: edge.run(KernelWork("spin"), typo=1)),
        ("memory", lambda: small.compute(ORDER)),
        ("memory", lambda: small.run(program)),
        ("memory", lambda: small.run("spin")),
        ("seconds", lambda: edge.limited(seconds=1).run(program, plan)),
    ):
        with pytest.raises(Refused) as refused:
            await operation()
        assert (refused.value.field, edge.journal.tasks()) == (field, {})


async def test_a_client_takes_its_own_plan(platform) -> None:
    edge = platform.user().limited(max_cost="90000 gwei", seconds=1.2345, memory="10MB", max_price="7.5")
    assert (await edge.run(Program(MODULE), await edge.plan(Program(MODULE)))).ok


@pytest.mark.parametrize(
    "name", ["seconds", "memory", "max_cost", "max_price", "price", "verify", "deadline", "timeout"]
)
async def test_a_wrong_limit_is_refused_by_name(platform, name: str) -> None:
    edge = platform.user()
    for value in (-1, "soon", [], float("nan"), float("inf")):
        with pytest.raises(Refused) as refused:
            edge.limited(**{name: value})
        assert refused.value.field == name


async def test_work_with_one_runtime_refuses_another_by_name(platform) -> None:
    edge, program = platform.user(), Program(MODULE)
    for operation in (
        lambda: edge.run(program, runtime="native"),
        lambda: edge.run("spin", runtime="native"),
        lambda: edge.map(program, [b""], runtime="science"),
        lambda: edge.channel("spin", runtime="native"),
        lambda: edge.chat("Hello", runtime="sandbox"),
        lambda: edge.call(lambda: 1, runtime=7),
        lambda: edge.limited(cores=2).call(lambda: 1, runtime="sandbox"),
    ):
        with pytest.raises(Refused) as refused:
            await operation()
        assert (refused.value.field, edge.journal.tasks()) == ("runtime", {})
