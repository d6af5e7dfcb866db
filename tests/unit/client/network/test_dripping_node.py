"""A node that sends its answer octet by octet, for ever: both clients go on without it."""

import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import msgspec
import pytest

from edgora.client import AsyncClient, Client
from unit.client.account.test_quote import INFO, WALLET


class _Node(BaseHTTPRequestHandler):
    over = threading.Event()

    def do_GET(self) -> None:
        body = msgspec.json.encode(INFO)
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        while self.server.drips and not self.over.wait(0.02):
            self.wfile.write(b" ")
            self.wfile.flush()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture
def nodes() -> Iterator[list[str]]:
    """A dripping node, and one that answers."""
    servers = [ThreadingHTTPServer(("127.0.0.1", 0), _Node) for _ in range(2)]
    for server in servers:
        server.drips = server is servers[0]
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
    _Node.over.clear()
    yield [f"http://127.0.0.1:{server.server_port}" for server in servers]
    _Node.over.set()
    for server in servers:
        server.shutdown()
        server.server_close()


def test_the_blocking_client_goes_on(nodes: list[str]) -> None:
    with Client(nodes, WALLET) as ue:
        assert ue.connect() == INFO


async def test_the_asynchronous_client_goes_on(nodes: list[str]) -> None:
    async with AsyncClient(nodes, WALLET) as ue:
        assert await ue.connect() == INFO
