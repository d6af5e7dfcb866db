"""Remembers which servers could take each task that waits."""

from collections.abc import Sequence

from edgora.market.model import rules
from edgora.market.model.execution import Execution
from edgora.market.model.records import Task
from edgora.wire.market.transactions import LiveServer, OpenTask


class PlacementCache:
    """A cache of the live servers that could take each OPEN task, ignoring room and deadline.

    It keeps blocks cheap when thousands of open tasks find no server.
    """

    def __init__(self) -> None:
        self._cache_key: tuple[object, ...] = ()
        self._cache: dict[bytes, tuple[Task, OpenTask, tuple[tuple[int, int], ...]]] = {}

    def drop_if_stale(self, execution: Execution, sellers: Sequence[LiveServer]) -> None:
        """Clear the cache if rules, adverts, admissions, convictions or bans have changed, or if most of its entries are stale."""
        terms = tuple((s.id, s.speed, s.ask, s.uplink, s.forward, execution.counts(s.id)) for s in sellers)
        state = execution.state
        cache_key = (
            execution.version,
            terms,
            tuple(state.terms.values()),
            tuple(state.terms.ordered()),
            execution.engines(),
            # Whether a task can do without these follows from the time, and from the others' sizes.
            (convicted := execution.convicted_strangers()) and (convicted, execution.now_ms, tuple(sellers)),
            *state.bans.ordered(),
        )
        if cache_key != self._cache_key or len(self._cache) > 2 * len(execution.state.open) + 64:
            self._cache_key, self._cache = cache_key, {}

    def servers_for(
        self, execution: Execution, task: Task, sellers: Sequence[LiveServer]
    ) -> tuple[tuple[int, int], ...]:
        """Return (index in `sellers`, milliseconds needed) for each server that could take the task."""
        cached = self._cache.get(task.offer_id)
        # Records are immutable, so the task has not changed. A reopened one's servers also depend on the time.
        if cached is not None and cached[0] is task and not (task.reopened and execution.rules.standings):
            return cached[2]
        open_task = execution.as_open(task)
        source = next((seller for seller in sellers if seller.id == open_task.source), None)
        options = tuple(
            (index, rules.pair_ms(open_task, seller, source))
            for index, seller in enumerate(sellers)
            if open_task.fine_price >= seller.fine_ask
            and (source is not None or seller.id == open_task.source)
            and seller.id not in open_task.excluded
            and rules.pair_value(open_task, seller, source) >= 0
        )
        self._cache[task.offer_id] = (task, open_task, options)
        return options

    def open_task(self, task: Task) -> OpenTask:
        """The task as a round sees it. Call `servers_for` first."""
        return self._cache[task.offer_id][1]
