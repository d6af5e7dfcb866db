"""What the journal knows of a task, and how flows search for it without reading all the others."""

from abc import abstractmethod
from collections.abc import Iterable, Iterator, Mapping
from importlib import import_module
from itertools import islice
from typing import Any, Literal, Required, TypeAlias, TypedDict, cast

import msgspec

from edgora.foundation.decoding import prepared

FINAL_STAGES = frozenset(("settled", "refunded", "refused"))
"""The stages after which nothing is left to do. "refused" means that the ledger refused the task permanently."""
RETENTION_MS = 3_600_000
"""How long nodes keep ended tasks."""
# To the rules of layers, a plain import of the root would be one of all the names that it loads on demand.
RELEASE: Mapping[str, str] = {"edgora_release": import_module("edgora").__version__}
"""Marks a map as known to this release. It is a remark, since a new column would shut the release before out."""
RETURNED: Mapping[str, bool] = {"returned": True}
"""Marks a note after which a result with fresh random bytes goes to its caller, and to nobody else. A remark too."""
SHARED = ""
"""The `work_name` of a shared task, which does not list the names of its calls."""
_FOREVER = 2**63 - 1
_SEARCHED_IN_MEMORY = 10_000
"""How far back `newest_with` looks where there is no index, so that a call does not get ever slower."""


class Record(TypedDict, total=False):
    """The client's own fields of a task. Each is a column of the database; any other is a caller's remark.

    Bytes are 0x-hex. Wei are decimal text, because they exceed 64 bits.
    """

    stage: Required[str]
    # The ticket (`ticket`).
    label: str
    salt: str
    secret: str
    tx_hash: str
    genesis_id: str
    nodes: list[str]
    submission: str
    # An offer whose money is being locked (`locks`).
    order: str
    offer: str
    source_url: str
    stored: str
    # What the ledger has said.
    height: int
    rule: str
    why: str
    code: str
    fuel_used: int
    cost_wei: str
    most_wei: str
    amount: str
    # An attempt of a program (`programs.history`).
    name: str
    module: str
    job: str
    request: str
    run: str
    attempt: str
    total: str
    spent: str
    needs: list[int]
    certified: list[int]
    ended: bool
    # An attempt of a map (`maps.resuming`).
    map: str
    map_key: str
    units: str
    raised: str
    reserve: str
    cost: str
    most: str
    packed: str
    tile: str
    closed: bool


Key = Literal["stage", "run", "request", "job", "module", "map", "map_key"]
"""The fields that have an index."""


class Indexed(Mapping[bytes, Mapping[str, Any]]):
    """Records by task, oldest first, which are read only when they are asked for."""

    @abstractmethod
    def __reversed__(self) -> Iterator[bytes]: ...

    @abstractmethod
    def newest_with(self, field: Key, value: str) -> Iterator[tuple[bytes, Record]]: ...

    @abstractmethod
    def unfinished(self, now_ms: int) -> list[tuple[bytes, Record]]: ...

    @abstractmethod
    def open_maps(self, key: str) -> list[str]: ...

    @abstractmethod
    def orphans(self, key: str) -> Iterator[str]:
        """Yield the maps of this key that have ended, but whose client was killed before it closed. Oldest first."""

    @abstractmethod
    def leftovers(self, names: set[str]) -> list[tuple[bytes, Record]]:
        """Return the tasks with such a `work_name` whose results can still be had, of open maps and orphans without `RELEASE`."""


Entries: TypeAlias = Indexed | dict[bytes, Mapping[str, Any]]
"""The answer to `ReadJournal`."""


def newest_with(entries: Entries, field: Key, value: str) -> Iterator[tuple[bytes, Record]]:
    """Yield the recent tasks that have this value, newest first."""
    if isinstance(entries, Indexed):
        return entries.newest_with(field, value)
    recent = islice(reversed(_records(entries).items()), _SEARCHED_IN_MEMORY)
    return ((task, record) for task, record in recent if record.get(field) == value)


def all_with(entries: Entries, field: Key, value: str) -> list[tuple[bytes, Record]]:
    """Return all tasks that have this value, oldest first."""
    if isinstance(entries, Indexed):
        return list(entries.newest_with(field, value))[::-1]
    return [(task, record) for task, record in _records(entries).items() if record.get(field) == value]


def open_maps(entries: Entries, key: str) -> list[str]:
    """Return the maps of this key that are not closed, oldest first."""
    if isinstance(entries, Indexed):
        return entries.open_maps(key)
    recent = [record for _, record in newest_with(entries, "map_key", key)]
    closed = {record["map"] for record in recent if record.get("closed")}
    return list(dict.fromkeys(record["map"] for record in reversed(recent) if record["map"] not in closed))


def is_closed(attempts: Iterable[tuple[bytes, Mapping[str, Any]]]) -> bool:
    """Return whether a map has run to its end, given all its tasks."""
    return any(record.get("closed") for _, record in attempts)


def stage_after(earlier: Mapping[str, Any] | None, stage: str) -> str:
    """A task that is paid or refunded stays so, though its result is fetched again."""
    is_over = earlier is not None and earlier["stage"] in {"settled", "refunded"}
    return str(earlier["stage"]) if earlier and is_over and stage in {"accepted", "delivered"} else stage


def unfinished(entries: Entries, now_ms: int) -> list[tuple[bytes, Record]]:
    """Return the signed tasks that are not final, without delivered ones that the nodes have forgotten. Oldest first."""
    if isinstance(entries, Indexed):
        return entries.unfinished(now_ms)
    return [(task, record) for task, record in _records(entries).items() if now_ms < (unfinished_until_ms(record) or 0)]


def _records(entries: dict[bytes, Mapping[str, Any]]) -> dict[bytes, Record]:
    return cast("dict[bytes, Record]", entries)


def unfinished_until_ms(record: Record) -> int | None:
    """Return until when `unfinished` lists a task. None if it does not."""
    if record["stage"] in FINAL_STAGES or not (until_ms := kept_until_ms(record)):
        return None
    return until_ms if record["stage"] == "delivered" else _FOREVER


def kept_until_ms(record: Record) -> int:
    """Return until when nodes may have a task's result. 0 if it was never signed."""
    return 0 if (signed := _signed(record)) is None else min(signed.offer.deadline_ms + RETENTION_MS, _FOREVER)


def work_name(record: Mapping[str, Any]) -> str:
    """Return the name of the function, program, model or kernel that a map's task runs."""
    return SHARED if "shares" in record else str(record.get("name") or record.get("label"))


def is_under_way(record: Record) -> bool:
    """Return whether the client has yet to learn how a task has ended."""
    return record["stage"] not in {"delivered", *FINAL_STAGES} and "most" not in record


def holds_money(record: Record) -> bool:
    """Return whether money may still be locked on the chain for a task."""
    if record["stage"] in {"settled", "refunded"}:
        return False
    signed = _signed(record)
    return "order" in record if signed is None else signed.voucher is None


class _Offer(msgspec.Struct):
    deadline_ms: int


class _Signed(msgspec.Struct):
    """The part of a submission that all releases have written alike."""

    offer: _Offer
    voucher: dict[str, Any] | None = None


def _signed(record: Record) -> _Signed | None:
    try:
        return msgspec.json.decode(record["submission"], type=prepared(_Signed))
    except KeyError, TypeError, msgspec.DecodeError:
        return None
