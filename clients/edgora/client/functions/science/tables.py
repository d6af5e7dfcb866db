"""Builds the tables of pyarrow and polars from buffers that may be hostile.

Arrow's own file format is not used: it can ask for decompression, and for extension types that run code. Here a type
follows from its children, and each array is validated in full before anything else sees it.
"""

from importlib import import_module
from typing import Any

from edgora.client.functions.forms import Allowance, is_library_type, require

_MAKERS = {"fixed_size_binary": "binary", "list": "list_", "fixed_size_list": "list_"} | {
    name: name for name in ("timestamp", "large_list", "decimal32", "decimal64", "decimal128", "decimal256")
}


def is_array(value: object) -> bool:
    return is_library_type(value, "pyarrow", "Array")


def is_metadata(value: Any) -> bool:
    """By the name of an extension, polars would take a column's bytes for addresses."""
    if type(value) is not dict:
        return value is None
    is_plain = {bytes}.issuperset(map(type, (*value, *value.values())))
    return is_plain and not any(key.startswith(b"ARROW:extension") for key in value)


def is_label(value: Any) -> bool:
    """Whether it is a field's name, whether that may be null, and its metadata."""
    return type(value) is tuple and len(value) == 3 and [*map(type, value[:2])] == [str, bool] and is_metadata(value[2])


def _fields(allowance: Allowance, labels: list[Any], columns: Any) -> list[Any]:
    allowance.allocate(sum(64 + len(a) + len(b) for *_, notes in labels for a, b in (notes or {}).items()))
    field = import_module("pyarrow").field
    return [field(name, column.type, *rest) for (name, *rest), column in zip(labels, columns, strict=True)]


def array(
    allowance: Allowance, name: str, parameters: list[Any], length: int, data: list[Any], labels: list[Any], *inner: Any
) -> Any:
    arrow = import_module("pyarrow")
    if name in {"null", "struct", "fixed_size_list", "fixed_size_binary"}:  # their cells may have no bytes
        allowance.allocate(length // 8 if name == "null" else length)
    if name == "dictionary":
        indexes, words = inner
        require(arrow.types.is_integer(indexes.type), "indexes that are no integers")
        made = arrow.DictionaryArray.from_arrays(indexes, words, ordered=parameters == [True])
    else:
        fields = _fields(allowance, labels, inner)
        if name == "struct":
            kind = arrow.struct(fields)
        elif name == "map":  # Arrow ends the process at a null among its entries
            (entries,) = inner
            require(arrow.types.is_struct(entries.type) and entries.type.num_fields == 2, "a map without entries")
            require(not (entries.null_count or entries.field(0).null_count), "a map without keys")
            kind = arrow.map_(*entries.type, *parameters)
        else:
            require(all(each >= 0 for each in parameters[:1] if type(each) is int), "a negative size")
            kind = (
                getattr(arrow, _MAKERS[name])(*fields, *parameters) if name in _MAKERS else arrow.type_for_alias(name)
            )
        require([kind.field(at).type for at in range(kind.num_fields)] == [e.type for e in inner], "wrong children")
        require(len(data) >= kind.num_buffers and not (length and None in data[1:]), "too few buffers")
        if name.endswith("_view") and length:  # its cells may all show the same long text
            allowance.allocate(sum(memoryview(data[1])[: 16 * length].cast("I")[::4]))
        buffers = [None if each is None else arrow.py_buffer(each) for each in data]
        made = arrow.Array.from_buffers(kind, length, buffers, children=list(inner))
    made.validate(full=True)
    return made


def chunks(*arrays: Any) -> Any:
    return import_module("pyarrow").chunked_array(list(arrays))


def table(allowance: Allowance, name: str, metadata: Any, labels: list[Any], *columns: Any) -> Any:
    arrow = import_module("pyarrow")
    schema = arrow.schema(_fields(allowance, labels, columns), metadata)
    made = getattr(arrow, name).from_arrays(list(columns), schema=schema)
    made.validate()
    return made


def _grows_in_polars(kind: Any) -> bool:
    """polars writes a dictionary out for each cell, unless its words are texts."""
    if import_module("pyarrow").types.is_dictionary(kind):
        return str(kind.value_type) not in {"string", "large_string", "string_view"}
    return any(_grows_in_polars(kind.field(at).type) for at in range(kind.num_fields))


def polars_table(name: str, source: Any) -> Any:
    polars = import_module("polars")
    require(not any(map(_grows_in_polars, source.schema.types)), "categories that are no texts")
    try:
        frame = polars.from_arrow(source)
    except polars.exceptions.PanicException as error:  # it is no `Exception`
        raise ValueError(str(error)) from None
    frame.columns = source.column_names  # polars has named those without a name
    return frame.to_series() if name == "Series" else frame
