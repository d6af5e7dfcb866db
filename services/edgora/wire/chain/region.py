"""The parameters, code and address of a region: a consortium that shares its contract code with others.

A region's contract is a clone. Its code is a 45-byte proxy that delegates to the shared contract, followed by the
region's immutable parameters (contracts.md 15). So its address depends on the parameters and is known before the region
is deployed.
"""

from typing import NamedTuple

from edgora.wire.encoding.codec import B20, U40
from edgora.wire.encoding.eip712 import Domain, Typed
from edgora.wire.encoding.hashing import keccak
from edgora.wire.units import Address

# An ERC-1167 proxy is this prefix, the address of the shared contract, and this suffix.
_PROXY_PREFIX = bytes.fromhex("363d3d373d3d3d363d73")
_PROXY_SUFFIX = bytes.fromhex("5af43d82803e903d91602b57fd5bf3")


class Move(Typed, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A UE's order to move its deposit to another region of the same contract. Anyone may submit it."""

    TYPE = "Move(uint24 nonce,uint40 validUntil,address region)"
    nonce: int
    """The account's `exitNonce` in the contract before the move. It rises with each request to exit or move."""
    valid_until: U40
    region: B20


class ContractParameters(NamedTuple):
    """The immutable parameters of a consortium's contract (contracts.md 3)."""

    validators: tuple[bytes, ...]
    consortium_id: int
    genesis_id: bytes
    lambda_bps: int
    """The share of a payment that goes to the task's source, the server that the UE uploaded to, in 1/10,000."""
    exit_delay_s: int
    """How long a user waits for their deposit after asking to withdraw it."""
    min_stake: int
    """In wei."""
    unbond_delay_s: int
    """How long a leaving server waits for its stake."""


def region_code(shared_contract: bytes, parameters: ContractParameters) -> bytes:
    """Runtime code of a region of the shared contract."""
    validators, consortium_id, genesis_id, *numbers = parameters
    ledger_separator = Domain.ledger(consortium_id, genesis_id).separator
    words = consortium_id.to_bytes(32, "big") + genesis_id + b"".join(number.to_bytes(32, "big") for number in numbers)
    return _PROXY_PREFIX + shared_contract + _PROXY_SUFFIX + words + ledger_separator + keccak(b"".join(validators))


def region_address(shared_contract: bytes, parameters: ContractParameters) -> Address:
    """Return the address at which the shared contract creates the region, using CREATE2 with salt 0."""
    code = region_code(shared_contract, parameters)
    # PUSH2 with the length, then instructions that return the code that follows them.
    initcode = b"\x61" + len(code).to_bytes(2, "big") + bytes.fromhex("3d81600a3d39f3") + code
    salt = bytes(32)
    return Address(keccak(b"\xff" + shared_contract + salt + keccak(initcode))[12:])  # EIP-1014


def shared_contract_of(code: bytes) -> Address | None:
    """Return the address of the shared contract that a clone delegates to, or None if `code` is not a clone."""
    end = len(_PROXY_PREFIX) + 20
    is_clone = code.startswith(_PROXY_PREFIX) and code[end:].startswith(_PROXY_SUFFIX)
    return Address(code[len(_PROXY_PREFIX) : end]) if is_clone else None
