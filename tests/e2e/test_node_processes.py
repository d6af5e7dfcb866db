"""Four nodes as processes: benchmarks measure them, then one loses its disk and is replaced while the others work.
Another comes back from a backup that was made while it ran.

One platform for all tests: it takes longer to start than to measure. The last test leaves it with three of its four nodes.
"""

import asyncio
import json
import shutil
import tomllib
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
from rich.console import Console
from typer.testing import CliRunner

from e2e.local_platform import EDGORA
from edgora.adapters.chain.anvil_chain import find_anvil
from edgora.adapters.net.loopback import free_port
from edgora.cli import app
from edgora.client import AsyncClient
from edgora.client.kernels import order_for_kernel
from edgora.deploy.launch.nodes import NodeProcesses, node_processes
from edgora.deploy.scenario import load
from edgora.deploy.setup.founding import read_member
from edgora.lab.benchmarks.transactions import NO_RATE_LIMITS
from edgora.lab.experiments.node_costs import read_costs
from support.platforms import web
from support.platforms.waiting import until_served

pytestmark = [
    pytest.mark.timeout(300),
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(find_anvil() is None, reason="no anvil binary is found"),
]
LOST, NEW = 2, 4


@pytest.fixture(scope="module")
def run(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The platform's folder."""
    return tmp_path_factory.mktemp("nodes") / "run"


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def nodes(run: Path) -> AsyncIterator[NodeProcesses]:
    scenario = load(None, ["name=bench", "consensus.checkpoint_every=8", "market.batch_ms=2000"])
    async with node_processes(scenario, Console(quiet=True), NO_RATE_LIMITS, folder=run, allocators=False) as running:
        yield running


# ---- benchmarks give sane figures. None is compared with a speed ---------------------------------------------------------------


@pytest.fixture
def bench(nodes: NodeProcesses, monkeypatch: pytest.MonkeyPatch) -> Callable[[str], Any]:
    """bench(name) is what `edgora bench NAME --quick` says of the platform that runs already."""

    @asynccontextmanager
    async def running(*_: object, **__: object) -> AsyncIterator[NodeProcesses]:
        yield nodes

    monkeypatch.setattr("edgora.lab.benchmarks.ledger.node_processes", running)
    monkeypatch.setattr("edgora.lab.benchmarks.load.node_processes", running)

    def quick(name: str) -> Any:
        done = CliRunner().invoke(app, ["bench", name, "--quick", "--json"])
        assert done.exit_code == 0, done.output
        return json.loads(done.stdout)

    return quick


async def test_transactions_are_measured_one_by_one_and_many_at_a_time(bench: Callable[[str], Any]) -> None:
    one, many = (await asyncio.to_thread(bench, "ledger"))["rates"]
    assert one["connections"] == 40
    for rates in (one, many):
        assert rates["per_s"] > 0
        assert 0 < rates["half_p50_ms"] <= rates["half_p99_ms"]
        assert all(rates["cpu_ms"][part] > 0 for part in ("consensus", "api", "generator"))
        assert rates["checks"] > 4  # each of four nodes checks the signature


async def test_tasks_are_measured_from_the_picture_to_the_result(bench: Callable[[str], Any]) -> None:
    spine = await asyncio.to_thread(bench, "spine")
    assert (spine["clients"], spine["failed"]) == (2, 0)
    assert spine["delivered"] >= 2
    assert 0 < spine["p50_ms"] <= spine["p99_ms"]
    assert all(spine["cpu_ms"][part] > 0 for part in ("consensus", "api", "client"))
    assert spine["checks"] > 4


async def test_the_metrics_of_each_node_add_up_to_what_the_system_says(nodes: NodeProcesses) -> None:
    urls = list(nodes.urls.values())
    async with AsyncClient(urls) as ue:
        await ue.fund(10**15)
        await ue.compute(order_for_kernel("hashpuzzle", b"", {}))
    before_ms = nodes.cpu_ms()
    readings = []
    for url in urls:
        while (costs := (await read_costs([url]))[0]) is None:  # a busy machine may miss the two seconds
            continue
        readings.append(costs.values)
    after_ms = nodes.cpu_ms()
    for labels, kinds in ((["consensus"], ["consensus"]), (["api", "workers"], ["api", "sandbox"])):
        told_ms = 1000 * sum(values["cpu_s", label] for values in readings for label in labels)
        # A millisecond is for the rounding of floats.
        assert sum(before_ms[kind] for kind in kinds) - 1 <= told_ms <= sum(after_ms[kind] for kind in kinds) + 1
    for values in readings:
        assert ("cpu_s", "launcher") not in values
        assert min(values["memory_bytes", "api"], values["memory_bytes", "consensus"]) > 2**20
        assert min(values["sent_bytes", "consensus"], values["received_bytes", "consensus"]) > 65 * 3  # signatures


# ---- a server whose disk is gone -----------------------------------------------------------------------------------------------


async def edgora(*arguments: object) -> None:
    done = await asyncio.to_thread(CliRunner().invoke, app, list(map(str, arguments)))
    assert done.exit_code == 0, done.output


async def test_a_lost_server_is_replaced(nodes: NodeProcesses, run: Path, tmp_path: Path) -> None:
    home, work = tmp_path / "new", order_for_kernel("hashpuzzle", b"", {})
    url, links = f"http://127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}"
    async with AsyncClient(list(nodes.urls.values())) as ue:
        await ue.fund(10**15)
        assert (await ue.compute(work)).output
        others = ",".join(tomllib.loads((run / "node0" / "consensus.toml").read_text())["endpoints"])
        await nodes.kill(LOST)
        shutil.rmtree(run / f"node{LOST}")

        await edgora("keys", "new", "--home", home, "--url", url, "--links", links)
        signer = read_member(home / "member.json").signer
        async with web.async_client() as http:
            ether = {
                "jsonrpc": "2.0",
                "id": 1,
                "method": "anvil_setBalance",
                "params": [f"0x{signer.hex()}", hex(10**20)],
            }
            await http.post(nodes.chain_url, json=ether)
        providers = f"{nodes.urls[0]},{nodes.chain_url}"  # the first speaks no JSON-RPC
        where = ["--folder", run, "--home", home, "--rpc", providers, "--listen", url.removeprefix("http://")]
        new = await asyncio.create_subprocess_exec(
            *EDGORA, "node", "run", "--index", str(NEW), "--links", others, "--link-bind", links, *map(str, where)
        )
        try:
            await until_served(f"{nodes.urls[0]}/v1/servers", lambda told: len(told["items"]) > NEW)
            for server in (0, 1, 3):
                await edgora("consortium", "rotate", LOST, home / "member.json", "--home", run / f"node{server}")
            await until_served(f"{url}/v1/info", lambda told: told["epoch"] == 1)
            await edgora("node", "export", "--home", run / "node3", tmp_path / "backup")  # while it runs
            await nodes.kill(3)  # now nothing is ordered without the new one's vote
            assert (await ue.compute(work)).output

            shutil.rmtree(run / "node3")
            await edgora("node", "import", "--home", run / "node3", tmp_path / "backup")
            await nodes.start("node 3")
            height = (await until_served(f"{url}/v1/status"))["follower_height"]
            await until_served(f"{nodes.urls[3]}/v1/status", lambda told: told["follower_height"] >= height)
        finally:
            new.terminate()
            await new.wait()
