"""Reads a delivery, whose large result may come as raw bytes (`wire.rest.lean`)."""

from collections.abc import Mapping
from typing import NamedTuple

from msgspec import structs

from edgora.client.network.nodes import decode_reply
from edgora.client.network.refusals import Unreadable
from edgora.client.network.steps import Reply
from edgora.crypto.seal import MAX_SEALED_OCTETS, Envelope
from edgora.wire import rest
from edgora.wire.encoding.codec import decode
from edgora.wire.errors import WireError
from edgora.wire.market.transactions import Offer
from edgora.wire.rest.lean import MAX_MESSAGE_BYTES, RAW, RawBody


class Polled(NamedTuple):
    task: rest.Task
    proofs: rest.TaskProofs
    result: rest.SealedResult | None
    ciphertext: bytes | None = None
    """Set if it has come beside the result, which then has none."""

    def envelope(self) -> Envelope:
        """Raises Refused."""
        assert self.result is not None
        envelope = Envelope.from_jwe(self.result.envelope)
        return envelope if self.ciphertext is None else structs.replace(envelope, ciphertext=self.ciphertext)


def poll_headers(offer: Offer) -> Mapping[str, str]:
    """Only the classic runtime leaves a large result in its envelope. The others send a file."""
    may_be_large = not offer.runtime and offer.output_octets > MAX_MESSAGE_BYTES
    return {"Accept": f"{RAW}, application/json"} if may_be_large else {}


def read_delivery(reply: Reply) -> Polled:
    """Raises Unreadable."""
    ciphertext = None
    if reply.headers.get("content-type") == RAW:
        try:
            raw = decode(reply.body, RawBody)
        except WireError as error:
            raise Unreadable(f"the node's answer is no delivery: {error.detail}") from None
        if len(raw.ciphertext) > MAX_SEALED_OCTETS:
            raise Unreadable(f"the node's answer has a result of {len(raw.ciphertext):,} bytes")
        reply, ciphertext = reply._replace(body=raw.head), raw.ciphertext
    delivery = decode_reply(reply, rest.TaskDelivery)
    return Polled(delivery.task, delivery.proofs, delivery.result, ciphertext)
