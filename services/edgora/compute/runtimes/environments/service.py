"""The service of one environment: it takes tasks from nodes on a Unix socket. It needs no key and no network."""

import io
import socket
import threading
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import msgspec

from edgora.compute.runtimes.environments.child import Child
from edgora.compute.runtimes.environments.lock import Lock
from edgora.compute.runtimes.environments.messages import (
    MAX_MESSAGE_BYTES,
    Call,
    End,
    Files,
    Hello,
    Start,
    receive,
    send,
)
from edgora.compute.runtimes.environments.runtime import try_out
from edgora.compute.runtimes.environments.scratch import ScratchSpace
from edgora.compute.runtimes.environments.warm import Warm, require_confinement
from edgora.compute.stop import Stop
from edgora.foundation.decoding import prepared
from edgora.wire.errors import Unavailable
from edgora.wire.market.transactions import ResultCode


class Service:
    """Serves in threads of its own until it is closed. Its user and its group may connect. Raises Unavailable."""

    def __init__(self, lock: Lock, packages: Path, path: Path) -> None:
        require_confinement()
        self._lock, self._packages = lock, packages
        with ExitStack() as stack:
            self._space = stack.enter_context(closing(ScratchSpace()))
            self._listener = stack.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET))
            self._listen(path)
            stack.callback(path.unlink, missing_ok=True)
            self._warm = Warm(packages, lock.imports)
            stack.callback(lambda: self._warm.close())  # noqa: PLW0108 - it may be another by then
            self.runtime = lock.environment.class_of(self._warm.mark)
            self._thread = threading.Thread(target=self._accept, name="edgora-environment", daemon=True)
            self._thread.start()
            stack.callback(self._thread.join)
            stack.callback(self._listener.shutdown, socket.SHUT_RDWR)
            try_out(self.runtime, path, Stop())
            self.close = stack.pop_all().close

    def wait(self) -> None:
        """Block for as long as it can serve."""
        self._thread.join()

    def _listen(self, path: Path) -> None:
        try:
            if path.is_socket():
                with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as probe:
                    try:
                        probe.connect(str(path))
                    except ConnectionRefusedError:  # its service was killed
                        path.unlink()
            self._listener.bind(str(path))
            path.chmod(0o660)
            self._listener.listen()
        except OSError as error:
            fix = "name a short path that is free, in a folder that this user may write"
            raise Unavailable(f"{path}: {error.strerror or error}", field="socket", fix=fix) from None

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                node, _ = self._listener.accept()
                if not self._warm.is_alive:
                    self._warm.close()
                    self._warm = Warm(self._packages, self._lock.imports)
                threading.Thread(target=self._attend, args=(node, self._warm), daemon=True).start()

    def _attend(self, node: socket.socket, warm: Warm) -> None:
        with node, suppress(OSError, Unavailable, msgspec.DecodeError), ExitStack() as stack:
            send(node, Hello(self._lock.environment, warm.mark))
            message, numbers, _, _ = socket.recv_fds(node, MAX_MESSAGE_BYTES, len(Files._fields))
            files = [stack.enter_context(io.FileIO(number, "r+")) for number in numbers]
            try:
                child = Child(
                    stack, warm, self._space, msgspec.msgpack.decode(message, type=prepared(Start)), Files(*files)
                )
                while (end := child.answer(receive(node, Call), node)).awaits_call:
                    send(node, end)
            except OSError as error:  # its text may have a name from the task
                end = End(ResultCode.UNAVAILABLE, f"the environment's service failed: {error.strerror}")
            except Unavailable as error:
                end = End(ResultCode.UNAVAILABLE, error.detail)
            send(node, end)
