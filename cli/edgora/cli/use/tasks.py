"""`edgora tasks` manages the user's submitted tasks. `edgora verify` checks the proof of a result offline.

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
from edgora.cli.use.maps import differing_files
from edgora.cli.use.orders import read_input
from edgora.cli.use.proof_pins import PinVerdict, compare_with_pins, genesis_of_map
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
    Check,
    ProofDocument,
    TilePosition,
    TileResults,
    check_document,
    check_map_proof,
    format_money,
    hex0x,
    is_dropped,
    is_map_proof,
    read_documents,
    rebuild_outputs,
    ticket_of,
    to_kernel_output,
    unhex,
)
from edgora.decoding import prepared
from edgora.kernels import load, names
from edgora.kernels.images import Raster
from edgora.wire import rest
from edgora.wire.errors import EdgoraError, NotFound, Refused, WireError
from edgora.wire.tasks.inputs import ProgramOutput

__all__ = ["app_commands"]

_MAX_PROOF_BYTES = 2**28
"""A proof has some 10 kB for each tile of a picture, and two rows of its pixels."""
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
    content = read_input(proof, "proof", _MAX_PROOF_BYTES)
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


@cli_command()
def verify(
    proof: Annotated[Path, typer.Argument(help="Proof file written by `edgora submit --proof`, or for a map.")],
    genesis_id: Annotated[
        str | None,
        typer.Option(
            "--genesis-id",
            help="Accept only the consortium with this id (0x-hex). Default: accept any, and say whether it is pinned.",
        ),
    ] = None,
    output: Annotated[
        Path | None,
        typer.Option("--output", help="Also check that this file is the proven result, or a program's stdout."),
    ] = None,
    out_dir: Annotated[
        Path | None,
        typer.Option(
            "--out-dir",
            help="Also check that this folder has the files that the program wrote, or that `edgora map` saved.",
        ),
    ] = None,
) -> CommandResult:
    """Verify the proof of a result, offline.

    Checks that a quorum of the consortium certified this result for this task, or every result of a map.

    Anybody can found a consortium, so it also says whether this one is among your pins, or is that of --genesis-id;
    with --json, as `pinned`. Without --genesis-id, the proof of any other consortium holds too. It pins nothing.
    """
    given = None if genesis_id is None else unhex(genesis_id)
    if proof.is_file():
        with proof.open("rb") as file:
            if is_map_proof(file.peek()):
                if output is not None:
                    raise Refused(
                        "the proof of a map has many results",
                        field="output",
                        fix="use --out-dir; that of a channel or a chat has only digests, and takes neither",
                    )
                pin = compare_with_pins([genesis_of_map(proof)], given)
                compare = None if out_dir is None else differing_files(out_dir)
                return _verdict(check_map_proof(file, pin.expected, compare), pin)
    documents = read_documents(read_input(proof, "proof", _MAX_PROOF_BYTES))
    pin = compare_with_pins((document.genesis for document in documents), given)
    # A reading is one way to interpret the --output file: an output for each document, or None to compare nothing.
    readings: Sequence[Sequence[bytes | None]] = [[None] * len(documents)]
    if output is not None or out_dir is not None:
        content = b"" if output is None else read_input(output, "output")
        if all(document.written is not None for document in documents):
            readings = [[_program_output(document, content, out_dir) for document in documents]]
        else:
            readings = _readings(documents, content)
    # Take the first reading that passes all checks or, if none does, the first reading.
    best_checks = max(
        (_check_documents(documents, pin.expected, outputs) for outputs in readings),
        key=lambda checks: all(c.ok for c in checks),
    )
    return _verdict(best_checks, pin)


def _verdict(checks: Sequence[Check], pin: PinVerdict) -> CommandResult:
    good = all(check.ok for check in checks)
    pin = pin if good else pin.if_proof_fails()
    rows = [(c.name, "yes" if c.ok else "NO", c.sentence) for c in checks]
    table = build_table("proof holds" if good else "proof does NOT hold", "check | holds | what", rows)
    document = {"ok": good, "checks": checks, "pinned": pin.is_pinned, "pin_note": pin.sentence}
    return CommandResult(document, table, pin.sentence, success=good)


def _program_output(document: ProofDocument, stdout: bytes, folder: Path | None) -> bytes:
    """One digest covers a program's stdout, exit status and files, so they can only be checked together."""
    assert document.written is not None
    names = document.written.files
    ProgramOutput.unpack(document.program_output(b"", dict.fromkeys(names, b"")))  # refuses paths that lead elsewhere
    if folder is None and names:
        detail = f"the program also wrote {len(names)} files, such as {names[0]}, and the proof covers all together"
        raise Refused(detail, field="out_dir", fix="name their folder with --out-dir")
    return document.program_output(
        stdout, {name: read_input((folder or Path()).absolute() / name, "out_dir") for name in names}
    )


def _readings(documents: Sequence[ProofDocument], content: bytes) -> Sequence[Sequence[bytes | None]]:
    """Return the possible interpretations of a result file, each as a list with one output per proof document.

    The file holds either the raw output, or the PNG or JSON that `submit` converted a kernel's output to.
    """
    candidates = [content]
    module = unhex(documents[0].offer.module_digest)
    with suppress(EdgoraError):
        candidates += [to_kernel_output(name, content) for name in names() if module in load(name).digests]
    # A strip is the part of a large picture that one tile covers.
    strips = [document.strip for document in documents if document.strip is not None]
    if len(strips) < len(documents):  # not a picture in tiles
        return [[candidate] * len(documents) for candidate in candidates]
    raster_octets = candidates[-1]  # the decoded PNG if there is one, else the raw file
    try:
        return [rebuild_outputs(strips, Raster.from_octets(raster_octets))]
    except WireError:
        return [[b""] * len(strips)]  # the file is not a picture, so it matches no tile's output


def _check_documents(
    documents: Sequence[ProofDocument], pinned: bytes | None, outputs: Sequence[bytes | None]
) -> Sequence[Check]:
    return [
        Check(f"tile {number}: {check.name}", ok=check.ok, sentence=check.sentence) if len(documents) > 1 else check
        for number, (document, output) in enumerate(zip(documents, outputs, strict=True), 1)
        for check in check_document(document, pinned, output)
    ]


def app_commands(app: typer.Typer) -> None:
    app.command()(verify)
    app.add_typer(tasks_app, name="tasks")
