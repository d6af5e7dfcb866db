"""Writes the JavaScript client's table of known code, from the artifacts. `known` is the same check in Python."""

import json
from pathlib import Path

from edgora.contracts import known_bytecodes, regions, released, settlement
from edgora.contracts.sources import ROOT

TABLE: Path = ROOT.parent / "clients/edgora/js/account/contracts.js"
"""It exists only in a checkout."""
_HEAD = """\
// The contracts of this build and of earlier releases. `python -m edgora.contracts.build` writes this file.
// `hash` is that of the code with zeros in place of its immutables, whose byte offsets follow.
"""
_TYPE = "/** @type {{hash: string, immutables: Record<string, number[]>}[]} */"
_BYTECODES = "/** What a transaction that creates a {} has before the constructor's arguments. */"


def table_text() -> str:
    """Return what `TABLE` must contain."""
    text = _HEAD
    for constant, own in (("SETTLEMENTS", settlement()), ("SHARED_CONTRACTS", regions())):
        rows = (
            json.dumps({"hash": f"0x{version.runtime_hash.hex()}", "immutables": version.immutables}, sort_keys=True)
            for version in (own, *released(own.name))
        )
        text += f"\n{_TYPE}\nexport const {constant} = [\n" + "".join(f"  {row},\n" for row in rows) + "];\n"
    for constant, name in (("BYTECODES", "Settlement"), ("SHARED_BYTECODES", "Regions")):
        rows = (json.dumps({"hash": f"0x{digest.hex()}", "length": length}) for length, digest in known_bytecodes(name))
        text += (
            f"\n{_BYTECODES.format(name)}\nexport const {constant} = [\n"
            + "".join(f"  {row},\n" for row in rows)
            + "];\n"
        )
    return text
