"""The workers of one node's allocator, which start and stop as the ledger's preference changes (market.md 4)."""

import asyncio
import logging
from collections.abc import Callable, Iterable
from typing import NamedTuple

from edgora.allocator.allocd.worker import SOLE_NODE, AllocatorWorker, Role, WorkerStatus
from edgora.allocator.policies import is_bundled
from edgora.ports.bus import Bus, CrewReport, PolicyNotice, crew_topic, policies_topic
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.errors import EdgoraError, Unavailable, WireError
from edgora.wire.market.votes import Preference

_log = logging.getLogger(__name__)
_GROUP = "crew"
_RETRY_S, _RESTART_S = 0.5, 30.0


class Assignment(NamedTuple):
    """What one worker does."""

    role: Role
    policy: str
    floor_bps: int


class Crew:
    """Runs the scenario's policies until the node's `PolicyNotice` asks for others."""

    def __init__(
        self,
        bus: Bus,
        node: int,
        make_worker: Callable[[Assignment], AllocatorWorker],
        *,
        policy: str,
        floor_bps: int,
        sole: str = "",
        known: Iterable[str] = (),
    ) -> None:
        """`policy` is the server's own, and `sole` the scenario's. `known` are others that the scenario names."""
        self._bus, self._node, self._make_worker = bus, node, make_worker
        self._own = Assignment("grants" if sole else "compete", policy, floor_bps)
        self._sole = [Assignment("sole", sole, floor_bps)] if sole else []
        self._known = {policy, sole, *known}
        self._notice = PolicyNotice()
        self._configured = [*self._sole, self._own] if node == SOLE_NODE else [self._own]
        self._workers = {assignment: make_worker(assignment) for assignment in self._configured}
        self._tasks: dict[Assignment, asyncio.Task[None]] = {}
        self._failures: dict[Assignment, str] = {}
        """Why each worker has last ended."""

    def status(self) -> WorkerStatus:
        """Return the status of the first worker."""
        return next(iter(self._workers.values())).status

    async def run(self) -> None:
        """Work until cancelled. Raises what the worker of a configured policy raises."""
        try:
            async with asyncio.TaskGroup() as group:
                while True:
                    for assignment in self._workers.keys() - self._tasks.keys():
                        self._tasks[assignment] = group.create_task(self._work(assignment, self._workers[assignment]))
                    if (notice := await self._newest_notice()) != self._notice:
                        self._follow(notice)
        except ExceptionGroup as failures:
            raise failures.exceptions[0] from None

    async def _work(self, assignment: Assignment, worker: AllocatorWorker) -> None:
        while True:
            try:
                return await worker.run()
            except EdgoraError as error:
                if assignment in self._configured and self._notice.voted is None:
                    raise
                self._failures[assignment] = error.detail
                # What the ledger asks for must not end the service, which also plans and runs jobs.
                _log.warning("the preferred policy starts again in %d s: %s", _RESTART_S, error.detail)
            await asyncio.sleep(_RESTART_S)

    async def _newest_notice(self) -> PolicyNotice:
        topic = policies_topic(self._node)
        try:
            if deliveries := await self._bus.take(topic, _GROUP, _GROUP, limit=4_096, wait_ms=1_000):
                await self._bus.ack(topic, _GROUP, [delivery.id for delivery in deliveries])
                await self._bus.publish(crew_topic(self._node), encode(CrewReport(self._trouble())))
                return decode(deliveries[-1].data, PolicyNotice)
        except Unavailable:  # the workers report that
            await asyncio.sleep(_RETRY_S)
        except WireError as error:
            _log.warning("a notice of the preferred policies is unreadable: %s", error.detail)
        return self._notice

    def _trouble(self) -> str:
        """Return why a policy that the ledger wants is not running, or ""."""
        voted = self._notice.voted
        for name in (voted.policy, voted.grants_policy) if voted else ():
            if not self._is_allowed(name):
                return f"the preferred policy {name} is not run; name it in the allocator's scenario"
        for assignment, worker in self._workers.items():
            if assignment in self._failures and not worker.status.engine_ready:
                cause = f"the policy {assignment.policy} has failed: {self._failures[assignment]}"
                return f"{cause}; mend it, or vote for another one"
        return ""

    def _follow(self, notice: PolicyNotice) -> None:
        self._notice = notice
        paused: list[Assignment] = []
        if notice.voted is not None:
            active = self._assignments_for(notice.voted)
        elif notice.stands_in:
            active = self._configured + self._sole
        else:  # a stand-in stays loaded for the next time
            active = self._configured
            paused = [assignment for assignment in self._sole if assignment in self._workers]
        self._workers = {each: self._workers.get(each) or self._make_worker(each) for each in active + paused}
        for assignment, worker in self._workers.items():
            worker.is_paused = assignment not in active
        for assignment in self._tasks.keys() - self._workers.keys():
            self._tasks.pop(assignment).cancel()

    def _assignments_for(self, voted: Preference) -> list[Assignment]:
        preferred, own = self._if_allowed(voted.policy), self._own.policy
        rounds = Assignment(
            "sole" if preferred and not voted.floor_bps else "rounds", preferred or own, voted.floor_bps
        )
        grants = self._own._replace(role="grants", policy=self._if_allowed(voted.grants_policy) or own)
        if rounds.role == "rounds" and rounds.policy == grants.policy:
            return [rounds._replace(role="compete")]
        return [rounds, grants]

    def _is_allowed(self, name: str) -> bool:
        return not name or name in self._known or is_bundled(name)

    def _if_allowed(self, name: str) -> str:
        """Return the name, or "" if it is code that the operator has not named. A vote must cause no import."""
        if self._is_allowed(name):
            return name
        _log.warning("the ledger prefers the policy %r, which is not run; name it in this allocator's scenario", name)
        return ""
