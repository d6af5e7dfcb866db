"""What a request of another server's client has beside the protocol's own fields.

A limit is obeyed wherever it stands, and what may be meant as one is refused. The rest is named in the answer.
"""

import re
from collections.abc import Iterable, Mapping
from difflib import get_close_matches
from typing import Any
from urllib.parse import quote

from pydantic import BaseModel, model_validator
from starlette.datastructures import QueryParams

from edgora.gateway.jobs import Output
from edgora.gateway.options import Limits
from edgora.wire.errors import Refused

IGNORED_HEADER, TRUNCATED_HEADER = "Edgora-Ignored", "Edgora-Truncated"
_LIMITS = tuple(Limits.model_fields)
_LIKE_A_LIMIT = re.compile(r"cost|price|budget|spend|(?<!de)limit|deadline|verif|audit|fees?$|seconds|memory|wei$")
HARMLESS = ("metadata", "channels")
"""The caller's own notes, whatever they are called, and a word for pictures and sound."""
_LONGEST_NAME, _LONGEST_LIST = 80, 1000
"""Proxies and clients refuse long headers."""
_MOST_FIELDS = 256
_ESCAPES = re.compile(rb"\\(?:\\|ud[89ab]\w\w\\ud[c-f]\w\w|(ud[89a-f][0-9a-f]{2}))", re.IGNORECASE)
"""A backslash, a pair of surrogates, or a single one."""


class NullAsAbsent(BaseModel):
    """A part of a request in which null counts as absent. Many serialisers write it for each field that is not set."""

    @model_validator(mode="before")
    @classmethod
    def _without_nulls(cls, given: object) -> object:
        return {name: value for name, value in given.items() if value is not None} if isinstance(given, dict) else given


def mended_json(body: bytes) -> bytes:
    """Return JSON without a byte order mark. Half of an emoji becomes a question mark, as it does in the SDK."""
    body = body.removeprefix(b"\xef\xbb\xbf")
    mended, end = bytearray(), 0  # `sub` would keep an object for each escape, sixty times the body's size
    for found in _ESCAPES.finditer(body) if b"\\ud" in body or b"\\uD" in body else ():
        if found[1]:
            mended += body[end : found.start()] + b"?"
            end = found.end()
    return bytes(mended) + body[end:]


def refuse_repeats(query: QueryParams) -> None:
    """The last value would win, and it may be the loosest."""
    for name in _LIMITS:
        if len(values := set(query.getlist(name))) > 1:
            raise _twice(name, sorted(values))


def sort_fields(limits: Limits, query: QueryParams, others: Iterable[tuple[str, Any]], output: Output) -> Limits:
    """Return the URL's limits with those among the body's `others`, and note what is ignored. Raises Refused."""
    refuse_repeats(query)
    given = {name: getattr(limits, name) for name in _LIMITS if name in query}
    ignored: list[str] = []
    fields = [*(pair for pair in query.items() if pair[0] not in _LIMITS), *others]
    while fields:
        if len(fields) + len(ignored) > _MOST_FIELDS:
            raise Refused(f"the request has more than {_MOST_FIELDS} unknown fields", field="body")
        path, value = fields.pop(0)
        name = path.rpartition(".")[2][:_LONGEST_NAME]
        if name in HARMLESS:
            ignored.append(name)
        elif isinstance(value, Mapping) and value and name not in _LIMITS:
            fields += ((f"{name}.{key}", inner) for key, inner in value.items())
        elif value is None:
            continue
        elif name in _LIMITS:
            is_amount = name in {"max_cost", "max_price", "price", "memory"} and type(value) in {int, float}
            value = getattr(Limits.model_validate({name: str(value) if is_amount else value}), name)
            if given.setdefault(name, value) != value:
                raise _twice(name, [given[name], value])
        elif (near := get_close_matches(name.lower(), _LIMITS, 1, 0.8)) or _LIKE_A_LIMIT.search(path.lower()):
            fix = f"write {near[0]}" if near else f"the limits are {', '.join(_LIMITS)}"
            raise Refused(f"{path[:_LONGEST_NAME]!r} looks like a limit, and is none", field=name, fix=fix)
        else:
            ignored.append(quote(path[:_LONGEST_NAME], errors="replace"))
    if ignored:
        output.headers[IGNORED_HEADER] = listed(ignored)
    return Limits(**given)


def listed(items: Iterable[object]) -> str:
    text = ", ".join(dict.fromkeys(map(str, items)))
    return text if len(text) <= _LONGEST_LIST else f"{text[:_LONGEST_LIST].rpartition(',')[0]}, ..."


def _twice(name: str, values: list[Any]) -> Refused:
    return Refused(f"{name} is given as {values[0]!r:.40} and as {values[1]!r:.40}", field=name, fix="give it once")
