"""The parts from which a valid module is rewritten: its sections, function bodies and instructions.

The encodings are those of the WebAssembly core specification 3.0, chapter 5.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from typing import Final

from edgora.wire.tasks.module import Reader, Section, sections

_COMMON: Final = re.compile(
    rb"(?:[\x0c\x0d\x20-\x24\x41\x42]N|[\x0b\x1a\x1b\x45-\xc4]|[\x28-\x3e][\x00-\x3f]N|[\x02-\x04]\x40){1,4096}".replace(
        b"N", rb"[\x80-\xff]*[\x00-\x7f]"
    )
)
"""A stretch of the most common instructions, which is passed twenty times as fast as it is decoded."""

# How many LEB128 integers follow an opcode, where that is all that follows it.
_INTEGERS: Final = {
    **dict.fromkeys((0x08, 0x0C, 0x0D, 0x10, 0x12, *range(0x20, 0x27), 0x3F, 0x40, 0x41, 0x42, 0xD0, 0xD2), 1),
    **dict.fromkeys((0x11, 0x13), 2),
}
_INTEGERS_AFTER_FC: Final = {8: 2, 9: 1, 10: 2, 11: 1, 12: 2, 13: 1, 14: 2, 15: 1, 16: 1, 17: 1}


class Sections:
    """A module as the content of each section, without the custom ones."""

    def __init__(self, wasm: bytes) -> None:
        self._header = wasm[:8]
        self.content = {kind: reader.take(reader.end - reader.offset) for kind, reader in sections(wasm)}

    def reader(self, kind: Section) -> Reader:
        """A section that is missing reads as one without entries."""
        content = self.content.get(kind, b"\0")
        return Reader(content, 0, len(content))

    def append(self, kind: Section, entry: bytes) -> int:
        """Add an entry to a section, and return how many it had."""
        reader = self.reader(kind)
        count = reader.u32()
        self.content[kind] = b"".join((leb(count + 1), memoryview(reader.octets)[reader.offset :], entry))
        return count

    def export(self, name: str, kind: bytes, index: int) -> None:
        self.append(Section.EXPORT, sized(name.encode()) + kind + leb(index))

    def binary(self) -> bytes:
        parts = (bytes([kind]) + sized(self.content[kind]) for kind in Section if kind in self.content)
        return self._header + b"".join(parts)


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
    read_locals(reader)
    output, copied = bytearray(), 0
    for start in instructions(reader, bytes([opcode])):
        output += body[copied:start] + replacement(reader)
        copied = reader.offset
    return bytes(output) + body[copied:]


def read_locals(reader: Reader) -> list[tuple[int, int]]:
    """Read the head of a function's body. Return for each group of locals their number and their type's first byte."""
    groups = []
    for _ in range(reader.u32()):
        groups.append((reader.u32(), reader.octets[reader.offset]))
        _skip_type(reader)
    return groups


def instructions(reader: Reader, opcodes: bytes) -> Iterator[int]:
    """Yield the offset of each instruction with one of these opcodes: calls, `memory.grow`, or a prefix.

    The caller reads what follows the opcode.
    """
    while reader.offset < reader.end:
        if common := _COMMON.match(reader.octets, start := reader.offset):
            reader.offset = common.end()
        elif (found := reader.octet()) in opcodes:
            yield start
        else:
            _skip_immediates(reader, found)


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
        skip_vector_immediates(reader, reader.u32())


def skip_vector_immediates(reader: Reader, opcode: int) -> None:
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


def sized(content: bytes) -> bytes:
    return leb(len(content)) + content


def leb(value: int) -> bytes:
    output = bytearray()
    while value >= 0x80:
        output.append(value & 0x7F | 0x80)
        value >>= 7
    output.append(value)
    return bytes(output)
