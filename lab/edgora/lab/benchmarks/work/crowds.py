"""`edgora bench calls --part crowds`: many calls at once on `edgora up`, beside another release, Dask and Ray.

The systems take turns, so that a slow minute of the machine meets all of them. Each figure is the median of the runs.
"""

import importlib.util
import json
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path
from statistics import median
from typing import Annotated

import distributed
import msgspec
from rich.console import Console

from edgora.foundation.decoding import prepared
from edgora.lab.benchmarks.work import crowds_run
from edgora.lab.benchmarks.work.channels import on_ray
from edgora.lab.benchmarks.work.crowds_run import DELAY_MS, CrowdSizes, trivial_in
from edgora.wire.errors import Broken

_SYSTEMS = "edgora", "unchecked", "release", "dask", "ray"


class CrowdRow(msgspec.Struct):
    name: str
    what: Annotated[str, "median of three runs"]
    edgora: Annotated[float | None, "Edgora"]
    unchecked: Annotated[float | None, "with `verify=False`"]
    """Dask and Ray check nothing either."""
    release: Annotated[float | None, "release"]
    dask: Annotated[float | None, "Dask"]
    ray: Annotated[float | None, "Ray"]
    cpu_ms: dict[str, float]
    """Edgora's processor time for each call, by kind of process."""


class _Figure(msgspec.Struct):
    figure: float
    cpu_ms: dict[str, float] = {}


def bench_crowds(sizes: CrowdSizes, runs: int, release: Path | None, progress: Console) -> list[CrowdRow]:
    """`release` is the Python of an environment that has another release of Edgora."""
    found = defaultdict[tuple[str, str], list[_Figure]](list)
    with tempfile.TemporaryDirectory(prefix="edgora-bench-") as name:
        folder = Path(name)
        systems: dict[str, Callable[[], dict[str, _Figure]]] = {"edgora": lambda: _on_edgora(sys.executable, sizes)}
        systems["unchecked"] = lambda: _on_edgora(sys.executable, sizes._replace(is_unchecked=True))
        if release is not None:
            systems["release"] = lambda: _on_edgora(str(release.absolute()), sizes)
        systems["dask"] = lambda: _on_dask(folder, sizes)
        if importlib.util.find_spec("ray"):
            systems["ray"] = lambda: _on_ray(folder, sizes)
        for run in range(runs):
            for system, measure in systems.items():
                progress.print(f"run {run + 1} of {runs}: {system}")
                for row, figure in measure().items():
                    found[system, row].append(figure)
    rows = []
    for row, what in _descriptions(sizes).items():
        medians = {system: median([one.figure for one in found[system, row]] or [0]) or None for system in _SYSTEMS}
        ours = found["edgora", row]
        cpu_ms = {kind: median(one.cpu_ms.get(kind, 0) for one in ours) for kind in ours[0].cpu_ms}
        rows.append(CrowdRow(row, what, **medians, cpu_ms=cpu_ms))
    return rows


def _descriptions(sizes: CrowdSizes) -> dict[str, str]:
    return {
        "lone": "calls in an unbroken row, ms each",
        "apart": f"the same with {DELAY_MS} ms between servers, ms",
        "concurrent": f"{sizes.concurrent_calls} calls of one client at once, ms",
        "clients": f"tasks a second from {sizes.clients} clients",
        "waiting channel": "calls a second in a channel, one after another",
        "busy channel": f"calls a second in a channel, {sizes.channel_calls:,} at once",
        "help": "`edgora --help`, ms",
    }


def _on_edgora(python: str, sizes: CrowdSizes) -> dict[str, _Figure]:
    words = [python, "-P", crowds_run.__file__, json.dumps(sizes)]
    ended = subprocess.run(words, capture_output=True, check=False)
    if ended.returncode:
        raise Broken(f"the run under {python} failed: {ended.stderr[-2_000:].decode(errors='replace')}")
    return msgspec.json.decode(ended.stdout, type=prepared(dict[str, _Figure]))


def _on_dask(folder: Path, sizes: CrowdSizes) -> dict[str, _Figure]:
    trivial = trivial_in(folder)
    settings = {"n_workers": 2, "threads_per_worker": 1, "dashboard_address": None, "local_directory": str(folder)}
    with distributed.Client(**settings) as dask:  # type: ignore[no-untyped-call]  # Dask has few types

        def ms(calls: int) -> float:
            began = time.perf_counter()
            dask.gather([dask.submit(trivial, number, pure=False) for number in range(calls)])
            return 1000 * (time.perf_counter() - began)

        lone = median(ms(1) for _ in range(sizes.lone_calls))
        return {"lone": _Figure(lone), "concurrent": _Figure(ms(sizes.concurrent_calls))}


def _on_ray(folder: Path, sizes: CrowdSizes) -> dict[str, _Figure]:
    call_ms, rate = on_ray(trivial_in(folder), sizes.channel_calls // 4)
    return {"lone": _Figure(call_ms), "busy channel": _Figure(rate)}
