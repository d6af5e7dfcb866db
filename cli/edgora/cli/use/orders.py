"""Reads the files that a command is given for a task."""

import sys
from pathlib import Path

from edgora.cli.output import missing_extra
from edgora.client.amounts import format_bytes
from edgora.client.programs.program import MAX_MODULE_FILE, read_file
from edgora.wire.errors import TooLarge
from edgora.wire.tasks.runtimes import RUNTIMES, WASI
from edgora.wire.text import decode_text

__all__ = ["read_input", "read_module"]


def read_input(path: Path, field: str, limit: int = RUNTIMES[WASI].file_bytes) -> bytes:
    """Read a file, or stdin if the path is "-". Raises Refused, also for more than `limit` bytes."""
    if str(path) != "-":
        return read_file(path, limit, field)
    content = sys.stdin.buffer.read(limit + 1)
    if len(content) > limit:
        raise TooLarge(f"standard input has more than {format_bytes(limit)}", field=field, fix="split the work")
    return content


def read_module(path: Path) -> bytes:
    """Read a WASM module, assembling it if it is a .wat file. The assembler needs the `node` extra."""
    content = read_input(path, "module", MAX_MODULE_FILE)
    if path.suffix != ".wat":
        return content
    try:
        from edgora.compute.engine import assemble
    except ImportError as error:
        missing_extra("submit --module FILE.wat", "node", error)
    return assemble(decode_text(content, str(path), "module"))
