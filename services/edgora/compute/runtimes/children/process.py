"""A child process that runs Python for a runtime, as its parent sees it. No wait for it is without an end."""

import socket
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import Final

import msgspec

from edgora.compute.runtimes.children.channel import Channel
from edgora.wire.errors import Unavailable

TIMEOUT_S: Final = 60
"""How long a child may take for a message that is due, and to die."""
_EXIT_S: Final = 2
"""A child closes its channel shortly before it has its own exit status, which says more than that of a kill."""
_BUFFER_BYTES: Final = 2**21


class ChildProcess:
    """A Python process with a channel to it. Talk to it within `attended`, and call `end` when it is no longer needed.

    Its last argument is the descriptor of its end of the channel. Its standard input is a pipe on which nothing is
    written, so that it can notice `close_input` and the death of its parent while it computes.
    """

    def __init__(
        self,
        name: str,
        arguments: Sequence[str],
        *,
        variables: Mapping[str, str] | None = None,
        output: int | None = None,
        is_detached: bool = False,
    ) -> None:
        """Start it. Raises Unavailable.

        name: What errors call it, such as "the worker process".
        arguments: Those of Python.
        variables: Its whole environment. By default it has its parent's.
        output: The descriptor for its standard output and error. By default it has its parent's.
        is_detached: Whether it has a process group of its own, and leaves the working directory.
        """
        self._name = name
        try:
            ours, theirs = socket.socketpair()
            with ours, theirs:
                for end in (ours, theirs):
                    with suppress(OSError):  # Linux grants what it can, and other systems refuse
                        end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, _BUFFER_BYTES)
                self._process = subprocess.Popen(
                    # -P keeps the working directory off its import path.
                    [sys.executable, "-P", *arguments, str(theirs.fileno())],
                    stdin=subprocess.PIPE,
                    stdout=output,
                    stderr=output,
                    pass_fds=[theirs.fileno()],
                    env=variables,
                    cwd="/" if is_detached else None,
                    process_group=0 if is_detached else None,
                )
                self.channel = Channel(ours.detach(), TIMEOUT_S)
        except OSError as error:
            raise Unavailable(f"{name} cannot be started: {error.strerror}") from None
        self.pid = self._process.pid

    @property
    def is_alive(self) -> bool:
        return self._process.poll() is None

    @contextmanager
    def attended(self, *failures: type[Exception]) -> Iterator[Channel]:
        """Yield the channel. Any exception ends the process, since half a message may be under way.

        Unavailable is raised in place of the channel's errors, and of `failures`.
        """
        failures += (OSError, msgspec.DecodeError)
        try:
            yield self.channel
        except TimeoutError:
            self.end()
            raise Unavailable(f"{self._name} did not answer in time") from None
        except failures:
            self._await_exit(_EXIT_S)
            self.end()
            raise Unavailable(f"{self._name} ended with status {self._process.returncode}") from None
        except BaseException:
            self.end()
            raise

    def receive_within(self, timeout_s: float, max_bytes: int) -> bytes:
        """Return a message that may take long to begin. Raises what the channel does."""
        if not self.channel.has_message(timeout_s):
            raise TimeoutError
        return self.channel.receive(max_bytes)

    def signal(self, number: int) -> None:
        """Any thread may call this, also after the end."""
        self._process.send_signal(number)

    def close_input(self) -> None:
        assert self._process.stdin is not None
        self._process.stdin.close()

    def end(self) -> None:
        """Kill it. One that is stuck in the kernel is left behind, and `subprocess` reaps it later."""
        self._process.kill()
        self.close_input()
        self.channel.close()
        self._await_exit(TIMEOUT_S)

    def _await_exit(self, timeout_s: float) -> None:
        with suppress(subprocess.TimeoutExpired):
            self._process.wait(timeout_s)
