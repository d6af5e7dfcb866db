"""Derives what policies learn from out of a market's events and state. It only reads, between blocks."""

from collections import deque
from collections.abc import Mapping

from edgora.market.model.records import Task
from edgora.market.queries import MarketView
from edgora.wire.market.events import ResultFiled, TaskEnded
from edgora.wire.market.experience import MAX_ENDED, EndedTask, Experience, RunningTask
from edgora.wire.market.transactions import PAID_CODES, TaskState


class Experiences:
    """Collects the tasks that end from one round to the next."""

    def __init__(self) -> None:
        self._ended = deque[EndedTask](maxlen=MAX_ENDED)

    def note(self, market: MarketView, event: ResultFiled | TaskEnded) -> None:
        """Take an event of the market's last block. A task ends with its result, and does not wait for an audit."""
        task = market.task(event.offer_id)
        if task is None or task.state in {TaskState.OPEN, TaskState.ASSIGNED}:  # it gets another run
            return
        if isinstance(event, ResultFiled) or task.result is None:
            self._ended.append(_as_ended(task))

    def take(self, market: MarketView, round_: int, node: int, delays_us: Mapping[int, int]) -> Experience:
        """Return the message for a round. `delays_us` are those between `node` and the others."""
        ended = tuple(self._ended)
        self._ended.clear()
        running = tuple(
            RunningTask(task.executor, task.offer.fuel_limit, task.assigned_ms + task.expected_ms)
            for task in market.tasks(TaskState.ASSIGNED)
            if task.executor is not None
        )
        reputations = tuple((server.id, server.desired_ms, server.actual_ms) for server in market.servers())
        return Experience(round_, ended, running, reputations, tuple((node, *other) for other in delays_us.items()))


def _as_ended(task: Task) -> EndedTask:
    result = task.result
    end_ms = task.ended_ms if result is None else result.done_ms
    is_timed = task.executor is not None and not task.offer.is_channel
    return EndedTask(
        task.offer_id,
        task.executor,
        fuel_used=result.filing.fuel_used if result is not None and result.filing.code in PAID_CODES else None,
        latency_ms=max(0, end_ms - task.opened_ms),  # `done_ms` is by the clocks of other servers
        run_ms=max(0, end_ms - task.assigned_ms) if is_timed else None,
        missed=task.cause not in {0, TaskState.CANCELLED},
    )
