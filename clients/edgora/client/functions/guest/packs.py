"""Makes the calls of a task that has several, each as if it were alone, and stops before a limit would lose them all."""

import os
import time
from contextlib import suppress
from typing import Any

from edgora.client.functions.guest.calls import Answer, answer, finish, library, load_function, loaded, part, parts


def _native_clock() -> int:
    """Return the nanoseconds of its time that a native task has used, as its server counts them."""
    told_ns = os.fstat(2).st_atime_ns  # all but the processor time. A server of an earlier release leaves a date there
    return time.process_time_ns() // (os.cpu_count() or 1) + (told_ns if told_ns < 10**15 else 0)


class Pack:
    """The calls of one task. It leaves the remaining ones out after `stop_ns` or `stop_bytes`, unless these are 0."""

    def __init__(self, stop_ns: int, stop_bytes: int) -> None:
        self._stop_ns, self._stop_bytes = stop_ns, stop_bytes
        self._is_timed = "science" in parts and os.environ.get("EDGORA_REPEATABLE") == "0"
        """Whether the clock is real. Otherwise all servers read the same from it."""
        self._clock = _native_clock if self._is_timed else time.monotonic_ns
        self._began_ns = 0 if self._is_timed else self._clock()
        self._read_ns = self._first_ns = self._began_ns
        self._next_reading = self._stride = 1
        self._step_ns = 0
        """How long the latest call took, if the clock was read before and after it."""
        self._answers: list[Answer] = []
        self._sound = 1
        """So many of the first calls are known to have begun with the function as it was sent."""
        self._ending = library("_thread").allocate_lock()

    def run(self, items: list[bytes], *, writes: bool) -> None:
        """`writes` says that the code assigns into its variables, so that all of them are compared after each call."""
        load_function()
        state, answers, size = part("states").State(loaded, self._clock), self._answers, 0
        while True:
            answers.append(answer(loaded[0], items[len(answers)]))
            count, size = len(answers), size + answers[-1][-1]
            is_last = (
                (count >= self._next_reading and self._is_late(count))
                or count == len(items)
                or 0 < self._stop_bytes <= size
            )
            if is_last and count == self._sound:
                break
            # All of a state is compared after 1, 2, 4, ... calls, and after each that takes far longer than that.
            # Calls that may have seen a change are made again.
            is_thorough = (
                state is None
                or writes
                or state.is_all_watched
                or is_last
                or count.bit_count() == 1
                or self._step_ns > 16 * state.cost_ns
            )
            if state is None or ((is_thorough or state.may_change) and state.has_changed(is_thorough=is_thorough)):
                del answers[self._sound :]
                state, is_last = None, is_last and count < len(items)
                load_function()
            if is_thorough or state is None:
                self._sound = len(answers) + 1
            if is_last:
                break
        self._finish()

    def _is_late(self, count: int) -> bool:
        """The sandbox's clock is read only now and then, because that costs more than a small call."""
        if not self._stop_ns:
            return False
        now_ns = self._clock()
        step_ns, self._read_ns = now_ns - self._read_ns, now_ns
        self._step_ns = step_ns * (self._stride == 1)
        self._stride = min(2 * self._stride, 16) if step_ns < self._stop_ns >> 8 and not self._is_timed else 1
        self._next_reading = count + self._stride
        if count == 1 and self._is_timed:
            self._first_ns = now_ns
            with suppress(RuntimeError):  # a server without threads
                library("_thread").start_new_thread(self._finish_in_time, ())
        return now_ns - self._began_ns >= self._stop_ns

    def _finish_in_time(self) -> None:
        """Return the finished calls while a long one still runs. A task that overran its time would lose them."""
        while (left_ns := self._began_ns + self._stop_ns * 9 // 8 - self._clock()) > 0:
            time.sleep(max(left_ns / 1e9, 0.002))
        self._finish()

    def _finish(self) -> Any:
        with self._ending:
            now_ns = self._clock() if self._is_timed and self._stop_ns else 0
            timing = f",{now_ns - self._first_ns},{now_ns - self._read_ns}" if now_ns else ""
            finish(self._answers[: self._sound], timing)
