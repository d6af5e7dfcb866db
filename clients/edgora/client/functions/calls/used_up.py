"""Refuses, or warns of, a function's generators and iterators, which would advance only on the server."""

import pickle
import random
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from hashlib import sha256

from edgora.client.functions.capture import Capture
from edgora.client.functions.surroundings import warn
from edgora.wire.errors import Refused

__all__ = ["refuse_used_up", "warn_of_used_up"]

_sent_generators = deque[tuple[int, bytes]](maxlen=256)


def _used_up(function: Capture) -> Iterator[tuple[str, object]]:
    """Yield the generators and iterators that go with a function. Every call begins with the same copy of them."""
    for label, value in function.used_up:
        if not (isinstance(value, random.Random) and function.mentions.has_call("seed", "setstate")):
            yield label, value


def refuse_used_up(function: Capture) -> None:
    for label, value in _used_up(function):
        detail = f"{label} holds a {type(value).__name__}, which would give the same values in each task"
        raise Refused(detail, field="function", fix="make it inside the function, as by random.Random(item)")


def warn_of_used_up(function: Capture) -> None:
    """One call gives what it would give at home, so only the second call with the same generator is warned of."""
    for label, value in _used_up(function):
        with suppress(pickle.PicklingError, TypeError, AttributeError):
            state = repr(value).encode() if type(value).__module__ == "itertools" else pickle.dumps(value)
            if (sent := (id(value), sha256(state).digest())) in _sent_generators:
                warn(
                    f"{label} holds a {type(value).__name__} that only advances on the server, so this call gets the "
                    "same values as an earlier one; pass a seed, and make it inside the function"
                )
            _sent_generators.append(sent)
