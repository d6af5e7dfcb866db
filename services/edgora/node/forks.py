"""The process that forks the API processes of a local platform: `python -m edgora.node.forks edgora.node.app SOCKET`.

Imports and schemas are most of what such a process costs to start, and this one pays for them once.
It reads no key, and no setting of ours. `deploy.launch.fork_server` is the other end of the socket.

A request is one byte with two descriptors: a connection, and the new process's standard error. On that connection come
a line of JSON with arguments and environment, and go back two lines: the process id, and later the exit status.
"""

import gc
import importlib
import json
import os
import signal
import socket
import sys
from contextlib import suppress

from edgora.gc_at_start import collect_seldom

_IMPORTED_AT_START = ("edgora.adapters.chain.provider", "edgora.adapters.bus.redis_bus")
"""The large modules that a node imports only once it runs."""
_HANDLED = (signal.SIGCHLD, signal.SIGTERM)


def _fork_on_request(requests: socket.socket) -> list[str]:
    """Return only in a new process, with its arguments. This one exits when the socket is closed."""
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
    while descriptors := socket.recv_fds(requests, 1, 2)[1]:
        connection, errors = socket.socket(fileno=descriptors[0]), descriptors[1]
        with connection.makefile("rb") as lines:
            arguments, environment = json.loads(lines.readline())
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, _HANDLED)  # until both processes are ready for them
        if (pid := os.fork()) == 0:
            for number in _HANDLED:
                signal.signal(number, signal.SIG_DFL)
            for inherited in (requests, connection, *connections.values()):
                inherited.close()
            os.dup2(errors, sys.stderr.fileno())
            os.environ.clear()
            os.environ.update(environment)
        else:
            connections[pid] = connection
            tell(connection, pid)
        os.close(errors)
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        if pid == 0:
            return list(arguments)
    sys.exit()


def main(module: str, descriptor: str) -> int:
    collect_seldom()
    run = importlib.import_module(module).main
    for name in _IMPORTED_AT_START:
        importlib.import_module(name)
    importlib.import_module("edgora.node.api.app").prepare_schemas()
    gc.freeze()  # or each process would copy the pages that its collector touches
    return int(run(_fork_on_request(socket.socket(fileno=int(descriptor)))))


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
