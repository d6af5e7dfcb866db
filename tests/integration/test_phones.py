"""The page for phones: what the network reaches through it, and what not. 127.0.0.2 stands for the network's address."""

import asyncio
import os
import ssl
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import httpx2
import psutil
import pytest

from edgora.adapters.net.loopback import free_port
from support.platforms import web
from support.platforms.embedded import Embedded
from support.platforms.waiting import until

pytestmark = pytest.mark.linux("127.0.0.2")

ADDRESS = "127.0.0.2"


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("run")


@pytest.fixture(scope="module")
def platform(folder: Path) -> Iterator[Embedded]:
    with Embedded("faults.allowed=true", folder=folder, board=free_port(), phones=ADDRESS) as running:
        yield running


@pytest.fixture
def phone(platform: Embedded, folder: Path) -> Iterator[httpx2.Client]:
    """A phone that has accepted this certificate and no other."""
    accepted = ssl.create_default_context(cafile=folder / "phones" / f"{ADDRESS}.pem")
    with web.client(verify=accepted, base_url=platform.cluster.phones_url) as client:
        yield client


def test_only_the_page_for_phones_listens_beyond_loopback(platform: Embedded) -> None:
    here = psutil.Process(os.getpid())
    sockets = []
    for process in (here, *here.children(recursive=True)):
        with suppress(psutil.NoSuchProcess):  # other tests leave children that have ended
            is_hidden = process.name() == "anvil"  # at another address of loopback, behind its door
            sockets += (s for s in process.net_connections("inet") if not (is_hidden and s.laddr.ip.startswith("127.")))
    listening = {(socket.laddr.ip, socket.laddr.port) for socket in sockets if socket.status == psutil.CONN_LISTEN}
    port = int(platform.cluster.phones_url.rpartition(":")[2])
    assert ("127.0.0.1", port) in listening, "the page for this machine"
    assert {address for address in listening if address[0] != "127.0.0.1"} == {(ADDRESS, port)}


def test_the_page_names_nodes_at_its_own_origin(platform: Embedded, phone: httpx2.Client) -> None:
    page = phone.get("/")
    assert "connect-src 'self';" in page.headers["content-security-policy"]
    told = phone.get("/board.json").json()
    assert [node["url"] for node in told["nodes"]] == [f"{platform.cluster.phones_url}/nodes/{i}" for i in range(4)]
    assert (told["faults"], told["phones"]) == (False, None)
    for node, url in zip(told["nodes"], platform.urls, strict=True):
        until(  # a block may come between the two answers
            lambda node=node, url=url: (
                phone.get(f"{node['url']}/v1/servers?read=local").json() == web.get(f"{url}/v1/servers").json()
            )
        )
    desktop = web.get(f"{platform.cluster.board_url}/board.json").json()
    assert desktop["phones"]["url"] == platform.cluster.phones_url
    assert desktop["phones"]["code"].startswith("data:image/svg+xml")


def test_what_a_ue_writes_goes_through_and_its_refusals_come_back(phone: httpx2.Client) -> None:
    module = b"\0asm\1\0\0\0"
    for method, path, body in (
        ("PUT", f"/v1/modules/0x{'00' * 32}", module),
        ("PUT", f"/v1/inputs/0x{'00' * 32}", b"{}"),
        ("POST", "/v1/tasks", b"{}"),
        ("POST", f"/v1/tasks/0x{'00' * 32}/cancel", b"{}"),
        ("POST", "/v1/dev/faucet", b"{}"),
    ):
        answer = phone.request(method, f"/nodes/1{path}", content=body, headers={"Content-Type": "application/json"})
        assert 400 <= answer.status_code < 500, path
        assert answer.json()["code"] != "http_404", path


@pytest.mark.parametrize(
    ("method", "path"),
    [
        ("GET", "/faults"),
        ("POST", "/faults"),
        ("GET", "/nodes/0/metrics"),
        ("GET", "/nodes/0/openapi.json"),
        ("GET", "/nodes/0/v1/%2e%2e/metrics"),
        ("GET", "/nodes/4/v1/info"),
        ("PUT", "/nodes/0/v1/dev/positions"),
        ("POST", "/nodes/0/v1/tx"),
        ("POST", "/nodes/0/v1/txs"),
    ],
)
def test_nothing_else_does(phone: httpx2.Client, method: str, path: str) -> None:
    answer = phone.request(method, path, headers={"X-Edgora-Board": "1"})
    assert (answer.status_code, answer.json()["code"]) == (404, "http_404")


def test_events_come_as_they_happen_and_a_dead_node_is_named(platform: Embedded, phone: httpx2.Client) -> None:
    with phone.stream("GET", "/nodes/2/v1/events?after=0") as events:
        assert next(events.iter_lines()).startswith("id: ")
    platform.run(platform.cluster.nodes[3].stop())
    silent = phone.get("/nodes/3/v1/status")
    assert (silent.status_code, silent.json()["code"]) == (502, "unavailable")
    assert phone.get("/nodes/2/v1/status").is_success


def test_a_channel_goes_through(platform, folder):
    async def relayed(request):
        node = platform.urls.index(f"http://{request.url.netloc.decode()}")
        request.url = httpx2.URL(f"{platform.cluster.phones_url}/nodes/{node}{request.url.raw_path.decode()}")
        request.headers["host"] = request.url.netloc.decode()

    async def call_twice():
        accepted = ssl.create_default_context(cafile=folder / "phones" / f"{ADDRESS}.pem")
        async with (
            web.async_client(verify=accepted, event_hooks={"request": [relayed]}) as http,
            platform.async_client(http=http) as edge,
            edge.channel("hashpuzzle") as near,
        ):
            return [(await near({})).ok for _ in range(2)]

    assert asyncio.run(call_twice()) == [True, True]
