"""The bundled kernels by name: from a file to an input, from an output to a file, and whether a result is right."""

import importlib
import struct
from collections.abc import Mapping
from functools import cache

from edgora.kernels import FOLDER, load, names
from edgora.kernels.folder import KernelFolder
from edgora.wire.errors import Refused, WireError
from edgora.wire.tasks.inputs import TaskInput

Option = str | int
"""The value of an option: an integer, or a string that holds one in decimal or 0x-hex."""


Options = Mapping[str, Option]


@cache
def folder_of(kernel: str) -> KernelFolder:
    """Return a bundled kernel's formats and check. Raises NotFound."""
    manifest = load(kernel).manifest
    return KernelFolder(FOLDER / kernel, manifest, importlib.import_module(f"edgora.kernels.{kernel}"))


def to_kernel_input(kernel: str, file: bytes, options: Options) -> bytes:
    """Build the packed input of a bundled kernel from a file's content and options."""
    manifest = load(kernel).manifest
    args, data = folder_of(kernel).read_input(manifest, file, parse_options(options))
    return TaskInput(args, data).pack()


def parse_options(options: Options) -> dict[str, int]:
    """Convert option values to integers. Raises Refused, naming the option, if a value is not an integer."""
    return {name: _parse_number(name, value) for name, value in options.items()}


def _parse_number(name: str, value: Option) -> int:
    try:
        return int(value, 0) if isinstance(value, str) else value
    except ValueError:
        raise Refused(
            f"{name} is {value!r}; a whole number is needed", field=name, fix="write only its digits"
        ) from None


def demo_input(kernel: str, seed: int) -> bytes:
    """Return a small packed example input for a bundled kernel. The same seed gives the same input."""
    manifest = load(kernel).manifest
    return TaskInput(*folder_of(kernel).demo_input(manifest, seed)).pack()


def from_kernel_output(kernel: str, output: bytes) -> tuple[bytes, str]:
    """Convert a kernel's output to a file. Return the file's content and its suffix.

    Pictures become ".png", and the other bundled kernels give ".json". The output of your own program is returned
    unchanged, with ".bin". Raises WireError if `output` does not have the kernel's format.
    """
    if kernel not in names():
        return output, ".bin"
    try:
        return folder_of(kernel).to_file(output), folder_of(kernel).suffix
    except struct.error:
        raise WireError(f"{len(output)} bytes are not a result of {kernel}") from None


def result_suffix(kernel: str) -> str:
    """Return the suffix of the files that `from_kernel_output` makes."""
    return folder_of(kernel).suffix


def to_kernel_output(kernel: str, file: bytes) -> bytes:
    """Convert a file from `from_kernel_output` back to the kernel's output. Raises Refused for other files."""
    if kernel not in names():
        return file
    try:
        return folder_of(kernel).from_file(file)
    except Refused, KeyError, TypeError, ValueError, struct.error:
        raise Refused(f"the file is not a result of {kernel}", field="output") from None


def verify_output(kernel: str, plaintext: bytes, output: bytes) -> bool:
    """Return whether `output` is the kernel's correct result for the packed input `plaintext`.

    Raises NotFound if the kernel is not a bundled one, and Refused if the call is too long to recompute here.
    """
    manifest = load(kernel).manifest
    task = TaskInput.unpack(plaintext)
    if (check := folder_of(kernel).check) is None:
        raise Refused(f"{kernel} has no check", field="kernel", fix="define check() in its folder's __init__.py")
    return check(manifest.unpack(task.args), task.data, output)
