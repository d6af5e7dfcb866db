"""A task pays for being watched, except while it waits for a processor."""

import pytest

from edgora.compute.runtimes.environments.sleep import WatchMeter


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
