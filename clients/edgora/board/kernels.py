"""The bundled kernels (WASM modules) as /board.json lists them.

The board's web page uses the list to show a kernel's name in place of its digest, and to offer its options.
"""

from dataclasses import dataclass
from typing import Final, Literal

from edgora.kernels import Manifest, load, names

__all__ = ["BoardKernel", "KernelOption", "shipped_kernels"]

FileKind = Literal["picture", "octets", "json", "nothing"]

_FILE_KINDS: Final[dict[str, FileKind]] = {
    "sobel": "picture",
    "blur": "picture",
    "hashpuzzle": "octets",
    "nftcheck": "json",
    "matmul": "nothing",
    "spin": "nothing",
    "cachemiss": "nothing",
}
"""The kind of input file that each kernel takes. The page runs matmul without one, on generated matrices."""
_DERIVED_ARGUMENTS: Final = {"width", "height", "channels"}
"""The arguments that are derived from the input picture, and therefore not offered as options."""


@dataclass(frozen=True, slots=True, kw_only=True)
class KernelOption:
    """An integer option that a user can set with `--arg name=value`."""

    name: str
    meaning: str
    least: int
    most: int | None
    default: int | None
    """The default from the kernel's manifest. With None, the client chooses a value that fits the file."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BoardKernel:
    digest: str
    """Module digest, 0x-hex."""
    name: str
    title: str
    summary: str
    file: FileKind
    args_octets: int
    """The length of the kernel's packed arguments."""
    options: list[KernelOption]


def _options(manifest: Manifest) -> list[KernelOption]:
    if _FILE_KINDS[manifest.name] == "json":  # the JSON file holds all arguments
        return []
    return [
        KernelOption(name=a.name, meaning=a.meaning, least=a.least, most=a.most, default=a.default)
        for a in manifest.arguments
        if a.type in {"u32", "u64"} and a.name not in _DERIVED_ARGUMENTS
    ]


def shipped_kernels() -> list[BoardKernel]:
    """Return all bundled kernels."""
    return [
        BoardKernel(
            digest=f"0x{load(name).digest.hex()}",
            name=name,
            title=load(name).manifest.title,
            summary=load(name).manifest.summary,
            file=_FILE_KINDS[name],
            args_octets=load(name).manifest.arguments_octets,
            options=_options(load(name).manifest),
        )
        for name in names()
    ]
