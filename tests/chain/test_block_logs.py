"""One block's logs are checked against its header, and equal storage roots excuse only blocks between them."""

from typing import Any
from unittest.mock import AsyncMock

import pytest

from chain.provider import Reply, provider, result
from chain.slow_chain import PAYER
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.node.chain.reader import FactReader
from edgora.ports.chain import FoundFact, LogsMissing
from edgora.wire.chain.facts import Deposited, OfferOpened, OfferRefunded

MARKET, OTHER = b"\1" * 20, b"\2" * 20


@pytest.mark.parametrize("sources", [[OTHER], [], [OTHER, MARKET]])
async def test_an_empty_answer_counts_only_if_other_logs_explain_the_filter(sources: list[bytes]) -> None:
    def answer(method: str, params: list[Any]) -> Reply:
        if method == "eth_getLogs":
            return result([] if "address" in params[0] else [{"address": f"0x{one.hex()}"} for one in sources])
        return result({"hash": "0x" + "11" * 32, "logsBloom": "0x" + "ff" * 256, "transactions": ["0x22"]})

    async with provider(answer) as url:
        chain = RpcChain(url, MARKET)
        if sources == [OTHER]:
            assert await chain.block_events(5) == []
        else:
            with pytest.raises(LogsMissing, match="block 5"):
                await chain.block_events(5)
        await chain.close()


async def no_events(*_: int) -> list[FoundFact]:
    return []


async def test_a_fact_that_undoes_one_that_was_read_is_not_hidden_by_equal_roots(anvil: RpcChain) -> None:
    reader, start = FactReader(anvil, forgets_blocks=False), await anvil.latest()
    anvil.storage_root = AsyncMock(return_value=b"root")  # anvil's own root counts slots that are zero again
    await reader.watch(start, start.number)
    opened = (await anvil.open(PAYER, bytes(32), await anvil.time_s() + 100, 5)).block_number
    await anvil.rpc("anvil_mine", 4, 100)
    await anvil.refund(PAYER, PAYER.address, bytes(32))
    end = await anvil.latest()
    await reader.watch(end, start.number)
    assert reader.is_unchanged(start.number, end)
    found = [*(await reader.read(opened, opened, opened)).facts]
    anvil.events = no_events
    found += (await reader.read(opened + 1, end.number, end.number)).facts
    assert [type(item.fact.fact) for item in found] == [OfferOpened, OfferRefunded]


async def test_the_root_of_a_replaced_block_proves_nothing(anvil: RpcChain) -> None:
    reader, start = FactReader(anvil, forgets_blocks=False), (await anvil.latest()).number
    snapshot, anvil.events = await anvil.rpc("evm_snapshot"), no_events
    await anvil.rpc("anvil_mine", 4)
    await reader.watch(await anvil.latest(), start)
    await anvil.rpc("evm_revert", snapshot)
    await anvil.deposit_for(PAYER, OTHER, 5)
    await anvil.rpc("anvil_mine", 4)
    await reader.watch(await anvil.latest(), start)
    (found,) = (await reader.read(start + 1, start + 4, start + 4)).facts
    assert isinstance(found.fact.fact, Deposited)
