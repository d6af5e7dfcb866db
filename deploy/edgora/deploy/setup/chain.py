"""The chain of a local run: starts anvil, ganache or an in-process EVM, funds the accounts, and deploys the contract.

Ether for gas comes from setting balances on the development chain. Anvil's well-known test keys are not used.
"""

import asyncio
import os
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any, cast

from msgspec.structs import replace

from edgora.adapters.chain.anvil_chain import ANVIL_INSTALL_COMMAND, find_anvil, start_anvil
from edgora.adapters.chain.chain_deploy import (
    Deployment,
    check_deployment,
    check_evm_version,
    deploy_settlement,
    read_deployment,
    write_deployment,
)
from edgora.adapters.chain.chain_region import ensure_region
from edgora.adapters.chain.ganache_chain import start_ganache
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.contracts.known import check_contract
from edgora.crypto.sign import SigningKey
from edgora.deploy.scenario import Scenario
from edgora.deploy.setup.faucets import faucet_balances
from edgora.deploy.setup.run_folder import Setup
from edgora.deploy.setup.stakes import DEVELOPMENT_CHAIN_ID
from edgora.ports.chain import Chain, Mined, check_development
from edgora.wire.chain.coins import format_ether
from edgora.wire.chain.development import EVM_CHAIN_ID, GANACHE_CHAIN_ID, marked_for_development
from edgora.wire.consortium.genesis import Genesis, RegionGenesis
from edgora.wire.errors import Refused, Unavailable
from edgora.wire.market.gas import PricedParams
from edgora.wire.units import Wei

__all__ = [
    "EVM_CHAIN_ID",
    "GasMeter",
    "RunningChain",
    "anvil_arguments",
    "block_time_s",
    "chain_kind",
    "check_chain",
    "deploy",
    "deploy_once",
    "fitted_to_ganache",
    "fund",
    "fund_faucets",
    "open_chain",
    "server_id_of",
]

_VALIDATOR_BALANCE = Wei(100 * 10**18)
"""What a validator gets on a development chain, for its stake and for gas: 100 ether."""
_DEPLOYER_BALANCE = Wei(10**6 * 10**18)
"""What the deployer gets on a development chain. The faucet for users pays from this balance, too."""


class GasMeter:
    """Wraps a chain and records the gas that each settlement used. All calls are forwarded to the chain."""

    def __init__(self, chain: Chain) -> None:
        self._chain = chain
        self.settlements: list[int] = []

    def __getattr__(self, name: str) -> Any:
        return getattr(self._chain, name)

    async def settle(self, *arguments: Any, **options: Any) -> Mined:
        mined = await self._chain.settle(*arguments, **options)
        self.settlements.append(mined.gas_used)
        return mined

    def summary(self) -> dict[str, float]:
        """Total and mean gas of the settlements that were mined."""
        total = float(sum(self.settlements))
        return {
            "settle_total": total,
            "settle_mean": round(total / len(self.settlements), 1) if self.settlements else 0.0,
        }


@dataclass(frozen=True, slots=True)
class RunningChain:
    """A chain on which the contract is deployed. `url` is None for the in-process EVM."""

    chain: Chain
    """The same object as `gas`, typed as a chain, so that every settlement is metered."""
    gas: GasMeter
    kind: str
    url: str | None
    deployment: Deployment
    stop: Callable[[], None]

    async def close(self) -> None:
        await self.chain.close()
        self.stop()


def chain_kind(wanted: str) -> str:
    """Resolve "auto" to "anvil" if anvil is installed, else to "evm". Other kinds are returned unchanged.

    Raises Unavailable if "anvil" is wanted but not installed.
    """
    if wanted == "anvil" and find_anvil() is None:
        raise Unavailable(
            "anvil was not found", field="chain.kind", fix=f"{ANVIL_INSTALL_COMMAND}, or take chain.kind=evm"
        )
    if wanted != "auto":
        return wanted
    return "anvil" if find_anvil() else "evm"


async def fitted_to_ganache(scenario: Scenario, url: str = "") -> Scenario:
    """Return the scenario with the ids of a development consortium, if its chain is ganache with the id 1337.

    The chain is that at `url`, by default the scenario's own. For any other chain the scenario stays as it is.
    """
    stated = scenario.chain
    url = url or (stated.rpc_url if stated.kind == "rpc" else "")
    is_ganache = not url and stated.kind == "ganache" and stated.chain_id == GANACHE_CHAIN_ID
    if url and stated.chain_id in {DEVELOPMENT_CHAIN_ID, GANACHE_CHAIN_ID}:  # the first is the scenario's default
        chain = RpcChain(url, bytes(20))
        try:
            is_ganache = await chain.chain_id() == GANACHE_CHAIN_ID and await chain.is_ganache()
        finally:
            await chain.close()
    if not is_ganache:
        return scenario
    consortium = replace(scenario.consortium, id=marked_for_development(scenario.consortium.id))
    return replace(scenario, consortium=consortium, chain=replace(stated, chain_id=GANACHE_CHAIN_ID))


def has_free_gas(genesis: Genesis) -> bool:
    """Whether a local chain charges nothing. Where users repay no gas, small tasks would cost their servers more than they earn."""
    return genesis.is_development and not isinstance(genesis.market, PricedParams)


def anvil_arguments(genesis: Genesis) -> tuple[str, ...]:
    # With --disable-min-priority-fee, anvil would refuse an `eth_sendTransaction` that names no fees.
    free = ("--base-fee=0", "--gas-price=0") if has_free_gas(genesis) else ()
    return "--chain-id", str(genesis.chain_id), *free


def block_time_s(genesis: Genesis) -> int | None:
    """Return how often a local chain must mine. Outside development, nodes wait until a block is deep enough."""
    return None if genesis.is_development else 2


async def check_chain(chain: Chain, genesis: Genesis) -> None:
    """Raise Refused unless this is the chain that the genesis document names, and its rules can run the contract."""
    if (chain_id := await chain.chain_id()) != genesis.chain_id:
        raise Refused(
            f"the chain has id {chain_id}, and the genesis document names {genesis.chain_id}",
            field="rpc",
            fix="give the URL of that chain, or make a new document for this one with `edgora genesis --rpc URL`",
        )
    await check_development(chain, genesis)
    if await chain.code_hash(genesis.market_address) is None:
        await check_evm_version(chain)


async def fund(chain: RpcChain, addresses: Sequence[tuple[bytes, int]]) -> None:
    """Top up balances; `addresses` holds (address, wei) pairs. This works on development chains only.

    On any other chain the balances stay as they are. Raises Refused if one of them is then zero.
    """
    unfunded = []
    for address, wei in addresses:
        balance = await chain.balance(address)
        if balance < wei:
            try:
                await chain.set_balance(address, wei)
            except Refused:
                if not balance:
                    unfunded.append("0x" + address.hex())
    if unfunded:
        raise Refused(
            f"no ether for gas: {', '.join(unfunded)}", field="chain", fix="send some to each, and start again"
        )


async def fund_faucets(chain: RpcChain, deployer: SigningKey, genesis: Genesis) -> bool:
    """Fill the accounts of the validators' faucets. Return False on a chain whose balances cannot be set."""
    try:
        await fund(chain, faucet_balances(deployer, genesis))
    except Refused:
        return False
    return True


def starting_balances(genesis: Genesis) -> list[tuple[bytes, int]]:
    """Return the accounts that pay gas, with their starting balances: the deployer and the validators."""
    return [(genesis.deployer, _DEPLOYER_BALANCE), *((v.address, _VALIDATOR_BALANCE) for v in genesis.validators)]


async def server_id_of(chain: RpcChain, genesis: Genesis, signer: bytes) -> int:
    """Return the server id that the contract has assigned to `signer`, or will assign when it registers.

    Raises Unavailable if the contract is not deployed yet, or if the signer cannot pay for its stake and gas.
    """
    await check_chain(chain, genesis)
    if await chain.code_hash(genesis.market_address) is None:
        raise Unavailable(
            f"there is no contract yet at 0x{genesis.market_address.hex()}; `edgora deploy` puts it there"
        )
    server_id = await chain.server_of(signer)
    if server_id is not None:
        return server_id
    stake = Wei(genesis.min_stake_gwei * 10**9)
    if genesis.is_development:
        await fund(chain, [(signer, _VALIDATOR_BALANCE)])
    if await chain.balance(signer) <= stake:
        raise Unavailable(
            f"0x{signer.hex()} needs ether for gas and its stake: send it more than {format_ether(stake)}"
        )
    return await chain.offered_id(signer, stake)


async def deploy(chain: Chain, deployer: SigningKey, genesis: Genesis) -> Deployment:
    """Deploy the contract at the address in the genesis document. Does nothing if it exists.

    A consortium that shares a contract with others creates its region instead, which is its own part of that contract.
    """
    if isinstance(genesis, RegionGenesis):
        return await ensure_region(chain, deployer, genesis.regions, genesis.contract_parameters)
    return await deploy_settlement(chain, deployer, *genesis.contract_parameters)


async def deploy_once(chain: Chain, deployer: SigningKey, genesis: Genesis, folder: Path) -> Deployment:
    """Deploy the contract and write deployment.json. If both exist already, only check that they match.

    A contract from an earlier release is kept: it is checked against the code hash in deployment.json. Raises
    Refused if a region's shared contract, which a stranger may have deployed, has an unknown constructor.
    """
    path = folder / "deployment.json"
    if path.exists() and await chain.code_hash(genesis.market_address) is not None:
        recorded = read_deployment(path)
        await check_deployment(chain, recorded)
        return recorded
    deployment = await deploy(chain, deployer, genesis)
    if isinstance(genesis, RegionGenesis):
        hint = os.environ.get("EDGORA_CONTRACT_BLOCK", "")  # a wrong one only makes the search longer
        await check_contract(genesis, chain, os.environ.get("EDGORA_ACCEPT_CODE"), int(hint) if hint.isdecimal() else 0)
    write_deployment(path, deployment)
    return deployment


async def open_chain(kind: str, setup: Setup, port: int = 0) -> RunningChain:
    """Start a chain ("anvil", "ganache", "evm") or connect to the scenario's ("rpc"). Then fund the accounts and deploy.

    `port` is the port for a chain that is started; 0 picks a free one.
    """
    market = setup.genesis.market_address
    if kind == "evm":
        from edgora.adapters.chain.evm_chain import EvmChain  # py-evm is not installed in a node's image

        chain: Chain = EvmChain(
            market, dict(starting_balances(setup.genesis)), has_free_gas=has_free_gas(setup.genesis)
        )
        gas = GasMeter(chain)
        deployment = await deploy(chain, setup.deployer, setup.genesis)
        return RunningChain(cast("Chain", gas), gas, kind, url=None, deployment=deployment, stop=lambda: None)
    url = setup.scenario.chain.rpc_url if kind == "rpc" else ""
    with ExitStack() as cleanup:
        if kind == "ganache":
            ganache = await asyncio.to_thread(
                start_ganache,
                chain_id=setup.genesis.chain_id,
                port=port or None,
                block_time_s=block_time_s(setup.genesis),
                has_door=True,
            )
            url = cleanup.enter_context(ganache).url
        elif not url:
            arguments = anvil_arguments(setup.genesis)
            anvil = await asyncio.to_thread(
                start_anvil,
                port=port or None,
                arguments=arguments,
                block_time_s=block_time_s(setup.genesis),
                has_door=True,
            )
            cleanup.callback(anvil.stop)
            url = anvil.url
        remote = RpcChain(url, market)
        try:
            await fund(remote, starting_balances(setup.genesis))
            deployment = await deploy(remote, setup.deployer, setup.genesis)
        except BaseException:
            await remote.close()
            raise
        gas = GasMeter(remote)
        stop = cleanup.pop_all().close  # from here on the caller stops the chain
        return RunningChain(cast("Chain", gas), gas, kind, url, deployment, stop)
