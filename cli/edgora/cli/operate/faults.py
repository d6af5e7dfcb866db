"""Commands that inject faults into nodes, to see how the other nodes react: `break`, `faults`, `node lie`."""

import asyncio
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import msgspec
import typer

from edgora.cli.options import LOCAL_BOARD_URL, Json, RunFolder
from edgora.cli.output import CommandResult, announce_server, build_table, cli_command
from edgora.foundation.decoding import prepared
from edgora.wire.errors import Refused

if TYPE_CHECKING:
    from edgora.deploy.scenario import Scenario


_LIES = "equivocate, false_allocation, false_result, false_seal, false_slow, lost_chunk, wrong_chunk, full_mid_upload"


def _require_faults_allowed(scenario: "Scenario") -> None:
    if not scenario.faults.allowed:
        raise Refused(
            f"the scenario {scenario.name!r} does not allow faults",
            field="faults.allowed",
            fix="set `allowed = true` under [faults] in the scenario; never where money is real",
        )


@cli_command()
def break_(
    node: Annotated[
        int | None, typer.Argument(help="Number of the node. Omit it to show the state of all nodes.")
    ] = None,
    act: Annotated[
        str | None, typer.Argument(help="kill, pause, cut (disconnect from the network), lie or heal.")
    ] = None,
    lie: Annotated[str | None, typer.Argument(help=f"With lie: one of {_LIES}.")] = None,
    board: Annotated[str, typer.Option("--board", help="URL of the platform's web page.")] = LOCAL_BOARD_URL,
) -> CommandResult:
    """Break a node on purpose, or heal it.

    The platform's scenario must allow faults.
    """
    from edgora.adapters.faults.http_faults import HttpFaults
    from edgora.ports.faults import FaultOrder

    client = HttpFaults(board)
    if node is None:
        states = asyncio.run(client.nodes())
    else:
        try:
            order = msgspec.convert({"node": node, "act": act, "lie": lie}, prepared(FaultOrder))
        except msgspec.ValidationError as error:
            sentence, _, path = str(error).partition(" - at ")  # msgspec writes: SENTENCE - at `$.FIELD`
            field = path.strip("`$.") or None
            raise Refused(f"{field}: {sentence}", field=field, fix="see `edgora break --help`") from None
        states = (asyncio.run(client.act(order)),)
    rows = [(fault.index, fault.state, fault.lie or "none") for fault in states]
    return CommandResult({"nodes": states}, build_table("faults", "node | state | lie", rows))


@cli_command(needs_extra="node")
def faults(
    project: Annotated[str, typer.Option("--project", help="Compose project whose nodes may be broken.")],
    scenario: Annotated[Path, typer.Option("--scenario", help="The project's scenario file, which must allow faults.")],
    socket: Annotated[Path, typer.Option("--socket", help="Socket of the container engine.")] = Path(
        "/var/run/docker.sock"
    ),
    listen: Annotated[str, typer.Option("--listen", help="host:port to serve on.")] = "127.0.0.1:8090",
    name: Annotated[
        list[str] | None,
        typer.Option("--name", help="Host name to accept in requests; may be repeated. Default: localhost."),
    ] = None,
    as_json: Json = False,
) -> None:
    """Run a service that lets the web page break nodes in containers.

    Anyone who can reach this service can stop the project's nodes. Put it on a network that it shares only with the web
    page.
    """
    from edgora.adapters.faults.docker_faults import DockerFaults
    from edgora.adapters.net.web_server import WebServer
    from edgora.adapters.system_clock import SystemClock
    from edgora.board.app import parse_listen_address
    from edgora.board.faults import fault_service
    from edgora.deploy.launch.following import follow_scenario
    from edgora.deploy.scenario import load
    from edgora.foundation.stopping import stop_on_signal, wait_until_stopped

    follow_scenario(scenario)
    _require_faults_allowed(load(scenario))
    host, port = parse_listen_address(listen)

    async def serve() -> None:
        injector = DockerFaults(socket, project, SystemClock())
        app, stop = fault_service(injector, name or ["127.0.0.1", "localhost"]), stop_on_signal()
        try:
            web = await WebServer.serve(app, (host, port), grace_s=2, has_websockets=False)
            await wait_until_stopped(stop, web.serving)
            await web.stop()
        finally:
            await injector.close()

    message = f"faults: nodes of project {project} can be broken through {host}:{port}"
    announce_server(message, {"faults": f"http://{host}:{port}", "project": project}, as_json=as_json)
    asyncio.run(serve())


@cli_command(needs_extra="node")
def node_lie(
    word: Annotated[str | None, typer.Argument(help=f"{_LIES}, or none.")] = None,
    home: Annotated[Path, typer.Option("--home", help="The node's own folder, with its keys and data.")] = Path(
        "/node"
    ),
    folder: RunFolder = Path("/genesis"),
) -> CommandResult:
    """Make a node lie to the others, or show its current lie.

    The node's scenario must allow faults.
    """
    from edgora.deploy.launch.supervise import lie_file
    from edgora.deploy.setup.run_folder import read_genesis, read_scenario
    from edgora.node.lies import LieFile, parse_lie

    read_genesis(folder)  # raises Refused if this is not a run folder
    _require_faults_allowed(read_scenario(folder))
    if not (home / "signer.key").exists():
        raise Refused(f"{home} is not a node's folder", field="home", fix="give --home run/node0")
    stored_lie = LieFile(lie_file(home))
    if word is not None:
        stored_lie.choose(parse_lie(word))
    current_lie = stored_lie()  # reads the file
    return CommandResult({"lie": current_lie}, current_lie or "none")


def app_commands(app: typer.Typer) -> None:
    app.command("break")(break_)
    app.command()(faults)


def node_commands(app: typer.Typer) -> None:
    app.command("lie")(node_lie)
