"""Types that give numbers and byte strings their unit or meaning. All agreed or paid quantities are integers."""

from decimal import Decimal, InvalidOperation
from typing import NewType

from edgora.wire.errors import Refused

Wei = NewType("Wei", int)
"""Money, at most 96 bits."""

Fuel = NewType("Fuel", int)
"""Work that the sandbox metered, at most 48 bits."""

GweiPerMfuel = NewType("GweiPerMfuel", int)
"""The price of work. 1 gwei/Mfuel is 1000 wei per unit of fuel."""

Millis = NewType("Millis", int)
"""Unix time or a duration, in milliseconds."""

Seconds = NewType("Seconds", int)
"""Unix time or a duration in seconds, the chain's unit of time."""

Octets = NewType("Octets", int)
"""A length in bytes."""

Height = NewType("Height", int)
"""Number of a ledger block. The genesis is 0."""

Address = NewType("Address", bytes)
"""The 20-byte address of a signer or a contract."""

Digest = NewType("Digest", bytes)
"""A 32-byte keccak-256 hash."""

OfferId = NewType("OfferId", bytes)
"""The digest of an Offer. It identifies the task."""

ModuleDigest = NewType("ModuleDigest", bytes)
"""keccak-256 of a WASM module."""

ZERO_ADDRESS = Address(bytes(20))
"""The zero address. Recovering the signer of a malformed signature returns it."""


def cost_wei(fuel: int, price: int) -> Wei:
    """Return the cost of `fuel` units at `price` gwei per Mfuel."""
    return Wei(1000 * fuel * price)


# A fine price is in wei per fuel, which is a thousandth of a gwei per Mfuel. People read and write gwei per Mfuel.
FINE_PER_WHOLE = 1000
_MAX_FINE_PRICE = 2**32 - 1  # the width of a price in the contract's lines


def fine_price(gwei_per_mfuel: "int | Decimal | str | float", field: str = "price") -> int:
    """Convert a price as people write it. Raises Refused, naming `field`, unless it is exact and in range."""
    fix = f"give gwei per Mfuel from 0.001 to {shown_price(_MAX_FINE_PRICE)}, with at most three decimals"
    try:
        price = Decimal(str(gwei_per_mfuel))  # by its text, so that 0.02 is not 0.0200000000000000004
        in_range = 0 < price <= shown_price(_MAX_FINE_PRICE)
    except InvalidOperation:
        raise Refused(f"{field} {gwei_per_mfuel!r} is not a number", field=field, fix=fix) from None
    if not in_range or price != round(price, 3):
        raise Refused(f"{field} is {gwei_per_mfuel} gwei per Mfuel", field=field, fix=fix)
    return int(price * FINE_PER_WHOLE)


def whole_price(fine: int) -> int:
    """Return a fine price in whole gwei per Mfuel, rounded up."""
    return ceil_div(fine, FINE_PER_WHOLE)


def shown_price(fine: int) -> int | Decimal:
    """Return a fine price in gwei per Mfuel, exactly: an int if it is whole."""
    return Decimal(fine) / FINE_PER_WHOLE if fine % FINE_PER_WHOLE else fine // FINE_PER_WHOLE


def fine_cost(fuel: int, fine: int) -> Wei:
    """Return the cost of `fuel` at a fine price. Fuel is paid in whole thousands, as the contract's lines demand."""
    return cost_wei(ceil_div(fuel, FINE_PER_WHOLE), fine)


def ceil_div(a: int, b: int) -> int:
    return -(-a // b)
