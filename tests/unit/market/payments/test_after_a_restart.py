"""After a restart of the ledger, the market takes no task that the contract might never pay (ledger.md 12)."""

import pytest

from edgora.wire.encoding.codec import to_u96
from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.transactions import BatchSettled, ChainFact, Code, EpochAdvanced, TaskState
from unit.market.world import World

EPOCH, FIRST_HEIGHT = 2, 77


def fact(event) -> ChainFact:
    return ChainFact(keccak(repr(event).encode()), 0, 0, event)


HANDOVER = fact(EpochAdvanced(EPOCH, FIRST_HEIGHT))
DROPPED_BATCH = fact(BatchSettled(1, keccak(b"dropped"), to_u96(5), (), ()))


@pytest.fixture
def world() -> World:
    world = World()
    world.advertise()
    return world


def answer_to_a_task(world: World) -> int:
    ue = world.funded_ue()
    world.see_chain()
    offer = world.offer(ue)
    return world.send(ue.key, Kind.TASK, ue.task(offer, ue.voucher_for(world.market, offer))).code


def freeze_a_batch(world: World) -> None:
    world.finish(world.assigned(world.funded_ue()))
    world.run_until(world.market.batch)


def test_only_the_restarts_own_second_handover_opens_the_market(world: World) -> None:
    world.block(restart=(EPOCH, FIRST_HEIGHT))
    for other in (EpochAdvanced(EPOCH - 1, FIRST_HEIGHT), EpochAdvanced(EPOCH, 128)):
        world.attest(fact(other))
        assert answer_to_a_task(world) == Code.SETTLEMENT_BEHIND
    world.attest(HANDOVER)
    assert answer_to_a_task(world) == 0


@pytest.mark.parametrize("has_own_batch", [False, True])
@pytest.mark.parametrize(
    ("witnesses", "code"), [([3], 0), ([0, 1], Code.SETTLEMENT_BEHIND), ([0, 1, 2], Code.SETTLEMENT_BEHIND)]
)
def test_a_dropped_batch_keeps_it_closed_but_one_liar_does_not(world: World, has_own_batch, witnesses, code) -> None:
    if has_own_batch:
        freeze_a_batch(world)
    world.block(restart=(EPOCH, FIRST_HEIGHT))
    world.attest(DROPPED_BATCH, by=witnesses)
    world.attest(HANDOVER, by=[0, 1, 3])
    assert answer_to_a_task(world) == code


def test_it_opens_once_the_ledger_has_closed_the_contracts_last_batch(world: World) -> None:
    freeze_a_batch(world)
    batch = world.market.batch().record
    assert world.certify().code == 0
    payment = world.chain.settle(batch.id, batch.task_root, batch.payload, world.now_s())
    world.block(restart=(EPOCH, FIRST_HEIGHT))
    world.attest(payment, by=[0, 1])
    world.attest(HANDOVER, by=[0, 1, 3])
    assert answer_to_a_task(world) == Code.SETTLEMENT_BEHIND
    world.attest(payment, by=[2])
    assert answer_to_a_task(world) == 0


def test_a_result_that_could_still_be_audited_costs_neither_its_user_nor_its_executor(world: World) -> None:
    ue = world.funded_ue()
    task = world.assigned(ue)
    assert world.file(task).code == 0
    before = world.server(world.task(task).executor)
    world.block(restart=(EPOCH, FIRST_HEIGHT))
    world.run(3_600_000)
    account = world.market.account(ue.address)
    assert (account.spent, account.reserved, world.market.batch()) == (0, 0, None)
    assert (world.server(before.id).credit, list(world.market.tasks(TaskState.DONE))) == (before.credit, [])
