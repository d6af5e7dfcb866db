"""Accompanies the load of a live experiment: injects its faults, and notes the nodes' costs and their view changes."""

import asyncio
import math
import time
from collections import Counter, defaultdict
from collections.abc import Awaitable, Mapping, Sequence
from typing import Any

import numpy as np

from edgora.allocator.experiment.pieces import Cell, Columns
from edgora.allocator.outcomes import RunOutcome
from edgora.deploy.misses import WRONG_RESULT
from edgora.deploy.reports.ledger_events import TimedEvent
from edgora.deploy.scenario import PlannedFault
from edgora.lab.experiments.asking import ask, clock_ahead_ms
from edgora.lab.experiments.fault_schedule import Change, FaultSchedule
from edgora.lab.experiments.node_costs import Costs, read_costs, spent
from edgora.ports.faults import Faults
from edgora.ue.records import FleetRun
from edgora.wire import rest
from edgora.wire.market.events import Event, ServerNotLive, SlowRunJudged, Verdict

_SAMPLE_S = 2.0
"""A node that is killed takes with it the costs since its last sample."""
_LAST_TRIES = 10


class Watch:
    """One run. Call `begin` at the moment from which its arrivals count."""

    def __init__(self, planned: Sequence[PlannedFault]) -> None:
        self._planned = planned
        self.begun = asyncio.Event()
        self._began_s, self._began_ms, self._length_s = 0.0, 0, 0.0
        self._nodes: list[int] = []
        self._samples: list[list[Costs | None]] = []
        self._changes: Sequence[Change] = ()
        self._views_ms: dict[int, int] = {}
        """When the first node entered each view."""
        self.events: Sequence[TimedEvent] = ()
        """The ledger's events during the run, by this machine's clock. The caller enters them afterwards."""

    def begin(self) -> None:
        self._began_s, self._began_ms = time.monotonic(), time.time_ns() // 1_000_000
        self.begun.set()

    def _now_s(self) -> float:
        return time.monotonic() - self._began_s

    async def during(self, load: Awaitable[FleetRun], urls: Mapping[int, str], faults: Faults | None) -> FleetRun:
        """Return the load's result. Whatever ends it, the nodes are healed first. A fault that fails ends it."""
        self._nodes, addresses = list(urls), list(urls.values())
        schedule = FaultSchedule(self._planned, faults, self._now_s) if faults else None

        async def sample() -> None:
            await self.begun.wait()
            while True:
                self._samples.append(await read_costs(addresses))
                await asyncio.sleep(_SAMPLE_S)

        async def inject() -> None:
            await self.begun.wait()
            if schedule is not None:
                await schedule.follow()

        sending, injecting = asyncio.ensure_future(load), asyncio.create_task(inject())
        tasks = sending, injecting, asyncio.create_task(sample())
        try:
            await asyncio.gather(sending, injecting)
        finally:
            for task in tasks:
                task.cancel()
            try:
                if schedule is not None:
                    await schedule.heal()  # first, because the load may need the nodes to end
                    self._changes = schedule.done
            finally:
                await asyncio.gather(*tasks, return_exceptions=True)
        self._length_s = self._now_s()
        for _ in range(_LAST_TRIES):  # a node that was killed may still be starting
            self._samples.append(await read_costs(addresses))
            if all(last or not first for first, last in zip(self._samples[0], self._samples[-1], strict=True)):
                break
            await asyncio.sleep(_SAMPLE_S)
        await asyncio.gather(*map(self._read_views, addresses))
        return sending.result()

    async def _read_views(self, url: str) -> None:
        ahead_ms, views = await clock_ahead_ms(url), await ask(url, "/v1/views", rest.ViewHistory)
        for step in views.items if views else ():
            if step.step == "ENTERED":
                at_ms = step.at_ms - ahead_ms
                self._views_ms[step.view] = min(at_ms, self._views_ms.get(step.view, at_ms))

    def results(self, outcome: RunOutcome) -> tuple[dict[str, Cell], dict[str, Columns]]:
        """Return the run's further figures, and its tables `nodes` and `seconds`."""
        answered = sum(task.latency_ms is not None for task in outcome.tasks)
        # Without its first or last sample, a node's costs would be those of a part of the run.
        by_node = [own if own[0] and own[-1] else [None] * len(own) for own in zip(*self._samples, strict=True)]
        samples = list(zip(*by_node, strict=True))
        nodes: dict[str, Sequence[int | float | None]] = {**spent(samples), "node": self._nodes}
        seconds = self._seconds(outcome)
        figures: dict[str, Cell] = {name: sum(seconds[name]) for name in ("wrong", "view_changes", "fines")}
        for name, column in nodes.items():
            known = [value for value in column if value is not None]
            if name == "memory_bytes":
                figures["node_memory_bytes"] = max(known, default=None)
            elif name != "node":  # a sum without one of the nodes would look cheap
                figures[f"{name}_per_task"] = sum(known) / answered if answered and len(known) == len(column) else None
        common: Columns = {
            "wall_s": [round(self._length_s, 1)] * len(self._nodes),
            "results": [answered] * len(self._nodes),
        }
        return figures, {"nodes": {**nodes, **common}, "seconds": seconds}

    def _seconds(self, outcome: RunOutcome) -> dict[str, list[Any]]:
        """A result counts in the second in which it came, and a task without one in that of its arrival."""
        latencies = defaultdict[int, list[float]](list)
        counts = defaultdict[str, Counter[int]](Counter)
        for task in outcome.tasks:
            arrival_s = int(task.arrival_ms // 1000)
            counts["sent"][arrival_s] += 1
            if task.latency_ms is None:
                counts["wrong" if task.reason == WRONG_RESULT else "failed"][arrival_s] += 1
            else:
                latencies[int((task.arrival_ms + task.latency_ms) // 1000)].append(task.latency_ms)
        counts["results"].update({second: len(own) for second, own in latencies.items()})
        for at_ms in self._views_ms.values():
            counts["view_changes"][(at_ms - self._began_ms) // 1000] += 1
        for timed in self.events:
            counts["fines"] += {(timed.time_ms - self._began_ms) // 1000: len(_fined(timed.event))}
        faults = self._faults_by_second()
        end_s = max(self._length_s, outcome.until_ms / 1000)  # a node may tell any time
        eventful = [*faults, *(second for own in counts.values() for second in own if second <= end_s)]
        rows = range(1 + max([math.ceil(outcome.until_ms / 1000) - 1, *eventful]))
        return {
            "second": list(rows),
            **{name: [counts[name][second] for second in rows] for name in ("sent", "results", "failed", "wrong")},
            **{
                f"latency_p{share}_ms": [
                    float(np.percentile(latencies[second], share)) if second in latencies else None for second in rows
                ]
                for share in (50, 95)
            },
            **{name: [counts[name][second] for second in rows] for name in ("view_changes", "fines")},
            "faults": ["; ".join(faults.get(second, ())) for second in rows],
        }

    def _faults_by_second(self) -> dict[int, list[str]]:
        """A fault counts in each second that it touches, so that a short one is not lost."""
        found, began = defaultdict[int, list[str]](list), {}
        for change in self._changes:
            if change.kind:
                began[change.node] = change
            elif fault := began.pop(change.node, None):
                for second in range(int(fault.at_s), int(change.at_s) + 1):
                    found[second].append(f"{fault.kind} node {fault.node}")
        return found


def _fined(event: Event) -> set[int]:
    if isinstance(event, Verdict | SlowRunJudged):
        return {part.server for part in event.penalties}
    return {event.server} if isinstance(event, ServerNotLive) and event.reason.code == "GUILTY" else set()
