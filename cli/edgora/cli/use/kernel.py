"""`edgora kernel check`: check offline whether servers would accept a user's module, and what a run of it needs."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from edgora.cli.options import Json
from edgora.cli.output import cli_command, console, print_json, print_table
from edgora.cli.use.orders import read_input, read_module
from edgora.cli.use.submit import print_log
from edgora.client.kernels import order_for_module
from edgora.wire.market.transactions import MAX_FUEL, MAX_OUTPUT
from edgora.wire.tasks.module import ModuleInfo, inspect
from edgora.wire.units import Fuel, Millis, Octets

if TYPE_CHECKING:
    from edgora.compute.limits import RunResult

__all__ = ["app_commands"]

kernel_app = typer.Typer(no_args_is_help=True, help="Check your own WebAssembly modules.")


@kernel_app.command("check")
@cli_command(needs_extra="node")
def kernel_check(
    file: Annotated[Path, typer.Argument(help="The module (.wasm, .wat).")],
    data: Annotated[Path | None, typer.Option("--input", help="Input file for the trial run; - for stdin.")] = None,
    args: Annotated[str, typer.Option("--args", help="Arguments for the run, separated by spaces.")] = "",
    memory_pages: Annotated[
        int | None,
        typer.Option("--memory-pages", help="Memory limit in pages of 64 KiB. Default: as in `edgora submit`."),
    ] = None,
    seconds: Annotated[
        int, typer.Option("--seconds", min=1, max=3600, help="Stop the trial run after this many seconds.")
    ] = 60,
    as_json: Json = False,
) -> None:
    """Validate a module and run it once on this machine.

    Shows how the run ended, the fuel and memory that it used, and the size of its output. Exits with 0 if the run
    succeeded, 1 if it failed, and 2 if no server would accept the module.
    """
    from edgora.compute.limits import Limits
    from edgora.compute.sandbox import Sandbox

    module = read_module(file)
    content = b"" if data is None else read_input(data, "input")
    order = order_for_module(
        module, content, {"args": args}, fuel_limit=MAX_FUEL, output_octets=MAX_OUTPUT, memory_pages=memory_pages
    )
    info = inspect(order.module)
    sandbox = Sandbox()
    sandbox.prepare(order.module)
    limits = Limits(Fuel(MAX_FUEL), order.memory_pages, Octets(MAX_OUTPUT), Millis(1000 * seconds))
    result = sandbox.run(order.module, order.plaintext, limits, digest=info.digest)
    if as_json:
        print_json(_result_document(info, result))
    else:
        _print_result(file, data, info, result)
    if result.code:  # 0 is OK
        raise typer.Exit(1)


def _result_document(info: ModuleInfo, result: "RunResult") -> dict[str, Any]:
    return {
        "module": f"0x{info.digest.hex()}",
        "form": info.form.value,
        "octets": info.octets,
        "imports": info.imports,
        "starts_with_pages": info.memory_pages,
        "code": result.code.name,
        "fuel_used": result.fuel_used,
        "memory_pages": result.memory_pages,
        "output_octets": len(result.output),
        "wall_ms": result.wall_ms,
        "reason": result.reason,
        "exit_status": result.log.exit_status,
        "stderr": result.log.stderr.decode(errors="replace"),
    }


def _print_result(file: Path, data: Path | None, info: ModuleInfo, result: "RunResult") -> None:
    rows = [
        ("form", "WASI command" if info.form.value == "wasi" else "library with alloc and run"),
        ("size", f"{info.octets:,} bytes"),
        ("memory", f"{info.memory_pages} pages of 64 KiB at the start, {result.memory_pages} at the end"),
        ("trial run", f"{result.code.name} after {result.wall_ms / 1000:.2f} s"),
        ("fuel", f"{result.fuel_used:,}"),
        ("output", f"{len(result.output):,} bytes"),
    ]
    print_table(f"module {file}", "what | value", rows)
    print_log(result.reason, result.log.stderr.decode(errors="replace"))
    if not result.code:
        mfuel = -(-result.fuel_used * 5 // 4_000_000)  # 25 % more than was used, rounded up
        fuel = mfuel * 1_000_000
        input_argument = "" if data is None else f" {data}"
        console.print(f"have it run: edgora submit{input_argument} --module {file} --fuel-limit {fuel}", soft_wrap=True)


def app_commands(app: typer.Typer) -> None:
    app.add_typer(kernel_app, name="kernel")
