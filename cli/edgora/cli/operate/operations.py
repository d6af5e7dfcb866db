"""Commands that set up a platform: `genesis`, `deploy` and `allocators`. `up` does all of it on this machine."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from edgora.cli.options import (
    LOCAL_RPC_URL,
    ChainProgram,
    Json,
    Lan,
    LanAddress,
    RpcUrl,
    RunFolder,
    ScenarioFile,
    ScenarioOverrides,
    lan_address,
    with_chain,
)
from edgora.cli.output import CommandResult, announce_server, cli_command, progress
from edgora.cli.waiting import STARTUP_WAIT_S, retry_until_available
from edgora.wire.errors import EdgoraError, Refused
from edgora.wire.urls import with_scheme

if TYPE_CHECKING:
    from edgora.adapters.chain.rpc_chain import RpcChain
    from edgora.deploy.scenario import Scenario
    from edgora.deploy.setup.chain_terms import ChainMeasure
    from edgora.deploy.setup.funds import Need
    from edgora.deploy.setup.run_folder import Endpoint
    from edgora.wire.consortium.genesis import Genesis


Homes = Annotated[
    Path | None,
    typer.Option("--homes", help="Folder with the secret keys, in node<i>/ and deployer/. Default: --folder."),
]


def _unless_silent(context: typer.Context, rpc: str) -> str:
    """Return "" for a chain that only the variable names and that does not answer: these verbs work without one."""
    source = context.get_parameter_source("rpc")
    if not rpc or source is None or source.name != "ENVIRONMENT":
        return rpc
    try:
        _on_chain(rpc, bytes(20), lambda chain: chain.chain_id(), timeout_s=0)
    except EdgoraError, ImportError:
        progress.out("the chain of ETH_RPC_URL does not answer, so its id and rules are not checked", highlight=False)
        return ""
    return rpc


CheckedRpc = Annotated[
    str,
    typer.Option(
        "--rpc",
        envvar="ETH_RPC_URL",
        callback=_unless_silent,
        help="JSON-RPC URL of the chain, whose id, rules and price of gas are read first. Default: no chain is asked.",
    ),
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
    rpc: CheckedRpc = "",
    sign: Annotated[
        Path | None,
        typer.Option(metavar="HOME", help="Also sign the document, as the validator with this home folder."),
    ] = None,
    for_compose: Annotated[
        bool, typer.Option("--compose", help="As compose's first service: a second run applies the scenario's edits.")
    ] = False,
) -> CommandResult:
    """Create the genesis document of a new consortium.

    Without MEMBER files, this also generates all keys, and a second run changes nothing. With a chain, it derives the
    price of gas and the waits for batches and finality, prints what a task will cost, and lists which address needs how
    much ether.
    """
    from edgora.deploy.setup.chain_terms import describe_terms, terms_of
    from edgora.deploy.setup.funds import describe_needs
    from edgora.deploy.setup.run_folder import Endpoint, describe_differences, ensure_setup

    if members and for_compose:
        raise Refused("--compose generates all keys itself", field="compose", fix="leave it or the MEMBER files out")
    if members:
        for option, value in (("network-url", network_url), ("public-url", public_url)):
            if value:
                raise Refused(f"--{option} is in each member's document already", field=option, fix="leave it out")
        overrides = [*(settings or []), f"consortium.nodes={len(members)}"]
        config, measure = _load_for_chain(scenario, overrides, rpc)
        return _genesis_from_members(members, folder, homes, config, measure, rpc, sign)
    if sign is not None:
        raise Refused(f"--sign is {sign}, and there are no MEMBER files", field="sign", fix="leave it out")
    config, measure = _load_for_chain(scenario, settings or [], rpc, folder)
    if for_compose and public_url and len(public_url) != config.consortium.nodes:
        detail = f"the scenario has {config.consortium.nodes} validators, and the compose file {len(public_url)}"
        raise Refused(detail, field="consortium.nodes", fix="`edgora compose --scenario FILE` writes one that fits")
    network_urls = _node_urls("network-url", network_url, config)
    public_urls = _node_urls("public-url", public_url, config)
    endpoints = [Endpoint(*pair) for pair in zip(network_urls, public_urls, strict=True)]
    if for_compose:
        return _genesis_for_compose(config, endpoints, folder, homes or folder)
    setup = ensure_setup(config, endpoints, folder, time.time_ns() // 1_000_000, homes)
    needs, terms = check_and_list_needs(rpc, setup.genesis), terms_of(setup.genesis, measure)
    document = {
        "genesis_id": "0x" + setup.genesis.id.hex(),
        "market_address": "0x" + setup.genesis.market_address.hex(),
        "validators": ["0x" + validator.address.hex() for validator in setup.genesis.validators],
        "folder": str(folder),
        "chain_id": setup.genesis.chain_id,
        "needs": needs,
        "terms": terms,
        "sellers": setup.scenario.consortium.sellers,
    }
    differences = describe_differences(setup, config)
    note = f"; it goes on with the scenario that it was made from: {differences}" if differences else ""
    summary = f"consortium {document['genesis_id']} of {len(setup.nodes)} nodes in {folder}{note}"
    return CommandResult(
        document, summary, *_describe_sellers(setup.genesis), *describe_terms(terms), *describe_needs(needs)
    )


def _genesis_for_compose(scenario: "Scenario", endpoints: "list[Endpoint]", folder: Path, homes: Path) -> CommandResult:
    from edgora.deploy.setup.run_folder import read_genesis
    from edgora.deploy.setup.volumes import prepare_volumes

    notes = prepare_volumes(scenario, endpoints, folder, homes, time.time_ns() // 1_000_000)
    genesis_id = "0x" + read_genesis(folder).id.hex()
    summary = f"consortium {genesis_id} of {len(endpoints)} nodes"
    return CommandResult({"genesis_id": genesis_id, "folder": str(folder), "notes": notes}, summary, *notes)


def _describe_sellers(founded: "Genesis") -> list[str]:
    from edgora.deploy.operate.votes import OPEN_NOTICE

    if not founded.is_open:
        return ["a seller gets tasks once a quorum has approved it or its wallet: edgora consortium sellers"]
    fix = "To choose the sellers, found it with --set consortium.sellers=approved, or see `edgora consortium sellers`"
    return [] if founded.is_development else [f"{OPEN_NOTICE}. {fix}"]


def _genesis_from_members(
    members: list[Path],
    folder: Path,
    homes: Path | None,
    scenario: "Scenario",
    measure: "ChainMeasure | None",
    rpc: str,
    home: Path | None,
) -> CommandResult:
    from edgora.deploy.setup.chain_terms import describe_terms, terms_of
    from edgora.deploy.setup.founding import found_consortium, read_member, sign_genesis
    from edgora.deploy.setup.funds import describe_needs

    if homes is None:
        raise Refused("the deployer's key needs a folder of its own, since all members get --folder", field="homes")
    # A wrong folder is refused before anything is written. Standard input can be read only once.
    if (
        home is not None
        and Path("-") not in members
        and read_member(home / "member.json") not in map(read_member, members)
    ):
        raise Refused(f"the keys in {home} are none of these members'", field="sign", fix="add its member.json")
    founded = found_consortium(scenario, members, folder, homes, time.time_ns() // 1_000_000)
    if home is not None:
        sign_genesis(home, folder)
    genesis_id, needs = "0x" + founded.id.hex(), check_and_list_needs(rpc, founded)
    terms = terms_of(founded, measure)
    return CommandResult(
        {
            "genesis_id": genesis_id,
            "folder": str(folder),
            "chain_id": founded.chain_id,
            "needs": needs,
            "terms": terms,
            "sellers": scenario.consortium.sellers,
        },
        f"consortium {genesis_id} of {len(members)} members in {folder}; each of them signs it: edgora keys sign",
        f"it is for chain {founded.chain_id}" + ("" if rpc else "; no chain was asked, since --rpc is not given"),
        *_describe_sellers(founded),
        *describe_terms(terms),
        *describe_needs(needs),
    )


def _load_for_chain(
    file: Path | None, settings: list[str], rpc: str, folder: Path | None = None
) -> "tuple[Scenario, ChainMeasure | None]":
    """Load a scenario, fitted to the chain at `rpc` if that is given. Raises Refused if they do not fit.

    If `folder` has a document already, what was derived for it stays: the chain's prices have moved since.
    """
    from edgora.adapters.chain.chain_deploy import check_evm_version
    from edgora.deploy.scenario import load
    from edgora.deploy.setup.chain import fitted_to_ganache
    from edgora.deploy.setup.chain_terms import fitted_settings, kept_settings, measure_chain
    from edgora.deploy.setup.run_folder import read_scenario
    from edgora.deploy.setup.stakes import DEVELOPMENT_CHAIN_ID, required_stake_gwei
    from edgora.wire.chain.development import is_for_development

    async def read_id(chain: "RpcChain") -> int:
        await check_evm_version(chain)
        return await chain.chain_id()

    stated_id = load(file, settings).chain.chain_id
    if rpc:
        chain_id = _on_chain(rpc, bytes(20), read_id)
        is_stated = stated_id != DEVELOPMENT_CHAIN_ID or f"chain.chain_id={stated_id}" in settings
        if is_stated and stated_id != chain_id:
            detail = f"chain.chain_id is {stated_id}, and the chain has id {chain_id}"
            raise Refused(detail, field="chain.chain_id", fix="leave it out, or give that chain's URL as --rpc")
        settings = [*settings, f"chain.chain_id={chain_id}"]
        fitted = asyncio.run(fitted_to_ganache(load(file, settings), with_scheme(rpc)))
        settings.append(f"consortium.id={fitted.consortium.id}")
    required_stake_gwei(load(file, ["chain.kind=rpc", *settings]))  # refuses terms that are only fit for play money
    stated = load(file, settings)
    if is_for_development(stated.chain.chain_id, stated.consortium.id):
        return stated, None
    measure = _on_chain(rpc, bytes(20), measure_chain) if rpc else None
    states_delay = any(setting.replace(" ", "").lower().startswith("chain.unbond_delay_s=") for setting in settings)
    derived = []
    if folder is not None and (folder / "genesis.bin").exists():
        derived = kept_settings(stated, read_scenario(folder))
    elif measure is not None:
        derived = fitted_settings(stated, measure, states_unbond_delay=states_delay)
    return load(file, [*derived, *settings]), measure


def check_and_list_needs(rpc: str, founded: "Genesis") -> "list[Need]":
    """Return who lacks ether; nobody if `rpc` is empty. Raises Refused if the chain does not fit the document."""
    from edgora.deploy.setup.chain import check_chain
    from edgora.deploy.setup.funds import read_needs

    async def read(chain: "RpcChain") -> "list[Need]":
        await check_chain(chain, founded)
        is_funded_by_deploy = founded.is_development
        return [] if is_funded_by_deploy else await read_needs(chain, founded)

    return _on_chain(rpc, founded.market_address, read) if rpc else []


def _on_chain[T](
    rpc: str, market: bytes, work: "Callable[[RpcChain], Awaitable[T]]", timeout_s: float = STARTUP_WAIT_S
) -> T:
    """Wait until the chain answers, and return the result of `work` on it."""
    from edgora.adapters.chain.rpc_chain import RpcChain

    async def run() -> T:
        chain = RpcChain(with_scheme(rpc), market)
        try:
            await retry_until_available(chain.latest, timeout_s)
            return await work(chain)
        finally:
            await chain.close()

    return asyncio.run(run())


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
    except KeyError, IndexError, ValueError:
        raise Refused(f"--{option} {patterns[0]}: only {{i}} and {{port}} may stand in braces", field=option) from None


@cli_command(needs_extra="node")
def deploy(folder: RunFolder = Path("run"), homes: Homes = None, rpc: RpcUrl = LOCAL_RPC_URL) -> CommandResult:
    """Deploy a consortium's settlement contract.

    If the consortium shares a contract with others, this creates its region in that contract. A second run changes
    nothing.
    """
    from edgora.adapters.chain.chain_deploy import Deployment
    from edgora.deploy.setup import chain as chain_setup
    from edgora.deploy.setup.funds import describe_needs, read_needs
    from edgora.deploy.setup.run_folder import read_deployer_key, read_genesis
    from edgora.wire.consortium.genesis import RegionGenesis

    genesis_document = read_genesis(folder)
    key = read_deployer_key(homes or folder, genesis_document)

    async def run(chain: "RpcChain") -> Deployment:
        await chain_setup.check_chain(chain, genesis_document)
        try:
            if genesis_document.is_development:
                await chain_setup.fund(chain, chain_setup.starting_balances(genesis_document))
                await chain_setup.fund_faucets(chain, key, genesis_document)
            return await chain_setup.deploy_once(chain, key, genesis_document, folder)
        except Refused as error:
            lacks_ether = error.field in {"sender", "chain"}
            if lacks_ether and (needs := await read_needs(chain, genesis_document)):
                error.fix = "; ".join(describe_needs(needs))
            raise

    deployment = _on_chain(rpc, genesis_document.market_address, run)
    summary = f"Settlement at {deployment.address}, code {deployment.code_hash}"
    if isinstance(genesis_document, RegionGenesis):
        summary += f"; it is a region of the shared contract 0x{genesis_document.regions.hex()}"
    return CommandResult(deployment, summary, *describe_needs(check_and_list_needs(rpc, genesis_document)))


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
    node: Annotated[
        list[str] | None,
        typer.Option(
            "--node",
            envvar="EDGORA_NODE",
            metavar="URL",
            help="A node that the allocators ask for live decisions. Repeatable.",
        ),
    ] = None,
) -> None:
    """Run one allocator for each node of the scenario, until Ctrl-C.

    If --scenario is a run folder, they end when its scenario changes, or a policy's file that it names.
    """
    from edgora.allocator import own_policies
    from edgora.deploy.launch.following import follow_scenario
    from edgora.deploy.launch.supervise import allocator_children, run_children
    from edgora.deploy.scenario import load

    follow_scenario(scenario, own_policies.FOLDER)
    config = load(scenario, settings or [])
    ports = [first_port + i for i in range(config.consortium.nodes)]
    urls = [f"http://{host}:{port}" for port in ports]
    summary = f"allocators: {', '.join(urls)}"
    if scenario is not None and (scenario / "genesis.bin").is_file():  # in a container, whose ports are not the host's
        summary = f"{len(ports)} allocators start" + (f", with the policy {config.policy}" if config.policy else "")
    announce_server(summary, {"allocators": urls}, as_json=as_json)
    children = allocator_children(config, redis, ports, host, jobs, nodes=node or ())
    raise typer.Exit(asyncio.run(run_children(children)))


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
    packages: Annotated[
        list[str] | None,
        typer.Option("--with", metavar="PACKAGE", help="Offer a native environment with this package too. Repeatable."),
    ] = None,
    chain: ChainProgram = None,
) -> None:
    """Run a platform on this machine until Ctrl-C.

    Starts a chain, the nodes (four by default), the allocators and the web page. The allocators use Redis if it is
    installed, and else an embedded bus. All state is kept in --folder for the next run, which applies what you
    have edited since, or says why it cannot.
    """
    from edgora.deploy.launch.processes import run_platform

    if not folder.parent.exists():
        raise Refused(f"{folder.parent} is not a folder", field="folder")
    on_ready = partial(announce_server, "", as_json=True) if as_json else None  # prints the JSON document
    raise typer.Exit(
        run_platform(
            folder,
            scenario,
            with_chain(settings, chain),
            progress,
            on_ready,
            lan_address(lan, address),
            verbose=verbose,
            with_allocators=not no_allocators,
            packages=packages or (),
        )
    )


def app_commands(app: typer.Typer) -> None:
    for command in (genesis, deploy, allocators, up):
        app.command()(command)
