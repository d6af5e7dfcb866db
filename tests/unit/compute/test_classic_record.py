"""The classic runtime gives what release 600788a8 gave, on each wasmtime that we allow: code, fuel, output and trace.

`classic_record.json` is what this file printed when it was run as a program with that release.
"""

import json
import random
from hashlib import sha256
from pathlib import Path

import pytest

from edgora import kernels
from edgora.compute.limits import Limits
from edgora.compute.runtimes.classic.engine import ENGINE, assemble, compile_module
from edgora.compute.sandbox import Sandbox
from edgora.wire.tasks.inputs import TaskInput
from edgora.wire.tasks.module import module_digest

HERE = Path(__file__).parent


def command(body):
    return assemble(f'(module (memory (export "memory") 1) (func (export "_start") {body}))')


def tasks():
    """Yield (name, module, args, data, fuel limit)."""
    noise = random.Random(1).randbytes
    for name, values, data in (
        ("sobel", {"width": 40, "height": 30, "channels": 3}, noise(3600)),
        ("blur", {"width": 40, "height": 30, "channels": 3, "radius": 2}, noise(3600)),
        ("matmul", {"m": 8, "k": 8, "n": 8}, noise(1024)),
        ("hashpuzzle", {"bits": 6, "start": 0, "max_tries": 1000}, noise(40)),
        ("spin", {"rounds": 8_000_000, "seed": 1}, b""),
        ("cachemiss", {"pages": 8, "steps": 5000, "seed": 1}, b""),
    ):
        kernel = kernels.load(name)
        if (released := HERE.parents[1] / "released" / f"{name}_600788a8.wasm").exists():  # it has changed since
            kernel = kernel._replace(wasm=released.read_bytes())
        for fuel in (10**4, 2 * 10**8, 10**10):  # above 2**27 a kernel runs in slices, above 2e9 in its own thread
            yield f"{name} with {fuel}", kernel.wasm, kernel.manifest.pack(values), data, fuel
    for name in ("shout.c", "shout.ts", "script.c"):
        wasm = (HERE / "programs" / f"{name}.wasm").read_bytes()
        yield name, wasm, b"a\0b", b"show - -\ntime - -\nrandom - -\nsleep - 1\nopen 0 a\nwrite 7 65\n", 10**9
        yield f"{name} fails", wasm, b"", b"exit - 3" if name == "script.c" else b"12", 10**9
    yield "nan", command("(f64.store (i32.const 0) (f64.div (f64.load (i32.const 0)) (f64.const 0)))"), b"", b"", 10**9
    yield "fault", command("(drop (i32.load (i32.const -1)))"), b"", b"", 10**9
    yield (
        "recursion",
        command("(i32.store (i32.const 0) (i32.add (i32.load (i32.const 0)) (i32.const 1))) (call 0)"),
        b"",
        b"",
        10**9,
    )
    yield (
        "refused",
        command("(drop (memory.grow (i32.const 399))) (drop (memory.grow (i32.const 1))) unreachable"),
        b"",
        b"",
        10**9,
    )


def record(sandbox):
    runs = {}
    for name, wasm, args, data, fuel in tasks():
        limits = Limits(fuel, 400, 2**20, 3_600_000)
        run = sandbox.run(wasm, TaskInput(args, data).pack(), limits, digest=module_digest(wasm))
        bytes_seen = (sha256(run.output).digest(), run.trace, sha256(run.log.pack()).digest())
        runs[name] = " ".join([run.code.name, str(run.fuel_used), *(seen.hex()[:16] for seen in bytes_seen)])
    return {"engine": ENGINE, "runs": runs}


def test_runs_end_as_they_did_in_the_release(sandbox):
    recorded = json.loads((HERE / "classic_record.json").read_text())
    _, _, target, settings = recorded["engine"].split()
    if ENGINE.split()[2] != target:
        pytest.skip("another processor family counts other fuel")
    assert (ENGINE.split()[3], record(sandbox)["runs"]) == (settings, recorded["runs"])


if __name__ == "__main__":
    print(json.dumps(record(Sandbox(compiler=compile_module)), indent=1))
