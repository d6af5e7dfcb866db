"""The portable engines give the same on this processor and on an emulated ARM: ending, output, log, fuel and proof."""

import pickle
import platform
import subprocess
import sys
from pathlib import Path

import pytest

from edgora.compute.generations import NEWEST, PORTABLE
from edgora.compute.runtimes.classic.engine import assemble
from edgora.wire.tasks.inputs import ProgramInput, TaskInput
from edgora.wire.tasks.runtimes import CLASSIC, PYTHON, WASI
from support.plugins.sizes import sized
from support.runtimes import aarch64
from support.runtimes.python_runtime import python_offered
from unit.compute.random_modules import operations, random_module
from unit.compute.test_classic_record import tasks
from unit.compute.wasi_runtime.test_agreement import every_float_operation

pytestmark = pytest.mark.timeout(1800)
on_two_processors = pytest.mark.skipif(
    bool(aarch64.LACKS) or platform.machine() != "x86_64", reason="needs x86, qemu-user and micromamba"
)

SERVER = """
import pickle, sys
from edgora.compute.generations import id_in
from edgora.compute.limits import Limits
from edgora.compute.runtimes.classic.engine import ENGINE, compile_module
from edgora.compute.runtimes.installed.folder import RuntimeFolder
from edgora.compute.sandbox import Sandbox
from edgora.compute.stop import Stop
from edgora.wire.tasks.module import module_digest

generation, jobs = pickle.load(sys.stdin.buffer)
sandbox, ends = Sandbox(compiler=compile_module, generation=generation), {"engine": id_in(generation, ENGINE)}
for name, (runtime, wasm, plaintext, fuel) in jobs.items():
    if not wasm:  # an emulator would not compile it within a node's limits
        folder = RuntimeFolder(compiles_here=True, portable=True)
        folder.compile(runtime, folder.installed(runtime), Stop())
    run = sandbox.run(wasm, plaintext, Limits(fuel, 2000, 2**22, 10**6), digest=module_digest(wasm), runtime=runtime)
    ends[name] = run.code.name, run.reason, run.fuel_used, run.output, run.log.stderr, run.trace
pickle.dump(ends, sys.stdout.buffer)
"""
NO_INPUT = TaskInput(b"", b"").pack()
SCRIPT = """
import functools, json, math, struct, sys
print(struct.pack("<d", math.inf - math.inf).hex(), sum(math.sin(n) ** 2 for n in range(1000)))
sys.setrecursionlimit(10**6)
through_c = functools.cache(lambda n: n and 1 + through_c(n - 1))
for call in (lambda: through_c(10**5), lambda: json.loads("[" * 10**5)):
    try: call()
    except RecursionError: print("raised")
"""
PYTHON_JOB = {"script": (PYTHON, b"", ProgramInput(("python", "-c", SCRIPT)).pack(), 10**11)}


def ends(python, jobs, generation=PORTABLE):
    given = pickle.dumps((generation, jobs))
    return pickle.loads(subprocess.check_output([python, "-c", SERVER], input=given))


def differing(jobs, generation=PORTABLE):
    """Return the names of what differs, and the reasons for which runs ended here."""
    here, there = (ends(python, jobs, generation) for python in (sys.executable, aarch64.python()))
    assert not {here[name][0] for name in jobs} & {"UNAVAILABLE", "BAD_MODULE", "BAD_INPUT"}
    return {name for name in here if here[name] != there[name]}, {here[name][1] for name in jobs}


def our_programs():
    jobs = {
        f"{name} {runtime}".strip(): (runtime, wasm, TaskInput(args, data).pack(), fuel)
        for name, wasm, args, data, fuel in tasks()
        for runtime in sized([WASI], [CLASSIC, WASI])  # random modules run in both
    }
    jumps = (Path(__file__).with_name("programs") / "jump.c.wasm").read_bytes()
    more = {"floats": assemble(every_float_operation()), "jumps": jumps}
    return jobs | {name: (WASI, wasm, NO_INPUT, 10**9) for name, wasm in more.items()}


@pytest.mark.slow
@on_two_processors
@pytest.mark.needs("a minute in an emulator")
def test_our_programs_end_alike_only_in_the_portable_generation():
    jobs = our_programs()
    assert differing(jobs)[0] == set()
    telling = {name: jobs[name] for name in ("floats", "recursion wasi")}
    assert differing(telling, NEWEST)[0] == {"engine", *telling}


@pytest.mark.slow
@on_two_processors
@pytest.mark.parametrize("first", range(0, sized(40, 400), 40))  # the emulator's memory grows with each run
def test_random_modules_end_alike(first):
    jobs = {
        seed: ((CLASSIC, WASI)[seed % 2], random_module(seed), NO_INPUT, 10**9)
        for seed in range(first, first + sized(20, 40))
    }
    names, reasons = differing(jobs)
    assert names == set()
    assert reasons > {"", "stack overflow"}
    assert len(operations()) > 350


@pytest.mark.slow
def test_pythons_own_guard_comes_before_the_counted_stack_ends():
    with python_offered():
        code, _, _, output, *_ = ends(sys.executable, PYTHON_JOB)["script"]
    assert (code, output.count(b"raised")) == ("OK", 2)


@pytest.mark.slow
@on_two_processors
@pytest.mark.needs("minutes for an emulator to compile CPython")
def test_python_ends_alike():
    with python_offered():
        assert differing(PYTHON_JOB) == (set(), {""})
