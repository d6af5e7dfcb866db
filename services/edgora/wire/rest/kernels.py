"""REST resources that say how to call the bundled kernels. `wire.rest` lists the routes."""

from dataclasses import dataclass
from typing import Literal

from edgora.wire.rest.shapes import Hex32


@dataclass(frozen=True, slots=True, kw_only=True)
class KernelArgument:
    """An argument of a kernel: `size` bytes, which are an unsigned little-endian integer unless `type` says bytes."""

    name: str
    type: Literal["u32", "u64", "bytes20", "bytes32"]
    size: int
    meaning: str
    least: int
    most: int | None
    default: int | None


@dataclass(frozen=True, slots=True, kw_only=True)
class KernelTerm:
    """A term of a bound: `factor` times the product of the arguments that `of` names."""

    factor: int
    of: list[str]


@dataclass(frozen=True, slots=True, kw_only=True)
class KernelBound:
    """An upper bound: `base`, plus `per_octet` for each byte of arguments and data, plus the terms."""

    base: int
    per_octet: int
    terms: list[KernelTerm]


@dataclass(frozen=True, slots=True, kw_only=True)
class Kernel:
    """A bundled kernel. `module` is the path of its WASM module, and `digest` is an offer's `module_digest`.

    A task's plaintext is the MessagePack array of two byte strings: all `arguments` in their order, without padding,
    and what `data` describes. `result` describes the output, whose numbers are little endian and have no padding.
    `fuel`, `output` and `memory` bound what a call needs, the last two in bytes.
    """

    name: str
    title: str
    summary: str
    digest: Hex32
    module: str
    arguments: list[KernelArgument]
    data: str
    result: str
    fuel: KernelBound
    output: KernelBound
    memory: KernelBound


@dataclass(frozen=True, slots=True, kw_only=True)
class KernelPage:
    items: list[Kernel]
    cursor: str | None
