"""The maximum and the actual cost of a task, and how payments are split (market.md 6, contracts.md 2)."""

from edgora.wire.chain.settlement import split
from edgora.wire.market.transactions import Offer, OfferFlag
from edgora.wire.units import Fuel, GweiPerMfuel, Wei, cost_wei

__all__ = [
    "MAX_WEI",
    "auditable",
    "gwei_down",
    "gwei_up",
    "is_paid_by_lock",
    "max_fuel_cost",
    "penalty_shares",
    "price_of",
    "split",
]

MAX_WEI = 2**96 - 1
"""The largest amount that the contract can store."""
GWEI = 10**9


def max_fuel_cost(offer: Offer) -> Wei:
    """The maximum cost of the offer: its whole fuel limit at its price."""
    return cost_wei(Fuel(offer.fuel_limit), GweiPerMfuel(offer.price))


def price_of(offer: Offer, fuel_used: int) -> Wei:
    """The cost of `fuel_used` at the offer's price."""
    return cost_wei(Fuel(fuel_used), GweiPerMfuel(offer.price))


def penalty_shares(pay: int, agreeing: int) -> tuple[int, int]:
    """Split `pay`, the auditors' part of a fine, among `agreeing` auditors. Return one share and the burnt rest."""
    share = pay // agreeing if agreeing else 0
    return share, pay - share * agreeing


def auditable(offer: Offer) -> bool:
    return bool(offer.flags & OfferFlag.AUDITABLE)


def is_paid_by_lock(offer: Offer) -> bool:
    """Whether the task is paid from money locked for it alone. Otherwise a voucher on the UE's deposit pays it."""
    return bool(offer.flags & OfferFlag.BY_LOCK)


def gwei_down(wei: int) -> int:
    """Convert wei to gwei, rounding down. Use this for available amounts."""
    return wei // GWEI


def gwei_up(wei: int) -> int:
    """Convert wei to gwei, rounding up. Use this for required amounts."""
    return -(-wei // GWEI)
