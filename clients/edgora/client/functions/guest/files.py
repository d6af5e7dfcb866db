"""The files of a function's task: those that hold its large values, and those that it writes."""

# ruff: noqa: PTH103, PTH104, PTH107, PTH113, PTH116, PTH120 - pathlib takes long to import

import io
import os
from typing import Any

from edgora.client.functions.guest.calls import choices, part

MOVED = ".edgora/written"
"""As in `watch`, which a task may lack."""
_given: dict[str, object] = {}
_read: set[str] = set()


class Joined(io.RawIOBase):
    """Reads a stream whose pieces are bytes, or the paths of files."""

    def __init__(self, pieces: list[bytes | str]) -> None:
        self._pieces = pieces[::-1]
        self._file: Any = io.BytesIO()

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        while not (count := self._file.readinto(buffer)) and self._pieces:
            self._file.close()
            piece = self._pieces.pop()
            self._file = io.BytesIO(piece) if isinstance(piece, bytes) else io.FileIO(choices["root"] + piece)
            _read.update([piece] if isinstance(piece, str) else [])
        return int(count)

    def close(self) -> None:
        self._file.close()


def remove_values() -> None:
    """Give the function the memory of the files that its values have come from."""
    while _read:
        os.remove(choices["root"] + _read.pop())


def _versions() -> dict[str, object]:
    paths = [choices["root"] + place for place in choices["watched"]]
    paths += [f"{folder}/{name}" for top in paths for folder, _, names in os.walk(top) for name in names]
    found = {path: os.stat(path) for path in paths if os.path.isfile(path)}
    return {path: (each.st_ino, each.st_size, each.st_mtime_ns) for path, each in found.items()}


def prepare() -> None:
    """Make the folders that the function expects, and enter the first of them."""
    for folder in choices["folders"]:
        os.makedirs(folder or ".", exist_ok=True)
    os.chdir(choices["root"] + choices["folders"][0])
    _given.update(_versions())
    if "outputs" in choices:
        choices["watcher"] = part("outputs").Watcher()


def collect() -> None:
    if "watcher" in choices:
        choices["watched"] += [name for name in choices["watcher"].finish() if name.startswith("tmp/")]
    for path, version in _versions().items():
        if _given.get(path) != version:
            target = f"{choices['root']}{MOVED}/{path.removeprefix(choices['root'])}"
            os.makedirs(os.path.dirname(target), exist_ok=True)
            os.rename(path, target)
