        ;; Included by $tile of matmul. Add the next term to each of the sums.
        (local.set $left (v128.load (local.get $panel)))
        (local.set $right (v128.load offset=16 (local.get $panel)))
        (local.set $left0 (f64x2.add (local.get $left0) (f64x2.mul
          (local.tee $x (v128.load64_splat (local.get $a))) (local.get $left))))
        (local.set $right0 (f64x2.add (local.get $right0) (f64x2.mul (local.get $x) (local.get $right))))
        (local.set $left1 (f64x2.add (local.get $left1) (f64x2.mul
          (local.tee $x (v128.load64_splat (i32.add (local.get $a) (local.get $a_row)))) (local.get $left))))
        (local.set $right1 (f64x2.add (local.get $right1) (f64x2.mul (local.get $x) (local.get $right))))
        (local.set $left2 (f64x2.add (local.get $left2) (f64x2.mul
          (local.tee $x (v128.load64_splat (i32.add (local.get $a) (local.get $two_rows)))) (local.get $left))))
        (local.set $right2 (f64x2.add (local.get $right2) (f64x2.mul (local.get $x) (local.get $right))))
        (local.set $left3 (f64x2.add (local.get $left3) (f64x2.mul
          (local.tee $x (v128.load64_splat (i32.add (local.get $a) (local.get $three_rows)))) (local.get $left))))
        (local.set $right3 (f64x2.add (local.get $right3) (f64x2.mul (local.get $x) (local.get $right))))
        (local.set $a (i32.add (local.get $a) (i32.const 8)))
        (local.set $panel (i32.add (local.get $panel) (i32.const 32)))
