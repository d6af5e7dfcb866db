"""Makes a read linearizable: it sees every write that was committed anywhere before the read began (ledger.md 8).

A block is committed once a quorum has prepared it. Any two quorums share a correct validator, so once this node has
executed what each of some quorum reports as prepared, it has executed that block. It takes the first quorum that it
has caught up with, not the highest report: a validator that reports too much then delays nobody.
"""

import asyncio
from contextlib import suppress

from edgora.node.data.peers import Peers
from edgora.node.view.follower import Follower
from edgora.wire.errors import Unavailable, Unknown
from edgora.wire.ledger.blocks import quorum

TIMEOUT_MS = 5_000
"""How long a read waits for the validators' reports, and for this node to catch up with them."""
_ASK_AGAIN_MS = 250
"""A view change may drop a prepared block, so a report that is not reached by then is asked for again."""


class LinearReads:
    def __init__(self, follower: Follower, peers: Peers) -> None:
        self._follower, self._peers = follower, peers
        self._polling = asyncio.Lock()
        """One poll runs at a time and serves all reads that arrived before it, so readers cannot flood the links."""
        self._polls_begun = 0
        self._last_good_poll = 0
        self._heard: set[int] = set()
        """The validators that have answered the latest poll."""

    async def catch_up(self) -> None:
        """Wait until the follower has every block that is committed by now.

        Raises Unavailable if no quorum of validators answers, and Unknown if this node does not catch up in time.
        """
        arrived_in = self._polls_begun
        try:
            async with asyncio.timeout(TIMEOUT_MS / 1000), self._polling:
                while self._last_good_poll <= arrived_in:
                    await self._poll()
        except TimeoutError:
            if len(self._heard) < quorum(len(self._follower.executor.members.server_ids)):
                raise self._no_quorum(len(self._heard)) from None
            raise Unknown(f"this node did not catch up with a quorum in {TIMEOUT_MS} ms", fix="try again") from None

    async def _poll(self) -> None:
        self._polls_begun += 1
        self._heard = set()
        members = self._follower.executor.members
        epoch, servers = members.epoch, members.server_ids
        needed, reached, failed = quorum(len(servers)), 0, 0
        calls = [asyncio.create_task(self._catch_up_with(server)) for server in servers]
        try:
            for call in asyncio.as_completed(calls):
                if await call:
                    reached += 1
                else:
                    failed += 1
                if reached == needed:
                    break
                if len(servers) - failed < needed:
                    raise self._no_quorum(len(servers) - failed)
        finally:
            for task in calls:
                task.cancel()
        if self._follower.executor.members.epoch == epoch:  # or else other validators may have committed more
            self._last_good_poll = self._polls_begun

    async def _catch_up_with(self, server: int) -> bool:
        """Wait until the follower has what a validator reports. Return False if the validator does not answer."""
        while True:
            try:
                height = await self._peers.prepared_height(server)
            except Unavailable:
                return False
            self._heard.add(server)
            with suppress(Unknown):
                await self._follower.reach(height, _ASK_AGAIN_MS)
                return True

    def _no_quorum(self, heard: int) -> Unavailable:
        needed = quorum(len(self._follower.executor.members.server_ids))
        return Unavailable(
            f"{heard} of {needed} validators were heard; a linear read needs a quorum",
            fix="read locally, or try again when links are back",
        )
