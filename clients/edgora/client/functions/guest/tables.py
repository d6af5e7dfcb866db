"""Takes apart the tables of pyarrow and polars, into the buffers of Arrow's format. All raise TypeError if that fails."""

from typing import Any

from edgora.client.functions.guest.calls import choices, library
from edgora.client.functions.guest.values import note

_NESTED = ("list", "large_list", "fixed_size_list", "map")
_PARAMETERS = {
    "timestamp": "unit tz",
    "fixed_size_binary": "byte_width",
    "fixed_size_list": "list_size",
    "map": "keys_sorted",
    "dictionary": "ordered",
    **{f"decimal{bits}": "precision scale" for bits in (32, 64, 128, 256)},
    **dict.fromkeys(("list", "large_list", "struct"), ""),
}


def _label(field: Any) -> tuple[Any, ...]:
    if any(key.startswith(b"ARROW:extension") for key in field.metadata or ()):
        raise TypeError(f"the column {field.name} has a type of its own, which cannot come back")
    return field.name, field.nullable, field.metadata


def _of_array(array: Any) -> list[Any]:
    arrow, kind = library("pyarrow"), array.type
    name = next((each for each in _PARAMETERS if str(kind).startswith((f"{each}<", f"{each}[", f"{each}("))), str(kind))
    if name not in _PARAMETERS:
        arrow.type_for_alias(name)
    array = arrow.concat_arrays([array])  # a slice would bring all of what it was cut from
    buffers, children = array.buffers(), []
    if name == "dictionary":
        buffers, children = [], [array.indices, array.dictionary]
    elif name in {*_NESTED, "struct"}:
        buffers = buffers[: kind.num_buffers]
        children = [array.values] if name in _NESTED else list(map(array.field, range(kind.num_fields)))
    parameters = [getattr(kind, each) for each in _PARAMETERS.get(name, "").split()]
    labels = [_label(kind.field(at)) for at in range(kind.num_fields)]
    data = [None if each is None else each.to_pybytes() for each in buffers]
    return ["arrow", name, parameters, len(array), data, labels, *children]


def _of_polars(value: Any) -> list[Any] | None:
    polars, name = library("polars"), type(value).__name__
    frame = value.to_frame() if name == "Series" else value
    if polars.Object in frame.dtypes:  # its cells are addresses
        return None
    again = polars.from_arrow(table := frame.to_arrow())
    return ["polars", name, table] if (again.dtypes, again.shape) == (frame.dtypes, frame.shape) else None


def fields_of(value: Any) -> list[Any] | None:
    """Return None for what is no table or column."""
    name = type(value).__name__
    if name not in {"DataFrame", "Series", "Table", "RecordBatch"} and not name.endswith("Array"):
        return None
    if "lacks pyarrow" in choices:
        note("a table has come back as an opaque value: pip install pyarrow, and it comes as data")
        return None
    try:
        if name in {"DataFrame", "Series"}:
            return _of_polars(value)
        if name == "ChunkedArray":
            return ["chunks", *(value.chunks or [value.combine_chunks()])]
        if name.endswith("Array"):
            return _of_array(value)
    except (ImportError, ValueError, NotImplementedError):
        return None
    if value.num_rows and not value.num_columns:
        return None
    return ["table", name, value.schema.metadata, list(map(_label, value.schema)), *value.columns]
