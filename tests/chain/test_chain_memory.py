"""A chain that was paused, rolled back, reset or swapped under a living ledger, on real anvils."""

from collections.abc import AsyncIterator, Iterator

import pytest

from edgora.adapters.chain.anvil_chain import find_anvil, start_anvil
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.adapters.disk.journal_db import JournalDb
from edgora.node.chain.memory import ChainMemory
from edgora.ports.chain import ChainBlock, FoundFact
from edgora.wire.encoding.codec import to_u96
from edgora.wire.market.transactions import ChainFact, Deposited

pytestmark = pytest.mark.skipif(find_anvil() is None, reason="no anvil")


@pytest.fixture(scope="module")
def urls() -> Iterator[list[str]]:
    with start_anvil(timestamp_s=1_900_000_000) as one, start_anvil(timestamp_s=1_900_000_007) as other:
        yield [one.url, other.url]


@pytest.fixture
async def chains(urls: list[str]) -> AsyncIterator[list[RpcChain]]:
    both = [RpcChain(url, bytes(20)) for url in urls]
    before = await both[0].rpc("evm_snapshot")
    await both[0].rpc("anvil_mine", hex(10))
    yield both
    await both[0].rpc("evm_revert", before)
    for chain in both:
        await chain.close()


async def fact_in(chain: RpcChain, number: int) -> FoundFact:
    block = await chain.block(number)
    assert block is not None
    return FoundFact(number, ChainFact(block.hash, 0, 0, Deposited(bytes(20), to_u96(5))))


async def test_a_chain_is_known_again_by_the_facts_that_were_read_from_it(chains: list[RpcChain]) -> None:
    chain, other = chains
    journal = JournalDb(None)
    memory = ChainMemory(journal)

    async def trouble(seen: RpcChain = chain) -> str:
        await memory.check_chain(seen, await seen.latest())
        return memory.trouble

    assert not await trouble()
    at = (await chain.latest()).number
    await memory.mark_read(chain, at, [await fact_in(chain, at - 2)])  # the newest fact is two blocks below
    below_fact, above_fact = at - 3, at - 1

    await chain.rpc("evm_increaseTime", 3_600)
    await chain.rpc("evm_mine")
    assert not await trouble(), "an hour's pause changes nothing"

    assert "reset or swapped" in await trouble(other)
    assert not await trouble(), "the right chain is back"

    memory = ChainMemory(journal)
    assert memory.last_read_block == at, "it is remembered over a restart"
    await chain.rpc("anvil_rollback", (await chain.latest()).number - above_fact)
    await chain.rpc("anvil_mine", hex(5), hex(9))
    assert not await trouble(), "no fact is lost"
    assert memory.last_read_block == at - 2, "what came instead of the lost blocks is read again"

    await chain.rpc("anvil_rollback", (await chain.latest()).number - below_fact)
    assert f"ends at block {below_fact}" in await trouble()
    await chain.rpc("anvil_mine", hex(5), hex(11))
    assert "went on differently" in await trouble()


async def test_a_chain_whose_first_block_was_made_anew_is_the_same(
    chains: list[RpcChain], monkeypatch: pytest.MonkeyPatch
) -> None:
    """anvil does so when it starts from a stored state."""
    chain, memory = chains[0], ChainMemory(JournalDb(None))
    await memory.check_chain(chain, await chain.latest())
    block = chain.block

    async def restarted(number: int) -> ChainBlock | None:
        return ChainBlock(0, bytes(32), 0) if number == 0 else await block(number)

    monkeypatch.setattr(chain, "block", restarted)
    await chain.rpc("anvil_mine", hex(3))
    await memory.check_chain(chain, await chain.latest())
    assert not memory.trouble


async def test_a_development_chain_may_lose_its_last_seconds(chains: list[RpcChain]) -> None:
    chain, other = chains
    memory = ChainMemory(JournalDb(None), 3, tolerates_rollback=True)
    at = (await chain.latest()).number
    await memory.check_chain(chain, await chain.latest())
    await memory.mark_read(chain, at, [await fact_in(chain, number) for number in (at - 3, at)])
    await chain.rpc("anvil_rollback", 2)
    await chain.rpc("anvil_mine", hex(5), hex(9))
    await memory.check_chain(chain, await chain.latest())
    assert not memory.trouble
    rollback = await memory.fact_log.find_rollback(chain)
    assert rollback is not None
    assert (len(rollback.lost), rollback.block_number) == (1, at - 3)
    await memory.check_chain(other, await other.latest())
    assert "reset or swapped" in memory.trouble


async def test_a_deployment_is_read_from_its_block_on(chains: list[RpcChain]) -> None:
    assert ChainMemory(JournalDb(None), 1_000).last_read_block == 999


async def test_a_reorganisation_before_the_first_fact_rewinds_to_the_deployment(chains: list[RpcChain]) -> None:
    chain, memory = chains[0], ChainMemory(JournalDb(None), 5)
    await memory.mark_read(chain, (await chain.latest()).number, [])
    await chain.rpc("anvil_rollback", 2)
    await chain.rpc("anvil_mine", hex(5), hex(9))
    await memory.check_chain(chain, await chain.latest())
    assert memory.last_read_block == 4


async def test_a_full_log_reports_no_lost_fact_twice(chains: list[RpcChain], monkeypatch) -> None:
    monkeypatch.setattr("edgora.node.chain.rollback.MAX_FACTS", 3)
    chain, memory = chains[0], ChainMemory(JournalDb(None))
    at = (await chain.latest()).number
    await memory.mark_read(chain, at, [await fact_in(chain, number) for number in range(at - 3, at + 1)])
    await chain.rpc("anvil_rollback", 1)
    first = await memory.fact_log.find_rollback(chain)
    assert len(first.lost) == 1
    memory.rewind(first)
    await chain.rpc("anvil_rollback", 4)
    assert await memory.fact_log.find_rollback(chain) is None, "the oldest fact was overwritten, so it is unknown"
