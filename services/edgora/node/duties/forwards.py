"""Sends a small input to a distant executor as soon as it is assigned, which saves the delay of its request."""

import logging
from contextlib import suppress

from edgora.market.duties import forwards_owed
from edgora.node.data.peer_answers import PeerAnswers
from edgora.node.data.peers import Peers
from edgora.node.duties.workers import TaskWorkers
from edgora.node.view.member import Member
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import Unavailable
from edgora.wire.market.events import TaskAssigned
from edgora.wire.tasks import peer

__all__ = ["Forwards"]

_log = logging.getLogger("edgora.duty.forwards")

_MAX_BYTES = 2**16
"""The executor asks all the same, so the input travels twice."""


class Forwards:
    name = "forwards"

    def __init__(self, member: Member, peers: Peers, answers: PeerAnswers) -> None:
        self._member, self._peers, self._answers = member, peers, answers
        answers.take_pushed = peers.take_pushed
        self.says = "no input has been sent ahead"
        self._alarm = member.follower.wakeup_on(TaskAssigned, concerns=self._is_distant)
        self._workers = TaskWorkers(_log, "input not sent ahead", lambda: None)

    def _is_distant(self, event: object) -> bool:
        return isinstance(event, TaskAssigned) and self._peers.is_distant(event.executor)

    async def run(self) -> None:
        sent: set[tuple[bytes, int]] = set()
        try:
            while True:
                await self._alarm.wait()
                self._alarm.clear()
                owed = set(forwards_owed(self._member.market, self._member.index))
                for offer_id, executor in sorted(owed - sent):
                    if offer_id not in self._workers and self._peers.is_distant(executor):
                        self._workers.start(offer_id, self._push(offer_id, executor))
                sent = owed
        finally:
            await self._workers.stop()

    async def _push(self, offer_id: bytes, executor: int) -> None:
        task = self._member.market.task(offer_id)
        if task is not None and task.offer.input_octets <= _MAX_BYTES:
            answer = await self._answers.answer(executor, encode(peer.GetInputShared(offer_id, 0)))
            self.says = f"an input was sent ahead to server {executor}"
            with suppress(Unavailable):  # the executor asks for it anyway
                await self._peers.push_input(executor, offer_id, answer)
