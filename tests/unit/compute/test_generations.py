"""Generations of engines: their ids, and what the second one certifies."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import wasmtime

from edgora.compute import native
from edgora.compute.generations import FIRST, NEWEST, EnginesOf, generation_of, id_in
from edgora.compute.limits import Limits
from edgora.compute.runtimes.classic.engine import ENGINE, assemble, compile_module
from edgora.compute.runtimes.installed.builds import Build
from edgora.compute.sandbox import Sandbox
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import ProgramInput, ProgramOutput
from edgora.wire.tasks.module import module_digest
from edgora.wire.tasks.runtimes import PYTHON, WASI


def listed(**variables):
    command = [sys.executable, "-c", "from edgora.cli import main; main()", "runtime", "list", "--json"]
    rows = json.loads(subprocess.check_output(command, env=os.environ | variables))["runtimes"]
    return [(row["engine"], row["newest_engine"]) for row in rows if row["state"] == "built in"]


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="other systems do not load a library with a byte appended")
def test_another_build_of_the_same_wasmtime_has_the_released_ids_and_other_new_ones(tmp_path):
    package = Path(wasmtime.__file__).parent
    shutil.copytree(package, tmp_path / "wasmtime")
    with (tmp_path / "wasmtime" / native.LIBRARY.relative_to(package)).open("ab") as library:
        library.write(b"\0")
    same = [
        (ours[0] == other[0], ours[1] == other[1])
        for ours, other in zip(listed(), listed(PYTHONPATH=str(tmp_path)), strict=True)
    ]
    assert same == [(True, False), (True, False)]


@pytest.mark.parametrize("generation", [FIRST, NEWEST])
def test_an_id_names_its_generation_and_its_installed_build(generation):
    build, model_class = Build.of(1, b"module"), f"native/{'a' * 64}/{'b' * 16}"
    engines = EnginesOf(generation, {PYTHON: build.engine, model_class: "a tariff"})
    assert generation_of(id_in(generation, ENGINE)) == generation_of(engines[PYTHON]) == generation
    assert (Build.parse(engines[PYTHON]), engines[model_class]) == (build, "a tariff")


@pytest.mark.parametrize(("pages", "code"), [(100, ResultCode.MEMORY), (101, ResultCode.OK)])
def test_the_second_generation_certifies_a_refusal_of_memory_and_changes_nothing_else(pages, code):
    wasm = assemble(
        '(module (memory (export "memory") 1) (func (export "_start") (drop (memory.grow (i32.const 100)))))'
    )
    first, second = (
        Sandbox(compiler=compile_module, generation=generation).run(
            wasm, ProgramInput().pack(), Limits(10**9, pages, 1_000, 600_000), digest=module_digest(wasm), runtime=WASI
        )
        for generation in (FIRST, NEWEST)
    )
    assert (first.code, second.code, ProgramOutput.unpack(second.output).exit_status) == (ResultCode.OK, code, 0)
    assert (first.output, first.fuel_used, first.trace) == (second.output, second.fuel_used, second.trace)
