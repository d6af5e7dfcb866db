"""A chain that loses facts which the ledger counts: only who is concerned stands still."""

from types import SimpleNamespace
from typing import Any

import pytest

from chain.slow_chain import PAYER
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.adapters.disk.journal_db import JournalDb
from edgora.node.chain.facts import ChainFacts
from edgora.node.chain.rollback import FactLog
from edgora.ports.chain import ChainBlock, FoundFact
from edgora.wire.encoding.codec import to_u96
from edgora.wire.market.transactions import BatchSettled, ChainFact, Deposited, Exited

FIRST, SECOND = b"\1" * 20, b"\2" * 20
DEEP = 2


class Told:
    """A member whose ledger takes every fact."""

    def __init__(self) -> None:
        self.facts: list[ChainFact] = []
        self.index = 0
        self.genesis = SimpleNamespace(chain_id=1, is_development=False)
        self.clock = SimpleNamespace(now_ms=lambda: 0)
        execution = SimpleNamespace(validator_index=lambda server: server)
        self.market = SimpleNamespace(has_fact=lambda fact, _: fact in self.facts, execution=execution)

    async def submit_tx(self, _: object, fact: ChainFact) -> Any:
        assert fact not in self.facts
        self.facts.append(fact)
        return SimpleNamespace(code=0)


class Duty(ChainFacts):
    async def _file_head_if_due(self, latest: ChainBlock) -> None:
        """Nobody waits for them here."""


@pytest.fixture
def told() -> Told:
    return Told()


@pytest.fixture
def duty(anvil: RpcChain, told: Told) -> ChainFacts:
    member: Any = told
    return Duty(member, anvil, JournalDb(None), DEEP)


async def deposit(chain: RpcChain, ue: bytes, wei: int) -> None:
    await chain.deposit_for(PAYER, ue, wei)
    await chain.rpc("anvil_mine", hex(DEEP))


async def lose(chain: RpcChain, snapshot: str, blocks: int) -> None:
    """Go back, and on in another way."""
    await chain.rpc("evm_revert", snapshot)
    await chain.rpc("evm_increaseTime", 77)
    await chain.rpc("anvil_mine", hex(blocks))


async def test_the_ledger_is_told_what_a_rollback_lost(anvil: RpcChain, told: Told, duty: ChainFacts) -> None:
    await deposit(anvil, FIRST, 5)
    snapshot = await anvil.rpc("evm_snapshot")
    await deposit(anvil, SECOND, 7)
    await duty.poll_once()
    assert [fact.fact for fact in told.facts] == [Deposited(FIRST, to_u96(5)), Deposited(SECOND, to_u96(7))]

    await lose(anvil, snapshot, DEEP)
    await duty.poll_once()
    assert "another one now" in duty.says
    assert len(told.facts) == 2, "the new blocks may go as well"
    await anvil.rpc("anvil_mine", hex(1))
    await duty.poll_once()
    assert told.facts[2].fact == Exited(SECOND, to_u96(7))
    assert f"0.000000000000000007 ether of 0x{SECOND.hex()}" in duty.says
    assert not duty.memory.trouble

    await deposit(anvil, SECOND, 7)
    await duty.poll_once()
    assert told.facts[3].fact == Deposited(SECOND, to_u96(7))
    assert len(told.facts) == 4
    assert not duty.memory.fact_log.lost_deposits_message


async def test_nothing_is_paid_while_the_chain_lacks_a_payment(anvil: RpcChain, told: Told, duty: ChainFacts) -> None:
    await deposit(anvil, FIRST, 5)
    snapshot = await anvil.rpc("evm_snapshot")
    await deposit(anvil, SECOND, 7)
    await duty.poll_once()
    place = told.facts[1].block_hash
    paid = ChainFact(place, 0, 9, BatchSettled(1, bytes(32), to_u96(0), (), ()))
    duty.memory.fact_log.add([FoundFact(duty.memory.last_read_block, paid)])
    await lose(anvil, snapshot, 2 * DEEP)
    await duty.poll_once()
    assert "lost the payment of batch 1" in duty.memory.trouble
    assert len(told.facts) == 2


def test_of_two_equal_deposits_that_were_lost_one_is_still_missing_after_the_other() -> None:
    log = FactLog(JournalDb(None), 0, (0, b""))
    both = [ChainFact(bytes([place]) * 32, 0, 0, Deposited(FIRST, to_u96(5))) for place in (1, 2)]
    log.add([FoundFact(place, fact) for place, fact in enumerate(both, 1)])
    log.remove_lost(both)
    assert log.lost_deposits_message.count(FIRST.hex()) == 2
    for left in (1, 0):
        log.add([FoundFact(3, ChainFact(bytes([3 + left]) * 32, 0, 0, both[0].fact))])
        assert log.lost_deposits_message.count(FIRST.hex()) == left


def test_a_journal_of_a_release_without_the_log_opens() -> None:
    journal = JournalDb(None)
    for _start in range(2):
        assert FactLog(journal, 0, (7, bytes([7]) * 32)).lost_deposits_message == ""
