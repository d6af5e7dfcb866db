"""The nginx and Caddy files of docs/clusters.md are run as they stand; only addresses and certificates are the test's."""

import asyncio
import os
import re
import shutil
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import httpx2
import pytest

from edgora.adapters.net.loopback import free_port
from edgora.client import Wallet
from edgora.outbound.clients import async_http_client, http_client
from edgora.wire.encoding.hashing import keccak_large
from edgora.wire.errors import TooLarge
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.runtimes import RUNTIMES
from support.checks.http_peers import Certificates
from support.platforms.embedded import Embedded, own_module

PAGE = (Path(__file__).parents[2] / "docs" / "clusters.md").read_text()
LARGEST_UPLOAD = max(limits.module_bytes for limits in RUNTIMES.values())
IGNORES_INPUT = """
(module
  (memory (export "memory") 64)
  (func (export "alloc") (param i32) (result i32) (i32.const 1024))
  (func (export "run") (param i32 i32) (result i64) (i64.const 1)))
"""


def from_manual(kind: str, changes: dict[str, object]) -> str:
    (text,) = re.findall(rf"^```{kind}\n(.*?)^```$", PAGE, re.DOTALL | re.MULTILINE)
    for old, new in changes.items():
        assert old in text
        text = text.replace(old, str(new))
    return text


def nginx(folder: Path, port: int, node: str, tls: Certificates) -> tuple[str, list[str]]:
    site = from_manual(
        "nginx",
        {
            "listen 443": f"listen 127.0.0.1:{port}",
            "/etc/ssl/north.example.pem": tls.certificate,
            "/etc/ssl/north.example.key": tls.key,
            "127.0.0.1:8100": node,
        },
    )
    temporary = "".join(f"{use}_temp_path {folder};" for use in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    text = (
        f"daemon off; master_process off; pid {folder}/pid; events {{}} http {{ access_log off; {temporary}\n{site}}}"
    )
    return text, ["-e", "stderr", "-c"]


def caddy(folder: Path, port: int, node: str, tls: Certificates) -> tuple[str, list[str]]:
    address = f"https://:{port} {{\n bind 127.0.0.1\n tls {tls.certificate} {tls.key}"
    site = from_manual("caddyfile", {"north.example {": address, "127.0.0.1:8100": node})
    return "{\n admin off\n auto_https off\n}\n" + site, ["run", "--adapter", "caddyfile", "--config"]


@contextmanager
def proxied(
    configure, platform: Embedded, folder: Path, monkeypatch: pytest.MonkeyPatch, without: str = ""
) -> Iterator[httpx2.Client]:
    """Yield an HTTP client that reaches the nodes only through the proxy, which stands in front of node 0."""
    program = shutil.which(configure.__name__, path=f"{os.environ['PATH']}:/usr/sbin")
    if program is None:
        pytest.skip(f"{configure.__name__} is not installed; Debian's packages are nginx-light and caddy")
    port, tls = free_port(), Certificates.make(folder)
    text, arguments = configure(folder, port, platform.urls[0].removeprefix("http://"), tls)
    (folder / "config").write_text(text.replace(without, ""))
    monkeypatch.setenv("SSL_CERT_FILE", str(tls.authority))

    def divert(request: httpx2.Request) -> None:  # the nodes have published their own addresses
        request.url = request.url.copy_with(scheme="https", port=port)

    with subprocess.Popen([program, *arguments, folder / "config"], env={"HOME": str(folder)}) as proxy:
        try:
            while not is_open(port):
                assert proxy.poll() is None, "it refuses its configuration"
                time.sleep(0.02)
            with http_client(event_hooks={"request": [divert]}, timeout=60) as http:
                yield http
        finally:
            proxy.kill()


def is_open(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def large_task(platform: Embedded, wallet: Wallet, http: httpx2.Client) -> ResultCode:
    order = replace(own_module(IGNORES_INPUT, bytes(2 * 2**20), memory_pages=64), source=0)
    with platform.client(wallet, platform.urls[:1], http=http) as client:
        return client.compute(order).code


@pytest.mark.parametrize("configure", [nginx, caddy])
def test_large_uploads_pass(
    configure, platform: Embedded, rich: Wallet, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with proxied(configure, platform, tmp_path, monkeypatch) as http:
        assert large_task(platform, rich, http) is ResultCode.OK
        module = bytes(LARGEST_UPLOAD)  # the node refuses it, with the hash of what has arrived
        reply = http.put(
            f"{platform.urls[0]}/v1/modules/0x{'11' * 32}?runtime=wasi",
            content=module,
            headers={"Content-Type": "application/wasm"},
        )
        assert f"hashes to 0x{keccak_large(module).hex()}" in reply.text


def test_nginx_as_it_comes_is_named_with_the_cure(
    platform: Embedded, rich: Wallet, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cure = "client_max_body_size 65m"
    with (
        proxied(nginx, platform, tmp_path, monkeypatch, without=f"{cure};") as http,
        pytest.raises(TooLarge, match="a proxy in front of the server refuses a request of this size") as caught,
    ):
        large_task(platform, rich, http)
    assert cure in caught.value.fix


@pytest.mark.parametrize("configure", [nginx, caddy])
def test_a_channel_passes(configure, platform, rich, tmp_path, monkeypatch):
    async def call_twice(divert):
        async def diverted(request):
            divert(request)

        async with (
            async_http_client(event_hooks={"request": [diverted]}) as http,
            platform.async_client(rich, platform.urls[:1], http=http) as edge,
            edge.channel("hashpuzzle", source=0) as near,
        ):
            return [(await near({})).ok for _ in range(2)]

    with proxied(configure, platform, tmp_path, monkeypatch) as blocking:
        assert asyncio.run(call_twice(*blocking.event_hooks["request"])) == [True, True]
