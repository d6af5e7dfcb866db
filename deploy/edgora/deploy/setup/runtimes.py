"""Installs runtimes on this machine, with progress on the terminal."""

import os
import time

from rich.console import Console

from edgora.compute.installed.builds import Build
from edgora.compute.installed.installer import install
from edgora.node.host.settings import runtime_names
from edgora.wire.errors import Unavailable
from edgora.wire.tasks.runtimes import INSTALLED

__all__ = ["install_offered", "install_with_progress"]


def install_with_progress(name: str, progress: Console, wasm: bytes | None = None) -> Build:
    """Install a runtime. Nothing is printed if it is there already. Raises Refused or Unavailable."""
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
        build = install(name, report=report, wasm=wasm)
    finally:
        status.stop()
    if steps:
        progress.print(f"the runtime {name} is installed ({time.monotonic() - started_s:.0f} s)", highlight=False)
    return build


def install_offered(progress: Console) -> None:
    """Install the runtimes that local nodes will offer. A platform starts without one that cannot be had."""
    for name in runtime_names(os.environ.get("EDGORA_RUNTIMES", ",".join(INSTALLED))):
        try:
            install_with_progress(name, progress)
        except Unavailable as error:
            line = f"edgora: going on without the runtime {name}: {error.detail}"
            progress.print("; ".join(filter(None, (line, error.fix))), highlight=False, soft_wrap=True)
