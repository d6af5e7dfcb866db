;; Computes for as long as it is told, and copies a file. Every byte of its output can be checked without running it.
;;
;; stdin:  the number of rounds, uint64 little-endian
;; stdout: 6364136223846793005 ^ rounds mod 2^64, uint64 little-endian; then the content of the file `data`
(module
  (import "wasi_snapshot_preview1" "path_open" (func $open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  ;; 0: an iovec; 8: a count; 12: a descriptor; 16: the name; from 65536: a buffer of 1 MiB
  (memory (export "memory") 17)
  (data (i32.const 16) "data")

  (func $fill (param $from i32) (result i32)
    (i32.store (i32.const 0) (i32.const 65536))
    (i32.store (i32.const 4) (i32.const 1048576))
    (if (call $read (local.get $from) (i32.const 0) (i32.const 1) (i32.const 8)) (then unreachable))
    (i32.load (i32.const 8)))

  (func $print (param $count i32)
    (i32.store (i32.const 0) (i32.const 65536))
    (i32.store (i32.const 4) (local.get $count))
    (if (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)) (then unreachable)))

  (func (export "_start") (local $rounds i64) (local $power i64) (local $count i32)
    (drop (call $fill (i32.const 0)))
    (local.set $rounds (i64.load (i32.const 65536)))
    (local.set $power (i64.const 1))
    (block $done
      (loop $round
        (br_if $done (i64.eqz (local.get $rounds)))
        (local.set $power (i64.mul (local.get $power) (i64.const 6364136223846793005)))
        (local.set $rounds (i64.sub (local.get $rounds) (i64.const 1)))
        (br $round)))
    (i64.store (i32.const 65536) (local.get $power))
    (call $print (i32.const 8))

    ;; in the first preopened folder, with the right to read
    (if (call $open (i32.const 3) (i32.const 0) (i32.const 16) (i32.const 4) (i32.const 0) (i64.const 2) (i64.const 0)
                    (i32.const 0) (i32.const 12))
      (then unreachable))
    (loop $block
      (if (local.tee $count (call $fill (i32.load (i32.const 12))))
        (then (call $print (local.get $count)) (br $block))))))
