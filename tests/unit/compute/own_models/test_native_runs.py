"""An installed model in its confined process: results, fuel, proofs and limits."""

import math
import shutil
import threading
import time
from contextlib import closing, contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import onnx
import psutil
import pytest
from onnx import helper, numpy_helper

from edgora.client.models.arrays import pack, unpack
from edgora.compute.limits import Limits, Progress
from edgora.compute.runtimes.own_models.folder import GRAPH_FILE, ModelFolder
from edgora.compute.runtimes.own_models.installer import install
from edgora.compute.runtimes.own_models.pool import Pool
from edgora.compute.runtimes.own_models.runtime import ClassesInUse, ServedModel
from edgora.compute.sandbox import Sandbox
from edgora.compute.stop import Stop
from edgora.node.host.settings import AdvertSettings, NodeSettings
from edgora.node.host.supply import Supply
from edgora.node.runs.control import AuditControl
from edgora.wire.errors import Unavailable
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import Extent, InputFile, ProgramInput, ProgramOutput
from edgora.wire.tasks.module import module_digest
from edgora.wire.tasks.packs import PackInput
from edgora.wire.tasks.runtimes import kind_of
from support.samples import small_models
from support.samples.small_models import FLOAT, INT64, weights

ROOMY = Limits(fuel=10**12, memory_pages=2_048, output_octets=2**20, wall_ms=600_000)


def elastic():
    """ids: int64[batch], side: int64[1] -> y: float32[batch, 4], total: float32[].

    It multiplies two matrices whose side is a value of the input, so its work does not follow from the shapes.
    """
    nodes = [
        helper.make_node("Gather", ["table", "ids"], ["found"]),
        helper.make_node("MatMul", ["found", "w1"], ["linear"]),
        helper.make_node("Relu", ["linear"], ["hidden"]),
        helper.make_node("MatMul", ["hidden", "w2"], ["y"]),
        helper.make_node("Concat", ["side", "side"], ["shape"], axis=0),
        helper.make_node("Expand", ["one", "shape"], ["square"]),
        helper.make_node("MatMul", ["square", "square"], ["squared"]),
        helper.make_node("ReduceSum", ["squared"], ["total"], keepdims=0),
    ]
    table = numpy_helper.to_array(weights("table", 100, 64)).copy()
    table[:, 0], table[3] = 0, table[2] * (np.arange(64) > 0)
    table[3, 0] = 1  # rows 2 and 3 differ only in the first column
    w1, w2 = numpy_helper.to_array(weights("w1", 64, 32)).copy(), numpy_helper.to_array(weights("w2", 32, 4)).copy()
    w1[0], w1[:, 0], w2[0] = 0, np.arange(64) == 0, 0  # which reaches one hidden number, and no output
    arrays = {"table": table, "w1": w1, "w2": w2, "one": np.ones(1, np.float32)}
    constants = [numpy_helper.from_array(array, name) for name, array in arrays.items()]
    inputs, outputs = (
        [("ids", INT64, ["batch"]), ("side", INT64, [1])],
        [("y", FLOAT, ["batch", 4]), ("total", FLOAT, [])],
    )
    return small_models.model_of(nodes, inputs, outputs, constants)


def inputs(*ids, side=1):
    return {"ids": np.array(ids, np.int64), "side": np.array([side], np.int64)}


class Server:
    def __init__(self, home, card, mark):
        self.model_class, self.pool = card.model_class(mark), Pool(home, mark, cores=1)
        self.classes = classes = ClassesInUse()
        classes.add(ServedModel(self.model_class, card, self.pool))
        self.sandbox = Sandbox(classes=classes)

    def run(self, arrays, *outputs, task=None, files=(), stop=None, progress=None, runtime=None, **limits):
        task = task or ProgramInput(("onnx", "model.onnx", *outputs), stdin=pack(arrays))
        how = {"runtime": runtime or self.model_class.runtime, "files": files, "stop": stop, "progress": progress}
        return self.sandbox.run(None, task.pack(), replace(ROOMY, **limits), digest=module_digest(b""), **how)


@pytest.fixture(scope="module")
def installed(tmp_path_factory):
    root = tmp_path_factory.mktemp("native")
    folder = ModelFolder(root / "models")
    card, mark = install(small_models.save(elastic(), root / "elastic.onnx", external=True), "elastic", folder)
    for source in root.glob("elastic.onnx*"):
        source.unlink()
    return folder.home(card), card, mark


@contextmanager
def serving(home, card, mark):
    server = Server(home, card, mark)
    try:
        yield server
    finally:
        server.pool.close()


@pytest.fixture(scope="module")
def server(installed):
    with serving(*installed) as running:
        yield running


class InMemory:
    def __init__(self, content):
        self.content, self.size = content, len(content)

    def read(self, offset, count):
        return self.content[offset : offset + count]


def scores(result):
    assert result.code is ResultCode.OK, result.reason
    return unpack(ProgramOutput.unpack(result.output).stdout)


@pytest.mark.linux("seccomp")
def test_outputs_are_those_of_onnxruntime_and_fuel_is_the_tariffs(server):
    given = inputs(5, 99, 0, side=3)
    result = server.run(given)
    for name, expected in small_models.reference(elastic(), given).items():
        np.testing.assert_allclose(scores(result)[name], expected, atol=1e-6)
    assert result.fuel_used == server.model_class.tariff.fuel.at({"ids": (3,), "side": (1,)})
    assert list(scores(server.run(given, "total"))) == ["total"]


@pytest.mark.linux("seccomp")
def test_the_proof_shows_work_that_the_output_does_not(server):
    one, other = server.run(inputs(2)), server.run(inputs(3))
    assert one.output == other.output
    assert one.trace != other.trace
    assert server.run(inputs(2)).trace == one.trace


@pytest.mark.parametrize(
    ("given", "wanted", "cause"),
    [
        ({"ids": np.array([1])}, (), "'side' is missing"),
        (inputs(1) | {"extra": np.zeros(1)}, (), "'extra' is no input"),
        (inputs(1) | {"ids": np.zeros(1, np.float32)}, (), "the model takes int64[batch]"),
        (inputs(1) | {"side": np.array([1, 1])}, (), "the model takes int64[1]"),
        (inputs(100), (), "out of data bounds"),
        (inputs(1), ("hidden",), "'hidden' is no output"),
    ],
)
@pytest.mark.linux("seccomp")
def test_wrong_tensors_cost_next_to_nothing_and_only_their_owner_learns_why(server, given, wanted, cause):
    result = server.run(given, *wanted)
    assert (result.code, result.fuel_used, result.reason) == (ResultCode.TRAP, 100_000, "exit status 1")
    assert cause in result.log.stderr.decode()


@pytest.mark.linux("seccomp")
def test_limits_that_are_too_low_say_what_is_needed(server):
    whole = server.run(inputs(1))
    assert server.run(inputs(1), fuel=whole.fuel_used).code is ResultCode.OK
    assert server.run(inputs(1), fuel=whole.fuel_used - 1).code is ResultCode.OUT_OF_FUEL
    cramped = server.run(inputs(1), memory_pages=16)
    assert cramped.code is ResultCode.MEMORY
    assert server.run(inputs(1), memory_pages=-(-cramped.log.memory_wanted // 2**16)).output == whole.output
    short = server.run(inputs(1), output_octets=len(whole.output) - 1)
    assert (short.code, short.output, short.log.output_wanted) == (ResultCode.OUTPUT, b"", len(whole.output))


@pytest.mark.linux("seccomp")
def test_a_model_among_a_tasks_files_is_never_loaded(server):
    stranger, tensors = small_models.dense().SerializeToString(), pack(inputs(7))
    task = ProgramInput(
        ("onnx", "model.onnx"),
        stdin=Extent(1, 0, len(tensors)),
        files=(InputFile("model.onnx", Extent(0, 0, len(stranger))),),
    )
    files = [InMemory(stranger), InMemory(tensors)]
    assert server.run(None, task=task, files=files).output == server.run(inputs(7)).output
    other_class = f"native/{'0' * 64}/{server.model_class.mark.hex()}"
    assert server.run(None, task=task, files=files, runtime=other_class).code is ResultCode.UNAVAILABLE


@pytest.mark.linux("seccomp")
def test_the_process_is_filtered_and_has_nothing_of_its_node(server, installed):
    server.run(inputs(1))
    serving = []
    for child in psutil.Process().children():
        with suppress(psutil.NoSuchProcess):  # other tests leave children that have ended
            serving += [child] if str(installed[0]) in child.cmdline() else []
    (process,) = serving
    assert {"Seccomp:\t2", "NoNewPrivs:\t1"} <= set(Path(f"/proc/{process.pid}/status").read_text().splitlines())
    assert process.num_fds() == 4, "the standard three, and the socket to the node"
    assert process.environ()["ORT_DISABLE_TELEMETRY"] == "1"
    assert not [name for name in process.environ() if name.startswith("EDGORA")]


@pytest.mark.slow
def test_a_run_beyond_its_memory_or_time_is_ended_and_a_cold_process_gives_the_same_bits(server):
    before = server.run(inputs(4, 5))
    greedy = server.run(inputs(1, side=8_000))  # two matrices of 256 MB
    assert greedy.code is ResultCode.UNAVAILABLE
    assert "more than the 134,217,728 bytes" in greedy.reason
    slow = server.run(inputs(1, side=3_500), cpu_ms=30)  # 43 billion products
    assert (slow.code, slow.output) == (ResultCode.SLOW, b"")
    after = server.run(inputs(4, 5))
    assert (after.output, after.trace, after.fuel_used) == (before.output, before.trace, before.fuel_used)


@pytest.mark.slow
def test_a_cancel_ends_a_run(server):
    stop = Stop()

    class CancelsOnceRunning(Progress):
        def advance(self, fuel, cpu_ms):
            stop.cancel()

    result = server.run(inputs(1, side=3_500), stop=stop, progress=CancelsOnceRunning())
    assert (result.code, result.output) == (ResultCode.CANCELLED, b"")


def audited(server, stopped, fuel, result):
    """What an auditor with this result files about an executor that says it stopped with this fuel."""
    offer = SimpleNamespace(runtime=(runtime := server.model_class.runtime), runtime_kind=kind_of(runtime))
    duty = SimpleNamespace(
        offer=offer, stopped=stopped, fuel=fuel, budget_ms=60_000, stop_ms=60_000, has_caller_time=True
    )
    filed = AuditControl(duty).conclude(result)
    return filed.code, filed.fuel_used, filed.output


@pytest.mark.slow
@pytest.mark.parametrize("stopped", [ResultCode.CANCELLED, ResultCode.SLOW])
def test_no_ending_of_the_model_refutes_a_stop_and_each_refutes_more_fuel_than_a_whole_run(server, stopped):
    whole = server.run(inputs(1))
    endings = {
        ResultCode.OK: whole,
        ResultCode.TRAP: server.run(inputs(100)),
        ResultCode.OUTPUT: server.run(inputs(1), output_octets=1),
        ResultCode.UNAVAILABLE: server.run(inputs(1, side=8_000)),
        ResultCode.SLOW: server.run(inputs(1, side=3_500), cpu_ms=30),
    }
    for code, result in endings.items():
        assert result.code is code
        assert audited(server, stopped, whole.fuel_used, result) == (stopped, whole.fuel_used, b"")
        assert audited(server, stopped, whole.fuel_used + 1, result) == (stopped, whole.fuel_used, b"")


@pytest.mark.linux("seccomp")
def test_no_ending_of_a_model_in_a_pack_refutes_a_stop(server):
    def packed(*items):
        runs = tuple(ProgramInput(("onnx", "model.onnx"), stdin=pack(item)).pack() for item in items)
        return server.run(None, task=PackInput(runs, 2**60, 2**60))

    whole, fails = packed(inputs(1), inputs(1)).fuel_used, packed(inputs(1), inputs(100))
    assert fails.fuel_used < whole
    for claimed in (whole, whole + 1):
        assert audited(server, ResultCode.CANCELLED, claimed, fails) == (ResultCode.CANCELLED, whole, b"")
    too_large = packed(inputs(1), inputs(1, side=8_000), inputs(1))
    assert audited(server, ResultCode.CANCELLED, whole, too_large)[0] is ResultCode.UNAVAILABLE


def test_a_run_whose_model_never_began_refutes_a_stop(server):
    refused = server.run({"ids": np.array([1])})
    assert audited(server, ResultCode.CANCELLED, 1_000_000, refused)[:2] == (ResultCode.TRAP, 100_000)


@pytest.mark.linux("seccomp")
def test_a_server_sells_what_its_models_leave(server, tmp_path):
    server.run(inputs(1))
    settings = NodeSettings(data_dir=tmp_path, index=0, advert=AdvertSettings(memory="1GiB"))
    bare, beside = (
        Supply(settings, left_for_tasks=c.left_of).advert(10**9, {}, 10**12).terms
        for c in (ClassesInUse(), server.classes)
    )
    assert server.pool.loaded_bytes > 2**24
    assert (bare.memory_mib, beside.memory_mib) == (1024, (2**30 - server.pool.loaded_bytes) // 2**20)
    assert beside.limits.memory_pages < bare.limits.memory_pages


@pytest.mark.slow
def test_further_workers_have_only_the_memory_that_no_task_holds(installed):
    home, card, mark = installed
    pool, classes = Pool(home, mark, cores=2), ClassesInUse()
    classes.add(ServedModel(card.model_class(mark), card, pool))
    with closing(pool):
        with pool.lend(Stop(), math.inf) as first:
            classes.room_bytes = pool.loaded_bytes - 1
            with pytest.raises(Unavailable, match="in time"), pool.lend(Stop(), time.monotonic() + 3):
                pass
            assert pool.extra_bytes == 0
            classes.room_bytes = 2 * pool.loaded_bytes
            with pool.lend(Stop(), math.inf) as second:
                assert classes.extra_bytes == second.loaded_bytes
        classes.room_bytes = 0
        classes.trim()
        assert first.is_alive != second.is_alive


@pytest.mark.slow
def test_runs_from_many_threads_get_their_own_answers(server):
    expected, got = [server.run(inputs(i)).output for i in range(12)], {}
    threads = [threading.Thread(target=lambda i=i: got.update({i: server.run(inputs(i)).output})) for i in range(12)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert [got[i] for i in range(12)] == expected


def test_a_process_that_computes_other_bits_serves_nothing_in_the_class(installed, tmp_path):
    home, card, mark = installed
    damaged = shutil.copytree(home, tmp_path / "copy")
    model = onnx.load(damaged / GRAPH_FILE)
    second = next(tensor for tensor in model.graph.initializer if tensor.name == "w2")
    second.CopyFrom(numpy_helper.from_array(numpy_helper.to_array(second) * np.float32(1 + 2**-20), "w2"))
    onnx.save(model, damaged / GRAPH_FILE)
    with serving(damaged, card, mark) as server:
        result = server.run(inputs(1))
    assert server.pool.is_lost
    assert (result.code, result.reason) == (ResultCode.UNAVAILABLE, "its self-test gives other bits than before")
