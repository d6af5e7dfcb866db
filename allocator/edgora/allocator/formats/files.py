"""Strict reading of instances, solutions and settings, and atomic writing of files.

A reader returns a value of the requested type, or raises a one-line `Refused` that names the field with its index, the
value found, and what was expected. msgspec does the parsing, and `arrays.checked_array` checks shape and range. In all
optimisation problems, positive quantities must lie within 1e-15 .. 1e15. No product in a model can then overflow or
underflow, so solvers need not guard against that.
"""

import re
import tempfile
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, suppress
from functools import partial
from os import PathLike
from pathlib import Path
from typing import Any, BinaryIO, Literal

import msgspec
import numpy as np

from edgora.allocator.formats.arrays import FieldRule, Ints, Seed, Settings, checked_array
from edgora.allocator.formats.long_lists import decode_in_pieces, refuse_long_names
from edgora.allocator.formats.spreadsheets import MAX_FILE_BYTES, PACKED, as_csv, read_csv
from edgora.foundation import fsync
from edgora.foundation.decoding import prepared
from edgora.foundation.numpy_values import from_numpy
from edgora.reading.tables import read_whole
from edgora.reading.text import as_utf8, with_line_number
from edgora.reading.user_files import read_file
from edgora.wire.encoding.exact_json import MAX_EXACT
from edgora.wire.encoding.large_json import LARGE_BYTES, check_json_depth, is_object, members
from edgora.wire.errors import Refused

__all__ = [
    "MAX_FILE_BYTES",
    "Head",
    "InstanceFormat",
    "atomic_file",
    "check_seed",
    "check_writable",
    "checked_indices",
    "checked_number",
    "given_fields",
    "head_fields",
    "missing_refusal",
    "read_checked",
    "read_instance",
    "read_json",
    "read_named_instance",
    "read_settings",
    "seed_range",
    "unquote_integers",
    "with_optional",
    "write_atomically",
    "write_json",
    "write_trace_arrays",
]


_ERROR_PATH = re.compile(r"(?P<detail>.*?)(?: - at `\$(?P<path>[^`]*)`)?$", re.DOTALL)
_JSON_START = re.compile(r"\s*+(?:(?://|```).*+\s*+)?(?:[{\[]|$)")
"""Also after a comment or a fence of Markdown, and an empty file: `read_json` names those."""
_START_BYTES = 2**16
_ERROR_FIELD = re.compile(r"field `(?P<name>[^`]+)`")
_QUOTED_INTEGER = re.compile(rb'"(?<!\\")(-?[1-9][0-9]{15,39})"(?=\s*[,\]}])')


def unquote_integers(data: bytes) -> bytes:
    """Undo `exact_json`, with which the allocator's service writes a large integer, such as a seed, as a string."""
    unquoted, end = bytearray(), 0  # `sub` would keep two objects for each integer
    for token in _QUOTED_INTEGER.finditer(data):
        if abs(int(token[1])) > MAX_EXACT:
            unquoted += data[end : token.start()] + token[1]
            end = token.end()
    return b"".join((unquoted, data[end:])) if end else data


def read_json[T](data: bytes, kind: type[T], what: str, *, in_pieces: bool = False) -> T:
    """Decode a JSON document as `kind`. `what` names the document in error messages.

    With `in_pieces`, a large document is decoded as `long_lists.decode_in_pieces` does.
    """
    text = as_utf8(data, what)
    if not text or text.isspace():
        raise Refused(f"{what} is not a JSON document: the file is empty", field="$", fix="is it the right file?")
    check_json_depth(text, what, "$")
    decode: Callable[[bytes], T] = partial(msgspec.json.decode, type=prepared(kind))
    try:
        if len(text) > LARGE_BYTES:
            decode = partial(decode_in_pieces, kind=kind) if in_pieces else decode
            refuse_long_names(text, decode)
        return decode(text)
    except msgspec.ValidationError as error:
        if (unquoted := unquote_integers(data)) != data:
            return read_json(unquoted, kind, what, in_pieces=in_pieces)
        raise _refusal(str(error), what) from None
    except (msgspec.DecodeError, UnicodeError) as error:
        detail = f"{what} is not a JSON document: {with_line_number(text, str(error))}"
        raise Refused(_safe_line(detail), field="$") from None


def read_checked[T](data: bytes, kind: type[T], what: str, check: Callable[[T], object]) -> T:
    """Return a JSON document that passes `check`. A large one is checked first, with `LongList`s, and then built."""
    check(document := read_json(data, kind, what, in_pieces=True))
    return read_json(data, kind, what) if len(as_utf8(data, what)) > LARGE_BYTES else document


def read_instance[T](
    data: bytes, kind: type[T], what: str, sizes: Mapping[str, str] | None = None, *, in_pieces: bool = False
) -> T:
    """Decode an instance from JSON, CSV or Parquet (see `spreadsheets`). `what` names it in error messages.

    A refusal names all the fields that are missing. `in_pieces` is that of `read_json`.
    `sizes` maps a field of `params` to the list whose length it holds. A CSV or Parquet table may omit these fields.
    """
    if data.startswith(PACKED):
        data = read_whole(as_csv(data, what), what, "$", MAX_FILE_BYTES).encode()
    if _JSON_START.match((text := as_utf8(data, what))[:_START_BYTES].decode(errors="ignore")):
        try:
            return read_json(text, kind, what, in_pieces=in_pieces)
        except Refused as refusal:
            if refusal.field != "$":
                with suppress(msgspec.DecodeError):
                    if is_object(given := msgspec.json.decode(text, type=prepared(msgspec.Raw))):
                        raise _with_missing(refusal, members(given), kind, what) from None
            raise
    document = read_csv(data, kind, what)
    for name, list_name in (sizes or {}).items():
        document["params"].setdefault(name, len(document.get(list_name, ())))
    try:
        return msgspec.convert(document, type=prepared(kind))
    except msgspec.ValidationError as error:
        raise _with_missing(_refusal(str(error), what), document, kind, what) from None


def read_named_instance(path: object, draw_settings: Collection[str]) -> bytes:
    """Return the file that the setting `instance` names. Raises Refused, also beside settings of a draw."""
    if not isinstance(path, str | PathLike):
        raise Refused(f"instance is {path!r:.60}", field="instance", fix="give a file's path, such as ./own.json")
    if draw_settings:
        name = min(draw_settings)
        raise Refused(f"{path} is read, so nothing is drawn", field=name, fix=f"leave out {name}")
    return read_file(path, MAX_FILE_BYTES, "instance")


def missing_refusal(what: str, names: Sequence[str]) -> Refused:
    """Return the refusal of a document that lacks these fields."""
    return Refused(f"{what}: {_are_missing(names)}", field=names[0])


def _are_missing(names: Sequence[str]) -> str:
    return f"{', '.join(names)} {'is' if len(names) == 1 else 'are'} missing"


def _with_missing(refusal: Refused, given: Collection[str], kind: Any, what: str) -> Refused:
    """msgspec stops at the first fault, so add all the fields that are missing."""
    missing = [each.encode_name for each in msgspec.structs.fields(kind) if each.required]
    if not (missing := [name for name in missing if name not in given]):
        return refusal
    if refusal.field in missing:
        return missing_refusal(what, missing)
    return Refused(f"{refusal.detail}; and {_are_missing(missing)}", field=refusal.field)


def read_settings[T](settings: Settings, kind: type[T], what: str) -> T:
    """Convert `--set key=value` pairs to `kind`. Raises Refused naming a key that is unknown or has a bad value."""
    try:
        return msgspec.convert(from_numpy(dict(settings)), type=prepared(kind))
    except msgspec.ValidationError as error:
        keys = ", ".join(field.encode_name for field in msgspec.structs.fields(kind)) or "none"  # type: ignore[arg-type]  # kind is a Struct here
        raise _refusal(str(error), what, f"; keys it takes: {keys}") from None


def seed_range(seeds: object) -> range:
    """Return a list or an array of seeds as a range. Raises Refused, since results name only the first and the last."""
    if isinstance(seeds, range):
        return seeds
    given = from_numpy(list(seeds)) if isinstance(seeds, Iterable) else []
    if {*map(type, given)} == {int} and given == list(found := range(given[0], given[0] + len(given))):
        return found
    raise Refused(f"seeds are {seeds!r:.60}", field="seeds", fix="give consecutive integers, such as range(1, 31)")


class Head:
    """Explains the fields with which every paper's instance begins. An instance written by hand needs none."""

    problem: str
    """The problem's name. It may be left out."""
    version: int
    """The version of this format. It may be left out."""
    seed: int | None
    """The seed from which the instance was drawn. Leave it out for a problem of your own."""
    params: object
    """The model's constants, and the settings of the draw. Sizes follow from the arrays, and the rest has defaults."""


def head_fields(problem: str) -> list[Any]:
    """Return the fields `problem`, `version` and `seed` for `msgspec.defstruct`."""
    return [("problem", Literal[problem], problem), ("version", Literal[1], 1), ("seed", Seed | None, None)]


def with_optional(kind: Any, *names: str) -> Any:
    """Return a Struct like `kind`, in which `names` and all required fields are unset unless they are given."""
    fields: list[Any] = [
        (field.name, field.type | msgspec.UnsetType, msgspec.UNSET)
        if field.required or field.name in names
        else (field.name, field.type, field.default)
        for field in msgspec.structs.fields(kind)
    ]
    namespace = {"described_by": (kind,), "__doc__": kind.__doc__}
    return msgspec.defstruct(kind.__name__, fields, namespace=namespace, frozen=True, forbid_unknown_fields=True)


def given_fields(struct: msgspec.Struct) -> dict[str, Any]:
    """Return the fields that are not unset."""
    return {name: value for name, value in msgspec.structs.asdict(struct).items() if value is not msgspec.UNSET}


class InstanceFormat:
    """The JSON format of a paper's instances: problem, version, seed, params, then `fields` in order."""

    def __init__(
        self,
        problem: str,
        params: Any,
        fields: Mapping[str, FieldRule],
        *,
        described_by: type = object,
        make_params: Callable[..., Any] | None = None,
        optional: Collection[str] = (),
        **sizes: str,
    ) -> None:
        """`params` is the Struct class of the field `params`, and `make_params` builds one from the given entries.

        `sizes` maps an entry of `params` to the list whose length it is, unless it is given. The class `described_by`
        has the docstrings of `fields`. Those that are `optional` may be left out, and are then not returned.
        """
        self._problem = problem
        self._fields = fields
        self._sizes = sizes
        self._make_params = make_params or params
        given = with_optional(params)
        body: list[Any] = [(name, _JSON_TYPES[rule.is_integer, len(rule.shape)]) for name, rule in fields.items()]
        body = [
            (name, kind | msgspec.UnsetType, msgspec.UNSET) if name in optional else (name, kind) for name, kind in body
        ]
        self.document_type: Any = msgspec.defstruct(
            "InstanceFile",
            [*head_fields(problem), ("params", given, given()), *body],
            namespace={"described_by": (Head, described_by)},
            frozen=True,
            kw_only=True,
            forbid_unknown_fields=True,
        )

    def read(self, data: bytes) -> tuple[int | None, Any, dict[str, Any]]:
        """Decode an instance and return its seed, its params, and its fields by name. Raises Refused."""
        what = f"{self._problem} instance"
        document = given_fields(read_instance(data, self.document_type, what, in_pieces=True))
        sizes = {size: len(document[name]) for size, name in self._sizes.items()}
        params = self._make_params(**sizes | given_fields(document["params"]))
        for size, name in self._sizes.items():
            try:  # building a Struct checks no range
                msgspec.convert({size: getattr(params, size)}, prepared(type(document["params"])))
            except msgspec.ValidationError:
                raise Refused(f"{what}: {name} is empty", field=name, fix="give it at least one number") from None
        return document["seed"], params, {name: document[name] for name in self._fields if name in document}

    def write(self, instance: Any) -> bytes:
        """Encode the instance as JSON. `read` restores every float exactly."""
        fields = {name: np.asarray(getattr(instance, name)).tolist() for name in self._fields}
        head = {"problem": self._problem, "version": 1, "seed": instance.seed, "params": instance.params}
        return write_json(head | fields)


_JSON_TYPES: Mapping[tuple[bool, int], Any] = {
    (False, 0): float,
    (False, 1): list[float],
    (False, 2): list[list[float]],
    (True, 0): int,
    (True, 1): list[int],
}
"""The type of a field in JSON, keyed by (holds integers, number of axes)."""


def write_json(value: object) -> bytes:
    """Encode the value as one newline-terminated line of JSON. Floats round-trip exactly."""
    return msgspec.json.encode(value) + b"\n"


def atomic_file(path: Path) -> AbstractContextManager[BinaryIO]:
    """Open an output that a user has named. A link is followed, and a device or a pipe is written directly."""
    return path.open("wb") if path.exists() and not path.is_file() else fsync.atomic_file(path.resolve())


def write_atomically(path: Path, data: bytes) -> None:
    """Write the file atomically, with fsync."""
    with atomic_file(path) as file:
        file.write(data)


def write_trace_arrays(trace: Path, **arrays: Any) -> None:
    """Write the arrays to the .npz file that the option `--trace` names. Raises Refused if it cannot be written."""
    try:
        with trace.open("wb") as file:
            np.savez(file, allow_pickle=False, **arrays)
    except OSError as error:
        raise Refused(f"--trace {trace} cannot be written: {error}", field="--trace") from None


def check_writable(path: Path, field: str) -> Path:
    """Check that `path` is writable, before long work begins, and return it. Raises Refused."""
    try:
        if path.is_file() or path.is_dir():
            path.open("ab").close()
        elif not path.exists():
            tempfile.TemporaryFile(dir=path.parent).close()
    except (OSError, ValueError) as error:
        raise Refused(
            f"{field} {path} cannot be written: {error}", field=field, fix="name a file in a folder that is there"
        ) from None
    return path


def checked_number(name: str, value: float, low: float, high: float) -> float:
    """Return `value` as a float. Raises Refused if it is outside low..high."""
    if not low <= value <= high:
        raise Refused(f"{name} is {value!r}: must be within {low:g}..{high:g}", field=name)
    return float(value)


def check_seed(seed: int) -> None:
    """Raise Refused if the seed is not a `Seed`."""
    checked_number("seed", seed, 0, 2**63 - 1)


def checked_indices(name: str, values: Sequence[int], length: int, low: int, high: int) -> Ints:
    """A read-only array of `length` integers within low..high."""
    array = checked_array(name, values, FieldRule("m", low, high, is_integer=True), {"m": length}).astype(np.int64)
    array.flags.writeable = False
    return array


def _refusal(message: str, what: str, hint: str = "") -> Refused:
    # Rewords msgspec's "Expected `int`, got `str` - at `$.params.n`" so that it starts with the document and the field.
    match = _ERROR_PATH.match(message)
    assert match is not None  # the pattern fits any text
    detail = match["detail"]
    field_match = _ERROR_FIELD.search(detail)
    field = (match["path"] or "").lstrip(".")
    if field_match:
        field = f"{field}.{field_match['name']}" if field else field_match["name"]
    sentence = f"{what}: {field or 'document'}: {detail[:1].lower()}{detail[1:]}{hint}"
    return Refused(_safe_line(sentence), field=_safe_line(field) or "$")


def _safe_line(text: str) -> str:
    """Replace unprintable characters and truncate the text, because a message may quote untrusted file contents."""
    return "".join(c if c.isprintable() else "?" for c in text[:400])
