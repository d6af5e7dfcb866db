"""Installs a runtime in a process of its own, which a node can end at once and which yields the processor to it."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

from edgora.wire.errors import EdgoraError, Unavailable

__all__ = ["ChildInstaller"]


class ChildInstaller:
    def __init__(self, name: str, folder: Path) -> None:
        self._name = name
        command = [sys.executable, "-P", "-m", __name__, name, str(folder)]
        self._process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)

    def wait(self, report: Callable[[str], None]) -> None:
        """`report` is told each step. Raises Unavailable."""
        with self._process as process:
            for said in map(json.loads, process.stdout or ()):
                if "step" not in said:
                    raise Unavailable(said["detail"], fix=said["fix"])
                report(said["step"])
        if process.returncode:
            fix = f"see what `edgora runtime install {self._name}` says"
            raise Unavailable(f"the installer ended with status {process.returncode}", fix=fix)

    def end(self) -> None:
        self._process.terminate()


def _say(**fields: str | None) -> None:
    os.write(sys.stdout.fileno(), f"{json.dumps(fields)}\n".encode())


if __name__ == "__main__":
    from edgora.compute.runtimes.installed.installer import install

    signal.signal(signal.SIGINT, signal.SIG_DFL)  # Ctrl-C reaches the whole group, and the compiler would not hear it
    os.nice(2)
    try:
        install(sys.argv[1], Path(sys.argv[2]), lambda step: _say(step=step))
    except EdgoraError as error:
        _say(detail=error.detail, fix=error.fix)
