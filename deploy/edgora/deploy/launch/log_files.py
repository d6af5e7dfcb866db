"""The log files of the processes that `edgora up` runs, one for each."""

import asyncio
import os
import shutil
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from edgora.deploy.launch.supervise import Child

_MOST_BYTES = 15 * 2**20
_POLL_INTERVAL_S = 10
_TAIL_BYTES = 2000


class LogFiles:
    """Processes append to them directly, so their last words are kept even if `up` is killed."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        folder.mkdir(exist_ok=True)

    def path(self, process: str) -> Path:
        return self.folder / f"{process}.log"

    def logged(self, child: Child) -> Child:
        return replace(child, log=self.path(child.name))

    def last_line(self, process: str) -> str:
        with self.path(process).open("rb") as file:
            file.seek(max(0, file.seek(0, os.SEEK_END) - _TAIL_BYTES))
            return file.read().decode(errors="replace").strip().rpartition("\n")[2]

    def rotate(self) -> None:
        """Move the lines of each large NAME.log to NAME.log.1, as logrotate's `copytruncate` does."""
        for path in self.folder.glob("*.log"):
            with suppress(OSError):  # a full disk must not end the platform here
                if path.stat().st_size > _MOST_BYTES:
                    shutil.copyfile(path, f"{path}.1")
                    os.truncate(path, 0)

    async def keep_small(self) -> int:
        while True:
            await asyncio.to_thread(self.rotate)
            await asyncio.sleep(_POLL_INTERVAL_S)
