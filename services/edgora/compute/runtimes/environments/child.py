"""Watches the process of one task, and keeps it to its limits.

Whatever the task's code does leads to an ending that is paid. Its time is the processor time of all its threads, divided
by its cores, that of this thread, and the time in which it sleeps. Waiting for a processor does not count.
"""

import errno
import os
import secrets
import select
import signal
import socket
import time
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Final

import msgspec

from edgora.compute.priority import LONG_RUN_MS, lower_process_priority
from edgora.compute.runtimes.children.process import TIMEOUT_S
from edgora.compute.runtimes.children.system import open_process, signal_process
from edgora.compute.runtimes.environments.blocked import stack_if_blocked
from edgora.compute.runtimes.environments.guest.places import ANSWERED, CONFINED, LOG_BYTES, OUT_OF_MEMORY, QUESTIONS
from edgora.compute.runtimes.environments.memory import MemoryMeter
from edgora.compute.runtimes.environments.messages import (
    Call,
    End,
    Files,
    Report,
    Start,
    empty,
    memory_file,
    report,
    size_of,
    tail_of,
)
from edgora.compute.runtimes.environments.scratch import ENTRY_BYTES, Scratch, ScratchSpace, Turnover
from edgora.compute.runtimes.environments.sleep import SleepMeter, WatchMeter, processor_ns
from edgora.compute.runtimes.environments.threads import Gate, states_of, threads_of
from edgora.compute.runtimes.environments.warm import Warm
from edgora.wire.errors import Unavailable
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.environments import STACK_HEADING

_LOOK_US: Final = 20_000
_RECOUNT_US: Final = 500_000
"""Files are counted when they could exceed a limit, and this often anyway: another task may have freed as much."""
_LEAST_MEMORY_BYTES: Final = 2**24
"""With less, a child could fail before it is confined, which would not be paid."""
_BLOCK_BYTES: Final = 512
_TIME_IS_UP: Final = "it used all of its time"
_AHEAD_US: Final = 40_000
"""By so much its threads may get ahead of its cores before they are stopped for a while."""


class Child:
    """Its methods raise OSError or Unavailable if the service or its node fails."""

    def __init__(self, stack: ExitStack, warm: Warm, space: ScratchSpace, start: Start, files: Files) -> None:
        self._stack, self._warm, self._start, self._files = stack, warm, start, files
        self._scratch = stack.enter_context(closing(Scratch(space)))
        self._stderr = stack.enter_context(memory_file())
        self._pid = self._slept_us = self._cpu_us = self._before_us = self._counted_us = self._file_bytes = 0
        self._status: int | None = None
        self._watching = WatchMeter()
        self._turnover = Turnover(self._scratch.path)
        self._gate: Gate | None = None
        self._paced = 0, 0
        """Its processor time, with the time until which that lasts on its cores."""
        self._given_bytes = size_of(files.tree)

    def answer(self, call: Call, node: socket.socket) -> End:
        """Let the program run until it has answered this call, or has ended."""
        end = (self._resume() if self._pid else self._begin()) or self._watch(call, node)
        if end.code is ResultCode.OUT_OF_FUEL and self._slept_us >= _LOOK_US:
            end = self._end_if_blocked() or end
        if not end.awaits_call:
            self._reap()
        end.used_us, end.stderr = self._used_us(), tail_of(self._stderr)
        if end.exit_status is not None and size_of(self._stderr) > len(end.stderr):
            empty(self._files.command)
            self._files.command.write(tail_of(self._stderr, LOG_BYTES))
            end.has_long_log = True
        self._before_us += end.used_us
        empty(self._stderr)
        return end

    def _begin(self) -> End | None:
        start, files, stack = self._start, self._files, self._stack
        try:
            self._scratch.fill(files.tree, start.listing_bytes)
        except (OSError, RecursionError) as error:
            if isinstance(error, OSError) and error.errno != errno.ENAMETOOLONG:
                raise
            return End(ResultCode.TRAP, "a path among its files is too long")
        finally:
            empty(files.tree)
        self._control, theirs = map(stack.enter_context, socket.socketpair())
        root = os.open(self._scratch.path, os.O_PATH)
        stack.callback(os.close, root)
        given = [
            *(each.fileno() for each in (files.stdin, files.stdout, self._stderr, theirs)),
            root,
            files.command.fileno(),
        ]
        memory_bytes = max(start.memory_bytes, _LEAST_MEMORY_BYTES)
        self._pid = self._warm.fork(given, memory_bytes, max(memory_bytes, start.output_bytes) + 1, start.cores)
        theirs.close()
        self._handle = open_process(self._pid)
        stack.callback(os.close, self._handle)
        stack.callback(self._reap)
        self._control.settimeout(TIMEOUT_S)
        word, listeners, _, _ = socket.recv_fds(self._control, 1, 1)
        for listener in listeners:
            stack.callback(os.close, listener)
            self._gate = Gate(listener, self._pid, start.cores, self._scratch.path)
        if (self._word() if word == QUESTIONS else word) != CONFINED:
            raise Unavailable(f"a task cannot be confined: {tail_of(self._stderr).decode(errors='replace').strip()}")
        self._control.setblocking(False)
        self._memory = MemoryMeter(self._pid)
        return self._resume()

    def _resume(self) -> End | None:
        with suppress(OSError):  # it need not listen
            self._control.send(b"\0")
        self._signal(signal.SIGCONT)
        return None

    def _watch(self, call: Call, node: socket.socket) -> End:
        events = select.poll()
        for source in (self._handle, self._control, node):
            events.register(source, select.POLLIN)
        if self._gate is not None:
            events.register(self._gate.listener, select.POLLIN)
        self._sleep = SleepMeter(self._pid, self._start.cores)
        self._watching.begin(*self._times_us())
        while True:
            look_us = _LOOK_US // 2 + secrets.randbelow(_LOOK_US)
            ready = self._wait(events, min(look_us, call.time_us - self._used_us()))
            has_threads = self._gate is not None and self._gate.has_started_threads
            self._slept_us += self._sleep.look(samples_threads=has_threads and not ready)
            woke_ns = time.monotonic_ns()
            self._watching.look(*self._times_us())
            if self._handle in ready:
                return self._exited(call)
            if node.fileno() in ready:
                return End(ResultCode.CANCELLED, "cancelled")
            if states_of(self._pid).get(self._pid) == "Z":  # without its first thread, /proc shows no memory or files
                return self._exited(call)
            if ready:
                word = self._word()
                if not word:
                    events.unregister(self._control)
                elif word == ANSWERED:
                    if end := self._stop(call):  # or it could compute between its calls
                        return end
                    self._slept_us += self._sleep.look(until_ns=woke_ns)
                    return self._excess(call, is_stopped=True) or End(ResultCode.OK, awaits_call=True)
                else:
                    report(node, Report(self._used_us(), min(size_of(self._files.stdout), call.output_bytes)))
                    self._resume()
            if (used_us := self._used_us()) >= call.time_us:
                return End(ResultCode.OUT_OF_FUEL, _TIME_IS_UP)
            if end := self._keep_to_cores(call) or self._excess(call):
                return end
            for thread in threads_of(self._pid) if used_us > 1000 * LONG_RUN_MS else ():
                lower_process_priority(thread)
            report(node, Report(used_us))

    def _wait(self, events: "select.poll", most_us: int) -> dict[int, int]:
        """Return what is ready. Meanwhile, answer what the task asks at the gate."""
        end_ns = time.monotonic_ns() + 1000 * most_us
        while True:
            ready = dict(events.poll(max(1, (end_ns - time.monotonic_ns()) // 10**6)))
            if self._gate is None or self._gate.listener not in ready:
                return ready
            if ready.pop(self._gate.listener) & select.POLLIN:
                self._gate.answer()
            else:
                events.unregister(self._gate.listener)
            if ready or time.monotonic_ns() >= end_ns:
                return ready

    def _keep_to_cores(self, call: Call) -> End | None:
        """Stop a task for as long as its threads have run on more cores than it has bought."""
        now_us, (cpu_us, until_us) = time.monotonic_ns() // 1000, self._paced
        until_us = max(now_us, until_us + (self._cpu_us - cpu_us) // self._start.cores)
        self._paced = self._cpu_us, until_us
        if until_us > now_us + _AHEAD_US:
            with self._sleep.paused():
                if end := self._stop(call):
                    return end
                time.sleep((until_us - now_us) / 1e6)
            self._signal(signal.SIGCONT)
        return None

    def _end_if_blocked(self) -> End | None:
        """End a run that more time would not help, and put where it stands into its standard error."""
        if (frames := stack_if_blocked(self._pid, self._handle, self._stderr)) is None:
            return None
        self._reap()
        self._stderr.write(f"{STACK_HEADING}\n".encode() + frames)
        return End(ResultCode.TRAP, "it was blocked, and used no processor, when its time ran out")

    def _word(self) -> bytes:
        try:
            return self._control.recv(1)
        except OSError:  # it has closed its end without reading, or says nothing
            return b""

    def _used_us(self) -> int:
        _, task_us, watching_us = self._times_us()
        return task_us + watching_us - self._watching.excused_us - self._before_us

    def _times_us(self) -> tuple[int, int, int]:
        """Return the clock, how long the task has run or slept, and this thread's processor time."""
        if self._pid and self._status is None:
            self._cpu_us = processor_ns(self._pid) // 1000
        task_us = self._cpu_us // self._start.cores + self._slept_us
        return time.monotonic_ns() // 1000, task_us, time.thread_time_ns() // 1000

    def _signal(self, number: int) -> None:
        signal_process(self._handle, number)

    def _reap(self) -> None:
        if self._pid and self._status is None:
            self._signal(signal.SIGKILL)
            ended = select.poll()
            ended.register(self._handle, select.POLLIN)
            if not ended.poll(1000 * TIMEOUT_S):  # here, so that the warm process never waits
                raise Unavailable(f"a task's process has not ended {TIMEOUT_S} s after it was killed")
            self._status, self._cpu_us = self._warm.reap(self._pid)

    def _excess(self, call: Call, *, is_stopped: bool = False) -> End | None:
        """The kernel limits the address space and each file. The sum of the heap and all files is limited here."""
        if (size := size_of(self._files.stdout)) > call.output_bytes:
            return End(ResultCode.OUTPUT, wanted_bytes=size)
        free_bytes, size, all_us = self._turnover.look(), self._held_bytes(), self._before_us + self._used_us()
        is_due = all_us > self._counted_us + _RECOUNT_US
        # Counting pauses a running task for milliseconds. A neighbour's small writes must not cause that at each look.
        room_bytes = min(self._start.memory_bytes - size, free_bytes + self._given_bytes - self._file_bytes)
        is_running = self._status is None and not is_stopped
        if is_due or self._turnover.exceeds(room_bytes if is_running else 0):
            self._turnover.reset()
            self._counted_us = all_us if is_due else self._counted_us
            with self._sleep.paused():
                if end := self._stop(call) or self._count(with_copies=is_due):
                    return end
            size = self._held_bytes()
            if not is_stopped:
                self._signal(signal.SIGCONT)
        if self._file_bytes - self._given_bytes > free_bytes:  # the others need room too
            return End(ResultCode.TRAP, "its files take more than the server has left for those of other tasks")
        return End(ResultCode.MEMORY, wanted_bytes=size) if size > self._start.memory_bytes else None

    def _held_bytes(self) -> int:
        streams = self._stderr, self._files.stdin, self._files.command
        heap_bytes = self._memory.held_bytes() if self._status is None else 0
        return heap_bytes + self._file_bytes + sum(map(size_of, streams))

    def _stop(self, call: Call) -> End | None:
        """Stop the process, or return why it must end instead. It stops only after the system call that it is in."""
        end_s, pause_s = time.monotonic() + TIMEOUT_S, 0.0002
        while self._status is None and not all(state in "TZX" for state in states_of(self._pid).values()):
            if self._used_us() >= call.time_us:
                return End(ResultCode.OUT_OF_FUEL, _TIME_IS_UP)
            if time.monotonic() > end_s:
                return End(ResultCode.TRAP, f"it did not stop within {TIMEOUT_S} s")
            self._signal(signal.SIGSTOP)
            time.sleep(pause_s)
            pause_s = min(1.5 * pause_s, 0.005)  # it must get a processor in order to stop
        return None

    def _count(self, *, with_copies: bool) -> End | None:
        """Measure what cannot be measured while the process runs."""
        try:
            is_alive = self._status is None and states_of(self._pid).get(self._pid) == "T"
            self._file_bytes = self._count_files(is_alive=is_alive)
            is_near_limit = self._held_bytes() + self._memory.inherited_bytes > self._start.memory_bytes
            if with_copies and is_alive and is_near_limit:
                self._memory.count_copies()
        except OSError as error:
            return End(ResultCode.TRAP, f"its files cannot be read: {error.strerror}")
        return None

    def _count_files(self, *, is_alive: bool) -> int:
        """A file that is removed stays in memory while it is open or mapped, and so do the folders above it."""
        files = {found.st_ino: found for _, found in self._scratch.entries()}
        hidden, folders = set[int](), 0
        if is_alive:
            process, own = Path(f"/proc/{self._pid}"), self._scratch.path
            device, prefix = own.stat().st_dev, bytes(own)
            for link in (process / "cwd", *(process / "fd").iterdir()):
                if (found := link.stat()).st_dev == device and not found.st_nlink and found.st_ino not in files:
                    files[found.st_ino] = found
                    folders += max(0, len(link.readlink().parent.parts) - len(own.parts))
            lines = (process / "maps").read_bytes().split(b"\n")
            hidden = {int(line.split()[4]) for line in lines if prefix in line} - files.keys()
        sizes = (max(found.st_size, _BLOCK_BYTES * found.st_blocks) + ENTRY_BYTES for found in files.values())
        hidden_bytes = len(hidden) * self._start.memory_bytes  # only a privileged process learns their size
        return sum(sizes) + folders * ENTRY_BYTES + hidden_bytes

    def _exited(self, call: Call) -> End:
        self._reap()
        assert self._status is not None
        if end := self._excess(call):
            return end
        if self._status < 0:
            return End(ResultCode.TRAP, f"it ended by a signal: {signal.strsignal(-self._status)}")
        try:
            written, size = self._scratch.written(call.output_bytes)
        except OSError, UnicodeError:
            return End(ResultCode.TRAP, "it wrote a file that cannot be read, or whose name is not UTF-8")
        if size > call.output_bytes:
            return End(ResultCode.OUTPUT, wanted_bytes=size + size_of(self._files.stdout))
        self._files.tree.write(msgspec.msgpack.encode(written))
        code = {0: ResultCode.OK, OUT_OF_MEMORY: ResultCode.MEMORY}.get(self._status, ResultCode.TRAP)
        return End(code, f"exit status {self._status}" if self._status else "", self._status)
