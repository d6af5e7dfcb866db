"""A task pays for its sleep and for being watched, but not while it waits for a processor."""

from types import SimpleNamespace

import pytest

from edgora.compute.runtimes.environments import sleep
from edgora.compute.runtimes.environments.sleep import SleepMeter, WatchMeter


@pytest.mark.parametrize(
    ("active_ms", "watching_ms", "paid_ms"),
    [
        pytest.param(1000, 40, 40, id="it runs or sleeps"),
        pytest.param(480, 40, 20, id="it waits half of the time"),
        pytest.param(0, 40, 0, id="it only waits"),
        pytest.param(0, 1000, 1000, id="it keeps the service busy"),
        pytest.param(0, 500, 450, id="it does so on a crowded host"),
    ],
)
def test_a_second_of_watching(active_ms, watching_ms, paid_ms):
    meter = WatchMeter()
    meter.begin(7, 7, 7)
    meter.look(7 + 10**6, 7 + 1000 * active_ms, 7 + 1000 * watching_ms)
    assert watching_ms - meter.excused_us / 1000 == paid_ms


@pytest.mark.parametrize(
    ("states", "waited_ms", "slept_ms"),
    [
        pytest.param("R", 90, 0, id="one thread waits"),
        pytest.param("SRRR", 0, 0, id="threads wait, and end before the kernel's sums are read"),
        pytest.param("SSSS", 0, 900, id="threads sleep"),
    ],
)
def test_a_second_in_which_a_task_runs_for_a_tenth(monkeypatch, states, waited_ms, slept_ms):
    def sums(_pid, _name):
        return dict.fromkeys(range(len(states)), f"0 {step * waited_ms * 10**6} 0")

    step = 0
    monkeypatch.setattr(sleep, "time", SimpleNamespace(monotonic_ns=lambda: step * 10**8))
    monkeypatch.setattr(sleep, "processor_ns", lambda _: step * 10**7)
    monkeypatch.setattr(sleep, "states_of", lambda _: dict(enumerate(states)))
    monkeypatch.setattr(sleep, "of_each_thread", sums)
    meter, slept_us = SleepMeter(1), 0
    while step < 10:
        step += 1
        slept_us += meter.look(samples_threads=len(states) > 1)
    assert slept_us == 1000 * slept_ms
