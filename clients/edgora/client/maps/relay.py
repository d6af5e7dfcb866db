"""Keeps the user's code in the thread that has called `run`, though the attempts have threads of their own.

Callbacks and journals may belong to one thread, as a window or a connection to SQLite does.
"""

from collections.abc import Callable
from contextlib import closing
from functools import partial
from queue import SimpleQueue
from typing import Any, NamedTuple

from edgora.client.network.steps import Done, Flow, InThread, OpenLock, ReadJournal, Step, Tell, WriteJournal, flow_of


class _Request(NamedTuple):
    step: Step
    answers: SimpleQueue[Any]


class _CallerLeft(Exception):
    pass


_PERFORM_IT_YOURSELF = object()


class Relay:
    def __init__(self, post: Callable[[Any], None], run: Callable[[Flow[Any]], Any]) -> None:
        self._post, self._run = post, run
        self._open: set[SimpleQueue[Any]] = set()

    def around(self, flow: Flow[Any]) -> Flow[Any]:
        """Return a flow for another thread. It posts each step that reaches the user's code, and waits for `serve`."""
        self._open.add(answers := SimpleQueue[Any]())
        return self._relayed(flow, answers)

    def serve(self, report: object) -> bool:
        """Perform what was posted, if it is such a step."""
        if not isinstance(report, _Request):
            return False
        try:
            report.answers.put(self._run(flow_of(report.step)))
        except Exception as error:
            report.answers.put(error)
        return True

    def close(self) -> None:
        """End each flow at its next such step. One that waited for ever could keep the client from signing."""
        for answers in self._open.copy():
            answers.put(_CallerLeft())

    def release(self) -> None:
        """Let each flow go on without the caller, and perform such steps in its own thread."""
        for answers in self._open.copy():
            answers.put(_PERFORM_IT_YOURSELF)

    def _relayed(self, flow: Flow[Any], answers: SimpleQueue[Any]) -> Flow[Any]:
        answer = None
        try:
            with closing(flow):
                while True:
                    step = flow.send(answer)
                    is_users = isinstance(step, Tell | Done | OpenLock | ReadJournal | WriteJournal)
                    answer = yield InThread(partial(self._ask, _Request(step, answers))) if is_users else step
                    if answer is _PERFORM_IT_YOURSELF:
                        answers.put(answer)  # for its next such step
                        answer = yield step
        except StopIteration as end:
            return end.value
        finally:
            self._open.discard(answers)

    def _ask(self, request: _Request) -> Any:
        self._post(request)
        if isinstance(answer := request.answers.get(), Exception):
            raise answer
        return answer
