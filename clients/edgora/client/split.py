"""Split one kernel call into two: one for a server, and one for the device itself.

    matmul        each part has some rows of A and all of B, where A is m x k and B is k x n
    sobel, blur   each part has some rows of the picture, plus the rows that it needs from across the cut

Both parts call the same kernel. The merged result is byte-identical to the result of a single call.
"""

import struct
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from edgora.kernels import Manifest, Value, load, names
from edgora.kernels.images import Raster, Strips
from edgora.wire.errors import WireError
from edgora.wire.tasks.inputs import TaskInput


class SplitRefused(ValueError):
    """The call cannot be split. The message gives the reason."""


@dataclass(frozen=True, slots=True)
class Halves:
    """The two parts of a split call."""

    remote: bytes
    """The packed input of the server's part, which has the upper rows."""
    local: bytes
    """The packed input of the device's part."""
    share: float
    """The fraction of the rows that the server computes."""
    merge: Callable[[bytes, bytes], bytes]
    """Joins the outputs of `remote` and `local` into the whole output. Raises WireError if they do not fit."""


def splittable(kernel: str) -> bool:
    """Return whether calls of this kernel can be split."""
    return kernel in names() and load(kernel).manifest.splittable


def split(kernel: str, plaintext: bytes, share: float) -> Halves:
    """Split a call so that the server gets about `share` of the rows. Each side gets at least one row.

    Raises SplitRefused if the kernel cannot be split, or if the call has only one row.
    """
    if not splittable(kernel):
        raise SplitRefused(f"{kernel} cannot be split")
    task = TaskInput.unpack(plaintext)
    manifest = load(kernel).manifest
    values = {name: value for name, value in manifest.unpack(task.args).items() if isinstance(value, int)}
    rows = values["height" if manifest.file == "picture" else "m"]
    if rows < 2:
        raise SplitRefused(f"a {kernel} of one row cannot be split")
    cut = min(max(round(share * rows), 1), rows - 1)
    splitter = _split_picture if manifest.file == "picture" else _split_matmul
    return splitter(manifest, values, task.data, cut)


def _pack_input(manifest: Manifest, values: Mapping[str, Value], data: bytes) -> bytes:
    return TaskInput(manifest.pack(values), data).pack()


def _split_matmul(manifest: Manifest, values: Mapping[str, int], data: bytes, cut: int) -> Halves:
    m, k, n = values["m"], values["k"], values["n"]
    a, b = data[: 8 * m * k], data[8 * m * k :]  # A is m x k; an entry is a double of 8 bytes
    upper, lower = a[: 8 * cut * k], a[8 * cut * k :]

    def merge(remote: bytes, local: bytes) -> bytes:
        """Stack the two products. Each begins with its numbers of rows and columns."""
        body = _checked_body(remote, struct.pack("<II", cut, n), 8 * cut * n)
        body += _checked_body(local, struct.pack("<II", m - cut, n), 8 * (m - cut) * n)
        return struct.pack("<II", m, n) + body

    return Halves(
        remote=_pack_input(manifest, {**values, "m": cut}, upper + b),
        local=_pack_input(manifest, {**values, "m": m - cut}, lower + b),
        share=cut / m,
        merge=merge,
    )


def _split_picture(manifest: Manifest, values: Mapping[str, int], data: bytes, cut: int) -> Halves:
    height = values["height"]
    picture = Raster(values["width"], height, values["channels"], data)
    strips = Strips(picture, [0, cut, height], halo=values.get("radius", 1))  # sobel has no radius, and reads one row
    remote, local = (_pack_input(manifest, {**values, "height": part.height}, part.samples) for part in strips)
    return Halves(remote, local, cut / height, lambda remote, local: strips.merge([remote, local]))


def _checked_body(output: bytes, header: bytes, octets: int) -> bytes:
    """Check a part's output for the expected header and `octets` bytes after it, and return those bytes."""
    if not output.startswith(header) or len(output) != len(header) + octets:
        raise WireError(f"{len(output)} bytes are not the output of a part of {octets}")
    return output[len(header) :]
