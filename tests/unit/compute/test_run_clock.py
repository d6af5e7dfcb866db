"""A run is charged for its own processor time."""

import gc
import time

import pytest
import wasmtime

from edgora import kernels
from edgora.compute.limits import Limits
from edgora.compute.sandbox import Sandbox
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import TaskInput


@pytest.mark.slow
def test_a_long_garbage_collection_of_the_server_does_not_end_a_run(monkeypatch):
    def take_long(phase, _):
        end_s = time.thread_time() + 0.6
        while phase == "start" and time.thread_time() < end_s:
            pass

    def collect_first(*arguments):
        gc.callbacks.append(take_long)
        try:
            gc.collect(0)
        finally:
            gc.callbacks.remove(take_long)
        return exports(*arguments)

    exports, kernel = wasmtime.Instance.exports, kernels.load("spin")
    monkeypatch.setattr(wasmtime.Instance, "exports", collect_first)
    given = TaskInput(kernel.manifest.pack({"rounds": 100}), b"").pack()
    began_s = time.process_time()
    run = Sandbox().run(kernel.wasm, given, Limits(10**6, 16, 1_000, 600_000, 500), digest=kernel.digest)
    assert time.process_time() - began_s > 0.6
    assert (run.code, run.cpu_ms < 500) == (ResultCode.OK, True)
