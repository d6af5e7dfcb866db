"""Types that give numbers and byte strings their unit or meaning. All agreed or paid quantities are integers."""

from typing import NewType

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
