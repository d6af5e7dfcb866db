"""Makes a type safe for msgspec to decode on several threads: `msgspec.json.decode(data, type=prepared(Task))`.

At a class's first use, msgspec stores a table of its fields on it, and only then fills that table. A second thread that
decodes the class meanwhile reads an empty entry, and the process ends with a segmentation fault.
"""

import threading
from functools import lru_cache
from typing import Any

import msgspec

_LOCK = threading.RLock()
"""One for all types, because they share the classes of their fields."""


def prepared[Kind](kind: Kind) -> Kind:
    """Return `kind`, once the tables of all classes in it are whole."""
    key: Any = kind
    _fill_tables(key)
    return kind


@lru_cache(maxsize=4_096)
def _fill_tables(kind: Any) -> None:
    with _LOCK:
        msgspec.msgpack.Decoder(kind)
