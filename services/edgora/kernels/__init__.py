"""The bundled kernels: WASM binaries, and manifests that say how to call them and what a call costs.

A kernel is one folder, with its source `NAME.wat`, its binary `NAME.wasm` and its manifest `NAME.json`. An optional
`__init__.py` has its check, and any file format that a manifest cannot describe (`folder`). Devices have this package
too, so it needs no WASM engine: `compute.kernels` builds the binaries, and CI checks every byte.

No kernel uses WASI: all have the bare form of wire/tasks/module.py. A call's input is its arguments, then its data. Arguments
are in the manifest's order, little endian, without padding. Fuel, output size and memory each have an upper bound

    base + per_octet * octets + sum of (factor * product of the named arguments)

where `octets` is the total length of arguments and data. The bounds hold for every input that the kernel accepts, so a
task sized by them never runs out of fuel. They are fitted to wasmtime's fuel (roughly one unit per instruction) and
tested against it.
"""

import math
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Literal, NamedTuple

import msgspec

from edgora.reading.text import parse_json
from edgora.wire.errors import NotFound, Refused
from edgora.wire.units import Fuel, ModuleDigest, Octets

__all__ = [
    "FOLDER",
    "Argument",
    "Bound",
    "Field",
    "Kernel",
    "Manifest",
    "Term",
    "Value",
    "load",
    "names",
    "parse_manifest",
]

Value = int | bytes

_PAGE_OCTETS = 65_536
_WIDTHS = {"u32": 4, "u64": 8, "bytes20": 20, "bytes32": 32}
FOLDER = Path(__file__).parent
"""Holds a folder for each kernel, and the WAT files that several of them include."""


class Argument(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One field of a kernel's arguments."""

    name: str
    type: Literal["u32", "u64", "bytes20", "bytes32"]
    meaning: str
    least: int = 0
    """The smallest value of an integer argument."""
    most: int | None = None
    """The largest value of an integer argument. None means the type's maximum."""
    default: int | None = None
    """The value if the user gives none. None means that the argument is required or is derived from the data."""

    @property
    def size(self) -> int:
        """The length of its encoding, in bytes."""
        return _WIDTHS[self.type]

    def check(self, value: Value) -> bytes:
        """Validate `value` and return its encoding. Raises Refused, naming the field and its range."""
        width = _WIDTHS[self.type]
        if self.type.startswith("bytes"):
            if not isinstance(value, bytes) or len(value) != width:
                raise Refused(f"{self.name} must be {width} bytes", field=self.name)
            return value
        maximum = (1 << (8 * width)) - 1 if self.most is None else self.most
        if isinstance(value, bytes) or not self.least <= value <= maximum:
            raise Refused(f"{self.name} is {value!r}; {self.least} to {maximum} are allowed", field=self.name)
        return value.to_bytes(width, "little")


class Field(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One field of a kernel's output."""

    name: str
    type: Literal["u8", "u32", "u64", "bytes20", "bytes32"]
    flag: bool = False
    """Whether the number stands for true or false."""


class Term(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One term of a `Bound`: `factor` times the product of the arguments named in `of`."""

    factor: int
    of: tuple[str, ...]


class Bound(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An upper bound: base + per_octet * octets + the terms."""

    base: int
    per_octet: int = 0
    terms: tuple[Term, ...] = ()

    def at(self, octets: int, values: Mapping[str, Value]) -> int:
        """Return the bound for an input of `octets` bytes and these argument values."""
        terms = sum(term.factor * math.prod(int(values[name]) for name in term.of) for term in self.terms)
        return self.base + self.per_octet * octets + terms


class Manifest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """How to call a kernel and what a call costs at most."""

    name: str
    title: str
    summary: str
    digest: str
    """keccak-256 of the binary, hex."""
    arguments: tuple[Argument, ...]
    data: str
    """A description of the data that follows the arguments in the input buffer."""
    result: str
    """A description of the output."""
    fuel: Bound
    output: Bound
    """The bound on the output size, in bytes."""
    memory: Bound
    """The bound on memory, in bytes. `memory_pages` rounds it up to whole pages."""
    splittable: bool = False
    """Whether a call can be split into parts whose results combine into the full result (`client.split`)."""
    file: Literal["picture", "octets", "json", "optional", "nothing"] = "octets"
    """The kind of input file that the kernel takes. With "optional", it also runs without one."""
    fields: tuple[Field, ...] = ()
    """The output's layout, if that is fixed. A result is then saved as JSON."""
    example: tuple[tuple[str, int], ...] = ()
    """The arguments with which simulated devices call it, as pairs of name and value."""
    earlier_digests: tuple[str, ...] = ()
    """Those of its binaries in earlier releases, oldest first. They give the same results, and ledgers name them."""

    def pack(self, values: Mapping[str, Value]) -> bytes:
        """Encode arguments in the kernel's layout. Raises Refused for a missing, unknown or out-of-range argument."""
        known = {argument.name for argument in self.arguments}
        for name in values:
            if name not in known:
                raise Refused(f"{self.name} has no argument {name}; it has {', '.join(sorted(known))}", field=name)
        packed = b""
        for argument in self.arguments:
            value = values.get(argument.name, argument.default)
            if value is None:
                raise Refused(f"{self.name} needs {argument.name}: {argument.meaning}", field=argument.name)
            packed += argument.check(value)
        return packed

    def unpack(self, args: bytes) -> dict[str, Value]:
        """Decode what `pack` encoded. Raises Refused if the length is wrong."""
        if len(args) != self.arguments_octets:
            raise Refused(f"{len(args)} bytes of arguments; {self.name} has {self.arguments_octets}", field="args")
        values: dict[str, Value] = {}
        offset = 0
        for argument in self.arguments:
            width = _WIDTHS[argument.type]
            octets = args[offset : offset + width]
            values[argument.name] = octets if argument.type.startswith("bytes") else int.from_bytes(octets, "little")
            offset += width
        return values

    @property
    def arguments_octets(self) -> int:
        return sum(_WIDTHS[argument.type] for argument in self.arguments)

    def fuel_limit(self, data_octets: int, values: Mapping[str, Value]) -> Fuel:
        """Return an upper bound on the fuel for `data_octets` bytes of data and these arguments."""
        return Fuel(self.fuel.at(self.arguments_octets + data_octets, self._with_defaults(values)))

    def output_octets(self, data_octets: int, values: Mapping[str, Value]) -> Octets:
        """Return an upper bound on the output size, in bytes."""
        return Octets(self.output.at(self.arguments_octets + data_octets, self._with_defaults(values)))

    def memory_pages(self, data_octets: int, values: Mapping[str, Value]) -> int:
        """Return an upper bound on the memory, in pages of 64 KiB."""
        octets = self.memory.at(self.arguments_octets + data_octets, self._with_defaults(values))
        return -(-octets // _PAGE_OCTETS)  # rounds up

    def _with_defaults(self, values: Mapping[str, Value]) -> dict[str, Value]:
        defaults = {argument.name: argument.default for argument in self.arguments if argument.default is not None}
        return {**defaults, **values}


class Kernel(NamedTuple):
    manifest: Manifest
    wasm: bytes

    @property
    def digest(self) -> ModuleDigest:
        return ModuleDigest(bytes.fromhex(self.manifest.digest))

    @property
    def digests(self) -> list[bytes]:
        """All by which a task can name this kernel, oldest first."""
        return [*map(bytes.fromhex, self.manifest.earlier_digests), self.digest]


def parse_manifest(name: str, file: bytes) -> Manifest:
    """Parse the manifest of the folder `name`. Raises Refused."""
    what = f"{name}.json"
    manifest = parse_json(file, Manifest, what, "kernel")
    if manifest.name != name:
        raise Refused(f"{what} has the name {manifest.name!r}", field="kernel", fix=f"name it {name}, like its folder")
    used = {
        one for bound in (manifest.fuel, manifest.output, manifest.memory) for term in bound.terms for one in term.of
    }
    used |= {*dict(manifest.example), *(("width", "height", "channels") if manifest.file == "picture" else ())}
    if unknown := used - {argument.name for argument in manifest.arguments if argument.type.startswith("u")}:
        detail = f"{what} needs {', '.join(sorted(unknown))} among its integer arguments"
        raise Refused(detail, field="kernel", fix='add that to "arguments"')
    if manifest.splittable and name != "matmul" and (manifest.file != "picture" or manifest.fields):
        detail = f"{what} is splittable, but does not turn a picture into a picture"
        raise Refused(detail, field="kernel", fix='write "splittable": false')
    return manifest


@cache
def names() -> tuple[str, ...]:
    """Return the names of all bundled kernels, which are those of the folders here."""
    return tuple(sorted({file.parent.name for pattern in ("*/*.json", "*/*.wat") for file in FOLDER.glob(pattern)}))


@cache
def load(name: str) -> Kernel:
    """Load a bundled kernel. Raises NotFound, which lists the available names, or Refused if its folder is faulty."""
    if name not in names():
        raise NotFound(f"no kernel {name!r}; there are {', '.join(names())}", field="kernel")
    try:
        manifest, wasm = ((FOLDER / name / f"{name}{suffix}").read_bytes() for suffix in (".json", ".wasm"))
    except FileNotFoundError as error:
        fix = f"write {name}.wat and {name}.json, and run `make artifacts`"
        raise Refused(f"the kernel {name} lacks {error.filename}", field="kernel", fix=fix) from None
    return Kernel(parse_manifest(name, manifest), wasm)
