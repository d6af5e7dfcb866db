"""Gets the validators to report the chain's head when a task waits for that (contracts.md 9)."""

import asyncio
from contextlib import suppress

from edgora.node.data.peers import Peers
from edgora.node.serving.submissions import ChainWatch
from edgora.node.view.member import Member, wait_at_most
from edgora.wire.errors import Unavailable

_GAP_MS = 1_000
"""Validators remember a request for much longer, so one serves all tasks that arrive meanwhile."""


class HeadRequests:
    """A `ChainWatch` for any server. A validator files its own Head, which the others follow; a seller must ask."""

    def __init__(self, member: Member, own: ChainWatch, peers: Peers) -> None:
        self._member, self._own, self._peers = member, own, peers
        self._asked_ms = 0

    async def look(self) -> None:
        validators, now_ms = self._member.follower.executor.members.server_ids, self._member.clock.now_ms()
        if self._member.index in validators:
            await self._own.look()
        elif abs(now_ms - self._asked_ms) >= _GAP_MS:
            self._asked_ms = now_ms
            await wait_at_most(_GAP_MS / 1000, asyncio.gather(*map(self._ask, validators)))

    async def _ask(self, validator: int) -> None:
        with suppress(Unavailable):
            await self._peers.want_head(validator)
