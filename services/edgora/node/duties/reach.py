"""Reports a server that gets tasks although its REST port does not answer, so that others get them (market.md 4).

Behind a closed port a server still connects outwards, votes and computes. But its users wait for each result until they
ask another holder.
"""

import asyncio
import logging

from edgora.node.data.directory import Directory
from edgora.node.view.member import Member
from edgora.ports.files import PeerApi
from edgora.wire.errors import EdgoraError
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.events import Event, TaskAssigned
from edgora.wire.market.transactions import Absent

_log = logging.getLogger("edgora.duty.reach")
_TIMEOUT_S = 4.0
_PAUSE_S = 5.0
_MAX_ANSWER_BYTES = 4096


class Reach:
    """Calls the servers that have been given a task, and goes on calling those that do not answer."""

    name = "reach"

    def __init__(self, member: Member, directory: Directory, http: PeerApi) -> None:
        self._member, self._directory, self._http = member, directory, http
        self._due: set[int] = set()
        self._alarm = member.follower.wakeup_on(TaskAssigned, concerns=self._note)
        self.says = "all servers that get tasks answer"

    def _note(self, event: Event) -> bool:
        assert isinstance(event, TaskAssigned)
        self._due.add(event.executor)
        return True

    async def run(self) -> None:
        while True:
            self._alarm.clear()
            if not self._due:
                await self._alarm.wait()
            due, self._due = sorted(filter(self._is_watched, self._due)), set()
            answers = await asyncio.gather(*map(self._answers, due))
            unreached = [server for server, has_answered in zip(due, answers, strict=True) if not has_answered]
            self._due.update(unreached)
            named = ", ".join(map(str, unreached))
            self.says = (
                f"no answer at the REST port of server {named}" if named else "all servers that get tasks answer"
            )
            for report in map(Absent, unreached):
                if not self._member.predict(Kind.UNREACHED, report).code:
                    _log.warning("a server's REST port does not answer", extra={"server": report.server})
                    await self._member.submit_tx(Kind.UNREACHED, report)
            await asyncio.sleep(_PAUSE_S)

    def _is_watched(self, server: int) -> bool:
        own, execution = self._member.index, self._member.market.execution
        has_a_say = execution.validator_index(own) is not None
        return has_a_say and server != own and any(live.id == server for live in execution.live())

    async def _answers(self, server: int) -> bool:
        if (document := self._directory.get(server)) is None:
            return True  # we do not know yet where to ask
        try:
            await self._http.get(document.endpoint, "/healthz", _MAX_ANSWER_BYTES, _TIMEOUT_S)
        except EdgoraError:
            return False
        return True
