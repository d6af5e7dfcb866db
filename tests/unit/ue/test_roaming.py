"""A live phone in a city: its result comes through the server that serves it at that moment."""

import httpx2

from edgora.deploy.load import Load
from edgora.deploy.scenario import load
from edgora.ue.records import TaskRecord
from edgora.ue.roaming import CellLink, awaited_task


async def test_an_answer_to_the_cell_that_a_phone_has_left_is_asked_for_again() -> None:
    roaming = Load(load(None, ["city.mobility=drive"])).roaming
    assert roaming is not None
    city, now_ms, asked = roaming.city, 0, []
    roaming.now_ms = lambda: now_ms
    first = city.serving(0, 0)
    later_ms = next(ms for ms in range(0, 600_000, 500) if city.serving(0, ms) != first)

    def node(request: httpx2.Request) -> httpx2.Response:
        nonlocal now_ms
        now_ms = later_ms  # the phone drives on while the node holds the request
        asked.append((request.headers["host"], request.url.params["timeout_ms"]))
        return httpx2.Response(200, text=request.url.host)

    link = CellLink(httpx2.MockTransport(node), roaming, 0, {i: f"http://cell{i}.test:81" for i in range(4)})
    record = TaskRecord(number=0, ue=0, kernel="spin", fate="settle", at_ms=0)
    awaited_task.set(record)
    response = await link.handle_async_request(
        httpx2.Request("GET", "http://any.test/v1/tasks/1/delivery?timeout_ms=9")
    )
    second = city.serving(0, later_ms)
    assert asked == [(f"cell{first}.test:81", "9"), (f"cell{second}.test:81", "9")]
    assert (response.text, record.delivered_by) == (f"cell{second}.test", second)
