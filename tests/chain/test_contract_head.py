"""What a starting consensus process learns of the contract (ledger.md 12)."""

from types import SimpleNamespace

import pytest

from chain.conftest import GENESIS
from edgora.adapters.chain.contract_head import report_contract
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.adapters.net.loopback import free_port
from edgora.ledger.effects import ContractSeen


async def reports(urls: str, address: bytes, genesis_id: bytes) -> list[ContractSeen]:
    seen: list[ContractSeen] = []
    await report_contract(urls, SimpleNamespace(market_address=address, id=genesis_id, chain_id=31337), seen.append)
    return seen


async def test_only_this_consortiums_contract_counts_at_any_provider_that_answers(
    anvil: RpcChain, anvil_url: str
) -> None:
    address, head = f"0x{anvil.market.hex()}", await anvil.head()
    for slot in map(hex, range(32)):  # the head is the word that ends with the validators' page
        word = await anvil.rpc("eth_getStorageAt", address, slot, "latest")
        if word.endswith(head.page.hex()):
            await anvil.rpc("anvil_setStorageAt", address, slot, f"0x{int(word, 16) | 3 << 160 | 5 << 184:064x}")
    assert (await anvil.head())[1:] == (3, 5)
    urls = f"http://127.0.0.1:{free_port()},{anvil_url}"
    assert await reports(urls, anvil.market, GENESIS) == [ContractSeen(3, 5)]
    assert await reports(urls, anvil.market, bytes(32)) == [ContractSeen(0, 0)]
    assert await reports(urls, bytes(20), GENESIS) == [ContractSeen(0, 0)]


@pytest.mark.parametrize("url", ["http://127.0.0.1:{port}", "no URL", "http://[:1", "{other_chain}"])
async def test_a_chain_out_of_reach_is_reported_at_once_and_so_is_another_chain(url: str, anvil_url: str) -> None:
    class Enough(BaseException):
        pass

    def report(seen: ContractSeen) -> None:
        raise Enough(seen)

    with pytest.raises(Enough) as reported:
        await report_contract(
            url.format(port=free_port(), other_chain=anvil_url),
            SimpleNamespace(market_address=bytes(20), id=GENESIS, chain_id=1),
            report,
        )
    assert reported.value.args == (ContractSeen(is_known=False),)
