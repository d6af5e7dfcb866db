"""The files that say whether a validator's log holds all its votes (ledger.md 12).

Two of them lie in the node's home, beside its keys, so that they outlast the loss of the log's folder.
"""

from pathlib import Path

from edgora.adapters.disk.durable import write_file
from edgora.adapters.disk.wal_files import is_log_complete, mark_log_complete
from edgora.foundation.fsync import sync_directory

OBSERVER = "observer"
"""While a home has this file, its node does not vote. The file says why."""
_VOTED = "voted"
"""This file names the genesis under which the home's key has had a log."""


class VoteMarks:
    def __init__(self, home: Path, data_dir: Path, genesis_id: bytes) -> None:
        self._home, self._data_dir, self._genesis = home, data_dir, genesis_id.hex().encode()

    def why_observing(self) -> str:
        """Return why the log is known to lack votes, or "" if that is not known."""
        if (observer := self._home / OBSERVER).exists():
            return " ".join(observer.read_text("utf-8", "replace").split())[:200] or f"its home has the file {OBSERVER}"
        return (
            "its key has voted, and its log is gone"
            if self._has_voted() and not is_log_complete(self._data_dir)
            else ""
        )

    def _has_voted(self) -> bool:
        return (voted := self._home / _VOTED).exists() and voted.read_bytes() == self._genesis

    def note_log(self) -> None:
        """Record that the key has a log, if it has. Earlier releases did not."""
        if is_log_complete(self._data_dir) and not self._has_voted():
            write_file(self._home / _VOTED, self._genesis)

    def observe(self, why: str) -> None:
        write_file(self._home / OBSERVER, f"{why}\n".encode())

    def vote_from(self, epoch: int) -> None:
        """The order of these steps keeps a node safe that is killed between two."""
        mark_log_complete(self._data_dir, epoch)
        self.note_log()
        if (observer := self._home / OBSERVER).exists():
            observer.unlink()
            sync_directory(self._home)
