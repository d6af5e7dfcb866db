"""A result that the client holds as a pickle, because to unpickle it would let its server run code here."""

import os
import pickle
from contextvars import ContextVar
from copy import deepcopy
from operator import getitem
from pathlib import Path
from typing import Any, NoReturn

from edgora.client.functions.forms import UnusableAttribute
from edgora.client.functions.guest.pickles import unpickled

_is_loading = ContextVar("is_loading", default=False)


class Opaque:
    """A result, or a part of one, that is still pickled. A function that is given it gets the object itself."""

    __slots__ = ("_data", "_group", "_modules", "_own", "_place", "_unclaimed", "type_name")

    def __init__(self, type_name: str, data: bytes, own: tuple[Any, ...] = (), modules: tuple[str, ...] = ()) -> None:
        # The pickle refers to the caller's `own` classes and functions by their places, and needs these `modules`.
        self._data, self._own, self._modules = data, own, modules
        # Parts that share data are places in a group, which is the opaque tuple of them all.
        self._group: Opaque | None = None
        self._place = 0
        self._unclaimed: dict[int, Any] = {}
        self.type_name = "".join(filter(str.isprintable, type_name[:200]))
        """The name of the object's class, by its server's word."""

    def load(self, *, trust: bool = False) -> Any:
        """Unpickle the object, given `trust=True`. This lets the server that made it run any code on your machine."""
        if not trust:  # a server can put this in the place of any result, and Pillow calls `load()` of every image
            self()
        if self._group is None:
            return unpickled(self._data, self._own)
        # One unpickling serves each part once. So the parts share their data, and a second load gives a new object.
        try:
            return self._unclaimed.pop(self._place)
        except KeyError:
            parts = self._group.load(trust=True)
        self._unclaimed.update({place: part for place, part in enumerate(parts) if place != self._place})
        return parts[self._place]

    @staticmethod
    def load_all(value: Any) -> Any:
        """Return a copy of a result in which each opaque part is loaded, with the risk of `load`."""
        token = _is_loading.set(True)
        try:
            return deepcopy(value)
        finally:
            _is_loading.reset(token)

    def save(self, path: str | os.PathLike[str]) -> None:
        """Write a file from which `pickle.load` makes the object, with the risk of `load`.

        To store it without that risk, pickle the `Opaque` itself.
        """
        loaded = _Loaded(unpickled, self._data, self._own) if self._own else _Loaded(pickle.loads, self._data)
        if self._group is not None:
            loaded = _Loaded(getitem, loaded, self._place)
        Path(path).write_bytes(pickle.dumps(loaded) if self._own or self._group is not None else self._data)

    def __reduce__(self) -> tuple[Any, ...]:
        if self._group is not None:
            return part_of, (self.type_name, self._group, self._place)
        return Opaque, (self.type_name, self._data, self._own, self._modules)

    def __deepcopy__(self, _memo: dict[int, Any]) -> Any:
        if not _is_loading.get():
            return self
        return self.load(trust=True) if self._group is None else deepcopy(self._group, _memo)[self._place]

    def __repr__(self) -> str:
        unit = "bytes" if self._group is None else "shared bytes"
        return f"<opaque {self.type_name}, {len(self._data):,} {unit}>"

    def __call__(self, *_args: object, **_kwargs: object) -> NoReturn:
        raise UnusableAttribute(
            f"this {self.type_name} is still pickled: give it to another call, or, if you trust the servers, "
            "use its load(trust=True), Opaque.load_all(result) or Client(unpickle=True)"
        )

    # Any answer to these could differ from the object's own.
    __bool__ = __float__ = __eq__ = __getitem__ = __len__ = __call__
    __hash__ = None  # type: ignore[assignment]

    def __getattr__(self, name: str) -> NoReturn:
        if name.startswith("_") and name != "__sklearn_tags__":
            raise AttributeError(name)
        self()


def part_of(type_name: str, group: Opaque, place: int) -> Opaque:
    """Return one item of an opaque tuple. Pickles of such parts name this function, so it must stay where it is."""
    maker, fields = group.__reduce__()
    if maker is not Opaque:  # a server could chain them without end
        raise TypeError("an opaque part inside another")
    part = Opaque(type_name, *fields[1:])
    part._group, part._place, part._unclaimed = group, place, group._unclaimed  # noqa: SLF001 - its second constructor
    return part


class _Loaded:
    """Is pickled as the object for which an `Opaque` stands."""

    def __init__(self, maker: object, *fields: object) -> None:
        self._maker, self._fields = maker, fields

    def __reduce__(self) -> tuple[Any, ...]:
        return self._maker, self._fields
