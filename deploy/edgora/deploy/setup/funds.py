"""Works out which of a new consortium's addresses needs how much ether, at today's price of gas."""

from collections.abc import Sequence

import msgspec

from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.contracts import initcode
from edgora.node.chain.gas_money import AMPLE_GAS
from edgora.wire.chain.coins import format_money
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.errors import Refused

_USUAL_DEPLOY_GAS = 3_100_000
_DEPLOY_FACTOR = 4
"""A transaction offers twice the base fee for more gas than it uses, and prices move while the ether is on its way."""


class Need(msgspec.Struct, frozen=True):
    """The ether that one address lacks."""

    address: str
    purpose: str
    wei: str
    """As a decimal string, because many JSON readers keep only 53 bits of a number."""


async def read_needs(chain: RpcChain, genesis: Genesis) -> list[Need]:
    """Return what the deployer and the validators still lack. Nothing is sent."""
    price, stake = await chain.gas_price(), genesis.min_stake_gwei * 10**9
    is_deployed = await chain.code_hash(genesis.market_address) is not None
    wanted: list[tuple[bytes, str, int]] = []
    if not is_deployed:
        gas = _DEPLOY_FACTOR * await _deploy_gas(chain, genesis)
        wanted.append((genesis.deployer, "the deployer's gas", gas * price))
    for index, signer in enumerate(genesis.addresses):
        if not is_deployed or await chain.server_of(signer) is None:
            wanted.append((signer, f"member {index}'s stake and gas", stake + AMPLE_GAS * price))
    return [
        Need(f"0x{address.hex()}", purpose, str(lacking))
        for address, purpose, wei in wanted
        if (lacking := wei - await chain.balance(address)) > 0
    ]


async def _deploy_gas(chain: RpcChain, genesis: Genesis) -> int:
    """Ask the chain, because its rules may charge several times the usual gas for new code."""
    try:
        return int(await chain.rpc("eth_estimateGas", {"data": f"0x{initcode(genesis.contract_parameters).hex()}"}), 16)
    except Refused, TypeError, ValueError:  # some providers estimate nothing for a sender without ether
        return _USUAL_DEPLOY_GAS


def describe_needs(needs: Sequence[Need]) -> list[str]:
    """Return one line for each address."""
    return [f"send {format_money(int(need.wei))} to {need.address} for {need.purpose}" for need in needs]
