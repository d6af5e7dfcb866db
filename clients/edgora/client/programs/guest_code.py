"""The files of `guest` in the form in which they travel with a task.

To compile them takes longer than all the rest of a small call. So those that most calls need also travel as bytecode of
the sandbox's Python, which `make artifacts` writes. Any other Python compiles their source.

Each is registered as a snippet, so a server that has it is not sent it again.
"""

import re
import zlib
from functools import cache
from hashlib import sha256
from importlib import resources

import msgspec

from edgora.client.tasks.snippets import register_snippet

Part = tuple[bytes, bytes, bytes]
"""The compressed source, the magic number of the bytecode, and the compressed bytecode. The last two may be empty."""
COMPILED = (
    "calls",
    "channel",
    "diagnostics",
    "effects",
    "emulation",
    "lasting",
    "script",
    "states",
    "values",
    "watch",
    "zone",
)
_FOLDER = resources.files("edgora.client.functions.guest")
BYTECODE = _FOLDER / "bytecode.msgpack"
"""The last two fields of a `Part`, by the SHA-256 of its source. So bytecode of another source is never sent."""
_DOCSTRING, _COMMENT = re.compile(rb'(?ms)^( *)""".*?"""$'), re.compile(rb"(?m)(^ *|  )# .*")


@cache
def source_of(name: str) -> bytes:
    return (_FOLDER / f"{name}.py").read_text(encoding="utf-8").encode()


@cache
def bare_source(name: str) -> bytes:
    """Prose is a third of the bytes. `ast.unparse` would drop it too, but its text differs between versions of Python."""
    return _COMMENT.sub(b"", _DOCSTRING.sub(rb'\1""', source_of(name)))


@cache
def boot_script() -> bytes:
    return register_snippet(source_of("boot"))


def module_text(name: str) -> bytes:
    """Return a part as a module that the sandbox can import, with its bytecode."""
    source, magic, code = part(name, is_native=False)
    return f"""
import importlib.util, marshal, zlib
if importlib.util.MAGIC_NUMBER == {magic!r}:
    exec(marshal.loads(zlib.decompress(bytes.fromhex("{code.hex()}"))))
else:
    exec(compile(zlib.decompress(bytes.fromhex("{source.hex()}")), "<edgora {name}>", "exec"))
""".encode()


@cache
def part(name: str, *, is_native: bool) -> Part:
    compiled = {} if is_native else msgspec.msgpack.decode(BYTECODE.read_bytes(), type=dict[bytes, tuple[bytes, bytes]])
    magic, bytecode = compiled.get(sha256(source_of(name)).digest(), (b"", b""))
    return register_snippet(zlib.compress(bare_source(name), 9)), magic, register_snippet(bytecode)
