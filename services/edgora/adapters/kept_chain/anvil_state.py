"""The file in which a development chain outlasts anvil: anvil's own JSON document, without old blocks."""

import json
from contextlib import suppress
from pathlib import Path
from typing import Any

from edgora.foundation.fsync import UNSUPPORTED, sync_directory, write_atomically

_NEWEST_BLOCKS = 80
"""These stay even if they are empty: anvil calls the 64th final."""


def write_state(path: Path, document: bytes) -> None:
    """Replace the file, so that a kill or a power cut leaves either the old state or the new one. Raises OSError."""
    write_atomically(path, document, suffix=".draft")
    try:
        sync_directory(path.parent)
    except OSError as error:
        if error.errno not in UNSUPPORTED:
            raise


def prepare_state(path: Path, kept_blocks: int) -> int | None:
    """Trim the file for a start of anvil. Return the chain's height, or None for a layout that cannot be trimmed.

    Raises OSError, or ValueError if the file is damaged.
    """
    _adopt_anvils_dump(path)
    if not path.exists():
        return 0
    try:
        trimmed = _trimmed(json.loads(path.read_bytes()), kept_blocks)
    except LookupError, TypeError:  # another version of anvil
        return None
    write_state(path, json.dumps(trimmed, separators=(",", ":")).encode())
    return int(trimmed["best_block_number"])


def _adopt_anvils_dump(path: Path) -> None:
    """Take over what anvil itself has written in a volume of 0.6.0 or earlier, unless a kill has cut it off."""
    dump = path.with_name(f"{path.name}.new")
    with suppress(FileNotFoundError, ValueError):
        json.loads(document := dump.read_bytes())
        write_state(path, document)
    dump.unlink(missing_ok=True)


def _trimmed(state: dict[str, Any], kept_blocks: int) -> dict[str, Any]:
    """Keep all accounts, the newest blocks with transactions, and the first two, by which nodes know their chain."""
    best = state["best_block_number"]
    with_transactions = sorted({item["block_number"] for item in state["transactions"]})
    kept = {1, *with_transactions[-kept_blocks:], *range(max(1, best - _NEWEST_BLOCKS + 1), best + 1)}
    numbered = [(int(block["header"]["number"], 16), block) for block in state["blocks"]]
    # anvil adds another block 0 at each start.
    firsts = sorted((block for number, block in numbered if number == 0), key=_time_s)
    return state | {
        "blocks": [block for number, block in numbered if number in kept] + firsts[:1],
        "transactions": [item for item in state["transactions"] if item["block_number"] in kept],
    }


def _time_s(block: dict[str, Any]) -> int:
    return int(block["header"]["timestamp"], 16)
