"""`edgora bench calls --part data`: what large values and a search cost a client, beside another release and joblib.

Each measurement is a new process that runs this file. The Python of another release runs it too, so it imports only
names that every release from 0.10.0 on has.
"""

import json
import runpy
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from statistics import median
from typing import Annotated, Any, NamedTuple

import joblib
import msgspec
import numpy as np
import psutil
from rich.console import Console

from edgora.client import Client, Journal, Wallet
from edgora.lab.benchmarks.work.crowds_run import _platform
from edgora.wire.errors import Broken

_SCRIPT = """
import numpy
from sklearn import datasets, ensemble, model_selection


def echo(array):
    return numpy.asarray(array)


def total(array):
    return float(numpy.sum(array))


def search(trees):
    model = ensemble.GradientBoostingClassifier(n_estimators=trees, random_state=0)
    grid = {"learning_rate": [0.03, 0.1, 0.3, 1], "min_samples_leaf": [1, 5, 25]}
    fitted = model_selection.GridSearchCV(model, grid).fit(*datasets.make_classification(2000, random_state=0))
    return fitted.cv_results_["mean_test_score"].tolist()
"""


class DataSizes(NamedTuple):
    echo_mb: int = 100
    argument_mb: int = 500
    search_s: float = 10
    repeats: int = 3


class DataRow(msgspec.Struct):
    what: Annotated[str, "median"]
    edgora: Annotated[float, "Edgora"]
    release: Annotated[float | None, "release"]
    joblib: Annotated[float | None, "joblib"]


def bench_data(sizes: DataSizes, runs: int, release: Path | None, progress: Console) -> list[DataRow]:
    """`release` is the Python of an environment that has another release of Edgora. The two take turns."""
    with tempfile.TemporaryDirectory(prefix="edgora-bench-") as folder:
        script = _script(Path(folder))
        progress.print("at home, and on joblib")
        one, many = (_cpu_s(script["search"], trees)[0] for trees in (1, 6))
        trees = max(1, round(1 + 5 * (sizes.search_s - one) / max(many - one, 0.1)))
        home_s, scores = _cpu_s(script["search"], trees)
        with joblib.Parallel(2) as parallel:
            joblib_s = _echo_s(lambda array: parallel([joblib.delayed(np.array)(array)])[0], sizes)
    pythons = {"edgora": sys.executable} | ({"release": str(release.absolute())} if release else {})
    found: dict[str, list[list[float]]] = {name: [] for name in pythons}
    for run in range(runs):
        for name, python in pythons.items():
            progress.print(f"run {run + 1} of {runs}: {name}")
            words = [python, "-P", __file__, json.dumps([sizes, trees, scores])]
            ended = subprocess.run(words, capture_output=True, check=False)
            if ended.returncode:
                raise Broken(f"the run under {python} failed: {ended.stderr[-2_000:].decode(errors='replace')}")
            found[name].append(json.loads(ended.stdout))
    medians: dict[str, list[Any]] = {name: list(map(median, zip(*rows, strict=True))) for name, rows in found.items()}
    echo, memory, search = zip(medians["edgora"], medians.get("release", [None] * 3), strict=True)
    return [
        DataRow(f"{sizes.echo_mb} MB there and back, s", *echo, joblib_s),
        DataRow(f"the client's added memory for an argument of {sizes.argument_mb} MB, MB", *memory, None),
        DataRow(f"the client's processor time for a search of {home_s:.1f} s at home, s", *search, None),
    ]


def _script(folder: Path) -> dict[str, Any]:
    """A function of this module would be sent along with the whole package."""
    (folder / "script.py").write_text(_SCRIPT)
    return runpy.run_path(str(folder / "script.py"))


def _cpu_s(search: Callable[[int], Any], trees: int) -> tuple[float, Any]:
    began, scores = time.process_time(), search(trees)
    return time.process_time() - began, scores


def _echo_s(echo: Callable[[Any], Any], sizes: DataSizes) -> float:
    """Each array is new, so each is uploaded."""
    times = []
    for _ in range(sizes.repeats):
        array = np.random.default_rng().random(sizes.echo_mb * 10**6 // 8)
        began, got = time.perf_counter(), echo(array)
        times.append(time.perf_counter() - began)
        if not np.array_equal(got, array):
            raise Broken("an array has come back changed")
    return median(times)


def _added_mb(total: Callable[[Any], float], megabytes: int) -> float:
    array = np.random.default_rng().random(megabytes * 10**6 // 8)
    Path("/proc/self/clear_refs").write_text("5")  # forgets the earlier peak
    before = psutil.Process().memory_info().rss
    if not np.isclose(total(array), array.sum()):
        raise Broken("a sum differs from that at home")
    peak_kib = int(Path("/proc/self/status").read_text().partition("VmHWM:")[2].split()[0])
    return float(1024 * peak_kib - before) / 10**6


def _measure(sizes: DataSizes, trees: int, scores: list[float]) -> list[float]:
    with (
        tempfile.TemporaryDirectory(prefix="edgora-bench-") as folder,
        _platform(Path(folder)) as urls,
        Client(urls, Wallet.generate(), journal=Journal(Path(folder, "journal"))) as edge,
    ):
        script = _script(Path(folder))
        edge.fund(10**18)
        edge.call(script["total"], 1)
        with joblib.parallel_config(backend="edgora"):
            search_s, got = _cpu_s(script["search"], trees)
        if not np.allclose(got, scores):
            raise Broken("a search has other scores than at home")
        patient = edge.limited(expected_seconds=10)  # so that no attempt is repeated
        added_mb = _added_mb(lambda array: patient.call(script["total"], array), sizes.argument_mb)
        return [_echo_s(lambda array: patient.call(script["echo"], array), sizes), added_mb, search_s]


if __name__ == "__main__":
    _sizes, *_search = json.loads(sys.argv[1])
    json.dump(_measure(DataSizes(*_sizes), *_search), sys.stdout)
