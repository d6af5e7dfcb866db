"""`edgora up`: runs the platform as processes on this machine, with its state in one folder that survives restarts.

The chain keeps its state in the folder, and each node keeps its log there. The bus between nodes and allocators
keeps nothing on disk. It is Redis if that is installed, and else the embedded bus.
"""

import asyncio
import dataclasses
import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import AsyncExitStack, ExitStack, suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

import httpx2
import msgspec
from rich.console import Console

from edgora.adapters.bus import socket_bus
from edgora.adapters.chain.anvil_chain import find_anvil, install_anvil, start_anvil
from edgora.adapters.chain.ganache_chain import ensure_ganache, start_ganache
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.adapters.child_group import ChildGroup, ServiceProcess, default_group
from edgora.adapters.net.loopback import describe_listener, free_port, is_port_free
from edgora.adapters.net.web_server import bind_socket
from edgora.board.settings import CLIENT_HEADER, board_origins
from edgora.client.models.cards import ready_models
from edgora.compute.runtimes.children.system import forbid_core_dumps
from edgora.deploy.launch.allocator_port import describe_allocator, listen_for_allocator
from edgora.deploy.launch.folder_lock import FolderLock
from edgora.deploy.launch.fork_server import ForkServer, start_fork_server
from edgora.deploy.launch.log_files import LogFiles
from edgora.deploy.launch.passage import await_passage
from edgora.deploy.launch.phones import (
    choose_address,
    ensure_certificate,
    interface_addresses,
    phones_url,
    print_invitation,
)
from edgora.deploy.launch.play_gateway import describe_gateway, play_gateway
from edgora.deploy.launch.scenario_votes import voting_for_edits
from edgora.deploy.launch.supervise import (
    Child,
    LaunchConfig,
    allocator_children,
    keep_running,
    node_children,
    run_until_one_ends,
    until_signal,
)
from edgora.deploy.scenario import Scenario, load
from edgora.deploy.setup import chain as chains
from edgora.deploy.setup.edits import compare, with_settings
from edgora.deploy.setup.environments import await_environments, science_offered
from edgora.deploy.setup.faucets import write_faucet_keys
from edgora.deploy.setup.own_models import await_generating, install_for_scenario, scenario_folder
from edgora.deploy.setup.run_folder import (
    Setup,
    ensure_setup,
    loopback_endpoints,
    read_scenario,
    read_setup,
    write_scenario,
)
from edgora.deploy.setup.runtimes import runtimes_offered
from edgora.outbound.clients import async_http_client
from edgora.web.own_hosts import ORIGINS_VARIABLE, stated_origins
from edgora.wire.errors import Refused, Unavailable
from edgora.wire.ledger.blocks import quorum
from edgora.wire.urls import shown_url
from edgora.wire.versions import WORKING_VERSION

_LAST_NODES_S = 30.0
_POLL_S = 0.1
"""The interval for polling whether the chain or the bus has exited, and whether the nodes are ready."""
_ANVIL_PORT = 8545
"""The usual port of a local chain. It is tried first if the scenario names none."""
_ANVIL_START_S = 180.0
"""How long anvil may take to come up. The state of an earlier release may have a gigabyte of empty blocks to drop."""
_BUS_START_S = 60.0
"""How long the bus may take to come up on a busy machine."""


def find_redis() -> str | None:
    """Return the installed redis-server, unless it is older than 6.2, which has brought XAUTOCLAIM."""
    if (program := shutil.which("redis-server")) is None:
        return None
    try:
        told = subprocess.run([program, "--version"], capture_output=True, timeout=60, check=False).stdout
    except OSError, subprocess.TimeoutExpired:
        return None
    version = re.search(rb"\bv=(\d+)\.(\d+)", told)
    return None if version and (int(version[1]), int(version[2])) < (6, 2) else program


def _launch_redis(port: int, group: ChildGroup) -> ServiceProcess:
    """Start Redis and wait until it accepts connections."""
    options = f"--bind 127.0.0.1 --port {port} --appendonly no --protected-mode yes --save"
    # The final "" is the value of --save. It turns snapshots off.
    process = subprocess.Popen(
        ["redis-server", *options.split(), ""],
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        **group.popen_options,
    )
    redis = ServiceProcess(process, f"redis://127.0.0.1:{port}/0")
    if not _comes_up(redis, socket.AF_INET, ("127.0.0.1", port)):
        raise Unavailable(f"redis-server did not come up on 127.0.0.1:{port}")
    return redis


def _launch_embedded_bus(path: str, group: ChildGroup) -> ServiceProcess:
    """Start the embedded bus on a Unix socket, and wait until it accepts connections."""
    command = [sys.executable, "-P", "-m", socket_bus.__name__, path]
    process = subprocess.Popen(command, stdout=subprocess.DEVNULL, **group.popen_options)
    bus = ServiceProcess(process, socket_bus.SCHEME + path)
    if not _comes_up(bus, socket.AF_UNIX, path):
        fix = "install Redis 6.2 or later, or set TMPDIR to a folder with a short path"
        raise Unavailable(f"the embedded bus did not come up on {path}", fix=fix)
    return bus


def _comes_up(service: ServiceProcess, family: socket.AddressFamily, address: tuple[str, int] | str) -> bool:
    """Wait until the service accepts connections. Stop it if it does not in time."""
    deadline = time.monotonic() + _BUS_START_S
    while service.exit_status() is None and time.monotonic() < deadline:
        with socket.socket(family) as probe:
            probe.settimeout(0.2)
            if probe.connect_ex(address) == 0:
                return True
        time.sleep(0.02)
    service.stop()
    return False


_ChildFactory = Callable[[], Sequence[Child]]
"""A factory for processes that start and stop together. It is called again for each restart."""


def _single_process(child: Child) -> _ChildFactory:
    return lambda: [child]


class _BackingService:
    """An external service (the chain or the bus). The constructor starts it, and `run` restarts it if it has exited."""

    def __init__(self, name: str, start: Callable[[], ServiceProcess], stack: ExitStack) -> None:
        self._name, self._start = name, start
        self.running = start()
        stack.callback(self._stop)

    async def run(self) -> tuple[str, int]:
        """Restart the program if necessary, and wait until it exits. Return its name and exit status."""
        if self.running.exit_status() is not None:
            await asyncio.to_thread(self._restart)
        while (status := self.running.exit_status()) is None:  # noqa: ASYNC110 - it was started outside the event loop
            await asyncio.sleep(_POLL_S)
        said = await asyncio.to_thread(self.running.last_words)
        return f"{self._name} ({said.splitlines()[-1]})" if said else self._name, status

    def _restart(self) -> None:
        self.running.stop()  # waits until the chain's last state is saved
        self.running = self._start()

    def _stop(self) -> None:
        self.running.stop()


def _start_bus(group: ChildGroup, stack: ExitStack) -> tuple[str, _BackingService]:
    """Start Redis if 6.2 or later is installed, and else the embedded bus. Return it with its name."""
    if find_redis() is not None:
        return "Redis", _BackingService("redis-server", partial(_launch_redis, free_port(), group), stack)
    # Only this user may enter the folder. The run folder's path may be too long for a socket.
    private = stack.enter_context(tempfile.TemporaryDirectory(prefix="edgora-bus-"))
    return "the bus", _BackingService("bus", partial(_launch_embedded_bus, f"{private}/socket", group), stack)


async def prepare_chain(url: str, setup: Setup, folder: Path) -> None:
    """Fund the deployer and the validators, deploy the contract, and write deployment.json. Idempotent."""
    remote = RpcChain(url, setup.genesis.market_address)
    try:
        await chains.fund(remote, chains.starting_balances(setup.genesis))
        if await chains.fund_faucets(remote, setup.deployer, setup.genesis):
            write_faucet_keys(folder, setup.deployer, setup.genesis)
        await chains.deploy_once(remote, setup.deployer, setup.genesis, folder)
    finally:
        await remote.close()


def launch_configs(
    setup: Setup, folder: Path, links: Sequence[int], rpc: str, redis_url: str, origins: Sequence[str] = ()
) -> list[LaunchConfig]:
    """Return the launch configuration of each node on this machine. `links` has each node's port for its peers.

    Node 0 hands out the deployer's ether. The other nodes find their faucets' keys in their homes.
    """
    link_addresses = [f"127.0.0.1:{port}" for port in links]
    admitted = msgspec.json.encode([*origins, *stated_origins()]).decode()
    board_access = {ORIGINS_VARIABLE: admitted, "EDGORA_CLIENT_HEADER": CLIENT_HEADER}
    one_machine = {"EDGORA_NODES_PER_MACHINE": str(len(links)), "EDGORA_COMPILED_DIR": str(folder / "compiled")}
    one_machine = {name: os.environ.get(name, default) for name, default in one_machine.items()}
    if (models := scenario_folder(setup.scenario, folder)) is not None:
        one_machine["EDGORA_OWN_MODELS_DIR"] = str(models)
    return [
        LaunchConfig(
            home=folder / f"node{i}",
            genesis=folder,
            index=i,
            links=link_addresses,
            link_bind=link_addresses[i],
            listen=endpoint.public_url.removeprefix("http://"),
            chain_rpc=rpc,
            redis_url=redis_url,
            faucet_key=folder / "deployer" / "deployer.key" if i == 0 else None,
            environment={**setup.scenario.environment(i), **one_machine, **board_access},
            faults=setup.scenario.faults.allowed,
            delays_ms=setup.scenario.delays_ms(i),
        )
        for i, endpoint in enumerate(setup.endpoints)
    ]


def ensure_local_setup(scenario: Scenario, folder: Path) -> Setup:
    """Read the setup in `folder`, or create one for nodes on this machine. Raises Refused if a REST port is in use.

    The REST ports are chosen only once, because the ledger certifies a hash of each server's URLs and public keys.
    """
    first_port = scenario.ports.api  # 0 picks free ports
    if not first_port and (folder / "genesis.bin").exists():
        endpoints = list(read_setup(folder).endpoints)
    else:
        endpoints = loopback_endpoints(scenario, first_port)
    for endpoint in endpoints:
        fix = "stop it, or add `--set ports.api=0` for free ports, and another --folder if this one has run before"
        rest_port = int(endpoint.public_url.rpartition(":")[2])
        bind_socket(rest_port, "ports.api", fix).close()  # only checks that the port is free
    return ensure_setup(scenario, endpoints, folder, time.time_ns() // 1_000_000)


class Services(NamedTuple):
    """What `start_services` has started, and what its caller still has to start."""

    chain_url: str
    allocator_url: str | None
    """The URL of the first allocator. None if none was asked for."""
    child_factories: Mapping[str, _ChildFactory]
    """The nodes and allocators, not started yet, by names such as "node 0" and "allocator 1"."""
    backing: Mapping[str, _BackingService]
    """The running chain and bus."""


def start_services(
    setup: Setup,
    folder: Path,
    stack: ExitStack,
    *,
    chain_port: int,
    cors_origins: Sequence[str] = (),
    accept_jobs: bool = False,
    group: ChildGroup | None = None,
    reroute: Callable[[LaunchConfig], LaunchConfig] | None = None,
    with_allocators: bool = True,
    allocator_listener: socket.socket | None = None,
) -> Services:
    """Start chain and bus until `stack` closes, and deploy the contract. The caller starts nodes and allocators.

    The chain is skipped if the scenario names one by URL. The bus is skipped if `with_allocators` is False.

    With `accept_jobs`, the first allocator serves the command `edgora jobs`. Chain and bus run in `group`, by
    default the group that ends with this process. `reroute` may change each node's launch configuration.
    The first allocator serves on `allocator_listener`, or else on a free port.
    """
    group = group or default_group()
    program = _chain_program(setup.scenario)
    start: Callable[..., ServiceProcess]
    if program == "ganache":
        start = partial(start_ganache, chain_id=setup.genesis.chain_id, state=folder / "ganache")
    else:
        start = partial(start_anvil, arguments=chains.anvil_arguments(setup.genesis), state=folder / "anvil.json")
    launch = partial(
        start,
        port=chain_port,
        block_time_s=chains.block_time_s(setup.genesis),
        timeout_s=_ANVIL_START_S,
        group=group,
        has_door=True,
    )
    chain_url = _external_chain_url(setup.scenario)
    backing = {} if chain_url else {"the chain": _BackingService(program, launch, stack)}
    redis_url = ""
    if with_allocators:
        name, bus = _start_bus(group, stack)
        backing[name], redis_url = bus, bus.running.url
    chain_url = chain_url or backing["the chain"].running.url
    asyncio.run(prepare_chain(chain_url, setup, folder))
    first_port = setup.scenario.ports.links
    link_ports = [first_port + i if first_port else free_port() for i in range(len(setup.nodes))]
    configs = launch_configs(setup, folder, link_ports, chain_url, redis_url, cors_origins)
    if reroute is not None:
        configs = list(map(reroute, configs))
    parts: dict[str, _ChildFactory] = {f"node {config.index}": partial(node_children, config) for config in configs}
    if not redis_url:
        return Services(chain_url, None, parts, backing)
    allocator_ports = [free_port() for _ in setup.nodes]
    descriptor = None
    if allocator_listener is not None:
        descriptor, allocator_ports[0] = allocator_listener.fileno(), allocator_listener.getsockname()[1]
    jobs_folder = folder / "jobs" if accept_jobs else None
    urls = [endpoint.network_url for endpoint in setup.endpoints]
    allocators = allocator_children(
        setup.scenario, redis_url, allocator_ports, jobs=jobs_folder, listener=descriptor, nodes=urls
    )
    for i, child in enumerate(allocators):
        parts[f"allocator {i}"] = _single_process(child)
    return Services(chain_url, f"http://127.0.0.1:{allocator_ports[0]}", parts, backing)


def run_platform(
    folder: Path,
    scenario_file: Path | None,
    settings: Sequence[str],
    progress: Console,
    ready: Callable[[Mapping[str, object]], None] | None = None,
    lan: str | None = None,
    *,
    verbose: bool = False,
    with_allocators: bool = True,
    packages: Sequence[str] = (),
) -> int:
    """Run the platform. Return 0 after Ctrl-C, or a nonzero status if a process keeps exiting.

    Once the platform is up, `ready` is called with its URLs and its folder. If `ready` is None, they are printed to
    `progress`. `settings` are the `--set` overrides of the scenario. `lan` is the address at which phones can open the
    board, the platform's web page. "" chooses an address automatically, and None disables phone access.
    With `verbose`, the processes log to standard error and not to files. Without `with_allocators`, every round takes
    the plan of the nodes' built-in greedy algorithm. `packages` are offered in an environment, beside those of `science`.
    """

    def print_line(line: str) -> None:
        progress.print(line, highlight=False, soft_wrap=True)

    def report(line: str) -> None:
        print_line(f"edgora: {line}")

    forbid_core_dumps()  # this process makes the nodes' keys
    stated_origins()  # refuses a bad one before anything is made
    scenario = asyncio.run(chains.fitted_to_ganache(_with_kept_chain(load(scenario_file, settings), folder)))
    interfaces = interface_addresses()
    phone_address = "" if lan is None else choose_address(lan, interfaces)
    with ExitStack() as stack:
        lock = FolderLock(folder, report)
        stack.callback(lock.close)
        # It imports on one core while this process makes the keys on another.
        servers = ("edgora.board.app", *(("edgora.allocator.allocd.__main__",) if with_allocators else ()))
        forks = start_fork_server(lock.group, stack, servers)
        setup = ensure_local_setup(scenario, folder)
        wanted = scenario if scenario_file is not None else with_settings(setup.scenario, settings)
        edits = compare(folder, wanted, "`edgora up` with another --folder")
        setup = dataclasses.replace(setup, scenario=msgspec.structs.replace(edits.scenario, chain=setup.scenario.chain))
        if setup.scenario.policy and not with_allocators:
            raise Refused(
                f"policy {setup.scenario.policy} needs an allocator", field="no-allocators", fix="leave it out"
            )
        if setup.scenario.chain.kind == "ganache":
            ensure_ganache(report)
        elif not _external_chain_url(setup.scenario) and find_anvil() is None:
            install_anvil(report)
        stack.enter_context(runtimes_offered(progress, meanwhile=True))
        is_private = lan is None and not _external_chain_url(setup.scenario)
        stack.enter_context(science_offered(progress, is_private=is_private, packages=packages, meanwhile=not packages))
        cards = install_for_scenario(setup.scenario, scenario_folder(setup.scenario, folder), progress)
        if edits.applied:  # only now, so that a refused edit is not kept
            write_scenario(folder, setup.scenario)
        for line in (*edits.applied, *edits.pending):
            report(line)
        stack.enter_context(voting_for_edits(folder, [folder / f"node{i}" for i in range(len(setup.nodes))], report))
        ports = setup.scenario.ports
        node_urls = [endpoint.public_url for endpoint in setup.endpoints]
        board_port = _choose_port(ports.board, "the board", report)
        origins = board_origins("127.0.0.1", board_port)
        phones = phones_url(phone_address, board_port) if phone_address else ""
        if phone_address:  # check that the port is free on that address, too
            bind_socket(board_port, "ports.board", "stop it, or give another address or port", phone_address).close()
        chain_port = 0
        if not _external_chain_url(setup.scenario):
            chain_port = _choose_port(ports.chain or _ANVIL_PORT, "the chain", report)
        listener = stack.enter_context(listen_for_allocator(ports.allocator, report)) if with_allocators else None
        services = start_services(
            setup,
            folder,
            stack,
            chain_port=chain_port,
            cors_origins=origins,
            accept_jobs=True,
            group=lock.group,
            with_allocators=with_allocators,
            allocator_listener=listener,
        )
        board_args = ["--scenario", setup.scenario.name, *(f"--node={url}" for url in node_urls)]
        board_args += [f"--model={model}" for model in ready_models(setup.scenario.models)]
        local_args = [*board_args, "--listen", f"127.0.0.1:{board_port}", "--phones", phones]
        if not _external_chain_url(setup.scenario):  # a provider's URL may have a secret
            local_args.append(f"--chain-rpc={services.chain_url}")
        local_args.append(f"--allocator={services.allocator_url or ''}")
        parts = {
            **services.child_factories,
            "the board": _single_process(Child("board", "edgora.board.app", local_args)),
        }
        if phone_address:
            certificate = ensure_certificate(folder, phone_address)
            phone_args = [*board_args, "--listen", f"{phone_address}:{board_port}", "--certificate", str(certificate)]
            parts["the page for phones"] = _single_process(Child("phones", "edgora.board.app", phone_args))
        logs = None if verbose else LogFiles(folder / "logs")
        report(f"starting {len(node_urls)} nodes" + (f", with their logs in {logs.folder}" if logs else ""))
        locations = {
            "nodes": node_urls,
            "allocator": services.allocator_url,
            "board": origins[0],
            "phones": phones or None,
            "chain": shown_url(services.chain_url),
            "contract": "0x" + setup.genesis.market_address.hex(),
            "folder": str(folder),
        }

        def announce(gateway_url: str) -> None:
            if ready is not None:
                ready({**locations, "gateway": gateway_url})
                return
            for i, url in enumerate(node_urls):
                print_line(f"node {i}: {url}  (API: {url}/docs)")
            print_line(
                describe_allocator(services.allocator_url) if services.allocator_url else "allocator: none, as asked"
            )
            print_line(f"board: {locations['board']}")
            for line in describe_gateway(gateway_url):
                print_line(line)
            print_line(f"contract: {locations['contract']}, chain id {setup.genesis.chain_id}")
            print_line(f"chain: {locations['chain']}; keys and ledgers in {folder}; Ctrl-C stops everything")
            if phones:
                print_invitation(phones, interfaces, progress)

        async def announce_when_ready(gateway_url: str) -> None:
            """Users submit work as soon as they see the URLs."""
            await _await_nodes(node_urls)
            if setup.genesis.version < WORKING_VERSION:
                await await_passage(node_urls, report)
            await await_environments(node_urls)
            await await_generating(cards, node_urls, progress)
            announce(gateway_url)

        async def run() -> int | None:
            async with AsyncExitStack() as gateway:  # it ends first, because it needs the nodes to end its tasks
                gateway_url = await gateway.enter_async_context(
                    play_gateway(ports.gateway, node_urls, setup.genesis.id, report, folder / "gateway")
                )
                supervisors = [keep_running(name, backing.run, report) for name, backing in services.backing.items()]
                for name, factory in parts.items():
                    supervisors.append(
                        keep_running(
                            name, partial(_run_fresh_children, factory, lock.group, forks, logs, report), report
                        )
                    )
                supervisors += [logs.keep_small()] if logs else []
                announcer = asyncio.create_task(announce_when_ready(gateway_url))
                try:
                    return await until_signal(supervisors, gateway.aclose)
                finally:
                    announcer.cancel()

        return asyncio.run(run()) or 0  # `run` returns None after a signal


async def _await_nodes(nodes: Sequence[str]) -> None:
    """Wait until a quorum is ready, and the others answer at their URLs too. A broken one is awaited only for a while."""
    async with async_http_client(timeout=5) as http:

        async def answers(url: str) -> bool:
            try:
                return (await http.get(url)).is_success
            except httpx2.HTTPError:
                return False

        async def until(path: str, count: int) -> None:
            while sum(await asyncio.gather(*(answers(url + path) for url in nodes))) < count:  # noqa: ASYNC110 - other processes
                await asyncio.sleep(_POLL_S)

        await until("/readyz", quorum(len(nodes)))
        with suppress(TimeoutError):
            await asyncio.wait_for(until("/healthz", len(nodes)), _LAST_NODES_S)


def _chain_program(scenario: Scenario) -> str:
    return "ganache" if scenario.chain.kind == "ganache" else "anvil"


def _with_kept_chain(scenario: Scenario, folder: Path) -> Scenario:
    """Return the scenario with the local chain that `folder` has run on. Raises Refused if it names the other one."""
    if not (folder / "genesis.bin").exists():
        return scenario
    stored, wanted = read_scenario(folder), scenario.chain.kind
    if not {stored.chain.kind, wanted} <= {"auto", "anvil", "ganache"}:
        return scenario
    if wanted not in {"auto", _chain_program(stored)}:
        detail = f"the chain is to be {wanted}, and {folder} was made for {_chain_program(stored)}"
        raise Refused(detail, field="chain.kind", fix="leave it out, or take a new --folder")
    return msgspec.structs.replace(scenario, chain=msgspec.structs.replace(scenario.chain, kind=stored.chain.kind))


def _external_chain_url(scenario: Scenario) -> str:
    """Return the URL of the scenario's external chain, or "" if a chain has to be started."""
    return scenario.chain.rpc_url if scenario.chain.kind == "rpc" else ""


async def _run_fresh_children(
    factory: _ChildFactory,
    group: ChildGroup,
    forks: ForkServer | None,
    logs: LogFiles | None,
    report: Callable[[str], None],
) -> tuple[str, int]:
    name, status = await run_until_one_ends([*map(logs.logged, factory())] if logs else factory(), group, forks=forks)
    if logs and status > 0:  # one that was killed has not said why
        report(f"{logs.path(name)} ends with: {logs.last_line(name)}")
    return name, status


def _choose_port(wanted: int, service: str, report: Callable[[str], None]) -> int:
    """Return `wanted` if that port is free. If it is taken or 0, return any free port."""
    if wanted and is_port_free(wanted):
        return wanted
    port = free_port()
    if wanted:
        report(f"127.0.0.1:{wanted} is taken by {describe_listener(wanted)}; {service} gets port {port}")
    return port
