"""What counts as a short call, for which the way to another server would take longer than the run (market.md 4)."""

from edgora.wire.market.transactions import Offer, OfferFlag

__all__ = ["MAX_SHORT_BYTES", "NEAR_DESIRED_MS", "is_short_call"]

MAX_SHORT_BYTES = 2**16
NEAR_DESIRED_MS = 999
"""The desired time with which a short call asks to stay at its source, since an offer has no free flag.

No client has ever chosen less than a second by itself.
"""


def is_short_call(offer: Offer, speed: int) -> bool:
    """Whether a task is unverified, has no files, a small input, and at most a second of fuel at `speed`."""
    is_plain = not (offer.flags & OfferFlag.VERIFY.value or offer.is_channel or offer.files)
    return is_plain and offer.input_octets <= MAX_SHORT_BYTES and offer.fuel_limit <= speed
