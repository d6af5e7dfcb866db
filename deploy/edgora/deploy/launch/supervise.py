"""Starts, supervises and stops nodes and allocators as child processes.

A node is two processes, consensus and API. If one exits, the other is stopped and the node exits with a nonzero status.
The node's supervisor (Docker Compose, systemd, `edgora up`) decides whether to restart it.
"""

import asyncio
import contextlib
import os
import signal
import sys
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import msgspec
import tomlkit

from edgora.adapters.child_group import ChildGroup, default_group
from edgora.allocator.own_policies import JOBS_VARIABLE
from edgora.deploy.launch.fork_server import ForkedProcess, ForkServer
from edgora.deploy.scenario import Scenario
from edgora.deploy.setup.faucets import FAUCET_KEY
from edgora.deploy.setup.founding import check_all_signed
from edgora.deploy.setup.run_folder import read_endpoint
from edgora.foundation.stopping import cancel_and_wait, stop_on_signal
from edgora.node.host.settings import read_settings, stated_settings
from edgora.reading.user_files import read_text
from edgora.wire.errors import Refused
from edgora.wire.ledger.members import Member

Process = asyncio.subprocess.Process | ForkedProcess

_STOP_GRACE_S = 35.0
"""The time from SIGTERM to SIGKILL. It covers the 30 s that an allocator's job gets to write its checkpoint."""
PAUSE_S = 1.0
"""The step of the linear restart backoff: each further quick exit adds this much delay."""
_QUICK_EXIT_S = 120.0
"""An exit within this time of the start counts as a quick exit."""
_MAX_RESTARTS = 5
"""The most restarts in a row. One more quick exit makes `keep_running` give up."""
_HISTORY_VARIABLE = "EDGORA_LIMITS__HISTORY_BYTES"
"""The one setting that both processes of a node need."""


@dataclass(frozen=True, slots=True)
class Child:
    """A process to run: one of our modules, with arguments."""

    name: str
    module: str
    arguments: Sequence[str]
    environment: Mapping[str, str] = field(default_factory=dict)
    stop_s: float = _STOP_GRACE_S
    """How long the process may take to exit after SIGTERM."""
    stops_first: bool = False
    """Whether it needs the others while it stops: a node's API process files what it still owes."""
    log: Path | None = None
    """The file to which its standard error is appended."""
    descriptors: tuple[int, ...] = ()
    """The open files and sockets that it inherits."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LaunchConfig:
    """The launch configuration of one node."""

    home: Path
    """The node's own folder: secrets, addresses, data."""
    genesis: Path
    """Folder with genesis.bin and deployment.json."""
    index: int
    links: Sequence[str]
    """The host:port of each validator for links, the connections that carry consensus messages."""
    link_bind: str
    """The listen address for links: host:port, or :port for all addresses of the machine."""
    listen: str
    """The listen address for REST, in the same format."""
    chain_rpc: str
    redis_url: str = ""
    """The bus to the allocators; "" if there are none."""
    faucet_key: Path | None = None
    """The deployer's key file, if this node is to hand out its ether. Otherwise the home may have a faucet's key."""
    environment: Mapping[str, str] = field(default_factory=dict)
    faults: bool = False
    """Whether the node can be made to lie: to act as a Byzantine node on request (`node.lies`)."""
    delays_ms: Sequence[float] = ()
    """The one-way delay that the node keeps to each validator, on its links and for files."""
    settings_file: Path | None = None
    """The operator's TOML file of settings. `environment` overrides it."""
    later_validators: Sequence[Member] = ()
    """Validators beside the founders, if the node should dial them before the ledger has named them."""


def lie_file(home: Path) -> Path:
    """Return the path of the file from which both processes of a node read the lie to inject, if faults are allowed."""
    return home / "lie"


def node_children(plan: LaunchConfig) -> list[Child]:
    """Return the two processes of the node that `plan` configures, and write consensus.toml into its home."""
    if not (plan.home / "signer.key").exists():
        raise Refused(
            f"{plan.home} holds no node keys", field="home", fix="run `edgora keys new` or `edgora genesis` first"
        )
    check_all_signed(plan.home, plan.genesis)
    endpoint, stated = read_endpoint(plan.home), stated_settings(plan.settings_file)
    config = {
        "genesis_file": str((plan.genesis / "genesis.bin").resolve()),
        "index": plan.index,
        "signer_key_file": "signer.key",
        "link_key_file": "link.key",
        "data_dir": "consensus",
        "socket": "consensus.sock",
        "endpoints": list(plan.links),
        "bind": plan.link_bind,
        "home": ".",
    }
    if plan.later_validators:
        config["later_validators"] = msgspec.to_builtins(plan.later_validators)
    if any(plan.delays_ms):
        config["delays_ms"] = list(plan.delays_ms)
    if plan.faults:
        config["lie_file"] = str(lie_file(plan.home).resolve())
    if history := plan.environment.get(_HISTORY_VARIABLE, os.environ.get(_HISTORY_VARIABLE)):
        config["history_bytes"] = int(read_settings(limits={"history_bytes": history}).limits.history_bytes)
    elif _HISTORY_VARIABLE in stated:
        config["history_bytes"] = int(read_settings(plan.settings_file).limits.history_bytes)
    config_path = plan.home / "consensus.toml"
    config_path.write_text(tomlkit.dumps(config), "utf-8")
    host, _, port = plan.listen.rpartition(":")
    deployment = plan.genesis / "deployment.json"
    environment = {
        "EDGORA_DATA_DIR": str(plan.home / "api"),
        "EDGORA_GENESIS_FILE": str(config["genesis_file"]),
        "EDGORA_INDEX": str(plan.index),
        "EDGORA_SIGNER_KEY_FILE": str(plan.home / "signer.key"),
        "EDGORA_SEALING_KEY_FILE": str(plan.home / "sealing.pem"),
        "EDGORA_LINK_KEY_FILE": str(plan.home / "link.spki"),
        "EDGORA_LISTEN_HOST": host.strip("[]"),
        "EDGORA_LISTEN_PORT": port,
        "EDGORA_PUBLIC_URL": endpoint.public_url,
        "EDGORA_NETWORK_URL": endpoint.network_url,
        "EDGORA_CONSENSUS_SOCKET": str(plan.home / "consensus.sock"),
        "EDGORA_CHAIN_RPC": plan.chain_rpc,
        "EDGORA_REDIS_URL": plan.redis_url,
        **plan.environment,
    }
    if any(plan.delays_ms):
        environment["EDGORA_DELAYS_MS"] = msgspec.json.encode(list(plan.delays_ms)).decode()
    if plan.faults:
        environment["EDGORA_LIE_FILE"] = str(lie_file(plan.home))
    if plan.faucet_key is not None or (plan.home / FAUCET_KEY).exists():
        environment["EDGORA_DEPLOYER_KEY_FILE"] = str(plan.faucet_key or plan.home / FAUCET_KEY)
    if deployment.exists():
        contract = msgspec.json.decode(read_text(deployment, "folder"))
        first_block = os.environ.get("EDGORA_CONTRACT_BLOCK") or contract["block"]  # a later one skips expired history
        environment |= {"EDGORA_CONTRACT_CODE_HASH": contract["code_hash"], "EDGORA_CONTRACT_BLOCK": first_block}
    if overruled := [stated[name] for name in environment if name in stated and name not in plan.environment]:
        raise Refused(
            f"{plan.settings_file} sets {', '.join(overruled)}, which the node takes from its folders and options",
            field=overruled[0],
            fix="remove it from the file; `edgora node run --help` lists the options",
        )
    return [
        Child(
            f"node{plan.index}.consensus",
            "edgora.node.consensus_app",
            ("--config", str(config_path)),
            {"EDGORA_CHAIN_RPC": str(environment["EDGORA_CHAIN_RPC"])},
        ),
        Child(
            f"node{plan.index}.api",
            "edgora.node.app",
            ("api", "--config", str(plan.settings_file)) if plan.settings_file else ("api",),
            {k: str(v) for k, v in environment.items()},
            stops_first=True,
        ),
    ]


def allocator_children(
    scenario: Scenario,
    redis_url: str,
    ports: Sequence[int],
    host: str = "127.0.0.1",
    jobs: Path | None = None,
    listener: int | None = None,
    nodes: Sequence[str] = (),
) -> list[Child]:
    """Return one allocator process per node, with that server's policy. Each allocator also makes plans for UEs.

    If `jobs` is given, the first allocator accepts jobs (long computations) and keeps them in that folder.
    `listener` is the descriptor of a socket that listens on its port already. `nodes` are URLs to ask for decisions.
    """
    inherited = () if listener is None else (listener,)
    params, work = scenario.market_params(), scenario.work_params()
    named = {params.prefer, work.prefer if work else "", *(server.policy for server in scenario.servers)}
    return [
        Child(
            f"allocator{i}",
            "edgora.allocator.allocd",
            (
                f"--node={i}",
                f"--policy={scenario.server(i).policy}",
                *((f"--sole={scenario.policy}",) if scenario.policy else ()),
                *(f"--known={name}" for name in sorted(named) if ":" in name or "=" in name),
                f"--solve-ms={params.solve_ms}",
                f"--floor-bps={params.floor_bps}",
                f"--seed={scenario.seed}",
                f"--host={host}",
                f"--port={ports[i]}",
                f"--allocation={scenario.fleet.allocation}",
                *(f"--node-url={url}" for url in nodes),
                *((f"--jobs={jobs}",) if jobs is not None and i == 0 else ()),
                *(f"--listen-fd={descriptor}" for descriptor in inherited if i == 0),
            ),
            {"EDGORA_REDIS_URL": redis_url} | ({JOBS_VARIABLE: str(jobs)} if jobs else {}),
            descriptors=inherited if i == 0 else (),
        )
        for i in range(scenario.consortium.nodes)
    ]


async def start_children(
    children: Sequence[Child],
    group: ChildGroup | None = None,
    errors: int | None = None,
    forks: ForkServer | None = None,
) -> list[Process]:
    """Start the children in order. If one cannot be started, stop those that already run.

    They run in `group`, by default the group that ends with this process. `errors` is their `stderr`, as for
    `subprocess.Popen`. `forks` starts them, as long as it lives.
    """
    options = (group or default_group()).popen_options
    running: list[Process] = []
    try:
        for child in children:
            environment = {**os.environ, **child.environment}
            process: Process | None = None
            with child.log.open("ab") if child.log else contextlib.nullcontext() as log:
                stderr = log.fileno() if log else errors
                if forks is not None:
                    process = await forks.start(
                        (child.module, *child.arguments), environment, stderr, child.descriptors
                    )
                if process is None:
                    process = await asyncio.create_subprocess_exec(
                        sys.executable,
                        "-m",
                        child.module,
                        *child.arguments,
                        env=environment,
                        stderr=stderr,
                        **{**options, "pass_fds": (*options.get("pass_fds", ()), *child.descriptors)},
                    )
            running.append(process)
    except BaseException:
        await stop_children(running)
        raise
    return running


async def stop_children(running: Sequence[Process], within_s: float = _STOP_GRACE_S) -> None:
    """Send SIGTERM to all processes, and SIGKILL to those that outlast `within_s`. Wait until all have exited."""
    for process in running:
        if process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                process.terminate()
    deadline = asyncio.get_running_loop().time() + within_s
    for process in running:
        try:
            async with asyncio.timeout_at(deadline):
                await process.wait()
        except TimeoutError:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await process.wait()


async def run_until_one_ends(
    children: Sequence[Child],
    group: ChildGroup | None = None,
    *,
    in_order: bool = False,
    forks: ForkServer | None = None,
) -> tuple[str, int]:
    """Run the children until one exits, and return its name and status. The rest are stopped, also on cancellation.

    With `in_order`, those with `stops_first` are stopped before the others.
    """
    running = await start_children(children, group, forks=forks)
    try:
        exits = {asyncio.ensure_future(process.wait()): child for process, child in zip(running, children, strict=True)}
        done, _ = await asyncio.wait(exits, return_when=asyncio.FIRST_COMPLETED)
        first = done.pop()
        return exits[first].name, first.result()
    finally:
        for process, child in zip(running, children, strict=True):
            if in_order and child.stops_first:
                await stop_children([process], child.stop_s)
        await stop_children(running, max((child.stop_s for child in children), default=0))


async def until_signal[T](
    work: Collection[Awaitable[T]], on_signal: Callable[[], Awaitable[object]] | None = None
) -> T | None:
    """Run `work` concurrently, and return the first result, or None on SIGINT or SIGTERM. The rest is cancelled."""
    stop = asyncio.ensure_future(stop_on_signal().wait())
    tasks = [asyncio.ensure_future(item) for item in work]
    try:
        await asyncio.wait([*tasks, stop], return_when=asyncio.FIRST_COMPLETED)
        if not stop.done():
            return next(task.result() for task in tasks if task.done())
        if on_signal is not None:
            await on_signal()
        return None
    finally:
        await cancel_and_wait(*tasks, stop)


async def run_children(children: Sequence[Child]) -> int:
    """Run the children until a signal arrives or one exits.

    Return 0 after a signal. Otherwise return the child's exit status if it is positive, else 1.
    """
    first_exit = await until_signal([run_until_one_ends(children, in_order=True)])
    if first_exit is None:
        return 0
    name, status = first_exit
    sys.stderr.write(f"edgora: {name} {describe_exit(status)}; the rest is stopped\n")
    return max(status, 1)


def describe_exit(status: int) -> str:
    """Describe an exit status in words."""
    if status >= 0:  # a negative status is minus the number of the signal that ended the process
        return f"ended with status {status}"
    try:
        return f"was ended by {signal.Signals(-status).name}"
    except ValueError:  # most real-time signals have no name
        return f"was ended by signal {-status}"


async def keep_running(name: str, run: Callable[[], Awaitable[tuple[str, int]]], notify: Callable[[str], None]) -> int:
    """Call `run` again whenever it returns, with backoff, and report each restart through `notify`.

    `run` returns the name and status of the process that exited. After too many quick exits in a row, give up and
    return that status if it is positive, else 1.
    """
    loop = asyncio.get_running_loop()
    quick_exits = 0
    while True:
        began = loop.time()
        process, status = await run()
        was_quick = loop.time() - began < _QUICK_EXIT_S
        quick_exits = quick_exits + 1 if was_quick else 1  # an exit after a long run starts a new count
        if quick_exits > _MAX_RESTARTS:
            notify(f"{process} {describe_exit(status)}, {quick_exits} times in a row; giving up")
            return max(status, 1)
        notify(f"{process} {describe_exit(status)}; starting {name} again")
        await asyncio.sleep(PAUSE_S * (quick_exits - 1))
