"""The client in JavaScript runs programs with files on a platform as it comes, and Python checks its proofs."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from edgora.client.proofs import check_document, read_document
from integration.test_js_tasks import ROOT, install_package, node
from integration.test_manual import blocks
from support.platforms.embedded import Embedded, binary

pytestmark = pytest.mark.timeout(600)

COPY = """
(module
  (import "wasi_snapshot_preview1" "args_sizes_get" (func $args_sizes (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "args_get" (func $args (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "environ_sizes_get" (func $env_sizes (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "environ_get" (func $env (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "path_open" (func $open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32)))
  (memory (export "memory") 2)
  (data (i32.const 32) "copy")
  ;; 0: a buffer's address and length; 8 and 12: results; 256: pointers to strings; 65536: the buffer
  (func $put (param $fd i32) (param $length i32)
    (i32.store (i32.const 4) (local.get $length))
    (drop (call $write (local.get $fd) (i32.const 0) (i32.const 1) (i32.const 8))))
  (func $pump (param $from i32) (param $to i32)
    (loop $more
      (i32.store (i32.const 4) (i32.const 65536))
      (if (call $read (local.get $from) (i32.const 0) (i32.const 1) (i32.const 8)) (then unreachable))
      (if (i32.load (i32.const 8)) (then (call $put (local.get $to) (i32.load (i32.const 8))) (br $more)))))
  (func $opened (param $path i32) (param $flags i32) (param $rights i64) (result i32) (local $length i32)
    (loop $scan
      (local.set $length (i32.add (local.get $length) (i32.const 1)))
      (br_if $scan (i32.load8_u (i32.add (local.get $path) (local.get $length)))))
    (if (call $open (i32.const 3) (i32.const 0) (local.get $path) (local.get $length) (local.get $flags)
                    (local.get $rights) (i64.const 0) (i32.const 0) (i32.const 8)) (then unreachable))
    (i32.load (i32.const 8)))
  (func (export "_start")
    (i32.store (i32.const 0) (i32.const 65536))
    (drop (call $env_sizes (i32.const 8) (i32.const 12)))
    (drop (call $env (i32.const 256) (i32.const 65536)))
    (call $put (i32.const 1) (i32.load (i32.const 12)))
    (call $pump (i32.const 0) (i32.const 1))
    (drop (call $args (i32.const 256) (i32.const 1024)))
    (call $pump (call $opened (i32.load (i32.const 260)) (i32.const 0) (i64.const 2))
                (call $opened (i32.const 32) (i32.const 1) (i64.const 64)))
    (drop (call $args_sizes (i32.const 8) (i32.const 12)))
    (call $exit (i32.sub (i32.load (i32.const 8)) (i32.const 2)))))
"""
"""Prints its environment and its input, and copies the file that its first argument names to `copy`.

Its exit status is the number of further arguments."""
LOOK = r"""
(module
  (import "wasi_snapshot_preview1" "clock_time_get" (func $time (param i32 i64 i32) (result i32)))
  (import "wasi_snapshot_preview1" "random_get" (func $random (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 1)
  (data (i32.const 0) "\10\00\00\00\18")
  (func (export "_start")
    (drop (call $time (i32.const 0) (i64.const 0) (i32.const 16)))
    (drop (call $random (i32.const 24) (i32.const 16)))
    (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))
"""
"""Writes the time and 16 random bytes."""
_COMMAND = '(module (memory (export "memory") 1) (func (export "_start") (local $n i32) {}))'
MODULES = {
    "copy": COPY,
    "look": LOOK,
    "count": _COMMAND.format(
        "(loop (br_if 0 (i32.lt_u (local.tee $n (i32.add (local.get $n) (i32.const 1))) (i32.const 1000))))"
    ),
    "grow": _COMMAND.format("(if (i32.lt_s (memory.grow (i32.const 2000)) (i32.const 0)) (then unreachable))"),
    "endless": _COMMAND.format("(loop (local.set $n (i32.add (local.get $n) (i32.const 1))) (br 0))"),
}


@pytest.fixture(scope="module")
def selling() -> Iterator[Embedded]:
    with Embedded() as running:
        yield running


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    here = install_package(tmp_path_factory.mktemp("project"))
    for name, text in MODULES.items():
        (here / f"{name}.wasm").write_bytes(binary(text))
    return here


def test_programs_run_with_files_and_without_guessed_limits(selling: Embedded, folder: Path) -> None:
    (folder / "programs.test.mjs").write_text((ROOT / "tests/integration/js/programs.test.mjs").read_text())
    node("--test", "--test-reporter=spec", "programs.test.mjs", folder=folder, NODES=" ".join(selling.urls))
    for name, stdout, files in (("verified", b"", {}), ("copied", b"NOTE=a=b\0typed", {"copy": b"text 3" * 3})):
        document = read_document((folder / f"{name}.json").read_bytes())
        checks = check_document(document, selling.genesis.id, document.program_output(stdout, files))
        assert all(check.ok for check in checks), checks
        assert ("verified" in {check.name for check in checks}) == (name == "verified")


def test_the_program_of_the_manual_runs(selling: Embedded, folder: Path) -> None:
    program = next(block for block in blocks("docs/javascript.md", "js") if "openAsBlob" in block)
    (folder / "manual.mjs").write_text(program.replace("http://127.0.0.1:8100", selling.urls[0]))
    (folder / "render.wasm").write_bytes(binary(COPY))
    (folder / "scene.obj").write_text("v 0 0 0")
    assert "at most " in node("manual.mjs", folder=folder)
    assert (folder / "out/copy").read_text() == "v 0 0 0"
