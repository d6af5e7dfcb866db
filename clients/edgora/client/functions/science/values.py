"""Builds what `guest.science` has taken apart, from fields that may be hostile.

A name chooses from a fixed list, no value is much larger than its fields, and no index points outside its array. Each
builder raises whatever it likes for wrong fields.
"""

import re
from collections.abc import Callable, Mapping
from datetime import tzinfo
from importlib import import_module
from math import prod
from typing import Any

from edgora.client.functions.guest import instances
from edgora.client.functions.guest.science import CLASSES, LOSSES, NAMED, SPARSE_PARTS
from edgora.client.functions.science.estimators import checked_array, checked_tree, require

__all__ = ["BUILDERS"]

_DTYPE = re.compile(r"[<>|](?:[biufcSU]\d{1,8}|[mM]8(?:\[\d{0,6}[a-zA-Z]{1,2}\])?)")
_PANDAS_TYPE = re.compile(r"str|string|boolean|(U?Int|Float)\d\d?|(period|interval|datetime64)\[[\w/,:+ -]{1,64}\]")
_SPARSE = re.compile(r"(csr|csc|bsr|coo|dia|lil|dok)_(array|matrix)")
_MERSENNE_WORDS = 624


def _numpy() -> Any:
    return import_module("numpy")


def _pandas() -> Any:
    return import_module("pandas")


def _list(value: Any) -> list[Any]:
    require(type(value) is list, "a list is expected")
    return list(value)


def _listed(table: Mapping[str, str], module: str, name: str) -> Any:
    require(name in table[module].split(), "a name that is not listed")
    return import_module(f"{module}.{name}") if name == "numpy" else getattr(import_module(module), name)


# ---- numpy


def _dtype(code: str) -> Any:
    require(code == "|O" or _DTYPE.fullmatch(code), "an unknown type of array")
    return _numpy().dtype(code)


def _array(code: str, shape: list[int], order: str, data: memoryview) -> Any:
    require(code != "|O" and type(data) is memoryview, "an array without plain bytes")
    array = _numpy().frombuffer(data, _dtype(code)).copy()
    if array.dtype.kind in "bU":
        codes, most = (array.view("u1"), 1) if array.dtype.kind == "b" else (array.view(f"{code[0]}u4"), 0x10FFFF)
        require(codes.max(initial=0) <= most, "an array with elements that its type does not have")
    return array.reshape(_list(shape), order=order)


def _objects(kind: str, shape: list[int], items: list[Any]) -> Any:
    array = _numpy().fromiter(_list(items), object, len(items)).reshape(_list(shape))
    require(kind == "O" or {str}.issuperset(map(type, items)), "texts are expected")
    return array if kind == "O" else array.astype("T")


def _records(shape: list[int], names: list[str], offsets: list[int], size: int, is_aligned: bool, *columns: Any) -> Any:
    rank = len(_list(shape))
    require(all(list(checked_array(each).shape[:rank]) == shape for each in columns), "fields of different lengths")
    formats = [_numpy().dtype((each.dtype, each.shape[rank:])) for each in columns]
    require(size <= 64 * sum(each.itemsize for each in formats), "records that are mostly gaps")
    array = _numpy().zeros(
        shape,
        {"names": _list(names), "formats": formats, "offsets": _list(offsets), "itemsize": size, "aligned": is_aligned},
    )
    for name, column in zip(names, columns, strict=True):
        array[name] = column
    return array


def _masked(data: Any, mask: Any, fill: Any) -> Any:
    require(not isinstance(fill, range | list | tuple), "no value to fill with")
    return _numpy().ma.MaskedArray(checked_array(data), checked_array(mask)[()], fill_value=fill)


def _generator(name: str, state: dict[str, Any]) -> Any:
    bits = _listed({"numpy.random": "MT19937 PCG64 PCG64DXSM"}, "numpy.random", state["bit_generator"])(0)
    require(0 <= int.__int__(dict.get(state["state"], "pos", 0)) <= _MERSENNE_WORDS, "a generator beyond its state")
    if name == "Generator":
        bits.state = state
        return _numpy().random.Generator(bits)
    generator = _numpy().random.RandomState(bits)
    generator.set_state(state)
    return generator


# ---- scipy and scikit-learn


def _sparse(name: str, rows: int, columns: int, *parts: Any) -> Any:
    require(_SPARSE.fullmatch(name), "an unknown sparse format")
    form, _, flavour = name.partition("_")
    held = form if form in SPARSE_PARTS else "csr"
    data, *places = map(checked_array, parts)
    require(
        len(parts) == len(SPARSE_PARTS[held].split()) and all(each.dtype.kind == "i" for each in places), "no indices"
    )
    make = getattr(import_module("scipy.sparse"), f"{held}_{flavour}")
    matrix = make((data, tuple(places)) if held == "coo" else (data, *places), shape=(rows, columns))
    if hasattr(matrix, "indptr"):
        require((matrix.indptr[:-1] <= matrix.indptr[1:]).all(), "rows that go backwards")
        matrix.check_format(full_check=True)
    return matrix.asformat(form)


def _distribution(name: str, args: tuple[Any, ...], keywords: dict[str, Any]) -> Any:
    stats = import_module("scipy.stats")
    require(isinstance(vars(stats)[name], stats.rv_continuous | stats.rv_discrete), "no distribution")
    require(type(args) is tuple and all(map(_numpy().isscalar, (*args, *dict.values(keywords)))), "no numbers")
    return vars(stats)[name](*args, **keywords)


def _instance(module: str, name: str, content: Any, fields: dict[str, Any]) -> Any:
    kind = _listed(CLASSES, module, name)
    require(type(content) is (instances.base_of(kind) or type(None)), f"a {name} with a wrong content")
    for field in dict.keys(fields):
        require(not field.endswith("__") and not callable(getattr(kind, field, None)), "a field that hides a method")
    return instances.restore(instances.allocate(kind, content), (content, fields))


def _neighbours(name: str, points: Any, leaf_size: int, distance: str) -> Any:
    """It is built anew, which is easier than to check it."""
    kind = _listed({"sklearn.neighbors": "KDTree BallTree"}, "sklearn.neighbors", name)
    return kind(checked_array(points), leaf_size, str.__str__(distance))


# ---- pandas


def _values(column: Any) -> Any:
    is_column = isinstance(column, _numpy().ndarray | _pandas().api.extensions.ExtensionArray) and column.ndim == 1
    require(is_column, "a column is expected")
    return column


def _labels(index: Any, *, may_be_range: bool = True) -> Any:
    require(isinstance(index, _pandas().Index), "an index is expected")
    require(may_be_range or not isinstance(index, _pandas().RangeIndex) or len(index) <= 2**24, "too long a range")
    return index


def _series(index: Any, name: Any, attrs: dict[Any, Any], column: Any) -> Any:
    require(len(_values(column)) == len(_labels(index)), "a column of another length than its index")
    series = _pandas().Series(column, index, column.dtype, name, copy=False)
    series.attrs = dict.copy(attrs)
    return series


def _frame(index: Any, names: Any, attrs: dict[Any, Any], *columns: Any) -> Any:
    rows = _pandas().RangeIndex(len(_labels(index)))
    frame = _pandas().DataFrame({at: _series(rows, None, {}, column) for at, column in enumerate(columns)}, rows)
    frame.index, frame.columns, frame.attrs = index, _labels(names), dict.copy(attrs)
    return frame


def _index(name: Any, column: Any, frequency: str | None) -> Any:
    index = _pandas().Index(_values(column), column.dtype, name=name, tupleize_cols=False)
    return index if frequency is None else type(index)(index, freq=str.__str__(frequency))


def _levels(names: list[Any], *parts: Any) -> Any:
    levels = [_labels(level, may_be_range=False) for level in parts[: len(_list(names))]]
    return _pandas().MultiIndex(levels, list(map(_values, parts[len(names) :])), names=names, verify_integrity=True)


def _pandas_type(name: str) -> Any:
    require(_PANDAS_TYPE.fullmatch(name) and "dateutil" not in name, "an unknown type of column")  # that opens any path
    return _pandas().api.types.pandas_dtype(name)


def _texts(name: str, texts: list[str | None]) -> Any:
    require({str, type(None)}.issuperset(map(type, _list(texts))), "texts are expected")
    return _pandas().array(texts, _pandas_type(name))


def _nullable(numbers: Any, missing: Any) -> Any:
    name = {"b": "BooleanArray", "f": "FloatingArray"}.get(_values(numbers).dtype.kind, "IntegerArray")
    return getattr(_pandas().arrays, name)(numbers, _values(missing))


def _times(moments: Any, zone: tzinfo | None) -> Any:
    require(isinstance(zone, tzinfo | None), "no time zone")
    times = _pandas().array(_values(moments))
    return times if zone is None else times.tz_localize("UTC").tz_convert(zone)


def _intervals(left: Any, right: Any, closed: str) -> Any:
    return _pandas().arrays.IntervalArray.from_arrays(
        *(_labels(end, may_be_range=False) for end in (left, right)), closed
    )


def _image(mode: str, width: int, height: int, pixels: bytes, colours: str | None, *rest: Any) -> Any:
    palette, info, format = rest
    require(
        type(pixels) is bytes and prod(max(1, side) for side in (width, height)) <= 8 * len(pixels) + 2**16,
        "too few pixels",
    )
    image = import_module("PIL.Image").frombytes(mode, (width, height), pixels)
    if colours is not None:
        image.putpalette(bytes.__bytes__(palette), colours)
    image.info, image.format = dict.copy(info), format and str.__str__(format)
    return image


BUILDERS: Mapping[str, Callable[..., Any]] = {
    "named": lambda module, name: _listed(NAMED, module, name),
    "array": _array,
    "scalar": lambda array: checked_array(array)[()],
    "dtype": _dtype,
    "objects": _objects,
    "records": _records,
    "masked": _masked,
    "view": lambda name, array: checked_array(array).view(_listed({"numpy": "matrix recarray"}, "numpy", name)),
    "generator": _generator,
    "sparse": _sparse,
    "distribution": _distribution,
    "inverse hessian": lambda *steps: import_module("scipy.optimize").LbfgsInvHessProduct(*map(checked_array, steps)),
    "instance": _instance,
    "tree": checked_tree,
    "neighbours": _neighbours,
    "loss": lambda module, name, *numbers: _listed(LOSSES, module, name)(*map(float, numbers)),
    "frame": _frame,
    "series": _series,
    "range": lambda name, start, stop, step: _pandas().RangeIndex(start, stop, step, name=name),
    "levels": _levels,
    "index": _index,
    "categories": lambda codes, kind: _pandas().Categorical.from_codes(
        _values(codes), _labels(kind.categories), kind.ordered
    ),
    "category type": lambda names, ordered: _pandas().CategoricalDtype(_labels(names, may_be_range=False), ordered),
    "pandas type": _pandas_type,
    "texts": _texts,
    "nullable": _nullable,
    "times": _times,
    "periods": lambda numbers, kind: _pandas().arrays.PeriodArray(_values(numbers), _pandas_type(kind.name)),
    "intervals": _intervals,
    "element": lambda column: _values(column)[0],
    "image": _image,
}
