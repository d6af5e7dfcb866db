"""The check that comes before money is sent: is the code at a consortium's address known?

The founders choose that code, and every promise about money rests on it. Code is known if it is this installation's
build or a released one, with exactly the terms of the genesis document. Other code needs the payer's acceptance by
its hash. Nothing that takes money out may call this.
"""

from collections.abc import Callable

from edgora.contracts import expected_code, regions, released, settlement
from edgora.wire.chain.region import region_code, shared_contract_of
from edgora.wire.consortium.genesis import Genesis, RegionGenesis
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Refused

__all__ = ["check_code", "check_code_hash"]


def check_code(genesis: Genesis, get_code: Callable[[bytes], bytes], accept_code: str | None = None) -> None:
    """Raise Refused unless the consortium's contract has known code, or code whose hash is `accept_code`.

    `get_code` returns the code at an address of 20 bytes, as `w3.eth.get_code` of web3.py does.
    """
    code = bytes(get_code(genesis.market_address))
    if (shared := shared_contract_of(code)) is not None:
        code += get_code(shared)
    check_code_hash(genesis, keccak(code) if code else None, accept_code)


def check_code_hash(genesis: Genesis, code_hash: bytes | None, accept_code: str | None = None) -> None:
    """Like `check_code`, for what `Chain.code_hash` returns. For a region, that covers the shared code too."""
    if code_hash is None:
        detail = f"there is no code at the contract's address 0x{genesis.market_address.hex()}"
        raise Refused(detail, field="rpc", fix=f"give the URL of chain {genesis.chain_id}")
    if (accept_code or "").lower().removeprefix("0x") == code_hash.hex() or code_hash in _known_hashes(genesis):
        return
    instead = f"; you accepted {accept_code}" if accept_code else ""
    raise Refused(
        f"the contract 0x{genesis.market_address.hex()} has unknown code with hash 0x{code_hash.hex()}: "
        f"no release up to this one builds it from the genesis document, so it may keep your money{instead}",
        field="accept_code",
        fix="upgrade Edgora; or if you trust that code, give its hash in --accept-code or EDGORA_ACCEPT_CODE",
    )


def _known_hashes(genesis: Genesis) -> set[bytes]:
    terms = genesis.contract_parameters
    if isinstance(genesis, RegionGenesis):
        clone = region_code(genesis.regions, terms)
        return {keccak(clone + version.runtime) for version in (regions(), *released("Regions"))}
    versions = (settlement(), *released("Settlement"))
    return {keccak(expected_code(terms, genesis.chain_id, genesis.deployer, version)) for version in versions}
