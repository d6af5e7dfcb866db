"""Builds what `guest.science` has taken apart, from fields that may be hostile.

Each builder stands in `_BUILDERS` with the form of every field, and runs only if all fit. So a library gets nothing but
numbers, texts, and its own arrays and indexes. The cells of an array of objects may be anything, and are only stored.
A name chooses from a fixed list, no index points outside its array, and what is larger than its fields is taken from
the answer's allowance. Each builder raises whatever it likes for wrong values.
"""

import re
import sys
from collections.abc import Callable, Mapping, Sequence
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum
from fractions import Fraction
from importlib import import_module
from math import prod
from types import NoneType
from typing import Any, NamedTuple

from edgora.client.functions.forms import (
    Allowance,
    Form,
    array_of,
    exactly,
    is_library_type,
    list_of,
    of,
    private,
    require,
)
from edgora.client.functions.guest import instances
from edgora.client.functions.guest.science import (
    BIT_GENERATORS,
    CLASSES,
    LOSSES,
    MAX_STEPS,
    NAMED,
    POLYNOMIALS,
    SHARED,
    SPARSE_PARTS,
    TENSOR_TYPES,
    is_offset_field,
)
from edgora.client.functions.science import tables
from edgora.client.functions.science.estimators import checked_tree

_DTYPE = re.compile(r"[<>|](?:[biufcSU]\d{1,8}|[mM]8(?:\[\d{0,6}[a-zA-Z]{1,2}\])?)")
_PANDAS_TYPE = re.compile(
    r"str|string(\[(python|pyarrow)\])?|boolean|(U?Int|Float)\d\d?|(period|interval|datetime64)\[[\w/,:+ -]{1,64}\]"
)
_SPARSE = re.compile(r"(csr|csc|bsr|coo|dia|lil|dok)_(array|matrix)")
_MERSENNE_WORDS = 624
_MAX_RANGE, _MAX_RANK = 2**24, 64
_BYTES_PER_ROW, _BYTES_PER_ENTRY, _BYTES_PER_DISTRIBUTION = 160, 256, 2**14
"""What scipy takes for a row of a list of lists, for an entry there or in a dict of keys, and for a distribution."""
_LABELS = frozenset(
    (NoneType, bool, int, float, complex, str, bytes, date, datetime, time, timedelta, Decimal, Fraction)
)
_PLAIN_KINDS = "biufcSUmM"


def _numpy() -> Any:
    return import_module("numpy")


def _pandas() -> Any:
    return import_module("pandas")


def _listed(table: Mapping[str, str], module: str, name: str) -> Any:
    require(name in table[module].split(), "a name that is not listed")
    return import_module(f"{module}.{name}") if name == "numpy" else private(module, name)


# ---- the forms of fields

_TEXT, _INT, _FLAG, _DICT, _BYTES = map(exactly, (str, int, bool, dict, bytes))
_OPTIONAL_TEXT = exactly(str, NoneType)
_ARRAY, _NUMBERS = array_of(f"{_PLAIN_KINDS}OTV"), array_of("biufc")


def _among(*texts: str) -> Form:
    return lambda value: type(value) is str and value in texts


def _matching(pattern: re.Pattern[str]) -> Form:
    return lambda value: type(value) is str and pattern.fullmatch(value)


def _of_pandas(*bases: str) -> Form:
    return lambda value: is_library_type(value, "pandas", *bases)


def _of_arrow(*bases: str) -> Form:
    return lambda value: is_library_type(value, "pyarrow", *bases)


def _is_size(value: Any) -> bool:
    return type(value) is int and 0 <= value < 2**63


def _is_number(value: Any) -> bool:
    return type(value) in {bool, int, float} or is_library_type(value, "numpy", "integer", "floating", "bool")


def is_zone(value: Any) -> bool:
    return type(value) in {NoneType, timezone} or is_library_type(value, "zoneinfo", "ZoneInfo")


def _is_label(value: Any) -> bool:
    """Whether pandas may hash, compare and sort it. The members of an enum are the caller's own objects."""
    kind = type(value)
    if kind in {tuple, frozenset}:
        return all(map(_is_label, value))
    return (
        kind in _LABELS
        or issubclass(kind, Enum)
        or is_library_type(value, "numpy", "number", "bool", "character", "datetime64", "dtype")
        or is_library_type(value, "pandas", "Timestamp", "Timedelta", "Period", "Interval", "NAType", "NaTType")
        or is_library_type(value, "uuid", "UUID")
        or is_library_type(value, "pathlib", "PurePath")
        or is_library_type(value, "ipaddress", "_BaseAddress")
    )


def _is_field_name(value: Any) -> bool:
    return type(value) is str or (type(value) is tuple and list(map(type, value)) == [str, str])


def _is_seed(value: Any) -> bool:
    return type(value) is int and value.bit_length() <= 1024


def _is_column(value: Any) -> bool:
    return bool(array_of(f"{_PLAIN_KINDS}OT", 1)(value)) or is_library_type(value, "pandas", "ExtensionArray")


def _is_level(index: Any) -> bool:
    """Whether it is an index whose labels pandas may look at."""
    if is_library_type(index, "pandas", "RangeIndex"):
        return len(index) <= _MAX_RANGE
    if is_library_type(index, "pandas", "MultiIndex"):  # its own levels were checked
        return True
    if is_library_type(index, "pandas", "Index") and type(index.dtype).__name__ == "ArrowDtype":
        return bool(len(index) <= 8 * index.nbytes)
    return is_library_type(index, "pandas", "Index") and (index.dtype != "O" or all(map(_is_label, index.to_numpy())))


def _is_state(value: Any) -> bool:
    """Whether it is the state of a random generator: numbers and words, by their names."""
    if type(value) is not dict:
        return type(value) in {str, int, float} or bool(array_of("u", 1)(value))
    inner = (held for each in value.values() if type(each) is dict for held in each.values())
    return (
        len(value) <= 8
        and dict not in map(type, inner)
        and all(map(_TEXT, value))
        and all(map(_is_state, value.values()))
    )


_SHAPE, _INDEX = list_of(_is_size), _of_pandas("Index")


# ---- numpy


def _dtype(code: str) -> Any:
    require(code == "|O" or _DTYPE.fullmatch(code), "an unknown type of array")
    return _numpy().dtype(code)


def _array(code: str, shape: list[int], order: str, data: memoryview) -> Any:
    require(data.format == "B" and data.ndim == 1, "an array without plain bytes")
    array = _numpy().frombuffer(data, _dtype(code)).copy()
    if array.dtype.kind in "bU":
        codes, most = (array.view("u1"), 1) if array.dtype.kind == "b" else (array.view(f"{code[0]}u4"), 0x10FFFF)
        require(codes.max(initial=0) <= most, "an array with elements that its type does not have")
    return array.reshape(shape, order=order)


def _scalar(array: Any, twin: str = "") -> Any:
    """numpy has two types for the integers of 64 bits, with one code."""
    require(not twin or array.dtype.kind in "iu", "no integer")
    return (array.view(twin) if twin else array)[()]


def _letters(letters: str | bytes) -> Any:
    return (_numpy().str_ if type(letters) is str else _numpy().bytes_)(letters)


def _objects(kind: str, shape: list[int], items: list[Any]) -> Any:
    require(kind == "O" or {str}.issuperset(map(type, items)), "texts are expected")
    array = _numpy().fromiter(items, object, len(items)).reshape(shape)
    return array if kind == "O" else array.astype("T")


def _records(
    allowance: Allowance,
    shape: list[int],
    titled: list[Any],
    offsets: list[int],
    size: int,
    is_aligned: bool,
    *columns: Any,
) -> Any:
    rank = len(shape)
    titles, names = zip(*((None, each) if type(each) is str else each for each in titled), strict=True)
    require(all(list(each.shape[:rank]) == shape for each in columns), "fields of different lengths")
    formats = [_numpy().dtype((each.dtype, each.shape[rank:])) for each in columns]
    require(size <= 64 * sum(each.itemsize for each in formats), "records that are mostly gaps")
    allowance.allocate(max(1, prod(shape)) * max(1, size))
    if any(each.hasobject for each in formats):  # numpy compares each pair of fields
        allowance.spend(len(formats) ** 2)
    array = _numpy().zeros(
        shape,
        {
            "names": names,
            "titles": titles,
            "formats": formats,
            "offsets": offsets,
            "itemsize": size,
            "aligned": is_aligned,
        },
    )
    for name, column in zip(names, columns, strict=True):
        array[name] = column
    return array


def _masked(allowance: Allowance, data: Any, mask: Any, fill: Any, is_hard: bool) -> Any:
    require(mask.shape in {(), data.shape}, "a mask of another shape")
    if data.dtype.names:
        require(mask.dtype == _numpy().ma.make_mask_descr(data.dtype), "a mask of other fields")
        require(is_library_type(fill, "numpy", "void") and fill.dtype == data.dtype, "no record to fill with")
        require(not data.dtype.hasobject or all(map(_is_label, fill.tolist())), "no record to fill with")
    else:
        require(mask.dtype == bool and _is_label(fill) and type(fill) is not tuple, "no value to fill with")
        is_decimal = type(fill) is Decimal  # as an integer, a short one may have any number of digits
        require(data.dtype == object or not (is_decimal or isinstance(fill, Enum)), "no value to fill with")
    allowance.allocate(data.itemsize)  # also an array without elements has one to fill with
    return _numpy().ma.MaskedArray(data, mask[()], fill_value=fill, hard_mask=is_hard)


def _view(name: str, array: Any) -> Any:
    return array.T if name == "T" else array.view(getattr(_numpy(), name))


def _polynomial(name: str, symbol: str, coefficients: Any, *spans: Any) -> Any:
    if name == "poly1d":
        return _numpy().poly1d(coefficients, variable=symbol)
    return getattr(import_module("numpy.polynomial"), name)(coefficients, *spans, symbol=symbol)


def _seeds(entropy: int | list[int], key: list[int], children: int) -> Any:
    return _numpy().random.SeedSequence(entropy, spawn_key=key, n_children_spawned=children)


def _generator(name: str, state: dict[str, Any], seeds: Any) -> Any:
    bits = _listed({"numpy.random": BIT_GENERATORS}, "numpy.random", of(str, state["bit_generator"]))(seeds or 0)
    require(0 <= of(int, state["state"].get("pos", 0)) <= _MERSENNE_WORDS, "a generator beyond its state")
    if name == "Generator":
        bits.state = state
        return _numpy().random.Generator(bits)
    generator = _numpy().random.RandomState(bits)
    generator.set_state(state)
    return generator


# ---- scipy and scikit-learn


def _sparse(allowance: Allowance, name: str, rows: int, columns: int, data: Any, *places: Any) -> Any:
    form, _, flavour = name.partition("_")
    held = form if form in SPARSE_PARTS else "csr"
    require(1 + len(places) == len(SPARSE_PARTS[held].split()), "no indices")
    require(data.ndim == {"bsr": 3, "dia": 2}.get(held, 1), "entries of a wrong shape")
    if held == "dia":  # compiled code adds to an offset, in 32 bits if the shape fits them
        is_near = (places[0] >= -max(rows, 2**20)) & (places[0] <= max(columns, 2**20))
        require(is_near.all(), "a diagonal far outside its matrix")
    if form != held:
        allowance.allocate(_BYTES_PER_ROW * rows * (form == "lil") + _BYTES_PER_ENTRY * len(data))
    make = getattr(import_module("scipy.sparse"), f"{held}_{flavour}")
    matrix = make((data, places) if held == "coo" else (data, *places), shape=(rows, columns))
    if hasattr(matrix, "indptr"):
        require((matrix.indptr[:-1] <= matrix.indptr[1:]).all(), "rows that go backwards")
        matrix.check_format(full_check=True)
    return matrix.asformat(form)


def _distribution(allowance: Allowance, name: str, args: tuple[Any, ...], keywords: dict[str, Any]) -> Any:
    stats = import_module("scipy.stats")
    require(isinstance(vars(stats)[name], stats.rv_continuous | stats.rv_discrete), "no distribution")
    require(all(map(_TEXT, keywords)) and all(map(_is_number, (*args, *keywords.values()))), "no numbers")
    allowance.allocate(_BYTES_PER_DISTRIBUTION)
    return vars(stats)[name](*args, **keywords)


def _inverse_hessian(allowance: Allowance, steps: Any, changes: Any) -> Any:
    allowance.allocate(16 * len(steps))  # steps without dimensions have no bytes
    return import_module("scipy.optimize").LbfgsInvHessProduct(steps, changes)


def _instance(module: str, name: str, content: Any, fields: dict[str, Any]) -> Any:
    """No code of the class runs."""
    kind = _listed(CLASSES, module, name)
    require(type(content) is (instances.base_of(kind) or NoneType), f"a {name} with a wrong content")
    for field in fields:
        is_method = of(str, field).endswith("__") or callable(getattr(kind, field, None))
        require(not is_method, "a field that hides a method")
    return instances.restore(instances.allocate(kind, content), (content, fields))


def _neighbours(name: str, points: Any, leaf_size: int, distance: str) -> Any:
    """It is built anew, which is easier than to check it."""
    require(points.size and points.itemsize == 8, "no points")
    return getattr(import_module("sklearn.neighbors"), name)(points, leaf_size, distance)


def _loss(module: str, name: str, *numbers: float) -> Any:
    return _listed(LOSSES, module, name)(*map(float, numbers))


# ---- pandas


def _series(index: Any, name: Any, attrs: dict[Any, Any], column: Any) -> Any:
    require(len(column) == len(index), "a column of another length than its index")
    series = _pandas().Series(column, index, column.dtype, name, copy=False)
    series.attrs = attrs.copy()
    return series


def _frame(index: Any, names: Any, attrs: dict[Any, Any], *columns: Any) -> Any:
    rows = _pandas().RangeIndex(len(index))
    frame = _pandas().DataFrame({at: _series(rows, None, {}, column) for at, column in enumerate(columns)}, rows)
    frame.index, frame.columns, frame.attrs = index, names, attrs.copy()
    return frame


def _range(name: Any, start: int, stop: int, step: int) -> Any:
    require(max(map(abs, (start, stop, step))) <= 2**63, "too long a range")
    return _pandas().RangeIndex(start, stop, step, name=name)


def _index(name: Any, column: Any, frequency: Any) -> Any:
    require(column.dtype.kind not in "SU", "no labels")
    index = _pandas().Index(column, column.dtype, name=name, tupleize_cols=False)
    if frequency is None:
        return index
    require(_of_pandas("DatetimeIndex", "TimedeltaIndex")(index), "no frequency")
    return type(index)(index, freq=frequency)


def _spend_on_labels(allowance: Allowance, *indexes: Any) -> None:
    """pandas hashes the labels that have to be unique."""
    for index in indexes:
        if type(index) is _pandas().Index and index.dtype == "O":
            allowance.spend_on_keys(index.to_numpy())


def _levels(allowance: Allowance, names: list[Any], *parts: Any) -> Any:
    levels, codes = parts[: len(names)], parts[len(names) : 2 * len(names)]
    order = next(iter(parts[2 * len(names) :]), None)
    require(order is None or _is_size(order), "no order")
    require(all(map(_is_level, levels)) and all(map(array_of("i", 1), codes)), "levels that are not of plain labels")
    allowance.allocate(sum(map(len, levels)))  # pandas marks what each lacks, and a range has no bytes
    _spend_on_labels(allowance, *levels)
    _pandas().MultiIndex(list(levels), list(codes), order, names, verify_integrity=True)
    # That check also renumbers a missing label, after which the index no longer equals the one that was sent.
    return _pandas().MultiIndex(list(levels), list(codes), order, names, verify_integrity=False)


def _categories(codes: Any, kind: Any) -> Any:
    return _pandas().Categorical.from_codes(codes, dtype=kind)


def _category_type(allowance: Allowance, names: Any, ordered: bool | None) -> Any:
    _spend_on_labels(allowance, names)
    return _pandas().CategoricalDtype(names, ordered)


def _pandas_type(name: str) -> Any:
    require("dateutil" not in name, "an unknown type of column")  # that opens any path
    return _pandas().api.types.pandas_dtype(name)


def _texts(name: str, texts: list[str | None]) -> Any:
    return _pandas().array(texts, _pandas_type(name))


def _nullable(numbers: Any, missing: Any) -> Any:
    name = {"b": "BooleanArray", "f": "FloatingArray"}.get(numbers.dtype.kind, "IntegerArray")
    return getattr(_pandas().arrays, name)(numbers, missing)


def _times(moments: Any, zone: Any) -> Any:
    times = _pandas().array(moments)
    return times if zone is None else times.tz_localize("UTC").tz_convert(zone)


def _periods(numbers: Any, kind: Any) -> Any:
    return _pandas().arrays.PeriodArray(numbers, kind)


def _intervals(allowance: Allowance, left: Any, right: Any, closed: str) -> Any:
    require(all(end.dtype.kind in "iufmM" for end in (left, right)), "intervals that are not of numbers or times")
    allowance.allocate(16 * (len(left) + len(right)))  # a range has no bytes
    return _pandas().arrays.IntervalArray.from_arrays(left, right, closed)


def _interval(left: Any, right: Any, closed: str) -> Any:
    return _pandas().Interval(left, right, closed)


def _offset(name: str, count: int, normalize: bool, keywords: dict[str, Any]) -> Any:
    offsets = _pandas().offsets
    require(issubclass(kind := vars(offsets)[name], offsets.BaseOffset), "no offset")
    require(issubclass(kind, offsets.Tick) or abs(count) <= MAX_STEPS, "an offset of too many steps")
    return kind(count, normalize, **keywords)


def _is_offsets_keywords(value: Any) -> bool:
    return type(value) is dict and all(map(_TEXT, value)) and all(map(is_offset_field, value.values()))


def _wrapped(array: Any) -> Any:
    return _pandas().arrays.NumpyExtensionArray(array)


def _is_end(value: Any) -> bool:
    return _is_number(value) or is_library_type(value, "pandas", "Timestamp", "Timedelta")


def _unique_labels(allowance: Allowance, table: Any) -> Any:
    require(table.flags.allows_duplicate_labels, "labels that were checked before")
    require(all(map(_is_level, table.axes)), "labels that are not plain")
    _spend_on_labels(allowance, *table.axes)
    table.flags.allows_duplicate_labels = False
    return table


def _arrow_column(column: Any) -> Any:
    return _pandas().arrays.ArrowExtensionArray(column)


def _element(column: Any) -> Any:
    return column[0]


def _image(
    allowance: Allowance, mode: str, width: int, height: int, pixels: bytes, colours: str | None, *rest: Any
) -> Any:
    palette, info, format = rest
    require(width * height <= 8 * len(pixels), "too few pixels")
    allowance.allocate(4 * width * max(1, height) + 8 * height)
    image = import_module("PIL.Image").frombytes(mode, (width, height), pixels)
    if colours is not None:
        image.putpalette(of(bytes, palette), colours)
    image.info, image.format = info.copy(), format
    return image


def _tensor(name: str, shape: list[int], data: bytes) -> Any:
    torch = sys.modules["torch"]  # a server must not make its user import it
    dtype = getattr(torch, name)
    require(len(shape) <= _MAX_RANK and prod(shape) * dtype.itemsize == len(data), "a tensor of another size")
    require(name != "bool" or not data.translate(None, b"\0\1"), "a tensor with elements that its type does not have")
    flat = torch.frombuffer(bytearray(data), dtype=dtype) if data else torch.empty(0, dtype=dtype)
    return flat.reshape(shape).clone()


class _Builder(NamedTuple):
    make: Callable[..., Any]
    forms: Sequence[Form]
    rest: Form | None = None
    """The form of any further fields."""
    allocates: bool = False
    """Whether `make` takes the allowance before the fields."""


_BUILDERS: Mapping[str, _Builder] = {
    "named": _Builder(lambda module, name: _listed(NAMED, module, name), (_TEXT, _TEXT)),
    "array": _Builder(_array, (_matching(_DTYPE), _SHAPE, _among("C", "F"), exactly(memoryview))),
    "scalar": _Builder(_scalar, (array_of(f"{_PLAIN_KINDS}V", 0),), _among("q", "Q")),
    "tensor": _Builder(_tensor, (_among(*TENSOR_TYPES.split()), _SHAPE, _BYTES)),
    "dtype": _Builder(_dtype, (_TEXT,)),
    "objects": _Builder(_objects, (_among("O", "T"), _SHAPE, exactly(list))),
    "records": _Builder(_records, (_SHAPE, list_of(_is_field_name), _SHAPE, _is_size, _FLAG), _ARRAY, allocates=True),
    "masked": _Builder(
        _masked,
        (_ARRAY, array_of("bV"), lambda fill: _is_label(fill) or is_library_type(fill, "numpy", "void"), _FLAG),
        allocates=True,
    ),
    "view": _Builder(_view, (_among("matrix", "recarray", "T"), _ARRAY)),
    "generator": _Builder(
        _generator,
        (
            _among("Generator", "RandomState"),
            lambda state: _DICT(state) and _is_state(state),
            lambda seeds: seeds is None or is_library_type(seeds, "numpy", "SeedSequence"),
        ),
    ),
    "sparse": _Builder(_sparse, (_matching(_SPARSE), _is_size, _is_size, _NUMBERS), array_of("i", 1), allocates=True),
    "distribution": _Builder(_distribution, (_TEXT, exactly(tuple), _DICT), allocates=True),
    "inverse hessian": _Builder(_inverse_hessian, (array_of("f", 2), array_of("f", 2)), allocates=True),
    "instance": _Builder(_instance, (_TEXT, _TEXT, exactly(NoneType, tuple, dict), _DICT)),
    "tree": _Builder(
        checked_tree,
        (_is_size, array_of("i", 1), _is_size, array_of("V", 1), array_of("f", 3)),
        array_of("i", 1),
        allocates=True,
    ),
    "neighbours": _Builder(
        _neighbours,
        (
            _among("KDTree", "BallTree"),
            array_of("f", 2),
            _is_size,
            _among("euclidean", "manhattan", "chebyshev", "haversine"),
        ),
    ),
    "loss": _Builder(_loss, (_TEXT, _TEXT), _is_number),
    "frame": _Builder(_frame, (_INDEX, _INDEX, _DICT), _is_column),
    "series": _Builder(_series, (_INDEX, _is_label, _DICT, _is_column)),
    "range": _Builder(_range, (_is_label, _INT, _INT, _INT)),
    "levels": _Builder(
        _levels,
        (list_of(_is_label),),
        lambda part: _INDEX(part) or _ARRAY(part) or type(part) in {int, NoneType},
        allocates=True,
    ),
    "index": _Builder(_index, (_is_label, _is_column, lambda step: step is None or _of_pandas("BaseOffset")(step))),
    "categories": _Builder(_categories, (array_of("i", 1), _of_pandas("CategoricalDtype"))),
    "category type": _Builder(
        _category_type, (lambda names: names is None or _is_level(names), exactly(bool, NoneType)), allocates=True
    ),
    "pandas type": _Builder(_pandas_type, (_matching(_PANDAS_TYPE),)),
    "texts": _Builder(_texts, (_among("str", "string", "string[python]", "string[pyarrow]"), list_of(_OPTIONAL_TEXT))),
    "nullable": _Builder(_nullable, (array_of("biuf", 1), array_of("b", 1))),
    "times": _Builder(_times, (array_of("mM", 1), is_zone)),
    "periods": _Builder(_periods, (array_of("i", 1), _of_pandas("PeriodDtype"))),
    "intervals": _Builder(_intervals, (_INDEX, _INDEX, _among("left", "right", "both", "neither")), allocates=True),
    "element": _Builder(_element, (_of_pandas("DatetimeArray", "TimedeltaArray", "PeriodArray", "IntervalArray"),)),
    "interval": _Builder(_interval, (_is_end, _is_end, _TEXT)),
    "offset": _Builder(_offset, (_TEXT, _INT, _FLAG, _is_offsets_keywords)),
    "unique labels": _Builder(_unique_labels, (_of_pandas("DataFrame", "Series"),), allocates=True),
    "wrapped": _Builder(_wrapped, (array_of("biufc", 1),)),
    "sparse column": _Builder(
        lambda dense, fill, kind: _pandas().arrays.SparseArray(dense, fill_value=fill, kind=kind),
        (array_of("biuf", 1), _is_number, _among("integer", "block")),
    ),
    "arrow column": _Builder(_arrow_column, (_of_arrow("ChunkedArray"),)),
    "arrow": _Builder(
        tables.array,
        (
            _TEXT,
            list_of(exactly(str, int, bool, NoneType)),
            _is_size,
            list_of(exactly(bytes, NoneType)),
            list_of(tables.is_label),
        ),
        tables.is_array,
        allocates=True,
    ),
    "chunks": _Builder(tables.chunks, (), tables.is_array),
    "table": _Builder(
        tables.table,
        (_among("Table", "RecordBatch"), tables.is_metadata, list_of(tables.is_label)),
        _of_arrow("Array", "ChunkedArray"),
        allocates=True,
    ),
    "polars": _Builder(tables.polars_table, (_among("DataFrame", "Series"), _of_arrow("Table"))),
    "letters": _Builder(_letters, (exactly(str, bytes),)),
    "seeds": _Builder(_seeds, (lambda entropy: _is_seed(entropy) or list_of(_is_seed)(entropy), _SHAPE, _is_size)),
    "polynomial": _Builder(_polynomial, (_among(*POLYNOMIALS), _TEXT, array_of("biufc", 1)), array_of("iufc", 1)),
    "image": _Builder(
        _image,
        (_TEXT, _is_size, _is_size, _BYTES, _OPTIONAL_TEXT, exactly(bytes, NoneType), _DICT, _OPTIONAL_TEXT),
        allocates=True,
    ),
}


def build(name: str, fields: Sequence[Any], allowance: Allowance) -> Any:
    make, forms, rest, allocates = _BUILDERS[name]
    further = [rest] * (len(fields) - len(forms)) if rest else []
    for form, field in zip((*forms, *further), fields, strict=True):
        require(form(field), f"a {type(field).__name__} is not the plain value that belongs in this {name}")
    return make(allowance, *fields) if allocates else make(*fields)


def is_shareable(value: object) -> bool:
    """Whether `guest.science` lets such a value occur twice."""
    library = str(type(value).__module__).partition(".")[0]
    return library in {"numpy", "pandas", "sklearn"} and (type(value).__name__ in SHARED or hasattr(type(value), "fit"))
