"""Compiles untrusted modules in a child process that can be killed.

A small module can keep the compiler busy for minutes, and a thread cannot be stopped. The child process, `python -m
edgora.compute.runtimes.classic.compiler`, reads the module from stdin and writes machine code to stdout. It has limits on memory and CPU
time, and a module that exceeds one is a bad module. Neither limit depends on the machine's load. At most two child
processes run at a time.
"""

import contextlib
import os
import signal
import subprocess
import sys
import threading

from edgora.compute.limits import COMPILE_MEMORY, COMPILE_MS
from edgora.compute.runtimes.children.system import forbid_core_dumps
from edgora.compute.runtimes.classic.engine import compile_module, validate
from edgora.wire.errors import Unavailable
from edgora.wire.tasks.module import BadModule
from edgora.wire.units import Millis

_EXIT_INVALID = 3
"""The child's exit code for an invalid module."""
_EXIT_NO_MEMORY = 4
"""The child's exit code when Python or wasmtime reports that an allocation failed."""
_MEMORY_LIMIT_STATUSES = (_EXIT_NO_MEMORY, -signal.SIGABRT, -signal.SIGSEGV)
"""How the child ends at its memory limit. Rust aborts when an allocation fails, and a stack that cannot grow faults."""
_TIMEOUT_S = 120.0
"""The wall time limit of a child process. It applies when the machine is too busy to give the child its CPU time."""
_CHILD_LIMIT = threading.BoundedSemaphore(2)


def compile_bounded(wasm: bytes, cpu_ms: Millis = COMPILE_MS, memory: int = COMPILE_MEMORY) -> bytes:
    """Compile an untrusted module to machine code, within `cpu_ms` of CPU time and `memory` bytes of address space.

    Raises BadModule if the module is invalid or exceeds a limit, and Unavailable if the problem lies with this machine.
    """
    cpu_s = -(-cpu_ms // 1000)  # rounded up
    # -P keeps the working directory off the child's import path.
    command = [sys.executable, "-P", "-m", "edgora.compute.runtimes.classic.compiler", str(memory), str(cpu_s)]
    try:
        with _CHILD_LIMIT:
            child = subprocess.run(command, input=wasm, capture_output=True, check=False, timeout=_TIMEOUT_S)
    except subprocess.TimeoutExpired:
        raise Unavailable("the module could not be compiled: this machine is too busy") from None
    except OSError as error:
        raise Unavailable(f"no compiler process can be started: {error.strerror}") from None
    if child.returncode == 0:
        return child.stdout
    if child.returncode == _EXIT_INVALID:
        raise BadModule(child.stderr.decode(errors="replace").strip())
    if child.returncode == -signal.SIGKILL:  # the OOM killer; the child's own memory limit does not cause SIGKILL
        raise Unavailable("the module could not be compiled: this machine has too little free memory")
    if child.returncode == -signal.SIGXCPU:
        raise BadModule(f"the module does not compile within {cpu_ms} ms")
    if child.returncode in _MEMORY_LIMIT_STATUSES:
        raise BadModule(f"the module does not compile within {memory // 2**20} MiB")
    raise Unavailable(f"the module could not be compiled: the compiler process ended with status {child.returncode}")


def _child_main() -> int:
    """Compile stdin to stdout."""
    try:
        import resource

        memory, cpu_s = map(int, sys.argv[1:])
        with contextlib.suppress(ValueError, OSError):  # macOS defines this limit but refuses to set it
            resource.setrlimit(resource.RLIMIT_AS, (memory, memory))
        resource.setrlimit(resource.RLIMIT_CPU, (cpu_s, cpu_s + 1))  # SIGXCPU first, SIGKILL a second later
        forbid_core_dumps()
        os.nice(5)
    except ImportError:  # Windows has no resource limits; the wall time limit still applies
        pass
    wasm = sys.stdin.buffer.read()
    try:
        validate(wasm)
    except BadModule as error:
        sys.stderr.write(error.detail)
        return _EXIT_INVALID
    try:
        sys.stdout.buffer.write(compile_module(wasm))
    except BadModule:  # the module is valid, so a failure here means the memory limit
        return _EXIT_NO_MEMORY
    return 0


if __name__ == "__main__":
    try:
        sys.exit(_child_main())
    except MemoryError:
        sys.exit(_EXIT_NO_MEMORY)
