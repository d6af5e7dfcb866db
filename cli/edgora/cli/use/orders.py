"""Reads the files that a command is given for a task."""

import sys
from pathlib import Path

from edgora.cli.output import missing_extra
from edgora.client.tools import MAX_MODULE_FILE
from edgora.reading.text import decode_text
from edgora.reading.user_files import read_file, read_stream
from edgora.wire.errors import Refused
from edgora.wire.tasks.runtimes import RUNTIMES, WASI

FILES_SUFFIX = ".files"
"""That of the folder in which `edgora map` saves what a program wrote for one input."""
MAX_PROOF_BYTES = 2**28
"""A proof has some 10 kB for each tile of a picture, and two rows of its pixels."""


def read_input(path: Path, field: str, limit: int = RUNTIMES[WASI].file_bytes) -> bytes:
    """Read a file, or stdin if the path is "-". Raises Refused, also for more than `limit` bytes."""
    if str(path) != "-":
        return read_file(path, limit, field)
    return read_stream(sys.stdin.buffer, "standard input", limit, field)


def read_module(path: Path) -> bytes:
    """Read a WASM module, assembling it if it is a .wat file. The assembler needs the `node` extra."""
    content = read_input(path, "module", MAX_MODULE_FILE)
    if not content:
        raise Refused(f"{path} is empty", field="module", fix="did its build fail?")
    if path.suffix.lower() != ".wat":
        return content
    try:
        from edgora.compute.runtimes.classic.engine import assemble
    except ImportError as error:
        missing_extra("submit --module FILE.wat", "node", error)
    return assemble(decode_text(content, str(path), "module"))
