"""The innermost loop of ONNX Runtime's matrix products, written for Cranelift. Most models spend their time in it.

Compiled for SSE, the package's own spills its sums in every round, and takes a third longer. This one adds the same
products in the same order, so its results are the same.

It computes C = alpha * A * B, or adds that to C, for one or two rows, and returns their number. B is packed in panels
of 16 columns. Parameters: A, B, C, K, the rows that are left, N, the strides of A and C in elements, and alpha.
"""

from typing import Final

__all__ = ["kernel"]

_UNROLL: Final = 16
_VECTORS: Final = range(4)
"""Two rows of four sums, four vectors of B and two of A leave one of SSE's registers free."""


def kernel(*, adds: bool) -> str:
    """Return a function's parameters, locals and body."""
    vectors = [*(f"$sum{row}{v}" for row in (0, 1) for v in _VECTORS), *(f"$b{v}" for v in _VECTORS), "$a"]
    return f"""(param $A i32) (param $B i32) (param $C i32) (param $K i32) (param $M i32) (param $N i32)
      (param $lda i32) (param $ldc i32) (param $alpha f32) (result i32)
      (local $a0 i32) (local $a1 i32) (local $c0 i32) (local $c1 i32) (local $k i32)
      {"".join(f"(local {name} v128)" for name in vectors)}
      (if (i32.ge_u (local.get $M) (i32.const 2)) (then {_panels(range(2), adds)}))
      {_panels(range(1), adds)}"""


def _plus(name: str, amount: int) -> str:
    return f"(local.set {name} (i32.add (local.get {name}) (i32.const {amount})))"


def _panels(rows: range, adds: bool) -> str:
    """Return the loop over the panels, which ends the function."""
    sums = [(row, v, f"$sum{row}{v}") for row in rows for v in _VECTORS]

    def result(shape: str, value: str, old: str) -> str:
        return f"({shape}.add {value} {old})" if adds else value

    whole = (
        f"(v128.store offset={16 * v} (local.get $c{row}) "
        + result("f32x4", f"(local.get {name})", f"(v128.load offset={16 * v} (local.get $c{row}))")
        + ")"
        for row, v, name in sums
    )
    first_column = (
        f"(f32.store (local.get $c{row}) "
        + result("f32", f"(f32x4.extract_lane 0 (local.get $sum{row}0))", f"(f32.load (local.get $c{row}))")
        + f") {_plus(f'$c{row}', 4)}"
        for row in rows
    )
    next_lanes = " ".join(map(str, range(4, 20)))
    shifts = (
        f"(local.set {name} (i8x16.shuffle {next_lanes} (local.get {name}) (local.get $sum{row}{min(v + 1, 3)})))"
        for row, v, name in sums
    )
    return f"""
      (local.set $c1 (i32.add (local.tee $c0 (local.get $C)) (i32.shl (local.get $ldc) (i32.const 2))))
      (loop $panel
        {"".join(f"(local.set {name} (v128.const i64x2 0 0))" for _, _, name in sums)}
        (local.set $a1 (i32.add (local.tee $a0 (local.get $A)) (i32.shl (local.get $lda) (i32.const 2))))
        (block $summed
          (br_if $summed (i32.eqz (local.tee $k (local.get $K))))
          (loop $more
            {"".join(_step(rows, index) for index in range(_UNROLL))}
            {_plus("$a0", 4 * _UNROLL)} {_plus("$a1", 4 * _UNROLL)} {_plus("$B", 64 * _UNROLL)} {_plus("$k", -_UNROLL)}
            (br $more)))
        {"".join(f"(local.set {name} (f32x4.mul (local.get {name}) (f32x4.splat (local.get $alpha))))" for _, _, name in sums)}
        (if (i32.ge_u (local.get $N) (i32.const 16)) (then
          {"".join(whole)} {_plus("$c0", 64)} {_plus("$c1", 64)} {_plus("$N", -16)}
          (local.set $B (i32.add (local.get $B) (i32.shl (local.get $k) (i32.const 6))))
          (br_if $panel (local.get $N)))))
      (loop $column (if (local.get $N) (then
        {"".join(first_column)} {"".join(shifts)} {_plus("$N", -1)} (br $column))))
      (return (i32.const {len(rows)}))"""


def _step(rows: range, index: int) -> str:
    """Return the products of one column of A. Its branch also keeps the compiler from moving all loads to the front."""
    text = ""
    for row in rows:
        text += f"(local.set $a (f32x4.splat (f32.load offset={4 * index} (local.get $a{row}))))"
        for v in _VECTORS:
            b = (
                f"(local.get $b{v})"
                if row
                else f"(local.tee $b{v} (v128.load offset={64 * index + 16 * v} (local.get $B)))"
            )
            text += f"(local.set $sum{row}{v} (f32x4.add (local.get $sum{row}{v}) (f32x4.mul {b} (local.get $a))))"
    return f"{text} (br_if $summed (i32.eq (local.get $k) (i32.const {index + 1})))"
