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
)

STATE_MARK = "\x1cchanged\x1c"
"""At the end of a call's standard error, before the label of a state that the function has changed."""
_SANDBOX_BYTES, _NATIVE_BYTES = 2**18, 2**22
"""Of a larger variable, only the identity and the length are compared."""
_BYTES_PER_CALL, _MAX_STRIDE = 256, 32
_GENERATOR, _GROUP = 1, 2
_NO_ARGUMENTS = pickle.dumps(((), {}))


def frame(outcome: Answer, *, more: bool) -> bytes:
    output, status = output_of([outcome])
    if status:
        os._exit(status)
    return more.to_bytes() + len(output).to_bytes(4) + output


def stream(call: Any, item: bytes, reporter: "Reporter") -> Answer:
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
        os.write(1, frame(reporter.marked(outcome), more=True))
        os.fsync(1)
        outcome = answer(step, _NO_ARGUMENTS)
    return outcome


class Given:
    """Calls the function, and watches what all calls are given alike: its object, its defaults and its fixed arguments.

    Its global variables and its closure are left to `Reporter`, because a channel may keep a cache there.
    """

    def __init__(self) -> None:
        self._call = call = loaded[0]
        is_plain = type(call) is FunctionType
        self._own = self._noted(
            [*(call.__defaults__ or ()), *(call.__kwdefaults__ or {}).values()] if is_plain else [call]
        )
        self._arguments = self._noted([])

    def _noted(self, values: list[Any]) -> tuple[list[Any], Any]:
        data = part("states").changeable(values) if values else []
        return data, data and part("states").checksum(data)

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        self._arguments = self._noted(referred)
        return self._call(*args, **kwargs)

    def has_changed(self) -> bool:
        return any(data and part("states").checksum(data) != before for data, before in (self._own, self._arguments))

    def changed_label(self) -> str:
        """Return what the function has changed of its own, if anything. What cannot be pickled only may have changed."""
        (data, before), states = self._own, part("states")
        if not (data and before[0]) or states.checksum(data) == before:
            return ""
        return f"a default of {self._call.__name__}" if type(self._call) is FunctionType else str(states.FIXED)


class Variable:
    """A variable that lasts as long as the pack. It is no change if None becomes a value, as for a model that is loaded late."""

    def __init__(self, label: str, read: Any) -> None:
        self.label, self._read, self.due = label, read, 1
        self._most_bytes = _NATIVE_BYTES if "science" in parts else _SANDBOX_BYTES
        self._note(read())

    def _note(self, value: Any) -> None:
        self._value, self._length = value, _length(value)
        self.size, self._sum = self._checksum(value)
        if not self.size:
            self._most_bytes = 0

    def _checksum(self, value: Any) -> Any:
        if not self._most_bytes or self._length > self._most_bytes // 4:
            return 0, 0
        return part("states").checksum([value], self._most_bytes)

    def has_changed(self) -> bool:
        value = self._read()
        if self._value is not None:
            if self._checksum(value) != (self.size, self._sum) if self.size else not _is_same(value, self._value):
                return True
            return _length(value) != self._length
        self._note(value)
        return False


def _length(value: Any) -> int:
    return len(value) if isinstance(value, dict | list | set | bytearray) else 0


def _is_same(value: object, before: object) -> bool:
    """A function's defaults are read as a new pair each time."""
    if value is not before and type(value) is tuple and type(before) is tuple:
        return list(map(id, value)) == list(map(id, before))
    return value is before


class Reporter:
    """Tells the caller, once in a pack, of a change that the channel will forget.

    Variables are compared after 1, 2, 4, ... answers, and large ones more rarely. No clock decides that, because an audit
    must give the same output.
    """

    def __init__(self) -> None:
        self._count, self._has_told = 0, False
        self.watch()

    def watch(self) -> None:
        """Note the variables of the function that was just loaded."""
        found = []
        for each in () if self._has_told else made.values():
            if type(each) is ModuleType:
                names = [name for name in vars(each) if not name.endswith("__") and name != "_edgora"]
                found += [(f"the variable {name}", partial(vars(each).get, name)) for name in names]
            elif isinstance(each, type | FunctionType):
                found += part("states").variables_of(each)
        code = type | FunctionType | ModuleType
        self._variables = [Variable(label, read) for label, read in found if not isinstance(read(), code)]

    def marked(self, outcome: Answer, changed: Given | None = None) -> Answer:
        if self._has_told or not (label := (changed and changed.changed_label()) or self._changed_variable()):
            return outcome
        self._has_told, self._variables = True, []
        return _with_mark(outcome, label)

    def _changed_variable(self) -> str:
        self._count = count = self._count + 1
        for variable in self._variables if count.bit_count() == 1 or count % _MAX_STRIDE == 0 else ():
            if variable.due <= count:
                variable.due = count + variable.size // _BYTES_PER_CALL
                if variable.has_changed():
                    return variable.label
        return ""


def _with_mark(outcome: Answer, label: str) -> Answer:
    out, err = outcome[3] or ("", "")
    return *outcome[:3], [out, err + STATE_MARK + label], outcome[4]


def serve() -> None:
    call, reporter = Given(), Reporter()
    # The real streams carry the calls and their answers.
    vars(sys).update(stdin=io.StringIO(), __stdout__=sys.stdout)
    while True:
        given = b"".join(iter(lambda: os.read(0, 2**18), b""))
        set_clock(int.from_bytes(given[1:7]))
        frames, is_group = [], given[0] == _GROUP
        for item in pickle.loads(given[7:]) if is_group else (given[7:],):  # noqa: S301 - from the task's owner
            if given[0] == _GENERATOR and callable(loaded[0]):
                outcome = stream(call, item, reporter)
            else:
                outcome = answer(call if callable(loaded[0]) else loaded[0], item)
            has_changed = call.has_changed()
            frames.append(frame(reporter.marked(outcome, call if has_changed else None), more=is_group))
            if has_changed:
                load_function()
                call = Given()
                reporter.watch()
        os.write(1, b"".join(frames))
