"""Maps of modules and kernels on a platform: packs, failures, the budget, going on, proofs, pictures, `edgora map`."""

import asyncio
import io
import re
from itertools import count, islice
from pathlib import Path
from typing import Any

import msgspec
import pytest
from PIL import Image
from typer.testing import CliRunner

from edgora import Client, Journal, Program, ProgramFailed, Refused, Wallet
from edgora.cli import app
from edgora.client.kernels import from_kernel_output, order_for_kernel
from edgora.kernels.images import photo
from support.platforms.embedded import binary
from virtual import Virtual
from virtual.users import in_its_loop

REVERSE = """(module
  (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32)))
  (memory (export "memory") 1)
  (data (i32.const 0) "\\00\\01\\00\\00\\00\\01\\00\\00" "\\00\\04\\00\\00")
  (func (export "_start") (local $i i32)
    (drop (call $read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 12)))
    (if (i32.eqz (local.tee $i (i32.load (i32.const 12)))) (then (call $exit (i32.const 3))))
    (loop $next
      (i32.store8 offset=1024 (i32.sub (i32.load (i32.const 12)) (local.get $i)) (i32.load8_u offset=255 (local.get $i)))
      (br_if $next (local.tee $i (i32.sub (local.get $i) (i32.const 1)))))
    (drop (call $write (i32.const 1) (i32.const 8) (i32.const 1) (i32.const 16)))))"""
"""Prints its standard input backwards, and exits with 3 if that is empty."""


def words(number: int) -> list[bytes]:
    return [b"word %d" % index for index in range(number)]


def reverse() -> Program:
    return Program(binary(REVERSE))


def charged(ue: Client) -> int:
    return sum(int(ue.finish(task).amount) for task in ue.journal.tasks())


def edgora(*arguments: Any, status: int = 0) -> Any:
    done = CliRunner().invoke(app, [*map(str, arguments), "--json"], catch_exceptions=False)
    assert done.exit_code == status, done.output
    return msgspec.json.decode(done.stdout)


def failed_checks(*arguments: Any) -> list[str]:
    return [check["name"] for check in edgora("verify", *arguments, status=1)["checks"] if not check["ok"]]


@pytest.mark.slow
def test_a_module_is_packed_and_one_proof_covers_it(platform: Virtual, rich: Wallet, tmp_path: Path) -> None:
    items, proof = [*words(10), b"", {"no": "input"}, *words(10)], tmp_path / "proof.jsonl"
    with platform.client(rich) as ue:
        results = ue.map(reverse(), items, return_exceptions=True, proof=proof)
        got = list(results)
        assert charged(ue) <= results.progress.cost
    assert [result.stdout for result in got[:10] + got[12:]] == [word[::-1] for word in 2 * words(10)]
    assert (got[10].result.exit_status, got[11].field) == (3, "items")
    assert results.progress.tasks < 21
    assert results.progress.wasted == 0
    assert "21 of 22" in edgora("verify", proof, "--genesis-id", platform.genesis_id)["checks"][-1]["sentence"]

    header, first, *others = proof.read_bytes().splitlines(keepends=True)
    part, other = msgspec.json.decode(first), msgspec.json.decode(others[0])
    bent = msgspec.json.encode(part | {"output": other["output"]}) + b"\n"
    for lines, fault in (((), "items"), ((first, first), "items"), ((bent,), f"item {part['first']}: output")):
        proof.write_bytes(b"".join((header, *lines, *others)))
        assert fault in failed_checks(proof)
    proof.write_bytes(header + first)
    assert "ends early" in edgora("verify", proof, status=2)["error"]["detail"]


@pytest.mark.slow
def test_a_map_that_ran_out_of_money_goes_on_from_its_journal(platform: Virtual, rich: Wallet, tmp_path: Path) -> None:
    items = [{"rounds": 1_000_000, "seed": seed} for seed in range(4)]
    order = order_for_kernel("spin", b"", items[0])  # with its fuel as the limit, each item is a task
    with platform.client(rich, journal=Journal(tmp_path / "journal")) as ue:
        budget = ue.quote(order).maximum * 5 // 4
        first, results = [], ue.map("spin", items, max_cost=budget, fuel_limit=order.fuel_limit)
        with pytest.raises(Refused, match="are left") as refusal:
            first.extend(result.tasks for result in results)
        assert refusal.value.field == "max_cost"
        assert 0 < len(first) < 4
        assert charged(ue) <= budget
    with platform.client(rich, journal=Journal(tmp_path / "journal")) as ue:
        again = [result.tasks for result in ue.map("spin", items, fuel_limit=order.fuel_limit)]
        assert again[: len(first)] == first
        assert len(ue.journal.tasks()) == 4
    assert not list((tmp_path / "journal.maps").iterdir())


def test_ctrl_c_cancels_what_runs(platform: Virtual, rich: Wallet) -> None:
    def interrupt(progress: Any) -> None:
        if progress.tasks == 2:
            raise KeyboardInterrupt

    with platform.client(rich) as ue:
        with platform.runs_held(), pytest.raises(KeyboardInterrupt):
            list(ue.map(reverse(), words(2), progress=interrupt))
        assert [ue.finish(task).state for task in ue.journal.tasks()] == ["REFUNDED"] * 2


@pytest.mark.slow
def test_the_tasks_of_a_server_that_hangs_are_started_elsewhere_and_that_is_shown(
    platform: Virtual, rich: Wallet, capsys: pytest.CaptureFixture[str]
) -> None:
    cheapest = 0  # as the source, it needs no forwarding
    with platform.client(rich) as ue, platform.runs_held(cheapest):
        results = ue.map(
            "spin", [{"seed": seed} for seed in range(4)], fuel_limit=10**6, options={"rounds": 9}, progress=True
        )
        assert cheapest not in {result.parts[0].servers[0] for result in results}
    assert results.progress.repeated > 0
    assert re.search(r"4 of 4, in .* spent, \d+ of\s+\d+ tasks repeated", capsys.readouterr().err)


def test_an_endless_map_is_read_lazily_and_raises_in_order(platform: Virtual, rich: Wallet) -> None:
    read = count()
    with platform.client(rich) as ue:
        results = ue.map(reverse(), (b"" if index == 2 else b"ab" for index in read))
        assert next(read) == 0, "nothing is read before a result is asked for"
        assert [result.stdout for result in islice(results, 1)] == [b"ba"]
        with pytest.raises(ProgramFailed, match="exit status 3"):
            next(results)
    assert next(read) < 10_000


@in_its_loop
async def test_the_asynchronous_client_packs_a_kernel_over_an_asynchronous_iterable(
    platform: Virtual, rich: Wallet
) -> None:
    is_answered = asyncio.Event()

    async def items():
        yield {"seed": 0}
        await is_answered.wait()  # a result does not wait for the next item
        for seed in range(1, 5):
            yield {"seed": seed}

    async with platform.async_client(rich) as ue:
        got, results = {}, ue.map("spin", items(), ordered=False, options={"rounds": 100})
        async for index, result in results.indexed():
            got[index] = result.output
            is_answered.set()
        alone = await ue.run("spin", options={"rounds": 100, "seed": 4})
    assert (len(set(got.values())), got[4]) == (5, alone.output)
    assert results.progress.tasks < 5


@pytest.mark.slow
def test_a_folder_of_pictures_large_small_and_broken(
    platform: Virtual, rich: Wallet, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    rich.save(tmp_path / "ue.key")
    Path("in/sub").mkdir(parents=True)
    Image.open(io.BytesIO(photo())).convert("L").resize((2_000, 1_600), Image.Resampling.NEAREST).save("in/large.png")
    for name in ("in/a.jpg", "in/sub/b.jpg"):
        Image.open(io.BytesIO(photo())).convert("RGB").resize((40, 30)).save(name)
    for name in ("in/notes.txt", "in/.DS_Store"):
        Path(name).write_text("no picture")
    with platform.client(rich) as ue:
        whole = ue.compute(order_for_kernel("sobel", Path("in/large.png").read_bytes(), {}))
    places = ("--out-dir", "in/out", "--proof", "proof", "--key", "ue.key", "--node", platform.urls[0])
    monkeypatch.setenv("EDGORA_HOME", str(tmp_path / "home"))
    told = edgora("map", "in", "--kernel", "sobel", *places, status=1)
    assert (told["saved"], [failed["file"] for failed in told["failed"]]) == (3, ["in/notes.txt"])
    assert Path("in/out/large.png").read_bytes() == from_kernel_output("sobel", whole.output)[0]
    assert Path("proof").read_text().count('"cuts"') > 1, "it went in tiles"
    assert Image.open("in/out/sub/b.png").size == (40, 30)
    assert edgora("verify", "proof", "--out-dir", "in/out")["ok"]
    Image.open("in/out/large.png").rotate(180).save("in/out/large.png")
    assert failed_checks("proof", "--out-dir", "in/out") == ["files"]


@pytest.mark.parametrize(
    ("what", "items", "options", "field"),
    [
        ("sobl", [b""], {}, "kernel"),
        ("sobel", "photos/", {}, "items"),
        ("blur", [b""], {"radius": 3}, "radius"),
        ("nowhere.wasm", [b""], {}, "module"),
        (7, [b""], {}, "function"),
        ("spin", [{}], {"max_cost": "5"}, "max_cost"),
    ],
)
def test_a_wrong_call_is_refused_at_once(platform: Virtual, what: Any, items: Any, options: Any, field: str) -> None:
    with platform.client() as ue, pytest.raises(Refused) as refusal:
        ue.map(what, items, **options)
    assert refusal.value.field == field
