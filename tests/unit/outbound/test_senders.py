"""Everything that sends HTTP follows the rule, and no new code can go round it."""

import ast
import asyncio
import itertools
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

import httpx2
import msgspec
import pytest
from typer.testing import CliRunner

from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.adapters.faults.http_faults import HttpFaults
from edgora.adapters.net.http_relay import HttpRelay
from edgora.adapters.net.peer_http import PeerHttp
from edgora.cli import app
from edgora.client import AsyncClient, Client
from edgora.telemetry.tracing import TraceSettings, _processor
from edgora.wire.errors import EdgoraError
from support.checks.http_peers import FAR, Answer, Certificates, closed_port, peer
from unit.client.account.test_quote import INFO, WALLET

ROOT = Path(__file__).parents[3]
GONE = Answer(404)


def sdk(url: str, http: httpx2.Client | None = None) -> object:
    with Client(url, WALLET, http=http) as client:
        return client.connect()


async def async_sdk(url: str, http: httpx2.AsyncClient | None = None) -> object:
    async with AsyncClient(url, WALLET, http=http) as client:
        return await client.connect()


async def chain(url: str) -> None:
    remote = RpcChain(url, bytes(20))
    try:
        await remote.latest()
    finally:
        await remote.close()


async def node(url: str) -> None:
    http = PeerHttp()
    try:
        await http.get(url, "/v1/info", 100, 60)
    finally:
        await http.close()


async def board(url: str) -> None:
    relay = HttpRelay()
    async with relay.forward("GET", url, {}, None):
        await relay.close()


async def faults(url: str) -> None:
    await HttpFaults(url).nodes()


def traces(url: str) -> None:
    processor = _processor(TraceSettings(kind="otlp", endpoint=url))
    processor.span_exporter.export([])
    processor.shutdown()


def top(url: str) -> None:
    CliRunner().invoke(app, ["top", "--json", "--timeout=60", f"--node={url}"], catch_exceptions=False)


def jobs(url: str) -> None:
    CliRunner().invoke(app, ["jobs", "list", f"--allocator={url}"], catch_exceptions=False)


SENDERS = [sdk, async_sdk, chain, node, board, faults, traces, top, jobs]


def call(sender: Callable[..., object], *arguments: object) -> object:
    result = sender(*arguments)
    return asyncio.run(result) if asyncio.iscoroutine(result) else result


@pytest.mark.parametrize("sender", SENDERS)
def test_a_server_behind_a_proxy_and_a_private_authority(
    sender: Callable[[str], object], certificates: Certificates, monkeypatch: pytest.MonkeyPatch
) -> None:
    with peer(GONE, tls=certificates) as server, peer(tunnel=server) as proxy:
        monkeypatch.setenv("HTTPS_PROXY", proxy.url)
        monkeypatch.setenv("SSL_CERT_FILE", str(certificates.authority))
        with suppress(EdgoraError):
            call(sender, f"https://{FAR}")
    assert proxy.asked[0][0] == f"{FAR}:443"
    assert server.asked


@pytest.mark.parametrize("sender", SENDERS)
def test_this_machine_beside_a_socks_setting(sender: Callable[[str], object], monkeypatch: pytest.MonkeyPatch) -> None:
    with peer(GONE) as server, closed_port() as port:
        monkeypatch.setenv("ALL_PROXY", f"socks://127.0.0.1:{port}")
        with suppress(EdgoraError):
            call(sender, server.url)
    assert server.asked


@pytest.mark.parametrize(
    ("sender", "own"), [(sdk, None), (async_sdk, None), (sdk, httpx2.Client), (async_sdk, httpx2.AsyncClient)]
)
def test_the_sdk_leaves_a_node_that_goes_on_and_on(
    sender: Callable[..., object], own: type | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It ends after 256 MiB, so that a client without a limit fails this test and not the machine."""
    monkeypatch.setattr("edgora.client.network.nodes._ROUNDS", 1)
    monkeypatch.setattr("edgora.client.network.nodes._SILENCE_MS", 15_000)  # the machine may be busy
    mebibytes = itertools.repeat(b" " * 2**20, 256)
    with (
        peer(Answer(200, itertools.chain(mebibytes, [msgspec.json.encode(INFO)]))) as server,
        pytest.raises(EdgoraError, match="longer than the limit of 33,554,432 bytes"),
    ):
        call(sender, server.url, own and own())
    assert len(list(mebibytes)) > 128


@pytest.mark.parametrize(
    ("status", "cause", "cure"),
    [
        (413, "refuses a request of this size", "client_max_body_size"),
        (401, "wants a login", "USER:PASSWORD@"),
        (308, "redirects", "https://"),
        (502, "cannot reach it", "check that the server runs"),
        (504, "gave up waiting", "proxy_read_timeout"),
    ],
)
def test_the_sdk_names_a_proxy_in_front_of_a_node(
    monkeypatch: pytest.MonkeyPatch, status: int, cause: str, cure: str
) -> None:
    monkeypatch.setattr("edgora.client.network.nodes._ROUNDS", 1)
    with peer(Answer(status, [b"<html>"], {})) as proxy, pytest.raises(EdgoraError) as caught:
        sdk(proxy.url)
    assert f"a proxy in front of the server {cause}" in caught.value.detail
    assert cure in caught.value.fix


# ---- the guard

LIBRARIES = ("requests", "aiohttp", "urllib3", "urllib.request", "http.client", "httpx", "httpcore2", "pooch")
HTTPX_SENDERS = {"Client", "AsyncClient", "HTTPTransport", "AsyncHTTPTransport", "request", "stream"}
HTTPX_SENDERS |= {"get", "head", "post", "put", "patch", "delete", "options"}
EXEMPT = {"services/edgora/adapters/kept_chain/keeper.py": "calls only its own anvil, in an image without libraries"}


def bypasses(source: str) -> Iterator[str]:
    for part in ast.walk(ast.parse(source)):
        match part:
            case ast.Import(names):
                imported = [name.name for name in names]
                yield from (name.name for name in names if name.name == "httpx2" and name.asname)
            case ast.ImportFrom(module, names):
                imported = [f"{module}.{name.name}" for name in names]
                yield from (name.name for name in names if module == "httpx2" and name.name in HTTPX_SENDERS)
            case ast.Call(ast.Attribute(ast.Name("httpx2"), name)) if name in HTTPX_SENDERS:
                imported = []
                yield name
            case ast.Name(name) | ast.Attribute(_, name) if name.endswith("HTTPProvider"):  # web3.py's own
                imported = []
                yield name
            case _:
                continue
        yield from (name for name in imported if f"{name}.".startswith(tuple(f"{lib}." for lib in LIBRARIES)))


@pytest.mark.parametrize(
    "source",
    [
        "httpx2.AsyncClient()",
        "httpx2.post(url)",
        "from httpx2 import Client",
        "import httpx2 as h",
        "import requests",
        "from urllib import request",
        "from http.client import HTTPConnection",
        "Web3.HTTPProvider(url)",
    ],
)
def test_the_guard_sees(source: str) -> None:
    assert list(bypasses(source))


@pytest.mark.slow
def test_only_outbound_builds_an_http_client() -> None:
    words = [library.partition(".")[0] for library in LIBRARIES if library != "http.client"]
    found = {}
    for path in ROOT.glob("*/edgora/**/*.py"):
        name, source = path.relative_to(ROOT).as_posix(), path.read_text()
        may_send = any(word in source for word in (*words, "http.client", "from http import", "HTTPProvider"))
        if may_send and not name.startswith("services/edgora/outbound/") and (ways := list(bypasses(source))):
            found[name] = ways
    assert found.keys() == EXEMPT.keys(), f"use edgora.outbound.clients: {found}"
