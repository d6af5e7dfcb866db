"""Whether a proof's consortium is one that the user has pinned.

A proof carries its own genesis document, and anybody can found a consortium. So a proof that holds says little until
its consortium is known.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

import msgspec

from edgora.client import Trust
from edgora.client.tools import Header, Pins, hex0x, unhex
from edgora.foundation.decoding import prepared
from edgora.reading.user_files import open_text
from edgora.wire.errors import EdgoraError, Refused

_MAX_HEADER_CHARS = 2**24
_CAUTION = "Anybody can found one: compare its id with one that you trust, or give that as --genesis-id."


@dataclass(frozen=True)
class PinVerdict:
    is_pinned: bool | None
    """None if the pins cannot be read."""
    sentence: str
    expected: bytes | None = None
    """The genesis id to check the proof against. A stored pin is one only if it matches, so it fails no proof."""

    def if_proof_fails(self) -> "PinVerdict":
        """A genesis document is public, so a forgery can carry a pinned one."""
        return PinVerdict(False, "It names a pinned consortium, but does NOT hold.") if self.is_pinned else self


def genesis_of_map(proof: Path) -> str:
    """Return the genesis document in the header of a map's proof; "" if that is damaged, which the checks report."""
    with proof.open("rb") as file:
        try:
            return msgspec.json.decode(open_text(file).readline(_MAX_HEADER_CHARS), type=prepared(Header)).genesis
        except msgspec.DecodeError, RecursionError, Refused:
            return ""


def compare_with_pins(documents: Iterable[str], given: bytes | None) -> PinVerdict:
    """Compare a proof's genesis `documents` with the id that was `given`, or else with the stored pins."""
    try:
        ids = {Trust.from_document(unhex(document), None).id for document in set(documents)}
    except EdgoraError:
        ids = set()
    if len(ids) != 1:
        return PinVerdict(False, "Its consortium is NOT pinned: the proof names several, or none.", given)
    [found] = ids
    if given == found:
        return PinVerdict(True, "Its consortium is the one that you pinned with --genesis-id.", given)
    if given is not None:
        return PinVerdict(False, "Its consortium is NOT the one that you pinned with --genesis-id.", given)
    return _compare_with_stored(found)


def _compare_with_stored(found: bytes) -> PinVerdict:
    try:
        pins = Pins().genesis_ids
    except Refused as error:
        return PinVerdict(None, f"Your pins cannot be read ({error.detail}), so its consortium is unknown. {_CAUTION}")
    if nodes := [node for node, pin in pins.items() if pin.lower() == hex0x(found)]:
        return PinVerdict(True, f"Its consortium is the one that is pinned for {', '.join(nodes)}.", found)
    known = "`edgora pins list` shows only others" if pins else "you have no pins yet"
    return PinVerdict(False, f"Its consortium is NOT pinned: {known}. {_CAUTION}")
