"""The released connection pool against a server that answers as scripted."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from edgora.client.connections import ConnectionPool
from edgora.client.network.steps import Http, Reply, Unreachable

OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}"


class Last(bytes):
    """After this answer the server closes the connection."""


class Server:
    """Gives the next answer to each request."""

    def __init__(self, *answers):
        self.answers, self.requests, self.connections = list(answers), [], 0

    async def serve(self, reader, writer):
        self.connections += 1
        try:
            while head := await reader.readuntil(b"\r\n\r\n"):
                length = next((int(x[15:]) for x in head.split(b"\r\n") if x.startswith(b"Content-Length:")), 0)
                self.requests.append(head + await reader.readexactly(length))
                answer = self.answers.pop(0)
                writer.write(answer)
                if isinstance(answer, Last):
                    return
        except asyncio.IncompleteReadError:
            pass
        finally:
            writer.close()


@asynccontextmanager
async def connected(*answers, **settings):
    server, ours = Server(*answers), ConnectionPool(**settings)
    async with await asyncio.start_server(server.serve, "127.0.0.1", 0) as listening:
        yield server, ours, f"http://127.0.0.1:{listening.sockets[0].getsockname()[1]}"
        await ours.aclose()


async def test_requests_follow_each_other_on_one_connection():
    async with connected(OK, OK) as (server, ours, url):
        assert await ours.send(Http("GET", url)) == Reply(200, b"{}")
        assert await ours.send(Http("POST", f"{url}/v1/tasks?a=1", b'{"x":1}', headers={"X-Who": "me"})) == Reply(
            200, b"{}"
        )
    assert server.connections == 1
    assert server.requests[0].startswith(b"GET / HTTP/1.1\r\nHost: 127.0.0.1:")
    assert server.requests[1].startswith(b"POST /v1/tasks?a=1 HTTP/1.1\r\n")
    assert b"\r\nX-Who: me\r\nContent-Type: application/json\r\nContent-Length: 7\r\n\r\n" in server.requests[1]


@pytest.mark.parametrize(
    ("answer", "reply"),
    [
        (b"HTTP/1.1 100 Continue\r\n\r\n" + OK, Reply(200, b"{}")),
        (b"HTTP/1.1 204 No Content\r\n\r\n", Reply(204, b"")),
        (b"HTTP/1.1 429\r\ncontent-length: 0\r\n\r\n", Reply(429, b"")),
        (
            b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3;x=y\r\nabc\r\n1\r\nd\r\n0\r\nT: t\r\n\r\n",
            Reply(200, b"abcd"),
        ),
    ],
)
async def test_an_answer_ends_where_it_says_so(answer, reply):
    async with connected(answer, OK) as (server, ours, url):
        assert await ours.send(Http("GET", url)) == reply
        assert await ours.send(Http("GET", url)) == Reply(200, b"{}")
    assert server.connections == 1


@pytest.mark.parametrize(
    "answer", [Last(b"HTTP/1.0 200 OK\r\nContent-Length: 1\r\n\r\nx"), Last(b"HTTP/1.1 200 OK\r\n\r\nuntil the end")]
)
async def test_a_connection_that_the_server_closes_is_not_used_again(answer):
    async with connected(answer, OK) as (server, ours, url):
        assert (await ours.send(Http("GET", url))).body == answer.partition(b"\r\n\r\n")[2]
        assert await ours.send(Http("GET", url)) == Reply(200, b"{}")
    assert server.connections == 2


async def test_the_answer_to_head_tells_a_length_and_has_no_body():
    async with connected(OK.removesuffix(b"{}"), OK) as (server, ours, url):
        assert await ours.send(Http("HEAD", url)) == Reply(200, b"")
        assert await ours.send(Http("GET", url)) == Reply(200, b"{}")
    assert server.connections == 1


async def test_a_connection_that_waited_for_too_long_is_closed():
    async with connected(OK, OK, keepalive_s=0) as (server, ours, url):
        for _ in range(2):
            assert await ours.send(Http("GET", url)) == Reply(200, b"{}")
    assert server.connections == 2


@pytest.mark.parametrize("answer", [b"", b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf", b"SSH-2.0\r\n\r\n"])
async def test_without_a_whole_answer_the_node_counts_as_unreachable(answer):
    async with connected(Last(answer), OK) as (_, ours, url):
        assert isinstance(await ours.send(Http("GET", url)), Unreachable)
        assert await ours.send(Http("GET", url)) == Reply(200, b"{}")


async def test_nothing_is_sent_that_would_be_two_requests():
    async with connected(OK) as (server, ours, url):
        found = await ours.send(Http("GET", url, headers={"X-Who": "me\r\n\r\nGET / HTTP/1.1"}))
        assert isinstance(found, Unreachable)
    assert server.requests == []


@pytest.mark.parametrize("url", ["https://node", "http://user:word@node"])
def test_what_it_does_not_know_is_left_to_httpx(url, monkeypatch):
    assert not ConnectionPool().can_send(Http("GET", url))
    monkeypatch.setenv("http_proxy", "")
    assert ConnectionPool().can_send(Http("GET", "http://node"))
    monkeypatch.setenv("http_proxy", "http://proxy")
    assert not ConnectionPool().can_send(Http("GET", "http://node"))
