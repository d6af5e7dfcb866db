"""The recent Idempotency-Key headers of a route, each bound to the request that first used it."""

from functools import cached_property

from cachetools import FIFOCache

from edgora.ports.journal import Journal
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Conflict

IDEMPOTENCY_KEYS = 4_096
"""The number of recent keys that a route remembers."""


class IdempotencyKeys:
    """The keys of one route. With a journal, they outlive a restart. A key of None stands for a request without one."""

    def __init__(self, route: str, journal: Journal | None) -> None:
        self._route, self._journal = route, journal
        self._count = 0

    def check(self, key: str | None, request: bytes, owner: bytes = b"") -> None:
        """Raise Conflict if its owner has used the key for another request."""
        if key is not None and self._requests.get(keccak(owner + key.encode()), request) != request:
            raise Conflict(
                "this Idempotency-Key was used for another request",
                field="header.Idempotency-Key",
                fix="use a new key for a new request, the same bytes for a retry",
            )

    def bind(self, key: str | None, request: bytes, owner: bytes = b"") -> None:
        """Like `check`, and remember the request. Call it before anything is paid."""
        self.check(key, request, owner)
        if key is None or (name := keccak(owner + key.encode())) in self._requests:
            return
        if self._journal is not None:
            self._journal.put(self._slot(self._count), self._count.to_bytes(8) + name + request)
        self._requests[name] = request
        self._count += 1

    @cached_property
    def _requests(self) -> FIFOCache[bytes, bytes]:
        requests = FIFOCache[bytes, bytes](IDEMPOTENCY_KEYS)
        if self._journal is not None:
            for record in sorted(filter(None, map(self._journal.get, map(self._slot, range(IDEMPOTENCY_KEYS))))):
                requests[record[8:40]] = record[40:]
                self._count = int.from_bytes(record[:8]) + 1
        return requests

    def _slot(self, number: int) -> str:
        return (
            f"idempotency/{self._route}/{number % IDEMPOTENCY_KEYS}"  # a journal deletes nothing, so slots are reused
        )
