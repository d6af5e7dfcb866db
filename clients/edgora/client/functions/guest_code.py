"""The files of `guest` in the form in which they travel with a task.

To compile them takes longer than all the rest of a small call. So those that most calls need also travel as bytecode of
the sandbox's Python, which `make artifacts` writes. Any other Python compiles their source.
"""

import re
import zlib
from functools import cache
from hashlib import sha256
from importlib import resources

import msgspec

__all__ = ["BYTECODE", "COMPILED", "Part", "part", "source_of"]

Part = tuple[bytes, bytes, bytes]
"""The compressed source, the magic number of the bytecode, and the compressed bytecode. The last two may be empty."""
COMPILED = ("calls", "channel", "states", "values")
_FOLDER = resources.files("edgora.client.functions.guest")
BYTECODE = _FOLDER / "bytecode.msgpack"
"""The last two fields of a `Part`, by the SHA-256 of its source. So bytecode of another source is never sent."""
_DOCSTRING, _COMMENT = re.compile(rb'(?ms)^( *)""".*?"""$'), re.compile(rb"(?m)(^ *|  )# .*")


@cache
def source_of(name: str) -> bytes:
    return (_FOLDER / f"{name}.py").read_text(encoding="utf-8").encode()


@cache
def part(name: str, *, is_native: bool) -> Part:
    compiled = {} if is_native else msgspec.msgpack.decode(BYTECODE.read_bytes(), type=dict[bytes, tuple[bytes, bytes]])
    # Prose is a third of the bytes. `ast.unparse` would drop it too, but its text differs between versions of Python.
    bare = _COMMENT.sub(b"", _DOCSTRING.sub(rb'\1""', source_of(name)))
    return zlib.compress(bare, 9), *compiled.get(sha256(source_of(name)).digest(), (b"", b""))
