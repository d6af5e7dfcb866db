"""`edgora gateway`: plain REST in front of the user's key."""

import asyncio
import os
import shlex
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer

from edgora.cli.options import GenesisId, Json, KeyFile, NodeUrls, nodes_or_local
from edgora.cli.output import announce_server, cli_command, progress
from edgora.foundation.stopping import stop_on_signal
from edgora.wire.errors import Refused


@cli_command(needs_extra="gateway")
def gateway(
    listen: Annotated[
        str, typer.Option(help="HOST:PORT to serve on. Beyond loopback, set the token in EDGORA_GATEWAY_TOKEN.")
    ] = "127.0.0.1:8070",
    limit: Annotated[
        str | None,
        typer.Option(help="The most to spend, over all its starts. Default: 0.01ether, or 10ether with --play."),
    ] = None,
    offer: Annotated[
        list[str] | None,
        typer.Option(metavar="[NAME=]PATH", help="A module, script or model for callers to run; may be repeated."),
    ] = None,
    name: Annotated[
        list[str] | None, typer.Option(help="A host name by which callers reach it; may be repeated.")
    ] = None,
    origin: Annotated[
        list[str] | None, typer.Option(help="A web page that may use it, as http://localhost:3000; may be repeated.")
    ] = None,
    play: Annotated[bool, typer.Option("--play", help="Use a key of its own, and play money from the faucet.")] = False,
    published_on_loopback: Annotated[
        bool,
        typer.Option(
            "--published-on-loopback", help="With --play, in a container whose port only loopback reaches: no token."
        ),
    ] = False,
    inside: Annotated[
        bool, typer.Option("--inside", help="Use the servers' addresses inside the deployment's network.")
    ] = False,
    node: NodeUrls = None,
    key: KeyFile = None,
    genesis_id: GenesisId = None,
    as_json: Json = False,
    channels: Annotated[
        bool, typer.Option("--channels", help="Answer in one round trip, and certify answers afterwards.")
    ] = False,
    folder: Annotated[
        Path | None,
        typer.Option(help="Where jobs and uploads outlive it. Default: in ~/.edgora/gateways, by its key and address."),
    ] = None,
) -> None:
    """Serve plain REST for curl and other clients, until Ctrl-C.

    The gateway holds your key. It seals each input, pays within a limit, and checks each result. It also speaks the
    Open Inference Protocol and OpenAI's embeddings.
    """
    from edgora.cli.use.ue_client import open_client
    from edgora.client import Wallet
    from edgora.client.tools import edgora_home, format_money
    from edgora.gateway.jobs.folder import own_token, play_wallet
    from edgora.gateway.jobs.store import NoFolder
    from edgora.gateway.server import serve
    from edgora.gateway.settings import DEFAULT_LIMIT, PLAY_LIMIT, TOKEN_VARIABLE, GatewaySettings, curl_line
    from edgora.web.own_hosts import named_origins
    from edgora.wire.chain.coins import parse_wei

    host, _, port = listen.rpartition(":")
    if not (port.isascii() and port.isdigit() and len(port) <= 5 and int(port) <= 65_535):
        raise Refused(f"{listen!r} is not of the form HOST:PORT", field="listen", fix="give --listen 127.0.0.1:8070")
    if play and key is not None:
        raise Refused("--play makes a key of its own", field="key", fix="leave one of the two out")
    settings = GatewaySettings(
        host=host.strip("[]") or "127.0.0.1",
        port=int(port),
        limit=(PLAY_LIMIT if play else DEFAULT_LIMIT) if limit is None else parse_wei(limit, "limit"),
        token=os.environ.get(TOKEN_VARIABLE, "").strip(),
        names=tuple(given.lower() for given in name or ()),
        origins=(*(given.lower().rstrip("/") for given in origin or ()), *named_origins()),
        offered=_offered(offer or []),
        is_play=play,
        channels=channels,
        is_published_on_loopback=published_on_loopback,
    )
    if play:
        wallet = Wallet.generate()
    else:
        with open_client(node, key, genesis_id) as client:  # it checks and keeps the pin, as for any other command
            wallet, genesis_id = client.wallet, f"0x{client.trust.id.hex()}"

    whose = "play" if play else f"0x{wallet.address.hex()}"
    default = edgora_home() / "gateways" / f"{whose}-{settings.host}-{settings.port}".replace(":", "_")
    token_file = None
    if not (play or settings.token):
        token, token_file = own_token(default if folder is None else folder.expanduser())
        settings = replace(settings, token=token)

    def announce(url: str, kept: Path | None) -> None:
        owner = play_wallet(kept, wallet) if play and kept else wallet
        document = {
            "gateway": url,
            "address": f"0x{owner.address.hex()}",
            "limit_wei": str(settings.limit),
            "folder": kept and str(kept),
            "token_file": token_file and str(token_file),
        }
        money = format_money(settings.limit) + (" to play with" if play else "")
        announce_server(f"gateway: {url}; limit: {money}; Ctrl-C ends it", document, as_json=as_json)
        if not as_json and not published_on_loopback:  # which port the container's is published as, it cannot know
            shown = f"$(cat {shlex.quote(str(token_file))})" if token_file else f"${TOKEN_VARIABLE}"
            header = f' -H "Authorization: Bearer {shown}"' if settings.token else ""
            progress.print(f"try: {curl_line(url)}{header}", highlight=False, markup=False, soft_wrap=True)

    def run(kept: Path | None) -> None:
        server = serve(replace(settings, folder=kept), nodes_or_local(node), wallet, genesis_id, inside=inside)
        asyncio.run(_until_signal(server, lambda url: announce(url, kept)))

    try:
        run(default if folder is None else folder.expanduser())
    except NoFolder as error:  # a container's home may be read-only. Without a folder, a restart renews the limit
        if folder is not None or not play or (settings.port and default.is_dir()):
            raise
        warning = f"{error.detail}; so jobs and idempotency keys end with this gateway. To keep them, give --folder"
        progress.print(warning, highlight=False, markup=False, soft_wrap=True)
        run(None)


def _offered(given: list[str]) -> dict[str, Path]:
    offered: dict[str, Path] = {}
    for text in given:
        name, equals, path = text.partition("=")
        if not equals or os.path.lexists(text):
            name, path = Path(text).absolute().name, text
        if not path or name in offered:
            raise Refused(f"--offer {text!r} needs a path, and a name of its own", field="offer", fix="write NAME=PATH")
        offered[name] = Path(path).expanduser()
    return offered


async def _until_signal(server: AbstractAsyncContextManager[str], announce: Callable[[str], None]) -> None:
    stop = stop_on_signal()
    async with server as url:
        announce(url)
        await stop.wait()


def app_commands(app: typer.Typer) -> None:
    app.command()(gateway)
