"""Moves what verified native calls have printed from their output, which servers compare, to their log.

It becomes one line of standard error: `PRINTS_MARK`, and JSON. `programs.records` reads it.
"""

import os
import re

from edgora.client.functions.guest.calls import Answer, to_json

PRINTS_MARK = "\x1cprints\x1c"
_LOG, _ROOM = os.dup(2), int(os.environ.get("EDGORA_LOG_BYTES", "0")) * 7 // 8
"""A call may redirect standard error. The rest of the log is for what has bypassed `sys.stderr`."""
_ADDRESS = re.compile(r" at 0x[0-9a-f]{6,}")


def moved_to_log(answers: list[Answer]) -> list[Answer]:
    """Return the answers without their prints, and without the addresses that an exception's text may show."""
    printed = [(index, each[3][0], each[3][1]) for index, each in enumerate(answers) if each[3]]
    if size := os.fstat(1).st_size:  # it has bypassed `sys.stdout`
        printed.append((0, os.pread(1, size, 0).decode(errors="replace"), ""))
        os.ftruncate(1, os.lseek(1, 0, os.SEEK_SET))
    line, most = to_json(printed), _ROOM
    while len(line) > _ROOM and most:
        most = most * 3 // 4
        line = to_json([(index, _end(out, most), _end(err, most)) for index, out, err in printed])
    if printed:
        os.write(_LOG, f"{PRINTS_MARK}{line}\n".encode())
    return [
        (text if status is None else _ADDRESS.sub(" at 0x...", text), data, status, [], found, size)
        for text, data, status, _, found, size in answers
    ]


def _end(text: str, most: int) -> str:
    if len(text) <= most:
        return text
    return f"edgora: {len(text) - most:,} characters are left out; verify=False returns all\n{text[len(text) - most :]}"
