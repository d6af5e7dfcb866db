"""Compiles a module of the `wasi` runtime to a file; an untrusted one in a child process with limits.

Whether a module is valid is the same everywhere. Whether it compiles within the limits depends on the machine, so a
failure there is Unavailable, never BadModule.
"""

import contextlib
import hashlib
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path
from typing import Final

import wasmtime

from edgora.compute.limits import COMPILE_MEMORY, COMPILE_MS
from edgora.compute.portable import made_portable
from edgora.compute.priority import lower_thread_priority
from edgora.compute.runtimes.children.system import yield_to_node
from edgora.compute.runtimes.classic.engine import first_line
from edgora.compute.runtimes.wasi.engine import COUNTED_STACK_BYTES, new_engine, validate
from edgora.compute.runtimes.wasi.instrument import instrument
from edgora.compute.stop import Stop, Stopped
from edgora.wire.errors import Unavailable
from edgora.wire.tasks.inputs import NOT_COMPILED
from edgora.wire.tasks.module import BadModule, inspect
from edgora.wire.tasks.runtimes import WASI

LARGE_MODULE_BYTES: Final = 2**19
"""A module of this size compiles for a second or more."""
PORTABLE_MARK: Final = "-portable"
"""A file whose stem ends so has machine code for the portable engine. So its path is all that a child must be told."""
_CPU_S_PER_MIB: Final = 20
"""Three times what Yosys, a large program in C++, needs on a busy machine."""
_MEMORY_PER_BYTE: Final = 96
_WALL_PER_CPU: Final = 10
"""The child has a low priority, so a busy machine gives it only a part of a processor."""
_EXIT_INVALID: Final = 3
_CHECKSUM_BYTES: Final = 32


class OverLimits(Unavailable):
    """The module did not compile within this machine's limits, and would not at another try."""


def compile_here(wasm: bytes, target: Path) -> None:
    """Write the machine code and its SHA-256, with no limit on time or memory. Raises BadModule or Unavailable."""
    imports = len(inspect(wasm, WASI).imports)
    validate(wasm)  # before it is rewritten, so that it cannot name what is added
    if portable := target.stem.endswith(PORTABLE_MARK):
        wasm = made_portable(wasm, COUNTED_STACK_BYTES)
    rewritten = instrument(wasm, imports)
    try:
        engine = new_engine(parallel=len(wasm) >= LARGE_MODULE_BYTES, portable=portable)
        code = wasmtime.Module(engine, rewritten).serialize()
    except wasmtime.WasmtimeError as error:
        validate(rewritten)  # a function at the limit of its size or locals has now passed it, on every server
        raise Unavailable(f"the module could not be compiled: {first_line(error)}") from None
    try:
        with target.open("wb") as file:
            file.writelines((code, hashlib.sha256(code).digest()))  # the loader ignores what follows the code
    except OSError as error:
        raise Unavailable(f"the module's machine code cannot be stored: {error.strerror}") from None


def is_intact(path: Path) -> bool:
    """Whether a file is as `compile_here` wrote it. Raises OSError."""
    hasher = hashlib.sha256()
    with path.open("rb") as file:
        remaining = os.fstat(file.fileno()).st_size - _CHECKSUM_BYTES
        while remaining > 0 and (piece := file.read(min(remaining, 2**20))):
            hasher.update(piece)
            remaining -= len(piece)
        return file.read() == hasher.digest()


def compile_in_child(wasm: bytes, target: Path, stop: Stop) -> None:
    """Like `compile_here`, within limits that grow with the module. Also raises Stopped."""
    cpu_s = COMPILE_MS // 1000 + _CPU_S_PER_MIB * len(wasm) // 2**20
    memory = COMPILE_MEMORY + _MEMORY_PER_BYTE * len(wasm)
    # -P keeps the working directory off the child's import path.
    command = [sys.executable, "-P", "-m", __name__, str(target), str(memory), str(cpu_s)]
    try:
        with tempfile.TemporaryFile(dir=target.parent) as source:
            source.write(wasm)
            source.seek(0)
            # Each thread of the compiler reserves address space, which the memory limit counts.
            environment = os.environ | {"RAYON_NUM_THREADS": str(min(os.cpu_count() or 1, 4))}
            child = subprocess.Popen(command, stdin=source, stderr=subprocess.PIPE, env=environment)
    except OSError as error:
        raise Unavailable(f"no compiler process can be started: {error.strerror}") from None
    with child:
        try:
            message = _wait(child, time.monotonic() + _WALL_PER_CPU * cpu_s, stop)
        finally:
            child.kill()
    if child.returncode == _EXIT_INVALID:
        detail, _, fix = message.partition("\n")
        raise BadModule(detail, fix=fix or None)
    if child.returncode == 1:
        raise Unavailable(message.rpartition("\n")[2])
    if child.returncode == -signal.SIGXCPU:
        raise OverLimits(f"{NOT_COMPILED} within {cpu_s} s on this machine")
    if child.returncode in {-signal.SIGABRT, -signal.SIGSEGV}:  # how Rust ends when an allocation fails
        raise OverLimits(f"{NOT_COMPILED} within {memory // 2**20:,} MiB on this machine")
    if child.returncode:
        raise Unavailable(f"the module could not be compiled: the compiler ended with status {child.returncode}")


def _wait(child: "subprocess.Popen[bytes]", deadline_s: float, stop: Stop) -> str:
    while not stop.asked:
        with contextlib.suppress(subprocess.TimeoutExpired):
            return child.communicate(timeout=0.1)[1].decode(errors="replace").strip()
        if time.monotonic() > deadline_s:
            raise Unavailable("the module could not be compiled: this machine is too busy")
    raise Stopped


def _exit_with_parent(parent: int) -> None:
    while os.getppid() == parent:
        time.sleep(0.5)
    os._exit(1)


def _child_main() -> int | str:
    import resource

    target, memory, cpu_s = Path(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3])
    yield_to_node()
    with contextlib.suppress(ValueError, OSError):  # macOS defines this limit but refuses to set it
        resource.setrlimit(resource.RLIMIT_AS, (memory, memory))
    resource.setrlimit(resource.RLIMIT_CPU, (cpu_s, cpu_s + 5))  # SIGXCPU first, SIGKILL later
    threading.Thread(target=_exit_with_parent, args=(os.getppid(),), daemon=True).start()
    wasm = sys.stdin.buffer.read()
    if len(wasm) >= LARGE_MODULE_BYTES:
        lower_thread_priority()  # the compiler's threads inherit it
    try:
        compile_here(wasm, target)
    except BadModule as error:
        sys.stderr.write(f"{' '.join(error.detail.splitlines())}\n{error.fix or ''}")
        return _EXIT_INVALID
    except Unavailable as error:
        return error.detail
    return 0


if __name__ == "__main__":
    sys.exit(_child_main())
