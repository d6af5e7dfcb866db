"""The CLI against a running platform: what it prints, what it writes, how it exits."""

import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec
import pytest
from typer.testing import CliRunner, Result

from edgora import kernels
from edgora.cli import app
from edgora.client import Journal, Wallet, tiles
from edgora.client.kernels import from_kernel_output
from edgora.kernels.images import Raster, photo
from support.platforms.embedded import ECHO
from virtual import Virtual

Edgora = Callable[..., Result]


@pytest.fixture(scope="module")
def home(tmp_path_factory: pytest.TempPathFactory, rich: Wallet) -> Path:
    """A user's folder with a funded key."""
    folder = tmp_path_factory.mktemp("home")
    rich.save(folder / "ue.key")
    return folder


@pytest.fixture
def edgora(platform: Virtual, home: Path, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Edgora:
    """`edgora(verb, ...)` in a folder of the test's own, with the platform's nodes where a verb takes them."""
    monkeypatch.setenv("EDGORA_HOME", str(home))
    monkeypatch.chdir(tmp_path)
    nodes = [argument for url in platform.urls for argument in ("--node", url)]

    def run(*arguments: str, node: bool = True) -> Result:
        return CliRunner().invoke(app, [*arguments, *(nodes if node else ())], catch_exceptions=False)

    return run


def document(result: Result, code: int = 0) -> Any:
    """The one JSON document on stdout."""
    assert result.exit_code == code, result.output
    return msgspec.json.decode(result.stdout)


# ---- submit, verify ------------------------------------------------------------------------------------------------------


def test_submit_writes_result_and_proof_and_verify_checks_them(
    platform: Virtual, edgora: Edgora, tmp_path: Path
) -> None:
    (tmp_path / "photo.png").write_bytes(photo())
    done = edgora(
        "submit",
        "photo.png",
        "--kernel",
        "sobel",
        "--out",
        "edges.png",
        "--proof",
        "proof.json",
        "--settled",
        "--json",
        "-v",
    )
    told = document(done)
    assert (told["code"], told["state"], told["amount_wei"]) == ("OK", "SETTLED", told["cost_wei"])
    edges, source = Raster.from_file((tmp_path / "edges.png").read_bytes()), Raster.from_file(photo())
    assert (edges.width, edges.height, edges.channels) == (source.width, source.height, 1)
    for stage in ("stored", "ordered", "verified"):
        assert stage in done.stderr, "the timeline goes to stderr"

    pin = platform.genesis_id
    good = document(edgora("verify", "proof.json", "--genesis-id", pin, "--output", "edges.png", "--json", node=False))
    assert good["ok"]
    assert [check["name"] for check in good["checks"]][:3] == ["genesis", "offer", "task"]
    assert (
        edgora("verify", "proof.json", "--genesis-id", pin, "--output", "photo.png", "--json", node=False).exit_code
        == 1
    )
    other = "0x" + "ab" * 32
    assert document(edgora("verify", "proof.json", "--genesis-id", other, "--json", node=False), 1)["ok"] is False
    text = (tmp_path / "proof.json").read_text()
    at = text.index('"proof": "0x') + 400
    (tmp_path / "bent.json").write_text(text[:at] + ("0" if text[at] != "0" else "1") + text[at + 1 :])
    assert document(edgora("verify", "bent.json", "--json", node=False), 1)["ok"] is False
    assert "does NOT hold" in edgora("verify", "bent.json", node=False).stdout
    assert document(edgora("verify", "photo.png", "--json", node=False), 2)["error"]["field"] == "proof"
    assert edgora("verify", "nowhere.json", node=False).exit_code == 2


def test_the_result_of_an_earlier_kernel_still_verifies(edgora: Edgora, monkeypatch: pytest.MonkeyPatch) -> None:
    earlier = (Path(__file__).parents[1] / "released" / "matmul_600788a8.wasm").read_bytes()
    Path("a.json").write_text('{"a": [[6]], "b": [[7]]}')
    with monkeypatch.context() as patch:
        patch.setattr("edgora.client.kernels.load", lambda name: kernels.load(name)._replace(wasm=earlier))
        document(edgora("submit", "a.json", "--kernel", "matmul", "--proof", "proof", "--json"))
    assert kernels.load("matmul").manifest.earlier_digests[0] in Path("proof").read_text()
    for product, code in ((42.0, 0), (43.0, 1)):
        Path("c.json").write_bytes(msgspec.json.format(msgspec.json.encode({"m": 1, "n": 1, "c": [[product]]})))
        document(edgora("verify", "proof", "--output", "c.json", "--json", node=False), code)


@pytest.mark.parametrize("work", ["submit in/a.json --out out.json", "map in --out-dir out --max-cost 0.001ether"])
def test_verify_says_whether_the_consortium_is_pinned(
    work: str, platform: Virtual, edgora: Edgora, monkeypatch: pytest.MonkeyPatch
) -> None:
    def verdict(*options: str, code: int = 0) -> tuple[bool | None, str]:
        told = document(edgora("verify", "proof", *options, "--json", node=False), code)
        assert told["ok"] == (code == 0)
        assert told["pin_note"] in edgora("verify", "proof", *options, node=False).stdout
        return told["pinned"], told["pin_note"]

    Path("in").mkdir()
    Path("in/a.json").write_text('{"a": [[1]], "b": [[2]]}')
    document(edgora(*work.split(), "--kernel", "matmul", "--proof", "proof", "--json"))
    other = "0x" + "ab" * 32
    assert verdict() == (True, f"Its consortium is the one that is pinned for {platform.urls[0]}.")
    assert "not pinned" not in edgora("verify", "proof", "--json", node=False).stdout
    assert verdict("--genesis-id", other, code=1)[0] is False
    Path("out.json").write_text("forged")
    Path("empty").mkdir()
    wrong_result = ("--output", "out.json") if "submit" in work else ("--out-dir", "empty")
    assert verdict(*wrong_result, code=1) == (False, "It names a pinned consortium, but does NOT hold.")

    pins = Path("elsewhere/consortia.json").absolute()
    monkeypatch.setenv("EDGORA_HOME", str(pins.parent))
    assert verdict("--genesis-id", platform.genesis_id)[0] is True
    is_pinned, note = verdict()
    assert (is_pinned, "no pins yet" in note, pins.parent.exists()) == (False, True, False)

    pins.parent.mkdir()
    for stored, expected, words in ((f'{{"{platform.urls[0]}": "{other}"}}', False, "NOT"), ("{", None, str(pins))):
        pins.write_text(stored)
        is_pinned, note = verdict()
        assert (is_pinned, words in note, pins.read_text()) == (expected, True, stored)


OOPS = """(module
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32)))
  (memory (export "memory") 300)
  (data (i32.const 0) "\\10\\00\\00\\00\\05\\00\\00\\00") (data (i32.const 16) "oops\\0a")
  (func (export "_start")
    (drop (call $write (i32.const 2) (i32.const 0) (i32.const 1) (i32.const 8))) (call $exit (i32.const 3))))"""


def test_a_program_that_fails_tells_its_owner_why(edgora: Edgora, tmp_path: Path) -> None:
    (tmp_path / "oops.wat").write_text(OOPS)
    told = document(edgora("submit", "--module", "oops.wat", "--fuel-limit", "1000000", "--json"), 1)
    assert (told["code"], told["reason"], told["exit_status"], told["stderr"]) == ("TRAP", "exit status 3", 3, "oops\n")
    here = document(edgora("kernel", "check", "oops.wat", "--json", node=False), 1)
    assert (here["fuel_used"], here["stderr"], here["memory_pages"]) == (told["fuel_used"], "oops\n", 300)


def test_a_picture_of_many_tiles_comes_back_whole(
    edgora: Edgora, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "photo.png").write_bytes(photo())
    assert document(edgora("submit", "photo.png", "--kernel", "sobel", "--out", "one.png", "--json"))["code"] == "OK"
    monkeypatch.setattr(tiles, "MAX_SAMPLES", 100_000)
    price = document(edgora("quote", "photo.png", "--kernel", "sobel", "--json"))
    files = ("--out", "many.png", "--proof", "proof.json")
    told = document(edgora("submit", "photo.png", "--kernel", "sobel", *files, "--json"))
    assert len(told["tiles"]) == price["tasks"] == 3
    assert int(told["cost_wei"]) <= int(price["maximum_wei"])
    assert (tmp_path / "many.png").read_bytes() == (tmp_path / "one.png").read_bytes()
    checked = document(edgora("verify", "proof.json", "--output", "many.png", "--json", node=False))
    assert checked["ok"]
    assert [c["name"] for c in checked["checks"] if "output" in c["name"]] == [f"tile {n}: output" for n in (1, 2, 3)]
    other = edgora("verify", "proof.json", "--output", "photo.png", "--json", node=False)
    assert document(other, 1)["ok"] is False

    (tmp_path / "many.png").unlink()
    again = document(edgora("tasks", "fetch", told["tiles"][1]["task"], "--json"))  # any of them: the picture is whole
    assert [tile["task"] for tile in again["tiles"]] == [tile["task"] for tile in told["tiles"]]
    assert (tmp_path / "many.png").read_bytes() == (tmp_path / "one.png").read_bytes()


def test_a_module_in_text_form(edgora: Edgora, tmp_path: Path) -> None:
    (tmp_path / "echo.wat").write_text(ECHO)
    (tmp_path / "word").write_bytes(b"a word or two")
    done = edgora(
        "submit",
        "word",
        "--module",
        "echo.wat",
        "--fuel-limit",
        "100000",
        "--out",
        "back",
        "--proof",
        "p.json",
        "--json",
    )
    told = document(done)
    assert told["code"] == "OK"
    assert b"a word or two" in (tmp_path / "back").read_bytes()
    assert document(edgora("verify", "p.json", "--output", "back", "--json", node=False))["ok"]


def test_a_result_that_is_a_trap_exits_1_and_is_paid(edgora: Edgora, tmp_path: Path) -> None:
    trap = ECHO.replace("(i64.or", "(unreachable) (i64.or")
    (tmp_path / "trap.wat").write_text(trap)
    told = document(edgora("submit", "--module", "trap.wat", "--fuel-limit", "100000", "--json"), 1)
    assert told["code"] == "TRAP"
    assert told["fuel_used"] > 0
    assert told["out"] is None
    assert document(edgora("tasks", "fetch", told["task"], "--json"), 1)["code"] == "TRAP"


def test_raw_output(edgora: Edgora, tmp_path: Path) -> None:
    told = document(
        edgora(
            "submit",
            "--kernel",
            "spin",
            "--arg",
            "rounds=10000",
            "--out",
            "raw",
            "--raw",
            "--proof",
            "p.json",
            "--json",
        )
    )
    assert (tmp_path / "raw").stat().st_size == told["output_octets"] == 8
    (tmp_path / "shown.json").write_bytes(from_kernel_output("spin", (tmp_path / "raw").read_bytes())[0])
    for file in ("raw", "shown.json"):
        assert document(edgora("verify", "p.json", "--output", file, "--json", node=False))["ok"]


def test_for_people_it_shows_the_price_and_asks_before_it_signs(edgora: Edgora, home: Path) -> None:
    before = Journal(home / "ue.journal").tasks()
    asked = edgora("submit", "--kernel", "spin")
    assert asked.exit_code == 1, "nobody said yes"
    assert "maximum cost" in asked.stdout
    assert "sign and submit?" in asked.stderr
    assert Journal(home / "ue.journal").tasks() == before
    yes = edgora("submit", "--kernel", "spin", "--arg", "rounds=10000", "--yes")
    assert yes.exit_code == 0
    assert "certified by a quorum at height" in yes.stdout


def test_a_result_without_out_is_shown_or_kept(edgora: Edgora, home: Path, tmp_path: Path) -> None:
    (tmp_path / "m.json").write_text('{"a": [[1, 2]], "b": [[3], [4]]}')
    shown = edgora("submit", "m.json", "--kernel", "matmul", "--max-cost", "0.01", "ETH", "--yes")
    assert msgspec.json.decode(shown.stdout.partition("OK")[0])["c"] == [[11.0]]
    assert max(map(len, shown.output.splitlines())) <= 80
    assert not re.search("stored|ordered|assigned", shown.stderr), "only --verbose lists the steps"
    (tmp_path / "photo.png").write_bytes(photo())
    kept = edgora("submit", "photo.png", "--kernel", "sobel", "--yes", "--verbose")
    [file] = re.findall(rf"{home}/results/\w+\.png", kept.stdout)
    assert Path(file).read_bytes()[:4] == b"\x89PNG"
    assert "ordered" in kept.stderr


# ---- refusals ----------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("arguments", "field"),
    [
        (("submit", "--json"), "kernel"),
        (("submit", "--kernel", "nothing", "--json"), "kernel"),
        (("submit", "nowhere.png", "--kernel", "sobel", "--json"), "FILE"),
        (("submit", "--kernel", "spin", "--arg", "rounds", "--json"), "arg"),
        (("submit", "--kernel", "spin", "--arg", "rounds=many", "--json"), "rounds"),
        (("submit", "--kernel", "spin", "--arg", "surprise=1", "--json"), "surprise"),
        (("submit", "--kernel", "spin", "--module", "x.wat", "--json"), "kernel"),
        (("submit", "--module", "nowhere.wasm", "--fuel-limit", "10", "--json"), "module"),
        (("submit", "--module", "x.wat", "--json"), "module"),
        (("submit", "--kernel", "spin", "--out", "no/such/folder/x", "--json"), "out"),
        (("quote", "--kernel", "spin", "--max-price", "0.001", "--json"), "price"),
        (("quote", "--kernel", "spin", "--deadline", "7200", "--json"), "deadline"),
        (("quote", "--kernel", "spin", "--genesis-id", "0x" + "00" * 32, "--json"), "genesis_id"),
        (("tasks", "show", "0xabcdef", "--json"), "task"),
        (("tasks", "show", "0x" + "00" * 32, "--json"), "id"),
        (("tasks", "fetch", "0x" + "00" * 32, "--json"), "task"),
    ],
)
def test_bad_input_exits_2_and_names_the_field(edgora: Edgora, arguments: tuple[str, ...], field: str) -> None:
    error = document(edgora(*arguments), 2)["error"]
    assert error["field"] == field
    assert error["detail"]


def test_usage_errors_leave_stdout_empty(edgora: Edgora) -> None:
    for arguments in (("submit", "--surprise", "--json"), ("tasks", "show", "--json"), ("nothing",)):
        wrong = edgora(*arguments, node=False)
        assert (wrong.exit_code, wrong.stdout) == (2, "")


def test_keys_are_made_private_and_loose_ones_refused(edgora: Edgora, tmp_path: Path) -> None:
    key = tmp_path / "new" / "ue.key"
    made = edgora("quote", "--kernel", "spin", "--key", str(key), "--json")
    assert made.exit_code == 0
    assert key.stat().st_mode & 0o777 == 0o600
    assert "made a key for 0x" in made.stderr
    key.chmod(0o644)
    loose = document(edgora("quote", "--kernel", "spin", "--key", str(key), "--json"), 2)["error"]
    assert (loose["field"], "chmod 600" in loose["fix"]) == ("key", True)
