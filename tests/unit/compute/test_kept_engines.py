"""A bundled kernel's engine serves one run after another, and no run leaves anything to the next."""

import json
from dataclasses import replace

from edgora.client.kernels import order_for_kernel
from edgora.compute.limits import Limits
from edgora.compute.runtimes.classic import loaded
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.module import module_digest


def test_a_run_after_an_interrupted_one_equals_the_first(sandbox, monkeypatch):
    def run(rows, **limits):
        matrix = [[1] * rows] * rows
        order = order_for_kernel("matmul", json.dumps({"a": matrix, "b": matrix}).encode(), {})
        usual = Limits(order.fuel_limit, order.memory_pages, order.output_octets, wall_ms=60_000)
        digest = module_digest(order.module)
        result = sandbox.run(order.module, order.plaintext, replace(usual, **limits), digest=digest)
        return result.code, result.output, result.fuel_used, result.trace

    first = run(3)
    monkeypatch.setattr(loaded, "new_engine", None)
    assert (first[0], run(600, wall_ms=1)[0], run(30, fuel=100)[0]) == (
        ResultCode.OK,
        ResultCode.WALL,
        ResultCode.OUT_OF_FUEL,
    )
    assert run(3) == first
