"""Where text may still be that Python ran without keeping it: in a timed cell, in `code.interact`, after `-c`, or from standard input.

All of these are guesses. `sources` takes a definition from them only if it compiles to the code that is running.
"""

import ctypes
import os
import platform
import re
import sys
from collections.abc import Iterator
from contextlib import suppress

from edgora.foundation.quiet_parsing import parse_quietly

_MAX_INPUT_BYTES = 2**22
_MAX_CONTINUATIONS = 200
"""How many unindented lines a statement may have, such as those of a long string."""
_TIMING = re.compile(r"%%?time(it)?( +-[a-z] ?\d*)* *")
_CLAUSES = ("else:", "else ", "elif ", "except:", "except ", "except*", "finally:")


def typed_statements(word: str) -> Iterator[str]:
    """Yield the statements that contain `word`, the newest first."""
    for read in (_command, _cells, _history, _redirected, _piped):
        lines = read().replace("\r\n", "\n").split("\n")
        starts = [number for number, line in enumerate(lines) if line[:1].strip() not in {"", "#"}]
        ends = [*starts[1:], len(lines)]
        last = max((number for number, line in enumerate(lines) if word in line), default=-1)
        for index, start in reversed(list(enumerate(starts))):
            if start > last or (index and lines[starts[index - 1]].startswith("@")):
                continue
            for end in ends[index : index + _MAX_CONTINUATIONS]:
                text = "\n".join(lines[start:end]) + "\n"
                if word not in text or (end < len(lines) and lines[end].startswith(_CLAUSES)):
                    continue
                if _parses(text):
                    yield text
                    break


def _parses(text: str) -> bool:
    try:
        parse_quietly(text)
    except SyntaxError, ValueError:
        return False
    return True


def _command() -> str:
    return sys.orig_argv[-len(sys.argv)].removeprefix("-c") if sys.argv[:1] == ["-c"] else ""


def _cells() -> str:
    """IPython keeps the source of a cell, but not of what runs under `%time` or `%timeit`."""
    shell = sys.modules["IPython"].get_ipython() if "IPython" in sys.modules else None
    return _TIMING.sub("", "\n".join(shell.history_manager.input_hist_raw)) if shell else ""


def _history() -> str:
    """The prompt of `code.interact` keeps no source."""
    readline = sys.modules.get("readline")
    if readline is None:
        return ""
    numbers = range(1, readline.get_current_history_length() + 1)
    return "\n".join(readline.get_history_item(number) or "" for number in numbers)


def _redirected() -> str:
    """Standard input, if it is a file."""
    with suppress(OSError, AttributeError):  # Windows has no pread
        return os.pread(0, _MAX_INPUT_BYTES, 0).decode(errors="replace")
    return ""


def _piped() -> str:
    """What the interpreter last read from a pipe. It is still in the C library's buffer, whose place glibc publishes."""
    if platform.libc_ver()[0] != "glibc":
        return ""
    stream = ctypes.POINTER(ctypes.c_void_p * 9).in_dll(ctypes.CDLL(None), "stdin").contents
    start, end = stream[7:9]  # _IO_buf_base and _IO_buf_end of struct _IO_FILE
    text = ctypes.string_at(start, end - start).decode(errors="replace") if start and end else ""
    return re.split(r"[\0-\x08\ufffd]", text)[0].rpartition("\n")[0]  # the input is followed by what the memory held
