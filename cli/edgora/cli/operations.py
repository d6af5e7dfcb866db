"""Commands that set up a platform: `genesis`, `deploy`, `allocators`, and `up` for all of it on this machine."""

import asyncio
import time
from collections.abc import Callable, Coroutine
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, TypeVar

import typer

from edgora.cli.options import RPC, Folder, Json, Lan, LanAddress, Rpc, ScenarioFile, Settings, lan_address
from edgora.cli.output import Answer, progress, serving, verb
from edgora.wire.errors import Refused, Unavailable

if TYPE_CHECKING:
    from edgora.deploy.scenario import Scenario

__all__ = ["app_commands", "until_available"]

T = TypeVar("T")
_WAIT_S = 120.0

Homes = Annotated[
    Path | None, typer.Option("--homes", help="Where the secret keys are: node<i>/ and deployer/. Default: --folder.")
]


@verb("node")
def genesis(
    members: Annotated[
        list[Path] | None,
        typer.Argument(
            metavar="MEMBER...",
            help="Documents of `edgora keys new`, in the order of the nodes' numbers. Default: draw all keys here.",
            show_default=False,
        ),
    ] = None,
    folder: Folder = Path("run"),
    homes: Homes = None,
    scenario: ScenarioFile = None,
    settings: Settings = None,
    network_url: Annotated[
        list[str] | None,
        typer.Option(
            help="URL of a node inside the deployment's network. Give a pattern with {i} and {port}, or one URL a node."
        ),
    ] = None,
    public_url: Annotated[
        list[str] | None, typer.Option(help="URL of a node from outside; in the same form as --network-url.")
    ] = None,
) -> Answer:
    """Make the genesis document of a new consortium, and the keys if no member brings its own.

    Without members a second run changes nothing.
    """
    from edgora.deploy.run_folder import Endpoint, lay_out, stays
    from edgora.deploy.scenario import load

    if members:
        for option, given in (("network-url", network_url), ("public-url", public_url)):
            if given:
                raise Refused(f"--{option} is in each member's document already", field=option, fix="leave it out")
        return _genesis_of(
            members, folder, homes, load(scenario, [*(settings or []), f"consortium.nodes={len(members)}"])
        )
    plan = load(scenario, settings or [])
    urls = zip(_urls("network-url", network_url, plan), _urls("public-url", public_url, plan), strict=True)
    made = lay_out(plan, [Endpoint(*pair) for pair in urls], folder, time.time_ns() // 1_000_000, homes)
    document = {
        "genesis_id": "0x" + made.genesis.id.hex(),
        "market_address": "0x" + made.genesis.market_address.hex(),
        "validators": ["0x" + v.address.hex() for v in made.genesis.validators],
        "folder": str(folder),
    }
    kept = stays(made, plan)
    note = f"; it goes on with the scenario that it was made from: {kept}" if kept else ""
    return Answer(document, f"consortium {document['genesis_id']} of {len(made.nodes)} nodes in {folder}{note}")


def _genesis_of(members: list[Path], folder: Path, homes: Path | None, plan: "Scenario") -> Answer:
    from edgora.deploy.members import found

    if homes is None:
        raise Refused("the deployer's key needs a folder of its own, since all members get --folder", field="homes")
    made = found(plan, members, folder, homes, time.time_ns() // 1_000_000)
    said = (
        f"consortium 0x{made.id.hex()} of {len(members)} members in {folder}; each of them signs it: edgora keys sign"
    )
    return Answer({"genesis_id": "0x" + made.id.hex(), "folder": str(folder)}, said)


def _urls(option: str, given: list[str] | None, plan: "Scenario") -> list[str]:
    """One URL a node, from a pattern or from as many URLs."""
    patterns = given or ["http://127.0.0.1:{port}"]
    count = plan.consortium.nodes
    if len(patterns) not in {1, count}:
        raise Refused(
            f"--{option} is given {len(patterns)} times; give it once, or once for each of {count} nodes", field=option
        )
    try:
        return [
            patterns[i if len(patterns) > 1 else 0].format(i=i, port=plan.ports.api + i * plan.ports.api_step)
            for i in range(count)
        ]
    except (KeyError, IndexError, ValueError):
        raise Refused(f"--{option} {patterns[0]}: only {{i}} and {{port}} may stand in braces", field=option) from None


@verb("node")
def deploy(folder: Folder = Path("run"), homes: Homes = None, rpc: Rpc = RPC) -> Answer:
    """Deploy the settlement contract of a consortium, or begin its region in a shared one. A second run changes nothing."""
    from edgora.adapters.chain_deploy import Deployment
    from edgora.adapters.rpc_chain import RpcChain
    from edgora.deploy import chain as chains
    from edgora.deploy.run_folder import read_deployer_key, read_genesis
    from edgora.deploy.stakes import DEVELOPMENT_CHAIN
    from edgora.wire.genesis import RegionGenesis

    document = read_genesis(folder)
    key = read_deployer_key(homes or folder, document)

    async def run() -> Deployment:
        remote = RpcChain(rpc, document.market_address)
        try:
            await until_available(remote.latest)
            if document.chain_id == DEVELOPMENT_CHAIN:
                await chains.fund(remote, chains.accounts(document))
            return await chains.deploy_once(remote, key, document, folder)
        finally:
            await remote.close()

    deployment = asyncio.run(run())
    said = f"Settlement at {deployment.address}, code {deployment.code_hash}"
    if isinstance(document, RegionGenesis):
        said += f"; it is a region of the shared contract 0x{document.regions.hex()}"
    return Answer(deployment, said)


async def until_available(ask: Callable[[], Coroutine[Any, Any, T]], seconds: float = _WAIT_S) -> T:
    """Ask until it answers: services of a deployment start in any order. Each reason to wait is told once."""
    end, told = time.monotonic() + seconds, ""
    while True:
        try:
            return await ask()
        except Unavailable as error:
            if time.monotonic() > end:
                raise
            if error.detail != told:
                told = error.detail
                progress.print(f"waiting: {told}", soft_wrap=True)
            await asyncio.sleep(1)


@verb("node,solve")
def allocators(
    scenario: ScenarioFile = None,
    settings: Settings = None,
    redis: Annotated[str, typer.Option(help="Redis URL that the nodes use too.")] = "redis://127.0.0.1:6379/0",
    first_port: Annotated[
        int, typer.Option(help="HTTP port of the first allocator; each further one takes the next.")
    ] = 8190,
    host: Annotated[str, typer.Option(help="Address to listen on.")] = "127.0.0.1",
    jobs: Annotated[
        Path | None,
        typer.Option("--jobs", metavar="DIR", help="Let the first one take `edgora jobs`, and keep them here."),
    ] = None,
    as_json: Json = False,
) -> None:
    """Run one allocator for each node of the scenario, until they are interrupted."""
    from edgora.deploy.scenario import load
    from edgora.deploy.supervise import allocator_children, run_children

    plan = load(scenario, settings or [])
    ports = [first_port + i for i in range(plan.consortium.nodes)]
    urls = [f"http://{host}:{port}" for port in ports]
    serving(f"allocators: {', '.join(urls)}", {"allocators": urls}, as_json=as_json)
    raise typer.Exit(asyncio.run(run_children(allocator_children(plan, redis, ports, host, jobs))))


@verb("lab")
def up(
    folder: Folder = Path("run"),
    scenario: ScenarioFile = None,
    settings: Settings = None,
    lan: Lan = False,
    address: LanAddress = None,
    as_json: Json = False,
) -> None:
    """Run a platform on this machine until Ctrl-C: chain, four nodes, web page, and allocators if Redis is installed.

    The folder keeps everything for the next time.
    """
    from edgora.deploy.processes import run_platform

    if not folder.parent.exists():
        raise Refused(f"{folder.parent} is no folder", field="folder")
    ready = partial(serving, "", as_json=True) if as_json else None
    raise typer.Exit(run_platform(folder, scenario, settings or [], progress, ready, lan_address(lan, address)))


def app_commands(app: typer.Typer) -> None:
    for command in (genesis, deploy, allocators, up):
        app.command()(command)
