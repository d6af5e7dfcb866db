"""Logs one line for each stage of a task whose source is this server: the server that its client uploaded to."""

import logging
from collections.abc import Callable, Iterable

import msgspec
from cachetools import FIFOCache

from edgora.telemetry.tracing import STALE_MS
from edgora.wire.market import events
from edgora.wire.market.transactions import ResultCode, TaskState

_log = logging.getLogger("edgora.task")
_MAX_TRACKED = 20_000
"""The maximum number of tasks that are tracked at once. Beyond it, the oldest task is dropped."""


class TaskLog:
    """Logs the stages of tasks from ledger events. Only a task's source logs them, so each line is written once."""

    def __init__(self, server: int, now_ms: Callable[[], int]) -> None:
        self._server, self._now_ms = server, now_ms
        self._own_tasks = FIFOCache[bytes, None](_MAX_TRACKED)
        """The offer ids of this source's unfinished tasks, as an ordered set."""

    def observe_block(self, timed_events: Iterable[tuple[int, msgspec.Struct]]) -> None:
        """Log the events of an applied block. `timed_events` holds (header time in ms, event) pairs.

        Events older than STALE_MS are not logged, because a starting node replays old blocks.
        """
        for time_ms, event in timed_events:
            if isinstance(event, events.TaskOpened) and event.offer.source == self._server:
                self._own_tasks[event.offer_id] = None
            if getattr(event, "offer_id", None) in self._own_tasks and self._now_ms() - time_ms <= STALE_MS:
                self._log_event(event)

    def _log_event(self, event: msgspec.Struct) -> None:
        match event:
            case events.TaskOpened():
                self._log_stage("task opened", event.offer_id, ue=event.offer.ue)
            case events.TaskAssigned():
                self._log_stage("task assigned", event.offer_id, executor=event.executor, round=event.round)
            case events.ResultFiled():
                self._log_stage(
                    "task computed", event.offer_id, executor=event.executor, result=ResultCode(event.code).name
                )
            case events.TaskEnded():  # the task stays tracked until its refund
                state = TaskState(event.state).name
                self._log_stage("task ended unpaid", event.offer_id, state=state, reason=event.reason.code)
            case events.TaskRefunded():
                self._log_stage("task refunded", event.offer_id)
                del self._own_tasks[event.offer_id]
            case events.TaskSettled():
                self._log_stage("task settled", event.offer_id, batch=event.batch_id)
                del self._own_tasks[event.offer_id]
            case _:
                pass

    def _log_stage(self, message: str, task: bytes, **fields: int | str | bytes) -> None:
        _log.info(message, extra={"task": task, **fields})
