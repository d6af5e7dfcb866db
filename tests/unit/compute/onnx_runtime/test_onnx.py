"""Models in the sandbox: right results, the same on a warm server as on a cold one, and clean ends for bad ones."""

import os
import random
import re
from dataclasses import replace

import numpy as np
import onnx
import pytest
from onnx import TensorProto, helper, numpy_helper

from edgora.compute.limits import Limits
from edgora.compute.local_model import run_model
from edgora.compute.runtimes.installed.folder import RuntimeFolder
from edgora.compute.runtimes.onnx import session
from edgora.compute.runtimes.wasi import trace
from edgora.compute.runtimes.wasi.code_cache import load
from edgora.compute.runtimes.wasi.snapshots import Snapshot
from edgora.compute.sandbox import Sandbox
from edgora.wire.market.transactions import PAID_CODES, ResultCode
from edgora.wire.tasks.inputs import Extent, InputFile, ProgramInput, ProgramOutput, TaskInput
from edgora.wire.tasks.models import ELEMENT_TYPES, STRING, ModelCall, Tensor, pack_tensors, unpack_tensors
from edgora.wire.tasks.module import module_digest
from edgora.wire.tasks.operators import EXPANDED, IR_VERSION, LACKED_TYPES, LAST_OPSET, OPERATORS, OPSETS
from edgora.wire.tasks.runtimes import ONNX
from support.runtimes.onnx_runtime import INSTALL_S, onnx_offered
from support.samples import small_models
from support.samples.small_models import FLOAT, INT64, model_of, weights

pytestmark = [pytest.mark.tools("the runtime onnx"), pytest.mark.timeout(INSTALL_S)]

LIMITS = Limits(10**10, 4096, 2**24, 600_000)
NUMBERS = {kind.name: number for number, kind in ELEMENT_TYPES.items()}
node = helper.make_node


@pytest.fixture(scope="module", autouse=True)
def build():
    with onnx_offered() as installed:
        yield installed


class Held:
    def __init__(self, content):
        self.content, self.size, self.bytes_read = content, len(content), 0

    def read(self, offset, count):
        self.bytes_read += count
        return self.content[offset : offset + count]


def tensors(arrays):
    return [Tensor(name, NUMBERS[a.dtype.name], a.shape, a.tobytes()) for name, a in arrays.items()]


def plaintext(size, stdin, outputs=()):
    files = (InputFile("m.onnx", Extent(0, 0, size)),)
    return ProgramInput(ModelCall("m.onnx", outputs).argv, stdin=stdin, files=files).pack()


def run(model, inputs, outputs=(), sandbox=None, **limits):
    """`inputs` are arrays by name, or the bytes of standard input."""
    file = model if isinstance(model, Held) else Held(model if isinstance(model, bytes) else model.SerializeToString())
    task = plaintext(file.size, inputs if isinstance(inputs, bytes) else pack_tensors(tensors(inputs)), outputs)
    limits = replace(LIMITS, **limits)
    return (sandbox or Sandbox()).run(None, task, limits, digest=module_digest(b""), runtime=ONNX, files=[file])


def returned(result):
    assert result.code is ResultCode.OK, result.log.stderr
    return unpack_tensors(ProgramOutput.unpack(result.output).stdout)


def arrays(result):
    return {t.name: np.frombuffer(t.data, ELEMENT_TYPES[t.type].name).reshape(t.shape) for t in returned(result)}


def certified(result):
    return result.code, result.output, result.fuel_used, result.trace


def assert_as_native(result, model, inputs):
    got, expected = arrays(result), small_models.reference(model, inputs)
    assert list(got) == list(expected)
    for name, array in expected.items():
        np.testing.assert_allclose(got[name], array, rtol=0, atol=1e-4, strict=True)


def constant(name, value, kind=np.int64):
    return numpy_helper.from_array(np.array(value, kind), name)


def counting(rounds):
    """Adds 1 to x in a loop, as often as the input `rounds` says."""
    body = helper.make_graph(
        [node("Identity", ["go"], ["on"]), node("Add", ["sum", "one"], ["more"])],
        "body",
        [
            helper.make_tensor_value_info(*v)
            for v in (("i", INT64, []), ("go", TensorProto.BOOL, []), ("sum", FLOAT, [1]))
        ],
        [helper.make_tensor_value_info(*v) for v in (("on", TensorProto.BOOL, []), ("more", FLOAT, [1]))],
        [constant("one", [1], np.float32)],
    )
    nodes = [node("Loop", ["rounds", "", "x"], ["y"], body=body)]
    model = model_of(nodes, [("rounds", INT64, []), ("x", FLOAT, [1])], [("y", FLOAT, [1])])
    return model, {"rounds": np.array(rounds, np.int64), "x": np.zeros(1, np.float32)}


@pytest.mark.parametrize("model", [small_models.dense(), small_models.convolutional(), small_models.tokens()])
def test_outputs_are_those_of_onnxruntime(model):
    inputs = small_models.sample(model, batch=3, height=17, width=23, tokens=5)
    assert_as_native(run(model, inputs), model, inputs)


def test_products_of_every_shape_are_exact():
    """Whole numbers leave no rounding. The sizes lie around those of the inner loop's rows, panels and rounds."""
    inputs = [("a", FLOAT, ["m", "k"]), ("b", FLOAT, ["k", "n"]), ("c", FLOAT, ["m", "n"])]
    nodes = [node("MatMul", ["a", "b"], ["plain"]), node("Gemm", ["a", "b", "c"], ["added"], alpha=0.5)]
    model = model_of(nodes, inputs, [(name, FLOAT, ["m", "n"]) for name in ("plain", "added")])
    sandbox, rng = Sandbox(), np.random.default_rng(1)
    for n in (*range(1, 19), 31, 32, 49, 150):
        for m, k in ((1 + n % 5, (1, 15, 16, 17, 33)[n % 5]), (2 + n % 2, 290 + n)):
            a, b, c = (rng.integers(-9, 9, shape).astype(np.float32) for shape in ((m, k), (k, n), (m, n)))
            got = arrays(run(model, {"a": a, "b": b, "c": c}, sandbox=sandbox))
            assert np.array_equal(got["plain"], a @ b), (m, k, n)
            assert np.array_equal(got["added"], a @ b / 2 + c), (m, k, n)


def test_every_type_and_shape_goes_in_and_comes_out():
    given = [
        *(Tensor(f"t{n}", n, (2,), b"\1\0" * kind.size) for n, kind in ELEMENT_TYPES.items() if n != STRING),
        Tensor("texts", STRING, (2, 2), "größe\0\0猫\0last\0".encode()),
        Tensor("no texts", STRING, (0,), b""),
        Tensor("scalar", FLOAT, (), b"\1\0\xc0\x7f"),
        Tensor("empty", FLOAT, (3, 0), b""),
    ]
    model = model_of(
        [node("Identity", [t.name], [f"{t.name}'"]) for t in given],
        *([(t.name + mark, t.type, t.shape) for t in given] for mark in ("", "'")),
    )
    sandbox, expected = Sandbox(), [Tensor(f"{t.name}'", t.type, t.shape, t.data) for t in given]
    assert list(returned(run(model, pack_tensors(given), sandbox=sandbox))) == expected
    assert list(returned(run(model, pack_tensors(given), ["empty'", "t1'"], sandbox))) == [expected[-1], expected[0]]


def test_external_weights_come_from_the_tasks_files_and_nowhere_else(tmp_path):
    model = small_models.dense()
    inputs, path = small_models.sample(model), small_models.save(model, tmp_path / "m.onnx", external=True)
    assert_as_native(run_model(path, tensors(inputs), weights=["m.onnx.data"]), model, inputs)
    assert b"'m.onnx.data', which is not among" in run_model(path, tensors(inputs)).log.stderr
    outside = onnx.load(path, load_external_data=False)
    outside.graph.initializer[0].external_data[0].value = str(tmp_path / "m.onnx.data")
    assert run(outside, inputs).code is ResultCode.TRAP
    os.truncate(tmp_path / "m.onnx.data", 100)
    assert b"which has 100" in run_model(path, tensors(inputs), weights=["m.onnx.data"]).log.stderr


def test_a_warm_server_and_a_cold_one_agree_on_every_ending():
    model, warm = small_models.dense(width=200_000), Sandbox()
    inputs = small_models.sample(model, batch=16)
    whole = run(model, inputs, sandbox=warm)
    run(model, small_models.sample(model, seed=1), sandbox=warm)
    for code, limits in (
        (ResultCode.OK, {}),
        (ResultCode.OUT_OF_FUEL, {"fuel": whole.fuel_used - 1}),
        (ResultCode.SLOW, {"stop_fuel": whole.fuel_used // 2}),
        (ResultCode.OUTPUT, {"output_octets": 100}),
        (ResultCode.MEMORY, {"memory_pages": whole.memory_pages - 1}),
        (ResultCode.MEMORY, {"memory_pages": 300}),  # too little to load it
    ):
        again, cold = run(model, inputs, sandbox=warm, **limits), run(model, inputs, **limits)
        assert (certified(again), again.code) == (certified(cold), code)
    assert run(model, inputs, memory_pages=cold.log.memory_wanted // 2**16).code is ResultCode.OK
    assert len(warm.snapshots.kept_bytes) == 1


def test_a_warm_run_reads_nothing_of_a_model_that_it_can_recognise():
    model, sandbox = small_models.dense(), Sandbox()
    file = Held(model.SerializeToString())
    file.identity, file.is_sealed = b"one owner", True
    for identity, loads in ((b"one owner", 1), (b"one owner", 1), (b"another", 2)):
        file.identity = identity
        returned(run(file, small_models.sample(model), sandbox=sandbox))
        assert file.bytes_read == loads * file.size


def test_the_trace_shows_inner_values_that_neither_input_nor_output_has():
    def hiding(seed):
        nodes = [
            node("MatMul", ["x", "w"], ["inner"]),
            node("ReduceMax", ["inner"], ["top"]),
            node("Sign", ["top"], ["y"]),
        ]
        return model_of(nodes, [("x", FLOAT, [1, 8])], [("y", FLOAT, [1, 1])], [weights("w", 8, 100_000, seed=seed)])

    one, other = (run(hiding(seed), {"x": np.ones((1, 8), np.float32)}) for seed in (1, 2))
    assert (one.code, one.output) == (ResultCode.OK, other.output)
    assert one.trace != other.trace


@pytest.mark.linux("a page table that a process may read")
def test_the_page_table_misses_nothing_and_the_operators_are_the_listed_ones(build, monkeypatch):
    model = small_models.dense(width=50_000)
    file, code = Held(model.SerializeToString()), load(RuntimeFolder().wasi.code_path(build.digest))
    given = code, plaintext(file.size, pack_tensors(tensors(small_models.sample(model)))), [file], LIMITS
    with Snapshot.new_file(is_sealed=False) as image:
        session.load(*given, lambda *_: False, image.fileno())
        quick = session.infer(*given, lambda *_: False, image.fileno())
        monkeypatch.setattr(trace, "_page_flags", lambda *_: b"")
        assert certified(session.infer(*given, lambda *_: False, image.fileno())) == certified(quick)
        keys = re.findall(rb"\b(\w+) ([\w.]+) CPUExecutionProvider\0", image.read())  # those of the kernels' registry
    listed = {(name, domain or "ai.onnx") for domain, names in OPERATORS.items() for name in names - EXPANDED}
    assert {(name.decode(), domain.decode()) for name, domain in keys} == listed


def test_the_newest_versions_load_and_so_do_operators_without_a_kernel():
    x, labels = ("x", FLOAT, [2, 4, 3]), constant("labels", [[0, 1, 2], [3, 0, 1]])
    each = helper.make_graph(
        [node("Neg", ["in"], ["out"])],
        "each",
        *([helper.make_tensor_value_info(n, FLOAT, None)] for n in ("in", "out")),
    )
    nodes = [
        *(node(name, ["x"], [name]) for name in ("Mish", "HardSwish")),
        *(node(name, ["x", "labels"], [name]) for name in ("SoftmaxCrossEntropyLoss", "NegativeLogLikelihoodLoss")),
        node("Constant", [], ["Constant"], value_floats=[1.0] * 4),
        node("CastLike", ["labels", "x"], ["CastLike"]),
        node("GroupNormalization", ["x", "Constant", "Constant"], ["GroupNormalization"], num_groups=2),
        node("CenterCropPad", ["x", "shape"], ["CenterCropPad"]),
        node("SequenceConstruct", ["x"], ["sequence"]),
        node("SequenceMap", ["sequence"], ["mapped"], body=each),
        node("ConcatFromSequence", ["mapped"], ["SequenceMap"], axis=0),
    ]
    outputs = [(name, FLOAT, None) for name in sorted(EXPANDED - set(LAST_OPSET))]
    model = model_of(nodes, [x], outputs, [labels, constant("shape", [1, 2, 5])], OPSETS.items())
    model.ir_version = IR_VERSION
    assert set(arrays(run(model, {"x": np.full((2, 4, 3), 0.5, np.float32)}))) == EXPANDED - set(LAST_OPSET)


@pytest.mark.parametrize("name", ["Bernoulli", "Swish", "RandomNormalLike", "GlobalLpPool"])
def test_some_operators_end_at_an_earlier_opset(name):
    parts = [node(name, ["x"], ["y"])], [("x", FLOAT, [1, 1, 2])], [("y", FLOAT, None)], ()
    inputs = {"x": np.ones((1, 1, 2), np.float32)}
    last, following = (run(model_of(*parts, [("", LAST_OPSET[name] + more)]), inputs) for more in (0, 1))
    assert last.code is ResultCode.OK
    assert b"Could not find an implementation" in following.log.stderr


def alone(operator, dtype):
    """A model of this one operator, whose first input has this type."""
    opset = LAST_OPSET.get(operator, OPSETS[""])
    schema = onnx.defs.get_schema(operator, opset)
    allowed = {constraint.type_param_str: constraint.allowed_type_strs for constraint in schema.type_constraints}
    inputs = []
    for formal in schema.inputs[: schema.min_input]:
        usual = FLOAT if "tensor(float)" in allowed.get(formal.type_str, ()) else INT64
        inputs.append((formal.name, NUMBERS[dtype] if formal.type_str == schema.inputs[0].type_str else usual, None))
    values = {"INT": 2, "INTS": [2, 2], "STRING": "ij->ji"}
    attributes = {name: values[each.type.name] for name, each in schema.attributes.items() if each.required}
    if operator == "Resize":
        inputs += [("roi", FLOAT, None), ("scales", FLOAT, None)]
    outputs = [f"out{n}" for n in range(max(1, schema.min_output))]
    only = node(operator, [name for name, *_ in inputs], outputs, **attributes)
    model = model_of([only], inputs, [], opsets=[("", opset)])
    model.graph.output.extend(map(helper.make_empty_tensor_value_info, outputs))
    return model


def test_the_runtime_lacks_the_types_that_clients_refuse():
    sandbox = Sandbox()
    said = {
        (operator, dtype): run(alone(operator, dtype), {}, sandbox=sandbox).log.stderr
        for operator, dtypes in LACKED_TYPES.items()
        for dtype in dtypes
    }
    assert {pair: words for pair, words in said.items() if b"Could not find an implementation" not in words} == {}


def test_wrong_inputs_fail_with_their_cause():
    model, sandbox, x = small_models.dense(), Sandbox(), np.zeros((1, 8), np.float32)
    for inputs, outputs, cause in (
        ({"x": x, "z": x}, (), "Invalid input name: z"),
        ({"x": x[:, :3]}, (), "Got: 3 Expected: 8"),
        ({"x": x.astype(np.int32)}, (), "Unexpected input data type"),
        ({}, (), "the input 'x' is missing"),
        ({"x": x}, ["z"], "Invalid output name: z"),
        (b"a photo", (), "not packed tensors"),
        (pack_tensors([Tensor("x", FLOAT, (2**32 - 1, 8), b"")]), (), "are not float32 of shape"),
    ):
        result = run(model, inputs, outputs, sandbox)
        assert (result.code, result.log.exit_status) == (ResultCode.TRAP, 1)
        assert cause in result.log.stderr.decode()
    for task in (TaskInput(b"", b"").pack(), ProgramInput((ONNX, "absent.onnx")).pack()):
        assert sandbox.run(None, task, LIMITS, digest=module_digest(b""), runtime=ONNX).code is ResultCode.BAD_INPUT


def test_greedy_and_faulty_models_end_within_their_limits():
    def single(operator, *constants, **arrays):
        inputs = [(name, NUMBERS[array.dtype.name], array.shape) for name, array in arrays.items()]
        names = [*(each.name for each in constants), *arrays]
        kind = INT64 if operator == "Div" else FLOAT
        return model_of([node(operator, names, ["y"])], inputs, [("y", kind, None)], constants), arrays

    for (model, inputs), code in (
        (counting(2**62), ResultCode.OUT_OF_FUEL),
        (single("ConstantOfShape", shape=np.array([2**28])), ResultCode.MEMORY),
        (single("ConstantOfShape", constant("shape", [2**27])), ResultCode.MEMORY),
        (single("ConstantOfShape", shape=np.array([2**40, 2**40])), ResultCode.TRAP),
        (single("ConstantOfShape", shape=np.array([2**23])), ResultCode.OUTPUT),
        (single("Gather", weights("table", 4), at=np.array([2**40])), ResultCode.TRAP),
        (single("Div", constant("one", [1]), by=np.array([0])), ResultCode.TRAP),
        ((small_models.unknown_operator(), {}), ResultCode.TRAP),
        ((b"", {}), ResultCode.TRAP),
    ):
        result = run(model, inputs, fuel=2 * 10**8)
        assert result.code is code, result.log.stderr
        assert 0 < result.fuel_used <= 2 * 10**8


def test_a_model_that_computes_while_it_loads_gets_no_more_than_its_size_allows(monkeypatch):
    monkeypatch.setattr("edgora.compute.runtimes.onnx.runtime._LOAD_FUEL", 3 * 10**8)
    nodes = [node("ConstantOfShape", ["shape"], ["a"]), node("MatMul", ["a", "a"], ["y"])]
    result = run(model_of(nodes, [], [("y", FLOAT, None)], [constant("shape", [600, 600])]), {})
    assert (result.code, result.fuel_used // 10**8) == (ResultCode.TRAP, 3)
    assert b"loading the model takes more" in result.log.stderr


def test_damaged_models_end_alike_on_two_servers():
    model, rng, codes = small_models.convolutional(), random.Random(1), set()
    inputs, whole = small_models.sample(model), model.SerializeToString()
    for _ in range(10):
        damaged = bytearray(whole)
        damaged[rng.choice((rng.randrange(300), -rng.randrange(1, 150)))] ^= 1 << rng.randrange(8)
        one, other = (run(bytes(damaged), inputs) for _ in range(2))
        assert certified(one) == certified(other)
        codes.add(one.code)
    assert ResultCode.TRAP in codes <= PAID_CODES
