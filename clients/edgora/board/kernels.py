"""The bundled kernels (WASM modules) as /board.json lists them.

The board's web page uses the list to show a kernel's name in place of its digest, and to offer its options.
"""

from dataclasses import dataclass
from typing import Final, Literal

from edgora.kernels import Manifest, load, names
from edgora.kernels.bundled import result_suffix

FileKind = Literal["picture", "octets", "json", "nothing"]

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
    earlier_digests: list[str]
    """Those that it had in earlier releases."""
    name: str
    title: str
    summary: str
    file: FileKind
    args_octets: int
    """The length of the kernel's packed arguments."""
    options: list[KernelOption]
    suffix: str = ".json"
    """The suffix of a result's file."""


def _options(manifest: Manifest) -> list[KernelOption]:
    if manifest.file == "json":  # the JSON file holds all arguments
        return []
    return [
        KernelOption(name=a.name, meaning=a.meaning, least=a.least, most=a.most, default=a.default)
        for a in manifest.arguments
        if a.type in {"u32", "u64"} and not (manifest.file == "picture" and a.name in _DERIVED_ARGUMENTS)
    ]


def shipped_kernels() -> list[BoardKernel]:
    """Return all bundled kernels."""
    return [
        BoardKernel(
            digest=f"0x{manifest.digest}",
            earlier_digests=[f"0x{digest}" for digest in manifest.earlier_digests],
            name=manifest.name,
            title=manifest.title,
            summary=manifest.summary,
            file="nothing" if manifest.file == "optional" else manifest.file,  # the page asks only for what is needed
            args_octets=manifest.arguments_octets,
            options=_options(manifest),
            suffix=result_suffix(manifest.name),
        )
        for manifest in (load(name).manifest for name in names())
    ]
