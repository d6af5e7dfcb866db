"""Installs runtimes on this machine, with progress on the terminal."""

import os
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager, nullcontext
from pathlib import Path

from rich.console import Console

from edgora.compute.runtimes.installed.builds import Build
from edgora.compute.runtimes.installed.child_installer import ChildInstaller
from edgora.compute.runtimes.installed.folder import RuntimeFolder
from edgora.compute.runtimes.installed.installer import install
from edgora.node.host.settings import runtime_names
from edgora.wire.errors import Unavailable
from edgora.wire.tasks.runtimes import INSTALLED, ONNX, PYTHON

_ON_REQUEST = "EDGORA_INSTALL_ON_REQUEST"


def install_with_progress(name: str, progress: Console, wasm: bytes | None = None, folder: Path | None = None) -> Build:
    """Install a runtime. Nothing is printed if it is there already. Raises Refused or Unavailable."""
    with shown_steps(name, progress) as report:
        return install(name, folder, report=report, wasm=wasm)


@contextmanager
def shown_steps(name: str, progress: Console, *, in_lines: bool = False) -> Iterator[Callable[[str], None]]:
    """Yield what an installer tells its steps. A terminal shows them in one line that changes, unless `in_lines`."""
    started_s, steps = time.monotonic(), []
    status = progress.status("")

    def report(step: str) -> None:
        steps.append(step)
        line = f"installing the runtime {name}, once for this machine: {step}"
        if progress.is_terminal and not in_lines:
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


def install_offered(progress: Console) -> None:
    """Install the runtimes that local nodes begin with. A platform starts without one that cannot be had.

    `onnx` is not among them: it takes a minute or two, and many users never run a model.
    """
    for name in _offered():
        try:
            if name != ONNX:
                install_with_progress(name, progress)
        except Unavailable as error:
            tell_missing(name, error, progress)


def _offered() -> Sequence[str]:
    return runtime_names(os.environ.get("EDGORA_RUNTIMES", ",".join(INSTALLED)))


@contextmanager
def python_meanwhile(progress: Console) -> Iterator[Future[None] | None]:
    """Install the runtime `python` in another process while the block runs. Running nodes take it up.

    Yields its end, whose error is Unavailable; or None, if there is nothing to install. Leaving the block stops it.
    """
    folder = RuntimeFolder()
    if PYTHON not in _offered() or folder.is_ready(PYTHON):
        yield None
        return
    installer = ChildInstaller(PYTHON, folder.path)

    def follow() -> None:
        with shown_steps(PYTHON, progress, in_lines=True) as report:
            installer.wait(report)

    with ThreadPoolExecutor(1) as thread:
        try:
            yield thread.submit(follow)
        finally:
            installer.end()


@contextmanager
def runtimes_offered(progress: Console, *, meanwhile: bool = False) -> Iterator[None]:
    """Like `install_offered`, or `meanwhile` beside the block. Its nodes install what they lack when it is first needed."""
    is_running = True

    def tell_failure(ended: Future[None]) -> None:
        if is_running and isinstance(error := ended.exception(), Unavailable):
            tell_missing(PYTHON, error, progress)

    if not meanwhile:
        install_offered(progress)
    with _installed_on_request(), python_meanwhile(progress) if meanwhile else nullcontext() as python:
        if python is not None:
            python.add_done_callback(tell_failure)
        try:
            yield
        finally:
            is_running = False


@contextmanager
def _installed_on_request() -> Iterator[None]:
    is_chosen = _ON_REQUEST in os.environ
    os.environ.setdefault(_ON_REQUEST, "true")
    try:
        yield
    finally:
        if not is_chosen:
            os.environ.pop(_ON_REQUEST, None)


def tell_missing(name: str, error: Unavailable, progress: Console) -> None:
    line = f"edgora: going on without the runtime {name}: {error.detail}"
    progress.print("; ".join(filter(None, (line, error.fix))), highlight=False, soft_wrap=True)
