"""`edgora ledger`: show the ledger's status, blocks and work rounds, and diagnose why it orders no blocks.

A work round is a race by proof of work, in which the servers (`miners`) compete to publish a settlement batch first.
"""

from typing import Annotated

import typer

from edgora.cli.observe.ledger_model import Diagnosis, diagnose
from edgora.cli.observe.top_model import format_tokens, short_hex
from edgora.cli.observe.top_source import NodePoller, query_nodes
from edgora.cli.options import TIMEOUT_S, NodeUrls, Timeout
from edgora.cli.output import CommandResult, build_table, cli_command
from edgora.client.tools import format_ms
from edgora.wire import rest
from edgora.wire.errors import Unavailable

ledger_app = typer.Typer(help="Inspect the ledger, and find out why it is stalled.", no_args_is_help=True)


async def _fetch_diagnosis(poller: NodePoller) -> Diagnosis:
    probes, found = await poller.judge_ledger()
    if found is None:
        problems = "; ".join(f"{probe.url} {probe.problem}" for probe in probes)
        raise Unavailable(
            f"no node answers: {problems}", field="node", fix="give the URL of a running node with --node"
        )
    return diagnose(probes, found)


@ledger_app.command("status")
@cli_command()
def ledger_status(node: NodeUrls = None, timeout: Timeout = TIMEOUT_S) -> CommandResult:
    """Show whether each validator can vote, its height, and what it waits for."""
    diagnosis = query_nodes(node, timeout, _fetch_diagnosis)
    rows = [
        (
            row.index,
            "yes" if row.votes else "no",
            "-" if row.links is None else f"{row.links} of {len(diagnosis.validators)}",
            f"{row.height:,}",
            "-" if row.view is None else row.view,
            row.says,
        )
        for row in diagnosis.validators
    ]
    columns = "validator | can vote | connected | height | view | says"
    return CommandResult(diagnosis, diagnosis.sentence, build_table("ledger", columns, rows), success=diagnosis.commits)


@ledger_app.command("why")
@cli_command()
def ledger_why(node: NodeUrls = None, timeout: Timeout = TIMEOUT_S) -> CommandResult:
    """Explain why the ledger orders no blocks.

    Names the missing validators, suggests a fix, and reports problems with the chain and with engines. Exits with 1
    if no block can be ordered.
    """
    diagnosis = query_nodes(node, timeout, _fetch_diagnosis)
    lines = [
        diagnosis.sentence,
        *(f"  {cause}" for cause in diagnosis.causes),
        *(f"chain: {line}" for line in diagnosis.chain),
        *diagnosis.engines,
    ]
    if diagnosis.fix is not None:
        lines.append(f"fix: {diagnosis.fix}")
    return CommandResult(diagnosis, *lines, success=diagnosis.commits)


@ledger_app.command("blocks")
@cli_command()
def ledger_blocks(
    node: NodeUrls = None,
    last: Annotated[int, typer.Option("--last", min=1, max=200, help="Number of blocks to show.")] = 20,
    timeout: Timeout = TIMEOUT_S,
) -> CommandResult:
    """Show the newest blocks: age, proposer, transactions and signers."""

    async def fetch(poller: NodePoller) -> tuple[rest.BlockPage, rest.Info]:
        page = await poller.get(f"/v1/blocks?limit={last}", rest.BlockPage)
        return page, await poller.get("/v1/info", rest.Info)

    page, info = query_nodes(node, timeout, fetch)
    rows = [
        (
            f"{block.height:,}",
            format_ms(max(0, info.time_ms - block.time_ms)),
            _server_id(block, block.proposer),
            ", ".join(f"{count} {kind}" for kind, count in block.kinds.items()) or "-",
            block.refused or "-",
            _certified_by(block),
            short_hex(block.hash),
        )
        for block in page.items
    ]
    columns = "height | ago | proposer | transactions | refused | certified by | hash"
    return CommandResult(page, build_table("blocks", columns, rows))


def _server_id(block: rest.BlockSummary, index: int) -> int:
    return block.servers[index] if 0 <= index < len(block.servers) else index


def _certified_by(block: rest.BlockSummary) -> str:
    if block.signers:
        return ", ".join(str(_server_id(block, index)) for index in block.signers)
    return "by a later block" if block.certified else "not yet"


@ledger_app.command("work")
@cli_command()
def ledger_work(
    node: NodeUrls = None,
    last: Annotated[int, typer.Option("--last", min=1, max=200, help="Number of work rounds to show.")] = 10,
    timeout: Timeout = TIMEOUT_S,
) -> CommandResult:
    """Show the newest work rounds, and each server's reputation, hash power and rewards."""
    page = query_nodes(node, timeout, lambda poller: poller.get(f"/v1/work?limit={last}", rest.WorkPage))
    if not page.miners:
        return CommandResult(page, "there are no work rounds: this consortium has none, or no batch has frozen yet")
    miner_rows = [
        (
            miner.server,
            f"{miner.reputation:.2f}",
            f"{miner.power} of {miner.limit}",
            miner.wins,
            miner.orphans,
            miner.published,
            format_tokens(miner.reward),
            miner.reasons[-1].sentence if miner.reasons else "no task yet",
        )
        for miner in page.miners
    ]
    columns = "server | reputation | hash power | wins | orphans | published | reward | its last task"
    miners = build_table("servers", columns, miner_rows)
    round_rows = [
        (
            work_round.round,
            ", ".join(f"{grant.server}: {grant.power}" for grant in work_round.grants),
            work_round.policy if work_round.proposer is None else f"{work_round.policy}, by {work_round.proposer}",
            "open" if work_round.winner is None else work_round.winner,
            "-" if work_round.took_ms is None else format_ms(work_round.took_ms),
            ", ".join(map(str, work_round.orphans)) or "-",
            "-" if work_round.published is None else work_round.published,
        )
        for work_round in page.items
    ]
    columns = "round | hash power | granted by | winner | took | orphans | published batch"
    return CommandResult(page, miners, build_table("work rounds", columns, round_rows))


def app_commands(app: typer.Typer) -> None:
    app.add_typer(ledger_app, name="ledger")
