"""`edgora bench programs`, `models` and `solvers`: each kind of work beside its peer."""

from importlib.util import find_spec
from typing import Annotated, Literal

import typer

from edgora.cli.measure.tables import DETAILS, plain_table, table, turned_table
from edgora.cli.output import CommandResult, cli_command, progress
from edgora.cli.research.allocate import PAPER_NAMES
from edgora.cli.research.papers import limit_to_one_thread, print_progress
from edgora.foundation.extras import install_command


@cli_command(needs_extra="lab,zig")
def bench_programs(
    seconds: Annotated[float, typer.Option(min=0.01, max=60, help="Native time of each program, in seconds.")] = 3.0,
    megabytes: Annotated[int, typer.Option(min=1, max=2_000, help="Size of the file.")] = 1_000,
    quick: Annotated[bool, typer.Option("--quick", help="Programs of 0.1 s and a file of 10 MB.")] = False,
) -> CommandResult:
    """Measure real programs and a large file on a platform with default settings.

    Compiles a ray tracer, a compressor and a sieve from C, and runs each natively, in the sandbox and from end to end.
    Then times an upload, and small tasks beside two long ones and another upload.
    """
    from edgora.lab.benchmarks.work.programs import bench_programs as measure

    result = measure(0.1 if quick else seconds, 10**6 * (10 if quick else megabytes), progress)
    small = {"alone": result.small_idle, "beside two long runs and an upload": result.small_busy}
    return CommandResult(
        result,
        table(result.programs, "program native_s sandbox_s first_s again_s"),
        table([result.file], "bytes sha256sum_s upload_s first_s again_s"),
        plain_table("a small task, ms | median | p99", ((what, ms.p50_ms, ms.p99_ms) for what, ms in small.items())),
        DETAILS,
        table(result.programs, "program fuel attempts quoted_s", first="program"),
        turned_table([result.file], "the file | measured", "upload_cpu_s again_uploaded memory_growth_mb"),
    )


@cli_command(needs_extra="dev")
def bench_models(
    calls: Annotated[int, typer.Option(min=1, help="Number of calls in each row, one after another.")] = 21,
    sentences: Annotated[int, typer.Option(min=4, help="Number of sentences to embed at once.")] = 2_000,
    quick: Annotated[bool, typer.Option("--quick", help="3 calls and 200 sentences.")] = False,
    only: Annotated[
        Literal["onnx", "generating"] | None, typer.Option(help="Only MiniLM and ResNet-50, or only chat and speech.")
    ] = None,
) -> CommandResult:
    """Measure MiniLM, ResNet-50, chat and speech from a client, each beside its library alone."""
    from edgora.lab.benchmarks.work.generation import bench_generation
    from edgora.lab.benchmarks.work.models import LINKS
    from edgora.lab.benchmarks.work.models import bench_models as measure
    from edgora.lab.machine import Machine

    machine, generating, tables = Machine.measure(), [], []
    if only is None and find_spec("torch") is None:
        progress.print(f"chat and speech are left out: they need `{install_command('chat')}`", soft_wrap=True)
    elif only != "onnx":
        generating = bench_generation(3 if quick else calls, progress)
        tables.append(table(generating))
    if only == "generating":
        return CommandResult({"machine": machine, "generating": generating}, *tables)
    result = measure(*((3, 200) if quick else (calls, sentences)), progress)
    result.generating = generating
    links = "; ".join(f"{link.name} has {link.mbit:g} Mbit/s and {link.round_trip_ms} ms" for link in LINKS)
    gain = "how many times slower a device must be to gain from a task"
    return CommandResult(
        result,
        table(result.rows, "model runtime alone_ms channel_ms ms"),
        table([result.bulk], "sentences alone_s seconds"),
        table(result.rows, "model runtime pays_from", first=gain, title=links),
        *tables,
        DETAILS,
        table(result.rows, "model runtime requests sent_bytes", first="a task"),
        table(result.rows, "model runtime cpu_ms", first="processor ms"),
        table([result.bulk], "sentences cores cpu_ms", title="processor ms"),
    )


@cli_command(needs_extra="lab")
def bench_solvers(
    only: Annotated[
        list[str] | None, typer.Option("--only", metavar="PROBLEM", help=f"One of {PAPER_NAMES}; repeat for more.")
    ] = None,
    seeds: Annotated[int, typer.Option(min=1, help="Number of random instances of each problem.")] = 3,
) -> CommandResult:
    """Compare the gap and time of each paper's algorithm with those of our solver."""
    limit_to_one_thread()
    from edgora.allocator import papers
    from edgora.allocator.goals.comparison import compare_solvers

    problems = only or papers.names_offering("compared")
    rows = [row for problem in problems for row in compare_solvers(problem, seeds, print_progress)]
    cells = [(f"`{row.solver}`", round(row.gap_percent, 2) or 0, row.cpu_s) for row in rows]  # `or` avoids "-0"
    pairs = [
        (row.problem, *theirs, *ours, "a proven bound" if row.is_proven else "the better plan")
        for row, theirs, ours in zip(rows[::2], cells[::2], cells[1::2], strict=True)
    ]
    head = "paper | its algorithm | gap, % | seconds | our solver | gap, % | seconds | gap to"
    return CommandResult({"solvers": rows}, plain_table(head, pairs))
