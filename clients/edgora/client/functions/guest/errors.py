"""Exceptions as data, with a traceback that shows the caller's own lines."""

import linecache
import traceback
from typing import Any

from edgora.client.functions.guest.calls import blobs, compiled, part, parts

_SHARED_NAMES = frozenset(("<stdin>", "<string>", "<console>", "<timed exec>", "<timed eval>", "<magic-timeit>"))
"""Each input at a prompt has this name, and begins at line 1."""


def failure(error: BaseException) -> list[Any]:
    files: dict[str, list[str]] = {}
    for _, filename, _, _, first, lines in compiled:
        known = files.setdefault(filename, [])
        known += ["\n"] * (first - 1 + len(lines) - len(known))
        known[first - 1 : first - 1 + len(lines)] = lines
    for filename in files.keys() - _SHARED_NAMES:
        linecache.cache[filename] = (0, None, files[filename], filename)
    report = traceback.TracebackException.from_exception(error)
    ours = {part("calls").main.__code__.co_filename, *(f"<edgora {name}>" for name in parts)}
    report.stack[:] = [frame for frame in report.stack if frame.filename not in ours]
    return [encode(error, 0), "".join(report.format())]


def _text(value: object, show: Any = str) -> str:
    try:
        return str(show(value))
    except Exception:
        return f"<a {type(value).__name__} that cannot be printed>"


def _data(value: object, depth: int, lost: set[int]) -> Any:
    """An exception must come back even if something in it cannot. `lost` gets the ids of what the caller cannot read."""
    mark, values = len(blobs), part("values")
    changes = values.Meetings.changes
    try:
        encoded = values.within(None, value, depth + 1)
    except (TypeError, ValueError):
        del blobs[mark:]
        encoded, changes = _text(value, repr), None
    if changes != values.Meetings.changes:
        lost.add(id(value))
    return encoded


def _text_of_copy(kind: type, arguments: Any, state: dict[str, Any], lost: set[int]) -> str | None:
    """Return what the exception would print once the caller has made it from its fields."""
    instances = part("instances")
    try:
        given = [object() if id(each) in lost else each for each in arguments]
        fields = {name: object() if id(each) in lost else each for name, each in state.items()}
        return str(instances.restore(instances.exception(kind, instances.built_in_base(kind), given), (None, fields)))
    except Exception:
        return None


def encode(error: BaseException, depth: int) -> dict[str, Any]:
    kinds = [kind for kind in type(error).__mro__ if issubclass(kind, BaseException)]
    names = [[part("values").key_of(kind), kind.__module__, kind.__qualname__] for kind in kinds]
    arguments = error.args
    if isinstance(error, OSError) and error.filename is not None:
        arguments = (error.errno, error.strerror, error.filename, None, error.filename2)
    if isinstance(error, BaseExceptionGroup):
        arguments = (error.message, list(error.exceptions))
    lost: set[int] = set()
    given = [_data(argument, depth, lost) for argument in arguments]
    state = part("objects").attributes(error) if vars(error) or hasattr(error, "__slots__") else {}
    held = [_data(value, depth, lost) for value in state.values()]
    notes = list(map(str, getattr(error, "__notes__", ())))
    text = _text(error)
    differs = text != _text_of_copy(type(error), arguments, state, lost)
    return {"exception": [names, given, list(state), held, notes, [text, differs]]}
