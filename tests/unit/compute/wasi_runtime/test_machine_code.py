"""Modules are compiled once, in a child process, into a folder that nodes may share."""

import subprocess
import sys

import pytest

from edgora.compute.limits import Limits
from edgora.compute.runtimes.classic.engine import assemble, compile_module
from edgora.compute.sandbox import Sandbox
from edgora.compute.stop import Stop, Stopped
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import ProgramInput
from edgora.wire.tasks.module import BadModule, module_digest
from edgora.wire.tasks.runtimes import RUNTIMES, WASI

WASM = assemble('(module (memory (export "memory") 1) (func (export "_start")))')
DIGEST = module_digest(WASM)


def run(sandbox, wasm, digest=DIGEST, stdin=b""):
    limits = Limits(10**9, 1024, 1000, 3_600_000)
    return sandbox.run(wasm, ProgramInput(stdin=stdin).pack(), limits, digest=digest, runtime=WASI)


def test_another_node_runs_the_code_by_digest_and_no_input_is_stored(tmp_path):
    assert run(Sandbox(cache_folder=tmp_path), WASM, stdin=b"a secret").code is ResultCode.OK
    other = Sandbox(cache_folder=tmp_path)
    assert other.knows(DIGEST, WASI)
    assert run(other, None).code is ResultCode.OK
    (stored,) = (path for path in tmp_path.rglob("*") if path.is_file())
    assert b"a secret" not in stored.read_bytes()


def test_damaged_code_is_not_run_and_its_module_is_asked_for_again(tmp_path):
    Sandbox(cache_folder=tmp_path, compiler=compile_module).prepare(WASM, WASI)
    (stored,) = tmp_path.rglob(DIGEST.hex())
    stored.write_bytes(stored.read_bytes()[:-100])
    restarted = Sandbox(cache_folder=tmp_path, compiler=compile_module)
    assert run(restarted, None).code is ResultCode.UNAVAILABLE
    assert not restarted.knows(DIGEST, WASI)
    assert run(restarted, WASM).code is ResultCode.OK


def test_a_stopped_compilation_leaves_nothing(tmp_path):
    class StopsOnceBegun(Stop):
        asked = property(lambda _: any(tmp_path.rglob("*.lock")), lambda *_: None)

    with pytest.raises(Stopped):
        Sandbox(cache_folder=tmp_path).prepare(WASM, WASI, stop=StopsOnceBegun())
    assert not [path for path in tmp_path.rglob("*") if path.is_file()]


def test_an_invalid_module_is_bad_on_every_server():
    wasm = assemble('(module (memory (export "memory") 1) (func (export "_start") (i32.const 1)))')
    result = run(Sandbox(), wasm, module_digest(wasm))
    assert result.code is ResultCode.BAD_MODULE
    assert result.reason.startswith("not a valid module")


def test_a_module_cannot_reach_what_is_added_to_it(sandbox):
    wasm = assemble('(module (memory (export "memory") 1) (func (export "_start") (drop (table.size 0))))')
    assert run(sandbox, wasm, module_digest(wasm)).code is ResultCode.BAD_MODULE


def leb(value):
    return bytes(value >> shift & 0x7F | 0x80 for shift in (0, 7, 14, 21)) + bytes([value >> 28])


def module_of(size):
    """A module that is nearly all data."""
    head = assemble('(module (memory (export "memory") 1024) (func (export "_start")))')
    count = size - len(head) - 16
    return head + b"\x0b" + leb(count + 10) + b"\x01\x00\x41\x00\x0b" + leb(count) + b"a" * count


@pytest.mark.slow
def test_the_largest_module_runs_and_one_byte_more_is_refused():
    sandbox, limit = Sandbox(), RUNTIMES[WASI].module_bytes
    largest = module_of(limit)
    assert len(largest) == 64 * 2**20
    assert run(sandbox, largest, module_digest(largest)).code is ResultCode.OK
    with pytest.raises(BadModule, match="67,108,865 bytes; at most 67,108,864"):
        sandbox.check(module_of(limit + 1), WASI)


def test_threads_that_begin_at_once_share_one_engine():
    program = """
from concurrent.futures import ThreadPoolExecutor
from threading import Barrier
from edgora.compute.runtimes.wasi.engine import shared_engine
start = Barrier(8)
engines = list(ThreadPoolExecutor(8).map(lambda _: (start.wait(), shared_engine())[1], range(8)))
print(len(set(map(id, engines))))
"""
    assert subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout == "1\n"
