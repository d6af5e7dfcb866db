"""The manual's commands for compose, in a row and on the same volumes. The last of the container tests."""

import asyncio
import os
import re
import time
from dataclasses import replace
from functools import partial
from typing import NamedTuple

import pytest
import tomlkit

from e2e.stack import CONTAINER_TIMEOUT, NODES, ONE_SHOTS, PLATFORM, ROOT, Stack, docker_client, run
from e2e.test_containers import settles
from edgora import Program
from edgora.wire import rest
from support.platforms import web
from support.platforms.embedded import binary
from support.platforms.waiting import eventually, until_served
from support.plugins.sizes import sized

pytestmark = [pytest.mark.docker, CONTAINER_TIMEOUT]

SHORT = binary('(module (memory (export "memory") 1) (func (export "_start") (drop (memory.grow (i32.const 1)))))')


MANUAL = "".join((ROOT / "docs" / page).read_text() for page in ("compose.md", "clusters.md"))
FEW_TASKS = {"EDGORA_FLEET_MINUTES": "0.05"}
SELLERS, TASKS = sized(2, 3), sized(16, 40)


class Remembered(NamedTuple):
    headers: list[dict[int, str]]
    task: rest.Task
    account: rest.Account
    code: bytes | None
    block: int
    genesis_id: str


async def remember(stack: Stack) -> Remembered:
    task = await settles(stack, first=3)
    account = await stack.get(0, f"/v1/accounts/{task.offer.ue}", rest.Account)
    async with stack.contract() as chain:
        code = await chain.code_hash(chain.market)
        block = await chain.latest()
    info = await stack.get(0, "/v1/info", rest.Info)
    return Remembered(await stack.ledgers_agree(), task, account, code, block.number, info.genesis_id)


async def nothing_is_lost(stack: Stack, known: Remembered) -> None:
    for node in NODES:
        await stack.caught_up(node)
        assert await stack.headers(node, max(known.headers[node])) == known.headers[node]
        task = await stack.get(node, f"/v1/tasks/{known.task.id}", rest.Task)
        assert replace(task, height=0) == replace(known.task, height=0)
        account = await stack.get(node, f"/v1/accounts/{known.task.offer.ue}", rest.Account)
        assert (account.balance, account.spent) == (known.account.balance, known.account.spent)
        assert account.lanes == known.account.lanes
        assert (await stack.get(node, "/v1/info", rest.Info)).genesis_id == known.genesis_id
    async with stack.contract() as chain:
        assert await chain.code_hash(chain.market) == known.code is not None
        assert (await chain.latest()).number >= known.block - 1  # the state on the volume is at most a second old
    new = await settles(stack, first=1)
    assert new.batch is not None
    assert known.task.batch is not None
    assert new.batch > known.task.batch
    assert max((await stack.ledgers_agree())[0]) > max(known.headers[0])


async def kill_all_and_start_again(stack):
    """As after a power cut: at once, while a task is under way, and they come back in no order."""
    containers = stack.containers()
    running = [found["Id"] for found in containers.values() if found["State"]["Running"]]
    answer = web.post(f"http://127.0.0.1:{stack.gateway_port}/v1/run/matmul", json={"a": [[2]], "b": [[3]]})
    run("docker", "kill", *running, check=False)  # one may just have ended by itself
    run("docker", "start", *running, *(containers[name]["Id"] for name in ONE_SHOTS))
    await stack.quorum()
    task = f"{stack.urls[1]}/v1/tasks/{answer.headers['Edgora-Task']}"
    await until_served(task, lambda told: told["state"] in {"SETTLED", "REFUNDED"})


async def money_adds_up(stack):
    """Wait for a moment without a payment under way, in which the contract has each user's money as the ledger has."""
    stack.container("city").stop()
    users = {task["offer"]["ue"] for task in web.get(f"{stack.urls[1]}/v1/tasks?limit=200").json()["items"]}
    async with stack.contract() as chain:

        async def agrees(user):
            told = await stack.get(1, f"/v1/accounts/{user}", rest.Account)
            held = await chain.account(bytes.fromhex(user[2:]))
            return (int(told.balance), int(told.spent)) == (held.balance, held.spent)

        for user in users:
            await eventually(partial(agrees, user))


def move_node1_while_all_is_down(stack):
    """It is exported, its volume is deleted, and it is imported."""
    in_node1 = ["run", "--rm", "--no-deps", "--no-TTY", "--entrypoint", "edgora", "node1", "node"]
    export = (*in_node1, "export", "--home", "/node", "-")
    restore = (*in_node1, "import", "--home", "/node", "-", "--votes")
    assert stack.composed(*export).returncode == 0  # it needs no stop

    stack.remove()
    archive = stack.compose(*export)
    docker_client().volumes.get(f"{stack.project}_node1").remove()
    broken = bytearray(archive)
    broken[len(broken) // 2] ^= 1
    assert stack.composed(*restore, data=bytes(broken)).returncode == 2
    assert b"the node votes" in stack.compose(*restore, data=archive)
    assert stack.composed(*restore, data=archive).returncode == 2  # not over what is there


@pytest.mark.timeout(1500, func_only=True)
@pytest.mark.needs("minutes for a second stack")
async def test_sellers_come_and_go_servers_move_and_rest_an_edit_takes_effect_and_nothing_is_lost(stack, tmp_path):
    commands = re.search(r"## Look, stop and reset\n.*?```sh\n(.*?)```", MANUAL, re.DOTALL)[1]
    up, *looks, stop_node, again, down = commands.splitlines()
    assert (down.split()[2], stop_node.split()[2:4]) == ("down", ["stop", "node0"])
    await added_sellers_are_each_paid(stack)
    known = await remember(stack)
    stack.compose("stop", "seller")
    move_node1_while_all_is_down(stack)

    own = tomlkit.parse((ROOT / "deploy/scenarios/compose.toml").read_text())
    own["fleet"]["tasks"], own["fleet"]["planning"]["tasks"], own["fleet"]["mining"]["slot_ms"] = TASKS, 8, 3_000
    (scenario := tmp_path / "own.toml").write_text(tomlkit.dumps(own))
    stack.env["EDGORA_SCENARIO"] = os.path.relpath(tmp_path / "own", ROOT / "deploy/scenarios")
    stack.env |= {"COMPOSE_PROFILES": "", "EDGORA_NODE_ENVIRONMENTS": "none", "EDGORA_FAULTS_URL": ""}
    said = "".join(stack.typed(line, **FEW_TASKS) for line in (up, *looks))
    assert re.search(r"(\d+) of \1 tasks settled", said), said

    lie = web.post(f"{stack.board_url}/lie", headers={"X-Edgora-Board": "1"}, timeout=120).json()  # without the sidecar
    verdict = await eventually(
        lambda: [a for a in web.get(f"{stack.urls[0]}/v1/audits").json()["items"] if a["task"] == lie["task"]]
    )
    assert [(one["upheld"], one["against"]) for one in verdict] == [(False, [lie["server"]])]

    stack.typed(stop_node)  # from here on, a quorum needs the node that has moved
    stopped_ms, papers = time.time() * 1000, set()
    while len(papers) < 5:  # on a busy machine, a plan or a proposal may come too late
        assert f"{TASKS} of {TASKS} tasks settled" in stack.typed(again)
        listed = web.get(f"{stack.board_url}/nodes/1/v1/papers").json()["items"]
        papers |= {paper["name"] for paper in listed if paper["newest"]["time_ms"] > stopped_ms}
    gateway = f"http://127.0.0.1:{stack.gateway_port}"
    assert web.get(f"{gateway}/readyz").is_success

    edited = re.sub(r"(?m)^policy = .*", 'policy = "example:Soonest"', scenario.read_text(), count=1)
    scenario.write_text(edited.replace("round_ms = 400", "round_ms = 500"))
    stack.env |= FEW_TASKS
    servers = [stack.container(f"node{index}").id for index in range(4)]
    stack.compose("up", "--detach", *sized(PLATFORM, ()))  # the devices would send all their tasks again
    assert [stack.container(f"node{index}").id for index in range(4)] == servers
    assert re.search(
        r"market.round_ms = 400\s.*docker compose down --volumes", stack.typed("docker compose logs genesis")
    )

    def own_policy_has_decided():
        answer = web.post(f"{gateway}/v1/run/matmul", json={"a": [[2]], "b": [[3]]})
        why = web.get(f"{stack.urls[1]}/v1/tasks/{answer.headers['Edgora-Task']}/why")
        return "example:Soonest chose" in why.text

    await eventually(own_policy_has_decided, 2.0)

    await kill_all_and_start_again(stack)
    await nothing_is_lost(stack, known)
    await money_adds_up(stack)
    await eventually(own_policy_has_decided, 2.0)  # so the allocators and the gateway have found their way back
    await eventually(lambda: not stack.sick().keys() & set(PLATFORM), 2.0)
    assert [stack.container(name).wait()["StatusCode"] for name in ONE_SHOTS] == [0, 0]


async def added_sellers_are_each_paid(stack):
    await stack.quorum()
    (command,) = (line for line in MANUAL.splitlines() if line.startswith("docker") and "--scale seller=3" in line)
    known = {server.id for server in (await stack.get(0, "/v1/servers", rest.ServerList)).items}

    async def all_sell():
        listed = (await stack.get(0, "/v1/servers", rest.ServerList)).items
        sellers = {server.id for server in listed if server.live} - known
        return len(sellers) == SELLERS and sellers

    await asyncio.to_thread(stack.typed, command.replace("seller=3", f"seller={SELLERS}"))
    sellers = await eventually(all_sell, 1.0)
    async with stack.client() as ue, stack.contract() as chain:
        await ue.fund(10**17)
        # With this limit a task counts as long, so a server with a quarter of the host takes few at a time.
        program, tasks = Program(SHORT, fuel_limit=10**11, seconds=30, verify=False, servers="any"), []
        while not sellers <= {task.executor for task in tasks}:
            results = await asyncio.gather(*(ue.run(program) for _ in range(6 + len(tasks))))
            tasks += [await ue.finish(result.ticket.task) for result in results]
        assert {task.state for task in tasks} == {"SETTLED"}
        for seller in sellers:
            assert (await chain.earned(seller)).balance > 0
