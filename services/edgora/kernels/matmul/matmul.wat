;; Product of two dense matrices of f64.
;;
;; Arguments: m, k, n (u32 each, 1 to 2048). Data: A (m x k), then B (k x n), row by row, IEEE 754 doubles, little
;; endian. Result: m, n (u32 each), then A B, row by row. Each element is summed in the order of k, without fused
;; multiply-add, so the result is the same to the bit on every server.
;;
;; The result is computed in tiles of four rows and four columns, whose sums stay in eight vector registers. A tile at
;; the edge is computed whole, from whatever follows in memory, and only its part inside the result is stored.
;; Four rows of A meet a band of 32 columns of B at a time, which stays in the processor's cache.
(module
  (memory (export "memory") 1)
  ;; 0 one row of a tile (32 octets)
  (global $brk (mut i32) (i32.const 32))
  ;; Of the result, in octets: where a tile's next row goes, how much of it, the length of a whole row, and the end.
  (global $to (mut i32) (i32.const 0))
  (global $width (mut i32) (i32.const 0))
  (global $row (mut i32) (i32.const 0))
  (global $end (mut i32) (i32.const 0))
  ;; include alloc.wat

  (func $size (param $n i32)
    (if (i32.gt_u (i32.sub (local.get $n) (i32.const 1)) (i32.const 2047)) (then (unreachable))))

  ;; Copy four columns of B to the panel, so that a tile reads them from consecutive addresses.
  (func $gather (param $b i32) (param $b_row i32) (param $panel i32) (param $panel_end i32)
    (loop $rows
      (v128.store (local.get $panel) (v128.load (local.get $b)))
      (v128.store offset=16 (local.get $panel) (v128.load offset=16 (local.get $b)))
      (local.set $b (i32.add (local.get $b) (local.get $b_row)))
      (local.set $panel (i32.add (local.get $panel) (i32.const 32)))
      (br_if $rows (i32.lt_u (local.get $panel) (local.get $panel_end)))))

  ;; Store the next row of a tile, as far as it is inside the result. Processors give different NaNs, and the engine
  ;; leaves it to this kernel to make them canonical.
  (func $put (param $left v128) (param $right v128)
    (if (i32.ge_u (global.get $to) (global.get $end)) (then (return)))
    (v128.store (i32.const 0)
      (v128.bitselect (local.get $left) (v128.const f64x2 nan nan) (f64x2.eq (local.get $left) (local.get $left))))
    (v128.store (i32.const 16)
      (v128.bitselect (local.get $right) (v128.const f64x2 nan nan) (f64x2.eq (local.get $right) (local.get $right))))
    (memory.copy (global.get $to) (i32.const 0) (global.get $width))
    (global.set $to (i32.add (global.get $to) (global.get $row))))

  ;; Multiply the four rows of A that begin at $a by the panel.
  (func $tile (param $a i32) (param $a_row i32) (param $panel i32) (param $panel_end i32)
    (local $two_rows i32) (local $three_rows i32) (local $x v128) (local $left v128) (local $right v128)
    (local $left0 v128) (local $left1 v128) (local $left2 v128) (local $left3 v128)
    (local $right0 v128) (local $right1 v128) (local $right2 v128) (local $right3 v128)
    (local.set $two_rows (i32.mul (local.get $a_row) (i32.const 2)))
    (local.set $three_rows (i32.mul (local.get $a_row) (i32.const 3)))
    ;; The engine checks the fuel at the head of a loop, and moves the sums to memory for that. So a turn has four terms.
    (block $done
      (loop $terms
        ;; include matmul/term.wat
        (br_if $done (i32.ge_u (local.get $panel) (local.get $panel_end)))
        ;; include matmul/term.wat
        (br_if $done (i32.ge_u (local.get $panel) (local.get $panel_end)))
        ;; include matmul/term.wat
        (br_if $done (i32.ge_u (local.get $panel) (local.get $panel_end)))
        ;; include matmul/term.wat
        (br_if $terms (i32.lt_u (local.get $panel) (local.get $panel_end)))))
    (call $put (local.get $left0) (local.get $right0))
    (call $put (local.get $left1) (local.get $right1))
    (call $put (local.get $left2) (local.get $right2))
    (call $put (local.get $left3) (local.get $right3)))

  (func (export "run") (param $in i32) (param $len i32) (result i64)
    (local $m i32) (local $k i32) (local $n i32) (local $a i32) (local $a_row i32) (local $b i32)
    (local $out i32) (local $octets i32) (local $panels i32) (local $panel i32) (local $panel_octets i32)
    (local $band i32) (local $band_end i32) (local $column i32) (local $rest i32) (local $to i32)
    (if (i32.lt_u (local.get $len) (i32.const 12)) (then (unreachable)))
    (local.set $m (i32.load (local.get $in)))
    (local.set $k (i32.load offset=4 (local.get $in)))
    (local.set $n (i32.load offset=8 (local.get $in)))
    (call $size (local.get $m))
    (call $size (local.get $k))
    (call $size (local.get $n))
    ;; at most 2 * 2^22 doubles, 2^26 octets: no wrap
    (if (i32.ne
          (local.get $len)
          (i32.add
            (i32.const 12)
            (i32.shl
              (i32.mul (local.get $k) (i32.add (local.get $m) (local.get $n)))
              (i32.const 3))))
      (then (unreachable)))
    (local.set $a_row (i32.shl (local.get $k) (i32.const 3)))
    (global.set $row (i32.shl (local.get $n) (i32.const 3)))
    (local.set $b (i32.add (i32.add (local.get $in) (i32.const 12)) (i32.mul (local.get $m) (local.get $a_row))))
    (local.set $octets (i32.add (i32.mul (local.get $m) (global.get $row)) (i32.const 8)))
    (local.set $out (call $room (local.get $octets)))
    (global.set $end (i32.add (local.get $out) (local.get $octets)))
    (i32.store (local.get $out) (local.get $m))
    (i32.store offset=4 (local.get $out) (local.get $n))
    ;; The panels come last and each is as long as four rows of A, so a tile at the edge reads nothing beyond them.
    (local.set $panel_octets (i32.shl (local.get $k) (i32.const 5)))
    (local.set $panels (call $room (i32.shl (local.get $panel_octets) (i32.const 3))))
    (loop $bands
      (local.set $band_end (i32.add (local.get $band) (i32.const 256)))
      (if (i32.gt_u (local.get $band_end) (global.get $row)) (then (local.set $band_end (global.get $row))))
      (local.set $column (local.get $band))
      (local.set $panel (local.get $panels))
      (loop $gathering
        (call $gather
          (i32.add (local.get $b) (local.get $column)) (global.get $row)
          (local.get $panel) (local.tee $panel (i32.add (local.get $panel) (local.get $panel_octets))))
        (br_if $gathering
          (i32.lt_u (local.tee $column (i32.add (local.get $column) (i32.const 32))) (local.get $band_end))))
      (local.set $a (i32.add (local.get $in) (i32.const 12)))
      (local.set $to (i32.add (local.get $out) (i32.const 8)))
      (loop $rows
        (local.set $column (local.get $band))
        (local.set $panel (local.get $panels))
        (loop $tiles
          (local.set $rest (i32.sub (global.get $row) (local.get $column)))
          (global.set $width (select (local.get $rest) (i32.const 32) (i32.lt_u (local.get $rest) (i32.const 32))))
          (global.set $to (i32.add (local.get $to) (local.get $column)))
          (call $tile
            (local.get $a) (local.get $a_row)
            (local.get $panel) (local.tee $panel (i32.add (local.get $panel) (local.get $panel_octets))))
          (br_if $tiles
            (i32.lt_u (local.tee $column (i32.add (local.get $column) (i32.const 32))) (local.get $band_end))))
        (local.set $to (i32.add (local.get $to) (i32.shl (global.get $row) (i32.const 2))))
        (br_if $rows (i32.lt_u (local.tee $a (i32.add (local.get $a) (local.get $panel_octets))) (local.get $b))))
      (br_if $bands (i32.lt_u (local.tee $band (local.get $band_end)) (global.get $row))))
    (call $result (local.get $out) (local.get $octets))))
