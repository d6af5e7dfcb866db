"""Programs as compilers make them by default. docs/programs.md has their sources and the commands.

The binaries are what those commands gave, without debug data (`wire.tasks.module.strip_custom_sections`).
"""

from pathlib import Path

import pytest

from edgora.client.kernels import order_for_module
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.module import inspect, strip_custom_sections

PROGRAMS = Path(__file__).parent / "programs"
DOCS = Path(__file__).parents[3] / "docs"


@pytest.mark.parametrize(("name", "page"), [("shout.c", "programs.md"), ("shout.ts", "sandbox.md")])
def test_a_compiled_program_runs_and_says_why_it_fails(run, name, page):
    assert (PROGRAMS / name).read_text().strip() in (DOCS / page).read_text(), "the page shows another program"
    wasm = (PROGRAMS / f"{name}.wasm").read_bytes()
    pages = order_for_module(wasm, b"", {}, fuel_limit=1, output_octets=1).memory_pages
    good = run(wasm, b"Hello, wasm 42\n", pages=pages)
    assert (good.code, good.output) == (ResultCode.OK, b"HELLO, WASM 42\n")
    bad = run(wasm, b"12", pages=pages)
    assert bad.code is ResultCode.TRAP
    assert b"there is no letter to shout" in bad.log.stderr


def test_debug_data_can_go(run):
    wasm = (PROGRAMS / "shout.ts.wasm").read_bytes()
    debug = wasm + b"\0\x06\x04name\x07"
    assert inspect(debug).octets == len(wasm) + 8
    assert strip_custom_sections(debug) == wasm
