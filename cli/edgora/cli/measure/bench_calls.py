"""`edgora bench calls`: Python functions as calls, maps and channels."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Literal

import typer
from rich.table import Table

from edgora.cli.measure.tables import DETAILS, plain_table, table
from edgora.cli.output import CommandResult, cli_command, progress

if TYPE_CHECKING:
    from edgora.lab.benchmarks.work.calls import Sizes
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
            help="For `crowds`, `paired`, `limits`, `data` and `rest`: also measure the Edgora that this Python has, "
            "which must be 0.10.0 or later.",
        ),
    ] = None,
    turns: Annotated[int, typer.Option(min=2, help="For `paired`: the turns of each release at each load.")] = 20,
) -> CommandResult:
    """Measure Python calls, maps and channels on a platform with default settings, beside Dask and joblib."""
    from edgora.lab.benchmarks.work.calls import Sizes
    from edgora.wire.errors import Refused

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
    return _calls(sizes, part, quick=quick)


def _calls(sizes: Sizes, part: str, *, quick: bool) -> CommandResult:
    from edgora.lab.benchmarks.work.calls import bench_calls as measure
    from edgora.lab.benchmarks.work.packages import bench_packages
    from edgora.wire.errors import NoRuntime

    packages = []
    try:
        if part != "plain":
            packages = bench_packages(sizes.calls, *sizes[2:], 5 if quick else 100, progress)
    except NoRuntime as error:
        if part == "packages":
            raise
        progress.print(f"the rows with packages are left out: {error.detail}")
    # A lone call and a large array are details here, because `crowds` and `data` measure them more closely.
    main = [row for row in packages[1:] if "there and back" not in row.what]
    tables = [table(main)] if packages else []
    details = [table([row for row in packages if row not in main])] if packages else []
    if part == "packages":
        return CommandResult({"packages": packages}, *tables, DETAILS, *details)
    result = measure(sizes, progress)
    result.packages = packages
    if part == "all":
        result.link, link_table = _link(quick=quick)
        tables.append(link_table)
    return CommandResult(
        result,
        table(result.channels, "what channel"),
        table(result.rows[1:], "what edgora dask"),
        *tables,
        DETAILS,
        table(result.channels),
        table(result.rows[:1], "what edgora dask"),
        table(result.rows, "what tasks cpu_s", first="Edgora's processor seconds"),
        *details,
    )


def _link(*, quick: bool) -> tuple[list[LinkRow], Table]:
    from edgora.lab.benchmarks.work.link import LinkSizes, bench_link

    rows = bench_link(LinkSizes(calls=3, upload_bytes=500_000, outage_s=1) if quick else LinkSizes(), progress)
    return rows, table(rows, title="at 150 ms, 1 Mbit/s up and 5 down")


def _offload(*, quick: bool) -> CommandResult:
    from edgora.lab.benchmarks.work.offload import bench_offload

    rows = bench_offload(progress, quick=quick)
    return CommandResult({"offload": rows}, table(rows))


def _layouts(*, quick: bool) -> CommandResult:
    from edgora.lab.benchmarks.work.layouts import LayoutSizes, bench_layouts

    rows = bench_layouts(LayoutSizes((2,), 0, 0, has_allocators=False) if quick else LayoutSizes(), progress)
    return CommandResult({"layouts": rows}, table(rows, title="a trivial call"))


def _loops(*, quick: bool) -> CommandResult:
    from edgora.lab.benchmarks.work.loops import bench_loops

    found = bench_loops(0.02, 1) if quick else bench_loops(0.5, 5)
    head = ["in the sandbox", f"as a multiple of {found.baseline}"]
    return CommandResult(found, plain_table(head, found.multiples.items()))


def _crowds(calls: int, release: Path | None, *, quick: bool) -> CommandResult:
    from edgora.lab.benchmarks.work.crowds import bench_crowds
    from edgora.lab.benchmarks.work.crowds_run import CrowdSizes

    sizes = CrowdSizes(5, 20, 2, 1, 200, has_allocators=False) if quick else CrowdSizes(lone_calls=max(5, calls))
    rows = bench_crowds(sizes, 1 if quick else 3, release, progress)
    loads = {"lone": "in an unbroken row", "concurrent": f"{sizes.concurrent_calls} at once"}
    loads |= {"clients": f"from {sizes.clients} clients"}
    loads |= {"waiting channel": "in a channel", "busy channel": "in a busy channel"}
    head = "processor ms of a call | client | 4 API processes | 4 consensus processes | sandbox workers"
    kinds = "client", "api", "consensus", "sandbox"
    costs = [(loads[row.name], *map(row.cpu_ms.get, kinds)) for row in rows if row.name in loads]
    return CommandResult({"crowds": rows}, table(rows, first="one run" if quick else ""), plain_table(head, costs))


def _paired(release: Path, turns: int, *, quick: bool) -> CommandResult:
    from edgora.lab.benchmarks.work.crowds_run import CrowdSizes
    from edgora.lab.benchmarks.work.paired import bench_paired

    small = CrowdSizes(lone_calls=3, clients=2, seconds=0.5, has_allocators=False)
    sizes = small if quick else CrowdSizes(lone_calls=15, seconds=3)
    rows = bench_paired(sizes, 2 if quick else turns, release, progress)
    return CommandResult({"paired": rows}, table(rows, title="in turns"))


def _rest(release: Path | None, *, quick: bool) -> CommandResult:
    from edgora.lab.benchmarks.work.rest import RestSizes, bench_rest

    small = RestSizes(kept_jobs=2, callers=2, turns=1, turn_s=0.3, has_allocators=False, backlog=40)
    small = small._replace(photos=(), matrix_rows=20)
    rows = bench_rest(small if quick else RestSizes(), release, progress)
    ours = {row.what: row for row in rows if row.system != "release"}
    inputs = tuple(what.removesuffix(", unchecked") for what in ours if what.endswith(", unchecked"))
    small_rows = [row for what, row in ours.items() if not what.startswith(inputs)]
    times = []
    for what in inputs:
        checked, unchecked, plain = (ours[what + how].median_ms for how in ("", ", unchecked", ", plain FastAPI"))
        times.append((what, checked, unchecked, plain, unchecked / plain))
    head = "median ms | Edgora | with `verify=false` | plain FastAPI | unchecked, as a multiple of that"
    return CommandResult(
        {"rest": rows},
        table(small_rows, "what median_ms p99_ms per_s cpu_ms blocks"),
        plain_table(head, times),
        DETAILS,
        table([row for row in rows if release or row not in small_rows]),
    )


def _overload(*, quick: bool) -> CommandResult:
    from edgora.lab.benchmarks.work.overload import OverloadSizes, bench_overload

    small = OverloadSizes(multiples=(2,), patiences=0.5, rest_s=0, photo_side=64, has_allocators=False)
    rows = bench_overload(small if quick else OverloadSizes(), progress)
    return CommandResult({"overload": rows}, table(rows, title="load and goodput are multiples of the capacity"))


def _limits(release: Path | None) -> CommandResult:
    from edgora.lab.benchmarks.work.limits import bench_limits

    progress.print("this takes about two minutes for each release")
    rows = bench_limits(release)
    return CommandResult({"limits": rows}, table(rows))


def _data(release: Path | None, *, quick: bool) -> CommandResult:
    from edgora.lab.benchmarks.work.large_data import DataSizes, bench_data

    rows = bench_data(DataSizes(5, 50, 1, 1) if quick else DataSizes(), 1, release, progress)
    return CommandResult({"data": rows}, table(rows))
