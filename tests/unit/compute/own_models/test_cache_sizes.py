"""Servers whose L2 caches differ compute the same bits, and would be in two classes if they did not."""

import pytest
from onnx import helper

from edgora.client.models.arrays import pack
from edgora.compute.limits import Limits
from edgora.compute.runtimes.own_models.folder import ModelFolder
from edgora.compute.runtimes.own_models.installer import install
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import ProgramInput
from edgora.wire.tasks.module import module_digest
from support.runtimes.cache_sizes import served_with_cache
from support.samples import small_models
from support.samples.small_models import FLOAT, weights


def attention():
    """x: float32[1, tokens, 256] -> y: float32[1, tokens, 4]. Its trials have 128 tokens at most."""
    nodes = [
        helper.make_node("MatMul", ["x", "w1"], ["q"]),
        helper.make_node("MultiHeadAttention", ["q", "x", "x"], ["seen"], domain="com.microsoft", num_heads=1),
        helper.make_node("MatMul", ["seen", "w2"], ["y"]),
    ]
    ends = [("x", FLOAT, [1, "tokens", 256])], [("y", FLOAT, [1, "tokens", 4])]
    constants = [weights("w1", 256, 256), weights("w2", 256, 4)]
    return small_models.model_of(nodes, *ends, constants, opsets=(("", 17), ("com.microsoft", 1)))


@pytest.mark.slow
@pytest.mark.parametrize(("heeds_it", "count"), [(False, 1), (True, 3)], ids=["as it is", "if the cache mattered"])
def test_a_long_input_gives_one_result_in_each_class(tmp_path, heeds_it, count):
    models = ModelFolder(tmp_path / "models")
    card, _ = install(small_models.save(attention(), tmp_path / "attention.onnx"), "attention", models)
    task = ProgramInput(("onnx", "model.onnx"), stdin=pack(small_models.sample(attention(), tokens=1100))).pack()
    limits, classes, results = Limits(10**12, 4_096, 2**20, 600_000), set(), set()
    for size in 2**21, 2**22, 2**23:
        with served_with_cache(size, models, card, tmp_path, heeds_it=heeds_it) as (sandbox, runtime):
            result = sandbox.run(None, task, limits, digest=module_digest(b""), runtime=runtime)
        assert result.code is ResultCode.OK, result.reason
        classes.add(runtime)
        results.add((result.output, result.trace))
    assert (len(classes), len(results)) == (count, count)
