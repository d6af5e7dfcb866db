"""Answers the calls of a channel, as a resident program.

A call is its kind, the caller's time, and an item. The kinds are a plain call, that of a generator, and a group, which has
a pickled list of items. Its output is frames: whether it is one of several, a length, and the answer to one item.
"""

import io
import os
import pickle
import sys
from types import FunctionType
from typing import Any

from edgora.client.functions.guest.calls import (
    Answer,
    answer,
    load_function,
    loaded,
    output_of,
    part,
    referred,
    set_clock,
)

_GENERATOR, _GROUP = 1, 2
_NO_ARGUMENTS = pickle.dumps(((), {}))


def frame(outcome: Answer, *, more: bool) -> bytes:
    output, status = output_of([outcome])
    if status:
        os._exit(status)
    return more.to_bytes() + len(output).to_bytes(4) + output


def write(outcome: Answer, *, more: bool) -> None:
    os.write(1, frame(outcome, more=more))
    if more:
        os.fsync(1)


def stream(call: Any, item: bytes) -> None:
    running: list[Any] = []

    def step(*args: Any, **kwargs: Any) -> Any:
        values = running.pop() if running else call(*args, **kwargs)
        for value in values:
            running.append(values)
            return value
        return None

    write(answer(step, item), more=bool(running))
    while running:
        write(answer(step, _NO_ARGUMENTS), more=bool(running))


class Given:
    """Calls the function, and watches what all calls are given alike: its object, its defaults and its fixed arguments.

    Its global variables and its closure are not watched, because a channel may keep a cache there.
    """

    def __init__(self) -> None:
        self._call = call = loaded[0]
        is_plain = type(call) is FunctionType
        self._own = self._noted(
            [*(call.__defaults__ or ()), *(call.__kwdefaults__ or {}).values()] if is_plain else [call]
        )
        self._arguments = self._noted([])

    def _noted(self, values: list[Any]) -> tuple[list[Any], object]:
        data = part("states").changeable(values) if values else []
        return data, data and part("states").checksum(data)

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        self._arguments = self._noted(referred)
        return self._call(*args, **kwargs)

    def has_changed(self) -> bool:
        return any(data and part("states").checksum(data) != before for data, before in (self._own, self._arguments))


def serve() -> None:
    call = Given()
    # The real streams carry the calls and their answers.
    vars(sys).update(stdin=io.StringIO(), __stdout__=sys.stdout)
    while True:
        given = b"".join(iter(lambda: os.read(0, 2**18), b""))
        set_clock(int.from_bytes(given[1:7]))
        frames, is_group = [], given[0] == _GROUP
        for item in pickle.loads(given[7:]) if is_group else (given[7:],):  # noqa: S301 - from the task's owner
            if given[0] == _GENERATOR and callable(loaded[0]):
                stream(call, item)
            else:
                frames.append(frame(answer(call if callable(loaded[0]) else loaded[0], item), more=is_group))
            if call.has_changed():
                load_function()
                call = Given()
        if frames:
            os.write(1, b"".join(frames))
