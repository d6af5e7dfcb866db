"""Compose adds three sellers to the running platform, and the contract pays each of them."""

import asyncio
import shlex

import pytest

from e2e.stack import CONTAINER_TIMEOUT, ROOT
from edgora import Program
from edgora.wire import rest
from embedded import binary
from waiting import eventually

pytestmark = [pytest.mark.docker, CONTAINER_TIMEOUT]

SHORT = binary('(module (memory (export "memory") 1) (func (export "_start") (drop (memory.grow (i32.const 1)))))')


async def test_three_added_sellers_are_each_paid_for_a_task(stack):
    await stack.quorum()
    (command,) = (line for line in (ROOT / "docs/clusters.md").read_text().splitlines() if "--scale seller=3" in line)
    known = {server.id for server in (await stack.get(0, "/v1/servers", rest.ServerList)).items}

    async def three_sell():
        listed = (await stack.get(0, "/v1/servers", rest.ServerList)).items
        sellers = {server.id for server in listed if server.live} - known
        return len(sellers) == 3 and sellers

    try:
        await asyncio.to_thread(stack.compose, *shlex.split(command)[2:])
        sellers = await eventually(three_sell, 1.0)
        async with stack.client() as ue, stack.contract() as chain:
            await ue.fund(10**17)
            # With this limit a task counts as long, so a server with a quarter of the host takes few at a time.
            program, tasks = Program(SHORT, fuel_limit=10**11, seconds=30), []
            while not sellers <= {task.executor for task in tasks}:
                results = await asyncio.gather(*(ue.run(program) for _ in range(6 + len(tasks))))
                tasks += [await ue.finish(result.ticket.task) for result in results]
            assert {task.state for task in tasks} == {"SETTLED"}
            for seller in sellers:
                assert (await chain.earned(seller)).balance > 0
    finally:
        stack.compose("stop", "seller")
