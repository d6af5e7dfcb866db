"""The REST resource from which a new seller learns what it must know of the consortium: /v1/joining."""

from dataclasses import dataclass

from edgora.wire.rest.platform import Validator
from edgora.wire.rest.shapes import Hex, Hex20


@dataclass(frozen=True, slots=True, kw_only=True)
class Joining:
    """What a machine needs to follow the ledger. It verifies all blocks against the genesis document."""

    genesis: Hex
    """The canonical genesis document."""
    members: list[Validator]
    """The founders and today's validators, each with the address at which this node knows its links."""
    validators: list[int]
    """The ids of today's validators."""
    free_places: int
    """How many more sellers the market has room for."""
    chain_block: int
    """The block of the chain from which this node reads the contract's events."""
    engine_generation: int
    """The generation of this node's sandbox."""
    approved_wallets: list[Hex20] | None = None
    """The wallets whose sellers need no vote. Null if the consortium is open, so that no seller needs one."""
