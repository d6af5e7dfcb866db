"""A function starts from a snapshot after its imports, and nothing shows whether its server had that already."""

import datetime as dt
import decimal
import importlib
import sys
from dataclasses import replace
from hashlib import sha256
from importlib import resources

import pytest

from edgora.client.functions.calls import single_call
from edgora.compute.generations import FIRST, NEWEST
from edgora.compute.limits import Limits
from edgora.compute.sandbox import Sandbox
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import ProgramOutput
from support.runtimes.python_runtime import INSTALL_S, python_offered
from unit.client.functions.native import Held, content

pytestmark = pytest.mark.timeout(INSTALL_S)
DEAR = "import datetime, os, random\nTABLE = [n * n for n in range(300_000)]\n"


@pytest.fixture
def call_of(tmp_path, monkeypatch):
    def makes(text):
        (tmp_path / "dear.py").write_text(DEAR + text)
        dear = importlib.import_module("dear")
        return lambda: single_call(dear.f, (), {"packages": ["dear"]})

    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.chdir(tmp_path)
    with python_offered():
        yield makes
    sys.modules.pop("dear", None)


AMPLE = Limits(10**11, 2048, 2**20, 3_600_000)


def result_of(sandbox, batch, limits=AMPLE):
    program = batch.program
    files = [Held(content(file)) for file in program.files]
    plaintext = program.plaintext([bytes(32)] * len(files))
    return sandbox.run(None, plaintext, limits, digest=program.info.digest, runtime="python", files=files)


def run(sandbox, batch):
    result = result_of(sandbox, batch)
    assert not result.code, (result.reason, result.log.stderr)
    return batch.read(ProgramOutput.unpack(result.output).stdout)[0].unwrap(), result.fuel_used, result.trace


def test_warm_and_cold_servers_agree_and_tasks_share_no_state(call_of):
    new_call = call_of(
        "FREE, FIXED, DAY = random.Random(), random.Random(1), datetime.date.today()\n"
        "def f(): return FREE.random(), FIXED.random(), TABLE.pop(), DAY"
    )
    warm, batch = Sandbox(generation=NEWEST), new_call()
    (free, *rest), _, _ = run(warm, new_call())
    value, fuel, _ = second = run(warm, batch)
    assert second == run(Sandbox(generation=NEWEST), batch)
    assert (value[0] != free, value[1:3]) == (True, tuple(rest[:2]))
    assert value[3] == dt.datetime.fromtimestamp(batch.program.entropy[1] // 1000, dt.UTC).date()
    assert warm.snapshots.kept_bytes
    assert fuel == pytest.approx(run(Sandbox(generation=FIRST), batch)[1], rel=0.25)  # no work is free


@pytest.mark.parametrize("has_caller_time", [False, True])
def test_a_function_gets_the_callers_time_and_no_clock_goes_back_after_the_imports(call_of, has_caller_time):
    batch = call_of(
        "import time\nBEGAN = time.monotonic()\n"
        "def f(): return time.time(), time.monotonic() - BEGAN, os.stat('/tmp').st_mtime"
    )()
    result = result_of(Sandbox(generation=NEWEST), batch, replace(AMPLE, has_caller_time=has_caller_time))
    now_s, since_s, file_s = batch.read(ProgramOutput.unpack(result.output).stdout)[0].unwrap()
    assert now_s == pytest.approx(dt.datetime.now(dt.UTC).timestamp(), abs=600)
    assert -1 < since_s < 86_401
    assert file_s == pytest.approx(now_s if has_caller_time else 946_684_800, abs=1)


@pytest.mark.slow
def test_warm_and_cold_servers_agree_wherever_a_limit_is_met(call_of):
    batch = call_of("def f(): return sum(n * n for n in range(300_000))")()
    warm = Sandbox(generation=NEWEST)
    whole = result_of(warm, batch)
    fuel, pages = whole.fuel_used, whole.memory_pages
    for code, name, values in (
        (ResultCode.OUT_OF_FUEL, "fuel", (fuel // 10, fuel * 9 // 10)),
        (ResultCode.SLOW, "stop_fuel", (fuel // 10, fuel * 9 // 10)),
        (ResultCode.MEMORY, "memory_pages", (pages - 80,)),
    ):
        for value in values:
            limits = replace(AMPLE, **{name: value})
            ends = [result_of(sandbox, batch, limits) for sandbox in (warm, Sandbox(generation=NEWEST))]
            assert {(end.code, end.fuel_used, end.trace) for end in ends} == {(code, ends[0].fuel_used, ends[0].trace)}
    assert result_of(warm, batch).trace == whole.trace


def test_imports_that_outlast_the_tasks_time_are_paid_and_can_be_audited(call_of):
    batch = call_of("import sys\nwhile sys.platform == 'wasi': pass\ndef f(): pass")()
    stopped = result_of(Sandbox(generation=NEWEST), batch, replace(AMPLE, cpu_ms=100))
    audit = result_of(Sandbox(generation=NEWEST), batch, replace(AMPLE, stop_fuel=stopped.fuel_used))
    assert (stopped.code, stopped.fuel_used > 0) == (ResultCode.SLOW, True)
    assert (audit.code, audit.fuel_used, audit.trace) == (stopped.code, stopped.fuel_used, stopped.trace)


@pytest.mark.slow
@pytest.mark.parametrize(
    "effect",
    [
        "os.urandom(8)",
        "random.random()",
        "random.Random().random()",
        "print(1)",
        "os.mkdir('made')",
        "os.open(__file__, os.O_RDONLY)",
    ],
)
def test_imports_that_draw_or_leave_something_are_made_in_each_task(call_of, effect):
    batch, sandbox = call_of(f"LEFT = {effect}\ndef f(): return LEFT")(), Sandbox(generation=NEWEST)
    cold = run(sandbox, batch)
    assert (cold, cold[0]) == (run(sandbox, batch), run(Sandbox(generation=FIRST), batch)[0])
    assert not sandbox.snapshots.kept_bytes


def in_order(flag=False):
    import plugs.z  # noqa: I001 - the order is the point
    from plugs import a, SEEN

    if flag:
        import plugs.never  # noqa: F401
    return SEEN, a.RATE


def in_a_context():
    with decimal.localcontext(prec=5):
        import plugs.a
    return str(plugs.a.THIRD)


@pytest.mark.parametrize(
    ("function", "files", "value", "has_snapshot"),
    [
        (in_order, [], (["plugs.z", "plugs.a"], 1), True),
        (in_order, ["rate"], (["plugs.z", "plugs.a"], 19), False),
        (in_a_context, [], "0.33333", False),
    ],
)
@pytest.mark.usefixtures("call_of")
def test_only_imports_that_would_come_first_anyway_are_made_ahead(tmp_path, function, files, value, has_snapshot):
    (tmp_path / "plugs").mkdir()
    (tmp_path / "rate").touch()
    (tmp_path / "plugs/__init__.py").write_text("SEEN = []")
    for name in ("a", "z", "never"):
        (tmp_path / f"plugs/{name}.py").write_text(
            "import decimal, os, plugs\nplugs.SEEN.append(__name__)\n"
            "RATE, THIRD = 19 if os.path.exists('rate') else 1, 1 / decimal.Decimal(3)"
        )
    sandbox = Sandbox(generation=NEWEST)
    assert run(sandbox, single_call(function, (), {"packages": ["plugs"], "files": files}))[0] == value
    assert bool(sandbox.snapshots.kept_bytes) == has_snapshot


def test_the_importer_is_that_of_its_generation():
    """Its text enters a task's fuel, so servers with two texts under one engine would get each other fined."""
    text = resources.files("edgora.compute.runtimes.python").joinpath("importer.py").read_bytes()
    assert (NEWEST, sha256(text).hexdigest()[:16]) == (2, "f218c6cad754c930")
