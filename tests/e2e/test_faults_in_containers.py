"""The board breaks nodes through the sidecar, one at a time: no acknowledged task is lost, and nothing else reaches it."""

import asyncio
from collections.abc import Sequence
from contextlib import AsyncExitStack
from dataclasses import replace
from typing import NamedTuple

import httpx2
import pytest

from e2e.stack import CONTAINER_TIMEOUT, NODES, PATIENCE_MS, Stack, docker_client
from edgora.client import AsyncClient, Ticket, Wallet
from edgora.client.kernels import demo_input, order_for_input
from edgora.wire import rest
from edgora.wire.errors import EdgoraError
from support.platforms.waiting import eventually

pytestmark = [
    pytest.mark.needs("minutes for containers that are killed and come back"),
    pytest.mark.docker,
    CONTAINER_TIMEOUT,
]

HEADER = {"X-Edgora-Board": "1"}
MONEY = 10**15
ORDERS = 3
"""For each fault."""


def shown(stack: Stack) -> dict[int, tuple[str, str | None]]:
    reply = httpx2.get(f"{stack.board_url}/faults", timeout=60)
    assert reply.status_code == 200, reply.text
    return {node["index"]: (node["state"], node["lie"]) for node in reply.json()["nodes"]}


def act(stack: Stack, node: int, what: str, **more: str) -> httpx2.Response:
    return httpx2.post(
        f"{stack.board_url}/faults", json={"node": node, "act": what, **more}, headers=HEADER, timeout=60
    )


async def broken(stack: Stack, node: int, what: str) -> str:
    """Break a node; the state that the panel shows then."""

    async def done() -> str:
        reply = await asyncio.to_thread(act, stack, node, what)
        # A kernel may refuse to freeze a process that is just being made.
        assert reply.status_code == 200 or "refuses" in reply.text, reply.text
        return str(reply.json()["state"]) if reply.status_code == 200 else ""

    return await eventually(done)


class Load(NamedTuple):
    """Orders of several UEs, and what became of them."""

    clients: list[AsyncClient]
    tickets: list[Ticket]
    ends: list["asyncio.Task[rest.Task]"]

    async def order(self) -> None:
        """Submit a task of some milliseconds until it is acknowledged; then it is owed an end."""
        number = len(self.tickets)
        kernel = ("hashpuzzle", "nftcheck", "sobel")[number % 3]
        order = replace(order_for_input(kernel, demo_input(kernel, number)), patience_ms=PATIENCE_MS)
        client = self.clients[number % len(self.clients)]

        async def acknowledged() -> Ticket | None:
            try:
                return await client.submit(order)
            except EdgoraError:  # what nobody acknowledged is sent anew, to another node
                client.session.nodes.append(client.session.nodes.pop(0))
                return None

        ticket = await eventually(acknowledged)
        assert ticket is not None
        self.tickets.append(ticket)
        self.ends.append(asyncio.create_task(client.finish(ticket.task, PATIENCE_MS)))


async def test_faults_one_at_a_time_lose_no_acknowledged_task(stack: Stack) -> None:
    """A node is killed, another stands still, the primary loses the network. The sums are proven by `edgora chaos`."""
    await stack.all_well()
    assert shown(stack) == dict.fromkeys(NODES, ("up", None))
    async with AsyncExitStack() as closing:
        wallets = await asyncio.gather(*(asyncio.to_thread(Wallet.generate) for _ in NODES))
        clients = [await closing.enter_async_context(stack.client(i, w)) for i, w in enumerate(wallets)]
        await asyncio.gather(*(client.fund(MONEY) for client in clients))

        load = Load(clients, [], [])
        for step, (what, state) in enumerate((("kill", "killed"), ("pause", "paused"), ("cut", "cut"))):
            victim = (await stack.primary() + 1 + step) % 4 if what != "cut" else await stack.primary()
            assert await broken(stack, victim, what) == state
            assert (await asyncio.to_thread(shown, stack))[victim][0] == state
            for _ in range(ORDERS):
                await load.order()
            if what == "kill":
                await _named(stack, victim)
                assert act(stack, victim, "cut").status_code == 409, "what is not there cannot be cut off, too"
            assert act(stack, victim, "heal").json()["state"] == "up"
            await stack.caught_up(victim)
            await stack.quorum()

        ended = await asyncio.gather(*load.ends)
        assert {task.state for task in ended} <= {"SETTLED", "REFUNDED"}, [(t.id, t.state, t.why) for t in ended]
        await _one_history(stack, ended)


async def _named(stack: Stack, victim: int) -> None:
    """The others and Prometheus notice who is gone."""
    other = (victim + 1) % 4

    async def silent() -> bool:
        return f"silent: {victim}" in (await stack.get(other, "/v1/status", rest.Status)).sentence

    await eventually(silent)

    async def alerted() -> bool:
        alerts = httpx2.get(f"http://127.0.0.1:{stack.prometheus_port}/api/v1/alerts", timeout=60).json()
        told = [a["labels"] for a in alerts["data"]["alerts"] if a["labels"]["alertname"] == "EdgoraNodeDown"]
        return [labels["instance"] for labels in told] == [f"node{victim}:8000"]

    await eventually(alerted)


async def _one_history(stack: Stack, ended: Sequence[rest.Task]) -> None:
    """Four ledgers, one history, one state of every task."""
    for node in NODES:
        await stack.caught_up(node)
    await stack.ledgers_agree()
    for task in ended:
        told_by = [await stack.get(i, f"/v1/tasks/{task.id}", rest.Task) for i in NODES]
        assert {(t.state, t.amount, t.executor) for t in told_by} == {(task.state, task.amount, task.executor)}


def test_a_node_in_a_container_is_made_to_lie(stack: Stack) -> None:
    assert act(stack, 1, "lie", lie="false_allocation").json()["lie"] == "false_allocation"
    assert stack.exec("node1", "cat", "/node/lie").strip() == b"false_allocation"
    assert act(stack, 1, "heal").json()["lie"] is None


def test_the_sidecar_is_out_of_everybodys_reach(stack: Stack) -> None:
    containers = stack.containers()
    found = containers["faults"]
    assert not any(found["NetworkSettings"]["Ports"].values())
    assert list(found["NetworkSettings"]["Networks"]) == [f"{stack.project}_faults"]
    with_socket = [
        service
        for service, container in containers.items()
        if any(mount["Destination"] == "/var/run/docker.sock" for mount in container["Mounts"])
    ]
    assert with_socket == ["faults"]
    network = docker_client().networks.get(f"{stack.project}_faults").attrs
    assert network["Internal"]
    assert set(network["Containers"]) == {containers[name]["Id"] for name in ("board", "faults")}

    reach = "import socket; socket.create_connection(('faults', 8090), 3)"
    for service, reaches in (("board", True), ("node0", False)):
        status, said = stack.container(service).exec_run(["python", "-I", "-c", reach])
        assert (status == 0) is reaches, said
