"""Deploying, depositing and paying on a stand-in for Besu."""

import asyncio
from contextlib import asynccontextmanager, closing

import pytest

from chain.besu import KEPT_STATES, Besu
from chain.certify import certify
from chain.provider import provider
from chain.test_chain_port import DEPLOYER, FUNDED, GENESIS, MONEY, QUORUM, RELAYER, SETTINGS, UE
from chain.unreliable import Direct
from edgora.adapters.chain.anvil_chain import find_anvil, start_anvil
from edgora.adapters.chain.chain_deploy import deploy_settlement
from edgora.adapters.chain.payments import Payer
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.wire.chain.settlement import Line, Payload, Section, ServerRow, Voucher, line_amount, market_address
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.errors import Refused

pytestmark = pytest.mark.skipif(find_anvil() is None, reason="needs anvil")
FLOOR = 5 * 10**9


@pytest.fixture
def anvil():
    with start_anvil(arguments=["--chain-id=2023"]) as running, closing(Direct(running.url)) as direct:
        for key in FUNDED:
            direct("anvil_setBalance", f"0x{key.address.hex()}", hex(MONEY))
        yield direct


@asynccontextmanager
async def connected(besu):
    async def next_block(_seconds):
        besu.anvil("evm_mine")
        await asyncio.sleep(0)

    async with provider(besu) as url:
        chain = RpcChain(url, market_address(DEPLOYER.address), sleep=next_block)
        try:
            yield chain
        finally:
            await chain.close()


async def test_a_deposit_pays_servers_at_the_minimum_gas_price_of_a_quiet_chain(anvil):
    besu = Besu(anvil, FLOOR, refuses=False)
    async with connected(besu) as chain:
        await deploy_settlement(chain, DEPLOYER, *SETTINGS)
        for key in QUORUM.keys:
            await chain.register(key, key.address, bytes(32), 10**18)
        await chain.deposit_for(UE, UE.address, 10**18)
        chain_id, line = await chain.chain_id(), Line(0, 1, 10**6, 50)
        voucher = Voucher(10**17, (await chain.latest()).time_s + 1_000)
        signature = UE.sign(voucher.digest(Domain.market(chain_id, chain.market, GENESIS)))
        section = Section(signature, voucher.cap, voucher.valid_until, (line,))
        payload = Payload((ServerRow(0, 5, 6), ServerRow(1, 7, 8)), (section,), ())
        await chain.settle(RELAYER, *certify(QUORUM, chain_id, chain.market, 1, payload))
        assert (await chain.earned(0)).balance + (await chain.earned(1)).balance == line_amount(line)
    assert FLOOR <= min(besu.offers) <= max(besu.offers) < 1.1 * FLOOR


@pytest.mark.parametrize("refuses", [False, True])
async def test_a_minimum_above_the_tips_of_recent_blocks_is_offered_next(anvil, tmp_path, refuses):
    besu = Besu(anvil, FLOOR, refuses=refuses, old_tip=10**7)
    async with connected(besu) as chain:
        await deploy_settlement(chain, DEPLOYER, *SETTINGS)
        person = Payer(chain, UE, tmp_path)
        bill = await person.prepare_bill("depositFor", UE.address, wei=7)
        assert (await person.pay(bill)).fee <= bill.max_fee
        assert (await chain.account(UE.address))[0] == 7
    assert besu.offers[0] < FLOOR <= besu.offers[-1]


async def test_a_deployment_is_found_by_its_first_log_when_its_state_is_pruned(anvil):
    async with connected(Besu(anvil, FLOOR, refuses=True)) as chain:
        await deploy_settlement(chain, DEPLOYER, *SETTINGS)
        first = await chain.deposit_for(UE, UE.address, 10**18)
        anvil("anvil_mine", hex(KEPT_STATES))
        assert (await deploy_settlement(chain, DEPLOYER, *SETTINGS)).block == first.block_number


@pytest.mark.parametrize("limit", ["max_fee", "max_gas"])
async def test_what_exceeds_a_cap_is_not_sent_again(anvil, limit):
    besu = Besu(anvil, FLOOR, refuses=True)
    setattr(besu, limit, 1)
    async with connected(besu) as chain:
        with pytest.raises(Refused, match="cap exceeded"):
            await chain.transfer(RELAYER, UE.address, 7)
    assert len(besu.offers) == 1
