"""What a program is given, the ways in which it ends, and what it is told of its limits."""

from pathlib import Path

import pytest

from edgora.compute.runtimes.classic.engine import assemble
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import Extent, ProgramOutput
from edgora.wire.tasks.module import BadModule
from edgora.wire.tasks.runtimes import WASI

MIB = 2**20
PROGRAMS = Path(__file__).parents[1] / "programs"
YEAR_2000_NS = 946_684_800 * 10**9
EXIT = '(import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32)))'


def command(body, more="", memory="1"):
    return f'(module {EXIT} (memory (export "memory") {memory}) {more} (func (export "_start") (local $i i32) {body}))'


def repeat(count, body=""):
    more = f"(i32.lt_u (local.tee $i (i32.add (local.get $i) (i32.const 1))) (i32.const {count}))"
    return f"(loop $again {body} (br_if $again {more}))"


def lines(result):
    return ProgramOutput.unpack(result.output).stdout.decode().splitlines()


def test_arguments_and_variables_arrive_as_they_are(script):
    result = script("show", argv=("render", "two words", "", "größe"), env=("QUALITY=a=b", "EMPTY="))
    assert lines(result) == ["render", "two words", "", "größe", "QUALITY=a=b", "EMPTY=", "4"]


def test_a_sleep_sets_the_clock_forward_and_costs_no_more_than_a_call(script):
    short, long = (script("time", f"sleep - {seconds}", "time") for seconds in ("00000001", "31536000"))
    before, status, after = map(int, lines(long))
    assert status == 0
    assert 0 < before - YEAR_2000_NS < 10**6
    assert 0 < after - before - 31_536_000 * 10**9 < 10**6
    assert abs(long.fuel_used - short.fuel_used) < 1000


@pytest.mark.parametrize(
    ("values", "start_ns"),
    [
        (["001800000000123"], 1_800_000_000_123 * 10**6),
        (["5", "7"], 7 * 10**6),
        *(([value], YEAR_2000_NS) for value in ("", "-1", "1e3", " 1", "1\n", "\u0663", "1" * 16)),
        (["5", "soon"], YEAR_2000_NS),
    ],
    ids=repr,
)
def test_the_clock_starts_at_the_callers_time_and_the_program_sees_neither_variable(script, values, start_ns):
    env = ("EDGORA_SALTED=1", "EDGORA_SALT=any", *(f"EDGORA_TIME_MS={value}" for value in values))
    *shown, _, now = lines(script("show", "time", env=env))
    assert shown == ["task", "EDGORA_SALTED=1"]
    assert 0 < int(now) - start_ns < 10**6


def test_a_time_beyond_the_clocks_range_is_its_end(script):
    assert lines(script("stat tmp", "time", env=(f"EDGORA_TIME_MS={'9' * 15}",))) == ["-2", "-1"]


def test_before_version_11_both_are_ordinary_variables(script):
    env = ("EDGORA_SALT=00", "EDGORA_TIME_MS=001800000000123")
    *shown, _, now = lines(script("show", "time", env=env, has_caller_time=False))
    assert shown == ["task", *env]
    assert 0 < int(now) - YEAR_2000_NS < 10**6


@pytest.mark.parametrize("has_caller_time", [False, True])
def test_the_salt_decides_the_random_bytes(script, has_caller_time):
    drawn = [script("random", env=(f"EDGORA_SALT={salt}",), has_caller_time=has_caller_time).output for salt in "112"]
    assert drawn[0] == drawn[1] != drawn[2]


def test_random_bytes_follow_from_the_task_and_not_from_its_keys(script):
    first = script("random", "random", keys=(b"a" * 32,))
    again = script("random", "random", keys=(b"b" * 32,))
    assert (first.output, first.fuel_used, first.trace) == (again.output, again.fuel_used, again.trace)
    assert len({*lines(first), *lines(script("random", "random", env=("SEED=1",)))}) == 4


@pytest.mark.parametrize(
    ("last", "status", "reason"), [("exit - 10", 10, "exit status 10"), ("abort", None, "unreachable")]
)
def test_output_survives_a_failure(script, last, status, reason):
    result = script("create 0 answer", "write 0 2", "write 0 2", "write 0 2", last)
    output = ProgramOutput.unpack(result.output)
    assert (result.code, result.reason, output.exit_status) == (ResultCode.TRAP, reason, status)
    assert (output.stdout, output.files[0].content) == (b"0\n2\n2\n2\n", b"\2" * 6)


def test_a_failure_after_a_refused_malloc_names_the_limit(script):
    result = script(f"malloc - {20 * MIB}", "exit - 1")
    assert (result.code, lines(result), result.log.stderr) == (ResultCode.MEMORY, ["-1"], b"goodbye\n")
    wanted = result.log.memory_wanted
    assert result.reason == f"exit status 1, after it asked for {wanted / MIB:.1f} MiB of memory; the limit is 32.0 MiB"
    granted = script(f"malloc - {20 * MIB}", pages=wanted // 65_536)
    assert (lines(granted), granted.log.peak_memory, granted.log.memory_wanted) == (["0"], wanted, 0)


def test_a_program_that_goes_on_without_the_memory_succeeds_and_is_told(script):
    result = script(f"malloc - {20 * MIB}")
    assert result.code is ResultCode.OK
    assert result.reason.endswith("the limit is 32.0 MiB")


@pytest.mark.parametrize(
    ("memory", "pages", "status", "wanted"),
    [("1", 9, 1, 0), ("1", 10, 2**32 - 1, 11), ("1 5", 9, 2**32 - 1, 0), ("1", -1, 2**32 - 1, 2**32)],
    ids=["up to the limit", "a page more", "beyond the module's own maximum", "all that an i32 holds"],
)
def test_memory_grows_exactly_as_far_as_allowed(launch, memory, pages, status, wanted):
    result = launch(command(f"(call $exit (memory.grow (i32.const {pages})))", memory=memory), pages=10)
    assert (result.log.exit_status, result.log.memory_wanted) == (status, wanted * 65_536)


def test_all_of_two_gib_can_be_addressed(launch):
    last = f"(i32.const {2**31 - 4})"
    body = f"(drop (memory.grow (i32.const 32767))) (i32.store {last} (i32.const 7)) (call $exit (i32.load {last}))"
    assert launch(command(body), pages=32_768).log.exit_status == 7


def test_bytes_that_only_look_like_memory_grow_stay_as_they_are(launch):
    """The instruction is 0x40 0x00. Here these bytes are also constants, offsets, lanes and the type of a block."""
    body = """
      (i32.store offset=64 (i32.const 0) (i32.wrap_i64 (i64.reinterpret_f64 (f64.const 0x1.0000000000040p+0))))
      (v128.store offset=128 (i32.const 0) (v128.const i8x16 64 0 64 0 64 0 64 0 64 0 64 0 64 0 64 0))
      (v128.store8_lane offset=64 0 (i32.const 4) (v128.load offset=128 (i32.const 0)))
      (if (i32.const 0) (then unreachable))
      (block $out (try_table (catch_all $out) (br_table $out $out (i32.const 0))))
      (drop (select (result f32) (f32.const 0x1.000080p+0) (f32.const 0) (i32.const 1)))
      (drop (memory.grow (i32.const 100)))
      (call $exit (i32.add (i32.load offset=64 (i32.const 0))
                  (i32.add (i32.load offset=68 (i32.const 0)) (i32.load16_u offset=142 (i32.const 0)))))"""
    result = launch(command(body), pages=10)
    assert (result.log.exit_status, result.log.memory_wanted) == (3 * 64, 101 * 65_536)


@pytest.mark.parametrize("writes", [["write 7 3000"], ["create 0 a", "write 0 3000"]], ids=["stdout", "a file"])
def test_too_much_output_is_named_with_its_size(script, writes):
    result = script(*writes, output=2000)
    assert (result.code, result.output) == (ResultCode.OUTPUT, b"")
    assert result.reason == f"{result.log.output_wanted:,} bytes of output or more; the limit is 2,000 bytes"
    assert 3000 <= result.log.output_wanted < 3030


def test_a_run_needs_exactly_the_fuel_that_it_reports(script):
    used = script("show").fuel_used
    assert script("show", fuel=used + 1).fuel_used == used
    result = script("show", fuel=used - 1000)
    assert (result.code, result.fuel_used) == (ResultCode.OUT_OF_FUEL, used - 1000)
    assert f"{used - 1000:,}" in result.reason


def test_a_fault_costs_about_what_was_used_and_not_the_limit(launch):
    result = launch(command(repeat(3_000_000) + "(drop (i32.load (i32.const -1)))"))
    used = launch(command(repeat(3_000_000))).fuel_used
    assert (result.code, result.reason) == (ResultCode.TRAP, "memory out of bounds")
    assert used <= result.fuel_used <= used + 2**22


def test_endless_recursion_is_a_trap(launch):
    assert launch(command("(call $down)", "(func $down (call $down))")).reason == "stack overflow"


def test_the_start_function_is_metered_like_the_rest(launch):
    module = command("", "(func $first (loop $l (br $l))) (start $first)")
    assert launch(module, fuel=10**6).code is ResultCode.OUT_OF_FUEL


def test_an_exception_is_caught_and_the_work_before_it_is_paid(launch):
    thrower = f"(tag $e (param i32)) (func $work (local $i i32) {repeat(10_000)} (throw $e (i32.const 9)))"
    caught = launch(
        command("(call $exit (block $h (result i32) (try_table (catch $e $h) (call $work)) unreachable))", thrower)
    )
    assert caught.log.exit_status == 9
    assert caught.fuel_used > 70_000
    assert launch(command("(call $work)", thrower)).reason == "an exception that nothing caught"


def test_exceptions_that_are_kept_have_a_limit_of_their_own(launch):
    throw = f"(throw $e (global.get $last) {'(v128.const i64x2 1 1)' * 500})"
    keep = f"(global.set $last (block $h (result exnref) (try_table (catch_all_ref $h) {throw}) unreachable))"
    chain = f"(tag $e (param exnref {'v128 ' * 500})) (global $last (mut exnref) (ref.null exn))"
    result = launch(command(repeat(10_000, keep), chain), pages=32_768)
    assert (result.code, result.reason) == (ResultCode.TRAP, "the exceptions that it holds need more than 16.0 MiB")


def test_setjmp_as_a_compiler_makes_it(launch):
    assert lines(launch((PROGRAMS / "jump.c.wasm").read_bytes())) == ["jumped from 5"]


def test_legacy_exceptions_are_refused_with_a_fix(sandbox):
    with pytest.raises(BadModule, match="legacy") as refusal:
        sandbox.check(assemble(command("try nop catch_all end")), WASI)
    assert "-wasm-use-legacy-eh=false" in refusal.value.fix


def test_a_module_of_more_than_4_mib_runs(launch):
    data = f'(data (i32.const 0) "{"a" * 4_460_000}")'
    module = command("(call $exit (i32.load8_u (i32.const 4459999)))", data, memory="80")
    assert launch(module).log.exit_status == ord("a")


@pytest.mark.parametrize("from_file", [False, True])
def test_a_library_gets_arguments_and_input_in_one_buffer(launch, from_file):
    wasm = (PROGRAMS / "shout.ts.wasm").read_bytes()
    stdin = Extent(0, 1, 4) if from_file else b"text"
    assert lines(launch(wasm, argv=("name", "a", "b"), stdin=stdin, files={"f": b"-text-"})) == ["A\0BTEXT"]
    failed = launch(wasm, stdin=b"12")
    assert (failed.code, b"there is no letter to shout" in failed.log.stderr) == (ResultCode.TRAP, True)
