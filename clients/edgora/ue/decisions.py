"""Tells development nodes what a fleet's devices have decided, and which plan each task has followed.

The nodes then name the algorithm behind a task. A node that is down gets the report later, and one that takes none causes
no error.
"""

import asyncio
import time
from collections import deque
from collections.abc import Iterable, Sequence
from itertools import islice

import httpx2
import msgspec

from edgora.allocator import papers
from edgora.allocator.fleet.instances import pack_instance
from edgora.allocator.fleet.mining import SlotInstance, SlotObservation
from edgora.outbound.clients import async_http_client
from edgora.ue.miner import MinedSlot
from edgora.ue.plan import Mining
from edgora.ue.records import TaskRecord
from edgora.ue.replanning import Wave
from edgora.wire import rest

_PAUSE_S = 1.0
"""The least time between two reports."""
_TIMEOUT_S = 5.0
_MAX_UNSENT = 1_024

_News = rest.Decision | rest.FollowedChoice


class DecisionReporter:
    """Collects a fleet's decisions. `run` sends them."""

    def __init__(self, urls: Iterable[str], addresses: Sequence[str], mining: Mining) -> None:
        """`urls` are the nodes', and `addresses` the devices'."""
        self._unsent = {url: deque[_News](maxlen=_MAX_UNSENT) for url in urls}
        self._has_news = asyncio.Event()
        self._addresses, self._policy, self._beta = addresses, mining.policy, mining.beta
        self._paper, _ = papers.split_policy_name(mining.policy, "privacy")
        self._told_tasks: set[int] = set()

    def note_task(self, record: TaskRecord, waves: Sequence[Wave]) -> None:
        """Note the plan that a task follows, once the task has an id."""
        followed = record.followed
        if followed is not None and record.task is not None and record.number not in self._told_tasks:
            self._told_tasks.add(record.number)
            plan = waves[followed.wave].plan
            if not plan.fallback:
                paper, share = plan.policy.partition(":")[0], followed.phi_met
                self._add(
                    rest.FollowedChoice(
                        task=record.task, paper=paper, algorithm=plan.policy, share=share, server=followed.server
                    )
                )

    def note_slot(self, slot: MinedSlot) -> None:
        """Note a mining device's decision."""
        paper = papers.paper(self._paper)
        seen = SlotObservation(slot.new_kb, slot.waiting_kb, slot.good, slot.level)
        self._add(
            rest.Decision(
                paper=self._paper,
                algorithm=self._policy,
                kind="slot",
                number=slot.number,
                time_ms=time.time_ns() // 1_000_000,
                measure=paper.measure,
                value=slot.reward,
                baseline=paper.baseline or None,
                baseline_value=slot.baseline_reward,
                placements=[rest.Placement(ue=self._addresses[slot.ue], share=float(slot.sent))],
                instance=pack_instance(self._paper, SlotInstance(self._addresses[slot.ue], self._beta, seen)),
            )
        )

    def note_puzzle(self, task: str) -> None:
        """Note the task that a mining device has sent."""
        self._add(rest.FollowedChoice(task=task, paper=self._paper, algorithm=self._policy, share=1.0))

    def _add(self, news: _News) -> None:
        for unsent in self._unsent.values():
            unsent.append(news)
        self._has_news.set()

    async def run(self) -> None:
        """Send what is new, until cancelled."""
        async with async_http_client(timeout=_TIMEOUT_S) as http:
            while self._unsent:
                await self._has_news.wait()
                self._has_news.clear()
                await self._send_all(http)
                await asyncio.sleep(_PAUSE_S)

    async def flush(self) -> None:
        """Send what is left, without waiting for the end of a pause."""
        if any(self._unsent.values()):
            async with async_http_client(timeout=_TIMEOUT_S) as http:
                await self._send_all(http)

    async def _send_all(self, http: httpx2.AsyncClient) -> None:
        await asyncio.gather(*(self._send(http, url) for url in list(self._unsent)))

    async def _send(self, http: httpx2.AsyncClient, url: str) -> None:
        unsent = self._unsent.get(url, deque())
        while news := list(islice(unsent, rest.MAX_REPORTED)):
            report = rest.FleetReport(
                decisions=[item for item in news if isinstance(item, rest.Decision)],
                tasks=[item for item in news if isinstance(item, rest.FollowedChoice)],
            )
            try:
                response = await http.post(
                    f"{url}/v1/dev/decisions",
                    content=msgspec.json.encode(report),
                    headers={"Content-Type": "application/json"},
                )
            except httpx2.HTTPError:
                return
            if response.status_code == 404:  # no development node
                self._unsent.pop(url, None)
                return
            if response.status_code in {429, 503}:
                return
            for item in news:
                if unsent and unsent[0] is item:  # else it has made room for newer ones meanwhile
                    unsent.popleft()
