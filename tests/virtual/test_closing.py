"""Closing a blocking client waits by the platform's clock, so a slow machine changes nothing."""

import pytest

from edgora.client.maps.stopping import CLOSE_S
from virtual import Virtual


@pytest.mark.parametrize("stands_still", [False, True])
def test_closing_waits_for_a_cancellation_but_no_longer_than_it_says(caplog, stands_still):
    with Virtual() as platform, platform.client(platform.funded()) as edge, platform.runs_held():
        platform.loop.call_soon_threadsafe(
            platform.loop.call_later, 2, setattr, platform.simulated.ledger, "frozen", stands_still
        )
        with pytest.raises(TimeoutError):
            edge.limited(timeout=3).run("spin", options={"rounds": 20_000})
        began_s = platform.loop.time()
        edge.close()
        waited_s = platform.loop.time() - began_s
    assert ("could not cancel" in caplog.text) == stands_still
    assert waited_s == pytest.approx(CLOSE_S, abs=0.01) if stands_still else waited_s < CLOSE_S
