"""`edgora quote` shows what a computation would cost. `edgora submit` runs it on the platform."""

import math
import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import takewhile
from pathlib import Path
from typing import Annotated, Any, Literal

import msgspec
import typer
from rich.console import Console
from rich.table import Table

from edgora.cli.local_defaults import IfNeeded, announced
from edgora.cli.options import LOCAL_RPC_URL, GenesisId, Json, KeyFile, NodeUrls, RpcUrl, Verbose, parse_pairs
from edgora.cli.output import (
    COLUMNS,
    CommandResult,
    build_table,
    cli_command,
    console,
    print_json,
    print_wrapped,
    progress,
    refuse_dash,
)
from edgora.cli.use.costs import cost_of, money_of
from edgora.cli.use.end_notice import warn_if_ledger_ends
from edgora.cli.use.jobs import OutDir, ProgramCommand, SubmitOptions, takes_job
from edgora.cli.use.orders import read_input
from edgora.cli.use.payments import AcceptCode
from edgora.cli.use.programs import (
    STDOUT,
    build_program,
    check_out_dir,
    checking_row,
    deadline_row,
    exit_status_of,
    is_short_text,
    plan_table,
    print_streams,
    save_result,
    takers,
    write_stdout,
)
from edgora.cli.use.timeline import end_progress
from edgora.cli.use.ue_client import open_client
from edgora.cli.use.unsent_input import refuse_unsent_input
from edgora.client import Client, Delivery, KernelResult, Program, Quote, Result, Ticket
from edgora.client.tools import (
    SANDBOX,
    KernelInput,
    KernelWork,
    ProofDocument,
    TileResults,
    budget_of,
    check_file,
    document_of,
    edgora_home,
    format_money,
    format_ms,
    from_kernel_output,
    hex0x,
    largest_file,
    require_runtime,
)
from edgora.foundation.systems import shell_line
from edgora.wire.errors import Refused
from edgora.wire.urls import redact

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
def quote(
    job: SubmitOptions, node: NodeUrls = None, key: KeyFile = None, genesis_id: GenesisId = None
) -> CommandResult:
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
        "checking_wei": str(plan.checking),
        "late_wei": str(plan.late_cost),
        "expected_ms": plan.expected_ms,
        "expected_wei": None if plan.expected_cost is None else str(plan.expected_cost),
        "seconds": plan.seconds,
        "memory_bytes": plan.memory,
        "output_bytes": plan.output_bytes,
    }
    return CommandResult({"label": "", "tasks": 1} | _quote_document(plan.quote) | limits, plan_table(program, plan))


def kernel_work(job: SubmitOptions, *, lock: bool = False) -> KernelWork:
    assert job.kernel is not None
    require_runtime(job.runtime, SANDBOX, job.kernel)
    return KernelWork(
        job.kernel,
        parse_pairs(job.arg, "arg", field="arg"),
        fuel_limit=job.fuel_limit,
        lock=lock,
        **job.keywords("max_cost", "runtime"),
    )


def _read_kernel_job(job: SubmitOptions, *, lock: bool = False) -> tuple[KernelWork, KernelInput]:
    work = kernel_work(job, lock=lock)
    budget_of(job.max_cost)  # raises Refused, before a platform is asked
    if job.file is None:
        if work.name == "matmul":
            progress.print("no FILE is given, so the matrices are random")
        return work, work.read(b"")
    content = read_input(job.file, "FILE", largest_file(work.name))
    check_file(work.name, content, "standard input" if job.file == STDOUT else str(job.file))
    return work, work.read(content)


def _kernel_quote(client: Client, job: SubmitOptions, work: KernelWork, given: KernelInput) -> Quote:
    return client.quote_kernel(work, given).within(budget_of(job.max_cost))


def _quote_document(total: Quote) -> dict[str, Any]:
    return {
        "source": total.source,
        "fuel_limit": total.fuel_limit,
        "price_gwei_per_mfuel": total.price,
        "max_price_gwei_per_mfuel": total.max_price,
        "runs": total.runs,
        "maximum_wei": str(total.maximum),
        "checking_wei": str(total.checking),
        "late_wei": str(total.late_cost),
        "settling_wei": str(total.settling),
        "expected_ms": total.expected_ms,
        "desired_ms": total.desired_ms,
        "deadline_ms": total.deadline_ms,
        "servers": total.servers,
        "refusals": list(total.refusals),
    }


def _quote_table(job: SubmitOptions, tasks: int, total: Quote) -> Table:
    rows = [] if tasks == 1 else [("tasks", f"{tasks} tiles of one picture")]
    rows += [
        ("fuel limit", f"{total.fuel_limit:,}"),
        ("price", f"{total.price} gwei/Mfuel, never above {total.max_price}"),
    ]
    rows += [("maximum cost", format_money(total.maximum)), checking_row(total.checking, total.runs)]
    if job.deadline is not None:
        rows.append(deadline_row(total.late_cost))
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
    options: str = ""
    """See `connection_options`."""

    def check(self) -> None:
        """Raise Refused for a place that cannot be written. Call this before paying for the task."""
        if self.out == STDOUT and self.as_json:
            raise Refused("--json and --out - both need standard output", field="out", fix="name a file")
        check_writable(None if self.out == STDOUT else self.out, self.proof)
        check_out_dir(self.out_dir)
        if self.out is not None and self.proof is not None and self.out.resolve() == self.proof.resolve():
            raise Refused("the proof would overwrite the result", field="proof", fix="give each a file of its own")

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
            trust = client.trust
            _write_proof(self.proof, document_of(trust, result.ticket, result.delivery, with_salt=True))
            document["proof"] = str(self.proof)
        document["exit"] = exit_status_of(result) if self.passes_on else int(not result.ok)
        if not self.as_json:
            shows_stdout = self.passes_on or self.out == STDOUT
            document |= {
                "notes": print_streams(result, saved, shows_stdout=shows_stdout, options=self.options),
                "stderr": "",
            }
        return document

    def write_kernel(
        self, client: Client, tickets: Sequence[Ticket], deliveries: Sequence[Delivery], tiles: TileResults | None
    ) -> dict[str, Any]:
        """Save or show a kernel's result. Return a summary for `finish`."""
        end_progress()
        return write_results(
            client, tickets, deliveries, self.out, self.proof, raw=self.raw, tiles=tiles, as_json=self.as_json
        )

    def finish(self, document: dict[str, Any]) -> None:
        """Print the summary, and exit with its status."""
        status = document.pop("exit", int(document["code"] != "OK"))
        print_result(document, as_json=self.as_json, to=self.report)
        if status:
            raise typer.Exit(status)


@cli_command(needs_extra="chain")
@takes_job
def submit(
    job: SubmitOptions,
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
    rpc: RpcUrl = IfNeeded(LOCAL_RPC_URL),
    wait_settled: Annotated[bool, typer.Option("--settled", help="Also wait until the servers are paid.")] = False,
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Do not ask before signing. --json implies this.")] = False,
    timeout: WaitTimeout = None,
    verbose: Verbose = False,
    as_json: Json = False,
    accept_code: AcceptCode = None,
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
    outputs = Outputs(
        out=out,
        out_dir=out_dir,
        proof=proof,
        raw=raw,
        as_json=as_json,
        passes_on=passes_on,
        options=connection_options(node, key),
    )
    outputs.check()
    lock, waits = pay == "lock", timeout_options(timeout)
    work = build_program(job, lock=lock) if job.kernel is None else _read_kernel_job(job, lock=lock)

    def check_input(*, has_run: bool = True) -> None:
        # A script's record tells what it has read. And a command that asks has its answer on standard input.
        if isinstance(work, Program) and not (job.file or work.is_script or must_confirm):
            refuse_unsent_input(work, "give - as FILE, with --yes", has_run=has_run)

    check_input(has_run=False)

    def confirm(table: Table, maximum: int) -> None:
        end_progress()
        if must_confirm or (verbose and not as_json):
            outputs.report.print(table, width=COLUMNS)
        elif not as_json:
            progress.print(f"it costs {format_money(maximum)} at most", highlight=False)
        if must_confirm and not typer.confirm("sign and submit?", err=True):
            raise typer.Exit(1)

    lock_rpc = announced(rpc) if lock else rpc
    with open_client(node, key, genesis_id, lock_rpc=lock_rpc, verbose=verbose, accept_code=accept_code) as client:
        warn_if_ledger_ends(client)
        if isinstance(work, Program):
            document, tasks = _run_program(client, work, outputs, confirm, check_input, waits)
        else:
            document, tasks = _run_kernel(client, job, *work, outputs, confirm, waits)
        if wait_settled:
            final_tasks = [client.finish(task, **waits) for task in tasks]
            document |= {"state": final_tasks[-1].state, **money_of(client, final_tasks)}
        else:
            document["max_settling_wei"] = str(client.max_settling(tasks))
    outputs.finish(document)


def _run_program(
    client: Client,
    program: Program,
    outputs: Outputs,
    confirm: Callable[[Table, int], None],
    check_input: Callable[[], None],
    waits: Mapping[str, int],
) -> tuple[dict[str, Any], Sequence[bytes]]:
    """Return the summary, and the tasks of all attempts."""
    plan = client.plan(program)
    confirm(plan_table(program, plan), plan.maximum)
    document: dict[str, Any] = {}

    def write(result: Result) -> None:
        check_input()
        document.update(outputs.write_program(client, result))

    result = client.run(
        program,
        plan,
        patience_ms=waits.get("patience_ms"),
        detach=not outputs.passes_on,
        remark=outputs.remark(),
        on_result=write,
    )
    return document | {"maximum_wei": str(plan.maximum)}, result.tasks


def _run_kernel(
    client: Client,
    job: SubmitOptions,
    work: KernelWork,
    given: KernelInput,
    outputs: Outputs,
    confirm: Callable[[Table, int], None],
    waits: Mapping[str, int],
) -> tuple[dict[str, Any], Sequence[bytes]]:
    total = _kernel_quote(client, job, work, given)
    confirm(_quote_table(job, len(given), total), total.maximum)
    work.keep_to(total)
    document: dict[str, Any] = {}

    def write(result: KernelResult) -> None:
        tickets, deliveries = [part.ticket for part in result.parts], [part.delivery for part in result.parts]
        document.update(outputs.write_kernel(client, tickets, deliveries, result.tiles))

    with _told_if_interrupted(client, outputs.options, is_tiled=len(given) > 1):
        budget = job.max_cost or total.maximum
        result = client.run(
            work, given, max_cost=budget, detach=True, remark=outputs.remark(), on_result=write, **waits
        )
    return document, result.tasks


@contextmanager
def _told_if_interrupted(client: Client, options: str, *, is_tiled: bool) -> Iterator[None]:
    last = next(reversed(client.journal.entries()), None)
    try:
        yield
    except KeyboardInterrupt:
        end_progress()
        entries = client.journal.entries()
        new = (
            task for task in takewhile(lambda task: task != last, reversed(entries)) if "submission" in entries[task]
        )
        if task := next((f"{hex0x(task)[:14]}{options}" for task in new), None):
            goes_on = f"the task goes on: `edgora tasks fetch {task}`, or `edgora tasks cancel {task}`"
            tiles_go_on = "the tiles that were sent go on: run the same again for the picture"
            print_wrapped(progress, tiles_go_on if is_tiled else goes_on)
        raise


def connection_options(nodes: Sequence[str] | None, key: Path | None) -> str:
    """Return the options, each after a space, that a suggested command needs to find the same tasks."""
    is_named = nodes and not os.environ.get("EDGORA_NODE")
    words = [*(("--node", redact(nodes[0])) if nodes and is_named else ()), *(("--key", str(key)) if key else ())]
    return "".join(f" {shell_line(word)}" for word in words)


def check_writable(out: Path | None, proof: Path | None) -> None:
    """Raise Refused if a path is a folder or its parent folder is missing. Call this before paying for the task."""
    for field, file in (("out", out), ("proof", proof)):
        if file == STDOUT:
            refuse_dash(field)
        if file is not None and not file.parent.is_dir():
            raise Refused(f"{file.parent} is not a folder", field=field, fix="make it, or name another place")
        if file is not None and file.is_dir():
            raise Refused(f"{file} is a folder", field=field, fix="name a file in it")
        if file is not None and not os.access(file if file.exists() else file.parent, os.W_OK):
            raise Refused(f"{file} cannot be written", field=field, fix="name a file that you can write to")


def timeout_options(timeout: float | None) -> dict[str, int]:
    """Return the timeout as keyword arguments for the client's waiting methods. None keeps their defaults."""
    if timeout is not None and not math.isfinite(1000 * timeout):
        raise Refused(f"--timeout {timeout} is no time", field="timeout", fix="give seconds, or leave it out")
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
    as_json: bool = False,
) -> dict[str, Any]:
    """Write the result and proof files, merging the tiles of a picture. Return a summary for `print_result`.

    Without `out`, a short text is shown, or with `as_json` put into the summary. Another result is kept in the user's
    folder, because it is paid for and the nodes soon forget it.
    """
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
        content, suffix = (output, ".bin") if raw else from_kernel_output(tickets[0].label, output)
        is_short = out is None and is_short_text(content)
        if is_short and as_json:
            document["result"] = content.decode()
        elif not ((is_short or out == STDOUT) and write_stdout(content)):
            file = _kept_file(tickets[0], suffix) if out is None or out == STDOUT else out
            file.write_bytes(content)
            document["kept" if out is None else "out"] = str(file)
    if proof is not None:
        trust = client.trust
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


def _kept_file(ticket: Ticket, suffix: str) -> Path:
    folder = edgora_home() / "results"
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    return folder / f"{hex0x(ticket.task)[:14]}{suffix}"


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
    cost = ("at most " if document.get("slow") and "amount_wei" not in document else "") + cost_of(document)
    if document.get("attempts", 1) > 1:
        cost += f"{',' * cost.endswith('gas')} for {document['attempts']} attempts"
    took = f" after {format_ms(round(1000 * document['seconds']))}" if document.get("seconds") else ""
    confirmed = "".join(f"confirmed by server {server}, " for server in document.get("confirmed_by", ()))
    # The ledger's code for an exit status is TRAP too, but to many programs a status is an answer.
    exited = document["reason"] == f"exit status {document['exit_status']}"
    ending = document["reason" if exited else "code"]
    print_wrapped(to, f"{ending}{took}: server {document['executor']} used {document['fuel_used']:,} fuel, cost {cost}")
    print_wrapped(to, f"{confirmed}certified by a quorum at height {document['certified_height']}")
    print_log(None if exited else document["reason"], document["stderr"], to)
    lines = [f"fix: {document['fix']}"] if document.get("fix") else []
    lines += [f"proof in {document['proof']}"] if document["proof"] else []
    lines += [f"result in {document['out']}"] if document["out"] else []
    lines += [f"result in {document['kept']}"] if document.get("kept") else []
    for line in (*lines, *document.get("notes", ())):
        print_wrapped(to, line)


def print_log(reason: str | None, stderr: str | None, to: Console = console) -> None:
    """Print why a run ended as it did, and what it wrote to stderr."""
    if reason:
        print_wrapped(to, reason, "reason: ")
    for line in (stderr or "").splitlines():
        progress.print(f"stderr: {line}", highlight=False, soft_wrap=True)


def app_commands(app: typer.Typer) -> None:
    app.command(cls=ProgramCommand)(submit)
    app.command(cls=ProgramCommand)(quote)
