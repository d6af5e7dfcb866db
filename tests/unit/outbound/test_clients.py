"""The rule itself, against real proxies and servers, in the blocking and the asynchronous client."""

import asyncio
import gzip
import itertools
import socket
import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import httpx2
import pytest

from edgora.outbound.clients import ENDLESS, ReplyTooLarge, async_http_client, describe, http_client
from edgora.outbound.environment import child_environment, proxy_for
from edgora.outbound.requests_session import requests_session
from support.checks.http_peers import FAR, Answer, Certificates, Socks5, closed_port, peer

Get = Callable[..., httpx2.Response]


def blocking_get(url: str, limit: int = 1_000, **options) -> httpx2.Response:
    with http_client(max_reply_bytes=limit, timeout=None) as http:
        return http.get(url, **options)


def asynchronous_get(url: str, limit: int = 1_000, **options) -> httpx2.Response:
    async def get() -> httpx2.Response:
        async with async_http_client(max_reply_bytes=limit, timeout=None) as http:
            return await http.get(url, **options)

    return asyncio.run(get())


@pytest.fixture(params=[blocking_get, asynchronous_get])
def get(request: pytest.FixtureRequest) -> Get:
    return request.param


def failure(get: Get, url: str) -> str:
    with pytest.raises(httpx2.HTTPError) as caught:
        get(url)
    return describe(caught.value, url)


@pytest.mark.parametrize(
    ("host", "exceptions", "is_direct"),
    [
        *((host, "", True) for host in ("localhost", "LOCALHOST.", "a.localhost", "127.8.9.1", "127.1", "0.0.0.0")),
        *((host, "", True) for host in ("[::1]", "[::]", "[::ffff:127.0.0.1]")),
        *((host, "", False) for host in ("localhost.test", "127.0.0.1.test", "node0", "10.1.2.3")),
        *(("a.corp.test", entry, True) for entry in ("corp.test", ".corp.test", "*.corp.test", "x, CORP.test", "x,*")),
        ("acorp.test", "corp.test", False),
        ("corp.test:8100", "corp.test:8100", True),
        ("corp.test:8100", "corp.test:81", False),
        ("10.1.2.3:8100", "[,a/b,10.0.0.0/8", True),
        ("11.1.2.3", "10.0.0.0/8", False),
        ("[fd00::1]:8100", "fd00::/8", True),
        ("[fd00::1]:8100", "[fd00::1]:8100", True),
    ],
)
def test_which_hosts_are_reached_directly(
    monkeypatch: pytest.MonkeyPatch, host: str, exceptions: str, is_direct: bool
) -> None:
    monkeypatch.setenv("ALL_PROXY", "proxy.test:3128")
    monkeypatch.setenv("NO_PROXY", exceptions)
    assert (proxy_for(f"http://{host}/v1/info") is None) == is_direct


def test_a_child_reaches_this_machine_directly(monkeypatch: pytest.MonkeyPatch) -> None:
    """pip downloads with requests."""
    with peer() as server, peer() as proxy:
        monkeypatch.setenv("HTTP_PROXY", proxy.url)
        program = f"import requests; requests.get('{server.url}/near'); requests.get('http://{FAR}/far')"
        subprocess.run([sys.executable, "-c", program], env=child_environment(), check=True)
    assert [target for target, _ in server.asked + proxy.asked] == ["/near", f"http://{FAR}/far"]


def test_a_proxy_gets_its_login(get: Get, monkeypatch: pytest.MonkeyPatch) -> None:
    with peer() as proxy:
        monkeypatch.setenv("http_proxy", f"me:p%2Fw@127.0.0.1:{proxy.server_port}")
        assert get(f"http://{FAR}/v1/info").json() == {}
    [(target, headers)] = proxy.asked
    assert (target, headers["Proxy-Authorization"]) == (f"http://{FAR}/v1/info", "Basic bWU6cC93")


@pytest.mark.parametrize("scheme", ["socks5", "socks5h", "socks"])
def test_a_socks_proxy_is_used(get: Get, monkeypatch: pytest.MonkeyPatch, scheme: str) -> None:
    with peer() as server, peer(speaks=Socks5, tunnel=server) as proxy:
        monkeypatch.setenv("ALL_PROXY", f"{scheme}://127.0.0.1:{proxy.server_port}/")
        assert get(f"http://{FAR}/").json() == {}
    assert proxy.asked == [(FAR, {})]


@pytest.mark.parametrize("setting", ["socks4://me:hunter2@", "ftp://", "http://me:hun/ter2@", "http://:9"])
def test_a_useless_setting_fails_only_what_needs_it(get: Get, monkeypatch: pytest.MonkeyPatch, setting: str) -> None:
    with peer() as server:
        monkeypatch.setenv("ALL_PROXY", f"{setting}127.0.0.1:{server.server_port}")
        monkeypatch.setenv("SSL_CERT_FILE", "gone.pem")
        assert get(server.url).json() == {}
        said = failure(get, f"http://{FAR}")
    assert "(ALL_PROXY) cannot be used; give it as" in said
    assert "hun" not in said


@pytest.mark.parametrize(
    ("scheme", "status", "cure"),
    [
        ("http", 407, "USER:PASSWORD@"),
        ("https", 407, "USER:PASSWORD@"),
        ("http", 503, "NO_PROXY"),
        ("https", 403, "NO_PROXY"),
    ],
)
def test_a_proxy_that_refuses_is_named(
    get: Get, monkeypatch: pytest.MonkeyPatch, scheme: str, status: int, cure: str
) -> None:
    with peer(Answer(status, [b"<html>"], {})) as proxy:
        monkeypatch.setenv("ALL_PROXY", proxy.url.replace("//", "//me:hunter2@"))
        said = failure(get, f"{scheme}://{FAR}/v3/hunter2")
    assert said.startswith(f"the proxy {proxy.url} (ALL_PROXY) answers HTTP {status}; ")
    assert cure in said
    assert "hunter2" not in said


def test_a_servers_own_refusal_passes_a_proxy(get: Get, monkeypatch: pytest.MonkeyPatch) -> None:
    with peer(Answer(503, headers={"Content-Type": "application/problem+json"})) as proxy:
        monkeypatch.setenv("HTTP_PROXY", proxy.url)
        assert get(f"http://{FAR}").status_code == 503


def test_a_proxy_that_is_down_is_named(get: Get, monkeypatch: pytest.MonkeyPatch) -> None:
    with closed_port() as port:
        monkeypatch.setenv("HTTP_PROXY", f"127.0.0.1:{port}")
        assert f"the proxy http://127.0.0.1:{port} (HTTP_PROXY) gives no connection" in failure(get, f"http://{FAR}")


def test_a_proxy_of_another_kind_is_named(get: Get, monkeypatch: pytest.MonkeyPatch) -> None:
    class Other(Socks5):
        def handle(self) -> None:
            self.request.recv(256)
            self.request.sendall(b"HTTP/1.1 400 Bad Request\r\n\r\n")

    with peer(speaks=Other) as proxy:
        monkeypatch.setenv("ALL_PROXY", f"socks5://127.0.0.1:{proxy.server_port}")
        assert "(ALL_PROXY) does not speak SOCKS 5" in failure(get, f"http://{FAR}")


@pytest.mark.parametrize("variable", ["SSL_CERT_FILE", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE"])
def test_a_private_authority(
    get: Get, monkeypatch: pytest.MonkeyPatch, certificates: Certificates, variable: str
) -> None:
    with peer(tls=certificates) as server:
        assert "put that authority's certificate in SSL_CERT_FILE" in failure(get, server.url)
        monkeypatch.setenv(variable, str(certificates.authority))
        assert get(server.url).json() == {}


def test_a_file_of_authorities_that_is_none(get: Get, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
    with closed_port() as port:
        assert f"SSL_CERT_FILE is {tmp_path}/ca.pem, which cannot be read" in failure(get, f"https://127.0.0.1:{port}")


def test_a_session_with_an_authority_of_its_own(certificates: Certificates) -> None:
    """OpenTelemetry sets it from OTEL_EXPORTER_OTLP_CERTIFICATE."""
    with peer(tls=certificates) as server, requests_session() as session:
        session.verify = str(certificates.authority)
        assert session.post(server.url, data=b"spans").json() == {}


def framed(body: bytes, framing: str) -> Answer:
    packed = gzip.compress(body)
    return {
        "length": Answer(200, [body], {"Content-Length": str(len(body))}),
        "until closed": Answer(200, [body], {}),
        "chunks": Answer(
            200, [b"%x\r\n%s\r\n0\r\n\r\n" % (len(body), body)], {"Transfer-Encoding": "chunked", "Content-Length": "1"}
        ),
        "gzip": Answer(200, [packed], {"Content-Encoding": "gzip", "Content-Length": str(len(packed))}),
    }[framing]


@pytest.mark.parametrize("framing", ["length", "until closed", "chunks", "gzip"])
def test_the_limit_of_a_reply_is_exact(get: Get, framing: str) -> None:
    with peer(framed(bytes(1_001), framing)) as server:
        assert get(server.url, 1_001).content == bytes(1_001)
        assert get(server.url, extensions=ENDLESS).content == bytes(1_001)
        with pytest.raises(ReplyTooLarge, match="1,000 bytes"):
            get(server.url)


def test_a_reply_without_end_is_cut_off(get: Get) -> None:
    with peer(Answer(200, itertools.repeat(bytes(4_096)))) as server, pytest.raises(ReplyTooLarge):
        get(server.url)


def test_closing_ends_a_request_that_another_thread_waits_for():
    with ThreadPoolExecutor(1) as thread, socket.create_server(("127.0.0.1", 0)) as silent:
        http = http_client(timeout=None)
        waiting = thread.submit(http.get, f"http://127.0.0.1:{silent.getsockname()[1]}")
        with silent.accept()[0] as connection:
            connection.recv(1_000)
            http.close()
            assert isinstance(waiting.exception(), httpx2.TransportError)


def test_a_timeout_of_years_is_as_good_as_none(get: Get) -> None:
    with peer() as server:
        assert get(server.url, timeout=1_500_000_000).json() == {}
