"""Reports an unreachable server in an ABSENT transaction, so that its tasks are reassigned at once (market.md 3).

A server counts as absent only if its link to this validator is down. A server that is merely slow stays connected and keeps its
tasks.
"""

import asyncio
import logging

from edgora.market.audits.absent_auditors import awaited_auditors
from edgora.node.view.member import Member
from edgora.ports.consensus import Consensus, ConsensusStatus, VoterView
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.transactions import Absent, code_name

_log = logging.getLogger("edgora.duty.absences")
POLL_S = 1.0
"""The polling interval."""
SILENT_MS = 5_000
"""How long a disconnected validator must be silent to count as absent. A restart usually takes less time."""
_IDLE_SILENT_MS = 60_000
"""The same for a seller without tasks. Its absence has harmed nobody yet, and each report doubles its next penalty."""


class AbsenceDuty:
    """Reports the absent servers that this validator notices."""

    name = "absences"

    def __init__(self, member: Member, consensus: Consensus) -> None:
        self._member, self._consensus = member, consensus
        self.says = "nobody who has tasks is away"
        """The duty's status line, which /v1/status shows."""
        self._unlinked_since_ms: dict[int, int] = {}

    async def run(self) -> None:
        """Poll the state of the links and report absent servers, until cancelled."""
        while True:
            member = self._member
            if self._watched():
                status = await self._consensus.status()
                for voter in status.voters:
                    server = member.market.execution.state.signers.get(voter.address)
                    if server is not None and _is_absent(voter):
                        await self._report(Absent(server))
                for seller in self._absent_without_vote(status):
                    await self._report(Absent(seller))
            else:
                self._unlinked_since_ms = {}
            await asyncio.sleep(POLL_S)

    def _watched(self) -> set[int]:
        """Return the servers that have tasks, and the live ones that are no validators."""
        execution = self._member.market.execution
        sellers = {server.id for server in execution.live() if execution.validator_index(server.id) is None}
        return sellers | self._busy()

    def _busy(self) -> set[int]:
        execution = self._member.market.execution
        state = execution.state
        tasks = (state.tasks[offer_id] for offer_id in state.assigned)
        checkers = (each for offer_id in state.assigned | state.done for each in state.checkers_of(offer_id))
        return {task.executor for task in tasks if task.executor is not None}.union(
            (checker.server for checker in checkers if checker.is_at_work),
            *(awaited_auditors(execution, state.tasks[offer_id]) for offer_id in state.done),
        )

    def _absent_without_vote(self, status: ConsensusStatus) -> list[int]:
        """Return the watched servers that are no validators, and have had no link for too long."""
        if status.linked is None:
            return []
        now_ms = self._member.clock.now_ms()
        unlinked = self._watched() - {*status.linked, *(voter.index for voter in status.voters)}
        since_ms = {server: self._unlinked_since_ms.get(server, now_ms) for server in unlinked}
        self._unlinked_since_ms = since_ms
        busy = self._busy()
        return sorted(
            each for each, ms in since_ms.items() if now_ms - ms > (SILENT_MS if each in busy else _IDLE_SILENT_MS)
        )

    async def _report(self, absent: Absent) -> None:
        if self._member.predict(Kind.ABSENT, absent).code:
            return  # the ledger would refuse it: the server has no task, or we have already reported it
        receipt = await self._member.submit_tx(Kind.ABSENT, absent)
        self.says = f"server {absent.server} was reported away"
        _log.warning("server is away", extra={"server": absent.server, "rule": code_name(receipt.code)})


def _is_absent(voter: VoterView) -> bool:
    """`voter.last_heard_ms` is a duration: the time since we last heard from the validator."""
    return not voter.connected and voter.last_heard_ms is not None and voter.last_heard_ms > SILENT_MS
