"""Builds the runtime `python` from its wheels. No step depends on the machine, so each build gives the same bytes.

The interpreter itself compiles the standard library and prepares the snapshot, in the sandbox, where time and
randomness are virtual.
"""

import hashlib
import os
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from importlib.resources import files
from pathlib import Path
from typing import Final

from edgora.compute.runtimes.classic.engine import assemble
from edgora.compute.runtimes.installed.builds import Recipe
from edgora.compute.runtimes.installed.python.linker import link
from edgora.compute.runtimes.installed.python.sources import WHEELS, extract
from edgora.compute.runtimes.wasi.snapshot import compile_quickly, run_once
from edgora.wire.tasks.inputs import Extent, InputFile, ProgramInput

_REVISION: Final = 1
"""Increase it in each release that changes the build: a consortium moves only to a higher one."""
_STACK_BYTES: Final = 3 * 2**20
"""The stack in the module's memory. CPython watches only this one, so it must run out before the engine's does."""
_STACK_CHECKS: Final = ("_Py_CheckRecursiveCall", "Py_EnterRecursiveCall", "_Py_Dealloc")
"""CPython raises RecursionError in the first two, and puts off freeing a long chain of objects in the third."""
_LIBRARY: Final = "usr/lib/python3.14"
_ENVIRONMENT: Final = ("PYTHONHOME=/usr", "PYTHONHASHSEED=0", "PYTHONDONTWRITEBYTECODE=1", "PYTHONNOUSERSITE=1")
_BOOT_MODULES: Final = (
    "__future__ encodings/__init__ encodings/aliases encodings/utf_8 importlib/__init__ importlib/_abc linecache types"
)
"""What the interpreter and `guest` import, besides the modules that are built in."""
_SHARDS: Final = 8
"""The library is compiled in parts, side by side. Their number is fixed, because marshal's output depends on it."""


@dataclass(frozen=True, slots=True)
class _Content:
    content: bytes

    @property
    def size(self) -> int:
        return len(self.content)

    def read(self, offset: int, count: int) -> bytes:
        return self.content[offset : offset + count]


def _own_file(name: str) -> str:
    return files(__package__).joinpath(name).read_text(encoding="utf-8")


def _build(wheels: Sequence[Path], report: Callable[[str], None]) -> bytes:
    report("linking CPython")
    libraries, modules = extract(wheels)
    linked = link([assemble(_own_file("main.wat")), *libraries], _STACK_BYTES, _STACK_CHECKS)
    interpreter = compile_quickly(linked.module(linked.memory))
    guest = _own_file("guest.py")
    boot = {f"{_LIBRARY}/{name}.py": modules[f"{name}.py"] for name in _BOOT_MODULES.split()}

    def call(function: str, given: Mapping[str, bytes]) -> tuple[bytes, bytes]:
        """Call a function of `guest` with the paths of these files. Return its output and the memory after it."""
        paths = [f"/{path}" for path in given]
        program = f"names = {{}}; exec(compile({guest!r}, '<runtime>', 'exec'), names); names[{function!r}]({paths})"
        contents = {**boot, **given}
        inputs = (InputFile(path, Extent(n, 0, len(content))) for n, (path, content) in enumerate(contents.items()))
        task = ProgramInput((program,), _ENVIRONMENT, files=tuple(inputs))
        return run_once(interpreter, task, [_Content(content) for content in contents.values()])

    def compile_shard(shard: int) -> bytes:
        paths = sorted(modules, key=lambda path: len(modules[path]))[shard::_SHARDS]
        return call("compile_modules", {f"{_LIBRARY}/{path}": modules[path] for path in paths})[0]

    report("compiling the standard library")
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        compiled = {f"compiled/{n}": shard for n, shard in enumerate(pool.map(compile_shard, range(_SHARDS)))}
    report("taking the snapshot")
    return linked.module(call("prepare", compiled)[1])


def _fingerprint() -> str:
    names = ("build.py", "guest.py", "linker.py", "main.wat", "sources.py")
    return hashlib.sha256("".join(map(_own_file, names)).encode()).hexdigest()[:16]


RECIPE: Final = Recipe("CPython 3.14.0", _REVISION, _fingerprint(), WHEELS, _build)
