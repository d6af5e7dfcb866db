"""Measures the memory that a task's process holds beside its files.

A limit on the address space alone would not do. The process inherits hundreds of megabytes of it from the warm process,
which it could fill, write over, or trade for new mappings.
"""

import re
from pathlib import Path
from typing import Final

_PAGES: Final = re.compile(rb"^(?:RssAnon|VmSwap|HugetlbPages):\s+(\d+)", re.MULTILINE)
_TABLES: Final = re.compile(rb"^VmPTE:\s+(\d+)", re.MULTILINE)
"""Scattered pages take twice their own size in page tables."""
_MAPPING: Final = re.compile(rb"\nPrivate_Dirty: +(\d+) kB\n.*?\nAnonymous: +(\d+)", re.DOTALL)


class MemoryMeter:
    """The memory of one forked process that it does not share with its parent. Its methods raise OSError.

    Make it before the process runs a task's code. Mapped files are left out, so that they count once.
    """

    def __init__(self, pid: int) -> None:
        self._folder = Path(f"/proc/{pid}")
        self.inherited_bytes, self._first_table_bytes = self._read()
        """What it shared with its parent at first. `held_bytes` is too low by no more than this."""
        self._copied_bytes = 0

    def held_bytes(self) -> int:
        """Return what it has gained, with the copies that `count_copies` has last found. This is quick."""
        page_bytes, table_bytes = self._read()
        gained_bytes = max(0, page_bytes - self.inherited_bytes + self._copied_bytes)
        return gained_bytes + max(0, table_bytes - self._first_table_bytes)

    def count_copies(self) -> None:
        """Find how many inherited pages it has replaced by its own. This takes milliseconds, and it must be stopped."""
        mappings = _MAPPING.findall((self._folder / "smaps").read_bytes())
        own_bytes = 1024 * sum(min(int(private), int(anonymous)) for private, anonymous in mappings)
        self._copied_bytes = max(0, own_bytes + self.inherited_bytes - self._read()[0])

    def _read(self) -> tuple[int, int]:
        """Return the bytes of its anonymous pages and of its page tables. Both are 0 once it has ended."""
        status = (self._folder / "status").read_bytes()
        return 1024 * sum(map(int, _PAGES.findall(status))), 1024 * sum(map(int, _TABLES.findall(status)))
