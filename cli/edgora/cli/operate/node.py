"""`edgora node`: run, back up and restore one edge server."""

import asyncio
import math
import os
import sys
import tomllib
from contextlib import nullcontext
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from edgora.cli.operate import faults
from edgora.cli.operate.join import node_join
from edgora.cli.options import LOCAL_RPC_URL, Json, RpcUrl, RunFolder
from edgora.cli.output import CommandResult, announce_server, cli_command, console, print_json, print_wrapped, progress
from edgora.cli.waiting import retry_until_available
from edgora.reading.user_files import read_text
from edgora.wire.errors import EdgoraError, Unavailable
from edgora.wire.urls import base_url

if TYPE_CHECKING:
    from edgora.wire.ledger.members import Member


# A member document is a server's member.json. It holds the address of the server's peer link.
_BIND_HELP = "Default: all addresses, at the port in its member.json; 127.0.0.1 if it has no such file."

node_app = typer.Typer(help="Run, back up and restore one edge server.", no_args_is_help=True)


@node_app.command("run")
@cli_command(needs_extra="node")
def node_run(
    index: Annotated[
        int | None,
        typer.Option(
            "--index",
            min=0,
            help="Number of the server. Default: from the genesis document or, for a server that joined later, from "
            "the contract.",
        ),
    ] = None,
    folder: RunFolder = Path("/genesis"),
    home: Annotated[Path, typer.Option("--home", help="The node's own folder, with its keys and data.")] = Path(
        "/node"
    ),
    links: Annotated[
        str,
        typer.Option(
            help="Comma-separated host:port of every node's peer link, in node order. Default: from the "
            "member.json files."
        ),
    ] = "",
    link_bind: Annotated[str | None, typer.Option(help=f"host:port to listen on for other nodes. {_BIND_HELP}")] = None,
    listen: Annotated[str | None, typer.Option(help=f"host:port to serve the REST API on. {_BIND_HELP}")] = None,
    rpc: RpcUrl = LOCAL_RPC_URL,
    redis: Annotated[
        str,
        typer.Option(
            envvar="EDGORA_REDIS_URL", help="URL of the Redis server that the allocators use. Default: no allocator."
        ),
    ] = "",
    faucet_key: Annotated[
        Path | None, typer.Option(help="Development only: hand out free deposits, paid from this key's coins.")
    ] = None,
    as_json: Json = False,
    settings: Annotated[
        Path | None,
        typer.Option(help="TOML file of the node's settings, such as its ask. EDGORA_ variables override it."),
    ] = None,
    shared: Annotated[
        Path | None,
        typer.Option(
            "--from",
            help="The founders' shared genesis folder. The first start waits until all have signed and the contract "
            "is deployed, and copies it to --folder.",
        ),
    ] = None,
    install: Annotated[
        list[str] | None,
        typer.Option(help="Runtime to install first, unless it is there: python or onnx. May be repeated."),
    ] = None,
    follow: Annotated[
        bool,
        typer.Option(
            "--follow",
            help="Follow edits of the scenario in --folder: vote for its policies, and end if this node's terms change.",
        ),
    ] = False,
    join: Annotated[
        str,
        typer.Option(
            envvar="EDGORA_JOIN",
            help="URL of any running node, through which this one finds today's validators. A node without a ledger "
            "needs it once the founders are gone.",
        ),
    ] = "",
) -> None:
    """Run a node until it is interrupted."""
    from edgora.deploy.launch.following import end_when_changed
    from edgora.deploy.launch.scenario_votes import voting_for_edits
    from edgora.deploy.launch.supervise import LaunchConfig, node_children, run_children
    from edgora.deploy.setup.founding import copy_when_agreed, read_link_addresses, read_listen_addresses
    from edgora.deploy.setup.run_folder import read_endpoint, read_scenario
    from edgora.node.host.settings import read_settings

    runtimes_dir = read_settings(settings).runtimes_dir  # a wrong setting is refused before any wait
    for name in install or ():
        from edgora.deploy.setup.runtimes import install_with_progress

        install_with_progress(name, progress, folder=runtimes_dir)
    if shared is not None and not (folder / "genesis.bin").exists():
        asyncio.run(retry_until_available(partial(asyncio.to_thread, copy_when_agreed, shared, folder), math.inf))
    later_validators = _validators_through(base_url(join), home, folder) if join else []
    index = _find_server_number(home, folder, rpc) if index is None else index
    if follow:
        end_when_changed(partial(_own_part, folder, index), "this node's part of the scenario")
    scenario = read_scenario(folder)
    default_binds = read_listen_addresses(home)
    listen = listen or default_binds.api
    plan = LaunchConfig(
        home=home,
        genesis=folder,
        index=index,
        links=links.split(",") if links else read_link_addresses(folder),
        link_bind=link_bind or default_binds.links,
        listen=listen,
        chain_rpc=rpc,
        redis_url=redis,
        faucet_key=faucet_key,
        environment=_advert_defaults(folder, index, settings),
        settings_file=settings,
        faults=scenario.faults.allowed,
        delays_ms=scenario.delays_ms(index),
        later_validators=later_validators,
    )
    children = node_children(plan)
    on_all_addresses = listen.startswith(":")
    url = read_endpoint(home).network_url if on_all_addresses else f"http://{listen}"
    announce_server(f"node {index}: {url}", {"node": index, "url": url}, as_json=as_json)
    with voting_for_edits(folder, [home], progress.out) if follow else nullcontext():
        raise typer.Exit(asyncio.run(run_children(children)))


node_app.command("join")(node_join)


def _validators_through(url: str, home: Path, folder: Path) -> list["Member"]:
    """A first start waits for the node at `url`. A later one takes only what it proves, so that a liar cannot harm it."""
    from edgora.deploy.operate.entry import current_validators
    from edgora.deploy.setup.run_folder import read_genesis

    is_first_start = not any((home / name).exists() for name in ("consensus", "validators.bin", "voted"))
    ask = partial(current_validators, url, read_genesis(folder), with_moves=is_first_start)
    if is_first_start:
        return asyncio.run(retry_until_available(ask, math.inf))
    try:
        return asyncio.run(ask())
    except EdgoraError as error:
        print_wrapped(progress, f"warning: {error.detail}; going on with the validators that this node knows")
        return []


def _own_part(folder: Path, index: int) -> object:
    """Return all that a node takes from its folder's scenario."""
    from edgora.deploy.setup.run_folder import read_scenario

    scenario = read_scenario(folder)
    return scenario.environment(index), scenario.faults.allowed, scenario.delays_ms(index)


def _advert_defaults(folder: Path, index: int, settings: Path | None) -> dict[str, str]:
    """Return the scenario's advert settings as variables, without those that the operator has set."""
    from edgora.deploy.setup.founding import read_founders
    from edgora.deploy.setup.run_folder import read_scenario
    from edgora.node.host.settings import stated_settings

    scenario, own = read_scenario(folder), {*os.environ, *stated_settings(settings)}
    if scenario.servers and 0 < len(read_founders(folder)) <= index:  # it joined later, and is none of the demo's city
        own.add("EDGORA_ADVERT__ASK")
    return {name: value for name, value in scenario.environment(index).items() if name not in own}


def _find_server_number(home: Path, folder: Path, rpc: str) -> int:
    """Return the number of the server whose keys are in `home`.

    A founding member's number is in the genesis document. Other servers ask the contract, and wait until it has
    assigned a number. A server that has run before does not wait: it falls back to the number in its consensus.toml.
    """
    from edgora.adapters.chain.rpc_chain import RpcChain
    from edgora.deploy.setup.chain import server_id_of
    from edgora.deploy.setup.run_folder import read_genesis, read_node_keys

    genesis = read_genesis(folder)
    signer = read_node_keys(home).signing.address
    consensus_config = home / "consensus.toml"
    if signer in genesis.addresses:
        return genesis.addresses.index(signer)

    async def fetch_number() -> int:
        chain = RpcChain(rpc, genesis.market_address, chain_id=genesis.chain_id)
        query = partial(server_id_of, chain, genesis, signer)
        try:
            has_run_before = consensus_config.exists()
            return await retry_until_available(query, timeout_s=0 if has_run_before else math.inf)
        finally:
            await chain.close()

    try:
        return asyncio.run(fetch_number())
    except Unavailable:
        return int(tomllib.loads(read_text(consensus_config, "home"))["index"])


@node_app.command("unpace")
@cli_command(needs_extra="node")
def node_unpace(folder: RunFolder = Path("run")) -> CommandResult:
    """Let the nodes that start from this folder sell their processor.

    Removes the stated speeds, capacities and slots from the folder's scenario, and divides those servers' asks and
    forwarding fees by 1,000. It counts from each node's next start.
    """
    from edgora.deploy.setup.run_folder import read_genesis, read_scenario, write_scenario

    read_genesis(folder)  # refuses a folder that is none of a consortium
    stored = read_scenario(folder)
    scenario = stored.unpaced()
    if scenario != stored:
        write_scenario(folder, scenario)
    asks = [scenario.server(i).ask for i in range(scenario.consortium.nodes)]
    when = "already" if scenario == stored else "from their next start"
    summary = f"the servers of {folder} sell their processor {when}, at {', '.join(map(str, asks))} gwei/Mfuel"
    return CommandResult({"folder": str(folder), "changed": scenario != stored, "asks": asks}, summary)


@node_app.command("export")
@cli_command(needs_extra="node")
def node_export(
    home: Annotated[Path, typer.Option("--home", help="Folder of the node, which may be running.")],
    archive: Annotated[Path, typer.Argument(help="File to write (.tar.gz); - for stdout.")],
    as_json: Json = False,
) -> None:
    """Write a node's keys, log and ledger to an archive."""
    from edgora.node.host.backup import export_node

    to_stdout = str(archive) == "-"
    files = export_node(home, sys.stdout.buffer if to_stdout else archive)
    if as_json and not to_stdout:
        print_json({"archive": str(archive), "files": files})
    else:
        output = progress if to_stdout else console
        output.print(
            f"{files} files of {home} in the archive. It holds the node's keys: keep it secret", highlight=False
        )


@node_app.command("import")
@cli_command(needs_extra="node")
def node_import(
    archive: Annotated[Path, typer.Argument(help="Archive written by `edgora node export`; - for stdin.")],
    home: Annotated[Path, typer.Option("--home", help="Empty folder to restore into.")],
    votes: Annotated[
        bool, typer.Option("--votes", help="Need no new epoch. Safe only if it has not run since this backup was made.")
    ] = False,
) -> CommandResult:
    """Restore a node from an archive.

    The restored node first only observes, because it could contradict votes that the backup lacks. It gets its vote
    back by itself, at a new epoch.
    """
    from edgora.node.host.backup import import_node

    files = import_node(sys.stdin.buffer if str(archive) == "-" else archive, home, votes=votes)
    summary = f"{files} files restored into {home}; the node {'votes' if votes else 'observes, and votes again from a new epoch'}"
    return CommandResult({"home": str(home), "files": files, "votes": votes}, summary)


def app_commands(app: typer.Typer) -> None:
    faults.node_commands(node_app)
    app.add_typer(node_app, name="node")
