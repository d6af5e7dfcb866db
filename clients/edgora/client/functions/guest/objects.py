"""Results that are instances: of the caller's classes, and of those in the standard library that are plain data."""

from enum import Enum
from types import FunctionType, MethodType
from typing import Any

from edgora.client.functions.guest.calls import GUEST, indexes, library, loaders, made, objects_of, part, parts
from edgora.client.functions.guest.values import Meetings, blob, each, key_of, shared

HARMLESS = {
    "builtins": "bool bytes complex dict float frozenset int list object set str tuple abs len max min sum sorted round "
    "str.lower str.upper str.strip str.split str.casefold Ellipsis NotImplemented",
    "collections": "Counter OrderedDict defaultdict deque",
    "math": "sqrt exp log sin cos tan tanh floor ceil",
    "operator": "add sub mul truediv neg lt le eq ne ge gt",
    "types": "NoneType",
}
"""The objects of the standard library that a result may name."""
_names: dict[int, str] = {}
_places: dict[int, list[int]] = indexes["places"]


def harmless() -> dict[str, Any]:
    getter = library("operator").attrgetter
    return {name: getter(name)(library(module)) for module, names in HARMLESS.items() for name in names.split()}


def _zone(value: Any) -> list[Any]:
    """A zone of an unknown class comes back as its offset if it has only one. Raises TypeError otherwise."""
    is_known = _name_of(type(value.tzinfo)) in _FIELDS and getattr(value.tzinfo, "key", "") is not None
    if value.tzinfo is not None and not is_known:
        if value.tzinfo.utcoffset(None) is None:
            raise TypeError(f"the result has a {type(value.tzinfo).__name__}, which cannot come back: use ZoneInfo")
        Meetings.changes += 1
    return [value.isoformat(), value.fold, value.tzinfo if is_known else None]


def _defaults(value: Any) -> list[Any]:
    """Without its factory, a missing key raises KeyError."""
    return [value.default_factory if reference(value.default_factory) else None, dict(value)]


def _memory(view: memoryview) -> list[Any]:
    return [view.format, list(view.shape or ()), view.tobytes()]


_FIELDS: dict[str, Any] = {
    "builtins.bytearray": lambda value: [bytes(value)],
    "builtins.complex": lambda value: [value.real, value.imag],
    "builtins.memoryview": _memory,
    "builtins.range": lambda value: [value.start, value.stop, value.step],
    "builtins.slice": lambda value: [value.start, value.stop, value.step],
    "array.array": lambda value: [value.typecode, value.tolist()],
    "collections.Counter": lambda value: [dict(value)],
    "collections.OrderedDict": lambda value: [dict(value)],
    "collections.defaultdict": _defaults,
    "collections.deque": lambda value: [list(value), value.maxlen],
    "datetime.date": lambda value: [value.isoformat()],
    "datetime.datetime": _zone,
    "datetime.time": _zone,
    "datetime.timedelta": lambda value: [value.days, value.seconds, value.microseconds],
    "decimal.Decimal": lambda value: [str(value)],
    "fractions.Fraction": lambda value: [value.numerator, value.denominator],
    "pathlib.PosixPath": lambda value: [str(value)],
    "pathlib.PurePosixPath": lambda value: [str(value)],
    "types.SimpleNamespace": lambda value: [dict(vars(value))],
    "builtins.dict_keys": lambda value: [dict.fromkeys(value)],
    "builtins.dict_values": lambda value: [list(value)],
    "builtins.dict_items": lambda value: [dict(value)],
    "builtins.mappingproxy": lambda value: [dict(value)],
    "argparse.Namespace": lambda value: [dict(vars(value))],
    "collections.ChainMap": lambda value: value.maps,
    "datetime.timezone": lambda value: value.__getinitargs__(),
    "zoneinfo.ZoneInfo": lambda value: [value.key],
    "random.Random": lambda value: [value.getstate()],
    "re.Pattern": lambda value: [value.pattern, value.flags],
    "_struct.Struct": lambda value: [value.format],
    "_thread.lock": lambda _: [],
    "_thread.RLock": lambda _: [],
    **{f"ipaddress.IPv{n}{form}": lambda value: [str(value)] for n in "46" for form in ("Address", "Network")},
    "uuid.UUID": lambda value: [value.hex],
}
_CHANGEABLE = frozenset(("bytearray", "Counter", "OrderedDict", "defaultdict", "deque"))


def attributes(value: object) -> dict[str, Any]:
    return {name: held for name, held in part("instances").fields_of(value).items() if not name.endswith("__")}


def _name_of(kind: type) -> str:
    return f"{kind.__module__.partition('.')[0]}.{kind.__qualname__}"


def _place_of(value: object) -> list[int] | None:
    """Return the stream in which an object came, and its number there."""
    if not _places:
        _places.update({id(sent): [at, n] for at in range(len(loaders)) for n, sent in objects_of(at).items()})
    return _places.get(id(value))


def reference(value: Any) -> Any:
    """Return the encoding of a class, a function or a sentinel that the caller has itself, or else None."""
    key = key_of(value)
    if isinstance(value, type) and key is not None:
        return {"class": key}
    if type(value) is FunctionType and key is not None:
        return {"function": str(key)}
    if type(value) is FunctionType and "<" not in value.__qualname__ and any(value is e for e in made.values()):
        return {"function": f"{value.__module__}:{value.__qualname__}"}
    if type(value) is object and _place_of(value):
        return {"sentinel": _place_of(value)}
    if not _names:
        _names.update({id(held): name for name, held in harmless().items()})
    return {"named": _names[id(value)]} if id(value) in _names else None


def _is_of_its_class(method: MethodType) -> bool:
    return any(held is method.__func__ for kind in type(method.__self__).__mro__ for held in vars(kind).values())


def standard_fields(value: object) -> list[Any] | None:
    read = _FIELDS.get(_name_of(type(value)))
    return None if read is None else list(read(value))


def _field_names(kind: Any) -> list[str]:
    return list(getattr(kind, "_fields", getattr(kind, "__match_args__", [""])))


def _standard(value: Any, depth: int) -> Any:
    name = _name_of(type(value))
    return {name: each(_FIELDS[name](value), depth)}


def _instance(value: Any, depth: int) -> Any:
    instances = part("instances")
    kind: Any = type(value)
    fields = None if instances.is_own_namespace(value) else attributes(value)
    place = _place_of(value) if kind.__eq__ is object.__eq__ else None
    return {"instance": [key_of(kind), *each((instances.content_of(value), fields), depth), place]}


def encode(value: Any, depth: int) -> Any:
    kind = type(value)
    key, name = key_of(kind), _name_of(kind)
    if isinstance(value, BaseException):
        return part("errors").encode(value, depth)
    if key is not None and isinstance(value, Enum):
        is_named = value.name in kind.__members__
        return {"member": [key, value.name if is_named else value.value]}
    if "science" in parts and key is None and (encoded := part("science").encode(value, depth)):
        return encoded
    if kind.__module__ == GUEST + "arrays" and not isinstance(value, str):
        return {"ndarray": [value.dtype[:], list(value.shape), blob(value.data)]}
    if kind.__module__ in {GUEST + "scalars", GUEST + "rare_scalars"} and not isinstance(value, str | bytes):
        return {"ndarray": [value.code, None, blob(value.tobytes())]}
    if key is None and name in _FIELDS:
        return (
            shared(value, kind.__name__, depth, _standard) if kind.__name__ in _CHANGEABLE else _standard(value, depth)
        )
    if (key is None or isinstance(value, type)) and (found := reference(value)):
        return found
    if kind is MethodType and _is_of_its_class(value) and reference(value.__func__):
        return {"method": each((value.__func__, value.__self__), depth)}
    instances = part("instances")
    if "science" in parts and hasattr(kind, "fit") and not part("science").can_be_checked(value):
        raise TypeError(f"the result has a {kind.__name__}, which cannot come back: return its predictions")
    if key is not None and (instances.base_of(kind) or instances.is_plain(kind)):
        return shared(value, key, depth, _instance) if instances.is_changeable(kind) else _instance(value, depth)
    if instances.base_of(kind) and kind.__module__.startswith(GUEST):
        return each((instances.content_of(value),), depth)[0]
    if isinstance(value, tuple) and len(names := _field_names(kind)) == len(value):
        Meetings.changes += 1
        return {"named tuple": each((kind.__name__, names, list(value), attributes(value)), depth)}
    if "<locals>" in name and hasattr(value, "__dict__"):
        fix = "define its class outside the function"
    else:
        fix = "return list(...) of it" if hasattr(value, "__next__") else "return plain data, such as str(...) of it"
    raise TypeError(f"the result has a {name.removeprefix('builtins.')}, which cannot come back: {fix}")
