"""`edgora doctor` checks whether this machine can run a node. `edgora status` shows the state of running nodes."""

import asyncio
import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from edgora.cli.options import TIMEOUT_S, NodeUrls, Timeout
from edgora.cli.output import CommandResult, build_table, cli_command, progress

if TYPE_CHECKING:
    from edgora.wire.rest import Status


_LOCAL_PORTS = (8080, 8100, 8110, 8120, 8130, 8545)
"""The ports of a local platform: the board, the four nodes and the chain."""
_MAX_ROUND_TRIP_MS = 60_000
"""No node waits this long for an answer, so it cannot have measured more."""
_NOTED_PARTS = frozenset(("bus", "allocator", "policy"))
"""Without these, other plans decide, and no task or payment fails. The board's banner has the same list."""


@cli_command(needs_extra="node")
def doctor(
    node: Annotated[
        list[str] | None, typer.Option("--node", help="Also check the running node at this URL; may be repeated.")
    ] = None,
    port: Annotated[
        list[int] | None,
        typer.Option("--port", help="Port that must be free; may be repeated. Default: the ports of a local platform."),
    ] = None,
    rpc: Annotated[str | None, typer.Option("--rpc", help="Also check the chain at this JSON-RPC URL.")] = None,
    folder: Annotated[
        Path,
        typer.Option(
            "--folder",
            help="Folder for the node's data. If it holds a genesis document, the founding validators are checked too.",
        ),
    ] = Path(),
    slots: Annotated[int, typer.Option(help="Number of parallel tasks in the speed test; 0 skips the test.")] = 2,
    home: Annotated[
        Path | None,
        typer.Option(
            "--home",
            help="The node's own folder, whose disk is measured, and whose node is checked if it has run. Default: --folder.",
        ),
    ] = None,
) -> CommandResult:
    """Check whether this machine is ready to run a node.

    Checks ports, disk, clocks, chain and WASM engine, and measures the speed that a node here can advertise.
    A running node fails the check if it does not sell or is not paid.
    """
    from edgora.deploy.operate.doctor import examine, find_validators
    from edgora.deploy.setup.founding import read_founders
    from edgora.deploy.setup.run_folder import read_endpoint, read_genesis, read_scenario

    has_genesis = (folder / "genesis.bin").exists()
    engine = read_genesis(folder).engine if has_genesis else None
    founders = read_founders(folder) if has_genesis and not node else []
    has_run = home is not None and not node and os.access(home / "consensus.toml", os.F_OK)
    own_url = read_endpoint(home).public_url if home is not None and has_run else ""
    members = [(founder.public_url, founder.links) for founder in founders]
    members = members and asyncio.run(find_validators(members, own_url))
    urls = node or list(filter(None, dict.fromkeys([*(url for url, _ in members), own_url])))
    scenario = read_scenario(folder) if (folder / "scenario.json").exists() else None
    checks_deployment = bool(urls or rpc)
    default_ports = () if checks_deployment else _LOCAL_PORTS  # a running deployment may rightly occupy them
    top_speed = max(scenario.server(i).speed or 0 for i in range(scenario.consortium.nodes)) if scenario else 0
    with progress.status("examining"):
        findings = asyncio.run(
            examine(
                ports=default_ports if port is None else port,
                folder=home or folder,
                nodes=urls,
                links=[link for _, link in members if link],
                chain_rpc=rpc,
                slots=slots,
                genesis_engine=engine,
                advertised=top_speed,
            )
        )
    good = all(finding.verdict != "bad" for finding in findings)
    rows = [(finding.name, finding.verdict, finding.sentence, finding.fix or "") for finding in findings]
    return CommandResult(
        {"ok": good, "findings": findings}, build_table("doctor", "what | verdict | finding | fix", rows), success=good
    )


@cli_command()
def status(
    node: NodeUrls = None,
    timeout: Timeout = TIMEOUT_S,
    spare: Annotated[
        int | None,
        typer.Option(min=0, help="Exit with 1 unless the consortium is sure to survive this many more failures."),
    ] = None,
) -> CommandResult:
    """Show whether the ledger runs, how many more failures it can take, what each node waits for, and what is broken.

    Nodes that you do not list are discovered through the ones that you do. A table has the round trips between servers.
    The worst news comes last.
    """
    from edgora.cli.observe.top_source import NodePoller, query_nodes

    probes, found = query_nodes(node, timeout, NodePoller.judge_ledger)
    entries, rows = [], []
    for probe in probes:
        sentence = probe.problem if probe.status is None else _node_sentence(probe.status)
        entries.append({"url": probe.url, "status": probe.status, "sentence": sentence})
        height = probe.status.committed_height if probe.status else "-"
        view = probe.status.view if probe.status else "-"
        rows.append((probe.url, height, view, sentence))
    table = build_table("consensus", "node | height | view | why", rows)
    statuses = {probe.status.server: probe.status for probe in probes if probe.status is not None}
    if found is None:
        return CommandResult({"nodes": entries, "tolerance": None, "broken": []}, table, success=False)
    good = spare is None or found.spare >= spare
    broken = _broken_parts({server: one.broken for server, one in sorted(statuses.items())})
    document = {"nodes": entries, "tolerance": found, "broken": list(broken.values())}
    notes = [line for part, line in broken.items() if part in _NOTED_PARTS]
    failures = [line for part, line in broken.items() if part not in _NOTED_PARTS]
    worst_last = (*failures, found.sentence) if found.spare < 0 else (found.sentence, *failures)
    is_well = found.spare >= 0 and len(found.voting) == len(next(iter(statuses.values())).voters)
    lines = (found.sentence, *notes, *failures) if is_well else (*notes, *worst_last)
    trips = build_table("round trips", "from | to the other servers", _round_trip_rows(statuses))
    return CommandResult(document, table, trips, *lines, success=good)


def _node_sentence(status: "Status") -> str:
    if alarm := status.trouble("alarm"):
        return f"voting has stopped for good: {alarm}"
    trouble = status.reach_trouble or status.sales_trouble
    return f"{status.sentence}; {trouble}" if trouble else status.sentence


def _round_trip_rows(statuses: Mapping[int, "Status"]) -> list[tuple[str, str]]:
    """Each row names all validators, and the sellers that its server has measured."""
    rows = []
    for server, one in sorted(statuses.items()):
        measured = {int(key): ms for key, ms in one.round_trips_ms.items() if re.fullmatch("[0-9]{1,5}", key)}
        others = sorted({*measured, *(voter.index for voter in one.voters)} - {server})
        trips = (f"{other}: {_format_round_trip(measured.get(other))}" for other in others)
        rows.append((f"server {server}", ", ".join(trips)))
    return rows


def _format_round_trip(ms: float | None) -> str:
    if ms is None or not 0 <= ms <= _MAX_ROUND_TRIP_MS:
        return "unknown"
    return f"{ms:.1f} ms" if ms < 10 else f"{ms:.0f} ms"


def _broken_parts(by_server: Mapping[int, Mapping[str, str]]) -> dict[str, str]:
    """Return a line for each part that some node finds broken, in the words of the first such node."""
    lines = {}
    for part in dict.fromkeys(part for broken in by_server.values() for part in broken):
        servers = [server for server, broken in by_server.items() if part in broken]
        names = f"node{'s' * (len(servers) > 1)} {', '.join(map(str, servers))}"
        lines[part] = f"{'note from' if part in _NOTED_PARTS else 'broken for'} {names}: {by_server[servers[0]][part]}"
    return lines


def app_commands(app: typer.Typer) -> None:
    app.command()(doctor)
    app.command()(status)
