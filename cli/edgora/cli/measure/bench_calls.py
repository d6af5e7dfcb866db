"""`edgora bench calls`: Python functions as calls, maps and channels."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Literal

import typer
from msgspec.structs import astuple

from edgora.cli.output import CommandResult, build_table, cli_command, progress

if TYPE_CHECKING:
    from rich.table import Table

    from edgora.lab.benchmarks.work.link import LinkRow


_SIZES = {"calls", "items", "seconds", "long_items", "item_seconds"}
_UNUSED_OPTIONS = {
    "paired": _SIZES,
    "limits": {*_SIZES, "turns", "quick"},
    "data": {*_SIZES, "turns"},
    "rest": {*_SIZES, "turns"},
    "overload": {*_SIZES, "turns"},
    "link": {*_SIZES, "turns"},
    "offload": {*_SIZES, "turns"},
    "layouts": {*_SIZES, "turns"},
    "loops": {*_SIZES, "turns"},
}


@cli_command(needs_extra="dev")
def bench_calls(
    context: typer.Context,
    calls: Annotated[int, typer.Option(min=1, help="Number of trivial calls, one after another.")] = 50,
    items: Annotated[int, typer.Option(min=1, help="Number of trivial items in the first map.")] = 20_000,
    seconds: Annotated[float, typer.Option(min=0.01, max=60, help="CPython's time for the long call.")] = 3.0,
    long_items: Annotated[int, typer.Option(min=1, help="Number of items in the second map.")] = 64,
    item_seconds: Annotated[float, typer.Option(min=0.01, max=60, help="Time of each of those, in the sandbox.")] = 1.0,
    quick: Annotated[bool, typer.Option("--quick", help="5 calls, 500 items, 0.1 s, and 4 items of 0.1 s.")] = False,
    part: Annotated[
        Literal[
            "all",
            "plain",
            "packages",
            "link",
            "offload",
            "crowds",
            "paired",
            "limits",
            "data",
            "rest",
            "overload",
            "layouts",
            "loops",
        ],
        typer.Option(
            help="Plain Python, numpy and sympy, traffic over a slow link, or all three. "
            "`offload` is a slow device that decides for each frame. "
            "`crowds` is many calls at once, in three runs. "
            "`paired` alternates with another release every few seconds. "
            "`limits` is what native work is billed, and how users take turns. `data` is large values, and a search. "
            "`rest` is the gateway beside plain FastAPI, and `overload` its goodput against the offered load. "
            "`layouts` is short calls among distant servers. "
            "`loops` is pure Python in the sandbox beside this interpreter."
        ),
    ] = "all",
    release: Annotated[
        Path | None,
        typer.Option(
            exists=True,
            dir_okay=False,
            metavar="PYTHON",
            help="For `crowds`, `paired`, `limits`, `data` and `rest`: also measure the Edgora that this Python has.",
        ),
    ] = None,
    turns: Annotated[int, typer.Option(min=2, help="For `paired`: the turns of each release at each load.")] = 20,
) -> CommandResult:
    """Measure Python calls, maps and channels on a platform with default settings, beside Dask and joblib."""
    from edgora.lab.benchmarks.work.calls import Sizes
    from edgora.lab.benchmarks.work.calls import bench_calls as measure
    from edgora.lab.benchmarks.work.packages import bench_packages
    from edgora.wire.errors import NoRuntime, Refused

    for name in sorted(_UNUSED_OPTIONS.get(part, {"turns"}) | ({"turns"} if quick else set())):
        if (source := context.get_parameter_source(name)) is not None and source.name != "DEFAULT":
            option, run = name.replace("_", "-"), f"--part {part}" + " --quick" * (quick and name != "quick")
            raise Refused(f"--{option} has no effect with {run}", field=option, fix="leave it out")
    if part == "crowds":
        return _crowds(calls, release, quick=quick)
    if part == "paired":
        if release is None:
            raise Refused("this part compares two releases", field="release", fix="add --release PYTHON")
        return _paired(release, turns, quick=quick)
    if part == "limits":
        return _limits(release)
    if part == "rest":
        return _rest(release, quick=quick)
    if part == "data":
        return _data(release, quick=quick)
    if release is not None:
        raise Refused("this part measures no other release", field="release", fix="add --part crowds")
    if part == "overload":
        return _overload(quick=quick)
    if part == "offload":
        return _offload(quick=quick)
    if part == "layouts":
        return _layouts(quick=quick)
    if part == "loops":
        return _loops(quick=quick)
    if part == "link":
        link_rows, link_table = _link(quick=quick)
        return CommandResult({"link": link_rows}, link_table)
    sizes = Sizes(5, 500, 0.1, 4, 0.1) if quick else Sizes(calls, items, seconds, long_items, item_seconds)
    packages = []
    try:
        if part != "plain":
            packages = bench_packages(sizes.calls, *sizes[2:], 5 if quick else 100, progress)
    except NoRuntime as error:
        if part == "packages":
            raise
        progress.print(f"the rows with packages are left out: {error.detail}")
    cells = [
        (
            row.what,
            row.edgora_s,
            row.joblib_s,
            row.dask_s,
            *((row.goal_s, "yes" if row.edgora_s <= row.goal_s else "NO") if row.goal_s else ("", "")),
        )
        for row in packages
    ]
    tables = [build_table("with packages, median seconds", "what | Edgora | joblib | Dask | goal | holds", cells)]
    if part == "packages":
        return CommandResult({"packages": packages}, *tables)
    result = measure(sizes, progress)
    result.packages = packages
    tables = tables if packages else []
    if part == "all":
        result.link, link_table = _link(quick=quick)
        tables.append(link_table)
    rows = [(r.what, f"{r.edgora:,g}", f"{r.dask:,g}", r.goal, "yes" if r.holds else "NO") for r in result.rows]
    channels = [
        (
            r.what,
            *("" if x is None else f"{x:,g}" for x in (r.channel, r.plain, r.dask, r.ray)),
            r.bound,
            "yes" if r.holds else "NO",
        )
        for r in result.channels
    ]
    parts = list(result.rows[0].cpu_s)
    causes = [(row.name, row.tasks, *(f"{row.cpu_s.get(part, 0):.2f}" for part in parts)) for row in result.rows]
    return CommandResult(
        result,
        build_table("calls", "what | Edgora | Dask | goal | holds", rows),
        build_table("channels", "what | channel | plain calls | Dask | Ray | bound | holds", channels),
        build_table("Edgora's processor time, in seconds", ["row", "tasks", *parts], causes),
        *tables,
    )


def _link(*, quick: bool) -> tuple[list["LinkRow"], "Table"]:
    from edgora.lab.benchmarks.work.link import LinkSizes, bench_link

    rows = bench_link(LinkSizes(calls=3, upload_bytes=500_000, outage_s=1) if quick else LinkSizes(), progress)
    cells = [(r.what, *("" if x is None else f"{x:g}" for x in (r.edgora, r.http, r.must, r.goal))) for r in rows]
    return rows, build_table("at 150 ms, 1 Mbit/s up and 5 down", "what | Edgora | plain HTTP | must | goal", cells)


def _offload(*, quick: bool) -> CommandResult:
    from edgora.lab.benchmarks.work.offload import bench_offload

    rows = bench_offload(progress, quick=quick)
    cells = [(r.link, r.here_ms, r.away_ms, r.offload_ms, r.ratio, r.within_ms, r.late_percent) for r in rows]
    heads = "link | always here | always away | offload | over the best choice | with `within` | late, %"
    return CommandResult({"offload": rows}, build_table("mean latency in ms", heads, cells))


def _layouts(*, quick: bool) -> CommandResult:
    from edgora.lab.benchmarks.work.layouts import LayoutSizes, bench_layouts

    rows = bench_layouts(LayoutSizes((2,), 0, 0, has_allocators=False) if quick else LayoutSizes(), progress)
    heads = (
        "servers | users | median ms | the messages alone | calls a second | blocks a call | one consensus process, ms"
    )
    return CommandResult({"layouts": rows}, build_table("a trivial call", heads, list(map(astuple, rows))))


def _loops(*, quick: bool) -> CommandResult:
    from edgora.lab.benchmarks.work.loops import bench_loops

    found = bench_loops(0.02, 1) if quick else bench_loops(0.5, 5)
    title = f"pure Python in the sandbox, beside {found.baseline}"
    return CommandResult(found, build_table(title, "loop | times as long", list(found.multiples.items())))


def _crowds(calls: int, release: Path | None, *, quick: bool) -> CommandResult:
    from edgora.lab.benchmarks.work.crowds import bench_crowds
    from edgora.lab.benchmarks.work.crowds_run import CrowdSizes

    sizes = CrowdSizes(5, 20, 2, 1, 200, has_allocators=False) if quick else CrowdSizes(lone_calls=max(5, calls))
    rows = bench_crowds(sizes, 1 if quick else 3, release, progress)
    figures = [
        (r.what, *(f"{x:,.1f}" if x else "" for x in (r.edgora, r.unchecked, r.release, r.dask, r.ray))) for r in rows
    ]
    kinds = list(rows[0].cpu_ms)
    causes = [(row.name, *(f"{row.cpu_ms.get(kind, 0):.2f}" for kind in kinds)) for row in rows if row.cpu_ms]
    return CommandResult(
        {"crowds": rows},
        build_table("many calls", "median | Edgora | verify=False | release | Dask | Ray", figures),
        build_table("Edgora's processor time for each call, in ms", ["row", *kinds], causes),
    )


def _paired(release: Path, turns: int, *, quick: bool) -> CommandResult:
    from edgora.lab.benchmarks.work.crowds_run import CrowdSizes
    from edgora.lab.benchmarks.work.paired import bench_paired

    small = CrowdSizes(lone_calls=3, clients=2, seconds=0.5, has_allocators=False)
    sizes = small if quick else CrowdSizes(lone_calls=15, seconds=3)
    rows = bench_paired(sizes, 2 if quick else turns, release, progress)
    cells = [(r.what, f"{r.edgora:.1f}", f"{r.release:.1f}", f"{r.ratio:.2f} ± {r.error:.2f}") for r in rows]
    return CommandResult({"paired": rows}, build_table("in turns", "median | Edgora | release | ratio", cells))


def _rest(release: Path | None, *, quick: bool) -> CommandResult:
    from edgora.lab.benchmarks.work.rest import RestSizes, bench_rest

    small = RestSizes(kept_jobs=2, callers=2, turns=1, turn_s=0.3, has_allocators=False, backlog=40)
    small = small._replace(photos=(), matrix_rows=20)
    rows = bench_rest(small if quick else RestSizes(), release, progress)
    cells = [
        (
            r.what,
            r.system,
            *("" if x is None else f"{x:,.1f}" for x in (r.median_ms, r.p99_ms, r.per_s, r.cpu_ms, r.blocks)),
        )
        for r in rows
    ]
    heads = "load | system | median ms | p99 ms | a second | processor ms | blocks"
    return CommandResult({"rest": rows}, build_table("kernels by REST", heads, cells))


def _overload(*, quick: bool) -> CommandResult:
    from edgora.lab.benchmarks.work.overload import OverloadSizes, bench_overload

    small = OverloadSizes(multiples=(2,), patiences=0.5, rest_s=0, photo_side=64, has_allocators=False)
    rows = bench_overload(small if quick else OverloadSizes(), progress)
    cells = [[f"{cell:,.2f}" if isinstance(cell, float) else cell for cell in astuple(row)] for row in rows]
    heads = "task | capacity, a second | patience, s | load | sent | answered | refused | goodput | gateway, MiB"
    return CommandResult(
        {"overload": rows}, build_table("load and goodput, as multiples of the capacity", heads, cells)
    )


def _limits(release: Path | None) -> CommandResult:
    from edgora.lab.benchmarks.work.limits import bench_limits

    progress.print("this takes about two minutes for each release")
    rows = bench_limits(release)
    cells = [
        (
            r.what,
            *("" if x is None else f"{x:.3g}" for x in (r.edgora, r.release, r.bound)),
            "yes" if r.edgora <= r.bound else "NO",
        )
        for r in rows
    ]
    return CommandResult({"limits": rows}, build_table("limits", "what | Edgora | release | bound | holds", cells))


def _data(release: Path | None, *, quick: bool) -> CommandResult:
    from edgora.lab.benchmarks.work.large_data import DataSizes, bench_data

    rows = bench_data(DataSizes(5, 50, 1, 1) if quick else DataSizes(), 1, release, progress)
    cells = [
        (r.what, *(f"{x:,.2f}" if x else "" for x in (r.edgora, r.release, r.joblib, r.must, r.goal))) for r in rows
    ]
    return CommandResult(
        {"data": rows}, build_table("large data", "what | Edgora | release | joblib | must | goal", cells)
    )
