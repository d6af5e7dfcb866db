"""Files, keys and URLs as people have them, through every verb that takes one. No platform is needed."""

import json
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest
from eth_keyfile.keyfile import create_keyfile_json
from typer.testing import CliRunner

from edgora.cli import app
from edgora.client import Wallet
from edgora.client.keys.keystore import load_signing_key, stored_passphrase
from edgora.client.network.urls import node_urls
from edgora.crypto.keys import SealingKey
from edgora.node.host.process import read_signing_key
from edgora.wire.errors import Refused

SECRET, ADDRESS = "22" * 32, "1563915e194d8cfba1943570603f7606a3115508"
ENCODINGS = ("utf-8", "utf-8-sig", "utf-16", "utf-32", "cp1252")
SAYS_ANSWER = """(module (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 1) (data (i32.const 0) "\\08\\00\\00\\00\\07\\00\\00\\00answer\\n")
  (func (export "_start") (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 80)))))"""


@pytest.fixture(scope="module")
def sealing() -> SealingKey:
    return SealingKey.generate()


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, sealing: SealingKey) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("EDGORA_HOME", str(tmp_path / "home"))
    monkeypatch.setenv("EDGORA_NODE", "nowhere")  # refused, if a command gets as far as asking a node
    monkeypatch.setattr(SealingKey, "generate", lambda: sealing)  # each takes half a second


def refusal(line: str, stdin: bytes = b"") -> dict[str, Any]:
    done = CliRunner().invoke(app, [*line.split(), "--json"], input=stdin, catch_exceptions=False)
    assert done.exit_code == 2, done.output
    error: dict[str, Any] = json.loads(done.stdout)["error"]
    return error


def secret_file(name: str, text: str, encoding: str = "utf-8") -> Path:
    Path(name).write_bytes(text.encode(encoding))
    Path(name).chmod(0o600)
    return Path(name)


def keystore(passphrase: bytes) -> dict[str, Any]:
    return dict(create_keyfile_json(bytes.fromhex(SECRET), passphrase, kdf="pbkdf2", iterations=16))


@pytest.mark.parametrize(
    "line",
    [
        "submit huge --kernel sobel",
        "submit huge --kernel matmul",
        "submit --module huge",
        "wallet address --key huge",
        "kernel check huge",
        "verify huge",
        "solve mta --instance huge --solver greedy --out s.json",
        "jobs submit solve mta --solver greedy --instance huge",
        "wallet import huge",
        "fleet --scenario huge",
        "genesis huge b c d --homes h",
    ],
)
def test_a_huge_file_is_refused_by_its_name_and_size(line: str) -> None:
    with Path("huge").open("wb") as sparse:
        sparse.truncate(4 * 2**30)
    error = refusal(line)
    assert error["code"] == "too_large"
    assert "huge is too large: it has 4 GiB" in error["detail"]


def test_a_device_without_an_end_is_refused() -> None:
    assert refusal("wallet import /dev/zero")["code"] == "too_large"


@pytest.mark.parametrize(
    ("line", "text"),
    [
        ("fleet --scenario deep", "a = " + "[" * 50_000),
        ("fleet --scenario deep", "a." * 200_000 + "a = 1"),
        ("fleet --scenario deep", "a = " + "{a = " * 100 + "1" + "}" * 100),
        ("solve mta --instance deep --solver greedy --out s.json", '{"x": ' + "[" * 50_000),
        ("verify deep", '{"x": ' + "[" * 50_000),
        ("wallet import deep", '{"crypto": ' + "[" * 50_000),
        ("jobs submit solve mta --solver greedy --instance deep", '{"x": ' + "[" * 50_000),
    ],
    ids=range(7),
)
def test_deep_nesting_is_named(line: str, text: str) -> None:
    secret_file("deep", text)
    assert "nested too deeply" in refusal(line)["detail"]


@pytest.mark.parametrize(
    ("line", "told"),
    [
        ("submit empty --kernel matmul", "empty is empty"),
        ("submit empty --kernel hashpuzzle", "empty is empty"),
        ("submit - --kernel matmul", "standard input is empty"),
        ("submit empty.py", "empty.py is empty"),
        ("submit --module empty", "empty is empty"),
        ("fleet --scenario empty", "empty is empty"),
        ("solve mta --instance empty --solver greedy --out s.json", "file is empty"),
        ("submit nan.json --kernel matmul", "line 2: JSON is malformed: invalid character; JSON has no NaN"),
        ("submit m.json --kernel spin", "would not read m.json"),
        ("submit m.json --kernel matmul --out c --proof c", "would overwrite the result"),
        ("submit m.json --kernel matmul --proof -", "--proof cannot be standard output"),
        ("submit --module p.wat --out-dir -", "--out-dir cannot be standard output"),
        ("draw mta --out -", "--out cannot be standard output"),
        ("wallet export -", "not written to standard output"),
        ("submit m --kernel matmul", "did you mean m.json?"),
        ("submit p.wat", "write --module p.wat"),
        ("submit m.json --kernel matmul --max-cost 1,500 gwei", "write 1500 or 1.500"),
    ],
)
def test_a_slip_costs_nothing_and_leaves_no_file(line: str, told: str) -> None:
    for name, text in {"empty": "", "empty.py": "", "m.json": '{"a": [[1]], "b": [[2]]}', "p.wat": SAYS_ANSWER}.items():
        Path(name).write_text(text)
    Path("nan.json").write_text('{"a": [[1]],\n"b": [[NaN]]}')
    error = refusal(line)
    assert told in f"{error['detail']} {error['fix']}"
    assert not Path("-").exists()


def test_a_trial_run_writes_to_standard_output() -> None:
    Path("p.wat").write_text(SAYS_ANSWER)
    done = CliRunner().invoke(app, ["kernel", "check", "p.wat", "--out", "-"], catch_exceptions=False)
    assert (done.exit_code, done.stdout) == (0, "answer\n")


@pytest.mark.parametrize("encoding", ENCODINGS)
@pytest.mark.parametrize(
    "text",
    [
        f"0x{SECRET}\r\n",
        f' "{SECRET.upper()}" ',
        f"(0) 0x{SECRET}\n",
        f"# cl\u00e9\rexport PRIVATE_KEY='0x{SECRET}'\rRPC=x\r",
        f"Successfully created new keypair.\nAddress:     0x{ADDRESS}\nPrivate key: 0x{SECRET}\n",
    ],
    ids=["windows", "quoted", "anvil", "dotenv", "cast"],
)
def test_a_key_in_hex_is_read_as_tools_print_it(text: str, encoding: str) -> None:
    file = secret_file("key.txt", text, encoding)
    assert load_signing_key(file, pytest.fail).address.hex() == ADDRESS
    assert read_signing_key(file, "signer_key_file").address.hex() == ADDRESS


def test_a_key_in_hex_is_imported_and_its_file_survives_an_editor() -> None:
    secret_file("key.txt", f"0x{SECRET}\n")
    assert "edgora wallet import key.txt" in refusal("wallet address --key key.txt")["fix"]
    assert ADDRESS in CliRunner().invoke(app, ["wallet", "import", "key.txt"]).stdout
    edited = secret_file("edited.key", Path("home/ue.key").read_text().replace("\n", "\r\n"), "utf-16")
    assert Wallet.load(edited).address.hex() == ADDRESS
    assert "--key" in refusal("wallet import key.txt")["fix"]


@pytest.mark.parametrize(
    ("text", "told"),
    [
        ("", "is empty"),
        (f"0x{ADDRESS}", "an address"),
        (SECRET[1:], "63 hex digits"),
        (f"{SECRET}\n{'33' * 32}", "2 keys"),
        ("test " * 11 + "junk", "recovery phrase"),
        ("00" * 32, "no private key"),
        (f'{{"transaction": "0x{SECRET}"}}', "holds no key"),
    ],
    ids=range(7),
)
def test_what_is_no_key_is_named_and_not_repeated(text: str, told: str) -> None:
    secret_file("key.txt", text)
    error = refusal("wallet import key.txt")
    assert told in error["detail"]
    assert SECRET[:12] not in str(error)


@pytest.mark.parametrize("encoding", ENCODINGS)
def test_a_keystore_and_its_passphrase_open_in_any_encoding(encoding: str, monkeypatch: pytest.MonkeyPatch) -> None:
    file = secret_file("ks.json", json.dumps(keystore("s\u00e9same".encode()), indent=1), encoding)
    monkeypatch.setenv("EDGORA_PASSWORD_FILE", str(secret_file("pass.txt", "s\u00e9same\r\n", encoding)))
    assert load_signing_key(file, lambda: stored_passphrase() or "").address.hex() == ADDRESS


def test_a_backup_whose_passphrase_had_a_carriage_return_still_opens(monkeypatch: pytest.MonkeyPatch) -> None:
    """Earlier releases wrote such backups."""
    file = secret_file("ks.json", json.dumps(keystore(b"\xef\xbb\xbfsesame\r")))
    monkeypatch.setenv("EDGORA_PASSWORD_FILE", str(secret_file("pass.txt", "sesame\r\n", "utf-8-sig")))
    assert load_signing_key(file, lambda: stored_passphrase() or "").address.hex() == ADDRESS


def test_a_keystore_that_would_take_days_is_refused() -> None:
    document = keystore(b"x")
    document["crypto"]["kdfparams"]["c"] = 10**12
    with pytest.raises(Refused, match="steps to open"):
        load_signing_key(secret_file("ks.json", json.dumps(document)), lambda: "x")


@pytest.mark.parametrize(
    "typed",
    [
        "localhost:8100",
        " HTTP://localhost:8100/\r",
        "http://localhost:8100/docs#/tasks",
        "http://localhost:8100/openapi.json",
        "http://localhost:8100/v1/info",
    ],
)
def test_a_nodes_url_is_taken_as_a_browser_shows_it(typed: str) -> None:
    assert node_urls([typed, "https://a.example/edge,https://b.example"]) == [
        "http://localhost:8100",
        "https://a.example/edge",
        "https://b.example",
    ]


@pytest.fixture
def stranger() -> Iterator[str]:
    """A web server that is no node."""

    class NotFound(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_error(404)

    with ThreadingHTTPServer(("127.0.0.1", 0), NotFound) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.mark.parametrize("verb", ["quote --kernel spin", "tasks list", f"why 0x{SECRET}", "consortium members"])
def test_another_servers_url_is_named_as_the_cause(verb: str, stranger: str) -> None:
    error = refusal(f"{verb} --node {stranger}")
    assert (error["field"], stranger in error["detail"]) == ("node", True)
    assert "URL of a node" in error["fix"]
