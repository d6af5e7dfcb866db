"""Keeps a running service in step with the scenario of its run folder, which `setup.edits` may change."""

import os
import signal
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from edgora.wire.errors import EdgoraError

POLL_S = 1.0


def end_when_changed(read: Callable[[], object], what: str) -> None:
    """End this process as SIGTERM does once `read` gives another value. Whoever has started it then does so again."""
    first = read()

    def watch() -> None:
        while True:
            time.sleep(POLL_S)
            with suppress(OSError, EdgoraError):  # a file is being replaced
                if read() != first:
                    break
        sys.stderr.write(f"{what} has changed, so this service ends; its next start follows the change\n")
        os.kill(os.getpid(), signal.SIGTERM)

    threading.Thread(target=watch, name="following", daemon=True).start()


def follow_scenario(scenario: Path | None, policies: Path | None = None) -> None:
    """If `scenario` is a run folder, end when it changes, or a file in the folder `policies` while it names any there.

    Call this before the scenario is read, so that no change is missed.
    """
    if scenario is None or not (stored := scenario / "scenario.json").is_file():
        return

    def read() -> object:
        text = stored.read_text("utf-8")
        if policies is None or not any(_is_named(path, text) for path in policies.glob("[!.]*")):
            return text
        files = (path for path in policies.rglob("[!.]*") if path.suffix in {".py", ".npz"})
        return text, {path: path.stat().st_mtime_ns for path in files}

    end_when_changed(read, "the scenario" if policies is None else "the scenario or a policy's file")


def _is_named(path: Path, scenario: str) -> bool:
    return f"{path.stem}:" in scenario or f"{path.stem}." in scenario
