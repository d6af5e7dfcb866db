"""The check that comes before money is sent: is the code at a consortium's address known?

The founders choose that code, and every promise about money rests on it. Code is known if it is this installation's
build or a released one, with exactly the terms of the genesis document. Other code needs the payer's acceptance by
its hash. Nothing that takes money out may call this.

A constructor can write any storage, such as earnings for the deployer, and still return known code. So the transaction
that created the contract must be known too. For a region that is the shared contract's, because earlier code at that
address could have made the region, with any storage.
"""

from bisect import bisect_left
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Protocol

from edgora.contracts import constructor_arguments, expected_code, known_bytecodes, regions, released, settlement
from edgora.wire.chain.region import region_code, shared_contract_of
from edgora.wire.chain.settlement import created_address
from edgora.wire.consortium.genesis import Genesis, RegionGenesis
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Refused

_ACCEPT = "give its hash in --accept-code or EDGORA_ACCEPT_CODE"


class _Chain(Protocol):
    """The part of `ports.chain.Chain` that the check reads."""

    async def code_hash(self, address: bytes) -> bytes | None: ...

    async def creation(self, address: bytes, block_hint: int = 0) -> tuple[int, bytes] | None: ...


def constructed_address(genesis: Genesis) -> bytes:
    """Return the address of the contract whose constructor is checked: for a region, the shared one."""
    return genesis.regions if isinstance(genesis, RegionGenesis) else genesis.market_address


async def check_contract(
    genesis: Genesis, chain: _Chain, accept_code: str | None = None, block_hint: int | None = 0
) -> None:
    """Raise Refused unless the contract's code and creation are known, or the hash of its code is `accept_code`.

    `block_hint` is the block that is said to have created the contract, as in `GET /v1/contract`. It needs no trust.
    """
    code_hash = _check_hash(genesis, await chain.code_hash(genesis.market_address), accept_code)
    if _is_accepted(code_hash, accept_code):
        return
    found = await chain.creation(constructed_address(genesis), block_hint or 0)
    _check_creation(genesis, code_hash, None if found is None else found[1])


def check_code(genesis: Genesis, eth: Any, accept_code: str | None = None, block_hint: int | None = 0) -> None:
    """Like `check_contract`, for a program that has its own connection: `eth` is `w3.eth` of a blocking web3.py.

    Without the right `block_hint`, the provider must have the chain's old states.
    """
    code = bytes(eth.get_code(genesis.market_address))
    if (shared := shared_contract_of(code)) is not None:
        code += eth.get_code(shared)
    code_hash = _check_hash(genesis, keccak(code) if code else None, accept_code)
    if not _is_accepted(code_hash, accept_code):
        data = _creation_input(eth, constructed_address(genesis), block_hint or 0)
        _check_creation(genesis, code_hash, data)


def _creation_input(eth: Any, address: bytes, block_hint: int) -> bytes | None:
    def in_block(number: int) -> bytes | None:
        for tx in eth.get_block(number, full_transactions=True)["transactions"]:
            if not tx.get("to") and created_address(bytes.fromhex(tx["from"][2:]), tx["nonce"]) == address:
                return bytes(tx["input"])
        return None

    def first_with_code() -> int:
        return bisect_left(range(eth.block_number), True, key=lambda number: bool(eth.get_code(address, number)))

    searches: tuple[Callable[[], int], ...] = (lambda: block_hint, first_with_code)
    for find in searches:
        with suppress(Exception):  # providers and versions of web3.py each have their own errors for dropped history
            if data := in_block(find()):
                return data
    return None


def _is_accepted(code_hash: bytes, accept_code: str | None) -> bool:
    return (accept_code or "").lower().removeprefix("0x") == code_hash.hex()


def _check_creation(genesis: Genesis, code_hash: bytes, data: bytes | None) -> None:
    """Raise Refused unless `data`, the input of the creating transaction, is known. None means that none was found."""
    is_region = isinstance(genesis, RegionGenesis)
    contract = f"the contract 0x{genesis.market_address.hex()}, whose code has hash 0x{code_hash.hex()}"
    if is_region:
        contract = f"the shared contract 0x{constructed_address(genesis).hex()} behind {contract}"
    if data is None:
        if genesis.is_development:  # its money has no value, and such chains forget old blocks
            return
        detail = (
            f"the chain's provider does not show the transaction that created {contract}: "
            "its constructor cannot be checked, and a dishonest one lets the deployer take your money"
        )
        fix = f"use a provider that has that block and its state (an archive node); or if you trust the deployer, {_ACCEPT}"
        raise Refused(detail, field="accept_code", fix=fix)
    bytecodes = known_bytecodes("Regions" if is_region else "Settlement")
    rests = [data[length:] for length, digest in bytecodes if keccak(data[:length]) == digest]
    # A shared contract's constructor reads no arguments, so nothing that follows it can matter.
    if not (rests if is_region else constructor_arguments(genesis.contract_parameters) in rests):
        raise Refused(
            f"an unknown constructor created {contract}: "
            "no release up to this one deploys it so from the genesis document, so the deployer may take your money",
            field="accept_code",
            fix=f"upgrade Edgora; or if you trust the deployer, {_ACCEPT}",
        )


def _check_hash(genesis: Genesis, code_hash: bytes | None, accept_code: str | None) -> bytes:
    """Return `code_hash` if it is known or accepted, else raise Refused. A region's covers the shared code too."""
    if code_hash is None:
        detail = f"there is no code at the contract's address 0x{genesis.market_address.hex()}"
        raise Refused(detail, field="rpc", fix=f"give the URL of chain {genesis.chain_id}")
    if _is_accepted(code_hash, accept_code) or code_hash in _known_hashes(genesis):
        return code_hash
    instead = f"; you accepted {accept_code}" if accept_code else ""
    raise Refused(
        f"the contract 0x{genesis.market_address.hex()} has unknown code with hash 0x{code_hash.hex()}: "
        f"no release up to this one builds it from the genesis document, so it may keep your money{instead}",
        field="accept_code",
        fix=f"upgrade Edgora; or if you trust that code, {_ACCEPT}",
    )


def _known_hashes(genesis: Genesis) -> set[bytes]:
    terms = genesis.contract_parameters
    if isinstance(genesis, RegionGenesis):
        clone = region_code(genesis.regions, terms)
        return {keccak(clone + version.runtime) for version in (regions(), *released("Regions"))}
    versions = (settlement(), *released("Settlement"))
    return {keccak(expected_code(terms, genesis.chain_id, genesis.deployer, version)) for version in versions}
