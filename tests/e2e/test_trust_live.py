"""Fines on a live platform: nodes as processes, the real sandbox, and stakes in the contract."""

import asyncio
import json
import signal
import tomllib
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest
from rich.console import Console
from typer.testing import CliRunner

from e2e.local_platform import EDGORA
from edgora.adapters.chain.anvil_chain import find_anvil
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.cli import app
from edgora.client import AsyncClient
from edgora.client.kernels import order_for_kernel
from edgora.client.tasks.transactions import post_task_action
from edgora.deploy.launch.nodes import node_processes
from edgora.deploy.launch.supervise import lie_file
from edgora.deploy.scenario import load
from edgora.node.lies import LieFile
from edgora.ports.faults import Lie
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.transactions import Dispute
from support.platforms.waiting import until_served

pytestmark = [
    pytest.mark.timeout(600),
    pytest.mark.asyncio,
    pytest.mark.skipif(find_anvil() is None, reason="no anvil binary is found"),
]
EXECUTOR = 3
# Only the executor has the input. The output limit gives the user 18 s to dispute, and that starts the audit.
WORK = replace(
    order_for_kernel("hashpuzzle", b"", {}),
    source=EXECUTOR,
    at_source=True,
    output_octets=2**24,
    run_ms=2_000,
    verify=False,
)


@asynccontextmanager
async def platform(folder, *settings):
    scenario = load(None, ["name=trust", "faults.allowed=true", "market.audit_bps=0", *settings])
    async with (
        node_processes(scenario, Console(quiet=True), folder=folder, allocators=False) as nodes,
        AsyncClient([nodes.urls[i] for i in range(3)]) as user,
    ):
        await user.fund(10**16)
        yield nodes, user


async def stakes(nodes):
    chain = RpcChain(nodes.chain_url, nodes.genesis.market_address)
    try:
        return [(await chain.server(server)).stake for server in range(4)]
    finally:
        await chain.close()


async def audit_while_stalled(nodes, user):
    """Have a result audited while its executor's API process takes requests and answers none. Returns the task's URL."""
    task = (await user.compute(WORK)).task
    nodes.halves(EXECUTOR)[f"node{EXECUTOR}.api"].send_signal(signal.SIGSTOP)
    await user._run(post_task_action(user.session, "dispute", Kind.DISPUTE, Dispute(task), 2))
    return f"{nodes.urls[0]}/v1/tasks/0x{task.hex()}"


async def edgora(*arguments):
    done = await asyncio.to_thread(CliRunner().invoke, app, [*map(str, arguments), "--json"])
    return json.loads(done.stdout)


async def test_a_node_that_is_killed_during_an_audit_and_returns_within_the_grace_is_paid(tmp_path):
    async with platform(tmp_path) as (nodes, user):
        before = await stakes(nodes)
        try:
            task = await audit_while_stalled(nodes, user)
        finally:
            await nodes.kill(EXECUTOR)
        await until_served(task, lambda told: f"waits for server {EXECUTOR}, which has until" in told["why"])

        # It comes back as its operator starts it, and is then stopped as its operator stops it.
        home = tmp_path / f"node{EXECUTOR}"
        where = ["--folder", tmp_path, "--home", home, "--rpc", nodes.chain_url]
        node = await asyncio.create_subprocess_exec(
            *EDGORA, "node", "run", *map(str, where), *listening(home, nodes), stderr=asyncio.subprocess.PIPE
        )
        said = asyncio.ensure_future(node.stderr.read())
        try:
            ended = await until_served(task, lambda told: told["state"] in {"SETTLED", "REFUNDED"})
            assert ended["state"] == "SETTLED"
            assert await stakes(nodes) == before
            await until_served(f"{nodes.urls[0]}/v1/servers/{EXECUTOR}", lambda server: server["live"])
            async with AsyncClient([nodes.urls[0]]) as other:
                await other.compute(WORK)  # its result can be disputed for a while, so the node owes something
        finally:
            node.terminate()
            assert await node.wait() == 0
        assert b"stopping: takes no more work, and finishes what it owes" in await said
        await until_served(f"{nodes.urls[0]}/v1/servers/{EXECUTOR}", lambda server: not server["advert"]["capacity"])

        for server in range(3):
            status = await edgora("consortium", "admit", EXECUTOR, "--home", tmp_path / f"node{server}")
        assert [server["admitted"] for server in status["servers"]] == [False, False, False, True]
        status = await edgora("consortium", "revoke", EXECUTOR, "--home", tmp_path / "node1")
        assert (status["servers"][EXECUTOR]["admitted"], status["servers"][EXECUTOR]["votes"]) == (True, [1])


def listening(home, nodes):
    """The arguments with which the node has the addresses that it had."""
    config = tomllib.loads((home / "consensus.toml").read_text())
    api = nodes.urls[EXECUTOR].removeprefix("http://")
    return ["--links", ",".join(config["endpoints"]), "--link-bind", config["bind"], "--listen", api]


async def test_no_lie_of_any_one_server_reaches_a_default_call(tmp_path):
    async with platform(tmp_path) as (nodes, user):
        for liar in nodes.urls:
            (order := LieFile(lie_file(tmp_path / f"node{liar}"))).choose(Lie.FALSE_RESULT)
            for number in range(3):
                result = await user.run("matmul", b'{"a": [[%d]], "b": [[7]]}' % number, source=liar)
                assert json.loads(result.content)["c"] == [[7 * number]]
                assert liar not in result.parts[0].servers
            order.choose(None)
        assert any(server.reputation.disputed for server in await user.servers())
