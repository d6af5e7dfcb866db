"""Closing a blocking client waits by the platform's clock, so a slow machine changes nothing."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from edgora.client.maps.stopping import CLOSE_S
from edgora.outbound.clients import http_client
from support.platforms.embedded import spin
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
    if stands_still:
        assert waited_s == pytest.approx(CLOSE_S, abs=0.01)
    else:
        assert waited_s < CLOSE_S


def test_closing_does_not_wait_for_a_request_that_it_cannot_wake():
    with Virtual() as platform, platform.runs_held(), ThreadPoolExecutor(1) as thread:
        task, http = platform.edge.submit(spin()).task.hex(), http_client(timeout=None)
        waiting = thread.submit(http.get, f"{platform.urls[0]}/v1/tasks/0x{task}/delivery?timeout_ms=5000")
        platform.sleep(1)
        began_s = platform.loop.time()
        http.close()
        assert (platform.loop.time(), waiting.done()) == (began_s, False)
