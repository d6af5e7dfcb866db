"""Remembers the state in which random generators and iterators were sent. They advance only in the server's copy."""

import pickle
from collections.abc import Iterable
from hashlib import sha256

_MOST_REMEMBERED = 256
_sent: dict[int, tuple[object, bytes]] = {}
"""By id. Each is kept, so that no other gets that id."""


def _state_of(value: object) -> bytes:
    try:
        return sha256(repr(value).encode() if type(value).__module__ == "itertools" else pickle.dumps(value)).digest()
    except pickle.PicklingError, TypeError, AttributeError:  # as for a local class
        return repr(getattr(value, "__dict__", None)).encode()


def was_sent(value: object) -> bool:
    """Whether a call has already got it in its present state."""
    return (earlier := _sent.get(id(value))) is not None and earlier[1] == _state_of(value)


def note_sent(values: Iterable[object]) -> None:
    for value in values:
        _sent[id(value)] = value, _state_of(value)
    for key in list(_sent)[:-_MOST_REMEMBERED]:
        _sent.pop(key, None)
