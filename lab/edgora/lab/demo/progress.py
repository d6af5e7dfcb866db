"""Shows how far the tasks of a run are."""

import asyncio
import time

from rich.console import Console

from edgora.ue.records import TaskRecord
from edgora.ue.story import describe_ending

_LINE_EVERY_S = 3.0


class TaskProgress:
    """Counts results and ends: in one line on a terminal, and in a line every few seconds in a pipe.

    With `verbose`, each finished task gets a line.
    """

    def __init__(self, console: Console, total: int, *, verbose: bool) -> None:
        self._console = console
        self._total = total
        self._verbose = verbose
        self._ended: set[int] = set()
        self._answered: set[int] = set()
        self.all_answered = asyncio.Event()
        """Set once no task waits for its result any more. Most then still wait to be paid."""
        self._start = self._printed = time.monotonic()
        self.status = console.status(self._counts())

    def _counts(self) -> str:
        return f"{self._total} tasks: {len(self._answered)} answered, {len(self._ended)} paid or refunded"

    def update(self, record: TaskRecord) -> None:
        if record.done or "delivered" in record.seen_ms:
            self._answered.add(record.number)
            if len(self._answered) == self._total:
                self.all_answered.set()
        if record.done:
            self._ended.add(record.number)
        self.status.update(self._counts())
        if not (self._verbose or self._console.is_terminal) and time.monotonic() - self._printed >= _LINE_EVERY_S:
            self._printed = time.monotonic()
            self._console.out(self._counts(), highlight=False)
        if self._verbose and record.done:
            self._console.print(
                f"{time.monotonic() - self._start:6.1f} s  task {record.number:2d}  device {record.device:<14}  "
                f"{record.kernel:<10} {record.state:<9} {describe_ending(record)}",
                markup=False,
                highlight=False,
                soft_wrap=True,
            )
