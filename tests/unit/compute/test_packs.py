"""Several runs of a module in one task."""

import pytest

from edgora.compute.limits import Limits
from edgora.compute.runtimes.classic.engine import assemble
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import TaskInput
from edgora.wire.tasks.module import module_digest
from edgora.wire.tasks.packs import START_FUEL, PackInput, PackOutput
from edgora.wire.tasks.runtimes import CLASSIC, WASI

COUNTER = assemble("""(module
  (memory (export "memory") 1)
  (func (export "alloc") (param i32) (result i32) (i32.const 16))
  (func (export "run") (param $at i32) (param $size i32) (result i64) (local $n i32)
    (if (i32.eqz (local.tee $n (i32.load (local.get $at)))) (then unreachable))
    (loop $again
      (i32.store (i32.const 0) (i32.add (i32.load (i32.const 0)) (i32.const 1)))
      (br_if $again (local.tee $n (i32.sub (local.get $n) (i32.const 1)))))
    (i64.const 4)))""")
"""Adds its input to a counter in its memory, one by one, and returns that. It traps on 0."""


def word(number: int) -> bytes:
    return number.to_bytes(4, "little")


@pytest.fixture
def run(sandbox):
    def runs(*numbers, enough_fuel=10**12, enough_bytes=10**6, fuel=10**9, output=1_000, runtime=WASI, **stops):
        pack = PackInput(tuple(TaskInput(b"", word(number)).pack() for number in numbers), enough_fuel, enough_bytes)
        limits = Limits(fuel, 4, output, 60_000, **stops)
        return sandbox.run(COUNTER, pack.pack(), limits, digest=module_digest(COUNTER), runtime=runtime)

    return runs


def test_each_run_starts_afresh_and_one_that_traps_does_not_end_the_others(run):
    result = run(5, 0, 7)
    runs = PackOutput.unpack(result.output).runs
    assert [(one.is_ok, one.output) for one in runs] == [(True, word(5)), (False, b""), (True, word(7))]
    assert result.fuel_used == sum(one.fuel for one in runs) > 3 * START_FUEL
    assert run(5, 0, 7).trace == result.trace != run(5, 0, 8).trace


@pytest.mark.parametrize(("enough", "count"), [({"enough_fuel": 0}, 1), ({"enough_bytes": 8}, 2)])
def test_a_pack_stops_once_it_has_done_enough(run, enough, count):
    assert len(PackOutput.unpack(run(1, 2, 3, **enough).output).runs) == count


@pytest.mark.parametrize("fuel", [START_FUEL, 2 * START_FUEL + 1_000])
def test_the_runs_share_the_fuel(run, fuel):
    result = run(1, 10_000, fuel=fuel)
    assert (result.code, result.fuel_used, result.output) == (ResultCode.OUT_OF_FUEL, fuel, b"")


def test_the_runs_share_the_output(run):
    assert run(*[1] * 10, output=30).code is ResultCode.OUTPUT


@pytest.mark.parametrize("about", [1, START_FUEL + 100, 3 * START_FUEL, 20 * START_FUEL])
def test_an_auditor_stops_where_the_executor_did(run, about):
    """Between two runs, and inside one."""
    stopped = run(1, 1, 10**7, stop_fuel=about)
    audit = run(1, 1, 10**7, stop_fuel=stopped.fuel_used)
    assert stopped.code is ResultCode.SLOW
    assert (audit.code, audit.fuel_used, audit.trace) == (stopped.code, stopped.fuel_used, stopped.trace)


def test_the_classic_runtime_takes_no_pack(run):
    assert run(1, runtime=CLASSIC).code is ResultCode.BAD_INPUT
