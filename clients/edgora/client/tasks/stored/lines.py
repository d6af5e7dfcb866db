"""Takes over what released clients note: one line of JSON for each stage of a task.

Their file is never changed, because they may be running: some append without a lock, and some remember a position in it.
How far it has been read is stored in the same transaction as the records, so a migration that is killed goes on there.
"""

from hashlib import sha256
from itertools import islice, takewhile
from typing import Any, BinaryIO

import msgspec

from edgora.client.tasks.stored import table
from edgora.client.tasks.stored.database import Database
from edgora.wire.errors import Refused

_LINES_AT_ONCE = 5_000
_COMPARED_BYTES = 4_096


class Lines:
    def __init__(self, database: Database) -> None:
        self._database, self._path = database, database.journal
        self._seen: tuple[int, ...] = ()

    def catch_up(self, now_ms: int) -> None:
        """Raises Refused for a damaged line. A last line that is incomplete is left for its writer to end or remove."""
        with self._database.connected():
            try:
                status = self._path.stat()
            except FileNotFoundError:
                return
            version = status.st_ino, status.st_size, status.st_mtime_ns
            if status.st_size and version != self._seen:
                while self._read_some(now_ms):
                    pass
                self._seen = version

    def _read_some(self, now_ms: int) -> bool:
        database = self._database
        with database.transaction(flush=True), self._path.open("rb") as file:
            ((position, count, digest),) = database.run("SELECT bytes, lines, digest FROM lines_read")
            if _digest_before(file, position) != digest:  # it was emptied or replaced
                position = count = 0
            file.seek(position)
            lines = list(takewhile(lambda line: line.endswith(b"\n"), islice(file, _LINES_AT_ONCE)))
            noted: dict[bytes, dict[str, Any]] = {}
            for number, line in enumerate(lines, count + 1):
                task, fields = self._parse(line, number)
                noted.setdefault(task, {}).update(fields)
            for task, fields in noted.items():
                table.write(database, task, fields, now_ms)
            if lines:
                position += sum(map(len, lines))
                reached = position, count + len(lines), _digest_before(file, position)
                database.run("UPDATE lines_read SET bytes = ?, lines = ?, digest = ?", reached)
        return len(lines) == _LINES_AT_ONCE

    def _parse(self, line: bytes, number: int) -> tuple[bytes, dict[str, Any]]:
        try:
            fields = msgspec.json.decode(line, type=dict[str, Any])
            msgspec.convert(fields["stage"], str)
            return bytes.fromhex(fields.pop("task")[2:]), fields  # after "0x"
        except (msgspec.DecodeError, KeyError, ValueError, TypeError) as error:
            detail = f"journal {self._path}, line {number}: {error}"
            raise Refused(f"{detail}; mend that line, or move the file away", field="journal") from None


def _digest_before(file: BinaryIO, position: int) -> bytes:
    """Tells the file by its content, so that a copy of the folder is not read again."""
    start = file.seek(max(0, position - _COMPARED_BYTES))
    return sha256(file.read(position - start)).digest()
