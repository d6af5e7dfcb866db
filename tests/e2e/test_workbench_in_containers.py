"""The manual's commands for compose, in a row and on the same volumes. The last of the container tests."""

import asyncio
import os
import re
import time

import httpx2
import pytest

from e2e.stack import CONTAINER_TIMEOUT, ROOT
from edgora import Program
from edgora.wire import rest
from embedded import binary
from waiting import eventually

pytestmark = [pytest.mark.docker, CONTAINER_TIMEOUT]

SHORT = binary('(module (memory (export "memory") 1) (func (export "_start") (drop (memory.grow (i32.const 1)))))')


MANUAL = (ROOT / "docs/clusters.md").read_text()
FEW_TASKS = {"EDGORA_FLEET_MINUTES": "0.1"}


@pytest.mark.timeout(1500, func_only=True)
async def test_sellers_come_and_go_a_server_is_away_and_an_edit_takes_effect(stack, tmp_path):
    up, *looks, stop_node, again, down = re.search(r"## Compose\n.*?```sh\n(.*?)```", MANUAL, re.DOTALL)[1].splitlines()
    assert (down.split()[2], stop_node.split()[2:4]) == ("down", ["stop", "node0"])
    await three_added_sellers_are_each_paid(stack)
    stack.remove()

    (scenario := tmp_path / "own.toml").write_text((ROOT / "deploy/scenarios/faults.toml").read_text())
    stack.env["EDGORA_SCENARIO"] = os.path.relpath(tmp_path / "own", ROOT / "deploy/scenarios")
    stack.env |= {"COMPOSE_PROFILES": "", "EDGORA_NODE_ENVIRONMENTS": "none", "EDGORA_FAULTS_URL": ""}
    said = "".join(stack.typed(line, **FEW_TASKS) for line in (up, *looks))
    assert re.search(r"(\d+) of \1 tasks settled", said), said

    stack.typed(stop_node)
    stopped_ms, papers = time.time() * 1000, set()
    while len(papers) < 5:  # on a busy machine, a plan or a proposal may come too late
        assert "40 of 40 tasks settled" in stack.typed(again)
        listed = httpx2.get(f"{stack.board_url}/nodes/1/v1/papers", timeout=60).json()["items"]
        papers |= {paper["name"] for paper in listed if paper["newest"]["time_ms"] > stopped_ms}
    gateway = f"http://127.0.0.1:{stack.gateway_port}"
    assert httpx2.get(f"{gateway}/readyz", timeout=60).is_success

    edited = re.sub(r"(?m)^policy = .*", 'policy = "example:Soonest"', scenario.read_text(), count=1)
    scenario.write_text(edited.replace("round_ms = 400", "round_ms = 500"))
    stack.typed(up, **FEW_TASKS)
    assert re.search(
        r"market.round_ms = 400\s.*docker compose down --volumes", stack.typed("docker compose logs genesis")
    )

    def own_policy_has_decided():
        answer = httpx2.post(f"{gateway}/v1/run/matmul", json={"a": [[2]], "b": [[3]]}, timeout=300)
        why = httpx2.get(f"{stack.urls[1]}/v1/tasks/{answer.headers['Edgora-Task']}/why", timeout=60)
        return "example:Soonest chose" in why.text

    await eventually(own_policy_has_decided, 2.0)
    assert (await stack.get(1, "/v1/info", rest.Info)).genesis_id == stack.genesis_id


async def three_added_sellers_are_each_paid(stack):
    await stack.quorum()
    (command,) = (line for line in MANUAL.splitlines() if "--scale seller=3" in line)
    known = {server.id for server in (await stack.get(0, "/v1/servers", rest.ServerList)).items}

    async def three_sell():
        listed = (await stack.get(0, "/v1/servers", rest.ServerList)).items
        sellers = {server.id for server in listed if server.live} - known
        return len(sellers) == 3 and sellers

    try:
        await asyncio.to_thread(stack.typed, command)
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
