"""Notices when the bus, this node's allocator or the preferred policy stops answering.

Tasks are then still assigned, by the built-in greedy plan, so nothing else would show it.
"""

import asyncio
from contextlib import suppress

from edgora.market.reasons import skipped_sentence
from edgora.node.duties.duty import BUS_BATCH_SIZE, BUS_GROUP, BUS_RETRY_S, BUS_WAIT_MS
from edgora.node.duties.rounds import Rounds
from edgora.node.view.follower import AppliedBlock
from edgora.node.view.member import Member
from edgora.ports.bus import Bus, CrewReport, crew_topic
from edgora.wire.encoding.codec import decode
from edgora.wire.errors import Unavailable, WireError
from edgora.wire.market.events import RoundClosed, RoundOpened
from edgora.wire.troubles import Trouble

_SILENCE_MS = 20_000
"""The bus and the allocator each give a sign of life about every five seconds."""
_MISSED_ROUNDS = 2
"""One late answer is no fault."""
_MISS_KEPT_MS = 120_000
"""Without further rounds nobody knows whether the policy is back, so misses are forgotten after this time."""
_NO_ANSWER = frozenset(("LATE", "LATE_ARRIVAL", "BUSY", "FAILED"))
"""The reasons for a skipped round that are not the policy's own choice."""
_MEANWHILE = "other plans decide the rounds"


class AllocatorWatch:
    """The `Duty` that reads the allocator's reports, and counts the rounds that the preferred policy misses."""

    name = "allocator"

    def __init__(self, member: Member, bus: Bus, rounds: Rounds, *, has_own_service: bool) -> None:
        """Without `has_own_service`, the bus is inside this process, and no report is expected."""
        self._member, self._bus, self._rounds, self._has_own_service = member, bus, rounds, has_own_service
        self._bus_ms = self._report_ms = member.clock.now_ms()
        self._report = CrewReport()
        self._missed, self._missed_ms, self._miss_reason, self._missed_policy = 0, 0, "", ""
        self.says = "no report yet" if has_own_service else "no service is expected"
        member.follower.listen(self._on_block)

    async def run(self) -> None:
        if not self._has_own_service:
            await asyncio.Future()
        while True:
            try:
                await self._read_reports()
            except Unavailable as error:
                self.says = f"the bus is unreachable: {error.detail}"
                await asyncio.sleep(BUS_RETRY_S)

    async def _read_reports(self) -> None:
        topic, consumer = crew_topic(self._member.index), str(self._member.index)
        deliveries = await self._bus.take(topic, BUS_GROUP, consumer, limit=BUS_BATCH_SIZE, wait_ms=BUS_WAIT_MS)
        now = self._member.clock.now_ms()
        if deliveries or now - self._bus_ms > 2 * BUS_WAIT_MS:  # without the bus, it could not report
            self._report_ms = now
        self._bus_ms, self.says = now, "reads the allocator's reports"
        if deliveries:
            with suppress(WireError):
                self._report = decode(deliveries[-1].data, CrewReport)
            await self._bus.ack(topic, BUS_GROUP, [delivery.id for delivery in deliveries])

    def _on_block(self, block: AppliedBlock) -> None:
        events = [item.event for item in block.events]
        unasked = {event.instance.round for event in events if isinstance(event, RoundOpened)}
        for event in events if self._member.market.params.prefer else ():
            if isinstance(event, RoundClosed) and event.choices and event.round not in unasked:
                self._count(event, block.stored.block.header.time_ms)

    def _count(self, closed: RoundClosed, time_ms: int) -> None:
        params = self._member.market.params
        skips = [skip.reason for skip in self._rounds.skipped.get(closed.round) or () if skip.policy == params.prefer]
        proposers = {part.policy for part in closed.accepted} | {part.policy for part in closed.refused}
        # Above a floor, a policy rightly keeps a poor plan to itself, which only its own node hears of.
        is_silent = skips[0].code in _NO_ANSWER if skips else not params.floor_bps
        self._missed = self._missed + 1 if is_silent and params.prefer not in proposers else 0
        self._missed_ms, self._missed_policy = time_ms, params.prefer
        self._miss_reason = f" ({skipped_sentence(skips[0])})" if skips else ""

    def broken(self) -> dict[str, Trouble]:
        """Return the first part that fails, with its trouble. Each part needs those before it."""
        now, prefer = self._member.clock.now_ms(), self._member.market.params.prefer
        if self._has_own_service and now - self._bus_ms > _SILENCE_MS:
            fix = "start it, or check the node's --redis"
            return {"bus": Trouble(f"the bus (Redis) does not answer, so {_MEANWHILE}", fix)}
        if self._bus_ms - self._report_ms > _SILENCE_MS:
            fix = "start it, or look into its log"
            return {"allocator": Trouble(f"the allocator gives no sign of life, so {_MEANWHILE}", fix)}
        if self._report.trouble:
            return {"policy": Trouble(self._report.trouble[:500])}
        if self._missed >= _MISSED_ROUNDS and self._missed_policy == prefer and now - self._missed_ms < _MISS_KEPT_MS:
            cause = f"the preferred policy {prefer} has not answered the last {self._missed} rounds{self._miss_reason}"
            fix = "look into the allocator's log, and at its host's load"
            return {"policy": Trouble(f"{cause}, so {_MEANWHILE}", fix)}
        return {}
