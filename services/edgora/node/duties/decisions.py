"""Keeps the newest decisions of the papers' algorithms, as allocators and fleets tell them (`rest.Decision`).

They are advice to readers, and change nothing on the ledger. They are kept in memory. Their sums, each with its
newest decision, are also saved in the journal.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Iterator
from heapq import merge
from itertools import count

import msgspec
from cachetools import FIFOCache

from edgora.foundation.decoding import prepared
from edgora.node.duties.duty import consume
from edgora.node.view.member import Member
from edgora.node.view.tallies import RunningTally
from edgora.ports.bus import DECISIONS_TOPIC, Bus
from edgora.ports.journal import Journal
from edgora.wire import rest
from edgora.wire.errors import Refused

_log = logging.getLogger("edgora.duty.decisions")
MAX_PAPERS = 16
MAX_DECISIONS = 200
"""The decisions that are kept of each paper."""
MAX_TASKS = 8_192
"""The tasks for which a fleet's word is kept."""
_MOST_TALLIES, _MOST_UNCOUNTED = 64, 64
_JOURNAL_KEY = "tallies"
_SAVE_PAUSE_S = 5
"""A kill loses the decisions of at most so many seconds."""
_decoder = msgspec.json.Decoder(prepared(rest.Decision))


class DecisionLog:
    """The `Duty` that reads decisions from the bus. Each has a number that rises in the order of arrival."""

    name = "decisions"

    def __init__(self, member: Member, bus: Bus, journal: Journal | None = None) -> None:
        self._member, self._bus, self._journal = member, bus, journal
        self.says = "no algorithm has told of a decision yet"
        self._by_paper = FIFOCache[str, deque[tuple[int, rest.Decision]]](MAX_PAPERS)
        self._numbers = count(1)
        self._tallies = FIFOCache[tuple[object, ...], RunningTally](_MOST_TALLIES)
        self._uncounted = FIFOCache[tuple[object, ...], rest.Decision](_MOST_UNCOUNTED)
        """Those of which the ledger has yet to say whether they count. A newer proposal replaces its author's older one."""
        self.followed = FIFOCache[str, rest.FollowedChoice](MAX_TASKS)
        """By task id: what a fleet says that the task followed."""
        self._is_unsaved = asyncio.Event()
        self._restore()

    async def run(self) -> None:
        index = self._member.index
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._keep_saving())
                await consume(self, self._bus, DECISIONS_TOPIC, index, self._on_message, group=f"node{index}")
        finally:
            self._count_decided()
            self._save()

    async def _keep_saving(self) -> None:
        while True:
            await self._is_unsaved.wait()
            await asyncio.sleep(_SAVE_PAUSE_S)
            self._count_decided()
            self._save()

    def _save(self) -> None:
        if self._journal is not None and self._is_unsaved.is_set():
            self._journal.put(_JOURNAL_KEY, msgspec.msgpack.encode(list(self._tallies.values())))
        self._is_unsaved.clear()

    def _restore(self) -> None:
        if self._journal is None or (saved := self._journal.get(_JOURNAL_KEY)) is None:
            return
        try:
            tallies = msgspec.msgpack.decode(saved, type=prepared(list[RunningTally]))
        except msgspec.DecodeError, UnicodeDecodeError:
            _log.warning("the saved sums of decisions do not decode, and begin anew")
            return
        for tally in tallies:
            if tally.newest is not None:
                self._tallies[_tally_key(tally.newest)] = tally
                self._decisions_of(tally.newest.paper).append((next(self._numbers), tally.newest))

    def _decisions_of(self, paper: str) -> deque[tuple[int, rest.Decision]]:
        return self._by_paper.setdefault(paper, deque(maxlen=MAX_DECISIONS))

    def _on_message(self, data: bytes) -> None:
        try:
            decision = _decoder.decode(data)
        except msgspec.DecodeError, UnicodeDecodeError:
            _log.warning("a decision does not decode", extra={"octets": len(data)})
            return
        servers = {placement.server for placement in decision.placements} - {None}
        # Anybody may try the planner with invented servers.
        if decision.kind != "plan" or any(server.id in servers for server in self._member.market.servers()):
            self._keep(decision)

    def add_report(self, report: rest.FleetReport) -> None:
        """Keep what a fleet reports. Raises Refused for a kind of decision that no device makes."""
        for position, decision in enumerate(report.decisions):
            if decision.kind != "slot":
                field = f"decisions[{position}].kind"
                raise Refused(
                    f"{field} is {decision.kind!r}, and devices decide only slots", field=field, fix="leave it out"
                )
        for decision in report.decisions:
            self._keep(decision)
        for choice in report.tasks:
            self.followed[choice.task] = choice

    def _keep(self, decision: rest.Decision) -> None:
        kept = self._decisions_of(decision.paper)
        if all(decision != other for _, other in kept):  # the bus and a fleet may both repeat themselves
            kept.append((next(self._numbers), decision))
            self._uncounted[decision.kind, decision.number, decision.algorithm, decision.proposer] = decision
            self._is_unsaved.set()
            self._count_decided()
        self.says = f"{decision.algorithm} has decided {decision.kind} {decision.number}"

    def _count_decided(self) -> None:
        for key, decision in list(self._uncounted.items()):
            if (took_effect := self._took_effect(decision)) is not None:
                del self._uncounted[key]
            if took_effect:
                self._count(decision)

    def _count(self, decision: rest.Decision) -> None:
        key = _tally_key(decision)
        tally = self._tallies[key] = self._tallies.pop(key, RunningTally())  # it becomes the newest
        # The ledger takes one proposal for each number, whereas fleets count their slots and plans anew.
        if decision.proposer is None or tally.newest is None or tally.newest.number != decision.number:
            tally.add(decision)
            self._is_unsaved.set()

    def tallies(self, paper: str) -> list[rest.Tally]:
        """Return the sums of all its decisions that took effect, also of those that are no longer kept."""
        self._count_decided()
        return [told for key, tally in self._tallies.items() if key[0] == paper and (told := tally.resource())]

    def papers(self) -> list[str]:
        return sorted(self._by_paper)

    def in_effect(self, paper: str) -> Iterator[tuple[int, rest.Decision]]:
        """Yield the paper's decisions that took effect, with their numbers, newest first."""
        return (entry for entry in reversed(self._by_paper.get(paper, ())) if self._took_effect(entry[1]))

    def newest_first(self) -> Iterator[rest.Decision]:
        """Yield all that is kept, also proposals that lost and fallbacks."""
        entries = merge(*map(reversed, self._by_paper.values()), key=lambda entry: -entry[0])
        return (decision for _, decision in entries)

    def _took_effect(self, decision: rest.Decision) -> bool | None:
        """A proposal did so only if the ledger names its policy and its validator as the winner. None: it names nobody."""
        archive, author = self._member.follower.archive, (decision.algorithm, decision.proposer)
        if decision.kind == "round":
            record = archive.rounds.get(decision.number)
            closed = None if record is None else record.closed
            return None if closed is None else (closed.policy, closed.winner) == author
        if decision.kind == "grants":
            race = archive.work_rounds.get(decision.number)
            return None if race is None else (race.opened.policy, race.opened.proposer) == author
        return not decision.is_fallback


def _tally_key(decision: rest.Decision) -> tuple[object, ...]:
    return decision.paper, decision.kind, decision.algorithm, decision.baseline, decision.measure
