"""The bulk that a node stores for others, and who may store how much of it (security.md).

An account proves itself by its signature on an upload, or by its task on the ledger. Everybody else is a stranger, and all
strangers share a small part of each room. In a full room what was used longest ago is deleted, but never what an open task
needs. A deleted module is fetched again from a server that has it.
"""

import asyncio
from collections.abc import Mapping

from edgora.market.records import FINISHED, UNFINISHED
from edgora.node.follower import Step
from edgora.node.holdings import Holdings, Owner
from edgora.node.member import Member
from edgora.node.threads import by_size
from edgora.ports.blobs import Blobs, Room
from edgora.wire.errors import TooMany
from edgora.wire.market_events import TaskOpened

__all__ = ["Storage"]

STRANGERS = 16
"""They share one part in so many."""
NOBODY, EARLIER = b"", ""
"""The owners of what no task names: of modules that this node fetched, and of inputs from before its start."""


class Storage:
    """Writes and deletes. To read, use `blobs`."""

    def __init__(self, member: Member, blobs: Blobs, quota: Mapping[Room, int]) -> None:
        """quota: octets of each room."""
        self._member, self.blobs = member, blobs
        needed = dict.fromkeys(Room, self._is_open) | {Room.MODULES: self._runs}
        self._known = {room: Holdings(quota[room] - quota[room] // STRANGERS, needed[room]) for room in Room}
        self._strangers = {room: Holdings(quota[room] // STRANGERS, needed[room]) for room in Room}
        self._gone: set[tuple[Room, bytes]] = set()
        """These files are deleted before the next one is written."""
        self._writing = asyncio.Lock()
        self._modules, self._modules_at = frozenset[bytes](), -1
        for room in Room:
            for stored in sorted(blobs.all(room), key=lambda stored: stored.stored_ms):
                payer = self._payer(stored.key)
                if payer or room is not Room.INPUTS:
                    self._known[room].enter(payer, stored.key, stored.octets)
                else:  # it may never become a task
                    self._strangers[room].enter(EARLIER, stored.key, stored.octets)
        member.follower.listen(self._opened)

    async def put(
        self, room: Room, key: bytes, data: bytes, owner: Owner | None = None, *, durable: bool = True
    ) -> None:
        """Raises TooMany. owner: None for what belongs to a task on the ledger, or to nobody.

        A write that has begun is finished, even if the caller is cancelled.
        """
        owner = self._payer(key) if owner is None else owner
        known, strangers = self._known[room], self._strangers[room]
        if isinstance(owner, bytes):
            self._gone |= {(room, name) for name in known.add(owner, key, len(data))}
            strangers.drop(key)
        elif key not in known:
            self._gone |= {(room, name) for name in strangers.add(owner, key, len(data))}
        await asyncio.shield(self._written(room, key, data, durable))

    async def _written(self, room: Room, key: bytes, data: bytes, durable: bool) -> None:
        async with self._writing:
            self._gone.discard((room, key))
            gone = self._gone.copy()
            try:
                await by_size(len(data), self._write, gone, room, key, data, durable)
            except BaseException:
                self._drop(room, key)
                raise
            self._gone -= gone
            if key not in self._known[room] and key not in self._strangers[room]:  # it lost its place meanwhile
                self._gone.add((room, key))

    def _write(self, gone: set[tuple[Room, bytes]], room: Room, key: bytes, data: bytes, durable: bool) -> None:
        for where, name in gone:
            self.blobs.delete(where, name)
        self.blobs.put(room, key, data, durable=durable)

    def _drop(self, room: Room, key: bytes) -> None:
        self._known[room].drop(key)
        self._strangers[room].drop(key)

    async def delete(self, room: Room, key: bytes) -> None:
        self._drop(room, key)
        await asyncio.to_thread(self.blobs.delete, room, key)

    def has(self, room: Room, key: bytes) -> bool:
        return (room, key) not in self._gone and self.blobs.has(room, key)

    def used(self, room: Room, key: bytes) -> None:
        """Somebody uses it now, so others are deleted before it."""
        self._known[room].used(key)
        self._strangers[room].used(key)

    def claim(self, room: Room, key: bytes, owner: bytes) -> None:
        """Give this account what a stranger uploaded, if it has room for it."""
        octets = self._strangers[room].size_of(key)
        if octets:
            try:
                gone = self._known[room].add(owner, key, octets)
            except TooMany:
                return
            self._gone |= {(room, name) for name in gone}
            self._strangers[room].drop(key)

    def _opened(self, step: Step) -> None:
        for item in step.events:
            if isinstance(item.event, TaskOpened):
                offer = item.event.offer
                self.claim(Room.INPUTS, item.event.offer_id, offer.ue)
                self.claim(Room.MODULES, offer.module_digest, offer.ue)

    def _payer(self, key: bytes) -> bytes:
        """The account whose task this belongs to."""
        record = self._member.follower.archive.tasks.peek(key)
        return NOBODY if record is None else record.offer.ue

    def _is_open(self, key: bytes) -> bool:
        task = self._member.market.task(key)
        return task is not None and task.state not in FINISHED

    def _runs(self, module: bytes) -> bool:
        height = self._member.follower.height
        if self._modules_at != height:
            tasks = self._member.market.tasks(*UNFINISHED)
            self._modules, self._modules_at = frozenset(task.offer.module_digest for task in tasks), height
        return module in self._modules
