"""`edgora up`: the platform as processes on this machine, from one folder that survives restarts.

anvil keeps the chain's state in the folder, and each node its log. Redis is started where it is installed; it keeps
nothing. Without Redis there are no allocators: every round then takes the plan of the nodes' own greedy algorithm.
"""

import asyncio
import shutil
import socket
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import NamedTuple

import httpx2
import msgspec
from rich.console import Console

from edgora.adapters.anvil_chain import start_anvil
from edgora.adapters.child_group import ChildGroup, Program, own_group
from edgora.adapters.loopback import free_port, is_free, listener
from edgora.adapters.rpc_chain import RpcChain
from edgora.board.settings import CLIENT_HEADER, board_origins
from edgora.deploy import chain as chains
from edgora.deploy.folder_lock import FolderLock
from edgora.deploy.phones import choose_address, invite, kept_certificate, own_addresses, phones_url
from edgora.deploy.run_folder import Endpoint, Setup, lay_out, read_setup, stays
from edgora.deploy.scenario import Scenario, load
from edgora.deploy.supervise import (
    Child,
    NodePlan,
    allocator_children,
    keep_running,
    node_children,
    run_until_one_ends,
    until_signal,
)
from edgora.deploy.web import listening
from edgora.wire.errors import Unavailable
from edgora.wire.ledger import quorum

__all__ = ["Services", "lay_out_local", "node_plans", "prepare_chain", "run_platform", "start_redis", "start_services"]

_LOOK_S = 0.25
"""Time between two looks whether the chain or Redis has ended, and whether the nodes are up."""
_REDIS_S = 60.0
"""How long Redis may take to come up on a busy machine."""


def start_redis(stack: ExitStack) -> str | None:
    """Redis on a free port for the life of the stack; None where it is not installed."""
    if shutil.which("redis-server") is None:
        return None
    running = _redis(free_port(), own_group())
    stack.callback(running.stop)
    return running.url


def _redis(port: int, group: ChildGroup) -> Program:
    """Returns when it answers."""
    options = f"--bind 127.0.0.1 --port {port} --appendonly no --protected-mode yes --save"
    process = subprocess.Popen(
        ["redis-server", *options.split(), ""], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, **group.options
    )
    running = Program(process, f"redis://127.0.0.1:{port}/0")
    end = time.monotonic() + _REDIS_S
    while running.status() is None and time.monotonic() < end:
        try:
            socket.create_connection(("127.0.0.1", port), 0.2).close()
        except OSError:
            time.sleep(0.02)
        else:
            return running
    running.stop()
    raise Unavailable(f"redis-server did not come up on 127.0.0.1:{port}")


_Part = Callable[[], Sequence[Child]]
"""Processes that start and end together, made anew for each start."""


def _alone(child: Child) -> _Part:
    """A part of one process."""
    return lambda: [child]


class _Backing:
    """A program that the platform needs beside it. It is started at once, and by `run` whenever it has ended."""

    def __init__(self, name: str, start: Callable[[], Program], stack: ExitStack) -> None:
        self._name, self._start = name, start
        self.running = start()
        stack.callback(self._stop)

    async def run(self) -> tuple[str, int]:
        """Until it ends. Returns its name and status."""
        if self.running.status() is not None:
            await asyncio.to_thread(self._again)
        while (status := self.running.status()) is None:  # noqa: ASYNC110 - it was started outside the event loop
            await asyncio.sleep(_LOOK_S)
        return self._name, status

    def _again(self) -> None:
        self.running = self._start()

    def _stop(self) -> None:
        self.running.stop()


async def prepare_chain(url: str, setup: Setup, folder: Path) -> None:
    """Give everybody ether for gas, deploy the contract and write deployment.json. Does nothing the second time."""
    remote = RpcChain(url, setup.genesis.market_address)
    try:
        await chains.fund(remote, chains.accounts(setup.genesis))
        await chains.deploy_once(remote, setup.deployer, setup.genesis, folder)
    finally:
        await remote.close()


def node_plans(
    setup: Setup, folder: Path, links: Sequence[int], rpc: str, redis_url: str, origins: Sequence[str] = ()
) -> list[NodePlan]:
    """How to run each node on this machine. links: a port for each.

    Only node 0 gives deposits away: two processes that send from one account of the chain would use the same nonces.
    """
    hosts = [f"127.0.0.1:{port}" for port in links]
    readers = {"EDGORA_CORS_ORIGINS": msgspec.json.encode(origins).decode(), "EDGORA_CLIENT_HEADER": CLIENT_HEADER}
    return [
        NodePlan(
            home=folder / f"node{i}",
            genesis=folder,
            index=i,
            links=hosts,
            link_bind=hosts[i],
            listen=endpoint.public_url.removeprefix("http://"),
            chain_rpc=rpc,
            redis_url=redis_url,
            faucet_key=folder / "deployer" / "deployer.key" if i == 0 else None,
            environment={**setup.scenario.server(i).environment(), **readers},
            faults=setup.scenario.faults.allowed,
        )
        for i, endpoint in enumerate(setup.endpoints)
    ]


def lay_out_local(scenario: Scenario, folder: Path) -> Setup:
    """The setup in a folder, drawn if there is none, for nodes on this machine.

    Ports are chosen once: URLs are part of the certified key documents. Raises Refused if something else has one.
    """
    count, first = scenario.consortium.nodes, scenario.ports.api
    if not first and (folder / "genesis.bin").exists():
        endpoints = list(read_setup(folder).endpoints)
    else:
        ports = [first + i * scenario.ports.api_step if first else free_port() for i in range(count)]
        endpoints = [Endpoint(url, url) for url in (f"http://127.0.0.1:{port}" for port in ports)]
    for endpoint in endpoints:
        fix = "stop it, or add `--set ports.api=0` for free ports, and another --folder if this one has run before"
        listening(int(endpoint.public_url.rpartition(":")[2]), "ports.api", fix).close()
    return lay_out(scenario, endpoints, folder, time.time_ns() // 1_000_000)


class Services(NamedTuple):
    """The chain of a platform whose nodes are processes, and what is to run beside it."""

    chain_url: str
    allocator_url: str | None
    """None without Redis: then there are no allocators."""
    parts: Mapping[str, _Part]
    backing: Mapping[str, _Backing]

    @property
    def children(self) -> list[Child]:
        return [child for part in self.parts.values() for child in part()]


def start_services(
    setup: Setup,
    folder: Path,
    stack: ExitStack,
    *,
    chain_port: int,
    origins: Sequence[str] = (),
    jobs: bool = False,
    group: ChildGroup | None = None,
    rewire: Callable[[NodePlan], NodePlan] | None = None,
    allocators: bool = True,
) -> Services:
    """Start anvil, unless the scenario names a chain by URL, and Redis where it is installed, until the stack is closed.

    Nodes and allocators are to be started. Without allocators there is no Redis either.

    origins: of web pages that may read the nodes. jobs: whether the first allocator takes `edgora jobs`. group: what the
    processes end with; None for this process. rewire: changes how a node is to be run, before it starts.
    """
    group = group or own_group()
    anvil = partial(
        start_anvil,
        port=chain_port,
        block_time_s=2,
        state=folder / "anvil.json",
        arguments=("--chain-id", str(setup.genesis.chain_id)),
        group=group,
    )
    chain_url = _chain_by_url(setup.scenario)
    backing = {} if chain_url else {"the chain": _Backing("anvil", anvil, stack)}
    if allocators and shutil.which("redis-server") is not None:
        backing["Redis"] = _Backing("redis-server", partial(_redis, free_port(), group), stack)
    chain_url = chain_url or backing["the chain"].running.url
    redis_url = backing["Redis"].running.url if "Redis" in backing else ""
    asyncio.run(prepare_chain(chain_url, setup, folder))
    first = setup.scenario.ports.links
    links = [first + i if first else free_port() for i in range(len(setup.nodes))]
    plans = node_plans(setup, folder, links, chain_url, redis_url, origins)
    if rewire is not None:
        plans = list(map(rewire, plans))
    parts: dict[str, _Part] = {f"node {p.index}": partial(node_children, p) for p in plans}
    if not redis_url:
        return Services(chain_url, None, parts, backing)
    ports = [free_port() for _ in setup.nodes]
    for i, child in enumerate(
        allocator_children(setup.scenario, redis_url, ports, jobs=folder / "jobs" if jobs else None)
    ):
        parts[f"allocator {i}"] = _alone(child)
    return Services(chain_url, f"http://127.0.0.1:{ports[0]}", parts, backing)


def run_platform(
    folder: Path,
    scenario_file: Path | None,
    settings: Sequence[str],
    progress: Console,
    ready: Callable[[Mapping[str, object]], None] | None = None,
    lan: str | None = None,
) -> int:
    """Run until Ctrl-C, and return 0; or until a process does not stay up, and return its status.

    ready: hears where everything is; None: lines on `progress` say it.
    lan: address at which phones may use it, "" for the likely one; None: they may not.
    """

    def say(line: str) -> None:
        progress.print(line, highlight=False, soft_wrap=True)

    def tell(line: str) -> None:
        say(f"edgora: {line}")

    scenario = load(scenario_file, settings)
    own = own_addresses()
    address = "" if lan is None else choose_address(lan, own)
    with ExitStack() as stack:
        lock = FolderLock(folder, tell)
        stack.callback(lock.close)
        setup = lay_out_local(scenario, folder)
        if kept := stays(setup, scenario):
            tell(f"{folder} goes on with the scenario that it was made from: {kept}")
        ports = setup.scenario.ports
        nodes = [endpoint.public_url for endpoint in setup.endpoints]
        board = _port(ports.board, "the board", tell)
        origins = board_origins("127.0.0.1", board)
        phones = phones_url(address, board) if address else ""
        if address:
            listening(board, "ports.board", "stop it, or give another address or port", address).close()
        chain_port = 0 if _chain_by_url(setup.scenario) else _port(ports.chain or 8545, "the chain", tell)
        services = start_services(
            setup, folder, stack, chain_port=chain_port, origins=origins, jobs=True, group=lock.group
        )
        page = ["--scenario", setup.scenario.name, *(f"--node={url}" for url in nodes)]
        here = [*page, "--listen", f"127.0.0.1:{board}", "--phones", phones]
        parts = {**services.parts, "the board": _alone(Child("board", "edgora.board.app", here))}
        if address:
            there = [*page, "--listen", f"{address}:{board}", "--certificate", str(kept_certificate(folder, address))]
            parts["the page for phones"] = _alone(Child("phones", "edgora.board.app", there))
        tell(f"starting {len(nodes)} nodes")
        where = {
            "nodes": nodes,
            "allocator": services.allocator_url,
            "board": origins[0],
            "phones": phones or None,
            "chain": services.chain_url,
            "folder": str(folder),
        }

        def announce() -> None:
            if ready is not None:
                ready(where)
                return
            for i, url in enumerate(nodes):
                say(f"node {i}: {url}  (API: {url}/openapi.json)")
            say(f"allocator: {where['allocator'] or 'none, because redis-server is not installed'}")
            say(f"board: {where['board']}")
            say(f"chain: {where['chain']}; keys and ledgers in {folder}; Ctrl-C stops everything")
            if phones:
                invite(phones, own, progress)

        async def run() -> int | None:
            kept = [keep_running(name, backing.run, tell) for name, backing in services.backing.items()]
            for name, part in parts.items():
                kept.append(keep_running(name, partial(_run_part, part, lock.group), tell))
            telling = asyncio.create_task(_once_up(nodes, announce))
            try:
                return await until_signal(kept)
            finally:
                telling.cancel()

        return asyncio.run(run()) or 0


async def _once_up(nodes: Sequence[str], announce: Callable[[], None]) -> None:
    """Announce when enough nodes vote to order something: whoever reads it may submit at once."""
    async with httpx2.AsyncClient(timeout=5, trust_env=False) as http:

        async def votes(url: str) -> bool:
            try:
                return (await http.get(f"{url}/readyz")).is_success
            except httpx2.HTTPError:
                return False

        while sum(await asyncio.gather(*map(votes, nodes))) < quorum(len(nodes)):  # noqa: ASYNC110 - other processes
            await asyncio.sleep(_LOOK_S)
    announce()


def _chain_by_url(scenario: Scenario) -> str:
    """URL of a chain that runs already; empty: one is to be started."""
    return scenario.chain.rpc_url if scenario.chain.kind == "rpc" else ""


async def _run_part(part: _Part, group: ChildGroup) -> tuple[str, int]:
    return await run_until_one_ends(part(), group)


def _port(wanted: int, whose: str, tell: Callable[[str], None]) -> int:
    """This port, or a free one if somebody has it."""
    if wanted and is_free(wanted):
        return wanted
    port = free_port()
    if wanted:
        tell(f"127.0.0.1:{wanted} is taken by {listener(wanted)}; {whose} gets port {port}")
    return port
