"""`edgora bench calls`: Python calls and maps on a platform as it comes, and on Dask with two local workers.

Both get the same functions and one call to warm up. They run one after the other, and every result is checked.
"""

import asyncio
import runpy
import tempfile
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import pairwise
from pathlib import Path
from statistics import median
from typing import Annotated, Any, NamedTuple

import distributed
import msgspec
from rich.console import Console

from edgora.client import Client, Journal
from edgora.client.functions.calls import Function
from edgora.compute.sandbox import Sandbox
from edgora.deploy.launch.nodes import NodeProcesses, node_processes
from edgora.deploy.scenario import load
from edgora.foundation.systems import usable_cores
from edgora.lab.benchmarks.work.channels import ChannelRow, channel_rows
from edgora.lab.benchmarks.work.link import LinkRow
from edgora.lab.benchmarks.work.loops import SCRIPT, run_in_sandbox
from edgora.lab.benchmarks.work.packages import PackageRow
from edgora.lab.machine import Machine
from edgora.lab.wallets import new_wallets
from edgora.wire.errors import Broken

_SCRIPT = f"def trivial(n):\n    return n + 1\n\n{SCRIPT}"
_DEPOSIT_WEI = 10**18
_CALIBRATION_ROUNDS = 200_000
_DASK_WORKERS = 2


class Sizes(NamedTuple):
    calls: int
    items: int
    seconds: float
    """Of the long call, in this CPython."""
    long_items: int
    item_seconds: float
    """In the sandbox."""


class Row(msgspec.Struct, kw_only=True):
    name: str
    what: Annotated[str, "as tasks"]
    edgora: Annotated[float, "Edgora"]
    dask: Annotated[float, "Dask"]
    tasks: Annotated[int, "tasks"]
    cpu_s: Annotated[dict[str, float], "{}"]
    """The processor time of Edgora's side, by kind of process."""


class CallsResult(msgspec.Struct, kw_only=True):
    machine: Machine
    rows: list[Row]
    native_s: float
    """The long call in this CPython."""
    sandbox_s: float
    """The second map in the sandbox on all cores, without a platform."""
    channels: list[ChannelRow] = []
    packages: list[PackageRow] = []
    link: list[LinkRow] = []


class _Functions(NamedTuple):
    sizes: Sizes
    trivial: Callable[[int], int]
    words: Callable[[int], Any]
    long_rounds: int
    long_value: Any
    item_rounds: int
    item_value: Any


_Call = Callable[[Callable[[int], Any], int], Any]
_Map = Callable[[Callable[[int], Any], Sequence[int]], Iterable[Any]]


def bench_calls(sizes: Sizes, progress: Console) -> CallsResult:
    machine, cores = Machine.measure(), usable_cores()
    with tempfile.TemporaryDirectory(prefix="edgora-bench-") as name:
        script = Path(name, "script.py")
        script.write_text(_SCRIPT)
        defined = runpy.run_path(str(script))
        words = defined["words"]
        progress.print("without a platform")
        long_rounds = max(1, round(_CALIBRATION_ROUNDS * sizes.seconds / _timed(words, _CALIBRATION_ROUNDS)[0]))
        native_s, long_value = _timed(words, long_rounds)
        item_rounds, sandbox_s = _in_the_sandbox(Function(words), sizes, cores)
        item_s, item_value = _timed(words, item_rounds)
        work = _Functions(sizes, defined["trivial"], words, long_rounds, long_value, item_rounds, item_value)
        ours, costs = asyncio.run(_on_platform(work, Path(name), progress))
        progress.print("on Dask")
        dask = _on_dask(work, Path(name))
        channels = channel_rows(work.trivial, sizes.calls, round(1000 * dask[0], 2), progress)
    call_ms, rate = [1000 * s[0] for s in (ours, dask)], [sizes.items / s[1] for s in (ours, dask)]
    slowdown = [s[2] / native_s for s in (ours, dask)]
    overhead = [ours[3] / sandbox_s, dask[3] / (item_s * -(-sizes.long_items // cores))]
    long_map = f"a map of {sizes.long_items} items of {sizes.item_seconds:g} s"
    figures = (
        ("call", "a trivial call, median ms", call_ms),
        ("small map", f"a map of {sizes.items:,} trivial items, a second", rate),
        ("long call", f"pure Python of {native_s:.1f} s, as a multiple of CPython's time", slowdown),
        ("long map", f"{long_map}, as a multiple of the bare work on {cores} cores", overhead),
    )
    rows = [
        Row(name=name, what=what, edgora=round(we, 2), dask=round(they, 2), tasks=tasks, cpu_s=cpu)
        for (name, what, (we, they)), (tasks, cpu) in zip(figures, costs, strict=True)
    ]
    return CallsResult(
        machine=machine, rows=rows, native_s=round(native_s, 2), sandbox_s=round(sandbox_s, 2), channels=channels
    )


def _timed(function: Callable[..., Any], *args: Any) -> tuple[float, Any]:
    began = time.perf_counter()
    value = function(*args)
    return time.perf_counter() - began, value


def _in_the_sandbox(words: Function, sizes: Sizes, cores: int) -> tuple[int, float]:
    """Return the rounds of an item of the second map, and the seconds of all items."""
    run = partial(run_in_sandbox, Sandbox(), words)
    with ThreadPoolExecutor(cores) as pool:
        list(pool.map(run, [_CALIBRATION_ROUNDS] * cores))  # starts the worker processes, as a server has them ready
        rounds = _CALIBRATION_ROUNDS
        for _ in range(2):
            rounds = max(1, round(rounds * sizes.item_seconds / _timed(run, rounds)[0]))
        return rounds, _timed(lambda: list(pool.map(run, [rounds] * sizes.long_items)))[0]


def _measure(work: _Functions, call: _Call, map_: _Map, between: Callable[[], None]) -> list[float]:
    """Return the seconds of each row. `between` is called before and after each."""
    sizes = work.sizes

    def checked(expected: Any, function: Callable[..., Any], *args: Any) -> float:
        seconds, value = _timed(function, *args)
        if value != expected:
            raise Broken("a result differs from that of CPython")
        return seconds

    def mapped(function: Callable[[int], Any], items: Sequence[int]) -> list[Any]:
        return list(map_(function, items))

    rows: tuple[Callable[[], float], ...] = (
        lambda: median(checked(n + 1, call, work.trivial, n) for n in range(sizes.calls)),
        lambda: checked(list(range(1, sizes.items + 1)), mapped, work.trivial, range(sizes.items)),
        lambda: checked(work.long_value, call, work.words, work.long_rounds),
        lambda: checked(
            [work.item_value] * sizes.long_items, mapped, work.words, [work.item_rounds] * sizes.long_items
        ),
    )
    call(work.trivial, -1)
    seconds = []
    between()
    for row in rows:
        seconds.append(row())
        between()
    return seconds


async def _on_platform(
    work: _Functions, folder: Path, progress: Console
) -> tuple[list[float], list[tuple[int, dict[str, float]]]]:
    """Also return the tasks and the processor time of each row."""
    progress.print("starting a platform")
    async with node_processes(load(None, []), progress) as nodes:
        progress.print("on the platform")
        return await asyncio.to_thread(_as_a_user, work, nodes, folder)


def _as_a_user(
    work: _Functions, nodes: NodeProcesses, folder: Path
) -> tuple[list[float], list[tuple[int, dict[str, float]]]]:
    marks: list[tuple[int, Mapping[str, float]]] = []
    with Client(list(nodes.urls.values()), new_wallets(1)[0], journal=Journal(folder / "journal")) as edge:
        edge.fund(_DEPOSIT_WEI)

        def mark() -> None:
            marks.append((len(edge.journal.tasks()), {"client": 1000 * time.process_time(), **nodes.cpu_ms()}))

        seconds = _measure(work, edge.call, lambda function, items: edge.map(function, items, progress=False), mark)
    return seconds, [
        (tasks - earlier, {part: round((ms - before.get(part, 0)) / 1000, 2) for part, ms in after.items()})
        for (earlier, before), (tasks, after) in pairwise(marks)
    ]


def _on_dask(work: _Functions, folder: Path) -> list[float]:
    settings = {
        "n_workers": _DASK_WORKERS,
        "threads_per_worker": 1,
        "dashboard_address": None,
        "local_directory": str(folder),
    }
    with distributed.Client(**settings) as dask:  # type: ignore[no-untyped-call]  # Dask has few types
        return _measure(
            work,
            lambda function, item: dask.submit(function, item, pure=False).result(),
            lambda function, items: dask.gather(dask.map(function, items, pure=False)),
            lambda: None,
        )
