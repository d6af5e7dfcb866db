"""`edgora node join`: make this machine a seller of a running consortium, and run it."""

import asyncio
import os
import socket
import time
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from edgora.cli.operate.server import ask_creation_block
from edgora.cli.options import LOCAL_RPC_URL, GenesisId, Json, RpcUrl
from edgora.cli.output import announce_server, cli_command, print_wrapped, progress
from edgora.cli.use.payments import AcceptCode, YesFlag
from edgora.cli.waiting import retry_until_available
from edgora.wire.errors import Refused, Unavailable
from edgora.wire.urls import base_url

if TYPE_CHECKING:
    from edgora.deploy.setup.run_folder import Endpoint
    from edgora.wire import rest


@cli_command(needs_extra="node")
def node_join(
    node: Annotated[str, typer.Argument(envvar="EDGORA_NODE", help="URL of any node of the consortium.")],
    home: Annotated[
        Path, typer.Option("--home", help="The server's own folder. The first start creates its keys there.")
    ] = Path("seller"),
    key: Annotated[
        Path | None,
        typer.Option(
            "--key",
            help="Key file of the wallet that pays the stake, and owns it and the earnings. Many servers can share "
            "it. Default: the server's own key, which gets play money on a development chain.",
        ),
    ] = None,
    url: Annotated[
        str,
        typer.Option(
            "--url",
            help="URL at which the other nodes reach this one; {host} stands for the host name. Default: that of the "
            "last start, or port 8100 of this machine's address.",
        ),
    ] = "",
    public_url: Annotated[str, typer.Option(help="URL at which users reach it. Default: --url.")] = "",
    listen: Annotated[
        str | None, typer.Option(help="host:port to serve the REST API on. Default: the port of --url.")
    ] = None,
    rpc: RpcUrl = LOCAL_RPC_URL,
    genesis_id: GenesisId = None,
    settings: Annotated[
        Path | None,
        typer.Option(help="TOML file of the node's settings, such as its ask. EDGORA_ variables override it."),
    ] = None,
    yes: YesFlag = False,
    as_json: Json = False,
    accept_code: AcceptCode = None,
) -> None:
    """Sell this machine's processor to a consortium, until interrupted.

    The first start pays the stake. The same command starts the server again, and pays nothing. Unless the consortium is
    open, a quorum must approve the server, or the wallet of --key.
    """
    from edgora.cli.operate.staking import ensure_registered
    from edgora.deploy.launch.supervise import LaunchConfig, node_children, run_children
    from edgora.deploy.setup.addresses import default_link_address, default_listen_addresses
    from edgora.deploy.setup.joining import check_answer, save_answer, saved_endorsement
    from edgora.node.host.settings import read_settings, stated_settings

    node = base_url(node)
    read_settings(settings)  # a wrong setting is refused before anything is paid
    if (home / "signer.key").exists() and not (home / "genesis.bin").exists():
        fix = "start that node with `edgora node run`, or take an empty folder"
        raise Refused(f"{home} holds the keys of a node that this command did not make", field="home", fix=fix)
    answer = _ask(node, home)
    genesis, founders_links, later_validators = check_answer(answer, home, genesis_id)
    endpoint = _endpoint(home, node, url, public_url)
    usual = default_listen_addresses(endpoint.network_url, default_link_address(endpoint.network_url))
    listen = listen or usual.api
    _check_free(listen)
    save_answer(answer, genesis, home)
    _prepare_home(home, endpoint)
    has_run = (home / "consensus.toml").exists()  # then it has its stake, and must not wait for a node that is away
    index = ensure_registered(
        home,
        genesis,
        key,
        rpc,
        partial(_check_before_paying, answer, endpoint.network_url),
        yes=yes,
        approved_wallets=answer.approved_wallets,
        accept_code=accept_code,
        block_hint=(0 if has_run else ask_creation_block(node)) or answer.chain_block,
    )
    told = {
        "EDGORA_CONTRACT_BLOCK": answer.chain_block,
        "EDGORA_ENGINE_GENERATION": answer.engine_generation,
        "EDGORA_ENDORSEMENT": saved_endorsement(home).hex(),
    }
    stated = {*os.environ, *stated_settings(settings)}
    plan = LaunchConfig(
        home=home,
        genesis=home,
        index=index,
        links=founders_links,
        link_bind="127.0.0.1:0",  # a seller dials all its links itself
        listen=listen,
        chain_rpc=rpc,
        environment={name: str(value) for name, value in told.items() if name not in stated},
        settings_file=settings,
        later_validators=later_validators,
    )
    children = node_children(plan)
    announce_server(
        f"node {index}: {endpoint.network_url}", {"node": index, "url": endpoint.network_url}, as_json=as_json
    )
    raise typer.Exit(asyncio.run(run_children(children)))


async def _check_before_paying(answer: "rest.Joining", url: str) -> None:
    from edgora.deploy.setup.joining import check_entry, private_url_warning

    await check_entry(answer)
    if warning := await asyncio.to_thread(private_url_warning, url, answer):
        print_wrapped(progress, warning)


def _ask(node: str, home: Path) -> "rest.Joining":
    from edgora.deploy.operate.approvals import TIMEOUT_S, request_json
    from edgora.deploy.setup.joining import saved_answer
    from edgora.outbound.clients import http_client
    from edgora.wire import rest

    saved = saved_answer(home)
    with http_client(timeout=TIMEOUT_S) as http:
        request = partial(request_json, http, f"{node}/v1/joining", rest.Joining)
        try:
            return request() if saved else asyncio.run(retry_until_available(partial(asyncio.to_thread, request)))
        except Unavailable as error:
            if saved is None:
                raise
            print_wrapped(progress, f"{error.detail}; going on with the validators of the last start")
            return saved


def _endpoint(home: Path, node: str, url: str, public_url: str) -> "Endpoint":
    from edgora.deploy.setup.addresses import check_publishable, default_link_address
    from edgora.deploy.setup.joining import default_url
    from edgora.deploy.setup.run_folder import Endpoint, read_endpoint

    url, public_url = (given.replace("{host}", socket.gethostname()) for given in (url, public_url))
    check_publishable(url, public_url)
    for given in filter(None, (url, public_url)):
        default_link_address(given)  # refuses what is no URL of a host
    if not url and (home / "endpoint.json").exists():
        last = read_endpoint(home)
        return Endpoint(last.network_url, public_url or last.public_url)
    url = url or default_url(node)
    return Endpoint(url, public_url or url)


def _check_free(listen: str) -> None:
    """Refuse a port that the node could not open, while no stake is paid yet."""
    from edgora.wire.consortium.genesis import LinkEndpoint

    at = LinkEndpoint.parse(f"*{listen}" if listen.startswith(":") else listen, "listen")
    family = socket.AF_INET6 if ":" in at.host else socket.AF_INET
    try:
        socket.create_server((at.host.strip("*"), at.port), family=family).close()
    except OSError as error:
        fix = "stop what uses it, or give another port in --url or --listen"
        raise Refused(f"the seller cannot listen at {listen}: {error.strerror}", field="listen", fix=fix) from None


def _prepare_home(home: Path, endpoint: "Endpoint") -> None:
    from edgora.deploy.setup.founding import move_member
    from edgora.deploy.setup.run_folder import NodeKeys, read_endpoint, write_home

    if not (home / "signer.key").exists():
        write_home(home, NodeKeys.generate(), endpoint)
    elif read_endpoint(home) != endpoint:
        move_member(home, endpoint.network_url, endpoint.public_url, links="", time_ms=time.time_ns() // 10**6)
