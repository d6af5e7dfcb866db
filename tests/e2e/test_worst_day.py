"""Real nodes under traffic go through a restored backup, an old plain copy and two lost disks, as the manual says."""

import asyncio
import json
import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any

import pytest
from rich.console import Console
from typer.testing import CliRunner

from edgora.adapters.chain.anvil_chain import find_anvil
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.cli import app
from edgora.client import AsyncClient, Wallet
from edgora.client.kernels import order_for_kernel
from edgora.deploy.launch.nodes import NodeProcesses, node_processes
from edgora.deploy.scenario import load
from edgora.wire.errors import EdgoraError
from support.platforms.waiting import until_served

pytestmark = [pytest.mark.timeout(900), pytest.mark.skipif(find_anvil() is None, reason="no anvil binary is found")]
WORK = order_for_kernel("hashpuzzle", b"", {})
DEPOSIT = 10**16
VOTING = {"IDLE", "ORDERING", "PREPARING", "COMMITTING"}


async def edgora(*words: object, code: int = 0) -> Any:
    done = await asyncio.to_thread(CliRunner().invoke, app, [*map(str, words), "--json"], catch_exceptions=False)
    assert done.exit_code == code, done.output
    return json.loads(done.stdout)


class Day:
    def __init__(self, nodes: NodeProcesses, run: Path) -> None:
        self.nodes, self.run, self.wallet = nodes, run, Wallet.generate()

    def home(self, node: int) -> Path:
        return self.run / f"node{node}"

    def client(self, wallet: Wallet) -> AsyncClient:
        return AsyncClient(list(self.nodes.urls.values()), wallet, genesis_id=self.nodes.genesis.id.hex())

    @asynccontextmanager
    async def traffic(self) -> AsyncIterator[None]:
        async def call() -> None:
            while True:
                with suppress(EdgoraError, TimeoutError):
                    async with self.client(self.wallet) as edge, asyncio.timeout(15):
                        await edge.compute(WORK)
                await asyncio.sleep(0.5)

        calls = asyncio.create_task(call())
        try:
            yield
        finally:
            calls.cancel()
            with suppress(asyncio.CancelledError):
                await calls

    async def status(self, node: int, holds: Any = lambda _: True) -> Any:
        return await until_served(f"{self.nodes.urls[node]}/v1/status", holds)

    async def votes_in(self, epoch: int, *nodes: int) -> None:
        for node in nodes:
            await self.status(node, lambda told: told["epoch"] == epoch and told["waiting"] in VOTING)

    async def restart(self, node: int, *ticket: str, code: int = 0) -> Any:
        where = ("--home", self.home(node), "--rpc", self.nodes.chain_url)
        return await edgora("consortium", "restart", *ticket, *where, "--yes", code=code)

    def log(self, node: int) -> str:
        return (self.run / f"node{node}.consensus.log").read_text()


async def test_stakes_stay_whole_and_payments_go_on(tmp_path: Path) -> None:
    scenario = load(None, ["consensus.checkpoint_every=16", "market.batch_ms=2000"])
    async with node_processes(scenario, Console(quiet=True), folder=tmp_path / "run", allocators=False) as nodes:
        day, chain = Day(nodes, tmp_path / "run"), RpcChain(nodes.chain_url, nodes.genesis.market_address)
        witness, paid = Wallet.generate(), []

        async def pay_for_a_task() -> None:
            async with day.client(witness) as edge:
                paid.append(int((await edge.finish((await edge.compute(WORK)).task)).amount))

        for wallet in (day.wallet, witness):
            async with day.client(wallet) as edge:
                await edge.fund(DEPOSIT)
        assert "the ledger runs" in (await day.restart(0, code=2))["error"]["detail"]
        async with day.traffic():
            await edgora("node", "export", "--home", day.home(3), tmp_path / "backup")  # while it runs
            await nodes.kill(2)
            shutil.copytree(day.home(2), tmp_path / "copy", ignore=shutil.ignore_patterns("*.sock"))
            await nodes.restart(2)
            await day.votes_in(0, 2)  # an ordinary start needs no new epoch
            await pay_for_a_task()

            # A backup returns by itself.
            await nodes.kill(3)
            shutil.rmtree(day.home(3))
            refused = await edgora("node", "import", "--home", day.home(3), tmp_path / "backup", "--votes", code=2)
            assert refused["error"]["field"] == "votes"
            await edgora("node", "import", "--home", day.home(3), tmp_path / "backup")
            await nodes.start("node 3")
            await day.votes_in(1, 0, 1, 2, 3)
            assert "it was restored from a backup" in day.log(3)

            # So does an old copy that nobody has declared, with the help of that node's vote.
            await nodes.kill(2)
            shutil.rmtree(day.home(2))
            (tmp_path / "copy").rename(day.home(2))
            await nodes.start("node 2")
            await day.votes_in(2, 0, 1, 2, 3)
            assert "which its log lacks" in day.log(2)
            await pay_for_a_task()

            # Two of four lose all but their keys.
            for node in (0, 1):
                await nodes.kill(node)
                for folder in ("consensus", "api"):
                    shutil.rmtree(day.home(node) / folder)
            await day.status(2, lambda told: told["waiting"] == "NO_QUORUM")
            assert "a restart takes 3" in (await day.restart(2, code=2))["error"]["detail"]
            await nodes.start("node 0", "node 1")
            for node in range(4):
                await day.status(node, lambda told: all(voter["connected"] for voter in told["voters"]))
            await day.status(0, lambda told: told["epoch"] == 2 and "consortium restart" in told["sentence"])
            first = await day.restart(0)
            assert [first["restarted"], (await day.restart(2, first["ticket"]))["restarted"]] == [False, False]
            assert f"after block {first['height']:,}" in first["lost"][0]
            await day.restart(3, first["ticket"])
            await until_served(
                f"{nodes.urls[1]}/v1/status", lambda told: told["epoch"] > 2 and told["waiting"] in VOTING
            )
            late = await day.restart(1, first["ticket"])
            assert (late["restarted"], late["lost"]) == (True, [])
            await pay_for_a_task()

        ledger = f"{nodes.urls[1]}/v1/accounts"
        told = await until_served(f"{ledger}/0x{day.wallet.address.hex()}", lambda told: told["reserved"] == "0")
        accounts = [await chain.account(wallet.address) for wallet in (day.wallet, witness)]
        assert (accounts[0].spent, accounts[0].balance) == (int(told["spent"]), int(told["balance"]))
        assert accounts[1].spent == sum(paid) > 0
        stakes = [(await chain.server(node)).stake for node in range(4)]
        assert stakes == [nodes.genesis.min_stake_gwei * 10**9] * 4
        earned = sum([(await chain.earned(node)).balance for node in range(4)])
        assert earned == sum(account.spent for account in accounts)
        assert await chain.balance(nodes.genesis.market_address) == sum(stakes) + 2 * DEPOSIT
        assert not any("evidence" in day.log(node) for node in range(4))
        await chain.close()
