"""A server answers HEAD and conditional requests for an application that knows nothing of them."""

import asyncio
from collections.abc import AsyncIterator

import httpx2
import pytest
from fastapi import FastAPI, Request, Response
from fastapi.responses import StreamingResponse

from edgora.adapters.net.http_conditions import ConditionsMiddleware
from edgora.adapters.net.loopback import free_port
from edgora.adapters.net.web_server import WebServer

DATE, EARLIER = "Sun, 06 Nov 1994 08:49:37 GMT", "Sunday, 06-Nov-94 08:49:36 GMT"


@pytest.fixture
async def http() -> AsyncIterator[httpx2.AsyncClient]:
    app, notes = FastAPI(), {"a": "1"}

    @app.get("/notes/{name}")
    async def get(name: str) -> Response:
        if name not in notes:
            return Response(status_code=404)
        return Response(notes[name], headers={"ETag": f'"{notes[name]}"', "Last-Modified": DATE})

    @app.put("/notes/{name}")
    async def put(name: str, request: Request) -> None:
        notes[name] = (await request.body()).decode()

    @app.get("/events")
    async def events() -> Response:
        async def endless() -> AsyncIterator[str]:
            yield ":"
            await asyncio.Event().wait()

        return StreamingResponse(endless())

    server = await WebServer.start(port := free_port(), app)
    async with httpx2.AsyncClient(base_url=f"http://127.0.0.1:{port}", trust_env=False, timeout=None) as client:
        yield client
    await server.stop()


async def test_head_and_get_follow_their_conditions(http: httpx2.AsyncClient) -> None:
    assert (await http.head("/notes/a")).headers["content-length"] == "1"
    assert (await http.head("/events")).status_code == 200
    for path, headers, status in (
        ("/notes/a", {"If-None-Match": '"0", W/"1"'}, 304),
        ("/notes/a", {"If-None-Match": '"0"', "If-Modified-Since": DATE}, 200),
        ("/notes/a", {"If-Modified-Since": DATE}, 304),
        ("/notes/a", {"If-Modified-Since": EARLIER}, 200),
        ("/notes/a", {"If-Modified-Since": "yesterday"}, 200),
        ("/notes/a", {"If-Unmodified-Since": EARLIER}, 412),
        ("/notes/a", {"If-Match": '"1"', "If-Unmodified-Since": EARLIER}, 200),
        ("/notes/a", {"If-Match": 'W/"1"'}, 412),
        ("/notes/b", {"If-Match": "*"}, 404),
        ("/events", {"If-Match": '"1"'}, 412),
    ):
        for method in ("GET", "HEAD"):
            assert (await http.request(method, path, headers=headers)).status_code == status, headers


async def test_of_two_conditional_changes_one_happens(http: httpx2.AsyncClient) -> None:
    assert (await http.put("/notes/b", headers={"If-Match": "*"})).json()["field"] == "If-Match"
    for path, headers in ("/notes/a", {"If-Match": '"1"'}), ("/notes/b", {"If-None-Match": "*"}):
        answers = await asyncio.gather(*(http.put(path, content=text, headers=headers) for text in "23"))
        by_status = {answer.status_code: answer.request.content for answer in answers}
        assert by_status.keys() == {200, 412}
        assert (await http.get(path)).content == by_status[200]


async def test_the_application_sees_a_head_request_once() -> None:
    app, seen = FastAPI(), []
    app.get("/plain")(lambda: "text")
    app.api_route("/own", methods=["GET", "HEAD"])(lambda: "text")

    @app.middleware("http")
    async def note(request: Request, call_next):
        seen.append((request.method, request.url.path))
        return await call_next(request)

    async with httpx2.AsyncClient(
        transport=httpx2.ASGITransport(ConditionsMiddleware(app)), base_url="http://a"
    ) as http:
        assert [(await http.head(path)).status_code for path in ("/plain", "/own")] == [200, 200]
    assert seen == [("GET", "/plain"), ("HEAD", "/own")]
