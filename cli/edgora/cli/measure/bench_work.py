"""`edgora bench programs` and `models`: compiled programs and models, each beside its run without a platform."""

from importlib.util import find_spec
from typing import Annotated, Literal

import typer

from edgora.cli.output import CommandResult, build_table, cli_command, progress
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
    programs = [
        (
            times.program,
            f"{times.fuel / 1e9:,.1f}",
            f"{times.native_s:.2f}",
            f"{times.sandbox_s:.2f}",
            f"{times.first_s:.2f}",
            times.attempts,
            f"{times.again_s:.2f}",
            "" if times.quoted_s is None else f"{times.quoted_s:.2f}",
        )
        for times in result.programs
    ]
    file, idle, busy = result.file, result.small_idle, result.small_busy
    hashed_s = file.sha256sum_s
    file_rows = [  # what, measured, goal
        ("upload", f"{file.upload_s:.2f} s, {file.bytes / 1e6 / file.upload_s:,.0f} MB/s", ""),
        ("sha256sum", "not installed" if hashed_s is None else f"{hashed_s:.2f} s", ""),
        ("upload, as a multiple of sha256sum's time", f"{file.upload_s / hashed_s:.1f}" if hashed_s else "", "3"),
        *((f"its processor time, {part}", f"{s:.2f} s", "") for part, s in file.upload_cpu_s.items()),
        ("upload and run", f"{file.first_s:.2f} s", ""),
        ("the same run again", f"{file.again_s:.2f} s, {file.again_uploaded:,} bytes sent", "0 bytes"),
        *((f"more memory, {part}", f"{mb:,.0f} MB", "150 MB") for part, mb in file.memory_growth_mb.items()),
    ]
    small_rows = [
        ("idle", idle.tasks, idle.p50_ms, idle.p99_ms, "p50 75"),
        (
            f"two long runs, and an upload of {result.busy_upload_s:.1f} s",
            busy.tasks,
            busy.p50_ms,
            busy.p99_ms,
            "p99 500",
        ),
    ]
    columns = "program | Gfuel | native | sandbox | first run | its attempts | second run | its quote"
    return CommandResult(
        result,
        build_table("programs, in seconds", columns, programs),
        build_table(f"a file of {file.bytes / 1e6:,.0f} MB", "what | measured | goal", file_rows),
        build_table("small tasks", "platform | tasks | p50 ms | p99 ms | goal", small_rows),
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
        cells = [(r.model, r.what, r.alone, r.edgora, r.goal, "yes" if r.holds else "NO") for r in generating]
        tables.append(build_table("chat and speech", "model | what | onnxruntime-genai | Edgora | goal | holds", cells))
    if only == "generating":
        return CommandResult({"machine": machine, "generating": generating}, *tables)
    result = measure(*((3, 200) if quick else (calls, sentences)), progress)
    result.generating = generating
    bulk, parts = result.bulk, list(result.bulk.cpu_ms)
    names = [f"{row.model}, {row.runtime}" for row in result.rows]
    figures = [(row.alone_ms, row.ms, row.goal_ms, row.holds, row.cpu_ms) for row in result.rows]
    figures.append((1000 * bulk.alone_s, 1000 * bulk.seconds, 1000 * bulk.goal_s, bulk.holds, bulk.cpu_ms))
    rows = list(zip([*names, f"embed of {bulk.sentences:,} sentences, {bulk.cores} cores"], figures, strict=True))
    times = [(name, *(f"{ms:,.0f}" for ms in row[:3]), "yes" if row[3] else "NO") for name, row in rows]
    causes = [(name, *(f"{row[4].get(part, 0):,.0f}" for part in parts)) for name, row in rows]
    channels = [
        (name, row.alone_ms, row.channel_ms, {True: "yes", False: "NO", None: ""}[row.channel_holds])
        for name, row in zip(names, result.rows, strict=True)
    ]
    links = [f"{link.mbit:g} Mbit/s, {link.round_trip_ms} ms" for link in LINKS]
    gains = [
        (name, row.requests, f"{row.sent_bytes:,}", *row.pays_from.values())
        for name, row in zip(names, result.rows, strict=True)
    ]
    return CommandResult(
        result,
        build_table("models, in ms", "what | onnxruntime | Edgora | goal | holds", times),
        build_table("in a channel, in ms", "what | onnxruntime | Edgora | within 1.1 times + 10 ms", channels),
        build_table("processor time, in ms", ["what", *parts], causes),
        build_table(
            "offloading pays for a device that is so many times slower", ["what", "requests", "bytes", *links], gains
        ),
        *tables,
    )
