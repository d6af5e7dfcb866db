"""Servers of one engine agree: on the bits of a NaN, and on what a run wrote."""

import hashlib
import itertools
import platform
import shutil
import struct
import subprocess
import sys
from importlib.metadata import version

import pytest

from edgora.compute.runtimes.registry import engine_ids
from edgora.compute.runtimes.wasi.engine import nan_results
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import Extent, ProgramOutput
from edgora.wire.tasks.runtimes import CLASSIC, WASI

MIB = 2**20
QUIET, INDEFINITE, INFINITY = 1 << 51, 0xFFF8 << 48, 0x7FF << 52
on_x86 = pytest.mark.skipif((sys.platform, platform.machine()) != ("linux", "x86_64"), reason="NaNs are canonical here")


def is_nan(bits):
    return bits & (2**63 - 1) > INFINITY


def test_an_engine_is_named_by_its_wasmtime_and_its_settings():
    ids = {runtime: engine.split() for runtime, engine in engine_ids().items()}
    assert ids[CLASSIC][:2] == ids[WASI][:2] == ["wasmtime", version("wasmtime")]
    assert ids[CLASSIC][3] != ids[WASI][3]


@on_x86
def test_this_processor_makes_nans_as_the_manuals_say():
    invalid = {("sub", INFINITY, INFINITY), ("mul", 0, INFINITY), ("mul", INFINITY, 0), ("div", 0, 0)}
    invalid.add(("div", INFINITY, INFINITY))
    for (name, first, second), bits in nan_results().items():
        nans = [operand | QUIET for operand in (first, second) if is_nan(operand)]
        if not nans:
            assert bits == INDEFINITE if (name, first, second) in invalid else not is_nan(bits)
        elif name in {"sub", "div"}:
            assert bits == nans[0]
        else:  # the compiler may swap the operands, as it then does on every server
            assert bits in nans


def every_float_operation():
    """A command that writes the bits of each floating-point operation on each triple of unusual operands."""
    doubles = [
        0,
        1,
        1 << 63,
        INFINITY,
        INFINITY | QUIET | 1 << 40,
        INDEFINITE | 2 << 40,
        INFINITY | 3 << 40,
        0xBFF1 << 48,
    ]
    singles = [0, 1, 1 << 31, 0x7F80_0000, 0x7FC0_0001, 0xFFC0_0002, 0x7F80_0003, 0xBF88_0001]
    values = [struct.pack("<2Q", bits, bits) for bits in doubles] + [
        struct.pack("<4I", *[bits] * 4) for bits in singles
    ]
    operands = b"".join(map(b"".join, itertools.product(values[:8], repeat=3)))
    operands += b"".join(map(b"".join, itertools.product(values[8:], repeat=3)))
    unary, binary = "sqrt ceil floor trunc nearest neg abs", "add sub mul div min max"
    operations = [("f64.promote_f32", 1), ("f32.demote_f64", 1)]
    operations += [("f64x2.promote_low_f32x4", 1), ("f32x4.demote_f64x2_zero", 1)]
    for kind in ("f32", "f64", "f32x4", "f64x2"):
        counts = {unary: 1, binary: 2}
        if "x" in kind:
            counts |= {"pmin pmax relaxed_min relaxed_max": 2, "relaxed_madd relaxed_nmadd": 3}
        operations += [(f"{kind}.{name}", count) for names, count in counts.items() for name in names.split()]
    stores = ""
    for index, (name, count) in enumerate(operations):
        result = "v128" if "x" in name[:5] else name[:3]
        source = name[-3:] if name.endswith(("_f32", "_f64")) else result
        loads = "".join(f"({source}.load offset={16 * place} (local.get $in))" for place in range(count))
        stores += f"({result}.store offset={16 * index} (local.get $out) ({name} {loads}))"
    escaped = "".join(f"\\{byte:02x}" for byte in operands)
    size = len(operands) // 48 * 16 * len(operations)
    return f"""(module (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
      (memory (export "memory") 32) (data (i32.const 0) "{escaped}")
      (func (export "_start") (local $in i32) (local $out i32)
        (local.set $out (i32.const 65536))
        (loop $next {stores}
          (local.set $out (i32.add (local.get $out) (i32.const {16 * len(operations)})))
          (br_if $next (i32.lt_u (local.tee $in (i32.add (local.get $in) (i32.const 48))) (i32.const {len(operands)}))))
        (i64.store (i32.const 0) (i64.const {size << 32 | 65536}))
        (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))"""


ELSEWHERE = """
import hashlib, sys
from pathlib import Path
from edgora.compute.runtimes.classic.engine import assemble
from edgora.compute.limits import Limits
from edgora.compute.runtimes.wasi.code_cache import load
from edgora.compute.runtimes.wasi.compiler import compile_here
from edgora.compute.runtimes.wasi.engine import engine_id
from edgora.compute.runtimes.wasi.execution import execute
from edgora.wire.tasks.inputs import ProgramInput

code = Path(sys.argv[1])
compile_here(assemble(sys.stdin.read()), code)
run = execute(load(code), b"", ProgramInput().pack(), (), Limits(10**9, 64, 2**22, 10**6), lambda *_: False)
print(hashlib.sha256(code.read_bytes()).hexdigest(), engine_id(), sep="\\n")
print(run.code.name, run.fuel_used, hashlib.sha256(run.output).hexdigest(), run.trace.hex())
"""


@on_x86
@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.skipif(not shutil.which("qemu-x86_64"), reason="needs qemu-user")
def test_processors_with_other_features_compile_the_same_code_and_agree_or_have_another_engine(tmp_path):
    def server(*emulator):
        command = [*emulator, sys.executable, "-c", ELSEWHERE, str(tmp_path / "code")]
        done = subprocess.run(command, input=every_float_operation(), capture_output=True, text=True, check=True)
        return done.stdout.splitlines()

    here, without_avx, amd = server(), *(server("qemu-x86_64", "-cpu", cpu) for cpu in ("Nehalem", "EPYC"))
    assert here[2].startswith("OK")
    assert here[0] == without_avx[0] == amd[0]
    assert without_avx == amd
    assert (here[1] == amd[1]) == (here[2] == amd[2])  # some versions of the emulator choose NaNs as the x87 does


RECORDED = dict.fromkeys(("50.0.1", "51.0.0"), ("574352fd7980c259", "36ed8982bf7a6cfb", 1_614_697, "eb9b576ebc346c60"))
"""By wasmtime: the digest in the engine's id, a hash of all floating-point results, and a C program's fuel and trace."""


@on_x86
def test_an_engine_computes_what_it_did_on_another_machine(launch, script):
    """If a change of the source alters what is computed, the id must change too: raise _BEHAVIOUR_VERSION."""
    floats = ProgramOutput.unpack(launch(every_float_operation()).output).stdout
    calls = ["update 0 a", *["read 0 100", "write 0 100"] * 3, "mkdir b", "list .", "malloc - 999999", "random", "time"]
    run = script(*calls, files={"a": bytes(1000)})
    found = engine_ids()[WASI].split()[3], hashlib.sha256(floats).hexdigest()[:16], run.fuel_used, run.trace.hex()[:16]
    if version("wasmtime") not in RECORDED:
        pytest.skip(f"not recorded for this wasmtime: {found}")
    assert found == RECORDED[version("wasmtime")]


@pytest.mark.parametrize("mib", [8, pytest.param(200, marks=pytest.mark.slow)])
def test_the_trace_sees_one_byte_of_work_beside_constants(launch, mib):
    def trace(address):
        module = f"""(module (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
          (memory (export "memory") {16 * mib + 2})
          (func (export "_start")
            (i64.store (i32.const 0) (i64.const {mib * MIB << 32 | 65536}))
            (drop (call $read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 8)))
            (i32.store8 (i32.const {address}) (i32.const 1))))"""
        result = launch(module, stdin=Extent(0, 0, len(weights)), files={"weights": weights}, pages=16 * mib + 2)
        assert (result.code, result.output) == (ResultCode.OK, ProgramOutput().pack())
        return result.trace

    weights = b"\x55" * (mib * MIB)
    addresses = [40_000, 40_001, mib * MIB // 2 + 12_345, mib * MIB + 100_000]
    assert len({trace(address) for address in addresses}) == len(addresses)


def test_the_trace_leaves_out_constants_that_were_only_read(launch):
    def trace(constant, stored):
        body = f"(drop (i32.load (i32.const 70000))) (i32.store (i32.const 8) (i32.const {stored}))"
        data = f'(data (i32.const 65536) "{constant * 20_000}")'
        return launch(f'(module (memory (export "memory") 3) {data} (func (export "_start") {body}))').trace

    assert trace("a", 1) == trace("b", 1) != trace("a", 2)


def test_the_trace_covers_temporary_files(script):
    def trace(content):  # the bytes go into the file without passing through the program's memory
        return script("update 0 tmp/a", "truncate 0 3", files={"tmp/a": content}).trace

    assert trace(b"abc") == trace(b"abc") != trace(b"abd")
