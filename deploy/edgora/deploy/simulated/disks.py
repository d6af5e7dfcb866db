"""The folders of a platform's nodes. They can be moved while the nodes run, so that a forked process gets its own."""

import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, cast

from edgora.node.api_node import Disk, open_disk
from edgora.node.host.settings import NodeSettings

__all__ = ["Disks", "scratch_folder"]

_IN_MEMORY = Path("/dev/shm")  # noqa: S108 - only the parent of a folder that `tempfile` makes
_LEAST_FREE_BYTES = 8 * 2**30
"""Nodes take their quotas from the size of the disk, and a container's folder in memory is tiny."""


@contextmanager
def scratch_folder() -> Iterator[Path]:
    """Make a temporary folder, in memory if possible: flushing to a real disk would be most of a simulation's time."""
    fits = _IN_MEMORY.is_dir() and shutil.disk_usage(_IN_MEMORY).free >= _LEAST_FREE_BYTES
    with tempfile.TemporaryDirectory(prefix="edgora-simulated-", dir=_IN_MEMORY if fits else None) as name:
        yield Path(name)


class Disks:
    """Node i keeps its stores in the folder `i`."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._settings: dict[int, NodeSettings] = {}
        self._open: dict[int, Disk] = {}

    def open(self, settings: NodeSettings) -> Disk:
        """Return the stores of a node that starts."""
        self._settings[settings.index] = settings
        self._open[settings.index] = open_disk(settings)
        return Disk(*(cast("Any", _Store(self, settings.index, name)) for name in Disk._fields))

    def of(self, index: int) -> Disk:
        if index not in self._open:
            self._open[index] = open_disk(
                self._settings[index].model_copy(update={"data_dir": self.folder / str(index)})
            )
        return self._open[index]

    def close(self) -> None:
        """Close all stores until their next use. SQLite's connections must not cross a fork."""
        while self._open:
            _, disk = self._open.popitem()
            for store in (disk.journal, disk.blobs, disk.archive):
                store.close()

    def move_to_copy(self, folder: Path) -> None:
        """Go on with a copy in `folder`, and leave the original as it is."""
        self.close()
        shutil.copytree(self.folder, folder, dirs_exist_ok=True)
        self.folder = folder


class _Store:
    """Stands for one of a node's stores, wherever that is now."""

    def __init__(self, disks: Disks, index: int, name: str) -> None:
        self._disks, self._index, self._name = disks, index, name

    def __getattr__(self, attribute: str) -> Any:
        return getattr(getattr(self._disks.of(self._index), self._name), attribute)
