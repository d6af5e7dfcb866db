"""`edgora ledger`: show the ledger's status, blocks and work rounds, and diagnose why it orders no blocks."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Annotated, TypeVar

import httpx2
import typer

from edgora.cli.ledger_model import Verdict, judge
from edgora.cli.options import TIMEOUT_S, Nodes, Timeout, on_localhost
from edgora.cli.output import Answer, grid, verb
from edgora.cli.top_model import short, span, token
from edgora.cli.top_source import Watch
from edgora.wire import rest
from edgora.wire.errors import Unavailable

__all__ = ["app_commands"]

T = TypeVar("T")
ledger_app = typer.Typer(help="Inspect the ledger, and find out why it is stalled.", no_args_is_help=True)


def _query(node: list[str] | None, timeout_s: float, ask: Callable[[Watch], Awaitable[T]]) -> T:
    async def run() -> T:
        async with httpx2.AsyncClient() as http:
            return await ask(Watch(http, on_localhost(node), timeout_s))

    return asyncio.run(run())


async def _verdict(watch: Watch) -> Verdict:
    views = await watch.views()
    if all(view.status is None for view in views):
        said = "; ".join(f"{view.url} {view.problem}" for view in views)
        raise Unavailable(f"no node answers: {said}", field="node", fix="give the URL of a running node with --node")
    return judge(views)


@ledger_app.command("status")
@verb()
def ledger_status(node: Nodes = None, timeout: Timeout = TIMEOUT_S) -> Answer:
    """Show whether each validator can vote, its height, and what it waits for."""
    found = _query(node, timeout, _verdict)
    rows = [
        (
            row.index,
            "yes" if row.votes else "no",
            "-" if row.links is None else f"{row.links} of {len(found.validators)}",
            f"{row.height:,}",
            "-" if row.view is None else row.view,
            row.says,
        )
        for row in found.validators
    ]
    columns = "validator | can vote | connected | height | view | says"
    return Answer(found, found.sentence, grid("ledger", columns, rows), good=found.commits)


@ledger_app.command("why")
@verb()
def ledger_why(node: Nodes = None, timeout: Timeout = TIMEOUT_S) -> Answer:
    """Explain why the ledger orders no blocks.

    Names the missing validators, suggests a fix, and reports problems with the chain. Exits with 1 if no block can be
    ordered.
    """
    found = _query(node, timeout, _verdict)
    said = [found.sentence, *(f"  {cause}" for cause in found.causes), *(f"chain: {line}" for line in found.chain)]
    if found.fix is not None:
        said.append(f"fix: {found.fix}")
    return Answer(found, *said, good=found.commits)


@ledger_app.command("blocks")
@verb()
def ledger_blocks(
    node: Nodes = None,
    last: Annotated[int, typer.Option("--last", min=1, max=200, help="Number of blocks to show.")] = 20,
    timeout: Timeout = TIMEOUT_S,
) -> Answer:
    """Show the newest blocks: age, proposer, transactions and signers."""

    async def ask(watch: Watch) -> tuple[rest.BlockPage, rest.Info]:
        page = await watch.get(f"/v1/blocks?limit={last}", rest.BlockPage)
        return page, await watch.get("/v1/info", rest.Info)

    page, info = _query(node, timeout, ask)
    rows = [
        (
            f"{block.height:,}",
            span(max(0, info.time_ms - block.time_ms)),
            block.proposer,
            ", ".join(f"{count} {kind}" for kind, count in block.kinds.items()) or "-",
            block.refused or "-",
            ", ".join(map(str, block.signers)) or ("by a later block" if block.certified else "not yet"),
            short(block.hash),
        )
        for block in page.items
    ]
    columns = "height | ago | proposer | transactions | refused | certified by | hash"
    return Answer(page, grid("blocks", columns, rows))


@ledger_app.command("work")
@verb()
def ledger_work(
    node: Nodes = None,
    last: Annotated[int, typer.Option("--last", min=1, max=200, help="Number of work rounds to show.")] = 10,
    timeout: Timeout = TIMEOUT_S,
) -> Answer:
    """Show the newest work rounds, and each server's reputation, hash power and rewards."""
    page = _query(node, timeout, lambda watch: watch.get(f"/v1/work?limit={last}", rest.WorkPage))
    if not page.miners:
        return Answer(page, "there are no work rounds: this consortium has none, or no batch has frozen yet")
    rows: list[tuple[object, ...]] = [
        (
            m.server,
            f"{m.reputation:.2f}",
            f"{m.power} of {m.limit}",
            m.wins,
            m.orphans,
            m.published,
            token(m.reward),
            m.reasons[-1].sentence if m.reasons else "no task yet",
        )
        for m in page.miners
    ]
    columns = "server | reputation | hash power | wins | orphans | published | reward | its last task"
    miners = grid("servers", columns, rows)
    rows = [
        (
            r.round,
            ", ".join(f"{grant.server}: {grant.power}" for grant in r.grants),
            r.policy if r.proposer is None else f"{r.policy}, by {r.proposer}",
            "open" if r.winner is None else r.winner,
            "-" if r.took_ms is None else span(r.took_ms),
            ", ".join(map(str, r.orphans)) or "-",
            "-" if r.published is None else r.published,
        )
        for r in page.items
    ]
    columns = "round | hash power | granted by | winner | took | orphans | published batch"
    return Answer(page, miners, grid("work rounds", columns, rows))


def app_commands(app: typer.Typer) -> None:
    app.add_typer(ledger_app, name="ledger")
