"""Links WebAssembly shared libraries into one WASI command, whose memory can then be replaced by a snapshot.

The libraries follow "Dynamic Linking" of WebAssembly/tool-conventions. Linking them ahead of time turns their addresses
into constants and their calls of each other into direct ones, and drops the functions that nothing reaches. No published
tool makes a core module of them: `wasm-tools component link` makes a component, whose memory a host cannot read.

It knows the instructions and sections that clang emits without SIMD, threads and exceptions, and refuses any other.
"""

import re
import struct
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Final

from edgora.compute.runtimes.wasi.instrument import leb, sized
from edgora.wire.tasks.module import BadModule, Reader, Section, sections
from edgora.wire.tasks.runtimes import PAGE
from edgora.wire.tasks.wasi import WASI_FUNCTIONS, WASI_NAMESPACE

_FUNCTION, _TABLE, _MEMORY, _GLOBAL = range(4)  # kinds of import and export
_BR_TABLE, _CALL, _CALL_INDIRECT, _GLOBAL_GET, _GLOBAL_SET, _I32_CONST = 0x0E, 0x10, 0x11, 0x23, 0x24, 0x41
_END: Final = b"\x0b"
_TRAP: Final = b"\x00\x00" + _END
"""The body of a function that no library defines."""
_RETURN, _I32_STORE, _I32_ADD = 0x0F, 0x36, 0x6A
_RELOCATIONS: Final = "__wasm_apply_data_relocs"
_PADDING_BYTES: Final = 384

_INTEGER: Final = rb"[\x80-\xff]*+[\x00-\x7f]"
_UP_TO_INDEX: Final = re.compile(
    rb"((?:[\x0c\x0d\x20-\x22\x3f-\x42]I|[\x00\x01\x05\x0b\x1a\x1b\x45-\xc4]|[\x28-\x3e]II|[\x02-\x04][\x40\x7c-\x7f]"
    rb"|\x43.{4}|\x44.{8}|\xfc(?:[\x00-\x07]|\x0aII|\x0bI))*+)(?:(\x0f)|(.)(I))?".replace(b"I", _INTEGER),
    re.DOTALL,
)
"""Instructions that linking leaves alone, then `return`, or the opcode and first integer of one that it may change.

Decoding three million instructions one by one in Python would take five times as long.
"""


class _Library:
    """A shared library's declarations, and its place in the memory and the table."""

    def __init__(self, wasm: bytes, free_address: int, free_slot: int) -> None:
        self._sections = dict(sections(wasm))
        memory_bytes, alignment, slots = _needs(wasm)
        self.address, self.slot = _aligned(free_address, 2**alignment), free_slot
        self.end_address, self.end_slot = self.address + memory_bytes, free_slot + slots
        self.types = [_function_type(reader) for reader in self._entries(Section.TYPE)]
        self.imported_functions: list[tuple[str, str]] = []
        self.imported_globals: list[tuple[str, str]] = []
        self.function_types: list[bytes] = []
        for reader in self._entries(Section.IMPORT):
            name, kind = (reader.name(), reader.name()), reader.octet()
            if kind == _FUNCTION:
                self.imported_functions.append(name)
                self.function_types.append(self.types[reader.u32()])
            elif kind == _GLOBAL:
                self.imported_globals.append(name)
                reader.take(2)
            else:
                reader.take(kind == _TABLE)
                reader.limits("import")
        self.function_types += [self.types[reader.u32()] for reader in self._entries(Section.FUNCTION)]
        self.globals = [(reader.take(2)[1] == 1, self._constant(reader)) for reader in self._entries(Section.GLOBAL)]
        """Whether each is mutable, and its value."""
        self.exports = {reader.name(): (reader.octet(), reader.u32()) for reader in self._entries(Section.EXPORT)}
        self.start = self._sections[Section.START].u32() if Section.START in self._sections else None
        self.bodies = [reader.take(reader.u32()) for reader in self._entries(Section.CODE)]
        self.elements: dict[int, int] = {}
        for reader in self._entries(Section.ELEMENT):
            first = self._offset(reader)
            self.elements |= {first + index: reader.u32() for index in range(reader.u32())}
        self.data = [(self._offset(reader), reader.take(reader.u32())) for reader in self._entries(Section.DATA)]

    def _entries(self, kind: Section) -> Sequence[Reader]:
        reader = self._sections.get(kind)
        return [] if reader is None else [reader] * reader.u32()

    def _offset(self, reader: Reader) -> int:
        if reader.u32():
            raise BadModule("a library has a passive segment")
        return self._constant(reader)

    def _constant(self, reader: Reader) -> int:
        """Evaluate a constant expression: a sum of numbers and of the library's bases."""
        total = 0
        while (opcode := reader.octet()) != _END[0]:
            if opcode == _GLOBAL_GET:
                total += {"__memory_base": self.address, "__table_base": self.slot}[
                    self.imported_globals[reader.u32()][1]
                ]
            elif opcode == _I32_CONST:
                total += _signed(reader)
            elif opcode != _I32_ADD:
                raise BadModule(f"a library has the opcode {opcode:#x} in a constant")
        return total


@dataclass(frozen=True, slots=True)
class Linked:
    """A command without the content of its memory. Its one global is the stack pointer, which a return restores."""

    sections: dict[Section, bytes]
    memory: bytes
    """What the memory holds before anything has run."""

    def module(self, memory: bytes) -> bytes:
        """Return the binary of the command that starts with this memory."""
        # One segment, zeros and all, so that the engine maps it instead of copying it for each run.
        end = len(memory.rstrip(b"\0"))
        start = len(memory) - len(memory.lstrip(b"\0"))
        content = self.sections | {
            Section.MEMORY: b"\x01\x00" + leb(len(memory) // PAGE),
            Section.DATA: b"\x01\x00" + _constant(start) + _END + sized(memory[start:end]),
        }
        return b"\0asm\1\0\0\0" + b"".join(bytes([kind]) + sized(content[kind]) for kind in Section if kind in content)


def link(libraries: Sequence[bytes], stack_bytes: int, stack_checks: Collection[str] = ()) -> Linked:
    """Link libraries. Raises BadModule.

    The first library exports `_start`, and calls its import `env.__wasm_call_ctors` once before it uses the others. Its
    functions replace those of the same name everywhere; it reaches these by importing them from `replaced`.
    The stack lies at the bottom of the memory, so that an overflow traps.

    A program that guards against deep recursion sees only that stack, and many functions use none of it. So each function
    that calls one of `stack_checks` takes some: then the guard comes before the engine's own limit.
    """
    return _Linker(libraries, stack_bytes, stack_checks).linked()


class _Linker:
    def __init__(self, binaries: Sequence[bytes], stack_bytes: int, stack_checks: Collection[str]) -> None:
        self._libraries: list[_Library] = []
        address, slot = stack_bytes, 1  # slot 0 is the null pointer
        for wasm in binaries:
            self._libraries.append(library := _Library(wasm, address, slot))
            address, slot = library.end_address, library.end_slot
        self._stack_bytes, self._memory_bytes = stack_bytes, _aligned(address + 16, PAGE)
        self._addresses = {"__heap_base": _aligned(address, 16), "__heap_end": self._memory_bytes}
        self._addresses |= {"__stack_low": 0, "__stack_high": stack_bytes}
        self._symbols: dict[str, tuple[_Library, int]] = {}
        self._replaced: dict[str, tuple[_Library, int]] = {}
        for library in reversed(self._libraries):
            for name, (kind, index) in library.exports.items():
                if kind == _GLOBAL:
                    self._addresses[name] = library.address + library.globals[index - len(library.imported_globals)][1]
                elif kind == _FUNCTION:
                    if library is self._libraries[0] and name in self._symbols:
                        self._replaced[name] = self._symbols[name]
                    self._symbols[name] = library, index
        self._replacements = {old: self._symbols[name] for name, old in self._replaced.items()}
        self._types: dict[bytes, int] = {}
        self._imports = {
            name: library.function_types[index]
            for library in self._libraries
            for index, (module, name) in enumerate(library.imported_functions)
            if module == WASI_NAMESPACE and name in WASI_FUNCTIONS
        }
        self._functions: list[tuple[_Library, int]] = []
        """Those that have been reached, in the order of their new indices."""
        self._indices: dict[tuple[_Library, int], int] = {}
        self._table = [
            self._function(library, library.elements[slot])
            for library in self._libraries
            for slot in range(library.slot, library.end_slot)
        ]
        self._translations: dict[_Library, dict[bytes, bytes]] = {library: {} for library in self._libraries}
        checks = (self._replaced.get(name, self._symbols[name]) for name in stack_checks)
        self._calls_of_checks = {bytes([_CALL]) + leb(self._index(*check)) for check in checks}

    def linked(self) -> Linked:
        memory = bytearray(self._memory_bytes)
        for library in self._libraries:
            for address, data in library.data:
                memory[address : address + len(data)] = data
            self._relocate(library, memory)
        start = self._function(*self._symbols["_start"])
        bodies = [self._body(library, index) for library, index in self._functions]  # the list grows meanwhile
        imports = [
            sized(WASI_NAMESPACE.encode()) + sized(name.encode()) + b"\0" + self._type(signature)
            for name, signature in self._imports.items()
        ]
        functions = [self._type(library.function_types[index]) for library, index in self._functions]
        content = {
            Section.TYPE: list(self._types),
            Section.IMPORT: imports,
            Section.FUNCTION: functions,
            Section.TABLE: [b"\x70\x01" + 2 * leb(1 + len(self._table))],
            Section.GLOBAL: [b"\x7f\x01" + _constant(self._stack_bytes) + _END],
            Section.EXPORT: [sized(b"memory") + b"\x02\x00", sized(b"_start") + b"\0" + leb(start)],
            Section.ELEMENT: [b"\0" + _constant(1) + _END + _vector([leb(index) for index in self._table])],
            Section.CODE: [sized(body) for body in bodies],
        }
        return Linked({kind: _vector(entries) for kind, entries in content.items()}, bytes(memory))

    def _type(self, signature: bytes) -> bytes:
        return leb(self._types.setdefault(signature, len(self._types)))

    def _function(self, library: _Library, index: int) -> int:
        """Return the new index of a function that a library defines or imports."""
        if index < len(library.imported_functions):
            module, name = library.imported_functions[index]
            if module == WASI_NAMESPACE and name in self._imports:
                return list(self._imports).index(name)
            if module == "replaced":
                return self._index(*self._replaced[name])
            if module == "env" and name in self._symbols:
                library, index = self._symbols[name]
        return self._index(*self._replacements.get((library, index), (library, index)))

    def _index(self, library: _Library, index: int) -> int:
        if (library, index) not in self._indices:
            self._indices[library, index] = len(self._imports) + len(self._functions)
            self._functions.append((library, index))
        return self._indices[library, index]

    def _global(self, library: _Library, index: int) -> int | None:
        """Return the value of a global; None for the stack pointer."""
        if index >= len(library.imported_globals):
            is_mutable, value = library.globals[index - len(library.imported_globals)]
            if is_mutable:
                raise BadModule("a library has a mutable global, which a snapshot would lose")
            return value
        module, name = library.imported_globals[index]
        if module == "GOT.mem":
            return self._addresses[name]
        if module == "GOT.func":
            if name not in self._symbols:  # a weak symbol
                return 0
            if (function := self._function(*self._symbols[name])) not in self._table:
                self._table.append(function)
            return 1 + self._table.index(function)
        return {"__stack_pointer": None, "__memory_base": library.address, "__table_base": library.slot}[name]

    def _relocate(self, library: _Library, memory: bytearray) -> None:
        """Store the addresses in a library's data. Its function for that is a row of sums, too long to compile quickly."""
        if _RELOCATIONS not in library.exports:
            return
        body = library.bodies[library.exports[_RELOCATIONS][1] - len(library.imported_functions)]
        reader = Reader(body, 1, len(body))
        stack: list[int] = []
        while (opcode := reader.octet()) != _END[0]:
            if opcode == _I32_CONST:
                stack.append(_signed(reader))
            elif opcode == _GLOBAL_GET:
                stack.append(self._global(library, reader.u32()) or 0)
            elif opcode == _I32_ADD:
                stack.append(stack.pop() + stack.pop())
            elif opcode == _I32_STORE:
                _alignment, offset, value = reader.u32(), reader.u32(), stack.pop()
                struct.pack_into("<I", memory, stack.pop() + offset, value)
            else:
                raise BadModule(f"a library has the opcode {opcode:#x} in its relocations")

    def _initialisation(self) -> bytes:
        """Return a body that runs the libraries' constructors, the last library first."""
        libraries = self._libraries[::-1]
        calls = [(library, library.start) for library in libraries if library.start is not None]
        calls += [
            (library, library.exports["_initialize"][1]) for library in libraries if "_initialize" in library.exports
        ]
        return b"\0" + b"".join(bytes([_CALL]) + leb(self._function(*call)) for call in calls) + _END

    def _body(self, library: _Library, index: int) -> bytes:
        if index < len(library.imported_functions):
            return self._initialisation() if library.imported_functions[index][1] == "__wasm_call_ctors" else _TRAP
        body, translations = library.bodies[index - len(library.imported_functions)], self._translations[library]
        reader = Reader(body, 0, len(body))
        for _ in range(2 * reader.u32()):  # a count and a type for each group of locals
            reader.u32()
        at, pieces = reader.offset, [body[: reader.offset]]
        while match := _UP_TO_INDEX.match(body, at):
            unchanged, returns, opcode, integer = match.groups()
            pieces.append(unchanged)
            at = reader.offset = match.end()
            if returns:
                pieces.append(returns)
            elif opcode is None:
                break
            elif opcode[0] == _BR_TABLE:
                for _ in range(_number(integer) + 1):
                    reader.u32()
                pieces.append(opcode + integer + body[at : reader.offset])
            else:
                if opcode[0] == _CALL_INDIRECT:
                    reader.u32()  # the table
                if (translated := translations.get(opcode + integer)) is None:
                    translated = translations[opcode + integer] = self._translate(library, opcode, _number(integer))
                pieces.append(translated)
            at = reader.offset
        if not self._calls_of_checks.isdisjoint(pieces):
            return _padded(pieces, library.function_types[index])
        return b"".join(pieces)

    def _translate(self, library: _Library, opcode: bytes, index: int) -> bytes:
        if opcode[0] == _CALL:
            return opcode + leb(self._function(library, index))
        if opcode[0] == _CALL_INDIRECT:
            return opcode + self._type(library.types[index]) + b"\0"
        if opcode[0] in {_GLOBAL_GET, _GLOBAL_SET} and self._global(library, index) is None:
            return opcode + b"\0"
        if opcode[0] == _GLOBAL_GET:
            return _constant(self._global(library, index) or 0)
        raise BadModule(f"a library has an instruction with the opcode 0x{opcode.hex()} that cannot be linked")


def _padded(pieces: Sequence[bytes], signature: bytes) -> bytes:
    """Return a body that holds _PADDING_BYTES of the stack. The first piece has its locals, and each `return` is one."""
    take, give = (b"\x23\0" + _constant(_PADDING_BYTES) + operation + b"\x24\0" for operation in (b"\x6b", b"\x6a"))
    block = b"\x02" + (signature[-1:] if signature[-1] else b"\x40")  # a branch out of the function now ends here
    code = (give + piece if piece == bytes([_RETURN]) else piece for piece in pieces[1:])
    return b"".join((pieces[0], take, block, *code, give, _END))


def _needs(wasm: bytes) -> tuple[int, int, int]:
    """Return the bytes of memory, the logarithm of their alignment, and the table slots that `dylink.0` asks for."""
    reader = Reader(wasm, 8, len(wasm))
    kind, _, name, subsection, _ = reader.octet(), reader.u32(), reader.name(), reader.octet(), reader.u32()
    if (kind, name, subsection) != (0, "dylink.0", 1):
        raise BadModule("not a shared library: it does not begin with dylink.0")
    return reader.u32(), reader.u32(), reader.u32()


def _function_type(reader: Reader) -> bytes:
    return reader.take(1) + sized(reader.take(reader.u32())) + sized(reader.take(reader.u32()))


def _number(integer: bytes) -> int:
    return Reader(integer, 0, len(integer)).u32()


def _signed(reader: Reader) -> int:
    value = bits = 0
    while True:
        value |= ((byte := reader.octet()) & 0x7F) << bits
        bits += 7
        if byte < 0x80:
            return value - (1 << bits) if byte & 0x40 else value


def _constant(value: int) -> bytes:
    """Encode `i32.const`. Its integer is signed, so one whose highest bit is set needs another byte."""
    digits = leb(value)
    if digits[-1] & 0x40:
        digits = digits[:-1] + bytes([digits[-1] | 0x80, 0])
    return bytes([_I32_CONST]) + digits


def _vector(entries: Sequence[bytes]) -> bytes:
    return leb(len(entries)) + b"".join(entries)


def _aligned(address: int, alignment: int) -> int:
    return -(-address // alignment) * alignment
