"""Convert the outputs of the bundled kernels to PNG or JSON files, and back."""

import struct
from typing import Any, Final

import msgspec

from edgora.client.images import MAX_TILED_SAMPLES, Raster
from edgora.wire.errors import Refused, WireError
from edgora.wire.kernels import names

__all__ = ["from_kernel_output", "to_kernel_output"]

_PICTURE_KERNELS: Final = frozenset(("sobel", "blur"))
_OUTPUT_FIELDS: Final[dict[str, dict[str, str]]] = {
    "hashpuzzle": {"found": "I", "tries": "Q", "nonce": "Q", "digest": "32s"},
    "nftcheck": {"valid": "B", "metadata_hash": "32s", "leaf": "32s", "root": "32s"},
    "spin": {"value": "Q"},
    "cachemiss": {"value": "Q"},
}
"""The output fields of each kernel, in order, with their `struct` formats. matmul is handled separately."""


def from_kernel_output(kernel: str, output: bytes) -> tuple[bytes, str]:
    """Convert a kernel's output to a file. Return the file's content and its suffix.

    Pictures become ".png", and the other bundled kernels give ".json". The output of your own program is returned
    unchanged, with ".bin". Raises WireError if `output` does not have the kernel's format.
    """
    if kernel in _PICTURE_KERNELS:
        return Raster.from_octets(output).to_png(), ".png"
    if kernel not in names():
        return output, ".bin"
    return msgspec.json.format(msgspec.json.encode(_decode_output(kernel, output)), indent=2) + b"\n", ".json"


def _decode_output(kernel: str, output: bytes) -> dict[str, object]:
    try:
        if kernel == "matmul":
            m, n = struct.unpack_from("<II", output)
            flat = struct.unpack(f"<{m * n}d", output[8:])
            return {"m": m, "n": n, "c": [list(flat[i : i + n]) for i in range(0, m * n, n)]}
        values = struct.unpack("<" + "".join(_OUTPUT_FIELDS[kernel].values()), output)
    except struct.error:
        raise WireError(f"{len(output)} octets are not a result of {kernel}") from None
    fields: dict[str, object] = {}
    for name, value in zip(_OUTPUT_FIELDS[kernel], values, strict=True):
        if isinstance(value, bytes):
            fields[name] = value.hex()
        else:
            fields[name] = bool(value) if name in {"found", "valid"} else value
    return fields


def to_kernel_output(kernel: str, file: bytes) -> bytes:
    """Convert a file from `from_kernel_output` back to the kernel's output. Raises Refused for other files."""
    if kernel in _PICTURE_KERNELS:
        return Raster.from_file(file, MAX_TILED_SAMPLES).to_octets()
    if kernel not in names():
        return file
    try:
        document = msgspec.json.decode(file, type=dict[str, Any])
        if kernel == "matmul":
            flat = [number for row in document["c"] for number in row]
            return struct.pack(f"<II{len(flat)}d", document["m"], document["n"], *flat)
        output = b""
        for name, struct_format in _OUTPUT_FIELDS[kernel].items():
            value = bytes.fromhex(document[name]) if struct_format == "32s" else int(document[name])
            output += struct.pack(f"<{struct_format}", value)
    except (msgspec.DecodeError, KeyError, TypeError, ValueError, struct.error):
        raise Refused(f"the file is not a result of {kernel}", field="output") from None
    return output
