"""What the tests of the runtime `wasi` share: a run of a module, and of a script of POSIX calls."""

from dataclasses import dataclass
from pathlib import Path

import pytest

from edgora.compute.limits import Limits
from edgora.compute.runtimes.classic.engine import assemble
from edgora.wire.tasks.inputs import Extent, InputFile, ProgramInput
from edgora.wire.tasks.module import module_digest
from edgora.wire.tasks.runtimes import WASI

SCRIPT = (Path(__file__).parents[1] / "programs" / "script.c.wasm").read_bytes()


@dataclass
class Held:
    content: bytes

    @property
    def size(self):
        return len(self.content)

    def read(self, offset, count):
        return self.content[offset : offset + count]


@pytest.fixture(scope="session")
def launch(sandbox):
    """launch(module, ...) -> RunResult. `module` is WAT or a binary, and `files` has bytes or Readables by path."""

    def launches(module, *, files=None, fuel=10**11, pages=512, output=2**22, cpu_ms=None, stop_fuel=None, **more):
        wasm = assemble(module) if isinstance(module, str) else module
        handles = {name: more.pop(name, None) for name in ("stop", "progress")}
        has_caller_time = more.pop("has_caller_time", True)
        sources = [Held(file) if isinstance(file, bytes) else file for file in (files or {}).values()]
        paths = tuple(InputFile(path, Extent(i, 0, sources[i].size)) for i, path in enumerate(files or ()))
        plaintext = ProgramInput(files=paths, **more).pack()
        limits = Limits(fuel, pages, output, 3_600_000, cpu_ms, stop_fuel, has_caller_time=has_caller_time)
        return sandbox.run(wasm, plaintext, limits, digest=module_digest(wasm), runtime=WASI, files=sources, **handles)

    return launches


@pytest.fixture(scope="session")
def script(launch):
    """script("open 0 name", ...) -> RunResult of programs/script.c."""

    def runs(*lines, **options):
        text = "".join(" ".join([*line.split(), "-", "-"][:3]) + "\n" for line in lines)
        return launch(SCRIPT, stdin=text.encode(), **options)

    return runs
