"""`edgora quote` shows what a computation would cost. `edgora submit` runs it on the platform."""

import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any, Literal

import msgspec
import typer
from rich.console import Console
from rich.table import Table

from edgora.cli.options import LOCAL_RPC_URL, GenesisId, Json, KeyFile, NodeUrls, RpcUrl, parse_pairs
from edgora.cli.output import CommandResult, build_table, cli_command, console, print_json, progress
from edgora.cli.use.jobs import Job, OutDir, ProgramCommand, takes_job
from edgora.cli.use.orders import read_input
from edgora.cli.use.programs import (
    STDOUT,
    build_program,
    check_out_dir,
    exit_status_of,
    plan_table,
    print_streams,
    save_result,
    takers,
    write_stdout,
)
from edgora.cli.use.ue_client import end_progress, open_client
from edgora.client import Client, Delivery, Program, Quote, Result, Ticket
from edgora.client.amounts import format_money, format_ms
from edgora.client.kernels import from_kernel_output
from edgora.client.keys.trust import hex0x
from edgora.client.maps.arguments import budget_of
from edgora.client.maps.kernels import KernelInput, KernelResult, KernelWork, largest_file
from edgora.client.proofs import ProofDocument, document_of
from edgora.client.tiles import TileResults
from edgora.wire.errors import Refused

__all__ = [
    "Outputs",
    "ProofFile",
    "RawFlag",
    "ResultFile",
    "WaitTimeout",
    "app_commands",
    "check_writable",
    "kernel_work",
    "print_log",
    "print_result",
    "timeout_options",
    "write_results",
]


ResultFile = Annotated[
    Path | None,
    typer.Option(
        "--out",
        help="Write the result to this file; - for stdout. Of a program: its file of that name, or else its stdout.",
    ),
]
ProofFile = Annotated[
    Path | None, typer.Option("--proof", help="Write a proof of the result to this file, for `edgora verify`.")
]
WaitTimeout = Annotated[
    float | None,
    typer.Option(
        "--timeout",
        help="Seconds to wait for the ledger, and again for the result. Default: 120, and as long as the task may "
        "take. A timeout does not cancel the task.",
    ),
]
RawFlag = Annotated[
    bool, typer.Option("--raw", help="Write the raw output bytes, without converting them to PNG or JSON.")
]


@cli_command()
@takes_job
def quote(job: Job, node: NodeUrls = None, key: KeyFile = None, genesis_id: GenesisId = None) -> CommandResult:
    """Show the maximum cost and the expected time of a computation.

    Nothing is signed or submitted.
    """
    job = job.checked()
    if job.kernel is not None:
        work, given = _read_kernel_job(job)
        with open_client(node, key, genesis_id) as client:
            total = _kernel_quote(client, job, work, given)
        document = {"label": job.kernel, "tasks": len(given)}
        return CommandResult(document | _quote_document(total), _quote_table(job, len(given), total))
    program = build_program(job)
    with open_client(node, key, genesis_id) as client:
        plan = client.plan(program)
    limits = {
        "fuel_limit": plan.ladder.top.fuel,
        "maximum_wei": str(plan.maximum),
        "expected_ms": plan.expected_ms,
        "expected_wei": None if plan.expected_cost is None else str(plan.expected_cost),
        "seconds": plan.seconds,
        "memory_bytes": plan.memory,
        "output_bytes": plan.output_bytes,
    }
    return CommandResult({"label": "", "tasks": 1} | _quote_document(plan.quote) | limits, plan_table(program, plan))


def kernel_work(job: Job, *, lock: bool = False) -> KernelWork:
    assert job.kernel is not None
    return KernelWork(
        job.kernel,
        parse_pairs(job.arg, "arg", field="arg"),
        seconds=job.seconds,
        max_price=job.price_limit,
        verify=job.verify,
        deadline=job.deadline,
        fuel_limit=job.fuel_limit,
        lock=lock,
    )


def _read_kernel_job(job: Job, *, lock: bool = False) -> tuple[KernelWork, KernelInput]:
    work = kernel_work(job, lock=lock)
    return work, work.read(b"" if job.file is None else read_input(job.file, "FILE", largest_file(work.name)))


def _kernel_quote(client: Client, job: Job, work: KernelWork, given: KernelInput) -> Quote:
    max_cost = budget_of(job.max_cost)
    total = client.quote_kernel(work, given)
    if max_cost is not None and total.maximum > max_cost:
        detail = f"{format_money(max_cost)} are allowed, and it can cost {format_money(total.maximum)}"
        raise Refused(detail, field="max_cost", fix="allow more")
    return total


def _quote_document(total: Quote) -> dict[str, Any]:
    return {
        "source": total.source,
        "fuel_limit": total.fuel_limit,
        "price_gwei_per_mfuel": total.price,
        "max_price_gwei_per_mfuel": total.max_price,
        "runs": total.runs,
        "maximum_wei": str(total.maximum),
        "settling_wei": str(total.settling),
        "expected_ms": total.expected_ms,
        "desired_ms": total.desired_ms,
        "deadline_ms": total.deadline_ms,
        "servers": total.servers,
        "refusals": list(total.refusals),
    }


def _quote_table(job: Job, tasks: int, total: Quote) -> Table:
    rows = [] if tasks == 1 else [("tasks", f"{tasks} tiles of one picture")]
    rows += [
        ("fuel limit", f"{total.fuel_limit:,}"),
        ("price", f"{total.price} gwei/Mfuel, never above {total.max_price}"),
    ]
    if job.verify:
        rows.append(("verified", f"by {total.runs} servers, each of which is paid that price"))
    rows.append(("maximum cost", f"{format_money(total.maximum)} ({total.maximum} wei)"))
    if total.settling:  # the highest fee for settling on the chain; 0 where gas is free
        rows.append(("of that for gas", f"{format_money(total.settling)}; less if settled with other tasks"))
    rows += [
        ("expected time", f"{total.expected_ms / 1000:.1f} s at most, usually less; {takers(total.servers)}"),
        ("input goes to", f"server {total.source} at {total.source_url}"),
        *(("not", refusal) for refusal in total.refusals),
    ]
    return build_table(f"quote for {job.kernel}", "what | value", rows)


@dataclass(frozen=True, kw_only=True)
class Outputs:
    """Where a command puts a result, and how it reports."""

    out: Path | None
    out_dir: Path | None
    proof: Path | None
    raw: bool
    as_json: bool
    passes_on: bool
    """Whether the command stands in for a program: it prints the program's stdout, and exits with its status."""

    def check(self) -> None:
        """Raise Refused for a place that cannot be written. Call this before paying for the task."""
        if self.out == STDOUT and self.as_json:
            raise Refused("--json and --out - both need standard output", field="out", fix="name a file")
        check_writable(None if self.out == STDOUT else self.out, self.proof)
        check_out_dir(self.out_dir)

    @property
    def report(self) -> Console:
        return progress if self.out == STDOUT or self.passes_on else console

    def remark(self) -> dict[str, str]:
        """Return what the journal keeps, so that `edgora tasks fetch` can finish the job after an interruption."""
        places = {"out": self.out, "out_dir": self.out_dir}
        remark = {name: str(path.resolve()) for name, path in places.items() if path is not None and path != STDOUT}
        return remark | ({"passes_on": "yes"} if self.passes_on else {})

    def write_program(self, client: Client, result: Result) -> dict[str, Any]:
        """Save and show what a program wrote. Return a summary for `finish`."""
        end_progress()
        saved = save_result(result, self.out, self.out_dir)
        document = _summarise_delivery(result.ticket, result.delivery) | saved.document(result)
        if self.proof is not None:
            trust, _ = client.session.known()
            _write_proof(self.proof, document_of(trust, result.ticket, result.delivery, with_salt=True))
            document["proof"] = str(self.proof)
        document["exit"] = exit_status_of(result) if self.passes_on else int(not result.ok)
        if not self.as_json:
            shows_stdout = self.passes_on or self.out == STDOUT
            document |= {"notes": print_streams(result, saved, shows_stdout=shows_stdout), "stderr": ""}
        return document

    def finish(self, document: dict[str, Any]) -> None:
        """Print the summary, and exit with its status."""
        status = document.pop("exit", int(document["code"] != "OK"))
        print_result(document, as_json=self.as_json, to=self.report)
        if status:
            raise typer.Exit(status)


@cli_command(needs_extra="chain")
@takes_job
def submit(
    job: Job,
    out: ResultFile = None,
    out_dir: OutDir = None,
    proof: ProofFile = None,
    raw: RawFlag = False,
    node: NodeUrls = None,
    key: KeyFile = None,
    genesis_id: GenesisId = None,
    pay: Annotated[
        Literal["voucher", "lock"],
        typer.Option(
            "--pay",
            metavar="voucher|lock",
            help="voucher pays from your deposit. lock pays from coins locked for this task alone; the unused part is "
            "refunded automatically.",
        ),
    ] = "voucher",
    rpc: RpcUrl = LOCAL_RPC_URL,
    wait_settled: Annotated[bool, typer.Option("--settled", help="Also wait until the servers are paid.")] = False,
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Do not ask before signing. --json implies this.")] = False,
    timeout: WaitTimeout = None,
    as_json: Json = False,
) -> None:
    """Run a bundled kernel or your own program on the edge servers.

    Encrypts and uploads the input, waits for the result, then verifies and decrypts it. A program needs no limits:

    edgora submit --module sim.wasm --file data/ --out-dir results -- data/run.cfg

    edgora submit script.py -- --steps 1000

    Its output and exit status become this command's. Ctrl-C stops it, for the price of what it has used.
    """
    job = job.checked()
    must_confirm = not yes and not as_json
    if job.file == STDOUT and must_confirm:
        raise Refused(
            "standard input holds the data, so nobody can be asked before signing", field="yes", fix="add --yes"
        )
    if job.kernel is not None and out_dir is not None:
        raise Refused("a kernel writes no files", field="out_dir", fix="use --out")
    passes_on = job.module is not None and (out_dir is not None or not job.is_metered_by_hand)
    outputs = Outputs(out=out, out_dir=out_dir, proof=proof, raw=raw, as_json=as_json, passes_on=passes_on)
    outputs.check()
    lock, waits = pay == "lock", timeout_options(timeout)
    work = build_program(job, lock=lock) if job.kernel is None else _read_kernel_job(job, lock=lock)

    def confirm(table: Table) -> None:
        end_progress()
        if not as_json:
            outputs.report.print(table)
        if must_confirm and not typer.confirm("sign and submit?", err=True):
            raise typer.Exit(1)

    with open_client(node, key, genesis_id, lock_rpc=rpc) as client:
        if isinstance(work, Program):
            document, tasks = _run_program(client, work, outputs, confirm, waits)
        else:
            document, tasks = _run_kernel(client, job, *work, outputs, confirm, waits)
        if wait_settled:
            final_tasks = [client.finish(task, **waits) for task in tasks]
            document |= {
                "state": final_tasks[-1].state,
                "amount_wei": str(sum(int(task.amount) for task in final_tasks)),
                "settling_wei": str(sum(int(task.settling) for task in final_tasks)),
            }
    outputs.finish(document)


def _run_program(
    client: Client, program: Program, outputs: Outputs, confirm: Callable[[Table], None], waits: Mapping[str, int]
) -> tuple[dict[str, Any], Sequence[bytes]]:
    """Return the summary, and the tasks of all attempts."""
    plan = client.plan(program)
    confirm(plan_table(program, plan))
    document: dict[str, Any] = {}
    result = client.run(
        program,
        plan,
        patience_ms=waits.get("patience_ms"),
        detach=not outputs.passes_on,
        remark=outputs.remark(),
        on_result=lambda result: document.update(outputs.write_program(client, result)),
    )
    run = result.ticket.fields["run"]
    entries = client.journal.tasks().items()
    tasks = [
        task for task, fields in entries if fields.get("run") == run and fields["stage"] not in {"signed", "refused"}
    ]
    return document | {"maximum_wei": str(plan.maximum)}, tasks


def _run_kernel(
    client: Client,
    job: Job,
    work: KernelWork,
    given: KernelInput,
    outputs: Outputs,
    confirm: Callable[[Table], None],
    waits: Mapping[str, int],
) -> tuple[dict[str, Any], Sequence[bytes]]:
    total = _kernel_quote(client, job, work, given)
    confirm(_quote_table(job, len(given), total))
    work.keep_to(total)
    document: dict[str, Any] = {}

    def write(result: KernelResult) -> None:
        tickets, deliveries = [part.ticket for part in result.parts], [part.delivery for part in result.parts]
        document.update(
            write_results(client, tickets, deliveries, outputs.out, outputs.proof, raw=outputs.raw, tiles=result.tiles)
        )

    with _told_if_interrupted(client, is_tiled=len(given) > 1):
        budget = job.max_cost or total.maximum
        result = client.run(
            work, given, max_cost=budget, detach=True, remark=outputs.remark(), on_result=write, **waits
        )
    return document, result.tasks


@contextmanager
def _told_if_interrupted(client: Client, *, is_tiled: bool) -> Iterator[None]:
    earlier = client.journal.tasks()
    try:
        yield
    except KeyboardInterrupt:
        end_progress()
        if task := next((hex0x(task)[:14] for task in client.journal.tasks() if task not in earlier), None):
            goes_on = f"the task goes on: `edgora tasks fetch {task}`, or `edgora tasks cancel {task}`"
            progress.print(
                "the tiles that were sent go on: run the same again for the picture" if is_tiled else goes_on
            )
        raise


def check_writable(out: Path | None, proof: Path | None) -> None:
    """Raise Refused if a path is a folder or its parent folder is missing. Call this before paying for the task."""
    for field, file in (("out", out), ("proof", proof)):
        if file is not None and not file.parent.is_dir():
            raise Refused(f"{file.parent} is not a folder", field=field)
        if file is not None and file.is_dir():
            raise Refused(f"{file} is a folder", field=field, fix="name a file in it")
        if file is not None and not os.access(file if file.exists() else file.parent, os.W_OK):
            raise Refused(f"{file} cannot be written", field=field, fix="name a file that you can write to")


def timeout_options(timeout: float | None) -> dict[str, int]:
    """Return the timeout as keyword arguments for the client's waiting methods. None keeps their defaults."""
    return {} if timeout is None else {"patience_ms": int(1000 * timeout)}


def write_results(
    client: Client,
    tickets: Sequence[Ticket],
    deliveries: Sequence[Delivery],
    out: Path | None,
    proof: Path | None,
    *,
    raw: bool,
    tiles: TileResults | None = None,
) -> dict[str, Any]:
    """Write the result and proof files, merging the tiles of a picture. Return a summary for `print_result`."""
    summaries = [_summarise_delivery(ticket, delivery) for ticket, delivery in zip(tickets, deliveries, strict=True)]
    failed = [summary for summary in summaries if summary["code"] != "OK"]
    document = failed[0] if failed else summaries[0]
    if tiles is not None:
        document = {
            **document,
            "fuel_used": sum(delivery.fuel_used for delivery in deliveries),
            "cost_wei": str(sum(delivery.cost for delivery in deliveries)),
            "certified_height": max(delivery.certified.height for delivery in deliveries),
            "output_octets": 0,  # set below, once the tiles are merged
            "tiles": summaries,
        }
    if not failed:
        output = deliveries[0].output if tiles is None else tiles.merge([delivery.output for delivery in deliveries])
        document["output_octets"] = len(output)
        if out is not None:
            content = output
            if not raw:
                content, _suffix = from_kernel_output(tickets[0].label, output)
            if out != STDOUT:
                out.write_bytes(content)
                document["out"] = str(out)
            elif not write_stdout(content):
                progress.print("the result is not for a terminal; redirect it, or name a file with --out")
    if proof is not None:
        trust, _ = client.session.known()
        proofs = [
            document_of(
                trust,
                tickets[number],
                delivery,
                with_salt=True,  # lets a reader check an output against the proof
                strip=None if tiles is None or delivery.code else tiles.strip(number, delivery.output),
            )
            for number, delivery in enumerate(deliveries)
        ]
        _write_proof(proof, proofs if tiles is not None else proofs[0])
        document["proof"] = str(proof)
    return document


def _write_proof(file: Path, content: ProofDocument | Sequence[ProofDocument]) -> None:
    file.write_bytes(msgspec.json.format(msgspec.json.encode(content)))


def _summarise_delivery(ticket: Ticket, delivery: Delivery) -> dict[str, Any]:
    log = delivery.log
    return {
        "task": hex0x(ticket.task),
        "code": delivery.code.name,
        "executor": delivery.executor,
        "confirmed_by": list(delivery.confirmed_by),
        "slow": delivery.was_slow,
        "fuel_used": delivery.fuel_used,
        "cost_wei": str(delivery.cost),
        "certified_height": delivery.certified.height,
        "output_octets": len(delivery.output),
        "reason": log and log.reason,
        "exit_status": log and log.exit_status,
        "stderr": log and log.stderr.decode(errors="replace"),
        "out": None,
        "proof": None,
    }


def print_result(document: Mapping[str, Any], *, as_json: bool, to: Console = console) -> None:
    """Print what `write_results` returned."""
    if as_json:
        print_json(document)
        return
    cost = ("at most " if document.get("slow") else "") + format_money(int(document["cost_wei"]))
    if document.get("attempts", 1) > 1:
        cost += f" for {document['attempts']} attempts"
    took = f" after {format_ms(round(1000 * document['seconds']))}" if document.get("seconds") else ""
    confirmed = "".join(f"confirmed by server {server}, " for server in document.get("confirmed_by", ()))
    # The ledger's code for an exit status is TRAP too, but to many programs a status is an answer.
    exited = document["reason"] == f"exit status {document['exit_status']}"
    to.print(
        f"{document['reason' if exited else 'code']}{took}: server {document['executor']} used {document['fuel_used']:,} fuel, "
        f"cost {cost}, {confirmed}certified by a quorum at height {document['certified_height']}",
        soft_wrap=True,
    )
    print_log(None if exited else document["reason"], document["stderr"], to)
    lines = [f"fix: {document['fix']}"] if document.get("fix") else []
    lines += [f"{what} in {document[key]}" for what, key in (("result", "out"), ("proof", "proof")) if document[key]]
    for line in (*lines, *document.get("notes", ())):
        to.print(line, soft_wrap=True)


def print_log(reason: str | None, stderr: str | None, to: Console = console) -> None:
    """Print why a run ended as it did, and what it wrote to stderr."""
    if reason:
        to.print(f"reason: {reason}", soft_wrap=True)
    for line in (stderr or "").splitlines():
        progress.print(f"stderr: {line}", highlight=False, soft_wrap=True)


def app_commands(app: typer.Typer) -> None:
    app.command(cls=ProgramCommand)(submit)
    app.command(cls=ProgramCommand)(quote)
