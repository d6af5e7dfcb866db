"""Reads the log records in the standard error of a function's call, and hands them to the caller's loggers.

A server may have made them up. So a record has only plain data, and its format must be cheap to apply.
"""

import json
import logging
import re
import sys
import warnings
from collections.abc import Iterator
from contextlib import suppress
from functools import cache
from typing import Any, NamedTuple

from edgora.wire.encoding.large_json import check_json_depth
from edgora.wire.errors import Refused
from edgora.wire.tasks.environments import PRINTED, printed_lines

CONTROL = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f]")
"""The characters that a server must not send to a terminal."""
_MARK = "\x1clog\x1c"
"""`RECORD_MARK` of `functions.guest.diagnostics`, which this package cannot import."""
_LINE = re.compile(f"({_MARK}[^\n]*\n?)")
_LONGEST_NAME, _HIGHEST_LEVEL = 400, 2**31
_FIELD_TYPES = (str, int, object, str, int, str | None, str | None, str | None, dict, bool, tuple | dict)
_KEY_BITS = 60
"""Longer integers can be chosen to have one hash, which makes a dict slow."""
_CONVERSION = re.compile(r"%(?:\(([^()]*)\))?[-+ #0]*(\*|[0-9]*)(?:\.(\*|[0-9]*))?[hlL]?(.?)", re.DOTALL)
_FREE_CHARACTERS, _MOST_GROWTH = 4096, 16
"""A message may have so many characters, and so many more for each that was sent."""
_TEXT_HANDLERS = frozenset(
    [f"logging.{name}Handler" for name in ("Stream", "File", "Null")]
    + [f"logging.handlers.{name}FileHandler" for name in ("Rotating", "TimedRotating", "Watched")]
)


class Record(NamedTuple):
    """A log record from a server."""

    name: str
    level: int
    msg: Any
    path: str
    line: int
    function: str | None
    traceback: str | None
    stack: str | None
    extra: dict[str, Any]
    is_whole: bool
    """False if its exception, or a part of `msg`, `args` or `extra`, has become text."""
    args: Any

    @property
    def message(self) -> str:
        """Its text, or only its format if that does not fit the arguments."""
        with suppress(TypeError, ValueError, KeyError, OverflowError):
            return str(str(self.msg) % self.args if self.args else self.msg)
        return str(self.msg)

    @property
    def logger(self) -> logging.Logger:
        """Its logger, or the nearest ancestor that exists here. A new logger would never be freed."""
        name = self.name
        while name and not isinstance(logging.root.manager.loggerDict.get(name), logging.Logger):
            name = name.rpartition(".")[0]
        return logging.getLogger(name)

    @property
    def has_own_logger(self) -> bool:
        """Python applies only the filters of a record's own logger, and the handlers of its ancestors too."""
        return self.logger.name == (self.name or logging.root.name)

    @property
    def may_mislead(self) -> bool:
        """Whether it is not whole, and would meet code that may read more of it than its text."""
        if self.is_whole:
            return False
        chain = [logger := self.logger]
        while chain[-1].propagate and chain[-1].parent:
            chain.append(chain[-1].parent)
        handlers = [handler for each in chain for handler in each.handlers if self.level >= handler.level]
        is_usual = type(logger) in {logging.Logger, logging.RootLogger} and not (self.has_own_logger and logger.filters)
        return not (
            is_usual and logging.getLogRecordFactory() is logging.LogRecord and all(map(_only_writes, handlers))
        )

    def handle(self) -> None:
        """Pass it through the filters and handlers. The server has applied the loggers' levels."""
        logger, args = self.logger, (self.args,) if isinstance(self.args, dict) else self.args
        try:
            place = self.path, self.line
            record = logger.makeRecord(
                self.name, self.level, *place, self.msg, args, None, self.function, None, self.stack
            )
            record.exc_text = self.traceback
            vars(record).update({name: value for name, value in self.extra.items() if not hasattr(record, name)})
            (logger.handle if self.has_own_logger else logger.callHandlers)(record)
        except Exception as error:  # the call is paid, and its caller must get the result
            _warn_once(
                f"a function's record is dropped: a filter or handler of {logger.name} raised {type(error).__name__}"
            )


def _only_writes(handler: logging.Handler) -> bool:
    is_known = f"{type(handler).__module__}.{type(handler).__name__}" in _TEXT_HANDLERS
    return (
        is_known and not handler.filters and (handler.formatter is None or type(handler.formatter) is logging.Formatter)
    )


@cache
def _warn_once(text: str) -> None:
    """It does not log, since the filter at fault may get that record too."""
    try:
        warnings.warn(text, stacklevel=1)
    except UserWarning:  # as an error, it would cost the caller a paid result
        print(f"edgora: warning: {text}", file=sys.stderr)  # noqa: T201


def pieces_of(stderr: str) -> Iterator[str | Record]:
    """Yield the texts and the records of a call's standard error, in their order. A malformed record stays text."""
    for piece in filter(None, _LINE.split(stderr)):
        yield (piece.startswith(_MARK) and _record(piece.removeprefix(_MARK))) or piece


def split_prints(stderr: bytes) -> tuple[bytes, dict[str, list[tuple[int, str]]]]:
    """Return a task's standard error without the lines of `functions.guest.prints`, and each line's texts by their calls.

    The executor alone may have written them, so a malformed line must not cost the caller a verified result.
    """
    printed: dict[str, list[tuple[int, str]]] = {}
    for name, line in printed_lines(stderr).items():
        with suppress(ValueError, TypeError, RecursionError, Refused):
            check_json_depth(text := line.decode(), "what was printed", "stderr")
            printed[name] = [each for each in map(tuple, json.loads(text)) if tuple(map(type, each)) == (int, str)]
    return PRINTED.sub(b"", stderr), printed


def as_text(stderr: str) -> str:
    """Return a standard error with a readable line for each record."""
    return "".join(
        each if isinstance(each, str) else f"{logging.getLevelName(each.level)}:{each.name}:{each.message}\n"
        for each in pieces_of(stderr)
    )


def _record(line: str) -> Record | None:
    with suppress(ValueError, TypeError, RecursionError, Refused):
        check_json_depth(line, "a log record", "stderr")
        record = Record(*_data(json.loads(line.rstrip("\x1f\n"))))
        if all(map(isinstance, record, _FIELD_TYPES, strict=True)) and len(record.name) <= _LONGEST_NAME:
            is_clients = record.name.partition(".")[0] == "edgora"  # a server must not choose our words
            room = _FREE_CHARACTERS + _MOST_GROWTH * len(line)
            if 0 <= record.level < _HIGHEST_LEVEL and not is_clients and _is_safe(str(record.msg), record.args, room):
                return record
    return None


def _data(value: Any) -> Any:
    """Undo `_tagged` of `functions.guest.diagnostics`. Raises ValueError or TypeError."""
    match value:
        case str():  # any handler may write to a terminal, or in UTF-8, which has no lone surrogates
            return CONTROL.sub("\ufffd", value).encode(errors="backslashreplace").decode()
        case list():
            return list(map(_data, value))
        case {"tuple": list(items)}:
            return tuple(map(_data, items))
        case {"bytes": str(digits)}:
            return bytes.fromhex(digits)
        case {"dict": list(pairs)} if all(type(key) is str or int.bit_length(key) <= _KEY_BITS for key, _ in pairs):
            return {_data(key): _data(each) for key, each in pairs}
        case dict():
            raise ValueError("not plain data")
    return value


def _is_safe(template: str, args: Any, room: int) -> bool:
    """Whether `template % args` makes no control character, and no more than about `room` characters."""
    if isinstance(args, tuple) and len(args) == 1 and isinstance(args[0], dict) and args[0]:
        args = args[0]  # as `LogRecord` does
    values = iter(args if isinstance(args, tuple) else (args,))
    for found in _CONVERSION.finditer(template) if args else ():
        key, width, precision, kind = found.groups()
        if kind == "(":  # a key with brackets inside would hide its width from the pattern
            return False
        if found[0] == "%%":
            continue
        if key is not None and isinstance(args, dict):
            values = iter((args.get(key),))
        sizes = [next(values, 0) if each == "*" else int(each or 0) for each in (width, precision)]
        value = next(values, None)
        room -= len(repr(value)) + sum(
            abs(each) for each in sizes[: 1 if kind in "sra" else 2] if isinstance(each, int)
        )
        if room < 0 or (kind == "c" and isinstance(value, int) and not _is_character(value)):
            return False
    return True


def _is_character(code: int) -> bool:
    return 0 <= code <= sys.maxunicode and _data(chr(code)) == chr(code)
