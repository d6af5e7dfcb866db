"""What the artifacts are built from, and whether that has changed since. This needs no compiler."""

import hashlib
import json
import os
import re
from collections.abc import Mapping, Sequence
from pathlib import Path

from edgora.wire.errors import Refused

ROOT = Path(__file__).resolve().parents[2]
"""In a checkout, the folder contracts/."""
ARTIFACTS = Path(__file__).resolve().parent / "artifacts"
SOURCES = {"Settlement": "src/Settlement.sol", "Regions": "src/Regions.sol", "PaperTrading": "bench/PaperTrading.sol"}
"""The file that defines each contract. The last is a paper's contract, built only to compare gas costs."""
SOLC_VERSION = "0.8.39"
SETTINGS: Mapping[str, object] = {
    "optimizer": {"enabled": True, "runs": 200},
    "viaIR": True,
    "evmVersion": "shanghai",  # the newest rules that ganache has
    "metadata": {"bytecodeHash": "none", "appendCBOR": False},
    "outputSelection": {
        "*": {
            "": ["ast"],
            "*": [
                "abi",
                "evm.bytecode.object",
                "evm.deployedBytecode.object",
                "evm.deployedBytecode.immutableReferences",
                "storageLayout",
            ],
        }
    },
}
_IMPORT = re.compile(r"""^\s*import\b[^"';]*["']([^"']+)["']""", re.MULTILINE)


def imported_sources(names: Sequence[str], libraries: Path | None = None) -> dict[str, str]:
    """Return the text of these files and of all that they import, by solc's source name.

    A library's files are read from the folder `libraries`. A missing file is left out, and solc then says who wants it.
    """
    sources: dict[str, str] = {}
    pending = list(names)
    while pending:
        name = pending.pop()
        found = [folder / name for folder in (ROOT, libraries) if folder and (folder / name).is_file()]
        if found and name not in sources:
            sources[name] = found[0].read_text("utf-8", "replace")
            pending += [
                os.path.normpath(Path(name).parent / target) if target.startswith(".") else target
                for target in _IMPORT.findall(sources[name])
            ]
    return dict(sorted(sources.items()))


def sources_hash(name: str) -> str:
    """Return a hash of the compiler's settings and of our files that the contract imports, directly or not."""
    inputs = [SOLC_VERSION, SETTINGS, imported_sources([SOURCES[name]])]
    return hashlib.sha256(json.dumps(inputs, sort_keys=True).encode()).hexdigest()


def stale_contracts() -> list[str]:
    """Return the names of the contracts whose sources have changed. An installed package has no sources."""
    return [name for name in SOURCES if _is_stale(name)]


def _is_stale(name: str) -> bool:
    if not (ROOT / SOURCES[name]).exists():
        return False
    return bool(json.loads((ARTIFACTS / f"{name}.json").read_bytes()).get("sourcesHash") != sources_hash(name))


def require_fresh(name: str) -> None:
    """Raise Refused if the contract's artifact is stale. Call this before deploying it."""
    if _is_stale(name):
        raise Refused(
            f"the artifact {name}.json is stale: its sources in {ROOT} have changed",
            field="contracts",
            fix="compile them with `edgora gas` or `make artifacts`",
        )
