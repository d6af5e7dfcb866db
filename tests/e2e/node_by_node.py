"""A consortium whose nodes are stopped and started one at a time, each from an installation of its own, under load."""

import asyncio
import json
import math
import os
import sys
from asyncio.subprocess import Process
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import ExitStack, asynccontextmanager, suppress
from pathlib import Path
from typing import NamedTuple

import psutil

from e2e.local_platform import EDGORA
from e2e.stack import run
from edgora.adapters.chain.anvil_chain import start_anvil
from edgora.adapters.child_group import default_group
from edgora.adapters.net.loopback import free_port
from edgora.deploy.launch.nodes import NodeProcesses
from edgora.deploy.launch.processes import Services, launch_configs
from edgora.deploy.launch.supervise import LaunchConfig
from edgora.deploy.reports.ledger_events import of_kind, read_events
from edgora.deploy.setup.run_folder import read_setup
from edgora.lab.chaos.checks import check_ledgers, until_caught_up
from edgora.ue.fleet import run_fleet
from edgora.ue.plan import Fleet, Refunds, draw_arrivals, with_duration
from edgora.ue.records import FleetRun, TaskRecord
from edgora.wire.market.events import Verdict
from support.platforms.waiting import until_served

NODES = range(4)


class Installation(NamedTuple):
    """The command `edgora`, and the environment that it runs in."""

    command: Sequence[str]
    env: Mapping[str, str]

    def run(self, *arguments: str, **env: str) -> bytes:
        return run(*self.command, *arguments, env={**self.env, **env}).stdout


THIS = Installation(EDGORA, os.environ)
EARLIER_WASMTIME = "50.0.1"
"""The version of 0.10.0, which this release still allows."""


def with_earlier_wasmtime(folder: Path) -> Installation:
    """This release, before its operator moves the engine."""
    uv = (sys.executable, "-m", "uv", "pip", "install", "--python", sys.executable)
    run(*uv, "--no-deps", "--target", str(folder), f"wasmtime=={EARLIER_WASMTIME}")
    path = os.pathsep.join(filter(None, (str(folder), os.environ.get("PYTHONPATH"))))
    return Installation(THIS.command, {**os.environ, "PYTHONPATH": path})


class Load:
    """Users who send tasks until it is enough."""

    def __init__(self, nodes: NodeProcesses) -> None:
        fleet = with_duration(Fleet(ues=2, kernels={"sobel": 1}, patience_ms=1_800_000), per_minute=20, minutes=600)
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

    async def goes_on(self, *, paid: bool = False) -> None:
        """Return once a task has a right result, or is even paid, that was not sent when this was called."""
        known = set(self._records)
        while not any(r.state == "SETTLED" if paid else r.verified for n, r in self._records.items() if n not in known):
            self._changed.clear()
            await self._changed.wait()
            if self._run.done():
                self._run.result()

    async def end(self) -> FleetRun:
        self._enough.set()
        return await self._run


class Consortium:
    def __init__(self, nodes: NodeProcesses, plans: Sequence[LaunchConfig]) -> None:
        self.nodes, self.plans = nodes, plans
        self.urls = list(nodes.urls.values())
        self._running: dict[int, Process] = {}

    async def start(self, installations: Mapping[int, Installation], ready: str = "readyz", **more: str) -> None:
        """Run these nodes, and return once they serve the path `ready`."""
        for number, installation in installations.items():
            plan = self.plans[number]
            options = {
                "index": plan.index,
                "folder": plan.genesis,
                "home": plan.home,
                "links": ",".join(plan.links),
                "link-bind": plan.link_bind,
                "listen": plan.listen,
                "rpc": plan.chain_rpc,
                **({} if plan.faucet_key is None else {"faucet-key": plan.faucet_key}),
                **more,
            }
            command = [*installation.command, "node", "run", *(f"--{name}={value}" for name, value in options.items())]
            with (plan.home / "log").open("ab") as log:
                where = {"env": installation.env, "stdout": log, "stderr": log, **default_group().popen_options}
                self._running[number] = await asyncio.create_subprocess_exec(*command, **where)
        for number in installations:
            await until_served(f"{self.urls[number]}/{ready}")

    async def stop(self, number: int) -> None:
        if (node := self._running.pop(number, None)) is not None:
            if node.returncode is None:
                node.terminate()
            await node.wait()

    async def kill(self, *numbers: int) -> None:
        """End these nodes at the same moment, as a power cut would."""
        nodes = [self._running.pop(number) for number in numbers]
        parents = [psutil.Process(node.pid) for node in nodes]
        for process in [each for parent in parents for each in (parent, *parent.children(recursive=True))]:
            with suppress(psutil.NoSuchProcess):
                process.kill()
        await asyncio.gather(*(node.wait() for node in nodes))

    async def check(self, fleet: FleetRun) -> Sequence[Verdict]:
        """Nothing is lost, the money adds up, and there were audits, which nobody lost. Return their verdicts."""
        assert await until_caught_up(self.nodes, math.inf) == []
        assert (await check_ledgers(self.nodes, fleet)).losses == []
        with ExitStack() as stack:
            events = read_events(*(stack.enter_context(self.nodes.open_store(number)) for number in NODES))
        verdicts = [verdict for _, verdict in of_kind(events, Verdict)]
        assert verdicts
        assert [verdict for verdict in verdicts if verdict.against] == []
        return verdicts


@asynccontextmanager
async def founded(by: Installation, folder: Path, scenario: Mapping[str, object]) -> AsyncIterator[Consortium]:
    """A genesis document, a chain and a contract. No node runs yet."""
    urls = [f"http://127.0.0.1:{free_port()}" for _ in NODES]
    options = [word for name, value in scenario.items() for word in ("--set", f"{name}={json.dumps(value)}")]
    options += [word for url in urls for word in ("--network-url", url, "--public-url", url)]
    by.run("genesis", "--folder", str(folder), *options)
    setup = read_setup(folder)
    with start_anvil(block_time_s=2) as chain:
        by.run("deploy", "--folder", str(folder), "--rpc", chain.url)
        plans = launch_configs(setup, folder, [free_port() for _ in NODES], chain.url, "")
        consortium = Consortium(NodeProcesses(setup, folder, Services(chain.url, None, {}, {}), {}), plans)
        try:
            yield consortium
        finally:
            await consortium.nodes.stop()
            await asyncio.gather(*map(consortium.stop, range(len(consortium.plans))))
