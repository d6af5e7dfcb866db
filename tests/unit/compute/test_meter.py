"""Pace and calibration."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from edgora.compute.meter import calibrate, release_ms
from edgora.compute.runtimes.classic.engine import compile_module
from edgora.compute.sandbox import Sandbox
from edgora.wire.errors import Unavailable


def test_the_slower_of_machine_and_model_rules():
    assert release_ms(1_000_000, 1_000_000, 20) == 1000
    assert release_ms(1_000_000, 1_000_000, 2000) == 2000
    assert release_ms(0, 5, 0) == 0
    assert release_ms(1, 1_000_000, 0) == 1  # never early: rounded up


@given(fuel=st.integers(0, 10**12), speed=st.integers(1, 10**12), wall=st.integers(0, 10**7))
def test_release_is_never_before_wall_or_pace(fuel, speed, wall):
    due = release_ms(fuel, speed, wall)
    assert due >= wall
    assert due * speed >= 1000 * fuel
    assert due == wall or (due - 1) * speed < 1000 * fuel


def test_no_speed_is_an_error():
    with pytest.raises(ValueError, match="positive"):
        release_ms(1, 0, 0)


class Machine(Sandbox):
    """Runs a billion fuel a second, but modules with these octets a hundred times slower."""

    def __init__(self, slow=b""):
        super().__init__(compiler=compile_module)
        self.slow, self.now = slow, 0.0

    def run(self, wasm, plaintext, limits, *, digest, stop=None):
        ended = super().run(wasm, plaintext, limits, digest=digest, stop=stop)
        self.now += ended.fuel_used / (10**7 if self.slow and self.slow in wasm else 10**9)
        return ended

    def clock(self):
        return self.now


@pytest.mark.parametrize(
    "slow",
    [
        pytest.param(b"\x28\x02\x00" * 8, id="loads, each at the address that the one before read"),
        pytest.param(b"\xfc\x0b\x00", id="memory.fill"),
        pytest.param(b"\x40\x00\x1a", id="memory.grow"),
        pytest.param(b"\x1a\xd2\x00\x1a", id="ref.func"),
    ],
)
def test_the_promised_speed_holds_for_the_slowest_instructions(slow):
    machine = Machine(slow)
    assert calibrate(machine, 1, steps=10_000, clock=machine.clock) == pytest.approx(8 * 10**6, abs=1)


def test_calibration_is_fuel_over_time_less_a_margin():
    machine = Machine()
    assert calibrate(machine, 1, steps=10_000, clock=machine.clock) == pytest.approx(8 * 10**8, abs=1)


def test_slots_without_a_core_of_their_own_promise_their_share_of_one():
    machine = Machine()
    assert calibrate(machine, 4, steps=10_000, clock=machine.clock, cores=1) == pytest.approx(2 * 10**8, abs=1)


def test_calibration_measures_every_slot():
    assert calibrate(Sandbox(compiler=compile_module), 2, steps=1_000) > 0


def test_a_machine_that_cannot_run_the_kernel_says_so(monkeypatch):
    sandbox = Sandbox(compiler=compile_module)
    monkeypatch.setattr(sandbox, "run", lambda *_, **__: sandbox_outcome())
    with pytest.raises(Unavailable):
        calibrate(sandbox, 1, steps=10)


def sandbox_outcome():
    from edgora.compute.limits import RunResult
    from edgora.wire.market.transactions import ResultCode

    return RunResult(code=ResultCode.UNAVAILABLE, output=b"", fuel_used=0, wall_ms=0)
