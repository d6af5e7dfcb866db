"""The second part of `edgora bench calls`: functions with numpy or sympy, beside joblib and Dask with two workers.

Each function is called once before it is measured, so its imports are made and its time is known.
"""

import asyncio
import os
import runpy
import tempfile
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from statistics import median
from typing import Annotated, Any, NamedTuple

import distributed
import joblib
import msgspec
import numpy as np
from rich.console import Console
from threadpoolctl import threadpool_limits

from edgora.client import Client, Journal
from edgora.deploy.launch.nodes import node_processes
from edgora.deploy.scenario import load
from edgora.deploy.setup.environments import science_offered
from edgora.lab.wallets import new_wallets
from edgora.wire.errors import Broken

_SCRIPT = """
import numpy


def trivial(n):
    return n + 1


def symbolic(n):
    import sympy

    return int(sympy.Integer(n) + 1)


def echo(array):
    return numpy.asarray(array)


def algebra(rounds):
    matrix = numpy.random.default_rng(1).random((300, 300))
    return sum(float(numpy.sort(numpy.sin(matrix @ matrix + step))[:, 0].sum()) for step in range(rounds))


def product(size, threads):
    import threadpoolctl

    matrix = numpy.full((size, size), 0.5)
    with threadpoolctl.threadpool_limits(threads):
        return float((matrix @ matrix).trace())
"""
_WORKERS, _REPEATS, _CALIBRATION_ROUNDS = 2, 3, 100
_MATRIX_SIDE_PER_MB = 45
_Map = Callable[[Any, Sequence[Any]], Iterable[Any]]


class PackageRow(msgspec.Struct):
    what: Annotated[str, "median seconds"]
    edgora_s: Annotated[float, "Edgora"]
    joblib_s: Annotated[float, "joblib"]
    dask_s: Annotated[float, "Dask"]


class _Case(NamedTuple):
    what: str
    function: Callable[..., Any]
    items: Sequence[Any]
    value: Any
    repeats: int
    cores: int = 1


def bench_packages(
    calls: int, seconds: float, items: int, item_seconds: float, megabytes: int, progress: Console
) -> list[PackageRow]:
    with tempfile.TemporaryDirectory(prefix="edgora-bench-") as folder, threadpool_limits(1):
        Path(folder, "script.py").write_text(_SCRIPT)
        defined = runpy.run_path(f"{folder}/script.py")
        algebra, array = defined["algebra"], np.random.default_rng(1).random(megabytes * 10**6 // 8)
        round_s = min(_timed(map, algebra, [_CALIBRATION_ROUNDS])[0] for _ in range(_REPEATS)) / _CALIBRATION_ROUNDS
        rounds, item_rounds = (max(1, round(each / round_s)) for each in (seconds, item_seconds))
        home_s, (value,) = sorted(_timed(map, algebra, [rounds]) for _ in range(_REPEATS))[_REPEATS // 2]
        works = {
            "trivial": _Case("a trivial call", defined["trivial"], [1], 2, calls),
            "sympy": _Case("a trivial call with sympy", defined["symbolic"], [1], 2, calls),
            "native": _Case("a trivial call with numpy", defined["echo"], [1], 1, calls),
            "call": _Case(f"numpy of {home_s:.2f} s at home", algebra, [rounds], value, _REPEATS),
            "map": _Case(
                f"a map of {items} items of {item_seconds:g} s of numpy",
                algebra,
                [item_rounds] * items,
                algebra(item_rounds),
                1,
            ),
            "array": _Case(f"an array of {megabytes} MB there and back", defined["echo"], [array], array, _REPEATS),
        }
        if find_spec("sympy") is None:
            progress.print("sympy is not installed, so its row is left out")
            del works["sympy"]
        products = _products(defined["product"], _MATRIX_SIDE_PER_MB * megabytes)
        with science_offered(progress):
            ours = asyncio.run(_on_platform(works, {}, progress))
            if (os.cpu_count() or 1) > 1:
                ours |= asyncio.run(_on_platform(products, {"EDGORA_ADVERT__CORES": "2"}, progress))
                works |= products
        progress.print("with packages, on joblib and Dask")
        with joblib.Parallel(_WORKERS) as parallel:
            jobs = _measure(works, lambda case, given: parallel(map(joblib.delayed(case.function), given)))
        settings = {
            "n_workers": _WORKERS,
            "threads_per_worker": 1,
            "dashboard_address": None,
            "local_directory": folder,
        }
        with distributed.Client(**settings) as cluster:  # type: ignore[no-untyped-call]  # Dask has few types
            dask = _measure(works, lambda case, given: cluster.gather(cluster.map(case.function, given, pure=False)))
    return [PackageRow(work.what, ours[name], jobs[name], dask[name]) for name, work in works.items()]


def _products(product: Callable[..., float], side: int) -> dict[str, _Case]:
    what = f"a product of two matrices with {side:,} rows, on one core"
    one = _Case(what, partial(product, side), [1], side * side / 4, _REPEATS)
    return {"one core": one, "two cores": one._replace(what="the same on two cores", items=[2], cores=2)}


def _timed(run: _Map, work: object, items: Sequence[Any]) -> tuple[float, list[Any]]:
    began = time.perf_counter()
    values = list(run(work, items))
    return time.perf_counter() - began, values


def _measure(works: Mapping[str, _Case], run: _Map) -> dict[str, float]:
    def once(work: _Case, items: Sequence[Any]) -> float:
        expected = work.value
        if isinstance(expected, np.ndarray):  # servers know an array by its content, and joblib by its identity
            expected[0] += 1
            items = [expected.copy()]
        seconds, values = _timed(run, work, items)
        if len(values) != len(items) or not all(np.allclose(value, expected, 1e-9) for value in values):
            raise Broken(f"{work.what} gives another result than at home")
        return seconds

    medians = {}
    for name, work in works.items():
        once(work, work.items[:1])
        medians[name] = round(median(once(work, work.items) for _ in range(work.repeats)), 3)
    return medians


async def _on_platform(works: Mapping[str, _Case], settings: Mapping[str, str], progress: Console) -> dict[str, float]:
    def run(edge: Client, case: _Case, items: Sequence[Any]) -> Iterable[Any]:
        if len(items) > 1:
            return edge.map(case.function, items, progress=False)
        return [edge.call(case.function, items[0], cores=case.cores)]

    def as_a_user(urls: list[str]) -> dict[str, float]:
        with (
            tempfile.TemporaryDirectory(prefix="edgora-bench-") as folder,
            Client(urls, new_wallets(1)[0], journal=Journal(Path(folder, "journal"))) as edge,
        ):
            edge.fund(10**18)
            return _measure(works, partial(run, edge))

    progress.print("with packages, on a platform")
    async with node_processes(load(None, []), progress, settings) as nodes:
        return await asyncio.to_thread(as_a_user, list(nodes.urls.values()))
