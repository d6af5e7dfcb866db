"""Turns the WebAssembly of onnxruntime-web into a module that needs neither JavaScript nor threads.

Each import becomes a function of the module, at the same index, and each atomic instruction an ordinary one. What is
added is written as text, in a frame that repeats the original's types and has an empty place for each of its functions.

The package's names are minified, and change with its version. Its `ort-wasm-simd-threaded.mjs` shows what each means.
"""

import re
from collections.abc import Iterator, Sequence
from typing import Final

from edgora.compute.runtimes.classic.engine import assemble
from edgora.compute.runtimes.installed.onnx import sgemm
from edgora.compute.runtimes.wasi.instrument import code_section, function_bodies, leb, rewrite, sized
from edgora.wire.tasks.module import Reader, Section, sections

__all__ = ["GLOBALS", "HOST_TABLE", "THROWN", "link"]

HOST_TABLE: Final = "host"
"""An exported table. Its one element takes the place of Emscripten's calls of JavaScript: (code, types, arguments)."""
THROWN: Final = "thrown"
"""An exported global: the address of the message of the C++ exception that ended a call, or 0."""
GLOBALS: Final = tuple(f"global{index}" for index in range(11))
"""The exported globals. With the memory they are all the state of an instance."""

_EXPORTS: Final = {
    "Xa": "OrtInit",
    "Ya": "OrtGetLastError",
    "Za": "OrtCreateSessionOptions",
    "db": "OrtAddSessionConfigEntry",
    "fb": "OrtCreateSession",
    "hb": "OrtGetInputOutputCount",
    "ib": "OrtGetInputOutputMetadata",
    "kb": "OrtCreateTensor",
    "lb": "OrtGetTensorData",
    "pb": "OrtCreateRunOptions",
    "zb": "OrtRun",
    "Cb": "free",
    "Db": "malloc",
    "Wa": "_start",
}
_FAILS: Final = "(unreachable)"
_IMPORTS: Final = {
    # Only the C API catches exceptions, and only to report them. So a throw ends the call, and leaves its `what()`.
    "b": """(global.set $thrown (call_indirect (param i32) (result i32) (local.get 0)
        (i32.load offset=8 (i32.load (local.get 0))))) (unreachable)""",
    **dict.fromkeys(("e", "f", "g", "j", "k", "v", "L"), _FAILS),  # catching and throwing again
    **dict.fromkeys(("Na", "Ra", "Sa", "ta"), _FAILS),  # abort and exit
    "M": "(call_indirect $host (param i32 i32 i32) (result i32) (local.get 0) (local.get 1) (local.get 2) (i32.const 0))",
    # emscripten_resize_heap, in steps of 1 MiB
    "la": """(i32.ne (i32.const -1) (memory.grow (i32.sub
        (i32.add (i32.or (i32.shr_u (local.get 0) (i32.const 16)) (i32.const 15)) (i32.const 1)) (memory.size))))""",
    "na": "(i32.const 0x8000_0000)",  # the largest heap
    # The main thread begins: _emscripten_thread_init, then _emscripten_tls_init.
    "Fa": """(call $Gb (local.get 0) (i32.const 1) (i32.const 1) (i32.const 1) (i32.const 131072) (i32.const 0))
        (drop (call $Eb))""",
    "H": "(i32.const 1)",  # the number of cores
    "ua": "(i32.const 6)",  # pthread_create: EAGAIN
    "Qa": "(i64.store (local.get 2) (i64.const 0)) (i32.const 0)",  # the clock stands still
    "Ha": "(i32.store (local.get 0) (i32.const 0)) (i32.store (local.get 1) (i32.const 0)) (i32.const 0)",  # no variables
    **dict.fromkeys(("I", "Z", "_", "wa", "Da"), "(i32.const 52)"),  # no descriptor works: ENOSYS
    "xa": "(i32.const -52)",  # mmap
}
"""The bodies of the imports that do something."""
_IDLE: Final = frozenset(
    "h u F G N T V X Y $ da ja ka ma oa pa qa ra sa va ya za Aa Ba Ca Ea Ga Ia Ja Ka La Ma Oa Pa Ta Va".split()  # noqa: SIM905 - one line instead of 36
)
"""System calls, dates, logs, stack traces and messages to threads. They do nothing, and return 0.

All imports that remain are Emscripten's `invoke_*`, which call through the table.
"""

_REPLACED: Final = {1459: sgemm.kernel(adds=False), 2504: sgemm.kernel(adds=True)}
"""MlasSgemmKernelZero and MlasSgemmKernelAdd, by their index. They are the top two in a profile of any model."""

_ATOMIC: Final = 0xFE
_MAYBE_ATOMIC: Final = re.compile(rb"\xfe[\x00-\x4e][\x00-\x03]")
_NOTIFY, _FENCE, _FIRST_LOAD, _FIRST_UPDATE = 0x00, 0x03, 0x10, 0x1E
_PLAIN_ACCESSES: Final = bytes.fromhex("28292d2f313335 36373a3b3c3d3e")
"""The opcodes of the loads and stores that stand for the atomic ones, in the order of those."""
_WIDTHS: Final = (("i32", ""), ("i64", ""), ("i32", "8"), ("i32", "16"), ("i64", "8"), ("i64", "16"), ("i64", "32"))
_UPDATES: Final = ("add", "sub", "and", "or", "xor", "xchg", "cmpxchg")

_Type = tuple[Sequence[str], Sequence[str]]


def link(original: bytes) -> bytes:
    content = _contents(original)
    types = [_read_type(reader) for reader in _entries(content[Section.TYPE])]
    imports = [entry for reader in _entries(content[Section.IMPORT]) if (entry := _read_import(reader))]
    functions = [reader.u32() for reader in _entries(content[Section.FUNCTION])]
    exports = [(reader.name(), reader.octet(), reader.u32()) for reader in _entries(content[Section.EXPORT])]
    names = {index: name for name, kind, index in exports if kind == 0}
    table_size = Reader(content[Section.TABLE], 3, len(content[Section.TABLE])).u32()
    text = [
        *(f"(type (func (param {' '.join(takes)}) (result {' '.join(gives)})))" for takes, gives in types),
        f'(memory (export "memory") 256) (table {table_size} {table_size} funcref)',
        f'(table $host (export "{HOST_TABLE}") 1 1 funcref)',
        *(f'(global (export "{name}") (mut i32) (i32.const {value}))' for name, value in _globals(content)),
        f'(global $thrown (export "{THROWN}") (mut i32) (i32.const 0))',
        *(f"(func (type {kind}) {_import_body(name, types[kind])})" for name, kind in imports),
        *(
            f"(func {f'${names[index]}' if index in names else ''} (type {kind}) {_REPLACED.get(index, '')})"
            for index, kind in enumerate(functions, len(imports))
        ),
        *(_update(operation, kind, bits) for operation in _UPDATES for kind, bits in _WIDTHS),
        *(f'(export "{name}" (func ${minified}))' for minified, name in _EXPORTS.items()),
    ]
    frame = _contents(assemble(f"(module {' '.join(text)})"))
    first_update = len(imports) + len(functions)

    def without_atomics(body: bytes) -> bytes:
        return rewrite(body, _ATOMIC, lambda rest: _plain(rest, first_update)) if _MAYBE_ATOMIC.search(body) else body

    bodies = function_bodies(frame[Section.CODE])
    for index, body in enumerate(function_bodies(content[Section.CODE]), len(imports)):
        if index not in _REPLACED:
            bodies[index] = without_atomics(body)
    linked = content | frame | {Section.CODE: code_section(bodies)}
    del linked[Section.IMPORT]
    return original[:8] + b"".join(bytes([kind]) + sized(linked[kind]) for kind in Section if kind in linked)


def _contents(wasm: bytes) -> dict[Section, bytes]:
    return {kind: reader.take(reader.end - reader.offset) for kind, reader in sections(wasm)}


def _entries(section: bytes) -> Iterator[Reader]:
    """Yield one reader once for each entry, which the caller reads."""
    reader = Reader(section, 0, len(section))
    return (reader for _ in range(reader.u32()))


def _read_type(reader: Reader) -> _Type:
    reader.octet()
    takes = [reader.value_type() for _ in range(reader.u32())]
    return takes, [reader.value_type() for _ in range(reader.u32())]


def _read_import(reader: Reader) -> tuple[str, int] | None:
    """Return the name and the type of a function. The memory, which comes last, gives None."""
    _, name, kind = reader.name(), reader.name(), reader.octet()
    return (name, reader.u32()) if kind == 0 else None


def _globals(content: dict[Section, bytes]) -> Iterator[tuple[str, int]]:
    for name, reader in zip(GLOBALS, _entries(content[Section.GLOBAL]), strict=True):
        reader.take(3)  # i32, mutable, i32.const
        yield name, reader.u32()
        reader.octet()


def _import_body(name: str, kind: _Type) -> str:
    takes, gives = kind
    if name in _IMPORTS:
        return _IMPORTS[name]
    if name in _IDLE:
        return "".join(f"({result}.const 0)" for result in gives)
    arguments = "".join(f"(local.get {index})" for index in (*range(1, len(takes)), 0))
    return f"(call_indirect (param {' '.join(takes[1:])}) (result {' '.join(gives)}) {arguments})"


def _update(operation: str, kind: str, bits: str) -> str:
    """Return a function that does what an atomic read-modify-write does. Its last parameter is the offset."""
    expected = f"(param $expected {kind})" if operation == "cmpxchg" else ""
    mask = 2 ** int(bits or kind[1:]) - 1
    new = {
        "xchg": "(local.get $value)",
        "cmpxchg": f"""(select (local.get $value) (local.get $old)
            ({kind}.eq (local.get $old) ({kind}.and (local.get $expected) ({kind}.const {mask}))))""",
    }.get(operation, f"({kind}.{operation} (local.get $old) (local.get $value))")
    return f"""(func (param $at i32) {expected} (param $value {kind}) (param $offset i32) (result {kind})
        (local $old {kind})
        (local.set $old ({kind}.load{bits and f"{bits}_u"} (local.tee $at (i32.add (local.get $at) (local.get $offset)))))
        ({kind}.store{bits} (local.get $at) {new})
        (local.get $old))"""


def _plain(reader: Reader, first_update: int) -> bytes:
    """Read an atomic instruction after its prefix, and return what a single thread can do in its place."""
    operation, alignment = reader.u32(), reader.u32()
    if operation == _FENCE:
        return b""
    offset = reader.u32()
    if operation == _NOTIFY:
        return b"\x1a\x1a\x41\x00"  # drop, drop, i32.const 0: nobody waits
    if operation < _FIRST_LOAD:
        return b"\x00"  # unreachable: a wait would never end
    if operation < _FIRST_UPDATE:
        return bytes([_PLAIN_ACCESSES[operation - _FIRST_LOAD], alignment]) + leb(offset)
    constant = bytes(offset >> shift & 0x7F | 0x80 for shift in (0, 7, 14, 21)) + bytes([offset >> 28])
    return b"\x41" + constant + b"\x10" + leb(first_update + operation - _FIRST_UPDATE)
