"""Runs a function in a copy of this process. Starting a platform takes ten times as long as a trial on it."""

import gc
import os
import pickle
import signal
import traceback
from collections.abc import Callable
from typing import NoReturn

from edgora.wire.errors import Broken


def in_fork[T](work: Callable[[], T]) -> T:
    """Return what `work` returns there. Nothing else that it does to memory lasts. Raises Broken if it fails."""
    reading, writing = os.pipe()
    child = os.fork()
    if not child:
        _work_and_exit(work, writing)
    os.close(writing)
    try:
        with os.fdopen(reading, "rb") as pipe:
            data = pipe.read()
    finally:
        os.kill(child, signal.SIGKILL)  # after Ctrl-C it still runs
        os.waitpid(child, 0)
    if not data:
        raise Broken("a trial's process has died")
    failure, result = pickle.loads(data)  # noqa: S301 - from our own child
    if failure:
        raise Broken(f"a trial has failed: {failure}")
    answer: T = result
    return answer


def _work_and_exit(work: Callable[[], object], writing: int) -> NoReturn:
    try:
        gc.disable()  # a collection would copy every page
        try:
            answer = "", work()
        except Exception:
            answer = traceback.format_exc(), None
        with os.fdopen(writing, "wb") as pipe:
            pickle.dump(answer, pipe)
    finally:
        os._exit(0)
