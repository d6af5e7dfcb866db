"""Build inputs for the bundled kernels, from files and options or from a seed.

The module `client.kernels` lists the file and the options that each kernel takes.
"""

import hashlib
import math
import struct
from collections.abc import Callable, Mapping
from typing import Final, TypeVar

import msgspec

from edgora.client.images import Raster, photo
from edgora.wire.errors import NotFound, Refused
from edgora.wire.hashing import keccak, merkle_path, merkle_root
from edgora.wire.inputs import TaskInput
from edgora.wire.kernels import Manifest, Value, load, names
from edgora.wire.text import decode_text, with_line_number

__all__ = ["Option", "Options", "default_blur_radius", "demo_input", "parse_options", "raster_input", "to_kernel_input"]

Option = str | int
"""The value of an option: an integer, or a string that holds one in decimal or 0x-hex."""

Options = Mapping[str, Option]
_T = TypeVar("_T")

_MAX_MATRIX_SIDE: Final = 2048
"""The most rows or columns of a matrix."""


def to_kernel_input(kernel: str, file: bytes, options: Options) -> bytes:
    """Build the packed input of a bundled kernel from a file's content and options."""
    manifest = load(kernel).manifest
    args, data = _READERS[kernel](manifest, file, parse_options(options))
    return TaskInput(args, data).pack()


def parse_options(options: Options) -> dict[str, int]:
    """Convert option values to integers. Raises Refused, naming the option, if a value is not an integer."""
    return {name: _parse_number(name, value) for name, value in options.items()}


def _parse_number(name: str, value: Option) -> int:
    try:
        return int(value, 0) if isinstance(value, str) else value
    except ValueError:
        raise Refused(f"{name} is {value!r}; a whole number is needed", field=name) from None


_Input = tuple[bytes, bytes]
"""A kernel's packed arguments and its data."""


def _picture_input(manifest: Manifest, file: bytes, options: Mapping[str, int]) -> _Input:
    return raster_input(manifest, Raster.from_file(file), options)


def raster_input(manifest: Manifest, raster: Raster, options: Mapping[str, int]) -> _Input:
    """Return the packed arguments and the data for a picture kernel."""
    derived = {"width", "height", "channels"} & set(options)
    if derived:
        raise Refused(f"{min(derived)} follows from the picture", field=min(derived))
    values = {"width": raster.width, "height": raster.height, "channels": raster.channels, **options}
    if manifest.name == "blur":
        radius = values.setdefault("radius", default_blur_radius(raster))
        if radius >= min(raster.width, raster.height):
            raise Refused(f"radius {radius} needs a picture larger than that on both sides", field="radius")
    return manifest.pack(values), raster.samples


def default_blur_radius(raster: Raster) -> int:
    """Return 4 pixels, or the largest radius that a smaller picture allows."""
    return min(4, raster.width - 1, raster.height - 1)


class _MatmulFile(msgspec.Struct, forbid_unknown_fields=True):
    a: list[list[float]]
    b: list[list[float]]


def _matmul_input(manifest: Manifest, file: bytes, options: Mapping[str, int]) -> _Input:
    if not file:
        return _random_matrices(manifest, options)
    if options:
        raise Refused("the sizes follow from the file", field=min(options))
    product = _parse_json(file, _MatmulFile)
    m, k = _shape(product.a, "a")
    rows, n = _shape(product.b, "b")
    if rows != k:
        raise Refused(f"a has {k} columns, b has {rows} rows; they must be as many", field="b")
    data = b"".join(struct.pack(f"<{len(row)}d", *row) for row in (*product.a, *product.b))
    return manifest.pack({"m": m, "k": k, "n": n}), data


def _shape(matrix: list[list[float]], name: str) -> tuple[int, int]:
    columns = len(matrix[0]) if matrix else 0
    if (
        not 1 <= len(matrix) <= _MAX_MATRIX_SIDE
        or not 1 <= columns <= _MAX_MATRIX_SIDE
        or any(len(row) != columns for row in matrix)
    ):
        raise Refused(f"{name} must be a list of equally long rows, 1 to {_MAX_MATRIX_SIDE} each way", field=name)
    if not all(math.isfinite(x) for row in matrix for x in row):
        raise Refused(f"{name} holds a number that is not finite", field=name)
    return len(matrix), columns


def _random_matrices(manifest: Manifest, options: Mapping[str, int]) -> _Input:
    """Build the input for multiplying a random m x k matrix by a random k x n matrix."""
    sizes = {"m": 64, "k": 64, "n": 64, **options}
    seed = sizes.pop("seed", 0)
    args = manifest.pack(sizes)
    octets = _seeded_bytes("matmul", seed, 4 * sizes["k"] * (sizes["m"] + sizes["n"]))
    doubles = [x / 2**31 for (x,) in struct.iter_unpack("<i", octets)]  # four bytes make one number in [-1, 1)
    return args, struct.pack(f"<{len(doubles)}d", *doubles)


def _puzzle_input(manifest: Manifest, file: bytes, options: Mapping[str, int]) -> _Input:
    bits = options.get("bits", 12)
    expected_tries = 2 ** max(0, min(bits, 37))  # `bits` is not validated yet; max_tries is at most 8 * 2**37
    # Allow eight times the expected tries. That leaves e^-8 of the puzzles unsolved, or one in 3,000.
    tries = 8 * expected_tries
    return manifest.pack({"max_tries": tries, **options}), file


class _TokenProof(msgspec.Struct, forbid_unknown_fields=True):
    """The input file of nftcheck: a Merkle proof that a token is leaf `index` of the `count` leaves under `root`."""

    root: str
    token: str
    owner: str
    index: int
    count: int
    path: list[str]
    metadata: str


def _token_input(manifest: Manifest, file: bytes, options: Mapping[str, int]) -> _Input:
    if options:
        raise Refused("nftcheck takes no options: the whole proof is in the file", field=min(options))
    token = _parse_json(file, _TokenProof)
    path = [_parse_hex(f"path[{i}]", text, 32) for i, text in enumerate(token.path)]
    values: dict[str, Value] = {
        "root": _parse_hex("root", token.root, 32),
        "token": _parse_hex("token", token.token, 32),
        "owner": _parse_hex("owner", token.owner, 20),
        "index": token.index,
        "count": token.count,
        "levels": len(path),
    }
    return manifest.pack(values), b"".join(path) + token.metadata.encode()


def _options_input(manifest: Manifest, _file: bytes, options: Mapping[str, int]) -> _Input:
    return manifest.pack(options), b""


_READERS: Final[dict[str, Callable[[Manifest, bytes, Mapping[str, int]], _Input]]] = {
    "sobel": _picture_input,
    "blur": _picture_input,
    "matmul": _matmul_input,
    "hashpuzzle": _puzzle_input,
    "nftcheck": _token_input,
    "spin": _options_input,
    "cachemiss": _options_input,
}


def _parse_json(file: bytes, kind: type[_T]) -> _T:
    text = decode_text(file, "the file", "FILE")
    try:
        return msgspec.json.decode(text, type=kind)
    except msgspec.DecodeError as error:
        raise Refused(
            f"the file is not the JSON that is needed: {with_line_number(text, str(error))}", field="FILE"
        ) from None


def _parse_hex(name: str, text: str, octets: int) -> bytes:
    try:
        value = bytes.fromhex(text.removeprefix("0x"))
    except ValueError:
        value = b""
    if len(value) != octets:
        raise Refused(f"{name} must be {octets} octets in hex", field=name)
    return value


def demo_input(kernel: str, seed: int) -> bytes:
    """Return a small packed example input for a bundled kernel. The same seed gives the same input."""
    if kernel not in _DEMOS:
        raise NotFound(f"no kernel {kernel!r}; there are {', '.join(names())}", field="kernel")
    args, data = _DEMOS[kernel](load(kernel).manifest, seed)
    return TaskInput(args, data).pack()


def _seeded_bytes(label: str, seed: int, octets: int) -> bytes:
    """Return `octets` pseudorandom bytes, determined by `label` and `seed`."""
    return hashlib.shake_256(f"{label} {seed}".encode()).digest(octets)


def _demo_picture(manifest: Manifest, seed: int) -> _Input:
    """Build an input from a small crop of the bundled photo."""
    picture = Raster.from_file(photo())
    width, height = 96, 72
    x, y = struct.unpack("<II", _seeded_bytes("crop", seed, 8))
    left = x % (picture.width - width + 1)
    top = y % (picture.height - height + 1)
    return raster_input(manifest, picture.crop(left, top, width, height), {})


def _demo_token(manifest: Manifest, seed: int) -> _Input:
    """Build the Merkle proof for one of 13 tokens. Every fourth seed gives forged metadata."""
    count = 13
    tokens = [_seeded_bytes("token", count * seed + i, 32 + 20) for i in range(count)]  # an id, then its owner
    documents = [f'{{"name": "Token {i}", "seed": {seed}}}' for i in range(count)]
    leaves = [token + keccak(document.encode()) for token, document in zip(tokens, documents, strict=True)]
    index = seed % count
    claim = _TokenProof(
        root=merkle_root(leaves).hex(),
        token=tokens[index][:32].hex(),
        owner=tokens[index][32:].hex(),
        index=index,
        count=count,
        path=[sibling.hex() for sibling in merkle_path(leaves, index)],
        metadata='{"name": "forged"}' if seed % 4 == 3 else documents[index],
    )
    return _token_input(manifest, msgspec.json.encode(claim), {})


_DEMOS: Final[dict[str, Callable[[Manifest, int], _Input]]] = {
    "sobel": _demo_picture,
    "blur": _demo_picture,
    "matmul": lambda manifest, seed: _random_matrices(manifest, {"m": 48, "k": 48, "n": 48, "seed": seed}),
    "hashpuzzle": lambda manifest, seed: _puzzle_input(manifest, _seeded_bytes("header", seed, 80), {"bits": 4}),
    "nftcheck": _demo_token,
    "spin": lambda manifest, seed: (manifest.pack({"rounds": 500_000, "seed": seed % 2**64}), b""),
    "cachemiss": lambda manifest, seed: (manifest.pack({"pages": 64, "steps": 200_000, "seed": seed % 2**64}), b""),
}
