"""Serves small reads and writes in WebAssembly, because a host call takes a hundred times as long.

C's stdio reads and writes 1 KiB at a time. So a program's `fd_read` and `fd_write` go to a module of ours, which has a
buffer for each of the first descriptors. It copies from or to the buffer if the host has opened it and the whole
request fits, and calls the host otherwise. The program cannot address the buffers' memory.

That module imports the program's memory, and the program imports its functions. A second module, which calls through a
table, breaks the cycle.
"""

import struct
from typing import Final

BUFFERED_FDS: Final = 16
BUFFER_BYTES: Final = 131_072

# The memory begins with four addresses for each descriptor: next and end for reading, then for writing.
_CURSORS: Final = struct.Struct("<4I")
_FIRST_BUFFER: Final = 65_536
_TYPE: Final = "(type $io (func (param i32 i32 i32 i32) (result i32)))"
_ARGUMENTS: Final = "(local.get 0) (local.get 1) (local.get 2) (local.get 3)"

FORWARDER: Final = f"""(module {_TYPE}
  (table (export "table") 2 funcref)
  (func (export "fd_read") (type $io) (call_indirect (type $io) {_ARGUMENTS} (i32.const 0)))
  (func (export "fd_write") (type $io) (call_indirect (type $io) {_ARGUMENTS} (i32.const 1))))"""


def _transfer(name: str, cursor: int, copy: str) -> str:
    return f"""(func ${name} (param $fd i32) (param $vectors i32) (param $count i32) (param $result i32) (result i32)
    (local $slot i32) (local $next i32) (local $at i32) (local $end i32) (local $length i32) (local $total i64)
    (block $host
      (br_if $host (i32.ge_u (local.get $fd) (i32.const {BUFFERED_FDS})))
      (br_if $host (i32.ge_u (i32.sub (local.get $count) (i32.const 1)) (i32.const 16)))
      (br_if $host (call $outside (local.get $vectors) (i32.shl (local.get $count) (i32.const 3))))
      (br_if $host (call $outside (local.get $result) (i32.const 4)))
      (local.set $slot (i32.shl (local.get $fd) (i32.const 4)))
      (local.set $next (i32.load $own offset={cursor} (local.get $slot)))
      (local.set $end (i32.add (local.tee $at (local.get $vectors)) (i32.shl (local.get $count) (i32.const 3))))
      (loop $sum
        (local.set $length (i32.load $program offset=4 (local.get $at)))
        (br_if $host (call $outside (i32.load $program (local.get $at)) (local.get $length)))
        (local.set $total (i64.add (local.get $total) (i64.extend_i32_u (local.get $length))))
        (br_if $sum (i32.ne (local.tee $at (i32.add (local.get $at) (i32.const 8))) (local.get $end))))
      (br_if $host (i64.ge_u (i64.add (i64.extend_i32_u (local.get $next)) (local.get $total))
                             (i64.load32_u $own offset={cursor + 4} (local.get $slot))))
      (i32.store $own offset={cursor} (local.get $slot) (i32.add (local.get $next) (i32.wrap_i64 (local.get $total))))
      (local.set $at (local.get $vectors))
      (loop $copy
        (local.set $length (i32.load $program offset=4 (local.get $at)))
        (memory.copy {copy} (local.get $length))
        (local.set $next (i32.add (local.get $next) (local.get $length)))
        (br_if $copy (i32.ne (local.tee $at (i32.add (local.get $at) (i32.const 8))) (local.get $end))))
      (i32.store $program (local.get $result) (i32.wrap_i64 (local.get $total)))
      (return (i32.const 0)))
    (call $host_{name} {_ARGUMENTS}))"""


COPIER: Final = f"""(module {_TYPE}
  (import "" "table" (table 2 funcref))
  (import "" "memory" (memory $program 0))
  (import "" "fd_read" (func $host_read (type $io)))
  (import "" "fd_write" (func $host_write (type $io)))
  (memory $own (export "memory") {(_FIRST_BUFFER + BUFFERED_FDS * BUFFER_BYTES) // 65_536})
  (elem (i32.const 0) $read $write)
  (func $outside (param $at i32) (param $length i32) (result i32)
    (i64.gt_u (i64.add (i64.extend_i32_u (local.get $at)) (i64.extend_i32_u (local.get $length)))
              (i64.shl (i64.extend_i32_u (memory.size $program)) (i64.const 16))))
  {_transfer("read", 0, "$program $own (i32.load $program (local.get $at)) (local.get $next)")}
  {_transfer("write", 8, "$own $program (local.get $next) (i32.load $program (local.get $at))")})"""

MODULES: Final = (FORWARDER, COPIER)


class Buffers:
    """The host's side of the buffers. Each is closed, open for reading, or open for writing."""

    def __init__(self, memory: memoryview) -> None:
        self._memory = memory
        self.open: set[int] = set()
        """The descriptors whose buffer is open."""

    def space(self, fd: int) -> memoryview:
        start = _start(fd)
        return self._memory[start : start + BUFFER_BYTES]

    def open_for_reading(self, fd: int, count: int) -> None:
        """Let the program read the `count` bytes that were put into `space`."""
        _CURSORS.pack_into(self._memory, fd * _CURSORS.size, _start(fd), _start(fd) + count, 0, 0)
        self.open.add(fd)

    def open_for_writing(self, fd: int) -> None:
        _CURSORS.pack_into(self._memory, fd * _CURSORS.size, 0, 0, _start(fd), _start(fd) + BUFFER_BYTES)
        self.open.add(fd)

    def close(self, fd: int) -> tuple[int, memoryview]:
        """Close an open buffer. Return how many bytes the program read from it, and the bytes that it wrote."""
        read_next, _, write_next, _ = _CURSORS.unpack_from(self._memory, fd * _CURSORS.size)
        _CURSORS.pack_into(self._memory, fd * _CURSORS.size, 0, 0, 0, 0)
        self.open.remove(fd)
        return max(read_next - _start(fd), 0), self._memory[_start(fd) : write_next]


def _start(fd: int) -> int:
    return _FIRST_BUFFER + fd * BUFFER_BYTES
