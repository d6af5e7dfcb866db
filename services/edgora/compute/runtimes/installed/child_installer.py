"""Installs a runtime in a process of its own, which a node can end at once and which yields the processor to it."""

import json
import os
import signal
import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from edgora.compute.runtimes.children.channel import Channel
from edgora.compute.runtimes.children.process import ChildProcess
from edgora.wire.errors import EdgoraError, Unavailable

_STEP_TIMEOUT_S: Final = 2 * 3600
_MAX_MESSAGE_BYTES: Final = 2**20


class ChildInstaller:
    def __init__(self, name: str, folder: Path) -> None:
        """Raises Unavailable."""
        self._name = name
        self._child = ChildProcess("the installer", ["-m", __name__, name, str(folder)])

    def wait(self, report: Callable[[str], None]) -> None:
        """`report` is told each step. Raises Unavailable."""
        try:
            with self._child.attended():
                while "step" in (said := json.loads(self._child.receive_within(_STEP_TIMEOUT_S, _MAX_MESSAGE_BYTES))):
                    report(said["step"])
        except Unavailable as error:
            raise Unavailable(error.detail, fix=f"see what `edgora runtime install {self._name}` says") from None
        self._child.end()
        if said:
            raise Unavailable(said["detail"], fix=said["fix"])

    def end(self) -> None:
        self._child.signal(signal.SIGTERM)


def _install(name: str, folder: Path, channel: Channel) -> None:
    from edgora.compute.runtimes.installed.installer import install

    def say(**fields: str | None) -> None:
        channel.send(json.dumps(fields).encode())

    try:
        install(name, folder, lambda step: say(step=step))
    except EdgoraError as error:
        say(detail=error.detail, fix=error.fix)
    else:
        say()


if __name__ == "__main__":
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # Ctrl-C reaches the whole group, and the compiler would not hear it
    os.nice(2)
    with suppress(ConnectionError):  # the node is gone
        _install(sys.argv[1], Path(sys.argv[2]), Channel(int(sys.argv[3])))
