"""Runs that last: they move to a worker process, report their progress, and stop where an auditor can stop too."""

import os
import signal
import threading
from contextlib import suppress
from types import SimpleNamespace
from unittest import mock

import psutil
import pytest

from edgora.compute.limits import Progress
from edgora.compute.runtimes.children.process import ChildProcess
from edgora.compute.runtimes.wasi import runtime
from edgora.compute.runtimes.wasi.worker import _IDLE
from edgora.compute.stop import Stop, Stopped
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import Extent, ProgramOutput
from edgora.wire.tasks.runtimes import PAGE, WASI, host_bytes

MIB = 2**20
IMPORTS = """
  (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "sched_yield" (func $yield (result i32)))"""
COUNT = "(i64.store (i32.const 32) (i64.add (i64.load (i32.const 32)) (i64.const 1)))"
PADDING = ("PAD=" + "x" * MIB,)
"""A variable that makes the input too large for the calling thread, so that the run is in a worker from its start."""


def command(body, pages=1):
    return f'(module {IMPORTS} (memory (export "memory") {pages}) (func (export "_start") {body}))'


ENDLESS = command(f"(loop $l {COUNT} (br $l))")
CALLING = command(f"(loop $l {COUNT} (drop (call $yield)) (br $l))")


class Watched(Progress):
    """Calls `action` once, when the run reports `fuel`."""

    def __init__(self, fuel, action):
        super().__init__()
        self.at, self.action, self.seen = fuel, action, []

    def advance(self, fuel, cpu_ms):
        super().advance(fuel, cpu_ms)
        self.seen.append((self.stage, self.fuel))
        if fuel >= self.at and (action := self.action):
            self.action = None
            action()


def workers():
    found = []
    for child in psutil.Process().children():
        with suppress(psutil.NoSuchProcess):
            found += [child] if "edgora.compute.runtimes.wasi.worker" in child.cmdline() else []
    return found


def test_a_worker_computes_what_the_calling_thread_does(launch):
    module = command(
        """(i64.store (i32.const 0) (i64.const 0x400_0000_0100))
        (loop $l (drop (call $read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 4)))
          (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))
          (br_if $l (i32.load (i32.const 4))))"""
    )
    content = bytes(range(251)) * 12_000
    here, there = (
        launch(module, files={"a": content}, stdin=Extent(0, 5, len(content) - 5), env=env) for env in ((), PADDING)
    )
    assert ProgramOutput.unpack(there.output).stdout == content[5:]
    assert (here.code, here.fuel_used, here.trace) == (ResultCode.OK, there.fuel_used, there.trace)


@pytest.mark.parametrize("module", [ENDLESS, CALLING], ids=["computing", "calling the host"])
def test_an_auditor_reaches_the_state_in_which_a_slow_run_was_stopped(launch, module):
    slow = launch(module, cpu_ms=60, fuel=10**13)
    assert (slow.code, slow.reason) == (ResultCode.SLOW, "not done after 60 ms of processor time")
    assert slow.cpu_ms >= 60
    same, further = (launch(module, fuel=10**13, stop_fuel=slow.fuel_used + more) for more in (0, 1))
    assert (same.code, same.fuel_used, same.trace) == (ResultCode.SLOW, slow.fuel_used, slow.trace)
    assert further.fuel_used > slow.fuel_used
    assert further.trace != slow.trace


@pytest.mark.parametrize("env", [(), PADDING], ids=["here", "in a worker"])
def test_a_cancelled_run_costs_what_it_used(launch, env):
    stop = Stop()
    progress = Watched(0, stop.cancel)
    result = launch(ENDLESS, fuel=10**13, env=env, stop=stop, progress=progress)
    assert result.code is ResultCode.CANCELLED
    assert (progress.seen[0][0], progress.stage) == ("running", "done")
    assert 0 < progress.fuel == result.fuel_used < 10**13
    assert launch(ENDLESS, fuel=10**13, env=env, stop_fuel=result.fuel_used).trace == result.trace


def test_a_run_that_is_cancelled_just_after_its_move_to_a_worker_has_the_fuel_that_it_reported(launch):
    stop, progress = Stop(), Progress()
    real = runtime.run_in_worker
    with mock.patch.object(runtime, "run_in_worker", lambda *given: stop.cancel() or real(*given)):
        result = launch(ENDLESS, fuel=10**13, stop=stop, progress=progress)
    assert (result.code, result.fuel_used) == (ResultCode.CANCELLED, progress.fuel)


def test_an_abandoned_run_leaves_no_worker_computing(launch):
    stop, busy = Stop(), []
    progress = Watched(1, lambda: (busy.extend(workers()), stop.stop()))
    with pytest.raises(Stopped):
        launch(ENDLESS, fuel=10**13, env=PADDING, stop=stop, progress=progress)
    assert set(busy) - set(workers())


def test_a_killed_worker_costs_nothing_and_the_next_run_gets_another(launch):
    progress = Watched(1, lambda: [os.kill(worker.pid, signal.SIGKILL) for worker in workers()])
    result = launch(ENDLESS, fuel=10**13, env=PADDING, progress=progress)
    assert (result.code, result.fuel_used) == (ResultCode.UNAVAILABLE, 0)
    assert launch(command(""), env=PADDING).code is ResultCode.OK


def test_a_worker_that_never_stops_is_ended(launch, monkeypatch):
    monkeypatch.setattr("edgora.compute.runtimes.wasi.worker._GRACE_S", 0.1)
    monkeypatch.setattr(ChildProcess, "close_input", lambda _: None)  # so it goes on, and reports
    stop = Stop()
    result = launch(ENDLESS, fuel=10**13, env=PADDING, stop=stop, progress=Watched(1, stop.cancel))
    assert (result.code, result.reason) == (ResultCode.UNAVAILABLE, "the run did not stop in time")


@pytest.mark.linux("prlimit")
def test_a_worker_dumps_no_core_even_to_a_program(launch):
    """Linux pipes a dump to a program whatever the limit is, unless it is 1."""
    launch(command(""), env=PADDING)
    limits = {worker.rlimit(psutil.RLIMIT_CORE) for worker in workers()}
    assert limits
    assert all(soft == (1 if hard else 0) for soft, hard in limits)


class Zeros:
    size = 10**9

    def read(self, offset, count):
        return bytes(count)


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize(("pages", "output"), [(32_768, 256 * MIB), (32, 1000)], ids=["all limits", "only the file"])
def test_a_run_takes_no_more_than_is_set_aside_for_it(launch, pages, output):
    """It fills its memory, reads a gigabyte, and writes all the output that it may."""
    written = output - 100
    module = command(
        f"""(drop (memory.grow (i32.const {pages - 1})))
        (memory.fill (i32.const 0) (i32.const 7) (i32.const {pages * PAGE - 1}))
        (i64.store (i32.const 0) (i64.const {MIB << 32 | 16}))
        (loop $l (drop (call $read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 8))) (br_if $l (i32.load (i32.const 8))))
        (i64.store (i32.const 0) (i64.const {written << 32 | MIB + 16}))
        (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))"""
    )
    launch(command(""))  # the engine is part of the node
    here, done, peaks = psutil.Process(), threading.Event(), []
    for worker in workers():  # those of other tests have other runtimes' code mapped
        worker.kill()
        worker.wait()
    before = here.memory_info().rss

    def sample():
        while not done.wait(0.01):
            peaks.append(sum(process.memory_info().rss for process in (here, *workers())) - before)

    sampler = threading.Thread(target=sample)
    sampler.start()
    try:
        stdin = Extent(0, 0, Zeros.size)
        result = launch(module, files={"a": Zeros()}, stdin=stdin, env=PADDING, pages=pages, output=output)
    finally:
        done.set()
        sampler.join()
    assert result.code is ResultCode.OK
    assert ProgramOutput.unpack(result.output).stdout.count(7) == written
    assert pages * PAGE < max(peaks) <= host_bytes(pages, output, WASI)


@pytest.mark.parametrize(
    ("has_worker", "waited_s", "moves"), [(True, 0.5, True), (False, 0.5, False), (False, 2, True)]
)
def test_a_short_run_on_a_busy_host_waits_longer_before_it_gets_a_new_worker(
    launch, monkeypatch, has_worker, waited_s, moves
):
    module = command(f"(loop $l {COUNT} (br_if $l (i64.lt_u (i64.load (i32.const 32)) (i64.const 2_000_000))))")
    launch(module, env=PADDING)
    if not has_worker:
        _IDLE.end_all()
    clock = [0.0]
    monkeypatch.setattr(runtime, "time", SimpleNamespace(monotonic=lambda: clock[0]))
    progress = Watched(0, lambda: clock.append(clock.pop() + waited_s))
    with mock.patch.object(runtime, "run_in_worker", wraps=runtime.run_in_worker) as moved:
        assert launch(module, progress=progress).code is ResultCode.OK
    assert moved.called == moves
