"""Stops a server's sales while it cannot work in time, and the others can (market.md 4).

A slow task proves nothing, because its user or its source may be the cause. It only makes the server test a part of its
host (`self_tests`). That part is *sick* if it is slow, and a quorum of other members are far quicker at that time.
So hosts that are all overloaded keep selling, and the quickest quorum always does.
"""

import asyncio
import logging
from collections.abc import Mapping
from math import ceil

from edgora.market.duties import audits_owed, runs_owed
from edgora.node.data.peers import Peers
from edgora.node.runs.self_tests import NEVER_MS, SelfTests
from edgora.node.view.member import Member
from edgora.wire.errors import Unavailable
from edgora.wire.market.terms import TOKEN_CAPACITY, WHOLE_CORE
from edgora.wire.tasks.peer import TestedPart
from edgora.wire.troubles import Trouble

_log = logging.getLogger("edgora.duty.fitness")
_SLOW_MS: Mapping[TestedPart, int] = {"processor": 2_500, "disk": 1_000, "blocks": 2_000}
_FAR_QUICKER = 4
_RECOVERY = 2
"""A sick part that is still slow is compared again only once it is so many times quicker than it was."""
_CONFIRMING_S = 2.0
"""A finding counts only if it is made again this much later."""
_REST_S = 10.0
"""The pause between two examinations of one part."""


class Fitness:
    """Examines the parts that a task has put in doubt, and the sick ones until they are well."""

    name = "fitness"

    def __init__(self, member: Member, tests: SelfTests, peers: Peers) -> None:
        self._member, self._tests, self._peers = member, tests, peers
        self.says = "nothing is slow"
        self._doubts = {part: asyncio.Event() for part in _SLOW_MS}
        self._findings: dict[TestedPart, Trouble | None] = dict.fromkeys(_SLOW_MS)
        self._sick_ms = dict.fromkeys(_SLOW_MS, 0)
        """Each part's time when it was last found far slower than a quorum."""

    def doubt(self, part: TestedPart) -> None:
        self._doubts[part].set()

    def trouble(self) -> Trouble | None:
        """Return why this server must not sell, and the cure; None if it may."""
        finding = next(filter(None, self._findings.values()), None)
        return finding if finding and len(self._other_sellers()) >= self._member.market.execution.q else None

    def _other_sellers(self) -> list[int]:
        execution = self._member.market.execution
        selling = (each.id for each in execution.sellers() if each.capacity > TOKEN_CAPACITY)
        return [server for server in selling if server != self._member.index and execution.counts(server)]

    async def run(self) -> None:
        async with asyncio.TaskGroup() as watchers:
            for part in _SLOW_MS:
                watchers.create_task(self._watch(part))

    async def _watch(self, part: TestedPart) -> None:
        while True:
            was_sick = bool(self._findings[part])
            if not was_sick:
                await self._doubts[part].wait()
            self._doubts[part].clear()
            if bool(await self._examine(part)) != was_sick:
                await asyncio.sleep(_CONFIRMING_S)
                if bool(finding := await self._examine(part)) != was_sick:
                    self._note(part, finding)
            await asyncio.sleep(_REST_S)

    def _note(self, part: TestedPart, finding: Trouble | None) -> None:
        self._findings[part] = finding
        self.says = str(next(filter(None, self._findings.values()), "nothing is slow"))
        if finding:
            _log.warning("this server takes no tasks", extra={"detail": str(finding)})
        else:
            _log.info("this server is no longer slower than a quorum", extra={"part": part})

    async def _examine(self, part: TestedPart) -> Trouble | None:
        """Return what ails the part, if anything. The others are troubled only if a first test is slow."""
        first_ms = await self._own_ms(part)
        if first_ms < _SLOW_MS[part]:
            return None
        if self._findings[part] and _RECOVERY * first_ms > self._sick_ms[part]:  # a peer that is busy cures nothing
            return self._describe(part, first_ms)
        own_ms, bars_ms = await asyncio.gather(self._own_ms(part), self._bars_ms(part))
        _log.info("host compared", extra={"part": part, "took_ms": own_ms, "sick_above_ms": bars_ms})
        is_sick = sum(own_ms > bar_ms for bar_ms in bars_ms) >= self._member.market.execution.q
        if is_sick:
            self._sick_ms[part] = own_ms
        return self._describe(part, own_ms) if is_sick else None

    async def _own_ms(self, part: TestedPart) -> int:
        """Return this server's time, without what its own tasks explain."""
        if part != "processor":
            return await self._tests.measure(part) or 0
        share = self._due_share()
        took_ms = share and await self._tests.measure(part)
        return round((took_ms or 0) * min(share, self._due_share()))

    def _due_share(self) -> float:
        """The part of a core that is left for a test. A paced server promises none."""
        market, index = self._member.market, self._member.index
        offers = [run.offer for run in runs_owed(market, index)] + [audit.offer for audit in audits_owed(market, index)]
        return min(1, self._cores_of(index) / (1 + sum(offer.cores for offer in offers)))

    def _cores_of(self, server: int) -> float:
        terms = self._member.market.terms(server)
        return terms.cores / WHOLE_CORE if terms else 0

    async def _bars_ms(self, part: TestedPart) -> list[int]:
        """Ask one after another, because servers that share a host would slow each other's tests."""
        return [await self._bar_ms(server, part) for server in self._other_sellers()]

    async def _bar_ms(self, server: int, part: TestedPart) -> int:
        """Return the time above which this server is far slower than another."""
        try:
            timing = await self._peers.self_test(server, part)
        except Unavailable:  # it is away, slow, or of a release that does not know the question
            return NEVER_MS
        # By a clock that is ahead, punctual blocks look old.
        ahead_ms = max(0, self._member.clock.now_ms() - timing.now_ms) if part == "blocks" else 0
        share = min(1, self._cores_of(server) or 1) if part == "processor" else 1
        return max(_SLOW_MS[part], round(_FAR_QUICKER * timing.took_ms * share)) + ahead_ms

    def _describe(self, part: TestedPart, took_ms: int) -> Trouble:
        took = f"{took_ms / 1000:.0f} s"
        if part == "processor":
            return Trouble(
                f"it gets at most {ceil(100_000 / took_ms)} % of the processor time that it sells", "relieve its host"
            )
        if part == "blocks":
            return Trouble(f"it applies blocks {took} late", "check its host's load, its disk and its links")
        if took_ms == NEVER_MS:
            return Trouble(
                f"it cannot write to its disk ({self._tests.write_error})", "free or repair the disk of its data"
            )
        return Trouble(f"a small write takes {took} here", "check the disk of its data")
