"""A consortium outlives its founders: all four are replaced under traffic, and others can still enter (operating.md)."""

import asyncio
import shutil
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest
from typer.testing import CliRunner

from e2e.node_by_node import NODES, THIS, Consortium, founded
from edgora.adapters.chain.anvil_chain import find_anvil
from edgora.adapters.net.loopback import free_port
from edgora.cli import app
from edgora.client import AsyncClient, Wallet
from edgora.deploy.setup.founding import read_member
from edgora.lab.chaos.checks import check_new_task, find_evidence, find_forks
from support.platforms import web
from support.platforms.waiting import until_served

pytestmark = [pytest.mark.timeout(600), pytest.mark.skipif(find_anvil() is None, reason="no anvil binary is found")]

SCENARIO = {"market.batch_ms": 3_000, "consensus.checkpoint_every": 8, "consensus.timeout_ms": 4_000}


async def edgora(*arguments: object) -> None:
    done = await asyncio.to_thread(CliRunner().invoke, app, list(map(str, arguments)))
    assert done.exit_code == 0, done.output


class Succession:
    """The operators of the manual's "Another server"."""

    def __init__(self, consortium: Consortium) -> None:
        self.consortium, self.validators, self.epoch = consortium, list(NODES), 0

    def home(self, server: int) -> Path:
        return self.consortium.plans[server].home

    async def start_new_server(self) -> int:
        consortium, model = self.consortium, self.consortium.plans[1]
        server, listen, links = len(consortium.plans), f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}"
        home = model.genesis / f"node{server}"
        await edgora("keys", "new", "--home", home, "--url", f"http://{listen}", "--links", links)
        signer = f"0x{read_member(home / 'member.json').signer.hex()}"
        ether = {"jsonrpc": "2.0", "id": 1, "method": "anvil_setBalance", "params": [signer, hex(10**20)]}
        async with web.async_client() as http:
            await http.post(model.chain_rpc, json=ether)
        faucet = model.genesis / "deployer" / "deployer.key"  # for the last user, who comes after the founders
        plan = replace(model, home=home, index=server, listen=listen, link_bind=links, faucet_key=faucet)
        consortium.plans = [*consortium.plans, plan]
        consortium.urls.append(f"http://{listen}")
        await consortium.start({server: THIS}, join=consortium.urls[self.validators[-1]])
        for validator in self.validators:
            await until_served(f"{consortium.urls[validator]}/v1/servers", lambda told: len(told["items"]) > server)
        return server

    async def replace_oldest(self) -> None:
        new, old = await self.start_new_server(), self.validators.pop(0)
        for validator in self.validators:
            await edgora("consortium", "rotate", old, self.home(new) / "member.json", "--home", self.home(validator))
        self.validators.append(new)
        self.epoch += 1
        await self.until_all_vote()
        await self.consortium.stop(old)

    async def until_all_vote(self) -> None:
        for validator in self.validators:
            url = self.consortium.urls[validator]
            await until_served(f"{url}/v1/info", lambda told: told["epoch"] >= self.epoch)
            await until_served(f"{url}/readyz?voting=true")

    async def lose_ledger(self, server: int, *more: str, **options: str) -> None:
        await self.consortium.stop(server)
        for folder in ("consensus", "api"):
            shutil.rmtree(self.home(server) / folder)
        for name in more:
            (self.home(server) / name).unlink()
        await self.consortium.start({server: THIS}, **options)
        self.epoch += 1  # it may have lost votes, so it asks for a new epoch
        await self.until_all_vote()


async def spin(user: AsyncClient) -> bytes:
    """A stopping node waits only seconds for its users' tasks. On a slow host one may be lost, and `run` sends it again."""
    return (await user.run("spin", options={"rounds": 1_000})).output


async def send_tasks(user: AsyncClient, results: asyncio.Queue[bytes]) -> None:
    while True:
        results.put_nowait(await spin(user))
        await asyncio.sleep(1)  # sets the rate


@pytest.mark.needs("minutes to replace every validator in real time")
async def test_all_founders_are_replaced_and_a_validator_and_a_user_can_still_join(tmp_path: Path) -> None:
    async with founded(THIS, tmp_path / "run", SCENARIO) as consortium, AsyncClient(consortium.urls[:]) as user:
        await consortium.start(dict.fromkeys(NODES, THIS))
        await user.fund(10**16)
        right, results, operators = await spin(user), asyncio.Queue(), Succession(consortium)
        async with asyncio.TaskGroup() as beside:
            traffic = beside.create_task(send_tasks(user, results))
            for _ in range(len(NODES) + 1):  # the last one finds no founder running
                await operators.replace_oldest()
                assert {await results.get() for _ in range(results.qsize() + 1)} == {right}
            traffic.cancel()
        assert operators.validators == [5, 6, 7, 8]

        await operators.lose_ledger(6, "consensus.toml", join=consortium.urls[0])  # its home knows better than that URL
        await operators.lose_ledger(7, "validators.bin", "voted", "consensus.toml", join=consortium.urls[5])

        urls = {server: consortium.urls[server] for server in operators.validators}
        assert await check_new_task({8: urls[8]}, Wallet.generate()) == []
        assert list(await find_evidence(urls)) == []
        with ExitStack() as stack:
            stores = {server: stack.enter_context(consortium.nodes.open_store(server)) for server in range(9)}
            assert list(find_forks(stores)) == []
        assert web.get(f"{urls[8]}/v1/info").json()["epoch"] == operators.epoch
