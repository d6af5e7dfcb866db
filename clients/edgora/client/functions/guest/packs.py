"""Makes the calls of a task that has several, each as if it were alone, and stops before a limit would lose them all."""

import itertools
import os
import time
from contextlib import suppress

from edgora.client.functions.guest.calls import Answer, answer, finish, load_function, loaded, part, parts


class Pack:
    """The calls of one task. It leaves the remaining ones out after `stop_ns` or `stop_bytes`, unless these are 0."""

    def __init__(self, stop_ns: int, stop_bytes: int) -> None:
        self._stop_ns, self._stop_bytes = stop_ns, stop_bytes
        self._max_stride = 1 if "science" in parts else 16
        # The servers of a native run that is to repeat must all stop at the same call, so their clock counts its readings.
        self._now_ns = itertools.count().__next__ if os.getenv("EDGORA_REPEATABLE") == "1" else time.monotonic_ns
        self._began_ns = self._read_ns = self._now_ns()
        self._next_reading = self._stride = 1
        self._step_ns = 0
        """How long the latest call took, if the clock was read before and after it."""
        self._answers: list[Answer] = []
        self._marked = -1
        self._sound = 1
        """So many of the first calls are known to have begun with the function as it was sent."""

    def run(self, items: list[bytes], *, writes: bool) -> None:
        """`writes` says that the code assigns into its variables, so that all of them are compared after each call."""
        load_function()
        state, answers, size = part("states").State(loaded, self._now_ns), self._answers, 0
        while True:
            if "science" in parts:
                self._mark(len(answers))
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
        finish(answers[: self._sound])

    def _mark(self, place: int) -> None:
        """Say on standard error which call begins, so that the caller knows whose fault a limit or a crash is."""
        mark = b"\x1d%05d\x1d" % place
        with suppress(OSError):  # a call may have redirected it
            if os.lseek(2, 0, os.SEEK_CUR) == self._marked:  # only its end is kept, which marks must not fill
                os.lseek(2, -len(mark), os.SEEK_CUR)
            os.write(2, mark)
            self._marked = os.lseek(2, 0, os.SEEK_CUR)

    def _is_late(self, count: int) -> bool:
        """The sandbox's clock is read only now and then, because that costs more than a small call."""
        if not self._stop_ns:
            return False
        now_ns = self._now_ns()
        step_ns, self._read_ns = now_ns - self._read_ns, now_ns
        self._step_ns = step_ns * (self._stride == 1)
        self._stride = min(2 * self._stride, self._max_stride) if step_ns < self._stop_ns >> 8 else 1
        self._next_reading = count + self._stride
        return now_ns - self._began_ns >= self._stop_ns
