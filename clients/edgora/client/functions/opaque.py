"""A result that the client holds as a pickle, because to unpickle it would let its server run code here."""

import os
import pickle
from contextvars import ContextVar
from copy import deepcopy
from pathlib import Path
from typing import Any, NoReturn

from edgora.client.functions.forms import UnusableAttribute
from edgora.client.functions.guest.pickles import unpickled

__all__ = ["Opaque"]

_is_loading = ContextVar("is_loading", default=False)


class Opaque:
    """A result, or a part of one, that is still pickled. A function that is given it gets the object itself."""

    __slots__ = ("_data", "_modules", "_own", "type_name")

    def __init__(self, type_name: str, data: bytes, own: tuple[Any, ...] = (), modules: tuple[str, ...] = ()) -> None:
        # The pickle refers to the caller's `own` classes and functions by their places, and needs these `modules`.
        self._data, self._own, self._modules = data, own, modules
        self.type_name = "".join(filter(str.isprintable, type_name[:200]))
        """The name of the object's class, by its server's word."""

    def load(self, *, trust: bool = False) -> Any:
        """Unpickle the object, given `trust=True`. This lets the server that made it run any code on your machine."""
        if not trust:  # a server can put this in the place of any result, and Pillow calls `load()` of every image
            self()
        return unpickled(self._data, self._own)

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
        Path(path).write_bytes(pickle.dumps(_Loaded(self._data, self._own)) if self._own else self._data)

    def __reduce__(self) -> tuple[Any, ...]:
        return Opaque, (self.type_name, self._data, self._own, self._modules)

    def __deepcopy__(self, _memo: object) -> Any:
        return self.load(trust=True) if _is_loading.get() else self

    def __repr__(self) -> str:
        return f"<opaque {self.type_name}, {len(self._data):,} bytes>"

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


class _Loaded:
    """Is pickled as the object for which an `Opaque` stands."""

    def __init__(self, *fields: object) -> None:
        self._fields = fields

    def __reduce__(self) -> tuple[Any, ...]:
        return unpickled, self._fields
