"""Portable engines count the stack, and otherwise compute what the others do."""

import pytest

from edgora import kernels
from edgora.compute.generations import NEWEST, PORTABLE
from edgora.compute.limits import Limits
from edgora.compute.portable import made_portable
from edgora.compute.rewriting import Sections
from edgora.compute.runtimes.classic.engine import STACK_OCTETS, assemble, compile_module
from edgora.compute.sandbox import Sandbox
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import TaskInput
from edgora.wire.tasks.module import Section, module_digest
from edgora.wire.tasks.runtimes import CLASSIC, WASI

both = pytest.mark.parametrize("runtime", [CLASSIC, WASI])
LESS = "(i32.sub (local.get 0) (i32.const 1))"


def ending(body, depth, runtime, sandbox=None, more=""):
    """Of a command that calls $f with `depth`. That returns at 0, and otherwise does `body`."""
    wasm = assemble(f"""(module (memory (export "memory") 1) (table funcref (elem $f)) {more}
      (func $f (param i32) (br_if 0 (i32.eqz (local.get 0))) {body})
      (func (export "_start") (call $f (i32.const {depth}))))""")
    sandbox = sandbox or Sandbox(compiler=compile_module, generation=PORTABLE)
    limits = Limits(10**10, 1, 0, 10**6)
    result = sandbox.run(wasm, TaskInput(b"", b"").pack(), limits, digest=module_digest(wasm), runtime=runtime)
    return result.code, result.reason


@pytest.mark.parametrize(("runtime", "deepest"), [(CLASSIC, 8_190), (WASI, 262_142)])
@pytest.mark.parametrize("call", [f"(call $f {LESS})", f"(call_indirect (param i32) {LESS} (i32.const 0))"])
def test_the_stack_ends_at_the_documented_depth(call, runtime, deepest):
    """A frame of $f counts 64 bytes."""
    assert ending(call, deepest, runtime) == (ResultCode.OK, "")
    assert ending(call, deepest + 1, runtime) == (ResultCode.TRAP, "stack overflow")


@both
@pytest.mark.parametrize(
    "call", [f"(return_call $f {LESS})", f"(return_call_indirect (param i32) {LESS} (i32.const 0))"]
)
def test_tail_calls_take_no_stack(call, runtime):
    assert ending(call, 10**6, runtime) == (ResultCode.OK, "")


@both
def test_a_module_that_the_rewriting_takes_beyond_a_limit_is_bad_and_no_fault_of_the_server(runtime):
    crowded = f"(func (local {'i32 ' * 50_000}))"
    assert ending("", 0, runtime, more=crowded)[0] is ResultCode.BAD_MODULE


def test_an_exception_gives_back_the_stack_that_it_unwinds():
    throws = f"(tag $t) (func $g (param i32) (if (i32.eqz (local.get 0)) (then (throw $t))) (call $g {LESS}))"
    body = f"(loop (block (try_table (catch_all 0) (call $g (i32.const 100000)))) (br_if 0 (local.tee 0 {LESS})))"
    assert ending(body, 5, WASI, more=throws) == (ResultCode.OK, "")


@both
def test_frames_far_larger_than_they_count_give_no_result(runtime):
    spilled = "".join(f"i32.const {16 * at} v128.load " for at in range(200))
    body = f"i32.const 0 {spilled} (call $f {LESS}) {'v128.xor ' * 199} v128.store"
    assert ending(body, 10**6, runtime)[0] is ResultCode.UNAVAILABLE


@both
def test_generations_that_share_a_folder_keep_their_machine_code_apart(tmp_path, runtime):
    """Unused locals take no real stack, so only the portable generation overflows."""
    wide = f"(func $g (param i32) (local {'i64 ' * 4_000}) (call $f {LESS}))"

    def code(generation):
        sandbox = Sandbox(cache_folder=tmp_path, compiler=compile_module, generation=generation)
        return ending("(call $g (local.get 0))", 1_000, runtime, sandbox, wide)[0]

    assert list(map(code, (NEWEST, PORTABLE, NEWEST))) == [ResultCode.OK, ResultCode.TRAP, ResultCode.OK]


@pytest.mark.parametrize("name", kernels.names())
def test_a_kernel_keeps_its_code_and_so_its_bound_on_fuel(name):
    wasm = kernels.load(name).wasm
    assert Sections(made_portable(wasm, STACK_OCTETS)).content[Section.CODE] == Sections(wasm).content[Section.CODE]
