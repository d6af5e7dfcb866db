"""The process that forks the servers of a local platform: `python -m edgora.node.forks SOCKET MODULE...`.

Imports and schemas are most of what a server costs to start, and this process pays for them once.
It reads no key, and no setting of ours. `deploy.launch.fork_server` is the other end of the socket.

A request is one byte with descriptors: a connection, and then those that the new process inherits. On that connection
comes a line of JSON with the words behind `python -m`, the environment, and the numbers that the descriptors shall have.
Two lines go back: the process id, and later the exit status.
"""

import fcntl
import gc
import importlib
import json
import os
import runpy
import signal
import socket
import sys
import warnings
from collections.abc import Sequence
from contextlib import suppress

from setproctitle import setproctitle, setthreadtitle

from edgora.foundation.gc_at_start import collect_seldom

_IMPORTED_AT_START = ("edgora.node.app", "edgora.adapters.chain.provider", "edgora.adapters.bus.redis_bus")
"""A node's modules, with the large ones that it imports only once it runs."""
_HANDLED = (signal.SIGCHLD, signal.SIGTERM)
_MAX_DESCRIPTORS = 8


def _renumber(descriptors: Sequence[int], numbers: Sequence[int]) -> None:
    """Give each descriptor its number, which another of them may have now."""
    copies = [fcntl.fcntl(descriptor, fcntl.F_DUPFD, max(numbers) + 1) for descriptor in descriptors]
    for descriptor in descriptors:
        os.close(descriptor)
    for copy, number in zip(copies, numbers, strict=True):
        os.dup2(copy, number)
        os.close(copy)


def _fork_on_request(requests: socket.socket) -> list[str]:
    """Return only in a new process, with its module and arguments. This one exits when the socket is closed."""
    connections: dict[int, socket.socket] = {}

    def tell(connection: socket.socket, number: int) -> None:
        with suppress(ConnectionError):
            connection.sendall(b"%d\n" % number)

    def reap(*_: object) -> None:
        with suppress(ChildProcessError):
            while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                if connection := connections.pop(ended[0], None):
                    tell(connection, os.waitstatus_to_exitcode(ended[1]))
                    connection.close()

    signal.signal(signal.SIGCHLD, reap)
    signal.signal(signal.SIGTERM, signal.SIG_IGN)  # the whole group may get it, and the statuses are still wanted
    while descriptors := socket.recv_fds(requests, 1, _MAX_DESCRIPTORS)[1]:
        connection = socket.socket(fileno=descriptors.pop(0))
        with connection.makefile("rb") as lines:
            words, environment, numbers = json.loads(lines.readline())
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, _HANDLED)  # until both processes are ready for them
        if (pid := os.fork()) == 0:
            for number in _HANDLED:
                signal.signal(number, signal.SIG_DFL)
            for inherited in (requests, connection, *connections.values()):
                inherited.close()
            _renumber(descriptors, numbers)
            setproctitle(" ".join([sys.executable, "-m", *words]))  # so that `ps` tells the forks apart
            setthreadtitle("python")  # the name in `top`, which would be the title's first 15 letters
            os.environ.clear()
            os.environ.update(environment)
        else:
            connections[pid] = connection
            tell(connection, pid)
            for descriptor in descriptors:
                os.close(descriptor)
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        if pid == 0:
            return list(words)
    sys.exit()


def main(descriptor: str, *modules: str) -> None:
    collect_seldom()
    for name in (*_IMPORTED_AT_START, *modules):
        importlib.import_module(name)
    importlib.import_module("edgora.node.api.app").prepare_schemas()
    gc.freeze()  # or each process would copy the pages that its collector touches
    sys.argv = _fork_on_request(socket.socket(fileno=int(descriptor)))
    warnings.filterwarnings("ignore", ".* found in sys.modules", RuntimeWarning, "runpy")  # which is the purpose
    runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
