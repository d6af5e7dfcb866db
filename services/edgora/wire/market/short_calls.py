"""What counts as a short call, for which the way to another server would take longer than the run (market.md 4)."""

from edgora.wire.market.transactions import Offer, OfferFlag
from edgora.wire.versions import RuleSet

MAX_SHORT_BYTES = 2**16
NEAR_DESIRED_MS = 999
"""The desired time with which a short call asks to stay at its source, since an offer has no free flag.

No client has ever chosen less than a second by itself.
"""


def is_short_call(offer: Offer, speed: int, rules: RuleSet) -> bool:
    """Whether a task has no files, a small input, and at most a second of fuel at `speed`, and waits for no audit."""
    awaits_audit = offer.flags & OfferFlag.VERIFY.value and not (rules.checkers and offer.runtime_kind.is_repeatable)
    is_plain = not (awaits_audit or offer.is_channel or offer.files)
    return is_plain and offer.input_octets <= MAX_SHORT_BYTES and offer.fuel_limit <= speed
