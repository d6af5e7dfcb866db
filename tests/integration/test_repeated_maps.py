"""What a repeated native map pays. The clock is real, because a client believes only time that has passed on the ledger."""

import time

import httpx2

from embedded import Embedded
from science import MARKS, science_served
from waiting import until

pytestmark = MARKS


def signed_times(url):
    tasks = httpx2.get(f"{url}/v1/tasks?limit=100").json()["items"]
    return {task["id"]: task["offer"]["long"]["run_ms"] for task in tasks}


def test_uneven_items_get_the_times_that_they_took_in_the_last_map():
    seconds = [0.02] * 10 + [4] + [0.021] * 10
    with science_served() as science, Embedded() as platform, platform.client() as edge:
        until(lambda: all(science.runtime in server.advert.terms.runtimes for server in edge.servers()))
        for _ in range(2):
            before = signed_times(platform.urls[0])
            assert list(edge.map(lambda each: time.sleep(each) or each, seconds, runtime="native")) == seconds
        signed = [ms for task, ms in signed_times(platform.urls[0]).items() if task not in before]
    assert 1000 * sum(seconds) < sum(signed) <= 2.5 * 1000 * sum(seconds) + 100 * len(signed)
