"""The servers of a consortium come from release 398c6e2 to this one, one after the other, and tasks go on (operating.md).

The earlier release is made from the repository's history, with the libraries that it was released with.
"""

import asyncio
import io
import json
import math
import os
import subprocess
import sys
import tarfile
from asyncio.subprocess import Process
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path

import httpx2
import pytest

from e2e.local_platform import EDGORA
from e2e.stack import ROOT, run
from edgora.adapters.chain.anvil_chain import find_anvil, start_anvil
from edgora.adapters.child_group import default_group
from edgora.adapters.net.loopback import free_port
from edgora.deploy.benchmarks.nodes import NodeProcesses
from edgora.deploy.chaos.checks import check_ledgers, until_caught_up
from edgora.deploy.launch.processes import Services, launch_configs
from edgora.deploy.launch.supervise import LaunchConfig
from edgora.deploy.reports.ledger_events import of_kind, read_events
from edgora.deploy.setup.run_folder import read_setup
from edgora.ue.fleet import run_fleet
from edgora.ue.plan import Fleet, Refunds, draw_arrivals, with_duration
from edgora.ue.records import FleetRun, TaskRecord
from edgora.wire.market.events import Verdict
from edgora.wire.versions import NEWEST_VERSION

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(3_600),
    pytest.mark.skipif(find_anvil() is None, reason="no anvil binary is found"),
]

EARLIER = "398c6e2"
NODES = range(4)
SCENARIO = {
    "market.batch_ms": 3_000,
    "market.margin_ms": 20_000,
    "market.audit_bps": 10_000,  # each release computes again what the other one did
    "consensus.checkpoint_every": 8,  # and gets snapshots from it, because the blocks are gone
    "consensus.block_gap_ms": 250,  # nine processes share a busy machine with other tests
    "consensus.timeout_ms": 4_000,
    "servers": [{"speed": 2_000_000, "x_m": 100 * number} for number in NODES],
}

Release = Sequence[str]
"""The command `edgora` of a release."""


@pytest.fixture(scope="module")
def earlier(tmp_path_factory: pytest.TempPathFactory) -> Release:
    commit = ["git", "-C", str(ROOT), "cat-file", "-e", f"{EARLIER}^{{commit}}"]
    if subprocess.run(commit, capture_output=True, check=False).returncode:
        pytest.skip(f"this checkout has no history back to release {EARLIER}")
    folder = tmp_path_factory.mktemp("earlier")
    tree, env = folder / "tree", folder / "env"
    with tarfile.open(fileobj=io.BytesIO(run("git", "-C", str(ROOT), "archive", EARLIER).stdout)) as archive:
        archive.extractall(tree, filter="data")
    uv, pins = (sys.executable, "-m", "uv"), ("--constraints", str(tree / "constraints.txt"))
    run(*uv, "venv", "--quiet", "--python", sys.executable, str(env))
    run(*uv, "pip", "install", "--python", str(env), *pins, f"edgora[node,chain] @ {tree.as_uri()}")
    return [str(env / "bin" / "edgora")]


def environment(release: Release) -> dict[str, str]:
    """Ours, but for the earlier release without the variables that would show it the code of this one."""
    return {name: value for name, value in os.environ.items() if release is EDGORA or not name.startswith("PYTHON")}


async def start(release: Release, plan: LaunchConfig) -> Process:
    """Run a node. The command is the same in both releases."""
    options = {
        "index": plan.index,
        "folder": plan.genesis,
        "home": plan.home,
        "links": ",".join(plan.links),
        "link-bind": plan.link_bind,
        "listen": plan.listen,
        "rpc": plan.chain_rpc,
        **({} if plan.faucet_key is None else {"faucet-key": plan.faucet_key}),
    }
    command = [*release, "node", "run", *(f"--{name}={value}" for name, value in options.items())]
    with (plan.home / "log").open("ab") as log:
        where = {"env": environment(release), "stdout": log, "stderr": log}
        return await asyncio.create_subprocess_exec(*command, **where, **default_group().popen_options)


async def stop(node: Process) -> None:
    if node.returncode is None:
        node.terminate()
    await node.wait()


async def until(url: str, holds: Callable[[httpx2.Response], bool]) -> None:
    """Return once the answer is as wanted; pytest ends what would never be."""
    async with httpx2.AsyncClient(timeout=60, trust_env=False) as http:
        while True:
            with suppress(httpx2.HTTPError):
                if holds(await http.get(url)):
                    return
            await asyncio.sleep(0.2)


async def approve(plan: LaunchConfig) -> tuple[int, str]:
    """`edgora consortium upgrade` for a node: its status, and what it says."""
    command = [*EDGORA, "consortium", "upgrade", "--home", str(plan.home), "--json"]
    process = await asyncio.create_subprocess_exec(*command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    said, _ = await process.communicate()
    return process.returncode or 0, said.decode()


class Load:
    """Users who send tasks until it is enough."""

    def __init__(self, nodes: NodeProcesses) -> None:
        fleet = with_duration(Fleet(ues=2, kernels={"sobel": 1}), per_minute=20, minutes=600)
        arrivals = draw_arrivals(fleet, Refunds(cancelled=0, expired=0), 7)
        self._records: dict[int, TaskRecord] = {}
        self._enough, self._changed = asyncio.Event(), asyncio.Event()
        self._run = asyncio.create_task(
            run_fleet(fleet, arrivals, 7, nodes.urls, nodes.positions_m, on_change=self._note, enough=self._enough)
        )
        self._run.add_done_callback(lambda _: self._changed.set())

    def _note(self, record: TaskRecord) -> None:
        self._records[record.number] = record
        self._changed.set()

    async def goes_on(self) -> None:
        """Return once a task is paid that was not even sent when this was called."""
        known = set(self._records)
        while not any(record.state == "SETTLED" for n, record in self._records.items() if n not in known):
            self._changed.clear()
            await self._changed.wait()
            if self._run.done():
                self._run.result()

    async def end(self) -> FleetRun:
        self._enough.set()
        return await self._run


async def test_servers_are_upgraded_one_after_the_other_while_tasks_go_on(earlier: Release, tmp_path: Path) -> None:
    folder, urls = tmp_path / "run", [f"http://127.0.0.1:{free_port()}" for _ in NODES]
    options = [word for name, value in SCENARIO.items() for word in ("--set", f"{name}={json.dumps(value)}")]
    options += [word for url in urls for word in ("--network-url", url, "--public-url", url)]
    run(*earlier, "genesis", "--folder", str(folder), *options, env=environment(earlier))
    setup, running = read_setup(folder), dict[int, Process]()
    with start_anvil(block_time_s=2) as chain:
        run(*earlier, "deploy", "--folder", str(folder), "--rpc", chain.url, env=environment(earlier))
        plans = launch_configs(setup, folder, [free_port() for _ in NODES], chain.url, "")
        nodes = NodeProcesses(setup, folder, Services(chain.url, None, {}, {}), {})
        try:
            for plan in plans:
                running[plan.index] = await start(earlier, plan)
            for url in urls:
                await until(f"{url}/readyz", lambda answer: answer.is_success)
            load = Load(nodes)
            await load.goes_on()
            for plan, url in zip(plans, urls, strict=True):
                await stop(running[plan.index])
                await load.goes_on()
                running[plan.index] = await start(EDGORA, plan)
                await until(f"{url}/readyz", lambda answer: answer.is_success)
                await load.goes_on()
                if plan.index == 0:
                    status, said = await approve(plan)
                    assert (status, "install this release on every node first" in said) == (2, True), said

            for plan in plans:
                status, said = await approve(plan)
                assert status == 0, said
            for url in urls:
                await until(f"{url}/v1/info", lambda answer: answer.json()["rules"]["version"] == NEWEST_VERSION)
            await load.goes_on()
            fleet = await load.end()
            assert await until_caught_up(nodes, math.inf) == []
            assert (await check_ledgers(nodes, fleet)).losses == []
            with ExitStack() as stack:
                events = read_events(*(stack.enter_context(nodes.open_store(number)) for number in NODES))
            verdicts = [verdict for _, verdict in of_kind(events, Verdict)]
            assert verdicts
            assert [verdict for verdict in verdicts if verdict.against] == []
        finally:
            await nodes.stop()
            for process in running.values():
                await stop(process)
