"""Check whether a WASM module may run, based on its types, imports, exports and limits. The engine checks the rest.

Two forms are accepted:
  bare   May import only `env.abort`. Exports memory, `alloc(len: i32) -> i32` and `run(ptr: i32, len: i32) -> i64`.
         The host gets a buffer from `alloc`, writes the input to it and calls `run`, which returns the output as
         (pointer << 32 | length). `alloc` returns 0 if it is out of memory.
  wasi   A WASI preview 1 command. Exports memory and `_start() -> ()`. May import only `env.abort` and functions of
         wasi_snapshot_preview1. It has no access to the network or to the server's files.

The sections are those of the WebAssembly core specification 3.0, 5.5.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum, IntEnum
from typing import Final

from edgora.foundation.wording import format_bytes
from edgora.wire.encoding.hashing import keccak_large
from edgora.wire.errors import Refused
from edgora.wire.tasks.runtimes import CLASSIC, PAGE, RUNTIMES
from edgora.wire.tasks.wasi import WASI_FUNCTIONS, WASI_NAMESPACE
from edgora.wire.units import ModuleDigest

MAX_MODULE, MAX_PAGES = RUNTIMES[CLASSIC].module_bytes, RUNTIMES[CLASSIC].memory_pages

ABORT_IMPORT: Final = ("env", "abort")
"""The function that AssemblyScript modules import in order to abort."""
MAX_TABLES: Final = 8
MAX_TABLE_ELEMENTS: Final = 100_000
"""The most elements in one table. Each element takes 8 bytes."""

_MAGIC: Final = b"\x00asm\x01\x00\x00\x00"
_CUSTOM: Final = 0
RESERVED_PREFIX: Final = "edgora:"
"""The `wasi` runtime adds exports with such names to a module."""


class Section(IntEnum):
    """The ids of the sections, in the order in which a module has them."""

    TYPE = 1
    IMPORT = 2
    FUNCTION = 3
    TABLE = 4
    MEMORY = 5
    TAG = 13
    GLOBAL = 6
    EXPORT = 7
    START = 8
    ELEMENT = 9
    DATA_COUNT = 12
    CODE = 10
    DATA = 11


_SECTION_ORDER: Final = {kind.value: position for position, kind in enumerate(Section)}

_EXTERNAL_KINDS: Final = ("func", "table", "memory", "global", "tag")
"""What an import or export is, by the byte that encodes it."""
_FUNCTION_TYPE: Final = 0x60
"""The byte with which a function type begins."""
_VALUE_TYPES: Final = {0x7F: "i32", 0x7E: "i64", 0x7D: "f32", 0x7C: "f64", 0x7B: "v128", 0x70: "funcref"}
_EXCEPTION_REFERENCE: Final = 0x69

_MAX_ENTRIES: Final = 200_000
"""The most entries in all parsed sections together. The limit keeps parsing fast."""

_Signature = tuple[tuple[str, ...], tuple[str, ...]]
"""A function's parameter types and result types."""
_BARE_EXPORTS: Final[dict[str, _Signature]] = {"alloc": (("i32",), ("i32",)), "run": (("i32", "i32"), ("i64",))}


class BadModule(Refused):
    """The module is not allowed on any server. The message says why."""

    code = "bad_module"


class Form(Enum):
    """How a module takes its input and gives its output."""

    BARE = "bare"
    WASI = "wasi"


@dataclass(frozen=True, slots=True)
class ModuleInfo:
    """The properties of a module, as read from its binary."""

    digest: ModuleDigest
    form: Form
    octets: int
    memory_pages: int
    """The initial size of the module's memory, in pages."""
    has_start: bool
    """Whether instantiation runs code of the module."""
    imports: tuple[str, ...]
    exports: tuple[str, ...]


def module_digest(wasm: bytes) -> ModuleDigest:
    """Return the keccak-256 of the binary, which identifies the module everywhere."""
    return ModuleDigest(keccak_large(wasm))


class Reader:
    """A cursor over a range of the binary. Reading past the end raises BadModule."""

    __slots__ = ("end", "octets", "offset")

    def __init__(self, octets: bytes, offset: int, end: int) -> None:
        self.octets = octets
        self.offset = offset
        self.end = end

    def octet(self) -> int:
        if self.offset >= self.end:
            raise BadModule("the module ends in the middle of a section")
        self.offset += 1
        return self.octets[self.offset - 1]

    def u32(self) -> int:
        """Read an unsigned LEB128 integer of at most 5 bytes."""
        value = 0
        for shift in range(0, 35, 7):
            octet = self.octet()
            value |= (octet & 0x7F) << shift
            if octet < 0x80:
                if value >= 1 << 32:
                    break
                return value
        raise BadModule("the module has an integer of more than 32 bits")

    def take(self, count: int) -> bytes:
        if count > self.end - self.offset:
            raise BadModule("the module ends in the middle of a section")
        self.offset += count
        return self.octets[self.offset - count : self.offset]

    def name(self) -> str:
        try:
            return self.take(self.u32()).decode()
        except UnicodeDecodeError:
            raise BadModule("a name in the module is not UTF-8") from None

    def value_type(self) -> str:
        octet = self.octet()
        if octet == _EXCEPTION_REFERENCE:  # the classic engine refuses it
            return "exnref"
        if octet not in _VALUE_TYPES:
            raise BadModule(f"value type 0x{octet:02x} is not supported; numbers, v128 and funcref are")
        return _VALUE_TYPES[octet]

    def limits(self, thing: str) -> int:
        """Read the limits of a memory or table and return its minimum size. Refuse shared and 64-bit ones."""
        flags = self.octet()  # bit 0: a maximum follows; bit 1: shared; bit 2: 64-bit
        if flags > 1:
            raise BadModule(f"a shared or 64-bit {thing} is not supported")
        minimum = self.u32()
        if flags == 1:
            self.u32()  # skip the maximum
        return minimum


def sections(wasm: bytes) -> Iterator[tuple[Section, Reader]]:
    """Yield the id of each section but the custom ones, and a reader of its content."""
    if wasm[: len(_MAGIC)] != _MAGIC:
        raise BadModule("not a WebAssembly 1.0 binary: text and components are not supported")
    reader = Reader(wasm, len(_MAGIC), len(wasm))
    last_position = -1
    while reader.offset < reader.end:
        kind, size = reader.octet(), reader.u32()
        start = reader.offset
        reader.take(size)
        if kind == _CUSTOM:
            continue
        position = _SECTION_ORDER.get(kind)
        if position is None:
            raise BadModule(f"section {kind} belongs to no proposal that is taken")
        if position <= last_position:
            raise BadModule("the module's sections are out of order or duplicated")
        last_position = position
        yield Section(kind), Reader(wasm, start, start + size)


class _Declarations:
    """The parsed declarations of a module: types, imports, functions, tables, memories and exports."""

    def __init__(self, wasm: bytes) -> None:
        self.types: list[_Signature] = []
        self.functions: list[int] = []
        """Type index of each function, imported ones first."""
        self.imports: list[str] = []
        self.exports: dict[str, tuple[str, int]] = {}
        """The kind and index of each export, by name."""
        self.memories: list[int] = []
        """The initial pages of each memory."""
        self.tables: list[int] = []
        """The initial elements of each table."""
        self.has_start = self.has_tags = False
        self._entries = 0
        for kind, reader in sections(wasm):
            if kind is Section.START:
                self.has_start = True
            elif kind is Section.TAG:
                self.has_tags = True
            elif kind in {
                Section.TYPE,
                Section.IMPORT,
                Section.FUNCTION,
                Section.TABLE,
                Section.MEMORY,
                Section.EXPORT,
            }:
                for _ in range(self._read_count(reader)):
                    self._read_entry(kind, reader)
                if reader.offset != reader.end:
                    raise BadModule("a section of the module is longer than its entries")

    def _read_count(self, reader: Reader) -> int:
        count = reader.u32()
        self._entries += count
        if self._entries > _MAX_ENTRIES:
            raise BadModule(f"the module has over {_MAX_ENTRIES} types, imports, functions, tables and exports")
        return count

    def _read_entry(self, kind: Section, reader: Reader) -> None:
        if kind is Section.TYPE:
            if reader.octet() != _FUNCTION_TYPE:
                raise BadModule("only function types are supported")
            parameters = tuple(reader.value_type() for _ in range(self._read_count(reader)))
            results = tuple(reader.value_type() for _ in range(self._read_count(reader)))
            self.types.append((parameters, results))
        elif kind is Section.IMPORT:
            module, name, external_kind = reader.name(), reader.name(), reader.octet()
            allowed = (module == WASI_NAMESPACE and name in WASI_FUNCTIONS) or (module, name) == ABORT_IMPORT
            is_function = external_kind == 0
            if not (is_function and allowed):
                raise BadModule(
                    f"import {module}.{name} is not offered; functions of WASI preview 1 and env.abort are",
                    fix="build it for WASI preview 1 (wasm32-wasi, wasip1), or without host functions",
                )
            self.imports.append(f"{module}.{name}")
            self.functions.append(reader.u32())
        elif kind is Section.FUNCTION:
            self.functions.append(reader.u32())
        elif kind is Section.TABLE:
            if reader.value_type() != "funcref":
                raise BadModule("only tables of functions are supported")
            self.tables.append(reader.limits("table"))
        elif kind is Section.MEMORY:
            self.memories.append(reader.limits("memory"))
        else:  # an export
            name, external_kind, index = reader.name(), reader.octet(), reader.u32()
            if external_kind >= len(_EXTERNAL_KINDS) or name in self.exports:
                raise BadModule("an export of the module is duplicated or of an unknown kind")
            self.exports[name] = (_EXTERNAL_KINDS[external_kind], index)

    def signature(self, name: str) -> _Signature | None:
        """Type of an exported function; None if there is no such export."""
        kind, index = self.exports.get(name, ("", 0))
        if kind != "func" or index >= len(self.functions) or self.functions[index] >= len(self.types):
            return None
        return self.types[self.functions[index]]


def strip_custom_sections(wasm: bytes) -> bytes:
    """Return the module without its custom sections, which hold debug data that no run needs. Raises BadModule."""
    output = bytearray(_MAGIC)
    reader = Reader(wasm, len(_MAGIC), len(wasm))
    while reader.offset < reader.end:
        start = reader.offset
        kind = reader.octet()
        reader.take(reader.u32())
        if kind != _CUSTOM:
            output += wasm[start : reader.offset]
    return bytes(output)


def inspect(wasm: bytes, runtime: str = CLASSIC) -> ModuleInfo:
    """Parse the module's declarations, and check them against the rules of a runtime. Raises BadModule."""
    limits = RUNTIMES[runtime]
    if len(wasm) > limits.module_bytes:
        raise BadModule(
            f"the module has {len(wasm):,} bytes; at most {limits.module_bytes:,} are allowed",
            fix="build it without debug data, optimise it for size, or send its data as a file",
        )
    declarations = _Declarations(wasm)
    if runtime == CLASSIC and declarations.has_tags:
        raise BadModule("the module uses exceptions, which only the runtime `wasi` offers")
    if runtime != CLASSIC and any(name.startswith(RESERVED_PREFIX) for name in declarations.exports):
        raise BadModule(f"the name of an export begins with {RESERVED_PREFIX!r}, which is reserved")
    if len(declarations.memories) != 1 or declarations.exports.get("memory") != ("memory", 0):
        raise BadModule('the module must have one memory and export it as "memory"')
    if declarations.memories[0] > limits.memory_pages:
        raise BadModule(
            f"the module starts with {format_bytes(PAGE * declarations.memories[0])} of memory; "
            f"at most {format_bytes(PAGE * limits.memory_pages)} are allowed",
            fix="give the linker a smaller stack or smaller static arrays",
        )
    if len(declarations.tables) > MAX_TABLES or any(size > MAX_TABLE_ELEMENTS for size in declarations.tables):
        raise BadModule(f"at most {MAX_TABLES} tables of {MAX_TABLE_ELEMENTS} elements are allowed")
    return ModuleInfo(
        digest=module_digest(wasm),
        form=_detect_form(declarations),
        octets=len(wasm),
        memory_pages=declarations.memories[0],
        has_start=declarations.has_start,
        imports=tuple(declarations.imports),
        exports=tuple(declarations.exports),
    )


def _detect_form(declarations: _Declarations) -> Form:
    if "_start" in declarations.exports:
        if declarations.signature("_start") != ((), ()):
            raise BadModule("_start must be a function without parameters and results")
        return Form.WASI
    forbidden = [name for name in declarations.imports if name != ".".join(ABORT_IMPORT)]
    if forbidden:
        raise BadModule(
            f"a module without _start imports nothing but env.abort; this one imports {forbidden[0]}",
            fix="build a command, with a main function, not a library",
        )
    for name, signature in _BARE_EXPORTS.items():
        if declarations.signature(name) != signature:
            parameters, results = signature
            raise BadModule(f"a bare module exports {name}({', '.join(parameters)}) -> {results[0]}; this one does not")
    return Form.BARE
