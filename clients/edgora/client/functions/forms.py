"""Checks of the fields of a server's answer, which come before anything is built from them.

A constructor asks its arguments for lengths, indexes and buffers, and an object from a server may answer such a question
with a function or an address. So these checks look only at exact types, which asks the value nothing.
"""

import sys
from collections import Counter, namedtuple
from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache
from importlib import import_module
from typing import Any, NoReturn

from edgora.wire.errors import Refused

Form = Callable[[Any], object]
"""Tells whether a field is what a builder expects."""

_FEW_KEYS = 16
_SPARE_STEPS, _STEPS_PER_BYTE = 20_000_000, 16
_SPARE_BYTES, _BYTES_PER_BYTE = 32 * 2**20, 64


def malformed(why: object, fix: str = "without verify=False, several servers must agree on it") -> Refused:
    return Refused(f"the server's answer is not a function's result: {str(why)[:200]}", field="result", fix=fix)


class UnusableAttribute(TypeError, AttributeError):
    """Lets `hasattr` answer, which scikit-learn asks of each parameter of an estimator."""


class Missing:
    """Stands in a result for a part that could not come back. Any use of it raises TypeError, with the server's reason."""

    __slots__ = ("_why",)

    def __init__(self, why: str) -> None:
        self._why = "".join(filter(str.isprintable, why[:300]))

    def __repr__(self) -> str:
        return f"<missing: {self._why}>"

    def __call__(self, *_args: object, **_kwargs: object) -> NoReturn:
        raise TypeError(self._why)

    __bool__ = __float__ = __eq__ = __getitem__ = __call__
    __hash__ = None  # type: ignore[assignment]

    def __getattr__(self, name: str) -> NoReturn:
        raise AttributeError(name) if name.startswith("_") else UnusableAttribute(self._why)


class Allowance:
    """The work and memory that an answer of `length` bytes may take for what does not grow with its length."""

    def __init__(self, length: int) -> None:
        self.length = length
        self._steps = _SPARE_STEPS + _STEPS_PER_BYTE * length
        self._bytes = _SPARE_BYTES + _BYTES_PER_BYTE * length

    def spend(self, steps: int) -> None:
        self._steps -= steps
        if self._steps < 0:
            raise malformed("building it would take far longer than its size warrants")

    def spend_on_keys(self, keys: Sequence[Any]) -> None:
        """The hashes of numbers are no secret, and keys with equal hashes take quadratic time."""
        if len(keys) > _FEW_KEYS and len(set(hashes := list(map(hash, keys)))) < len(keys):
            counts = Counter(hashes)
            self.spend(
                sum((counts[each] - 1) * (1 + sys.getsizeof(key) // 64) for each, key in zip(hashes, keys, strict=True))
            )

    def allocate(self, size: int) -> None:
        self._bytes -= max(0, size)
        if self._bytes < 0:
            raise malformed("building it would take far more memory than its size warrants")


def private(owner: Any, name: str) -> Any:
    """Return what a library does not promise to keep, from an object or a module's name. Raises Refused if it is gone."""
    try:
        return getattr(import_module(owner) if isinstance(owner, str) else owner, name)
    except ImportError, AttributeError:
        place = owner if isinstance(owner, str) else f"{type(owner).__module__}.{type(owner).__name__}"
        top = place.partition(".")[0]
        version = getattr(sys.modules.get(top), "__version__", "(not installed)")
        fix = f"install the version of {top} that Edgora's constraints.txt names"
        raise Refused(f"Edgora needs {place}.{name}, which {top} {version} lacks", field="packages", fix=fix) from None


def require(holds: object, otherwise: str) -> None:
    if not holds:
        raise ValueError(otherwise)


def of(kind: Any, value: Any) -> Any:
    """Return a value if it has just this type: `bytearray(10**12)` and `list(range(10**12))` are short."""
    if type(value) is not kind:
        raise TypeError(f"a {type(value).__name__} stands for a {kind.__name__}")
    return value


def exactly(*kinds: type) -> Form:
    return lambda value: type(value) in kinds


def list_of(form: Form) -> Form:
    return lambda value: type(value) is list and all(map(form, value))


def array_of(kinds: str, rank: int | None = None) -> Form:
    """Return the form of a plain array whose `dtype.kind` is one of `kinds`."""
    return lambda value: (
        type(value) is getattr(sys.modules.get("numpy"), "ndarray", None)
        and value.dtype.kind in kinds
        and rank in {None, value.ndim}
    )


def is_library_type(value: object, library: str, *bases: str) -> bool:
    """Whether a value's class is the library's own, and has a base with one of these names. The caller's is not."""
    kind = type(value)
    return str(kind.__module__).partition(".")[0] == library and any(base.__name__ in bases for base in kind.__mro__)


@lru_cache(maxsize=256)
def _tuple_class(name: str, names: tuple[str, ...]) -> Any:
    def reduce(value: Any) -> Any:
        return named_tuple, (name, names, tuple(value), vars(value))

    return type(name, (namedtuple(name, names, rename=True),), {"__reduce__": reduce})  # noqa: PYI024 - its fields vary


def named_tuple(name: str, names: tuple[str, ...], items: tuple[Any, ...], extras: Mapping[str, Any]) -> Any:
    """Raises ValueError or TypeError for what is no named tuple."""
    value = _tuple_class(name, names)(*items)
    vars(value).update(extras)
    return value
