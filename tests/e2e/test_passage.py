"""Real nodes of this release open homes that 0.9.0 has left under old rules, and bring them to today's (upgrades.md)."""

import asyncio
import json
import shutil
from asyncio.subprocess import PIPE
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager
from pathlib import Path

import pytest

from e2e import last_release
from e2e.node_by_node import NODES, THIS, Consortium, Installation, founded, with_earlier_wasmtime
from e2e.test_worst_day import WORK, edgora
from edgora.adapters.chain.anvil_chain import find_anvil
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.client import AsyncClient, Journal, Wallet
from edgora.deploy.reports.ledger_events import of_kind, read_events
from edgora.deploy.reports.money import reconcile_money
from edgora.lab.chaos.checks import check_new_task, find_forks, until_tasks_ended
from edgora.wire.errors import OldRules
from edgora.wire.market.events import TaskOpened, TaskSettled, Verdict
from edgora.wire.market.transactions import ResultCode
from edgora.wire.versions import WORKING_VERSION
from support.platforms import web
from support.platforms.waiting import until_served
from support.plugins.sizes import sized

pytestmark = [pytest.mark.timeout(600), pytest.mark.skipif(find_anvil() is None, reason="no anvil binary is found")]

SCENARIO = {
    "market.batch_ms": 5_000,
    "market.file_ms": 60_000,  # assigned tasks must outlast the start of eight processes on a busy machine
    "market.audit_bps": 10_000,
    "consensus.checkpoint_every": 16,
    "enforce": True,  # so that runs last as long as the stated speed says
    "servers": [{"speed": 2_000_000, "x_m": 100 * number} for number in NODES],
}
USER = """
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from wasmtime import wat2wasm
from edgora.client import Client, Journal, Program, Wallet
from edgora.client.kernels import order_for_kernel

home, has_channel, urls = Path(sys.argv[1]), sys.argv[2] == "True", sys.argv[3:]
empty = Program(bytes(wat2wasm('(module (memory (export "memory") 1) (func (export "_start")))')))
with Client(urls, Wallet.load(home / "ue.key"), journal=Journal(home / "ue.journal")) as edge:
    edge.fund(10**17)
    with edge.channel(empty) if has_channel else nullcontext() as near:
        assert not near or near(b"before").ok
        spin = lambda rounds: replace(order_for_kernel("spin", b"", {"rounds": rounds}), patience_ms=600_000)
        with ThreadPoolExecutor(12) as pool:
            list(pool.map(edge.submit, map(spin, [1_000] * 3 + [600_000] * 9)))
        print(flush=True)
        input()
        assert not near or near(b"after").ok
"""
"""Leaves tasks that wait, run, are audited and are not paid yet. It goes on when it is told to."""


@pytest.fixture(scope="module")
def earlier(tmp_path_factory: pytest.TempPathFactory) -> Installation:
    """0.9.0 was the last release that worked under those rules."""
    return last_release.install(tmp_path_factory.mktemp("release"), "c4e9f3b2")


@asynccontextmanager
async def under_rules(version: int, earlier: Installation, folder: Path) -> AsyncIterator[Consortium]:
    async with founded(last_release.founder(earlier, version), folder, SCENARIO) as running:
        await running.start(dict.fromkeys(NODES, earlier))
        for url in running.urls:
            await until_served(f"{url}/v1/servers", lambda told: sum(each["live"] for each in told["items"]) == 4)
        async with AsyncClient(running.urls, Wallet.generate()) as edge:
            with pytest.raises(OldRules, match=f"follows version {version} of the rules"):
                await edge.compute(WORK)
        yield running


async def until_passed(consortium: Consortium) -> None:
    for url in consortium.urls:
        await until_served(f"{url}/v1/status", lambda told: told["selling"])
        assert web.get(f"{url}/v1/info").json()["rules"]["version"] == WORKING_VERSION


async def check_money(consortium: Consortium) -> list:
    """A new task is paid, all tasks have ended, the chain agrees to the wei, and nobody is fined. Return the events."""
    nodes, genesis = consortium.nodes, consortium.nodes.genesis
    assert await check_new_task(nodes.urls, Wallet.generate()) == []
    await until_tasks_ended(nodes, 600)
    with ExitStack() as stack:
        stores = {node: stack.enter_context(nodes.open_store(node)) for node in NODES}
        events = read_events(*stores.values())
        assert list(find_forks(stores)) == []
    users = {task.offer.ue for _, task in of_kind(events, TaskOpened)}
    async with AsyncExitStack() as stack:
        chain = RpcChain(nodes.chain_url, genesis.market_address)
        stack.push_async_callback(chain.close)
        assert (await reconcile_money(genesis, events, chain, list(users))).mismatches() == []
        assert [(await chain.server(node)).stake for node in NODES] == [genesis.min_stake_gwei * 10**9] * 4
    assert [verdict for _, verdict in of_kind(events, Verdict) if verdict.against or verdict.penalties] == []
    return events


@pytest.mark.parametrize("version", sized([5], range(1, WORKING_VERSION)))
async def test_unfinished_tasks_and_an_open_channel_outlive_the_passage(earlier, version, tmp_path):
    has_channel, wallet = version >= 4, Wallet.generate()
    wallet.save(tmp_path / "ue.key")
    upgraded = with_earlier_wasmtime(tmp_path / "wasmtime")  # only the same engine can repeat a channel's last calls
    async with under_rules(version, earlier, tmp_path / "run") as consortium:
        program = last_release.python_of(earlier, USER)
        arguments = str(tmp_path), str(has_channel), *consortium.urls
        user = await asyncio.create_subprocess_exec(
            *program.command, *arguments, env=program.env, stdin=PIPE, stdout=PIPE
        )
        try:
            assert await user.stdout.readline()
            tasks = web.get(f"{consortium.urls[0]}/v1/tasks").json()["items"]
            await consortium.kill(*NODES)
            assert "ASSIGNED" in {task["state"] for task in tasks}
            await consortium.start(dict.fromkeys(NODES, upgraded))
            await until_passed(consortium)
            await user.communicate(b"\n")
            assert user.returncode == 0
        finally:
            if user.returncode is None:
                user.kill()
                await user.wait()
        events = await check_money(consortium)
        settled = {task.offer_id for _, task in of_kind(events, TaskSettled)}
        unpaid = [task.offer for _, task in of_kind(events, TaskOpened) if task.offer_id not in settled]
        assert all(offer.is_channel for offer in unpaid), "only an open pack is lost with its server, and refunded"
        async with AsyncClient(consortium.urls, wallet, journal=Journal(tmp_path / "ue.journal")) as edge:
            tickets = [ticket for ticket in await edge.resume() if not ticket.offer.is_channel]
            deliveries = [await edge.deliver(ticket) for ticket in tickets]
        assert [delivery.code for delivery in deliveries] == [ResultCode.OK] * 12


async def test_a_consortium_without_a_quorum_serves_reads_and_withdrawals_and_passes_after_a_restart(earlier, tmp_path):
    home = {"EDGORA_HOME": str(tmp_path)}
    async with under_rules(3, earlier, tmp_path / "run") as consortium:
        url, rpc, genesis = consortium.urls[2], consortium.nodes.chain_url, consortium.nodes.genesis
        proof, node = tmp_path / "proof.json", f"--node={url}"
        submit = "submit", "--kernel=hashpuzzle", "--yes", "--json", f"--out={tmp_path}/out", node
        paid = json.loads(await asyncio.to_thread(earlier.run, *submit, "--settled", f"--proof={proof}", **home))
        await consortium.kill(*NODES)
        for lost in consortium.plans[:2]:
            for folder in ("consensus", "api"):
                shutil.rmtree(lost.home / folder)
        await consortium.start(dict.fromkeys(NODES, THIS), ready="healthz")
        for number in NODES:
            await until_served(
                f"{consortium.urls[number]}/v1/status", lambda told: all(each["connected"] for each in told["voters"])
            )
        await until_served(f"{consortium.urls[0]}/v1/status", lambda told: "consortium restart" in told["sentence"])

        wallet = Wallet.load(tmp_path / "ue.key")
        assert "follows version 3" in web.get(f"{url}/v1/status").json()["sales_trouble"]
        assert (await edgora("verify", proof, "--genesis-id", f"0x{genesis.id.hex()}"))["ok"]
        async with AsyncClient(consortium.urls, wallet) as edge:
            assert (await edge.task(bytes.fromhex(paid["task"][2:]))).state == "SETTLED"
            with pytest.raises(OldRules, match="follows version 3 of the rules, and new tasks need version 10"):
                await edge.compute(WORK)
            deposit = int((await edge.account()).balance)
        paying = (
            f"--key={tmp_path}/ue.key",
            f"--rpc={rpc}",
            node,
            "--by-node",
            "--yes",
            f"--genesis-id=0x{genesis.id.hex()}",
        )
        leaving = await edgora("wallet", "exit", *paying)
        assert (int(leaving["deposit"]), leaving["exit_at_s"] > leaving["chain_time_s"]) == (deposit, True)

        async def restart(number: int, *ticket: str) -> str:
            where = f"--home={consortium.plans[number].home}", f"--rpc={rpc}", "--yes", "--json"
            return json.loads(await asyncio.to_thread(THIS.run, "consortium", "restart", *ticket, *where))["ticket"]

        ticket = await restart(0)
        await asyncio.gather(restart(2, ticket), restart(3, ticket))
        await until_passed(consortium)
        await check_money(consortium)
