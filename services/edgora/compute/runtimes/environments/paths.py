"""Lets a task's compiled code find its files by their absolute paths, as if its folder were the root.

To change a process's root takes a namespace, which containers refuse. So the service makes such a system call for the
task, with its own copy of the path moved into the task's folder. No path leads out of there: ".." is resolved before,
and a task cannot make links. Any other call goes on in the task, under Landlock.
"""

import ctypes
import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from edgora.compute.runtimes.children.seccomp import number_of
from edgora.compute.runtimes.children.system import call
from edgora.compute.runtimes.environments.guest.places import PATH_CALLS

_PATH_BYTES: Final = 4096
_FILLED_BYTES: Final = {"x86_64": {"s": 144, "x": 256}, "aarch64": {"s": 128, "x": 256}}
"""The sizes of `struct stat` and `struct statx`."""


class Made(NamedTuple):
    result: int
    """Or else the negative number of an error."""
    is_descriptor: bool = False
    """Whether it is a file of this process, to be handed over and closed."""


def make_in_folder(pid: int, folder: Path, number: int, arguments: Sequence[int]) -> Made | None:
    """Return None if the call is not about the task's folder, or if the system lets no process look at another."""
    roles = next(roles for name, roles in PATH_CALLS.items() if number_of(name) == number)
    given = list(zip(roles, arguments, strict=False))
    with suppress(OSError, OverflowError), Path(f"/proc/{pid}/mem").open("r+b", buffering=0) as memory:
        paths = {at: _moved(folder, os.pread(memory.fileno(), _PATH_BYTES, at)) for role, at in given if role == "p"}
        if not all(paths.values()):
            return None
        filled = ctypes.create_string_buffer(_PATH_BYTES)
        flags = os.O_ACCMODE | os.O_CREAT | os.O_EXCL | os.O_TRUNC | os.O_APPEND | os.O_DIRECTORY

        def own(role: str, value: int) -> int | bytes:
            numbers = {"d": -1, "n": value % 2**31, "m": value & 0o755, "o": value & flags | os.O_CLOEXEC, "1": 1}
            return paths[value] if role == "p" else numbers.get(role, ctypes.addressof(filled))

        try:
            result = call("syscall", number, *(own(*each) for each in given))
        except OSError as error:
            return Made(-(error.errno or 1))
        for role, at in given:
            if size := _FILLED_BYTES[os.uname().machine].get(role):
                os.pwrite(memory.fileno(), filled.raw[:size], at)
        return Made(result, "o" in roles)
    return None


def _moved(folder: Path, text: bytes) -> bytes:
    """Return nothing unless the path is absolute, and the task has it or the folder that holds it."""
    path = text.partition(b"\0")[0]
    if not path.startswith(b"/") or not (inner := os.path.normpath(path).lstrip(b"/")):
        return b""
    if path == os.fsencode(os.devnull):  # a task may have a folder "dev" of its own
        return b""
    top = bytes(folder) + b"/"
    return top + inner if os.path.lexists(top + (inner.rpartition(b"/")[0] or inner)) else b""
