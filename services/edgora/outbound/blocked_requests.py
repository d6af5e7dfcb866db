"""Ends the requests that other threads wait for when their transport closes.

To close a socket does not wake a thread that reads it. That thread would wait until its timeout, and on a descriptor
that another file may have got meanwhile.
"""

import os
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any
from weakref import WeakKeyDictionary

import httpx2

_WAKING_S = 0.5
"""The longest wait for a woken request to let go of its socket."""


class BlockedRequests:
    """The sockets of one blocking transport, and its requests that have no answer yet."""

    def __init__(self) -> None:
        self._sockets = WeakKeyDictionary[socket.socket, int]()
        """Each with the id of its process: a forked child must not break its parent's connections."""
        self._waiting: set[threading.Lock] = set()

    @contextmanager
    def watching(self, request: httpx2.Request) -> Iterator[None]:
        under_way, given = threading.Lock(), request.extensions
        request.extensions = {"trace": partial(self._note, under_way), **given}
        with under_way:
            try:
                yield
            finally:
                request.extensions = given  # a redirect takes them over
                self._waiting.discard(under_way)

    def _note(self, under_way: "threading.Lock", event: str, details: dict[str, Any]) -> None:
        if event.endswith((".connect_tcp.complete", ".start_tls.complete")):
            self._sockets[details["return_value"].get_extra_info("socket")] = os.getpid()
        elif event.endswith(".send_request_headers.started"):  # one without a socket cannot be woken
            self._waiting.add(under_way)

    def end(self) -> None:
        for reference in self._sockets.keyrefs():
            if (each := reference()) is not None and self._sockets[each] == os.getpid():
                with suppress(OSError):
                    socket.socket.shutdown(each, socket.SHUT_RDWR)  # below TLS, whose state the reader still uses
        for under_way in self._waiting.copy():
            if not under_way.acquire(timeout=_WAKING_S):
                return
