"""Reports the server of a channel's cancelled pack if it does not answer, so that the user can repeat its calls soon."""

import asyncio
import logging

from edgora.market.duties import abandoned_packs
from edgora.node.data.peers import Peers
from edgora.node.duties.workers import TaskWorkers
from edgora.node.view.member import Member
from edgora.wire.errors import Unavailable
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.events import CancelAsked
from edgora.wire.market.transactions import Silent

_log = logging.getLogger("edgora.duty.silences")

_ANSWER_S = 1.0
"""A server that f + 1 validators wait longer for loses the pay for that pack."""


class Silences:
    name = "silences"

    def __init__(self, member: Member, peers: Peers) -> None:
        self._member, self._peers = member, peers
        self.says = "no channel has lost its server"
        self._alarm = member.follower.wakeup_on(CancelAsked)
        self._workers = TaskWorkers(_log, "pack not watched", lambda: None)

    async def run(self) -> None:
        try:
            while True:
                self._alarm.clear()
                for offer_id, executor in abandoned_packs(self._member.market).items():
                    if offer_id not in self._workers and executor != self._member.index:
                        self._workers.start(offer_id, self._watch(Silent(offer_id), executor))
                await self._alarm.wait()
        finally:
            await self._workers.stop()

    async def _watch(self, report: Silent, executor: int) -> None:
        while not self._member.predict(Kind.SILENT, report).code:
            try:
                await asyncio.wait_for(self._peers.describe(executor), _ANSWER_S)
            except TimeoutError, Unavailable:
                self.says = f"server {executor} was reported silent"
                await self._member.submit_tx(Kind.SILENT, report)
            await asyncio.sleep(_ANSWER_S / 2)
