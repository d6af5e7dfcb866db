"""Computes independent pieces of work in local processes. `ports.workers.Workers` specifies `run`."""

import multiprocessing
import pickle
import signal
import traceback
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from multiprocessing.connection import Connection, wait
from typing import Any

from edgora.foundation.gc_at_start import collect_seldom
from edgora.ports.workers import MAX_ATTEMPTS, PieceLost

# Do not fork: the child could deadlock on a lock that another thread of the parent holds.
_CONTEXT = multiprocessing.get_context("spawn")
_EXIT_TIMEOUT_S = 5.0
"""How long a process has to exit after SIGTERM before it is killed."""


class ProcessWorkers:
    """A pool of up to `count` local processes. Each call of `run` starts its own and ends them."""

    def __init__(self, count: int) -> None:
        self.count = count

    def run[Item, Result](
        self, task: Callable[[Item], Result], items: Sequence[Item]
    ) -> Iterator[tuple[Item, Result | PieceLost]]:
        waiting = deque((item, 1) for item in items)  # (item, number of its next attempt)
        busy: dict[Connection, tuple[_Worker, Item, int]] = {}
        idle: list[_Worker] = []
        try:
            while waiting or busy:
                while waiting and len(busy) < self.count:
                    worker = idle.pop() if idle else _Worker()
                    item, attempt = waiting.popleft()
                    busy[worker.connection] = worker, item, attempt
                    worker.send_task(task, item)
                for ready in wait(list(busy)):
                    assert isinstance(ready, Connection)
                    worker, item, attempt = busy[ready]  # it stays there if its task has raised, and so is stopped
                    try:
                        result: Result = worker.receive_result()
                    except _WorkerDied:
                        del busy[ready]
                        exit_status = worker.stop()
                        if attempt < MAX_ATTEMPTS:
                            waiting.appendleft((item, attempt + 1))
                        else:
                            detail = f"the worker died on all {MAX_ATTEMPTS} attempts; last exit status {exit_status}"
                            yield item, PieceLost(detail)
                    else:
                        del busy[ready]
                        idle.append(worker)
                        yield item, result
        finally:
            busy_workers = [worker for worker, _, _ in busy.values()]
            for worker in idle + busy_workers:
                worker.stop()


class _WorkerDied(Exception):
    """Not an EOFError, because a task may raise that itself."""


class _Worker:
    """One process, which computes one item at a time."""

    def __init__(self) -> None:
        self.connection, child_end = _CONTEXT.Pipe()
        self._process = _CONTEXT.Process(target=_serve, args=(child_end,))
        self._process.start()
        child_end.close()  # so that the pipe reports EOF when the process exits

    def send_task[Item, Result](self, task: Callable[[Item], Result], item: Item) -> None:
        data = pickle.dumps((task, item))
        with suppress(OSError):  # the process has exited; `receive_result` reports that
            self.connection.send_bytes(data)

    def receive_result(self) -> Any:
        """Return the task's result. Raises the task's exception, or _WorkerDied if the process exited first."""
        try:
            data = self.connection.recv_bytes()
        except OSError, EOFError:
            raise _WorkerDied from None
        result, error = pickle.loads(data)  # noqa: S301 - from our own process
        if error is not None:
            raise error
        return result

    def stop(self) -> int | None:
        """Stop the process if it still runs, and return its exit status."""
        self.connection.close()
        self._process.terminate()
        self._process.join(_EXIT_TIMEOUT_S)
        if self._process.is_alive():
            self._process.kill()
            self._process.join()
        return self._process.exitcode


def _serve(connection: Connection) -> None:
    """The main loop of a worker process: run tasks until the parent closes the pipe."""
    # Ctrl-C goes to all processes of a terminal. The parent handles it.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    collect_seldom()
    with suppress(EOFError, OSError):
        while True:
            task, item = pickle.loads(connection.recv_bytes())  # noqa: S301 - from our parent
            try:
                answer = pickle.dumps((task(item), None))
            except Exception as error:
                error.add_note(traceback.format_exc())
                answer = pickle.dumps((None, error))
            connection.send_bytes(answer)
