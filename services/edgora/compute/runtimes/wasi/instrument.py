"""Rewrites a valid module so that the host controls its memory and its start.

wasmtime's C API does not tell when it refuses a `memory.grow`, and the program often says no more than "exit 1". So
each such instruction becomes a call of an added function, which asks the host. It does so through an added table,
because an import would move every function's index. The start function is exported instead of run, so that it can be
metered and stopped like the rest.

Everything is added at the end of its index space, so no index changes. The encodings are those of the WebAssembly core
specification 3.0, chapter 5.
"""

import re
from collections.abc import Callable, Sequence
from typing import Final

from edgora.wire.tasks.module import RESERVED_PREFIX, Reader, Section, sections

__all__ = ["GROW_TABLE", "START", "code_section", "function_bodies", "instrument", "leb", "rewrite", "sized"]

GROW_TABLE: Final = RESERVED_PREFIX + "grow"
"""An exported table. The host puts its own `memory.grow` into the one element."""
START: Final = RESERVED_PREFIX + "start"

_MEMORY_GROW: Final = 0x40
_MAYBE_GROWS: Final = re.compile(rb"\x40\x80{0,4}\x00")
"""`memory.grow 0`. Few functions contain these bytes, and only those are decoded."""
_COMMON: Final = re.compile(
    rb"(?:[\x0c\x0d\x10\x20-\x24\x41\x42]N|[\x0b\x1a\x1b\x45-\xc4]|[\x28-\x3e][\x00-\x3f]N|[\x02-\x04]\x40){1,4096}".replace(
        b"N", rb"[\x80-\xff]*[\x00-\x7f]"
    )
)
"""A stretch of the most common instructions, which is passed twenty times as fast as it is decoded."""
_FUNCTION, _TABLE = b"\x00", b"\x01"  # kinds of export

# How many LEB128 integers follow an opcode, where that is all that follows it.
_INTEGERS: Final = {
    **dict.fromkeys((0x08, 0x0C, 0x0D, 0x10, 0x12, *range(0x20, 0x27), 0x3F, 0x40, 0x41, 0x42, 0xD0, 0xD2), 1),
    **dict.fromkeys((0x11, 0x13), 2),
}
_INTEGERS_AFTER_FC: Final = {8: 2, 9: 1, 10: 2, 11: 1, 12: 2, 13: 1, 14: 2, 15: 1, 16: 1, 17: 1}


def instrument(wasm: bytes, imported_functions: int) -> bytes:
    """Return the rewritten module, without custom sections. `wasm` must have passed `inspect` and `validate`."""
    content = {kind: reader.take(reader.end - reader.offset) for kind, reader in sections(wasm)}

    def append(kind: Section, *entries: bytes) -> int:
        """Add entries to a section, and return how many it had."""
        old = content.get(kind, b"\0")
        reader = Reader(old, 0, len(old))
        count = reader.u32()
        content[kind] = b"".join((leb(count + len(entries)), memoryview(old)[reader.offset :], *entries))
        return count

    grow_type = append(Section.TYPE, b"\x60\x01\x7f\x01\x7f")  # (i32) -> i32
    grow = imported_functions + append(Section.FUNCTION, leb(grow_type))
    table = append(Section.TABLE, b"\x70\x01\x01\x01")  # exactly one funcref
    append(Section.EXPORT, _export(GROW_TABLE, _TABLE, table))
    if start := content.pop(Section.START, None):
        append(Section.EXPORT, _export(START, _FUNCTION, Reader(start, 0, len(start)).u32()))
    content[Section.CODE] = _redirect_grows(content.get(Section.CODE, b"\0"), call=b"\x10" + leb(grow))
    # No locals; local.get 0; i32.const 0; call_indirect; end
    append(Section.CODE, sized(b"\x00\x20\x00\x41\x00\x11" + leb(grow_type) + leb(table) + b"\x0b"))
    return wasm[:8] + b"".join(bytes([kind]) + sized(content[kind]) for kind in Section if kind in content)


def _redirect_grows(code: bytes, call: bytes) -> bytes:
    def redirect(immediates: Reader) -> bytes:
        immediates.u32()
        return call

    bodies = function_bodies(code)
    return code_section([rewrite(b, _MEMORY_GROW, redirect) if _MAYBE_GROWS.search(b) else b for b in bodies])


def function_bodies(code: bytes) -> list[bytes]:
    """Split the content of a code section."""
    reader = Reader(code, 0, len(code))
    return [reader.take(reader.u32()) for _ in range(reader.u32())]


def code_section(bodies: Sequence[bytes]) -> bytes:
    return leb(len(bodies)) + b"".join(map(sized, bodies))


def rewrite(body: bytes, opcode: int, replacement: Callable[[Reader], bytes]) -> bytes:
    """Return a function's body with each instruction of one opcode replaced: `memory.grow`, or a prefix.

    `replacement` reads what follows the opcode, and returns the instructions to put there.
    """
    reader = Reader(body, 0, len(body))
    for _ in range(reader.u32()):  # groups of locals
        reader.u32()
        _skip_type(reader)
    output, copied = bytearray(), 0
    while reader.offset < reader.end:
        if common := _COMMON.match(body, start := reader.offset):
            reader.offset = common.end()
        elif (found := reader.octet()) == opcode:
            output += body[copied:start] + replacement(reader)
            copied = reader.offset
        else:
            _skip_immediates(reader, found)
    return bytes(output) + body[copied:]


def _skip_immediates(reader: Reader, opcode: int) -> None:
    if opcode in _INTEGERS:
        _skip_integers(reader, _INTEGERS[opcode])
    elif 0x28 <= opcode <= 0x3E:  # loads and stores
        _skip_address(reader)
    elif 0x02 <= opcode <= 0x04:  # block, loop, if
        _skip_type(reader)
    elif opcode in {0x43, 0x44}:  # f32.const, f64.const
        reader.take(4 if opcode == 0x43 else 8)
    elif opcode == 0x0E:  # br_table
        _skip_integers(reader, reader.u32() + 1)
    elif opcode == 0x1C:  # select with types
        for _ in range(reader.u32()):
            _skip_type(reader)
    elif opcode == 0x1F:  # try_table; its clauses catch and catch_ref name a tag before the label
        _skip_type(reader)
        for _ in range(reader.u32()):
            _skip_integers(reader, 2 if reader.octet() < 2 else 1)
    elif opcode == 0xFC:
        _skip_integers(reader, _INTEGERS_AFTER_FC.get(reader.u32(), 0))
    elif opcode == 0xFD:
        _skip_vector_immediates(reader, reader.u32())


def _skip_vector_immediates(reader: Reader, opcode: int) -> None:
    if opcode <= 11 or 84 <= opcode <= 93:
        _skip_address(reader)
    if opcode in {12, 13}:  # v128.const, i8x16.shuffle
        reader.take(16)
    elif 21 <= opcode <= 34 or 84 <= opcode <= 91:  # a lane
        reader.take(1)


def _skip_address(reader: Reader) -> None:
    names_memory = reader.u32() & 0x40
    _skip_integers(reader, 2 if names_memory else 1)


def _skip_type(reader: Reader) -> None:
    is_reference = reader.octets[reader.offset] in {0x63, 0x64}  # (ref null T) and (ref T)
    _skip_integers(reader, 2 if is_reference else 1)


def _skip_integers(reader: Reader, count: int) -> None:
    while count:
        count -= reader.octet() < 0x80


def _export(name: str, kind: bytes, index: int) -> bytes:
    return sized(name.encode()) + kind + leb(index)


def sized(content: bytes) -> bytes:
    return leb(len(content)) + content


def leb(value: int) -> bytes:
    output = bytearray()
    while value >= 0x80:
        output.append(value & 0x7F | 0x80)
        value >>= 7
    output.append(value)
    return bytes(output)
