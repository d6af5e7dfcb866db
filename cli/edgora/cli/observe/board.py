"""`edgora board`: the web page that shows a running platform."""

from typing import Annotated

import typer

from edgora.cli.options import LOCAL_NODES, Json
from edgora.cli.output import announce_server, cli_command
from edgora.wire.urls import with_scheme


@cli_command(needs_extra="node")
def board(
    node: Annotated[
        list[str] | None,
        typer.Option(
            "--node",
            envvar="EDGORA_NODE",
            help="URL of a node; may be repeated. The other nodes are discovered from it.",
        ),
    ] = None,
    listen: Annotated[str, typer.Option("--listen", help="host:port to serve the page on.")] = "127.0.0.1:8080",
    inside: Annotated[
        bool,
        typer.Option(
            "--inside",
            help="The --node URLs work only inside the deployment's network, so call the other nodes there too.",
        ),
    ] = False,
    scenario: Annotated[str, typer.Option("--scenario", help="Name to show on the page.")] = "",
    faults: Annotated[
        str,
        typer.Option(
            "--faults", help="URL of the `edgora faults` service, which enables the panel for breaking nodes."
        ),
    ] = "",
    model: Annotated[
        list[str] | None,
        typer.Option(
            "--model", help="What Try it offers first: classify, detect, embed, or the folder of a ready model."
        ),
    ] = None,
    as_json: Json = False,
    chain_rpc: Annotated[
        str, typer.Option(help="URL of the chain that the page offers to add to a wallet. Every visitor sees it.")
    ] = "",
    allocator: Annotated[str, typer.Option(help="URL of an allocator, on which every visitor may try solvers.")] = "",
) -> None:
    """Serve a web page that shows a running platform, until Ctrl-C.

    It relays the page's requests to the validators, so browsers need only its port.
    """
    from edgora.board.app import parse_listen_address, run_board
    from edgora.board.settings import BoardSettings, board_origins

    host, port = parse_listen_address(listen)
    nodes = tuple(map(with_scheme, node or LOCAL_NODES[:1]))
    settings = BoardSettings(
        nodes=nodes,
        inside=inside,
        host=host,
        port=port,
        scenario=scenario,
        faults=faults,
        models=tuple(model or ()),
        chain_rpc=chain_rpc,
        allocator=allocator,
    )
    [page, *_] = board_origins(host, port)
    announce_server(f"board: {page}; Ctrl-C ends it", {"board": page}, as_json=as_json)
    run_board(settings)


def app_commands(app: typer.Typer) -> None:
    app.command()(board)
