"""The idempotency keys of jobs.

ID/key.json               written before the job's record, so that no crash leaves a job without its key
deleted_keys/ID.MS.json   the key of a job deleted at this Unix time, so that a late repeat does not start it again
"""

import logging
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import msgspec

from edgora.adapters.net.idempotency_key import KEY_HEADER, KeyReused
from edgora.allocator.formats.files import write_atomically
from edgora.foundation.decoding import prepared
from edgora.wire.errors import Refused

_log = logging.getLogger(__name__)

KEY_FIELD = f"header.{KEY_HEADER}"
_KEPT_MS = 7 * 86_400_000
"""How long a key outlasts its job's deletion."""


class RequestKey(NamedTuple):
    """A caller's key, and the digest of the body that came with it."""

    key: str
    digest: str


class JobDeleted(Refused):
    """The job of a key is deleted, or its record cannot be read."""

    code = "gone"
    status = 410

    def __init__(self, key: str, job: str) -> None:
        detail = f"the key {key!r} belongs to job {job}, which is deleted"
        super().__init__(detail, field=KEY_FIELD, fix=f"to run it again, send it with a new {KEY_HEADER} or none")


class _StoredKey(msgspec.Struct):
    key: str
    digest: str
    job: str


class JobKeys:
    """The keys of the jobs under one root folder."""

    def __init__(self, root: Path, now_ms: Callable[[], int]) -> None:
        self._root, self._deleted, self._now_ms = root, root / "deleted_keys", now_ms
        self._keys: dict[str, _StoredKey] = {}

    def load(self) -> None:
        """Read all keys. The folders of aborted submissions must be gone by now."""
        for path in (*self._deleted.glob("*.json"), *self._root.glob("*/key.json")):
            try:
                stored = msgspec.json.decode(path.read_bytes(), type=prepared(_StoredKey))
            except (OSError, msgspec.DecodeError) as error:
                _log.warning("%s cannot be read, so a repeat of its request starts a new job: %s", path, error)
            else:
                self._keys[stored.key] = stored
        self._forget_expired()

    def job_of(self, given: RequestKey) -> str | None:
        """Return the id of the job that this key has started. Raises KeyReused if that had another body."""
        if (stored := self._keys.get(given.key)) is None:
            return None
        if stored.digest != given.digest:
            detail = f"the key {given.key!r} belongs to job {stored.job}, whose request had another body"
            raise KeyReused(detail, field=KEY_FIELD, fix="send a new key with each new request")
        return stored.job

    def save(self, given: RequestKey, job: str) -> None:
        """Write the key into a new job's folder. This blocks, and may be called from any thread."""
        self._deleted.mkdir(exist_ok=True)  # while the disk has room
        write_atomically(self._root / job / "key.json", msgspec.json.encode(_StoredKey(*given, job)))

    def add(self, given: RequestKey, job: str) -> None:
        """Let repeats find a job that is stored."""
        self._keys[given.key] = _StoredKey(*given, job)

    def keep_after_deletion(self, job: str) -> None:
        """Move a job's key out of its folder. This writes no data, since jobs are deleted to free a full disk."""
        if (path := self._root / job / "key.json").exists():
            self._deleted.mkdir(exist_ok=True)
            path.rename(self._deleted / f"{job}.{self._now_ms()}.json")
            self._forget_expired()

    def _forget_expired(self) -> None:
        expired = set()
        for path in self._deleted.glob("*.json"):
            job, _, deleted_ms = path.stem.partition(".")
            if deleted_ms.isdecimal() and self._now_ms() - int(deleted_ms) > _KEPT_MS:
                expired.add(job)
                path.unlink()
        self._keys = {key: stored for key, stored in self._keys.items() if stored.job not in expired}
