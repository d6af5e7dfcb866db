"""The folder in which a platform's nodes keep their stores."""

import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

_IN_MEMORY = Path("/dev/shm")  # noqa: S108 - only the parent of a folder that `tempfile` makes
_LEAST_FREE_BYTES = 8 * 2**30
"""Nodes take their quotas from the size of the disk, and a container's folder in memory is tiny."""


@contextmanager
def scratch_folder() -> Iterator[Path]:
    """Make a temporary folder, in memory if possible: flushing to a real disk would be most of a simulation's time."""
    fits = _IN_MEMORY.is_dir() and shutil.disk_usage(_IN_MEMORY).free >= _LEAST_FREE_BYTES
    with tempfile.TemporaryDirectory(prefix="edgora-simulated-", dir=_IN_MEMORY if fits else None) as name:
        yield Path(name)
