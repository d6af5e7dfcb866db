"""One conformance suite for the port `open_workers`: this process, processes of this machine, and a real Ray."""

import gzip
import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from importlib import metadata
from importlib.util import find_spec
from pathlib import Path

import psutil
import pytest

from edgora.adapters.workers.selection import open_workers
from edgora.ports.workers import IN_PROCESS, PieceLost, Workers
from edgora.wire.errors import Refused
from support.samples.worker_tasks import doubled, told


@pytest.fixture(scope="module")
def ray() -> Iterator[Workers]:
    """A cluster of our own on 127.0.0.1."""
    if find_spec("ray") is None:  # to import it is up to `open_workers`, which first tells it where to listen
        pytest.skip("make test-slow installs Ray")
    with pytest.MonkeyPatch.context() as patch, tempfile.TemporaryDirectory(prefix="ray", dir="/tmp") as folder:
        patch.setenv("RAY_TMPDIR", folder)  # paths of sockets must be short
        with open_workers("ray") as found:
            yield found


@pytest.fixture(params=["local:2", pytest.param("ray", marks=pytest.mark.ray)])
def others(request: pytest.FixtureRequest) -> Iterator[Workers]:
    """Workers that are other processes."""
    if request.param == "ray":
        yield request.getfixturevalue("ray")
    else:
        with open_workers(request.param) as found:
            yield found


def test_each_item_comes_back_with_its_result_and_what_is_raised_ends_the_run(others: Workers) -> None:
    for some in (IN_PROCESS, others):
        assert sorted(some.run(doubled, range(50))) == [(number, 2 * number) for number in range(50)]
        assert list(some.run(doubled, [])) == []
        with pytest.raises(ValueError, match="-1 is below 0"):
            list(some.run(doubled, [-1]))


def test_a_task_that_reads_a_cut_file_is_not_taken_for_a_lost_worker(others: Workers) -> None:
    with pytest.raises(EOFError):
        list(others.run(gzip.decompress, [gzip.compress(b"a trace")[:-4]]))


def test_a_lost_worker_costs_its_piece_only(others: Workers, tmp_path: Path) -> None:
    places = [tmp_path / name for name in ("a", "waits", "b", "ends", "c")]
    os.mkfifo(tmp_path / "waits.pid")

    def kill() -> None:
        pid = int((tmp_path / "waits.pid").read_text())
        (tmp_path / "waits.killed").touch()
        os.kill(pid, signal.SIGKILL)

    with ThreadPoolExecutor() as beside:
        killed = beside.submit(kill)
        found = dict(others.run(told, places))
        killed.result()
    assert isinstance(found.pop(tmp_path / "ends"), PieceLost)
    assert found == {place: place.name for place in places if place.name != "ends"}
    ran = {place.name: len(place.with_suffix(".ran").read_text().splitlines()) for place in places}
    assert ran == {"a": 1, "waits": 2, "b": 1, "ends": 3, "c": 1}


@pytest.mark.ray
def test_a_ray_of_our_own_is_out_of_reach_of_other_machines(ray: Workers) -> None:
    assert list(ray.run(doubled, [1])) == [(1, 2)]
    sockets = []
    for process in psutil.Process().children(recursive=True):
        with suppress(psutil.NoSuchProcess):  # Ray ends some of its processes meanwhile
            sockets += process.net_connections("tcp")
    places = {socket.laddr.ip for socket in sockets if socket.status == psutil.CONN_LISTEN}
    assert places
    assert places <= {"127.0.0.1", "::ffff:127.0.0.1", "::1"}


TRAPS_AFTER_RAY = """
import wasmtime
from edgora.adapters.workers.selection import open_workers

store = wasmtime.Store()
module = wasmtime.Module(store.engine, "(module (func unreachable) (start 0))")
with open_workers("ray"):
    pass
try:
    wasmtime.Instance(store, module, [])
except wasmtime.Trap:
    print("trapped")
"""


@pytest.mark.ray
@pytest.mark.usefixtures("ray")  # for its folder
def test_a_process_that_has_used_ray_survives_a_trap(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("RAY_DISABLE_FAILURE_SIGNAL_HANDLER", raising=False)
    assert "trapped" in subprocess.check_output([sys.executable, "-c", TRAPS_AFTER_RAY], text=True)


@pytest.mark.ray
def test_a_ray_with_another_release_is_refused(ray: Workers, monkeypatch: pytest.MonkeyPatch) -> None:
    there = metadata.version("edgora")
    monkeypatch.setattr(metadata, "version", lambda _: "0.0.1")
    with pytest.raises(Refused, match=f"{there}, not 0.0.1"):
        list(ray.run(doubled, [1]))


@pytest.mark.parametrize("on", ["", "there", "local:0", "local:x", "here:2", "ray:1", "http://127.0.0.1:1"])
def test_a_name_that_means_no_workers_is_refused(on: str) -> None:
    with pytest.raises(Refused, match="names no workers") as refused, open_workers(on):
        pass
    assert refused.value.field == "--on"
