"""Moves what verified native calls have printed from their output, which servers compare, to their log.

Each stream becomes a line of standard error, as `wire.tasks.environments.PRINTED` says, and so do the calls' timings.
`programs.records` reads them.
"""

import os
import re

from edgora.client.functions.guest.calls import Answer, to_json

_LOG, _ROOM = os.dup(2), int(os.environ.get("EDGORA_LOG_BYTES", "0")) * 7 // 8
"""A call may redirect standard error. The rest of the log is for what has bypassed `sys.stderr`."""
_ADDRESS = re.compile(r" at 0x[0-9a-f]{6,}")


def moved_to_log(answers: list[Answer]) -> list[Answer]:
    """Return the answers without their prints, and without the addresses that an exception's text may show."""
    out, err, timings = (
        [(index, each[3][place]) for index, each in enumerate(answers) if any(each[3][place : place + 1])]
        for place in range(3)
    )
    if size := os.fstat(1).st_size:  # it has bypassed `sys.stdout`
        out.append((0, os.pread(1, size, 0).decode(errors="replace")))
        os.ftruncate(1, os.lseek(1, 0, os.SEEK_SET))
    room = most = _ROOM // 2 if timings else _ROOM  # their length differs from server to server
    lines = _line("stdout", out) + _line("stderr", err)
    while len(lines) > room and most:
        most = most * 3 // 4
        lines = _line("stdout", _ends(out, most)) + _line("stderr", _ends(err, most))
    if lines or timings:
        os.write(_LOG, (lines + _line("timings", timings)).encode())
    return [
        (text if status is None else _ADDRESS.sub(" at 0x...", text), data, status, [], found, size)
        for text, data, status, _, found, size in answers
    ]


def _line(name: str, texts: list[tuple[int, str]]) -> str:
    return f"\x1c{name}\x1c{to_json(texts)}\n" if texts else ""


def _ends(texts: list[tuple[int, str]], most: int) -> list[tuple[int, str]]:
    return [(index, _end(text, most)) for index, text in texts]


def _end(text: str, most: int) -> str:
    if len(text) <= most:
        return text
    return f"edgora: {len(text) - most:,} characters are left out; verify=False returns all\n{text[len(text) - most :]}"
