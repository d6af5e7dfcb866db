"""Money that is locked on the chain for one task.

A lock belongs to one offer. So the offer goes into the journal, at the stage "locking", before the lock is opened. If the
client is killed then, the same order finds that offer again and signs it, instead of locking money for a second one.
"""

import re
from collections.abc import Iterator
from hashlib import sha256
from typing import NamedTuple

import msgspec

from edgora.client.account.funding import CLOCK_SLACK_S, require_near_clock
from edgora.client.account.orders import Order, Quote, module_name
from edgora.client.account.session import CACHE_TTL_MS, Session, get_listing
from edgora.client.keys.trust import hex0x, offer_body, offer_of, unhex
from edgora.client.network.nodes import connect
from edgora.client.network.steps import Flow, OpenLock, ReadJournal, Tell, UnixTime, WriteJournal
from edgora.client.raising import contextmanager
from edgora.client.tasks.records import all_with
from edgora.foundation.decoding import prepared
from edgora.wire import rest
from edgora.wire.errors import Refused, RuleRefused
from edgora.wire.market.times import payable_by_ms
from edgora.wire.market.transactions import Offer

_SIGNING_MS = 5_000
"""What a resumed offer needs, beyond the chain's lag and its run, to get onto the ledger."""
_ENTROPY = re.compile(rb"EDGORA_SALT=[0-9a-f]{32}.{1,4}EDGORA_TIME_MS=\d{15}", re.DOTALL)
"""What differs between two inputs of one `Program`."""


class Unsigned(NamedTuple):
    """An offer whose input is stored, with all that its signed task needs."""

    offer: Offer
    source_url: str
    source_signature: bytes
    salt: bytes
    secret: bytes
    settling: int = 0


def lock_funds(session: Session, order: Order, unsigned: Unsigned) -> Flow[int]:
    """Lock the task's maximum cost until its latest possible payment. Return the ms until the ledger sees the lock."""
    trust, _ = session.known()
    offer, params = unsigned.offer, trust.genesis.market
    lag_ms, left_ms = yield from _lag_and_time_left(session, offer)
    if lag_ms >= left_ms:
        raise Refused(
            f"on this chain a lock counts after {lag_ms // 1000} s, and the task ends in {max(0, left_ms) // 1000} s",
            field="lock",
            fix="pay from a deposit, or give the task more time",
        )
    latest_payment_ms = payable_by_ms(params, offer.deadline_ms, offer.run_ms, offer.file_bytes)
    end_s = -(-latest_payment_ms // 1000) + -(-params.margin_ms // 1000) + CLOCK_SLACK_S  # both rounded up
    task = offer.digest(trust.market)
    if session.opens_locks:
        fields = {
            "label": order.label,
            "genesis_id": hex0x(trust.id),
            "order": _fingerprint(order),
            "offer": msgspec.json.encode(offer_body(offer)).decode(),
            "source_url": unsigned.source_url,
            "stored": hex0x(unsigned.source_signature),
            "salt": hex0x(unsigned.salt),
            "secret": hex0x(unsigned.secret),
        }
        yield WriteJournal(task, "locking", fields)
    yield OpenLock(task, offer.max_cost, end_s)
    return lag_ms


def interrupted_lock(session: Session, order: Order, agreed: Quote | None) -> Flow[Unsigned | None]:
    """Return the offer for which an interrupted submission of this order began to lock money, if it can still run."""
    for task, fields in all_with((yield ReadJournal()), "stage", "locking"):
        if fields["order"] != _fingerprint(order):
            continue
        if session.trust is None:
            yield from connect(session)
        trust, _ = session.known()
        if fields["genesis_id"] != hex0x(trust.id):
            continue
        offer = offer_of(msgspec.json.decode(fields["offer"], type=prepared(rest.OfferBody)))
        lag_ms, left_ms = yield from _lag_and_time_left(session, offer)
        if left_ms < lag_ms + offer.desired_ms + _SIGNING_MS:
            why = "its deadline is too near"
        elif agreed is not None and offer.max_cost > agreed.maximum:
            why = "it may cost more than is allowed now"
        else:
            yield Tell("resumed", "going on with the lock of an interrupted run; nothing is locked twice")
            stored, salt, secret = map(unhex, (fields["stored"], fields["salt"], fields["secret"]))
            return Unsigned(offer, fields["source_url"], stored, salt, secret)
        yield WriteJournal(task, "refused", {"why": f"it was never signed, and {why}"})
        yield Tell("lost", f"the offer of an interrupted run is dropped, for {why}; its lock is refunded when it ends")
    return None


@contextmanager
def unless_open() -> Iterator[None]:
    """Surrounds the step `OpenLock`: an interrupted run may have opened the lock already."""
    try:
        yield
    except RuleRefused as refusal:
        if refusal.rule != "TaskMarketOfferOpen":
            raise


def _lag_and_time_left(session: Session, offer: Offer) -> Flow[tuple[int, int]]:
    platform = yield from get_listing(session, CACHE_TTL_MS)
    node_time_ms = platform.to_node_time((yield UnixTime()))
    yield from require_near_clock(node_time_ms)
    return 1000 * platform.info.chain_lag_s, offer.deadline_ms - node_time_ms


def _fingerprint(order: Order) -> str:
    """Covers what is computed, and the limits. The source, the times and the salt may differ from run to run."""
    limits = order.fuel_limit, order.memory_pages, order.output_octets, order.is_verified, order.price, order.max_price
    described = (
        module_name(order),
        order.runtime,
        order.files,
        sha256(_ENTROPY.sub(b"", order.plaintext)).digest(),
        limits,
    )
    return sha256(repr(described).encode() + (b"members" if order.servers else b"")).hexdigest()
