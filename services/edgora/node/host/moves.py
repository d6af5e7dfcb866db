"""The record that `edgora keys move` leaves beside a node's keys. Both processes read it when they start."""

from pathlib import Path

import msgspec

from edgora.foundation.decoding import prepared
from edgora.reading.user_files import read_text
from edgora.wire.encoding.codec import U64
from edgora.wire.errors import Refused

MOVES_FILE = "moves.json"


class Moves(msgspec.Struct, frozen=True):
    """Where a node has been, and where its link is now."""

    links: str = ""
    """The host:port that the node tells the others to dial. Empty if it has never changed."""
    time_ms: U64 = 0
    """When it last moved. The others keep the latest address that they hear of."""
    earlier_urls: tuple[tuple[str, str], ...] = ()
    """Pairs of network URL and public URL, newest first. The ledger certifies one until it learns of the move."""


def read_moves(home: Path) -> Moves:
    path = home / MOVES_FILE
    try:
        return msgspec.json.decode(read_text(path, "home"), type=prepared(Moves)) if path.exists() else Moves()
    except msgspec.DecodeError as error:
        fix = "restore it, or delete it and run `edgora keys move` again"
        raise Refused(f"{path} is damaged: {error}", field="home", fix=fix) from None
