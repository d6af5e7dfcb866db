"""Answers the calls of a channel, as a resident program.

A call is whether the function is a generator, the caller's time, and an item. Its output is frames: whether more follow,
a length, and the answer to one item. Each value that a generator yields is a frame.
"""

import io
import os
import pickle
import sys
from typing import Any

from edgora.client.functions.guest.calls import answer, set_clock

_NO_ARGUMENTS = pickle.dumps(((), {}))


def write(outcome: tuple[bytes, int], *, more: bool) -> None:
    output, status = outcome
    if status:
        os._exit(status)
    os.write(1, more.to_bytes() + len(output).to_bytes(4) + output)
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

    write(answer(step, [item]), more=bool(running))
    while running:
        write(answer(step, [_NO_ARGUMENTS]), more=bool(running))


def serve(call: Any) -> None:
    # The real streams carry the calls and their answers.
    vars(sys).update(stdin=io.StringIO(), __stdout__=sys.stdout)
    while True:
        given = b"".join(iter(lambda: os.read(0, 2**18), b""))
        set_clock(int.from_bytes(given[1:7]))
        if given[0] and callable(call):
            stream(call, given[7:])
        else:
            write(answer(call, [given[7:]]), more=False)
