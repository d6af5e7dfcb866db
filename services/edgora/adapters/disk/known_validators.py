"""The newest validators that a node's ledger has named, kept beside its keys (ledger.md 17).

The genesis document names only the founders. With this file, a node that has lost its ledger finds their successors.
"""

import logging
from collections.abc import Sequence
from pathlib import Path

import msgspec

from edgora.adapters.disk.durable import write_file
from edgora.wire.encoding.codec import B32, U64, decode, encode
from edgora.wire.errors import Refused
from edgora.wire.ledger.members import EpochRecord, Member, Members

_log = logging.getLogger(__name__)


class _Stored(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    genesis_id: B32
    epoch: U64
    members: Members


class KnownValidators:
    """The file `validators.bin` of a home. A node runs without it, so its troubles are only logged."""

    def __init__(self, home: Path, genesis_id: bytes) -> None:
        self._path, self._stored = home / "validators.bin", _Stored(genesis_id, 0, ())
        try:
            stored = decode(self._path.read_bytes(), _Stored)
        except FileNotFoundError:
            return
        except (OSError, Refused) as error:
            _log.warning("%s cannot be read, and is written anew from the ledger: %s", self._path, error)
            return
        if stored.genesis_id == genesis_id:  # the same keys may found another consortium
            self._stored = stored

    @property
    def members(self) -> Sequence[Member]:
        """Empty as long as the founders have had no successors."""
        return self._stored.members

    def keep(self, term: EpochRecord) -> None:
        """Store the validators of `term`, unless later ones are known: a node that catches up passes old epochs."""
        stored = _Stored(self._stored.genesis_id, term.number, term.members)
        if stored.epoch < self._stored.epoch or stored == self._stored:
            return
        try:
            write_file(self._path, encode(stored))
        except OSError as error:
            _log.warning("%s cannot be written: %s", self._path, error.strerror)
        else:
            self._stored = stored
