"""The file of a platform's rounds, which `edgora solve`, `edgora train` and the environments read.

It holds JSON objects, one after the other. Each is a node's answer to /v1/allocations/N, or the `instance` in it.
"""

from typing import Annotated, Any

import msgspec

from edgora.allocator.live import LiveRound
from edgora.foundation.decoding import prepared
from edgora.reading.text import as_utf8
from edgora.wire.encoding.codec import U8, U32, U48, U64
from edgora.wire.encoding.large_json import check_json_depth
from edgora.wire.errors import Refused
from edgora.wire.market.instances import LongInstance, LongLiveServer, WideOpenTask
from edgora.wire.market.transactions import LiveServer, OpenTask, RoundInstance

MAX_BYTES = 2**26
MAX_PAIRS = 5_000_000
"""Of all rounds together. A pair takes some fifty bytes in memory, and none in the file."""
_FIX = "write the file with `edgora experiment --rounds`, or fetch a node's /v1/allocations/N"


def _by_name(short: Any, long: Any, **hex_bytes: int) -> Any:
    """Return the JSON form of a wire structure. It names its fields, and may leave out those that `short` implies."""
    fields: list[Any] = []
    for field in msgspec.structs.fields(long):
        kind = field.type
        if field.name in hex_bytes:
            kind = Annotated[str, msgspec.Meta(pattern=rf"^0x[0-9a-f]{{{2 * hex_bytes[field.name]}}}\Z")]
        fields.append((field.name, kind) if field.name in short.__struct_fields__ else (field.name, kind | None, None))
    return msgspec.defstruct(short.__name__, fields, forbid_unknown_fields=True)


_Task = _by_name(OpenTask, WideOpenTask, offer_id=32, ue=20)
_Server = _by_name(LiveServer, LongLiveServer)


class _Round(msgspec.Struct, forbid_unknown_fields=True):
    round: U64
    now_ms: U48
    slack_ms: U32
    tasks: list[_Task]  # type: ignore[valid-type]
    servers: list[_Server]  # type: ignore[valid-type]
    version: U8 = 0


class _Answer(msgspec.Struct):
    instance: _Round | None = None


def round_json(instance: RoundInstance) -> str:
    """Return the round as one line of the file."""

    def named(part: msgspec.Struct) -> dict[str, object]:
        fields = msgspec.structs.asdict(part)
        return {name: f"0x{value.hex()}" if isinstance(value, bytes) else value for name, value in fields.items()}

    parts = {"tasks": [*map(named, instance.tasks)], "servers": [*map(named, instance.servers)]}
    return msgspec.json.encode(named(instance) | parts).decode()


def read_rounds(data: bytes) -> list[LiveRound] | None:
    """Return the rounds that have a task and a server, or None if this is another kind of file. Raises Refused."""
    if b"slack_ms" not in data and "slack_ms".encode("utf-16-le") not in data:
        return None
    if len(data) > MAX_BYTES:
        raise Refused(f"the rounds have {len(data):,} bytes: at most {MAX_BYTES:,}", field="$", fix="split the file")
    text = as_utf8(data, "the rounds")
    check_json_depth(text, "the rounds", "$")
    rounds: list[LiveRound] = []
    number = pairs = 0
    try:
        for number, document in enumerate(msgspec.json.Decoder(prepared(msgspec.Raw)).decode_lines(text), 1):  # noqa: B007  # the refusal names it
            given = _decode(document, _Answer).instance or _decode(document, _Round)
            if (pairs := pairs + len(given.tasks) * len(given.servers)) > MAX_PAIRS:
                detail = f"the rounds have over {MAX_PAIRS:,} pairs of a task and a server"
                raise Refused(detail, field="$", fix="split the file")
            if given.tasks and given.servers:
                rounds.append(LiveRound(_instance(given)))
    except (msgspec.DecodeError, UnicodeError, OverflowError) as error:
        what = f"round {number} of the file" if number else "the file of rounds"
        raise Refused(f"{what} cannot be read: {error}"[:300], field="$", fix=_FIX) from None
    if not rounds:
        raise Refused("no round of the file has both a task and a server", field="$", fix=_FIX)
    return rounds


def _decode[T](document: msgspec.Raw, kind: type[T]) -> T:
    return msgspec.json.decode(document, type=prepared(kind), strict=False)  # a node writes large integers as strings


def _instance(given: _Round) -> LongInstance:
    tasks = tuple(_completed(task, OpenTask, WideOpenTask) for task in given.tasks)
    servers = tuple(_completed(server, LiveServer, LongLiveServer) for server in given.servers)
    return LongInstance(given.round, given.now_ms, given.slack_ms, tasks, servers)


def _completed(given: Any, short: Any, long: Any) -> Any:
    """Return the wire structure `long`, with what `short` implies for the fields that are left out."""
    fields = {
        name: bytes.fromhex(value[2:]) if isinstance(value, str) else value
        for name, value in msgspec.structs.asdict(given).items()
    }
    implied = short(*(fields[name] for name in short.__struct_fields__))
    return long(*(getattr(implied, name) if value is None else value for name, value in fields.items()))
