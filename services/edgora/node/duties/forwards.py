"""Sends a small input to a distant executor or checker as soon as it is named, which saves the delay of its request.

If this server runs a verified call ahead of the ledger, its likely checkers get the input at once.
"""

import logging
from contextlib import suppress

from edgora.market.duties import forwards_owed, likely_checkers
from edgora.node.data.peer_answers import PeerAnswers
from edgora.node.data.peers import Peers
from edgora.node.duties.workers import TaskWorkers
from edgora.node.view.member import Member
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import Unavailable
from edgora.wire.market.events import TaskAssigned
from edgora.wire.market.transactions import Offer
from edgora.wire.tasks import peer

_log = logging.getLogger("edgora.duty.forwards")

_MAX_BYTES = 2**16
"""Its receiver asks all the same, so the input travels twice."""


def _key(offer_id: bytes, server: int) -> bytes:
    return offer_id + server.to_bytes(2, "big")


class Forwards:
    name = "forwards"

    def __init__(self, member: Member, peers: Peers, answers: PeerAnswers) -> None:
        self._member, self._peers, self._answers = member, peers, answers
        answers.take_pushed = peers.take_pushed
        self.says = "no input has been sent ahead"
        self._alarm = member.follower.wakeup_on(TaskAssigned, concerns=self._is_distant)
        self._workers = TaskWorkers(_log, "input not sent ahead", lambda: None)

    def _is_distant(self, event: object) -> bool:
        if not isinstance(event, TaskAssigned):
            return False
        checkers = self._member.market.execution.state.checkers_of(event.offer_id)
        return any(map(self._peers.is_distant, (event.executor, *(checker.server for checker in checkers))))

    async def run(self) -> None:
        sent: set[tuple[bytes, int]] = set()
        try:
            while True:
                await self._alarm.wait()
                self._alarm.clear()
                owed = set(forwards_owed(self._member.market, self._member.index))
                for offer_id, server in sorted(owed - sent):
                    if (key := _key(offer_id, server)) not in self._workers and self._peers.is_distant(server):
                        self._workers.start(key, self._push(offer_id, server))
                sent = owed
        finally:
            await self._workers.stop()

    def send_ahead(self, offer_id: bytes, offer: Offer) -> None:
        """Give a task that is being ordered to the servers that the ledger is likely to name as its checkers."""
        for server in likely_checkers(self._member.market, offer_id, offer):
            if (key := _key(offer_id, server)) not in self._workers:
                self._workers.start(key, self._push_ahead(offer_id, offer, server))

    async def _push_ahead(self, offer_id: bytes, offer: Offer, server: int) -> None:
        with suppress(Unavailable):  # it begins when it is named
            answer = await self._answers.input_for(server, peer.GetInputShared(offer_id, 0))
            await self._peers.check_ahead(server, offer, answer)

    async def _push(self, offer_id: bytes, server: int) -> None:
        task = self._member.market.task(offer_id)
        if task is not None and task.offer.input_octets <= _MAX_BYTES:
            answer = await self._answers.answer(server, encode(peer.GetInputShared(offer_id, 0)))
            self.says = f"an input was sent ahead to server {server}"
            with suppress(Unavailable):  # that server asks for it anyway
                await self._peers.push_input(server, offer_id, answer)
