"""`edgora tasks` manages the user's submitted tasks.

The journal is the client's local file of the tasks that a key has sent. `fields` is one task's entry in it. Its
"stage" is the client's own progress, whereas a task's `state` comes from the ledger.
"""

import re
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Annotated, Any

import msgspec
import typer

from edgora.cli.options import GenesisId, Json, KeyFile, NodeUrls
from edgora.cli.output import CommandResult, build_table, cli_command
from edgora.cli.use.costs import cost_of, money_of
from edgora.cli.use.evidence import add_to_proof, describe
from edgora.cli.use.jobs import OutDir
from edgora.cli.use.orders import MAX_PROOF_BYTES, read_input
from edgora.cli.use.submit import (
    Outputs,
    ProofFile,
    RawFlag,
    ResultFile,
    WaitTimeout,
    connection_options,
    timeout_options,
)
from edgora.cli.use.ue_client import open_client
from edgora.client import Client, Ticket
from edgora.client.tools import (
    TilePosition,
    TileResults,
    format_money,
    hex0x,
    is_dropped,
    is_map_proof,
    read_documents,
    ticket_of,
    unhex,
)
from edgora.foundation.decoding import prepared
from edgora.wire import rest
from edgora.wire.errors import EdgoraError, NotFound, Refused

_SHOWN_ID_LENGTH = 14
"""How much of a task id `tasks list` shows: "0x" and 12 hex digits."""

tasks_app = typer.Typer(
    help="List, show, cancel and fetch the tasks that were sent with your key.", no_args_is_help=True
)
TaskId = Annotated[str, typer.Argument(help="Id of the task, 0x-hex. A prefix is enough for your own tasks.")]


def _resolve_task_id(client: Client, text: str) -> bytes:
    prefix = "0x" + text.strip().lower().removeprefix("0x").rstrip(".\u2026")  # as a table shortens it
    matches = [task for task in client.journal.tasks() if hex0x(task).startswith(prefix)]
    if len(matches) == 1:
        return matches[0]
    if len(matches) > 1:
        raise Refused(f"{text} matches {len(matches)} of your tasks; give a longer prefix", field="task")
    if not re.fullmatch("0x[0-9a-f]{64}", prefix):
        detail = f"{text} is none of your tasks and no whole task id"
        raise Refused(detail, field="task", fix="`edgora tasks list` shows those of your key")
    return unhex(prefix)


@tasks_app.command("list")
@cli_command()
def tasks_list(node: NodeUrls = None, key: KeyFile = None, genesis_id: GenesisId = None) -> CommandResult:
    """List your tasks and what each is waiting for."""
    entries: list[dict[str, str]] = []
    with open_client(node, key, genesis_id) as client:
        trust = client.trust
        for task, fields in client.journal.tasks().items():
            task_genesis = fields.get("genesis_id", hex0x(trust.id))
            try:
                if task_genesis != hex0x(trust.id):  # shown below, like a task that the nodes do not know
                    raise Refused(f"sent to another consortium, {task_genesis}")
                record = client.task(task)
                status = {"state": record.state, **money_of(client, [record]), "why": record.why}
            except EdgoraError as error:
                status = {"state": fields["stage"].upper(), **money_of(client, []), "why": error.detail}
            entries.append({"task": hex0x(task), "label": fields.get("label") or fields.get("name", ""), **status})
    rows = [(e["task"][:_SHOWN_ID_LENGTH], e["label"], e["state"], cost_of(e), e["why"]) for e in entries]
    return CommandResult({"tasks": entries}, build_table("tasks", "task | what | state | cost | why", rows))


@tasks_app.command("show")
@cli_command()
def tasks_show(task: TaskId, node: NodeUrls = None, key: KeyFile = None, genesis_id: GenesisId = None) -> CommandResult:
    """Show a task's state and cost, what it waits for, and why it got its server."""
    with open_client(node, key, genesis_id) as client:
        task_id = _resolve_task_id(client, task)
        record = client.task(task_id)
        why = client.why(task_id)
        is_running = record.state == "ASSIGNED" and record.offer.long is not None
        running = client.get(f"/v1/tasks/{record.id}/progress", rest.TaskProgress) if is_running else None
        batch, money = None, money_of(client, [record])
        with suppress(NotFound):  # these nodes were away when it was paid
            batch = client.get(f"/v1/batches/{record.batch}", rest.Batch) if record.batch else None
    rows: list[tuple[str, object]] = [
        ("state", record.state),
        ("why", why.sentence),
        *([] if running is None else [("progress", running.sentence)]),
        ("executor", record.executor),
        ("maximum", format_money(int(record.maximum))),
        ("amount", format_money(int(record.amount))),
    ]
    if gas := int(record.settling):
        rows += [("for gas", format_money(gas)), ("paid in all", format_money(int(record.amount) + gas))]
    elif most_gas := int(money["max_settling_wei"]):
        rows.append(("for gas", f"up to {format_money(most_gas)} on top"))
    if record.batch:
        rows.append(("batch", record.batch))
    payment = []  # outside the table, which would break the hash
    if batch is not None and batch.chain_tx is not None:
        payment = [f"paid by transaction {batch.chain_tx} in block {batch.chain_block}, with {batch.gas_used} gas"]
    if why.choice is not None:
        rows += [(f"not server {other.server}", other.reason.sentence) for other in why.choice.alternatives]
    document = {"task": record, "why": why, "progress": running, "batch": batch}
    return CommandResult(document, build_table(f"task {record.id}", "what | value", rows), *payment)


@tasks_app.command("evidence")
@cli_command()
def tasks_evidence(
    task: Annotated[str | None, typer.Argument(help="Id of anybody's task, or a prefix of one of yours.")] = None,
    proof: Annotated[
        Path | None,
        typer.Option("--proof", help="Take the task from this proof file, and add its payment for `edgora verify`."),
    ] = None,
    timeout: Annotated[
        float | None,
        typer.Option("--timeout", min=0, help="Seconds to wait for the payment. Default: as long as a batch may take."),
    ] = None,
    node: NodeUrls = None,
    key: KeyFile = None,
    genesis_id: GenesisId = None,
) -> CommandResult:
    """Wait until a task is paid, and get the arguments of the contract's `verifyTask`."""
    if (task is None) == (proof is None):
        raise Refused("name the task either by its id or by --proof", field="task", fix="give exactly one of them")
    if proof is None:
        with open_client(node, key, genesis_id) as client:
            evidence = client.evidence(_resolve_task_id(client, task or ""), **timeout_options(timeout))
        return CommandResult(evidence, describe(evidence))
    if not proof.is_file():
        raise Refused(f"{proof} is no file", field="proof", fix="write one with `edgora tasks fetch ID --proof FILE`")
    content = read_input(proof, "proof", MAX_PROOF_BYTES)
    if is_map_proof(content):
        raise Refused(f"{proof} is the proof of a map, which takes no payments", field="proof", fix="give a task's id")
    documents = read_documents(content)
    with open_client(node, key, genesis_id) as client:
        return add_to_proof(client, proof, documents, **timeout_options(timeout))


@tasks_app.command("cancel")
@cli_command()
def tasks_cancel(
    task: TaskId, node: NodeUrls = None, key: KeyFile = None, genesis_id: GenesisId = None
) -> CommandResult:
    """Cancel a task. One that waits costs nothing, and one that runs costs what it has used."""
    with open_client(node, key, genesis_id) as client:
        record = client.cancel(_resolve_task_id(client, task))
        money = money_of(client, [record]) | {"amount_wei": record.cost}
    cost = f"; it costs {cost_of(money)}" if record.cost and int(record.cost) else ""
    return CommandResult(record, f"{record.state}: {record.why}{cost}")


@tasks_app.command("fetch")
@cli_command()
def tasks_fetch(
    task: TaskId,
    out: ResultFile = None,
    out_dir: OutDir = None,
    proof: ProofFile = None,
    raw: RawFlag = False,
    timeout: WaitTimeout = None,
    node: NodeUrls = None,
    key: KeyFile = None,
    genesis_id: GenesisId = None,
    as_json: Json = False,
) -> None:
    """Fetch the result of a task that you submitted earlier.

    This works even if `edgora submit` was interrupted. If the task is one tile of a large picture, the whole picture is
    fetched. It exits as `edgora submit` would have.
    """
    with open_client(node, key, genesis_id) as client:
        task_id = _resolve_task_id(client, task)
        fields = client.journal.task(task_id)
        if fields is None:
            raise Refused(f"{task} is not in this key's journal: its result cannot be opened here", field="task")
        if "packed" in fields:
            raise Refused(f"{task} has several items of a map", field="task", fix="run that map again; it goes on")
        client.resume()  # resends unconfirmed submissions, and notes a refusal
        fields = client.journal.task(task_id) or fields
        if fields["stage"] == "refused":
            raise Refused(f"the ledger refused it: {fields['why']}", field="task", fix="submit it again")
        tickets, tiles = _tickets_and_tiles(client, task_id, fields)
        outputs = Outputs(
            out=out or (Path(fields["out"]) if "out" in fields else None),
            out_dir=out_dir or (Path(fields["out_dir"]) if "out_dir" in fields else None),
            proof=proof,
            raw=raw,
            as_json=as_json,
            passes_on="passes_on" in fields,
            options=connection_options(node, key),
        )
        outputs.check()
        waits = timeout_options(timeout)
        if "run" in fields:  # an attempt of a program
            result = client.fetch_result(task_id, **waits)
            document, tasks = outputs.write_program(client, result), list(result.tasks)
        else:
            deliveries = [client.deliver(ticket, **waits) for ticket in tickets]
            document, tasks = outputs.write_kernel(client, tickets, deliveries, tiles), [one.task for one in tickets]
        document["max_settling_wei"] = str(client.max_settling(tasks))
        with suppress(EdgoraError):  # the result is here, also if the nodes have forgotten its task
            if int(document["max_settling_wei"]):
                records = [client.task(one) for one in tasks]
                document |= money_of(client, records) if all(one.state == "SETTLED" for one in records) else {}
    outputs.finish(document)


def _tickets_and_tiles(
    client: Client, task: bytes, fields: dict[str, Any]
) -> tuple[Sequence[Ticket], TileResults | None]:
    """Return the task's ticket and None or, for a tile, the tickets of all tiles in order and their TileResults.

    Raises Refused if some tiles of the picture were never submitted.
    """
    if "tile" not in fields:
        return [ticket_of(task, fields)], None
    place = _tile_place(fields)
    tickets: dict[int, Ticket] = {}
    for other, other_fields in client.journal.tasks().items():
        if "tile" in other_fields and other_fields["stage"] != "refused" and not is_dropped(other_fields):
            other_place = _tile_place(other_fields)
            rival = tickets.get(other_place.number)  # a tile that was repeated has several tasks
            if other_place.picture == place.picture and (rival is None or rival.fields["stage"] != "delivered"):
                tickets[other_place.number] = ticket_of(other, other_fields)
    tiles = TileResults(place)
    if len(tickets) < len(tiles):
        raise Refused(
            f"only {len(tickets)} of the picture's {len(tiles)} tiles were sent",
            field="task",
            fix="submit the picture again",
        )
    return [tickets[number] for number in range(len(tiles))], tiles


def _tile_place(fields: dict[str, Any]) -> TilePosition:
    return msgspec.json.decode(fields["tile"], type=prepared(TilePosition))


def app_commands(app: typer.Typer) -> None:
    app.add_typer(tasks_app, name="tasks")
