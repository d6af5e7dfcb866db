"""A gateway with more callers than it can serve refuses some at once, and answers the others in time.

A job's work is a stand-in that takes virtual time, so the capacity is known.
"""

import asyncio
import gc
import math
import weakref
from unittest import mock

import pytest

from edgora.adapters.net.web_server import WebServer
from edgora.gateway.jobs import JobPlan

PLACES, LARGE = 32, bytes(100)


class Work:
    """A job with a large body takes `places`, and any other one."""

    def __init__(self):
        self.seconds, self.cancel_s, self.places, self.inputs = 0.5, 0, 4, weakref.WeakSet()
        self.may_end = asyncio.Event()
        self.may_end.set()

    @property
    def capacity(self):
        return PLACES // self.places / self.seconds

    def __call__(self, _entry, _options, parts):
        async def run(_jobs, output):
            self.inputs.add(_decoded := Work())
            await self.may_end.wait()
            try:
                await asyncio.sleep(self.seconds)
            except asyncio.CancelledError:
                await asyncio.sleep(self.cancel_s)
                raise
            output.content = output.folder.write(b"done")

        return JobPlan(run, 0, places=self.places if parts[0].path.stat().st_size == len(LARGE) else 1)


class Callers:
    """They call the application itself, because a socket's delays would be real ones."""

    def __init__(self, app):
        self.app, self.work, self.refused_in_queue = app, Work(), 0

    async def ask(self, path="/v1/run/matmul", *, body=LARGE, patience_s=3, method="POST", upload_s=0, **headers):
        """Return the status, or None if the caller has left."""
        clock, sent, unread = asyncio.get_running_loop().time, [], [{"type": "http.request", "body": body}]
        began = clock()

        async def receive():
            if unread:
                await asyncio.sleep(upload_s)
                return unread.pop()
            await asyncio.sleep(began + patience_s - clock())
            return {"type": "http.disconnect"}

        async def send(message):
            sent.append(message)

        fields = {"host": "127.0.0.1", "content_length": str(len(body)), **headers}
        path, _, query = path.partition("?")
        scope = {"type": "http", "method": method, "path": path, "query_string": query.encode(), "scheme": "http"}
        scope["headers"] = [(name.replace("_", "-").encode(), value.encode()) for name, value in fields.items()]
        await self.app(scope | {"client": ("127.0.0.1", 1), "http_version": "1.1"}, receive, send)
        if sent and sent[0]["status"] == 429:
            self.refused_in_queue += not unread
            assert not unread or clock() == began, "at once, unless its body has been read"
            assert int(dict(sent[0]["headers"])[b"retry-after"]) >= 1
        return sent[0]["status"] if clock() < began + patience_s - 1e-6 else None

    async def offer(self, per_s, seconds, **how):
        asked = []
        for _ in range(math.ceil(per_s * seconds)):
            asked.append(asyncio.create_task(self.ask(**how)))
            await asyncio.sleep(1 / per_s)
        return await asyncio.gather(*asked)


@pytest.fixture
def callers(platform):
    with mock.patch.object(WebServer, "serve", wraps=WebServer.serve) as serve, platform.gateway():
        callers = Callers(serve.call_args.args[0])
        with mock.patch("edgora.gateway.routes.kernel_work", callers.work):
            assert platform.run(callers.ask(patience_s=60)) == 200
            yield callers


@pytest.mark.slow
@pytest.mark.parametrize("load", [2, 5])
@pytest.mark.parametrize(("seconds", "places", "patience_s"), [(0.5, 4, 3), (2, 8, 6), (30, 8, 70)])
def test_overload_does_not_lower_goodput(platform, callers, load, seconds, places, patience_s):
    work = callers.work
    work.seconds, work.places = seconds, places
    statuses = platform.run(callers.offer(load * work.capacity, 8 * patience_s, patience_s=patience_s))
    assert statuses.count(200) >= 0.8 * work.capacity * 8 * patience_s
    assert set(statuses[len(statuses) // 2 :]) == {200, 429}


@pytest.mark.slow
@pytest.mark.parametrize(("seconds", "cancel_s", "patience_s"), [(0.5, 2.5, 3), (1, 0, 1.2)])
def test_callers_who_give_up_bring_no_second_flood(platform, callers, seconds, cancel_s, patience_s):
    work = callers.work
    work.seconds, work.cancel_s = seconds, cancel_s
    statuses = platform.run(callers.offer(5 * work.capacity, 12, patience_s=patience_s))
    assert None in statuses
    assert set(statuses[len(statuses) // 2 :]) == {200, 429}


@pytest.mark.slow
def test_once_a_caller_gives_up_those_in_the_long_queue_are_refused_and_no_place_works_for_them(platform, callers):
    capacity = callers.work.capacity
    statuses = platform.run(callers.offer(3 * capacity, 12))
    assert callers.refused_in_queue > capacity
    assert statuses.count(None) < 2 * capacity
    assert statuses.count(200) >= 0.85 * 12 * capacity


@pytest.mark.slow
def test_an_outage_ends_an_overload(platform, callers):
    async def scene():
        assert 429 in await callers.offer(60, 4, patience_s=60)
        callers.work.may_end.clear()
        asyncio.get_running_loop().call_later(30, callers.work.may_end.set)
        return await callers.offer(4, 25, patience_s=600)

    assert set(platform.run(scene())[50:]) == {200}


@pytest.mark.slow
def test_bursts_that_end_soon_are_not_refused(platform, callers):
    for _ in range(2):
        assert set(platform.run(callers.offer(50, 1.8, patience_s=60))) == {200}


@pytest.mark.slow
def test_a_caller_who_leaves_a_burst_costs_nobody_else_an_answer(platform, callers):
    async def scene():
        return await asyncio.gather(callers.offer(50, 1.8, patience_s=60), callers.ask(patience_s=0.2))

    patient, impatient = platform.run(scene())
    assert (set(patient), impatient) == ({200}, None)


@pytest.mark.slow
@pytest.mark.parametrize(("seconds", "threads"), [(20, 20), (1, 40)])
def test_callers_who_do_not_give_up_may_wait_longer(platform, callers, seconds, threads):
    async def call_in_a_row(number):
        await asyncio.sleep(number * seconds / 20)
        return [await callers.ask(patience_s=600) for _ in range(4)]

    async def scene():
        return await asyncio.gather(*map(call_in_a_row, range(threads)))

    callers.work.seconds = seconds
    assert platform.run(scene()) == [[200] * 4] * threads


@pytest.mark.slow
@pytest.mark.parametrize("was_busy", [False, True])
def test_a_start_or_an_outage_is_no_overload(platform, callers, was_busy):
    async def scene():
        offered = asyncio.create_task(callers.offer(2, 40, patience_s=600))
        if was_busy:
            await callers.offer(10, 2)
        callers.work.may_end.clear()
        await asyncio.sleep(25)
        callers.work.may_end.set()
        return await offered

    assert set(platform.run(scene())) == {200}


@pytest.mark.slow
def test_only_requests_that_would_join_the_queue_are_refused(platform, callers):
    async def scene():
        assert await callers.ask(idempotency_key="known") == 200
        flood = asyncio.create_task(callers.offer(40, 4, patience_s=60))
        await asyncio.sleep(3.9)
        statuses = await asyncio.gather(
            callers.ask(idempotency_key="new"),
            callers.ask(idempotency_key="known"),
            callers.ask(body=b"has a free place"),
            callers.ask(prefer="respond-async"),
            callers.ask("/v1/run/matmul?wait=false"),
            callers.ask("/v1/jobs/none/cancel"),
            callers.ask("/v1/jobs?limit=1", method="GET"),
        )
        await flood
        return statuses

    callers.work.places = 5
    assert platform.run(scene()) == [429, 200, 200, 202, 202, 404, 200]


@pytest.mark.slow
def test_background_jobs_end_during_an_overload(platform, callers):
    async def scene():
        flood = asyncio.create_task(callers.offer(40, 6))
        await asyncio.sleep(3)
        await callers.ask(prefer="respond-async", idempotency_key="behind")
        await asyncio.sleep(2)
        status = await callers.ask(idempotency_key="behind", patience_s=0.01)
        return status, 429 in await flood

    assert platform.run(scene()) == (200, True)


@pytest.mark.slow
def test_slow_uploads_take_no_places(platform, callers):
    async def scene():
        slow = asyncio.gather(*(callers.ask(upload_s=20, patience_s=600) for _ in range(100)))
        quick = await callers.offer(1, 15, body=b"tiny")
        return {*quick, *await slow}

    assert platform.run(scene()) == {200}


def test_a_job_whose_caller_has_left_keeps_nothing_of_its_input(platform, callers):
    assert platform.run(callers.ask(patience_s=0.1)) is None
    platform.sleep(1)
    gc.collect()
    assert not callers.work.inputs
