"""Tells this node's allocator which policies the ledger wants of it (market.md 4)."""

import asyncio

from edgora.node.view.follower import AppliedBlock
from edgora.node.view.member import Member, wait_at_most
from edgora.ports.bus import Bus, PolicyNotice, policies_topic
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import Unavailable
from edgora.wire.market.events import RoundClosed
from edgora.wire.market.instances import SOLE_NODE

_REPEAT_S = 5.0
"""A notice is repeated for an allocator that has restarted."""
_MISSED_ROUNDS = 2
"""Others stand in once server 0 has missed so many rounds in a row. One late answer is not worth loading a policy."""


class PolicyNotices:
    """The `Duty` that publishes a `PolicyNotice` whenever it changes."""

    name = "policies"

    def __init__(self, member: Member, bus: Bus) -> None:
        self._member, self._bus = member, bus
        self._missed_rounds = 0
        self._notice = PolicyNotice()
        self._changed = asyncio.Event()
        self.says = "not started"
        member.follower.listen(self._on_block)

    def _on_block(self, block: AppliedBlock) -> None:
        params = self._member.market.params
        for item in block.events if params.prefer and not params.floor_bps else ():
            if isinstance(item.event, RoundClosed):
                answered = {(part.server, part.policy) for part in item.event.accepted if part.placed}
                self._missed_rounds = 0 if (SOLE_NODE, params.prefer) in answered else self._missed_rounds + 1
        if self._wanted() != self._notice:
            self._changed.set()

    def _wanted(self) -> PolicyNotice:
        market = self._member.market
        if (voted := market.execution.state.preference) is not None:
            return PolicyNotice(voted)
        return PolicyNotice(stands_in=self._missed_rounds >= _MISSED_ROUNDS)

    async def run(self) -> None:
        while True:
            self._changed.clear()
            self._notice = notice = self._wanted()
            self.says = "a quorum's preference holds" if notice.voted else "the founders' preference holds"
            if notice.stands_in:
                self.says += f"; server {SOLE_NODE} does not propose it, so the other validators are asked"
            try:
                await self._bus.publish(policies_topic(self._member.index), encode(notice))
            except Unavailable as error:
                self.says = f"the bus is unreachable: {error.detail}"
            await wait_at_most(_REPEAT_S, self._changed.wait())
