"""Measures a core's speed on ordinary code.

Ordinary programs differ tenfold in the fuel that they use in a second. Solvers and interpreters, whose branches cannot
be predicted, are at the slow end, and arithmetic over arrays is at the fast one. The geometric mean of one loop of each
kind is within about three times of all that lies between.
"""

import math
import time
from contextlib import suppress
from typing import Final

import wasmtime

from edgora.compute.runtimes.classic.engine import assemble
from edgora.compute.runtimes.wasi.engine import shared_engine

_MULTIPLY_ADD: Final = """(f64.store offset={0} (local.get $at) (f64.add (f64.load offset={0} (local.get $at))
  (f64.mul (f64.load offset=2048 (i32.add (local.get $at) (i32.const {0}))) (f64.const 3))))"""
_LOOPS: Final = f"""(module (memory 1)
  (func $left (param i32) (result i32) (i32.add (local.get 0) (i32.load offset=4 (i32.and (local.get 0) (i32.const 4092)))))
  (func $right (param i32) (result i32) (i32.store (i32.and (local.get 0) (i32.const 4092)) (local.get 0)) (local.get 0))
  (func (export "branches") (local $x i32) (local $sum i32)
    (loop $next
      (local.set $x (i32.add (i32.mul (local.get $x) (i32.const 1664525)) (i32.const 1013904223)))
      (if (i32.lt_s (local.get $x) (i32.const 0))
        (then (local.set $sum (call $left (i32.xor (local.get $sum) (local.get $x)))))
        (else (local.set $sum (call $right (i32.add (local.get $sum) (local.get $x))))))
      (br $next)))
  (func (export "arithmetic") (local $at i32)
    (loop $next
      {"".join(map(_MULTIPLY_ADD.format, range(0, 64, 8)))}
      (local.set $at (i32.and (i32.add (local.get $at) (i32.const 64)) (i32.const 1984)))
      (br $next))))"""
_FUEL: Final = {"branches": 15_000_000, "arithmetic": 75_000_000}
"""Each loop runs until this is used up, which takes about 5 ms."""
_TRIES: Final = 5
"""The fastest try counts: other work on the machine can only slow one down."""


def measure_speed() -> int:
    """Return the fuel per second of processor time."""
    store = wasmtime.Store(shared_engine())
    store.set_fuel(10**6)
    exports = wasmtime.Instance(store, wasmtime.Module(shared_engine(), assemble(_LOOPS)), []).exports(store)

    def speed(name: str) -> float:
        loop = exports[name]
        assert isinstance(loop, wasmtime.Func)
        store.set_fuel(_FUEL[name])
        start = time.thread_time()
        with suppress(wasmtime.Trap):
            loop(store)
        return _FUEL[name] / max(time.thread_time() - start, 1e-4)  # some systems' clocks tick more rarely

    return int(math.sqrt(math.prod(max(speed(name) for _ in range(_TRIES)) for name in _FUEL)))
