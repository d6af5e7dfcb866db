"""Installs runtimes on this machine, with progress on the terminal."""

import atexit
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from rich.console import Console

from edgora.compute.runtimes.installed.builds import Build
from edgora.compute.runtimes.installed.folder import RuntimeFolder
from edgora.compute.runtimes.installed.installer import install
from edgora.node.host.settings import runtime_names
from edgora.wire.errors import Unavailable
from edgora.wire.tasks.runtimes import INSTALLED, ONNX

__all__ = ["install_offered", "install_with_progress", "shown_steps", "tell_missing"]


def install_with_progress(name: str, progress: Console, wasm: bytes | None = None) -> Build:
    """Install a runtime. Nothing is printed if it is there already. Raises Refused or Unavailable."""
    with shown_steps(name, progress) as report:
        return install(name, report=report, wasm=wasm)


@contextmanager
def shown_steps(name: str, progress: Console) -> Iterator[Callable[[str], None]]:
    """Yield what an installer tells its steps."""
    started_s, steps = time.monotonic(), []
    status = progress.status("")

    def report(step: str) -> None:
        steps.append(step)
        line = f"installing the runtime {name}, once for this machine: {step}"
        if progress.is_terminal:
            status.update(line)
            status.start()
        else:
            progress.print(line, highlight=False, soft_wrap=True)

    try:
        yield report
    finally:
        status.stop()
    if steps:
        progress.print(f"the runtime {name} is installed ({time.monotonic() - started_s:.0f} s)", highlight=False)


def install_offered(progress: Console, *, lasts: bool = True) -> None:
    """Install the runtimes that local nodes will offer. A platform starts without one that cannot be had.

    `onnx` takes a minute, so it is installed while the platform runs, and only for one that `lasts`.
    """
    names = runtime_names(os.environ.get("EDGORA_RUNTIMES", ",".join(INSTALLED)))
    for name in names:
        if name != ONNX:
            _try_to_install(name, progress)
    if lasts and ONNX in names and not RuntimeFolder().is_ready(ONNX):
        progress.print(f"installing the runtime {ONNX} meanwhile; models run in about two minutes", highlight=False)
        child = subprocess.Popen([sys.executable, "-P", "-m", __name__, ONNX], stdin=subprocess.DEVNULL)
        atexit.register(_end, child)


def _try_to_install(name: str, progress: Console, *, quietly: bool = False) -> None:
    try:
        if quietly:
            install(name)
            progress.print(f"the runtime {name} is installed", highlight=False)
        else:
            install_with_progress(name, progress)
    except Unavailable as error:
        tell_missing(name, error, progress)


def tell_missing(name: str, error: Unavailable, progress: Console) -> None:
    line = f"edgora: going on without the runtime {name}: {error.detail}"
    progress.print("; ".join(filter(None, (line, error.fix))), highlight=False, soft_wrap=True)


def _end(child: "subprocess.Popen[bytes]") -> None:
    child.terminate()
    child.wait()


if __name__ == "__main__":
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # Ctrl-C reaches the whole group, and the compiler would not hear it
    os.nice(10)
    _try_to_install(sys.argv[1], Console(stderr=True), quietly=True)
