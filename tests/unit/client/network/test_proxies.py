"""A proxy that the environment names is for other machines."""

import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer

import msgspec
import pytest

from edgora.client import AsyncClient, Client
from unit.client.account.test_quote import INFO, WALLET


class _Proxy(BaseHTTPRequestHandler):
    """Its answer shows that it was asked, as a node's does."""

    def do_GET(self) -> None:
        asked_as_proxy = self.path.startswith("http://")
        self.send_response(502 if asked_as_proxy else 200)
        self.end_headers()
        self.wfile.write(b"" if asked_as_proxy else msgspec.json.encode(INFO))

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture
def node(monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """A node on this machine, whose environment has a proxy and no exceptions."""
    server = HTTPServer(("127.0.0.1", 0), _Proxy)
    threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
    url = f"http://127.0.0.1:{server.server_port}"
    monkeypatch.setenv("HTTP_PROXY", url)
    monkeypatch.delenv("NO_PROXY", raising=False)
    monkeypatch.delenv("no_proxy", raising=False)
    yield url
    server.shutdown()
    server.server_close()


def test_the_blocking_client_reaches_this_machine_itself(node: str) -> None:
    with Client(node, WALLET) as ue:
        assert ue.connect() == INFO


async def test_the_asynchronous_client_reaches_this_machine_itself(node: str) -> None:
    async with AsyncClient(node, WALLET) as ue:
        assert await ue.connect() == INFO
