"""A password or key in a URL reaches its server, and no message, log or file."""

import json
import logging
from pathlib import Path

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from typer.testing import CliRunner

from edgora.adapters.bus.redis_bus import RedisBus
from edgora.cli import app
from edgora.client import Client
from edgora.client.keys.home import Pins
from edgora.deploy.launch.supervise import allocator_children
from edgora.deploy.scenario import load
from edgora.deploy.setup.run_folder import Endpoint, ensure_setup
from edgora.outbound.clients import http_client
from edgora.telemetry.logs import JsonFormatter
from edgora.wire import rest
from edgora.wire.errors import Refused
from edgora.wire.urls import redact, shown_url
from support.checks.http_peers import Answer, closed_port, peer
from unit.client.account.test_quote import INFO, WALLET

SECRET = "9aa3d95b3bc440fa88ea12eaa4456161"
SHAPES = [f"me:{SECRET}@HOST", f"HOST/v3/{SECRET}", f"HOST/{SECRET}/", f"HOST?apikey={SECRET}", f"me:{SECRET}/x@HOST"]


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("at https://me:pw@rpc.test/v3/key, twice", "at https://rpc.test/v3/***, twice"),
        ("(redis://:p'w@redis:6379/0)", "(redis://redis:6379/0)"),
        ("'unix:///run/redis.sock?password=pw'.", "'unix:///run/redis.sock?***'."),
        ("wss://rpc.test/eth/AbC-dEf_123#x", "wss://rpc.test/eth/***?***"),
        ("http://me:p@w@a,http://me:pw@b", "http://a,http://b"),
        ("http://me:p#w@a/b", "http://***"),
        *[
            (plain, plain)
            for plain in ("PUT http://[::1]:8100/v1/files/0xab12/chunks/7: no", "https://a.test/b-1.2.tgz")
        ],
    ],
)
def test_urls_in_a_text(text: str, shown: str) -> None:
    assert redact(text) == shown == redact(shown)


def test_a_known_key_is_hidden_wherever_it_stands() -> None:
    assert redact("no project plainwords at /eth", "https://rpc.test/eth/plainwords") == "no project *** at /eth"


@given(st.text("ab1:/?#@%[] ", max_size=4), st.text("ab1:/?#@%[] ", max_size=4))
def test_no_password_is_shown_however_it_is_spelt(before: str, after: str) -> None:
    assert "XY" not in shown_url(f"redis://me:{before}XY{after}@rpc.test/v3/XY")


@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.parametrize("scheme", ["http://", ""])
@pytest.mark.parametrize("command", ["status --node", "top --json --node", "jobs list --allocator", "board --node"])
def test_commands_print_none(command: str, scheme: str, shape: str) -> None:
    with closed_port() as port:
        url = scheme + shape.replace("HOST", f"127.0.0.1:{port}")
        result = CliRunner().invoke(app, [*command.split(), url], catch_exceptions=False, env={"COLUMNS": "400"})
    assert result.exit_code
    assert SECRET not in result.output


@pytest.mark.parametrize("shape", SHAPES)
def test_the_doctor_prints_none(shape: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The provider repeats what it was asked for."""
    monkeypatch.setattr("edgora.deploy.operate.doctor._TIMED_WRITES", 1)

    def echo(path: str) -> Answer:
        error = {"code": -32600, "message": f"invalid project {path}"}
        return Answer(401, [json.dumps({"jsonrpc": "2.0", "id": 1, "error": error}).encode()])

    with peer(echo) as server:
        url = "http://" + shape.replace("HOST", f"127.0.0.1:{server.server_port}")
        arguments = ["doctor", "--json", "--slots=0", f"--folder={tmp_path}", f"--rpc={url}", f"--node={url}"]
        result = CliRunner().invoke(app, arguments, catch_exceptions=False)
    assert '"chain"' in result.output
    assert SECRET not in result.output


@pytest.mark.parametrize("shape", SHAPES)
def test_logs_have_none(shape: str) -> None:
    url = "https://" + shape.replace("HOST", "rpc.test")
    error = OSError(f"cannot reach {url}")
    record = logging.LogRecord("library", logging.ERROR, "", 0, "%s", ("." * 165 + url,), (OSError, error, None))
    record.url = url
    assert SECRET[:8] not in JsonFormatter().format(record)


def test_httpx_logs_none_in_a_users_program(caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level(logging.INFO, "httpx2"), peer() as server, http_client() as http:
        http.get(server.url.replace("//", f"//me:{SECRET}@") + f"/v3/{SECRET}")
    assert server.url in caplog.text
    assert SECRET not in caplog.text


def test_the_sdk_logs_in_also_at_the_url_that_a_node_publishes() -> None:
    with (
        peer(Answer(body=[msgspec.json.encode(INFO)])) as node,
        peer(Answer(body=[msgspec.json.encode(INFO)])) as other,
    ):
        with Client(node.url.replace("//", "//me:p%2Fw@"), WALLET) as client:
            client.get("/v1/info", rest.Info, node=node.url)
            client.get("/v1/info", rest.Info, node=other.url)
        assert client.session.nodes == [node.url]
    assert {headers["Authorization"] for _, headers in node.asked} == {"Basic bWU6cC93"}
    assert {headers["Authorization"] for _, headers in other.asked} == {None}


def test_pins_keep_none_and_old_ones_still_hold(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("EDGORA_HOME", str(tmp_path))
    old = {
        f"https://me:{SECRET}@a.test": "0x01",
        f"https://b.test/{SECRET}": "0x02",
        f"https://b.test/{SECRET}1": "0x03",
    }
    (tmp_path / "consortia.json").write_text(json.dumps(old))
    Pins().pin(f"https://me:{SECRET}@c.test/", "0x04")
    assert {url: Pins().get(url) for url in old} == old
    assert Pins().get("https://c.test") == "0x04"
    assert SECRET not in (tmp_path / "consortia.json").read_text()


def test_a_run_folder_keeps_none_and_an_old_one_is_cleaned(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("edgora.crypto.keys.SealingKey.generate", lambda: WALLET.sealing)  # RSA keys are slow to make
    url, file = f"https://rpc.test/v3/{SECRET}", tmp_path / "scenario.json"
    scenario, endpoints = load(None, ["chain.kind=rpc", f"chain.rpc_url={url}"]), [Endpoint("http://a", "http://a")] * 4
    for _ in ("new", "as an earlier release wrote it"):
        assert ensure_setup(scenario, endpoints, tmp_path, 1).scenario.chain.rpc_url == url
        assert not [path for path in tmp_path.rglob("*") if path.is_file() and SECRET.encode() in path.read_bytes()]
        file.write_bytes(msgspec.json.encode(scenario))


def test_a_node_publishes_none(tmp_path: Path) -> None:
    result = CliRunner().invoke(app, ["keys", "new", f"--home={tmp_path}", f"--url=https://me:{SECRET}@north.test"])
    assert "a node's URL is public" in result.output
    assert SECRET not in result.output
    assert not list(tmp_path.iterdir())


def test_the_password_of_redis_is_in_no_argument_and_no_error() -> None:
    url = f"redis://:{SECRET}@redis.test/0"
    for child in allocator_children(load(None, []), url, range(4)):
        assert SECRET not in " ".join(child.arguments)
        assert url in child.environment.values()
    with pytest.raises(Refused) as caught:
        RedisBus(f"redis://:{SECRET}/x@redis.test/0")
    assert SECRET not in caught.value.detail
