"""Converts offers and servers' terms to their JSON bodies and back, for nodes and clients alike."""

from typing import Any

import msgspec

from edgora.wire.errors import Refused
from edgora.wire.market import terms as market_terms
from edgora.wire.market.transactions import FileRef, LongOffer, Offer
from edgora.wire.rest.platform import TaskLimits, Terms
from edgora.wire.rest.shapes import LongOfferPart, OfferBody, OfferFile

_LONG_NUMBERS = ("fine_price", "run_ms", "runs", "module_bytes")


def offer_body(offer: Offer) -> OfferBody:
    fields: dict[str, Any] = {name: getattr(offer, name) for name in Offer.__struct_fields__}
    fields |= {name: "0x" + value.hex() for name, value in fields.items() if isinstance(value, bytes)}
    if isinstance(offer, LongOffer):
        files = [OfferFile(id="0x" + file.id.hex(), size=file.size) for file in offer.files]
        numbers = {name: getattr(offer, name) for name in _LONG_NUMBERS}
        fields["long"] = LongOfferPart(**numbers, runtime=offer.runtime, files=files)
    return OfferBody(**fields)


def offer_of(body: OfferBody) -> Offer:
    """Return the offer that was signed. Raises Refused."""
    fields: dict[str, Any] = {name: getattr(body, name) for name in Offer.__struct_fields__}
    fields |= {name: _unhex(value, name) for name, value in fields.items() if isinstance(value, str)}
    if body.long is None:
        return Offer(**fields)
    files = tuple(FileRef(_unhex(file.id, "long.files"), file.size) for file in body.long.files)
    numbers = {name: getattr(body.long, name) for name in _LONG_NUMBERS}
    return LongOffer(**fields, **numbers, runtime=body.long.runtime, files=files)


def _unhex(text: str, name: str) -> bytes:
    try:
        return bytes.fromhex(text.removeprefix("0x"))
    except ValueError:
        fix = "write bytes as lower-case 0x-hex"
        raise Refused(f"offer.{name} is not 0x-hex", field=f"offer.{name}", fix=fix) from None


def limits_body(limits: market_terms.TaskLimits) -> TaskLimits:
    return TaskLimits(**msgspec.structs.asdict(limits))


def terms_body(terms: market_terms.Terms) -> Terms:
    return Terms(
        fine_ask=terms.fine_ask,
        cores=terms.cores,
        memory_mib=terms.memory_mib,
        runtimes=dict(terms.runtimes),
        limits=limits_body(terms.limits),
        model_files=[f"0x{file_id.hex()}" for file_id in terms.model_files],
    )


def terms_of(body: Terms) -> market_terms.Terms:
    limits = market_terms.TaskLimits(**msgspec.to_builtins(body.limits))
    files = tuple(bytes.fromhex(file_id[2:]) for file_id in body.model_files)
    return market_terms.Terms(body.fine_ask, body.cores, body.memory_mib, tuple(body.runtimes.items()), limits, files)
