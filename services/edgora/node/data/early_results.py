"""Decides which results a holder takes before its ledger has their task, and for how long it keeps them (market.md 5).

Rule 1: only the trusted source of a short call may send one, and it replaces no other copy.
Rule 2: the copy stays until the task has come, or can no longer be admitted. So `Held` promises what it always does.
Rule 3: each server has at most `MAX_EARLY` such copies here. For a further one it waits, like any executor.
"""

from typing import NamedTuple

from edgora.node.data.storage import EARLY_BYTES, EARLY_MS, Storage
from edgora.node.view.follower import AppliedBlock
from edgora.node.view.member import Member
from edgora.ports.blobs import StorageArea
from edgora.wire.encoding.codec import decode
from edgora.wire.market.events import TaskOpened
from edgora.wire.market.short_calls import is_short_call
from edgora.wire.market.transactions import LongOffer
from edgora.wire.tasks import peer

MAX_EARLY = 64
_AREAS = (StorageArea.RESULTS, StorageArea.LOGS)


class _Early(NamedTuple):
    server: int
    deadline_ms: int


class EarlyResults:
    def __init__(self, member: Member, storage: Storage) -> None:
        self._member, self._storage = member, storage
        self._kept: dict[bytes, _Early] = {}
        member.follower.listen(self._on_block)

    async def sweep(self) -> None:
        """Delete the copies whose task has not come in time. Only the ledger's time counts, since this node may lag."""
        now_ms = self._member.follower.header_time_ms
        for offer_id in [offer_id for offer_id, early in self._kept.items() if early.deadline_ms < now_ms]:
            if self._kept.pop(offer_id, None) is not None and not self._is_known(offer_id):
                for area in _AREAS:
                    await self._storage.delete(area, offer_id)

    def admit(self, caller: int, request: peer.HoldAhead) -> bytes | None:
        """Return the account whose quota takes the copy, or None if it is not taken early. Store it without a pause."""
        member, offer, offer_id = self._member, decode(request.offer, LongOffer), request.offer_id
        source, now_ms = member.market.server(caller), member.ledger_ms()
        if source is None or source.advert is None or not member.market.execution.is_trusted(caller):
            return None
        is_own_call = offer.source == caller and is_short_call(offer, source.advert.speed, member.market.rules)
        is_whole = request.offset == 0 and len(request.data) == request.total <= EARLY_BYTES
        is_new = not (offer_id in self._kept or self._is_known(offer_id))
        if not (
            is_own_call
            and is_whole
            and is_new
            and now_ms < offer.deadline_ms <= now_ms + EARLY_MS
            and sum(early.server == caller for early in self._kept.values()) < MAX_EARLY
            and not self._storage.has(StorageArea.RESULTS, offer_id)
            and offer.digest(member.genesis.market_domain()) == offer_id
        ):
            return None
        self._kept[offer_id] = _Early(caller, offer.deadline_ms)
        self._storage.expect_task(offer_id, offer.deadline_ms)
        return source.signer

    def _is_known(self, offer_id: bytes) -> bool:
        member = self._member
        return member.market.task(offer_id) is not None or member.follower.archive.tasks.peek(offer_id) is not None

    def _on_block(self, applied: AppliedBlock) -> None:
        if self._kept:
            for item in applied.events:
                if isinstance(item.event, TaskOpened) and self._kept.pop(item.event.offer_id, None) is not None:
                    for area in _AREAS:
                        self._storage.charge_to(area, item.event.offer_id, item.event.offer.ue)
