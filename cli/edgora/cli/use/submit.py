"""`edgora quote` shows what a computation would cost. `edgora submit` runs it on the platform.

A picture that is too large for one task is cut into tiles. Each tile is a task, and their results are merged.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from secrets import token_hex
from typing import Annotated, Any, Literal

import msgspec
import typer
from rich.table import Table

from edgora.cli.options import LOCAL_RPC_URL, GenesisId, Json, KeyFile, NodeUrls, RpcUrl
from edgora.cli.output import CommandResult, build_table, cli_command, console, print_json, progress
from edgora.cli.use.orders import Orders, build_orders
from edgora.cli.use.ue_client import open_client
from edgora.client import Client, Delivery, Quote, Ticket
from edgora.client.kernels import from_kernel_output
from edgora.client.keys.trust import hex0x
from edgora.client.proofs import document_of
from edgora.client.tiles import TileResults
from edgora.kernels import names
from edgora.wire.errors import Refused

__all__ = [
    "ProofFile",
    "RawFlag",
    "ResultFile",
    "WaitTimeout",
    "app_commands",
    "check_writable",
    "print_log",
    "print_result",
    "timeout_options",
    "write_results",
]

_DEFAULT_OUTPUT_OCTETS = 1_048_576

InputFile = Annotated[Path | None, typer.Argument(help="Input file; - for stdin. For sobel and blur: a picture.")]
Kernel = Annotated[str | None, typer.Option("--kernel", help=f"What to compute: {', '.join(names())}.")]
Module = Annotated[
    Path | None, typer.Option("--module", help="Your own WebAssembly program (.wasm, .wat), instead of --kernel.")
]
KernelArgs = Annotated[
    list[str] | None, typer.Option("--arg", help="Argument of the kernel: name=value; may be repeated.")
]
FuelLimit = Annotated[
    int | None, typer.Option("--fuel-limit", help="Maximum fuel to pay for. Default: the most that the kernel can use.")
]
MaxPrice = Annotated[
    int | None,
    typer.Option(
        "--max-price", help="Highest price to offer, in gwei per Mfuel. Default: twice the median of all asks."
    ),
]
Deadline = Annotated[
    float | None, typer.Option("--deadline", help="Pay nothing if the result takes longer than this many seconds.")
]
OutputOctets = Annotated[int, typer.Option("--output-octets", help="With --module: maximum output size in bytes.")]
MemoryPages = Annotated[
    int | None,
    typer.Option(
        "--memory-pages",
        help="With --module: memory limit in pages of 64 KiB. Default: the module's initial memory plus 256 pages.",
    ),
]
ResultFile = Annotated[Path | None, typer.Option("--out", help="Write the result to this file.")]
ProofFile = Annotated[
    Path | None, typer.Option("--proof", help="Write a proof of the result to this file, for `edgora verify`.")
]
WaitTimeout = Annotated[
    float | None,
    typer.Option(
        "--timeout",
        help="Seconds to wait for the ledger, and again for the result. Default: 120 and 600. A timeout does not "
        "cancel the task.",
    ),
]
RawFlag = Annotated[
    bool, typer.Option("--raw", help="Write the raw output bytes, without converting them to PNG or JSON.")
]


@cli_command()
def quote(
    file: InputFile = None,
    kernel: Kernel = None,
    module: Module = None,
    arg: KernelArgs = None,
    node: NodeUrls = None,
    key: KeyFile = None,
    genesis_id: GenesisId = None,
    fuel_limit: FuelLimit = None,
    max_price: MaxPrice = None,
    deadline: Deadline = None,
    output_octets: OutputOctets = _DEFAULT_OUTPUT_OCTETS,
    memory_pages: MemoryPages = None,
) -> CommandResult:
    """Show the maximum cost and the expected time of a computation.

    Nothing is signed or submitted.
    """
    orders = build_orders(file, kernel, module, arg, fuel_limit, max_price, deadline, output_octets, memory_pages)
    with open_client(node, key, genesis_id) as client:
        orders.fit_tiles(client)
        total = orders.total_quote([client.quote(order) for order in orders])
    document = {
        "label": kernel or "",
        "tasks": 1 if orders.tiles is None else len(orders.tiles),
        "source": total.source,
        "fuel_limit": total.fuel_limit,
        "price_gwei_per_mfuel": total.price,
        "max_price_gwei_per_mfuel": total.max_price,
        "maximum_wei": str(total.maximum),
        "settling_wei": str(total.settling),
        "expected_ms": total.expected_ms,
        "desired_ms": total.desired_ms,
        "deadline_ms": total.deadline_ms,
        "servers": total.servers,
        "refusals": list(total.refusals),
    }
    return CommandResult(document, _quote_table(kernel, orders, total))


def _quote_table(kernel: str | None, orders: Orders, total: Quote) -> Table:
    rows = [] if orders.tiles is None else [("tasks", f"{len(orders.tiles)} tiles of one picture")]
    rows += [
        ("fuel limit", f"{total.fuel_limit:,}"),
        ("price", f"{total.price} gwei/Mfuel, never above {total.max_price}"),
        ("maximum cost", f"{total.maximum / 1e18:.9f} token ({total.maximum} wei)"),
    ]
    if total.settling:  # the highest fee for settling on the chain; 0 where gas is free
        rows.append(("of that for gas", f"{total.settling} wei; less if settled with other tasks"))
    rows += [
        ("expected time", f"{total.expected_ms / 1000:.1f} s at most, usually less; {total.servers} servers take it"),
        ("input goes to", f"server {total.source} at {total.source_url}"),
        *(("not", refusal) for refusal in total.refusals),
    ]
    return build_table(f"quote for {kernel or 'your module'}", "what | value", rows)


@cli_command(needs_extra="chain")
def submit(
    file: InputFile = None,
    out: ResultFile = None,
    proof: ProofFile = None,
    raw: RawFlag = False,
    kernel: Kernel = None,
    module: Module = None,
    arg: KernelArgs = None,
    node: NodeUrls = None,
    key: KeyFile = None,
    genesis_id: GenesisId = None,
    fuel_limit: FuelLimit = None,
    max_price: MaxPrice = None,
    deadline: Deadline = None,
    output_octets: OutputOctets = _DEFAULT_OUTPUT_OCTETS,
    memory_pages: MemoryPages = None,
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
    """Run a computation on the edge servers.

    Encrypts and uploads the input, waits for the result, then verifies and decrypts it.
    """
    must_confirm = not yes and not as_json
    if str(file) == "-" and must_confirm:
        raise Refused(
            "standard input holds the data, so nobody can be asked before signing", field="yes", fix="add --yes"
        )
    check_writable(out, proof)
    orders = build_orders(file, kernel, module, arg, fuel_limit, max_price, deadline, output_octets, memory_pages)
    with open_client(node, key, genesis_id, lock_rpc=rpc) as client:
        orders.fit_tiles(client)
        quotes = [client.quote(order) for order in orders]
        total = orders.total_quote(quotes)
        if not as_json:
            console.print(_quote_table(kernel, orders, total))
        if must_confirm and not typer.confirm("sign and submit?", err=True):
            raise typer.Exit(1)
        tickets = []
        wait_options = timeout_options(timeout)
        picture_id = token_hex(8)
        for number, order in enumerate(orders):
            # A single task uses the quote that was shown. Tiles may have to wait, so they keep only the quoted price.
            agreed_quote = quotes[0] if orders.tiles is None else None
            # The client's journal keeps these, so that `edgora tasks fetch` can finish the job after an interruption.
            journal_fields = {} if out is None else {"out": str(out.resolve())}
            if orders.tiles is not None:
                journal_fields["tile"] = msgspec.json.encode(orders.tiles.position(picture_id, number)).decode()
            priced_order = replace(order, max_price=total.price, lock=pay == "lock")
            tickets.append(client.submit(priced_order, agreed_quote, journal_fields, **wait_options))
            progress.print(f"{'task':>12}  ", style="cyan", end="")  # aligned with the client's progress lines
            progress.print(hex0x(tickets[-1].task))
        deliveries = [client.deliver(ticket, **wait_options) for ticket in tickets]
        document = write_results(client, tickets, deliveries, out, proof, raw=raw, tiles=orders.tiles)
        if wait_settled:
            final_tasks = [client.finish(ticket.task, **wait_options) for ticket in tickets]
            document |= {
                "state": final_tasks[-1].state,
                "amount_wei": str(sum(int(task.amount) for task in final_tasks)),
                "settling_wei": str(sum(int(task.settling) for task in final_tasks)),
            }
    print_result(document, as_json=as_json)
    if any(delivery.code for delivery in deliveries):  # 0 is OK
        raise typer.Exit(1)


def check_writable(out: Path | None, proof: Path | None) -> None:
    """Raise Refused if a path is a folder or its parent folder is missing. Call this before paying for the task."""
    for field, file in (("out", out), ("proof", proof)):
        if file is not None and not file.parent.is_dir():
            raise Refused(f"{file.parent} is not a folder", field=field)
        if file is not None and file.is_dir():
            raise Refused(f"{file} is a folder", field=field, fix="name a file in it")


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
            out.write_bytes(content)
            document["out"] = str(out)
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
        proof.write_bytes(msgspec.json.format(msgspec.json.encode(proofs if tiles is not None else proofs[0])))
        document["proof"] = str(proof)
    return document


def _summarise_delivery(ticket: Ticket, delivery: Delivery) -> dict[str, Any]:
    log = delivery.log
    return {
        "task": hex0x(ticket.task),
        "code": delivery.code.name,
        "executor": delivery.executor,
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


def print_result(document: Mapping[str, Any], *, as_json: bool) -> None:
    """Print what `write_results` returned."""
    if as_json:
        print_json(document)
        return
    console.print(
        f"{document['code']}: server {document['executor']} used {document['fuel_used']:,} fuel, "
        f"cost {document['cost_wei']} wei, certified by a quorum at height {document['certified_height']}",
        soft_wrap=True,
    )
    print_log(document["reason"], document["stderr"])
    for what, key in (("result", "out"), ("proof", "proof")):
        if document[key]:
            console.print(f"{what} in {document[key]}", soft_wrap=True)


def print_log(reason: str | None, stderr: str | None) -> None:
    """Print why a run ended as it did, and what it wrote to stderr."""
    if reason:
        console.print(f"reason: {reason}", soft_wrap=True)
    for line in (stderr or "").splitlines():
        progress.print(f"stderr: {line}", highlight=False, soft_wrap=True)


def app_commands(app: typer.Typer) -> None:
    app.command()(submit)
    app.command()(quote)
