"""Worst-case modules that take the most time per unit of fuel, one for each known cause of slowness.

The engine charges about one unit of fuel per instruction, however long the instruction takes. A server can therefore
guarantee only the speed that it reaches on the slowest of these modules.
"""

from typing import Final

from edgora.compute.runtimes.classic.engine import assemble

_UNROLL: Final = 64
"""How many times a loop body repeats its slow instruction."""
# Setup code that links cache lines in a pseudo-random cycle, so that following the links misses the cache.
# The first link is at address 126, two bytes before the end of a cache line.
_POINTER_CYCLE: Final = """
    ;; 2^19 lines of 64 octets. Each holds the address of another one, in one circle through all of them.
    ;; Each address lies across the border of two lines.
    (loop $next
      (i32.store offset=126 (i32.shl (local.get $line) (i32.const 6))
        (i32.add (i32.const 126) (i32.shl (i32.and (i32.const 0x7ffff)
          (i32.add (i32.mul (local.get $line) (i32.const 1664525)) (i32.const 12345677))) (i32.const 6))))
      (br_if $next (i32.lt_u (local.tee $line (i32.add (local.get $line) (i32.const 1))) (i32.const 0x80000))))
    (local.set $x (i32.const 126))"""


def _chain(instruction: str, variable: str) -> str:
    """Return WAT that applies `instruction` _UNROLL times to a local variable, each time to the previous result."""
    nested = f"({instruction} " * _UNROLL + f"(local.get {variable})" + ")" * _UNROLL
    return f"(local.set {variable} {nested})"


INSTRUCTION_MIXES: Final = {
    "loads that miss the cache": (_POINTER_CYCLE, _chain("i32.load", "$x")),
    "references to functions": ("", "(drop (ref.func $none))" * _UNROLL),
    "growing the memory too far": ("", "(drop (memory.grow (i32.const -1)))" * _UNROLL),
    "filling nothing": ("", "(memory.fill (i32.const 0) (i32.const 0) (local.get $x))" * _UNROLL),
    # 1e-310 is subnormal, and many CPUs multiply subnormal numbers slowly.
    "products of tiny numbers": ("(local.set $tiny (f64.const 1e-310))", _chain("f64.mul (f64.const 0.999)", "$tiny")),
}
"""For each mix of instructions, its setup code and its loop body, in WAT."""


def build_module(mix: str) -> bytes:
    """Build the module for `mix`. The module's input is a u32: the number of loop iterations."""
    setup, loop_body = INSTRUCTION_MIXES[mix]
    output_location = 8 << 32 | 16  # what `run` returns: address 8, length 16
    # The output holds $x and $tiny, so that the compiler cannot drop the work on them.
    return assemble(f"""(module
  (memory (export "memory") 1000)
  (elem declare func $none)
  (func $none)
  (func (export "alloc") (param i32) (result i32) (i32.const 8))
  (func (export "run") (param $in i32) (param i32) (result i64)
    (local $rounds i32) (local $x i32) (local $line i32) (local $tiny f64)
    (local.set $rounds (i32.load (local.get $in)))
    {setup}
    (loop $round
      {loop_body}
      (br_if $round (local.tee $rounds (i32.sub (local.get $rounds) (i32.const 1)))))
    (i32.store (i32.const 8) (local.get $x))
    (f64.store (i32.const 16) (local.get $tiny))
    (i64.const {output_location})))""")
