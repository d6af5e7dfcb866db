"""Answers the calls of a channel, as a resident program.

A call is its kind, the caller's time, and an item. The kinds are a plain call, that of a generator, and a group, which
has a pickled list of items.
Its output is frames: whether it is one of several, a length, and the answer to one item.
"""

import io
import os
import pickle
import sys
from functools import partial
from types import FunctionType, ModuleType
from typing import Any

from edgora.client.functions.guest.calls import (
    Answer,
    answer,
    load_function,
    loaded,
    made,
    output_of,
    part,
    parts,
    referred,
    set_clock,
    watchers,
)

_SANDBOX_BYTES, _NATIVE_BYTES = 2**18, 2**22
"""Of a larger variable, only the identity and the length are compared."""
_BYTES_PER_CALL = 256
_GENERATOR, _GROUP = 1, 2
_NO_ARGUMENTS = pickle.dumps(((), {}))


def frame(outcome: Answer, *, more: bool) -> bytes:
    output, status = output_of([outcome])
    if status:
        os._exit(status)
    return more.to_bytes() + len(output).to_bytes(4) + output


def stream(call: Any, item: bytes) -> Answer:
    """Write what a generator yields, and return the answer that ends it."""
    running: list[Any] = []

    def step(*args: Any, **kwargs: Any) -> Any:
        values = running.pop() if running else call(*args, **kwargs)
        for value in values:
            running.append(values)
            return value
        return None

    outcome = answer(step, item)
    while running:
        os.write(1, frame(outcome, more=True))
        os.fsync(1)
        outcome = answer(step, _NO_ARGUMENTS)
    return outcome


class Given:
    """Calls the function, and notices if it changes its object, its defaults or arguments that all calls are given."""

    def __init__(self) -> None:
        self._call = call = loaded[0]
        is_plain = type(call) is FunctionType
        self._own = self._noted(
            [*(call.__defaults__ or ()), *(call.__kwdefaults__ or {}).values()] if is_plain else [call]
        )
        self._arguments = self._noted([])
        label, data = f"a default of {call.__name__}" if is_plain else part("states").FIXED, self._own[0]
        self._exact = _noted(label, lambda: data) if data and watchers else None

    def _noted(self, values: list[Any]) -> tuple[list[Any], Any]:
        data = part("states").changeable(values) if values else []
        return data, data and part("states").checksum(data)

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        self._arguments = self._noted(referred)
        return self._call(*args, **kwargs)

    def has_changed(self) -> bool:
        return any(data and part("states").checksum(data) != before for data, before in (self._own, self._arguments))

    def changed_label(self) -> str:
        """Return what the function has changed of its own, if anything. A library's cache does not count."""
        return str(self._exact.label) if self._exact and self._exact.has_changed() else ""


def _noted(label: str, read: Any) -> Any:
    return part("lasting").Noted(label, read, {each for each in made.values() if isinstance(each, type)})


class Variable:
    """A variable that lasts as long as the pack. It is no change if None becomes a value, as for a model that is loaded late.

    A small one is compared after each call, and a larger one more rarely. No clock decides that, because an audit must
    give the same output.
    """

    def __init__(self, label: str, read: Any) -> None:
        self.label, self._read = label, read
        self._note()

    def _note(self) -> None:
        self._value = value = self._read()
        self._length, most_bytes = _length(value), _NATIVE_BYTES if "science" in parts else _SANDBOX_BYTES
        states, self._calls_left = part("states"), 0
        may_fit = states.changeable([value]) and self._length <= most_bytes // 4
        self._size = states.checksum([value], most_bytes)[0] if may_fit else 0
        self._exact = _noted(self.label, self._read) if self._size else None

    def has_changed(self) -> bool:
        value = self._read()
        if self._value is None:
            if value is not None:
                self._note()
            return False
        self._calls_left -= 1
        if self._exact is None:
            return not _is_same(value, self._value) or _length(value) != self._length
        if self._calls_left >= 0 and _is_same(value, self._value) and _length(value) == self._length:
            return False
        self._calls_left = self._size // _BYTES_PER_CALL
        return bool(self._exact.has_changed())


def _length(value: Any) -> int:
    return len(value) if isinstance(value, dict | list | set | bytearray) else 0


def _is_same(value: object, before: object) -> bool:
    """A function's defaults are read as a new pair each time."""
    if value is not before and type(value) is tuple and type(before) is tuple:
        return list(map(id, value)) == list(map(id, before))
    return value is before or (type(value) is type(before) and isinstance(value, int | float | str) and value == before)


def _variables() -> list[Variable]:
    found = []
    for each in made.values() if watchers else ():
        if type(each) is ModuleType:
            names = [name for name in vars(each) if not name.endswith("__") and name != "_edgora"]
            found += [(f"the variable {name}", partial(vars(each).get, name)) for name in names]
        elif isinstance(each, type | FunctionType):
            found += part("states").variables_of(each)
    return [Variable(label, read) for label, read in found if not isinstance(read(), type | FunctionType | ModuleType)]


def serve() -> None:
    call, variables = Given(), _variables()
    # The real streams carry the calls and their answers.
    vars(sys).update(stdin=sys.stdin if watchers else io.StringIO(), __stdout__=sys.stdout)
    while True:
        given = b"".join(iter(lambda: os.read(0, 2**18), b""))
        set_clock(int.from_bytes(given[1:7]))
        frames, is_group = [], given[0] == _GROUP
        for item in pickle.loads(given[7:]) if is_group else (given[7:],):  # noqa: S301 - from the task's owner
            if given[0] == _GENERATOR and callable(loaded[0]):
                outcome = stream(call, item)
            else:
                outcome = answer(call if callable(loaded[0]) else loaded[0], item)
            has_changed = call.has_changed()
            changed = (each.label for each in variables if each.has_changed())
            if label := (has_changed and call.changed_label()) or next(changed, ""):
                outcome[4].append(("changed", label, 0))
            frames.append(frame(outcome, more=is_group))
            if has_changed or label:
                load_function()
                call, variables = Given(), _variables()
        os.write(1, b"".join(frames))
