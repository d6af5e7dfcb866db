"""The bus between processes: Redis Streams with consumer groups.

    publish  XADD with an exact MAXLEN, XTRIM by age      take  XAUTOCLAIM of stale entries, then XREADGROUP
    ack      XACK                                         a group is created on first use, at the oldest entry

If Redis is out of memory, the stream's old entries are dropped to fit the new one. A stream without writes expires.

If Redis loses a stream, through a restart or a flush, its entries are lost and the group is created again. A failed
connection raises `Unavailable`, and the next call reconnects.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Sequence
from contextlib import asynccontextmanager
from typing import Any

import redis.asyncio
from redis.exceptions import ConnectionError as RedisConnectionError
from redis.exceptions import OutOfMemoryError, ReadOnlyError, RedisError, ResponseError
from redis.exceptions import TimeoutError as RedisTimeoutError

from edgora.ports.bus import Delivery
from edgora.wire.errors import Refused, Unavailable
from edgora.wire.urls import ESCAPE_FIX, shown_url

_FIELD = b"d"
"""The name of the only field of a stream entry."""
_MAX_WAIT_MS = 5_000
"""The longest that `take` blocks. The socket timeout must be well above this."""
_SOCKET_TIMEOUT_S = 15.0
_ENTRIES_WHEN_FULL = 4
"""A stream is trimmed to this many entries when Redis is out of memory."""
_EXPIRY_S = 3_600
"""A stream expires this long after its last write."""


class RedisBus:
    """Redis streams under one key prefix, each limited to `kept` entries and an age of `kept_ms`.

    An entry that is not acknowledged within `stale_ms` is delivered again.
    """

    def __init__(
        self, url: str, *, prefix: str = "edgora", kept: int = 1024, kept_ms: int = 60_000, stale_ms: int = 5_000
    ) -> None:
        try:
            self._redis = redis.asyncio.from_url(
                url, protocol=2, socket_timeout=_SOCKET_TIMEOUT_S, socket_connect_timeout=5.0
            )
        except ValueError:  # its text quotes the part that it stumbled over, often a password
            fix = f"write redis://host:port/0; {ESCAPE_FIX}"
            raise Refused(f"redis url {shown_url(url)!r} is malformed", field="redis", fix=fix) from None
        self._prefix = prefix
        self._max_entries = kept
        self._max_age_ms = kept_ms
        self._stale_ms = stale_ms
        self._known_groups: set[tuple[str, str]] = set()
        """The (topic, group) pairs that are known to exist in Redis."""
        self._closed = False

    async def publish(self, topic: str, data: bytes) -> None:
        key = self._key(topic)
        async with self._translate_errors():
            try:
                entry_id = await self._add(key, data)
            except OutOfMemoryError:
                await self._redis.xtrim(key, maxlen=_ENTRIES_WHEN_FULL, approximate=False)
                entry_id = await self._add(key, data)
            oldest_ms = int(entry_id.partition(b"-")[0]) - self._max_age_ms  # entry ids begin with Redis's time in ms
            await self._redis.xtrim(key, minid=str(max(0, oldest_ms)), approximate=False)
            await self._redis.expire(key, _EXPIRY_S)

    async def _add(self, key: str, data: bytes) -> bytes:
        entry_id: Any = await self._redis.xadd(key, {_FIELD: data}, maxlen=self._max_entries, approximate=False)
        return bytes(entry_id)

    async def take(self, topic: str, group: str, consumer: str, *, limit: int, wait_ms: int) -> Sequence[Delivery]:
        async with self._translate_errors():
            await self._ensure_group(topic, group)
            try:
                return await self._take(self._key(topic), group, consumer, limit, wait_ms)
            except ResponseError as error:
                if not str(error).startswith(("NOGROUP", "UNBLOCKED")):
                    raise
                # Redis has lost the stream, and the group with it.
                self._known_groups.discard((topic, group))
                await self._ensure_group(topic, group)
                return await self._take(self._key(topic), group, consumer, limit, wait_ms)

    async def _take(self, key: str, group: str, consumer: str, limit: int, wait_ms: int) -> list[Delivery]:
        """Claim stale entries, scanning from the oldest ("0-0"). Fill up to `limit` with undelivered ones (">")."""
        claimed: Any = await self._redis.xautoclaim(key, group, consumer, self._stale_ms, "0-0", count=limit)
        stale = _deliveries(claimed[1])  # the reply is (next cursor, entries, ...)
        if len(stale) >= limit:
            return stale
        if (task := asyncio.current_task()) is not None and task.cancelling():
            raise asyncio.CancelledError  # the Redis client may have swallowed the cancellation
        # Redis takes BLOCK 0 as "for ever". None leaves BLOCK out, which does not wait.
        block_ms = min(wait_ms, _MAX_WAIT_MS) if wait_ms > 0 and not stale else None
        command = self._redis.xreadgroup(group, consumer, {key: ">"}, count=limit - len(stale), block=block_ms)
        reply: Any = await _cancellable(command)
        return stale + [delivery for _, entries in reply or () for delivery in _deliveries(entries)]

    async def ack(self, topic: str, group: str, ids: Sequence[str]) -> None:
        if ids:
            async with self._translate_errors():
                await self._redis.xack(self._key(topic), group, *ids)

    async def close(self) -> None:
        if not self._closed:
            self._closed = True
            await self._redis.aclose()

    def _key(self, topic: str) -> str:
        return f"{self._prefix}.{topic}"

    async def _ensure_group(self, topic: str, group: str) -> None:
        if (topic, group) in self._known_groups:
            return
        try:
            await self._redis.xgroup_create(self._key(topic), group, id="0", mkstream=True)
        except ResponseError as error:
            if not str(error).startswith("BUSYGROUP"):  # BUSYGROUP: the group exists already
                raise
        self._known_groups.add((topic, group))

    @asynccontextmanager
    async def _translate_errors(self) -> AsyncIterator[None]:
        if self._closed:
            raise Unavailable("the bus is closed")
        try:
            yield
        except (RedisConnectionError, RedisTimeoutError, OSError) as error:
            raise Unavailable(f"redis cannot be reached: {error}") from error
        except RedisError as error:
            if isinstance(error, ReadOnlyError):  # after a failover, only new connections lead to the new primary
                await self._redis.connection_pool.disconnect()
            raise Unavailable(f"redis refused: {error}") from error


async def _cancellable(command: Awaitable[Any]) -> Any:
    """Await a blocking command. The Redis client can swallow a cancellation, so cancel until the command ends."""
    task = asyncio.ensure_future(command)
    try:
        await asyncio.wait((task,))
    finally:
        while not task.done():
            task.cancel()
            await asyncio.wait((task,), timeout=0.05)
    return task.result()


def _deliveries(entries: Any) -> list[Delivery]:
    """Convert a reply's entries to deliveries. Skip entries without fields, which were trimmed while pending."""
    return [Delivery(id_.decode(), fields[_FIELD]) for id_, fields in entries if fields and _FIELD in fields]
