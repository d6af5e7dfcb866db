"""Spares a test's own installation the compiling of libraries that this one has compiled already."""

import os
import sysconfig
from contextlib import suppress
from pathlib import Path


def lend_bytecode(environment: Path) -> None:
    """uv links equal files from its cache. Python checks each source's size and time, and compiles any other anew."""
    ours, [theirs] = Path(sysconfig.get_path("purelib")), environment.glob("lib/python*/site-packages")
    for place, _, _ in os.walk(theirs):
        source, target = f"{ours}{place.removeprefix(str(theirs))}/__pycache__", f"{place}/__pycache__"
        with suppress(OSError):  # another version has other folders, or this is another file system
            names = os.listdir(source)
            os.makedirs(target, exist_ok=True)
            for name in set(names).difference(os.listdir(target)):
                os.link(f"{source}/{name}", f"{target}/{name}")
