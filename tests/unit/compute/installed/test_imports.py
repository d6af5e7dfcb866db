"""A function starts from a snapshot after its imports, and nothing shows whether its server had that already."""

import datetime as dt
import importlib
import sys

import pytest

from edgora.client.functions.calls import single_call
from edgora.compute.generations import FIRST, NEWEST
from edgora.compute.limits import Limits
from edgora.compute.sandbox import Sandbox
from edgora.wire.tasks.inputs import ProgramOutput
from python_runtime import INSTALL_S, python_offered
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
    del sys.modules["dear"]


def run(sandbox, batch):
    program, limits = batch.program, Limits(10**11, 2048, 2**20, 3_600_000)
    files = [Held(content(file)) for file in program.files]
    plaintext = program.plaintext([bytes(32)] * len(files))
    result = sandbox.run(None, plaintext, limits, digest=program.info.digest, runtime="python", files=files)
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
    assert value[3] == dt.datetime.fromtimestamp(batch.program.time_ms // 1000, dt.UTC).date()
    assert fuel < run(Sandbox(generation=FIRST), batch)[1] - 300_000 * 100  # a released engine still counts them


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
    assert run(sandbox, batch) == run(Sandbox(generation=FIRST), batch)
    assert not sandbox.snapshots.kept_bytes
