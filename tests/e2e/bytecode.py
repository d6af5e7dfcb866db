"""Spares a test's own installation the compiling of libraries that this one has compiled already."""

import os
import sysconfig
from contextlib import suppress
from pathlib import Path


def lend_bytecode(environment: Path) -> None:
    """uv links equal files from its cache. Python checks each source's size and time, and compiles any other anew."""
    ours, [theirs] = Path(sysconfig.get_path("purelib")), environment.glob("lib/python*/site-packages")
    for package in theirs.iterdir():
        for compiled in (ours / package.name).glob("**/__pycache__/*.pyc"):
            lent = theirs / compiled.relative_to(ours)
            with suppress(OSError):  # another version has other folders, or this is another file system
                lent.parent.mkdir(exist_ok=True)
                os.link(compiled, lent)
