"""Commands that set up a platform: `genesis`, `deploy` and `allocators`. `up` does all of it on this machine."""

import asyncio
import time
from collections.abc import Callable, Coroutine
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, TypeVar

import typer

from edgora.cli.options import (
    LOCAL_RPC_URL,
    Json,
    Lan,
    LanAddress,
    RpcUrl,
    RunFolder,
    ScenarioFile,
    ScenarioOverrides,
    lan_address,
)
from edgora.cli.output import CommandResult, announce_server, cli_command, progress
from edgora.wire.errors import Refused, Unavailable

if TYPE_CHECKING:
    from edgora.deploy.scenario import Scenario

__all__ = ["app_commands", "retry_until_available"]

T = TypeVar("T")
_STARTUP_WAIT_S = 120.0
"""How long a command waits by default for a service that is still starting."""

Homes = Annotated[
    Path | None,
    typer.Option("--homes", help="Folder with the secret keys, in node<i>/ and deployer/. Default: --folder."),
]


@cli_command(needs_extra="node")
def genesis(
    members: Annotated[
        list[Path] | None,
        typer.Argument(
            metavar="MEMBER...",
            help="The member.json files from `edgora keys new`, in node order. Default: generate all keys here.",
            show_default=False,
        ),
    ] = None,
    folder: RunFolder = Path("run"),
    homes: Homes = None,
    scenario: ScenarioFile = None,
    settings: ScenarioOverrides = None,
    network_url: Annotated[
        list[str] | None,
        typer.Option(
            help="URL of a node inside the deployment's network. Give one pattern with {i} and {port}, or one URL per "
            "node."
        ),
    ] = None,
    public_url: Annotated[
        list[str] | None, typer.Option(help="Public URL of a node, in the same form as --network-url.")
    ] = None,
) -> CommandResult:
    """Create the genesis document of a new consortium.

    Without MEMBER files, this also generates all keys, and a second run changes nothing.
    """
    from edgora.deploy.scenario import load
    from edgora.deploy.setup.run_folder import Endpoint, describe_differences, ensure_setup

    if members:
        for option, value in (("network-url", network_url), ("public-url", public_url)):
            if value:
                raise Refused(f"--{option} is in each member's document already", field=option, fix="leave it out")
        overrides = [*(settings or []), f"consortium.nodes={len(members)}"]
        return _genesis_from_members(members, folder, homes, load(scenario, overrides))
    config = load(scenario, settings or [])
    network_urls = _node_urls("network-url", network_url, config)
    public_urls = _node_urls("public-url", public_url, config)
    endpoints = [Endpoint(*pair) for pair in zip(network_urls, public_urls, strict=True)]
    setup = ensure_setup(config, endpoints, folder, time.time_ns() // 1_000_000, homes)
    document = {
        "genesis_id": "0x" + setup.genesis.id.hex(),
        "market_address": "0x" + setup.genesis.market_address.hex(),
        "validators": ["0x" + validator.address.hex() for validator in setup.genesis.validators],
        "folder": str(folder),
    }
    differences = describe_differences(setup, config)
    note = f"; it goes on with the scenario that it was made from: {differences}" if differences else ""
    return CommandResult(document, f"consortium {document['genesis_id']} of {len(setup.nodes)} nodes in {folder}{note}")


def _genesis_from_members(members: list[Path], folder: Path, homes: Path | None, scenario: "Scenario") -> CommandResult:
    from edgora.deploy.setup.founding import found_consortium

    if homes is None:
        raise Refused("the deployer's key needs a folder of its own, since all members get --folder", field="homes")
    genesis_document = found_consortium(scenario, members, folder, homes, time.time_ns() // 1_000_000)
    genesis_id = "0x" + genesis_document.id.hex()
    summary = f"consortium {genesis_id} of {len(members)} members in {folder}; each of them signs it: edgora keys sign"
    return CommandResult({"genesis_id": genesis_id, "folder": str(folder)}, summary)


def _node_urls(option: str, values: list[str] | None, scenario: "Scenario") -> list[str]:
    """Return one URL per node. `values` holds either a single pattern or one URL for each node."""
    patterns = values or ["http://127.0.0.1:{port}"]
    count = scenario.consortium.nodes
    if len(patterns) not in {1, count}:
        raise Refused(
            f"--{option} is given {len(patterns)} times; give it once, or once for each of {count} nodes", field=option
        )
    per_node = patterns * count if len(patterns) == 1 else patterns
    ports = scenario.ports
    try:
        return [pattern.format(i=i, port=ports.api + i * ports.api_step) for i, pattern in enumerate(per_node)]
    except (KeyError, IndexError, ValueError):
        raise Refused(f"--{option} {patterns[0]}: only {{i}} and {{port}} may stand in braces", field=option) from None


@cli_command(needs_extra="node")
def deploy(folder: RunFolder = Path("run"), homes: Homes = None, rpc: RpcUrl = LOCAL_RPC_URL) -> CommandResult:
    """Deploy a consortium's settlement contract.

    If the consortium shares a contract with others, this creates its region in that contract. A second run changes
    nothing.
    """
    from edgora.adapters.chain.chain_deploy import Deployment
    from edgora.adapters.chain.rpc_chain import RpcChain
    from edgora.deploy.setup import chain as chain_setup
    from edgora.deploy.setup.run_folder import read_deployer_key, read_genesis
    from edgora.deploy.setup.stakes import DEVELOPMENT_CHAIN_ID
    from edgora.wire.consortium.genesis import RegionGenesis

    genesis_document = read_genesis(folder)
    key = read_deployer_key(homes or folder, genesis_document)

    async def run() -> Deployment:
        chain = RpcChain(rpc, genesis_document.market_address)
        try:
            await retry_until_available(chain.latest)
            if genesis_document.chain_id == DEVELOPMENT_CHAIN_ID:
                await chain_setup.fund(chain, chain_setup.starting_balances(genesis_document))
            return await chain_setup.deploy_once(chain, key, genesis_document, folder)
        finally:
            await chain.close()

    deployment = asyncio.run(run())
    summary = f"Settlement at {deployment.address}, code {deployment.code_hash}"
    if isinstance(genesis_document, RegionGenesis):
        summary += f"; it is a region of the shared contract 0x{genesis_document.regions.hex()}"
    return CommandResult(deployment, summary)


async def retry_until_available(request: Callable[[], Coroutine[Any, Any, T]], timeout_s: float = _STARTUP_WAIT_S) -> T:
    """Retry `request` every second while it raises Unavailable, for up to `timeout_s`.

    This lets the services of a deployment start in any order. The reason for waiting is printed whenever it changes.
    """
    deadline = time.monotonic() + timeout_s
    last_reason = ""
    while True:
        try:
            return await request()
        except Unavailable as error:
            if time.monotonic() > deadline:
                raise
            if error.detail != last_reason:
                last_reason = error.detail
                progress.print(f"waiting: {last_reason}", soft_wrap=True)
            await asyncio.sleep(1)


@cli_command(needs_extra="node,solve")
def allocators(
    scenario: ScenarioFile = None,
    settings: ScenarioOverrides = None,
    redis: Annotated[
        str, typer.Option(envvar="EDGORA_REDIS_URL", help="URL of the Redis server that the nodes use.")
    ] = "redis://127.0.0.1:6379/0",
    first_port: Annotated[
        int, typer.Option(help="HTTP port of the first allocator; the others use the following ports.")
    ] = 8190,
    host: Annotated[str, typer.Option(help="Address to listen on.")] = "127.0.0.1",
    jobs: Annotated[
        Path | None,
        typer.Option(
            "--jobs",
            metavar="DIR",
            help="Let the first allocator accept `edgora jobs`, and store the jobs in this folder.",
        ),
    ] = None,
    as_json: Json = False,
) -> None:
    """Run one allocator for each node of the scenario, until Ctrl-C."""
    from edgora.deploy.launch.supervise import allocator_children, run_children
    from edgora.deploy.scenario import load

    config = load(scenario, settings or [])
    ports = [first_port + i for i in range(config.consortium.nodes)]
    urls = [f"http://{host}:{port}" for port in ports]
    announce_server(f"allocators: {', '.join(urls)}", {"allocators": urls}, as_json=as_json)
    raise typer.Exit(asyncio.run(run_children(allocator_children(config, redis, ports, host, jobs))))


@cli_command(needs_extra="lab")
def up(
    folder: RunFolder = Path("run"),
    scenario: ScenarioFile = None,
    settings: ScenarioOverrides = None,
    lan: Lan = False,
    address: LanAddress = None,
    as_json: Json = False,
    verbose: Annotated[
        bool, typer.Option("--verbose", help="Print the logs, instead of keeping them in files.")
    ] = False,
    no_allocators: Annotated[
        bool, typer.Option("--no-allocators", help="Save their processes: the nodes then allocate greedily.")
    ] = False,
) -> None:
    """Run a platform on this machine until Ctrl-C.

    Starts a chain, the nodes (four by default), the allocators and the web page. The allocators use Redis if it is
    installed, and else an embedded bus. All state is kept in --folder for the next run.
    """
    from edgora.deploy.launch.processes import run_platform

    if not folder.parent.exists():
        raise Refused(f"{folder.parent} is not a folder", field="folder")
    on_ready = partial(announce_server, "", as_json=True) if as_json else None  # prints the JSON document
    raise typer.Exit(
        run_platform(
            folder,
            scenario,
            settings or [],
            progress,
            on_ready,
            lan_address(lan, address),
            verbose=verbose,
            with_allocators=not no_allocators,
        )
    )


def app_commands(app: typer.Typer) -> None:
    for command in (genesis, deploy, allocators, up):
        app.command()(command)
