"""Free ports on 127.0.0.1, for servers that are about to start."""

import errno
import random
import socket
import sys
import threading
from collections import deque
from contextlib import suppress

import psutil

_LOW = 20_000
_HIGH = 32_767
"""Ports are drawn from _LOW to _HIGH. The range ends below the ephemeral ports, which outgoing connections take."""

_rng = random.SystemRandom()  # not seeded: processes that start together must not choose the same port
_handed_out: set[int] = set()  # ports that this process handed out; their servers may not be listening yet
_reservations: deque[socket.socket] = deque()
"""Sockets whose names reserve this process's most recent ports against other processes; see `_reserve`."""
_MAX_RESERVATIONS = 64
_lock = threading.Lock()


def free_port() -> int:
    """Return a free port that this process has never returned, and that no other process has reserved recently.

    Raises OSError if a thousand tries find none.
    """
    with _lock:
        for _ in range(1_000):
            port = _rng.randint(_LOW, _HIGH)
            if port in _handed_out:
                continue
            with socket.socket() as probe:
                try:
                    probe.bind(("127.0.0.1", port))
                except OSError:
                    continue
            if _reserve(port):
                _handed_out.add(port)
                return port
    raise OSError(f"no free port between {_LOW} and {_HIGH} on 127.0.0.1")


def _reserve(port: int) -> bool:
    """Reserve a port against other processes that call `free_port`. Return False if one has reserved it already.

    The reservation is an abstract Unix socket, which needs no file and disappears with its process. Only Linux has
    these; on other systems this function always returns True.
    """
    if sys.platform != "linux":
        return True
    reservation = socket.socket(socket.AF_UNIX)
    try:
        reservation.bind(f"\0edgora port {port}")
    except OSError:
        reservation.close()
        return False
    _reservations.append(reservation)
    if len(_reservations) > _MAX_RESERVATIONS:
        _reservations.popleft().close()
    return True


def is_port_free(port: int) -> bool:
    """Return whether no process is listening on this port."""
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # so that connections in TIME_WAIT do not count
        try:
            probe.bind(("127.0.0.1", port))
        except OSError as error:
            return error.errno != errno.EADDRINUSE
    return True


def describe_listener(port: int) -> str:
    """Describe the process that listens on a port, for an error message. Only root sees other users' processes."""
    for process in psutil.process_iter():
        with suppress(psutil.Error):  # the process belongs to another user, or has exited
            sockets = process.net_connections("tcp")
            if any(entry.status == psutil.CONN_LISTEN and entry.laddr.port == port for entry in sockets):
                return f"process {process.pid} ({' '.join(process.cmdline())[:80]})"
    return "a process that this user may not see"
