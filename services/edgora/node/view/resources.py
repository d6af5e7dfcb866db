"""Converts ledger values to REST resources (wire.rest), and request bodies to ledger values.

A function named after a resource, such as `block`, builds that resource. `offer_of`, `voucher_of` and `tx_of` parse a
request body.
"""

from dataclasses import MISSING, fields
from enum import Enum
from functools import cache, lru_cache
from typing import Any, cast

import msgspec

from edgora.market.reasons import reason_sentence
from edgora.node.view.archive import ArchivedEvent
from edgora.ports.store import StoredBlock
from edgora.wire import rest
from edgora.wire.codes import code_name, refusal_numbers, refusal_sentence
from edgora.wire.encoding.codec import decode, encode, from_u96, to_u96
from edgora.wire.errors import Refused
from edgora.wire.ledger.blocks import Header, Kind, Receipt, SignedTx, Tx
from edgora.wire.market.events import Choice
from edgora.wire.market.transactions import (
    AnyOffer,
    ChainFact,
    OfferFlag,
    Reason,
    RoundInstance,
    TaskState,
    VoucherPart,
)
from edgora.wire.rest import offer_body, offer_of

__all__ = [
    "block",
    "build",
    "choice",
    "event",
    "header",
    "hex_of",
    "instance",
    "jsonable",
    "kind_name",
    "offer_body",
    "offer_of",
    "reason",
    "receipt",
    "state_name",
    "tx",
    "tx_of",
    "unhex",
    "voucher_of",
]

_JSON_SCALARS = frozenset((int, str, bool, type(None)))
_WIDE_INT_LENGTHS = frozenset((12, 16))
"""Byte strings of these lengths encode integers on the wire: u96 and u128."""
_FIRST_FIELDS: dict[int, str] = {
    **dict.fromkeys((Kind.RESULT_HASH, Kind.CANCEL, Kind.DISPUTE, Kind.SILENT), "task"),
    Kind.ALLOCATION: "round",
    Kind.SETTLEMENT: "batch",
}
"""What the first field of a payload names."""


def hex_of(octets: bytes) -> str:
    return "0x" + octets.hex()


def unhex(text: str, field: str) -> bytes:
    """Parse a lowercase 0x-hex string. Raises Refused, naming `field`."""
    try:
        octets = bytes.fromhex(text[2:])
    except ValueError:
        octets = b""
    if hex_of(octets) != text:  # also catches upper case and a missing prefix
        raise Refused(f"{field} is not 0x-hex", field=field, fix="write bytes as lower-case 0x-hex")
    return octets


def jsonable(value: object) -> Any:
    """Convert a wire value for JSON: bytes to hex, wide integers to decimal strings, and structs to dictionaries.

    Every byte string of length 12 or 16 is treated as an integer. Use `hex_of` for byte strings of variable length.
    """
    if type(value) in _JSON_SCALARS:
        return value
    if isinstance(value, bytes):
        return str(from_u96(value)) if len(value) in _WIDE_INT_LENGTHS else hex_of(value)
    if isinstance(value, Reason):
        return jsonable_fields(value) | {"sentence": reason_sentence(value)}
    if isinstance(value, msgspec.Struct):
        return jsonable_fields(value)
    if isinstance(value, Enum):
        return value.name
    if isinstance(value, (tuple, list)):
        return [jsonable(item) for item in value]
    return value


def jsonable_fields(value: msgspec.Struct) -> dict[str, Any]:
    """Convert a struct's fields with `jsonable`. A member of a tagged union also gets its class name as "type"."""
    fields = {name: jsonable(getattr(value, name)) for name in value.__struct_fields__}
    tag = value.__struct_config__.tag
    return {"type": type(value).__name__, **fields} if tag is not None else fields


@cache
def _fields(kind: type[Any]) -> tuple[tuple[str, bool], ...]:
    """Return the name of each field, and whether it needs a value."""
    return tuple((field.name, field.default is MISSING and field.default_factory is MISSING) for field in fields(kind))


def build[T](resource_type: type[T], source: object = None, /, **overrides: object) -> T:
    """Build the resource `resource_type` from the same-named attributes of `source`, converted with `jsonable`.

    `overrides` replaces fields, or supplies those that `source` lacks. A field that neither has keeps its default.
    """
    values = {}
    for name, required in _fields(cast(Any, resource_type)):
        if name in overrides:
            item = overrides[name]
        elif required or hasattr(source, name):
            item = getattr(source, name)
        else:
            continue
        if type(item) not in _JSON_SCALARS:
            item = reason(item) if isinstance(item, Reason) else jsonable(item)
        values[name] = item
    return resource_type(**values)


# ---- offers, vouchers, transactions ----------------------------------------------------------------------------------


def state_name(state: TaskState) -> rest.TaskStateName:
    return cast(rest.TaskStateName, state.name)  # a test checks that both types list the same names


def voucher_of(body: rest.VoucherBody) -> VoucherPart:
    cap = int(body.cap)
    if cap >= 2**96:
        raise Refused(f"voucher.cap {cap} does not fit 96 bits", field="voucher.cap", fix="use a smaller cap")
    return VoucherPart(to_u96(cap), body.valid_until_s, unhex(body.signature, "voucher.signature"))


def tx_of(order: rest.TxOrder) -> SignedTx:
    sender, payload = unhex(order.sender, "sender"), unhex(order.payload, "payload")
    body = Tx(order.kind, sender, order.lane, order.seq, order.valid_until_height, payload)
    return SignedTx(body, unhex(order.signature, "signature"))


def kind_name(kind: int) -> str:
    return Kind(kind).name if kind in Kind.__members__.values() else f"KIND_{kind}"


def tx(signed: SignedTx, digest: bytes, outcome: Receipt | None = None) -> rest.Tx:
    return build(
        rest.Tx,
        signed.tx,
        hash=digest,
        kind_name=kind_name(signed.tx.kind),
        valid_until_height=signed.tx.valid_until,
        payload=hex_of(signed.tx.payload),
        signature=signed.signature,
        **(_subject(signed.tx, outcome) if outcome is not None and outcome.code == 0 else {}),
    )


def _subject(accepted: Tx, outcome: Receipt) -> dict[str, object]:
    """Return the fields of `rest.Tx` that say what a transaction is about. The ledger has checked its payload."""
    if accepted.kind == Kind.TASK:
        return {"task": outcome.output[2:]}  # after the kind
    if accepted.kind == Kind.CHAIN_FACT:
        fact = decode(accepted.payload, ChainFact).fact
        return {"batch": getattr(fact, "batch_id", None), "account": getattr(fact, "ue", None)}
    name = _FIRST_FIELDS.get(accepted.kind)
    return {name: msgspec.msgpack.decode(accepted.payload)[0]} if name else {}


@lru_cache(64)  # both proofs of a transaction show it
def receipt(found: Receipt) -> rest.Receipt:
    numbers = refusal_numbers(found.output[2:]) if found.code else ()  # skip the transaction's kind, 2 bytes
    return rest.Receipt(
        tx_hash=hex_of(found.tx_hash),
        height=found.height,
        index=found.index,
        code=int(found.code),
        rule=code_name(found.code),
        sentence=refusal_sentence(found.code, numbers),
        output=hex_of(found.output),
    )


# ---- blocks, reasons, events -----------------------------------------------------------------------------------------


def header(found: Header) -> rest.Header:
    return build(rest.Header, found)


def block(stored: StoredBlock, *, certified: bool) -> rest.Block:
    certificate = stored.certificate  # may be None even if `certified`: a later block's certificate covers this one
    return build(
        rest.Block,
        stored,
        header=header(stored.block.header),
        txs=[tx(signed, r.tx_hash, r) for signed, r in zip(stored.block.txs, stored.receipts, strict=True)],
        receipts=[receipt(r) for r in stored.receipts],
        certified=certified,
        signers=certificate.signers() if certificate else [],
        view=certificate and certificate.vote.view,
        certificate=certificate and hex_of(encode(certificate)),
    )


def reason(found: Reason, words: str | None = None) -> rest.ReasonBody:
    """Convert a reason. `words` replaces the market's sentence, for a reason from elsewhere, such as an allocator."""
    return build(rest.ReasonBody, found, sentence=words or reason_sentence(found))


def choice(record: Choice, offer: AnyOffer | None = None) -> rest.Choice:
    """Convert a round's choice. The ledger has one reason for all that excludes a server; `offer` may tell which."""
    words = {}
    if offer is not None and offer.flags & OfferFlag.AT_SOURCE:
        words["EXCLUDED"] = f"the task may run only on server {offer.source}"
    alternatives = [
        rest.Alternative(
            server=option.server,
            value=jsonable(option.value),
            reason=reason(option.reason, words.get(option.reason.code)),
        )
        for option in record.alternatives
    ]
    return build(rest.Choice, record, task=record.offer_id, alternatives=alternatives)


def event(found: ArchivedEvent) -> rest.Event:
    """Convert an event. Its `server` is the server that the event names, in whichever role."""
    data = jsonable_fields(found.event)
    data.pop("type", None)
    candidates = (getattr(found.event, name, None) for name in ("executor", "server", "auditor", "witness", "winner"))
    server = next((number for number in candidates if isinstance(number, int)), None)
    return build(
        rest.Event, found, type=type(found.event).__name__, task=data.get("offer_id"), server=server, data=data
    )


def instance(found: RoundInstance) -> dict[str, Any]:
    return jsonable_fields(found)
