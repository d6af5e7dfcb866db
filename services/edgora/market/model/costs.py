"""The maximum and the actual cost of a task, and how payments are split (market.md 6, contracts.md 2)."""

from edgora.wire.chain.settlement import split
from edgora.wire.market.transactions import Offer, OfferFlag
from edgora.wire.units import Wei

__all__ = [
    "MAX_WEI",
    "auditable",
    "gwei_down",
    "gwei_up",
    "is_paid_by_lock",
    "max_fuel_cost",
    "penalty_shares",
    "price_of",
    "spare_fuel",
    "split",
]

MAX_WEI = 2**96 - 1
"""The largest amount that the contract can store."""
GWEI = 10**9
# Each block looks at the flags of many tasks, and `&` takes fifty times as long with an IntFlag.
_AUDITABLE, _BY_LOCK = int(OfferFlag.AUDITABLE), int(OfferFlag.BY_LOCK)


def max_fuel_cost(offer: Offer) -> Wei:
    """The most that the executor can get: the whole fuel limit at the offer's price."""
    return offer.cost(offer.fuel_limit)


def price_of(offer: Offer, fuel_used: int) -> Wei:
    """The cost of `fuel_used` at the offer's price."""
    return offer.cost(fuel_used)


def spare_fuel(offer: Offer, charge: int, auditors: int) -> int:
    """The most fuel that each auditor can be paid for, from what the executor's charge leaves of the reserve.

    A lock pays no auditors, because the contract accepts only one line for it.
    """
    if is_paid_by_lock(offer):
        return 0
    spare_units = offer.runs * offer.line(offer.fuel_limit)[0] - offer.line(charge)[0]
    return spare_units // auditors * offer.LINE_FUEL


def penalty_shares(pay: int, agreeing: int) -> tuple[int, int]:
    """Split `pay`, the auditors' part of a fine, among `agreeing` auditors. Return one share and the burnt rest."""
    share = pay // agreeing if agreeing else 0
    return share, pay - share * agreeing


def auditable(offer: Offer) -> bool:
    return bool(offer.flags & _AUDITABLE)


def is_paid_by_lock(offer: Offer) -> bool:
    """Whether the task is paid from money locked for it alone. Otherwise a voucher on the UE's deposit pays it."""
    return bool(offer.flags & _BY_LOCK)


def gwei_down(wei: int) -> int:
    """Convert wei to gwei, rounding down. Use this for available amounts."""
    return wei // GWEI


def gwei_up(wei: int) -> int:
    """Convert wei to gwei, rounding up. Use this for required amounts."""
    return -(-wei // GWEI)
