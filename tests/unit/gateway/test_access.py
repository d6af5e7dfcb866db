"""What a gateway refuses before it asks any node."""

import http.client
import socket
import tempfile
import tracemalloc
from pathlib import Path

import pytest
from typer.testing import CliRunner

from edgora.cli import app
from edgora.deploy.launch.play_gateway import play_gateway
from edgora.gateway import spool
from edgora.gateway.settings import GatewaySettings
from edgora.outbound.clients import async_http_client
from edgora.wire.errors import Refused
from support.platforms.gateways import gateway

TOKEN = "a-token-for-this-test"
BEARER = {"Authorization": f"Bearer {TOKEN}"}
PAGE = "http://localhost:3000"
MODULE = (Path(__file__).parents[1] / "compute/programs/shout.c.wasm").read_bytes()


@pytest.fixture(scope="module")
def nodes():
    """A port of ours on which nothing listens."""
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        yield [f"http://127.0.0.1:{unused.getsockname()[1]}"]


@pytest.fixture(scope="module")
def disk(tmp_path_factory):
    return tmp_path_factory.mktemp("disk")


@pytest.fixture(scope="module")
def plain(nodes, disk, tmp_path_factory):
    own = tmp_path_factory.mktemp("owner") / "own.wasm"
    own.write_bytes(MODULE)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(tempfile, "tempdir", str(disk))
        with gateway(nodes, offered={"own.wasm": own}) as http:
            patch.undo()
            yield http


@pytest.fixture(scope="module")
def guarded(nodes):
    with gateway(nodes, token=TOKEN, names=("gateway.test",), origins=(PAGE,)) as http:
        yield http


@pytest.mark.parametrize(
    ("settings", "field"),
    [
        ({"host": "0.0.0.0"}, "listen"),
        ({"host": "::"}, "listen"),
        ({"host": "gateway.test"}, "listen"),
        ({"host": "0.0.0.0", "is_play": True}, "listen"),
        ({"host": "0.0.0.0", "is_published_on_loopback": True}, "published-on-loopback"),
        ({"host": "0.0.0.0", "token": "short"}, "token"),
        ({"names": ("gateway.test",)}, "name"),
        ({"origins": ("*",)}, "origin"),
        ({"origins": ("null",)}, "origin"),
    ],
)
def test_settings_that_would_let_strangers_spend_are_refused(settings, field):
    with pytest.raises(Refused) as refusal:
        GatewaySettings(**settings)
    assert refusal.value.field == field


def test_the_command_wants_a_token_beyond_loopback(nodes, monkeypatch, tmp_path):
    monkeypatch.setenv("EDGORA_HOME", str(tmp_path))
    monkeypatch.delenv("EDGORA_GATEWAY_TOKEN", raising=False)
    done = CliRunner().invoke(app, ["gateway", "--listen", "0.0.0.0:0", "--node", nodes[0]])
    assert done.exit_code == 2
    assert "EDGORA_GATEWAY_TOKEN" in done.output


@pytest.mark.parametrize(
    ("headers", "field"),
    [
        ({"Host": "other.test"}, "Host"),
        ({"Host": "other.test:8070", "Origin": "http://other.test:8070"}, "Host"),
        ({"Host": "localhost.other.test"}, "Host"),
        ({"Host": "127.0.0.1@other.test"}, "Host"),
        ({"Host": "192.0.2.1"}, "Host"),
        ({"Origin": "https://other.test"}, "Origin"),
        ({"Origin": "null"}, "Origin"),
        ({"Origin": PAGE}, "Origin"),
        ({"Sec-Fetch-Site": "same-site"}, "Origin"),
        ({"X-Forwarded-For": "192.0.2.1"}, "Authorization"),
    ],
)
def test_no_other_site_can_use_it(plain, headers, field):
    for answer in (plain.post("/v1/run/spin", headers=headers), plain.get("/v1/budget", headers=headers)):
        assert (answer.status_code, answer.json()["field"]) == (403, field)
        assert "access-control-allow-origin" not in answer.headers


@pytest.mark.parametrize("host", ["localhost:9", "LOCALHOST", "[::1]:8070", "127.0.0.1:8070"])
def test_its_own_pages_can(plain, host):
    assert plain.get("/v1/budget", headers={"Host": host, "Origin": f"http://{host}"}).status_code == 200


def test_with_a_token_only_the_reference_is_open(guarded):
    paths = guarded.get("/openapi.json").json()["paths"]
    for path, operations in paths.items():
        for method in operations:
            for wrong in ("", f"Bearer {TOKEN}x", f"Basic {TOKEN}", "Bearer \xe4".encode("latin-1")):
                answer = guarded.request(method, path, headers={"Authorization": wrong})
                assert (answer.status_code, answer.headers["www-authenticate"]) == (401, "Bearer"), path
    assert [guarded.get(path).status_code for path in ("/", "/docs", "/healthz")] == [200, 200, 200]
    for host, status in (("gateway.test:443", 200), ("192.0.2.1:8070", 200), ("other.test", 403)):
        assert guarded.get("/v1/budget", headers={**BEARER, "Host": host}).status_code == status


def test_a_page_that_the_owner_names_may_use_it_with_the_token(guarded):
    asks = {"Origin": PAGE, "Access-Control-Request-Method": "POST", "Access-Control-Request-Headers": "authorization"}
    assert guarded.options("/v1/run/spin", headers=asks).headers["access-control-allow-origin"] == PAGE
    assert guarded.get("/v1/budget", headers={"Origin": PAGE}).status_code == 401
    assert guarded.get("/v1/budget", headers={"Origin": PAGE, **BEARER}).headers["access-control-allow-origin"] == PAGE
    assert guarded.get("/v1/budget", headers={"Origin": "http://localhost:3001", **BEARER}).status_code == 403


def test_a_name_is_never_a_path(plain, disk, tmp_path, monkeypatch):
    (tmp_path / "mine.wasm").write_bytes(MODULE)
    monkeypatch.chdir(tmp_path)
    for name in ("mine.wasm", ".%2Fmine.wasm", str(tmp_path / "mine.wasm")):
        answer = plain.post(f"/v1/run/{name}")
        assert (answer.status_code, answer.json()["field"]) == (404, "name")
    for name in ("..%2Fup.wasm", "a/b.wasm", ".hidden.py", "-c.py", "a%00.wasm", "a%20b.wasm", "no-suffix"):
        assert plain.put(f"/v1/programs/{name}", content=MODULE).status_code == 400, name
    assert not list(disk.rglob("*.wasm"))


def test_a_caller_gets_no_variable_of_the_owner(plain):
    answer = plain.post("/v1/run/own.wasm?env=HOME")
    assert (answer.status_code, answer.json()["field"]) == (400, "env")


def test_uploads_are_checked_and_cannot_replace_what_the_owner_offers(plain, disk):
    assert plain.put("/v1/programs/own.wasm", content=MODULE).status_code == 409
    assert plain.delete("/v1/programs/sobel").status_code == 409
    assert "not a WebAssembly" in plain.put("/v1/programs/a.wasm", content=b"text").json()["detail"]
    assert plain.put("/v1/programs/a.wasm", content=MODULE).status_code == 201
    assert {"name": "a.wasm", "kind": "module", "summary": "", "uploaded": True} in plain.get("/v1/programs").json()
    assert plain.delete("/v1/programs/a.wasm").status_code == 204
    assert plain.post("/v1/run/a.wasm").status_code == 404


@pytest.mark.parametrize(
    ("request_line", "field"),
    [
        ("sobel?verify=perhaps", "verify"),
        ("sobel?seconds=nan", "seconds"),
        ("sobel?arg=x", "arg"),
        ("blur?radius=wide", "radius"),
        ("spin?max_cost=much", "max_cost"),
        ("own.wasm?files=notes.txt", "files"),
    ],
)
def test_bad_input_is_named(plain, request_line, field):
    answer = plain.post(f"/v1/run/{request_line}", content=b"no picture")
    assert (answer.status_code, answer.json()["field"]) == (400, field)


@pytest.mark.slow
def test_without_a_platform_it_says_so(plain):
    answer = plain.post("/v1/run/spin?rounds=1")
    assert (answer.status_code, answer.json()["field"]) == (503, "node")


def test_a_body_that_is_announced_too_large_is_refused_unread(plain):
    connection = http.client.HTTPConnection("127.0.0.1", plain.base_url.port)
    connection.request("POST", "/v1/run/sobel", headers={"Content-Length": str(2**32)})
    assert connection.getresponse().status == 413
    connection.close()


def test_a_large_body_stays_out_of_memory_and_leaves_nothing(plain, disk):
    megabyte = bytes(2**20)
    tracemalloc.start()
    try:
        answer = plain.post("/v1/run/own.wasm?env=HOME", content=(megabyte for _ in range(48)))
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert answer.json()["field"] == "env"
    assert peak < 12 * 2**20
    assert sum(path.stat().st_size for path in disk.rglob("*") if path.is_file()) < 2**20


def test_the_disk_is_bounded_too(plain, monkeypatch):
    monkeypatch.setattr(spool, "_CAPACITY", 2**20)
    assert plain.post("/v1/run/own.wasm", content=iter([bytes(2**21)])).status_code == 507


async def test_platforms_side_by_side_each_get_a_gateway(nodes):
    said = []
    async with (
        play_gateway(0, nodes, bytes(32), said.append) as first,
        play_gateway(int(first.rpartition(":")[2]), nodes, bytes(32), said.append) as second,
        async_http_client() as http,
    ):
        addresses = {(await http.get(f"{url}/v1/budget")).json()["address"] for url in (first, second)}
    assert len(addresses) == 2
    assert said == [f"{first.removeprefix('http://')} is taken; the gateway gets port {second.rpartition(':')[2]}"]
