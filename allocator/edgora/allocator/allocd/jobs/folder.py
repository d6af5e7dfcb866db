"""The files of a job on disk.

    ID/job.json       the `Job` record, always replaced atomically
    ID/events.jsonl   the job's events, one per line, append-only
    ID/key.json       the request's Idempotency-Key, if it had one (`keys`)
    ID/log            the stderr of the job's process in the latest attempt
    ID/lock           locked by the process that writes to `files`
    ID/files/         the job's output; the API serves only these files

A state change is written to the record first and to the event log second. After a crash between the two, `Jobs.open`
adds the missing event. A partly written last line is truncated. A new process waits for the lock, because the previous
process may still be writing its checkpoint.
"""

import contextlib
import os
import secrets
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import IO

import msgspec

from edgora.allocator.allocd.jobs.requests import JOB_ID_PATTERN, File, Job, JobEvent
from edgora.allocator.formats.files import write_atomically, write_json
from edgora.foundation.decoding import prepared
from edgora.foundation.fsync import sync_directory
from edgora.foundation.systems import lock_file
from edgora.wire.errors import Broken, NotFound, Refused, Unavailable

_LOG_TAIL_OCTETS = 2_000
"""Number of bytes at the end of the log in which `last_log_line` looks for the last line."""


class Folder:
    """The folder of one job."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.files = path / "files"
        self.log = path / "log"
        self._events = path / "events.jsonl"

    @classmethod
    def make(cls, root: Path) -> "Folder":
        """Create an empty job folder with a new random id. Raises Unavailable if it cannot be created."""
        folder = cls(root / secrets.token_hex(8))
        try:
            folder.files.mkdir(parents=True)
            sync_directory(root)
        except OSError as error:
            raise Unavailable(f"no folder for the job can be made: {error}") from None
        return folder

    @property
    def id(self) -> str:
        return self.path.name

    def load(self) -> Job:
        """Read the job's record, with the last event id and the progress taken from the event log. Raises Broken."""
        try:
            job = msgspec.json.decode((self.path / "job.json").read_bytes(), type=prepared(Job))
            events = self._repaired_events()
        except (OSError, msgspec.DecodeError) as error:
            raise Broken(f"job {self.id} has no record that can be read: {error}") from None
        progress = job.progress
        for event in events:
            # Keep the latest progress, but forget it when the job is queued again.
            progress = event.progress or (None if event.state == "queued" else progress)
        return msgspec.structs.replace(job, event=events[-1].id if events else 0, progress=progress)

    def save(self, job: Job) -> None:
        """Replace the record atomically and durably. Also fsyncs the directory of the job's output files.

        `job.files` is not stored, because `listing` reads it from the disk for each reply.
        """
        with contextlib.suppress(FileNotFoundError):  # the output directory was deleted externally
            sync_directory(self.files)
        write_atomically(self.path / "job.json", msgspec.json.encode(msgspec.structs.replace(job, files=())))
        sync_directory(self.path)

    def append(self, event: JobEvent) -> None:
        with self._events.open("ab") as file:
            file.write(write_json(event))

    def events(self, offset: int) -> tuple[list[JobEvent], int]:
        """Return the complete events from byte `offset` on, and the offset at which to continue reading."""
        try:
            with self._events.open("rb") as file:
                file.seek(offset)
                data = file.read()
        except FileNotFoundError:
            return [], 0
        complete = data[: data.rfind(b"\n") + 1]
        return [msgspec.json.decode(line, type=prepared(JobEvent)) for line in complete.splitlines()], offset + len(
            complete
        )

    def newest_state(self) -> str | None:
        """Return the state in the latest state event, or None if there is none."""
        states = [event.state for event in self.events(0)[0] if event.type == "state"]
        return states[-1] if states else None

    def listing(self) -> tuple[File, ...]:
        """List the job's output so far: regular files, except hidden and temporary ones."""
        try:
            entries = sorted(os.scandir(self.files), key=lambda entry: entry.name)
        except FileNotFoundError:
            return ()
        files = []
        for entry in entries:
            if entry.is_file(follow_symlinks=False) and not entry.name.startswith("."):
                with contextlib.suppress(FileNotFoundError):  # the file was replaced during the scan
                    files.append(File(entry.name, entry.stat(follow_symlinks=False).st_size))
        return tuple(files)

    def file(self, name: str) -> Path:
        """The path of a listed file. Raises NotFound."""
        if name not in {file.name for file in self.listing()}:
            raise NotFound(f"job {self.id} has no file {name[:100]!r}", field="path.name", fix="see `files` of the job")
        return self.files / name

    def last_log_line(self) -> str:
        """Return the last line that the job's process wrote to stderr, cut to 300 characters."""
        with contextlib.suppress(OSError):
            lines = self.log.read_bytes()[-_LOG_TAIL_OCTETS:].decode(errors="replace").strip().splitlines()
            return lines[-1][:300] if lines else ""
        return ""

    def remove(self) -> None:
        shutil.rmtree(self.path)

    def _repaired_events(self) -> list[JobEvent]:
        """Return all events, and truncate a partly written last line from the file."""
        events, end = self.events(0)
        if self._events.exists() and self._events.stat().st_size != end:
            os.truncate(self._events, end)
        return events


def folders(root: Path) -> Iterator[Folder]:
    """Yield every job folder under `root`. Folders without a record come from aborted submissions and are deleted."""
    for path in sorted(root.iterdir()):
        if path.is_dir() and JOB_ID_PATTERN.fullmatch(path.name):
            if (path / "job.json").exists():
                yield Folder(path)
            else:
                shutil.rmtree(path)


@contextlib.contextmanager
def exclusive(path: Path, *, wait: bool) -> Iterator[IO[bytes]]:
    """Hold an exclusive lock on a file. The operating system releases the lock if the process dies.

    Raises Refused if the file is already locked and `wait` is false. Only a starting allocator passes false, when it
    locks the root of all job folders.
    """
    with path.open("ab") as file:
        if not lock_file(file.fileno(), wait=wait):
            raise Refused(f"another allocator serves {path.parent}", field="--jobs", fix="choose another folder")
        yield file
