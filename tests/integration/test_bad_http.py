"""Bytes on a node's socket that are no request, or never end."""

import socket
from collections.abc import Iterator

import pytest

from support.platforms import web
from support.platforms.embedded import Embedded
from virtual import test_bad_input

nobody_is_alarmed = test_bad_input.nobody_is_alarmed


@pytest.mark.parametrize(
    "octets",
    [
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
        b"GET\r\n\r\n",
        b"POST /v1/tasks HTTP/1.1\r\nHost: localhost\r\nContent-Length: -1\r\n\r\n",
        b"POST /v1/tasks HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
        b"POST /v1/tasks HTTP/1.1\r\nHost: localhost\r\nContent-Length: " + b"9" * 5_000 + b"\r\n\r\n",
        b"GET /" + b"a" * 200_000 + b" HTTP/1.1\r\nHost: localhost\r\n\r\n",
        b"GET / HTTP/1.1\r\nHost: localhost\r\nX: " + b"y" * 200_000 + b"\r\n\r\n",
        b"\xff" * 4_096,
    ],
    ids=["TLS", "half a line", "negative length", "endless length", "bad chunk", "long path", "long header", "noise"],
)
def test_octets_that_are_no_request(platform: Embedded, octets: bytes) -> None:
    host, _, port = platform.urls[2].removeprefix("http://").partition(":")
    with socket.create_connection((host, int(port)), 10) as raw:
        raw.settimeout(10)
        try:
            raw.sendall(octets)
            raw.shutdown(socket.SHUT_WR)
            answer = raw.recv(65_536)
        except OSError:
            answer = b""
    assert not answer.startswith(b"HTTP/1.1 5")
    assert platform.get("/healthz", 2).status_code == 200


def test_a_body_without_an_end_is_cut_off_at_the_limit(platform: Embedded) -> None:
    def endless() -> Iterator[bytes]:
        for _ in range(64):
            yield b" " * 65_536

    answer = web.post(f"{platform.urls[0]}/v1/tasks", content=endless(), headers={"Content-Type": "application/json"})
    assert (answer.status_code, answer.json()["code"]) == (413, "too_large")
