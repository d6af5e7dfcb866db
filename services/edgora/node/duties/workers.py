"""Workers: one asyncio task for each ledger task that a duty is working on."""

import asyncio
import logging
from collections.abc import Callable, Container, Coroutine
from functools import partial

from edgora.foundation.stopping import cancel_and_wait
from edgora.wire.errors import EdgoraError


class TaskWorkers:
    """A duty's workers by offer id. A failed worker is logged and removed; the duty decides whether to retry."""

    def __init__(self, log: logging.Logger, failure_message: str, on_end: Callable[[], None]) -> None:
        """`failure_message` is the log message for a failed worker. `on_end` is called whenever a worker ends."""
        self._log, self._failure_message, self._on_end = log, failure_message, on_end
        self._tasks: dict[bytes, asyncio.Task[None]] = {}

    def __len__(self) -> int:
        return len(self._tasks)

    def __contains__(self, offer_id: bytes) -> bool:
        return offer_id in self._tasks

    def start(self, offer_id: bytes, work: Coroutine[object, object, None]) -> None:
        task = asyncio.ensure_future(work)
        self._tasks[offer_id] = task
        task.add_done_callback(partial(self._on_done, offer_id))

    def _on_done(self, offer_id: bytes, task: asyncio.Task[None]) -> None:
        del self._tasks[offer_id]
        self._on_end()
        error = None if task.cancelled() else task.exception()
        if isinstance(error, EdgoraError):
            self._log.warning(
                self._failure_message, extra={"task": offer_id, "code": error.code, "detail": error.detail}
            )
        elif error is not None:
            self._log.error(self._failure_message, extra={"task": offer_id}, exc_info=error)

    def keep_only(self, wanted: Container[bytes]) -> None:
        """Cancel every worker whose offer id is not in `wanted`."""
        for offer_id, task in self._tasks.items():
            if offer_id not in wanted:
                task.cancel()

    def cancel(self, offer_id: bytes) -> None:
        if (task := self._tasks.get(offer_id)) is not None:
            task.cancel()

    async def stop(self) -> None:
        await cancel_and_wait(*self._tasks.values())
