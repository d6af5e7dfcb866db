"""Where gas has a price, a batch shares it among thousands of tasks (market.md 6)."""

import pytest
from msgspec.structs import replace

from edgora.wire.chain.settlement import payload_gas
from edgora.wire.encoding.codec import from_u96
from edgora.wire.market.events import BatchFrozen, TaskSettled
from unit.market.payments.test_measured_gas import GWEI, PRICED, assert_books_agree, content, report
from unit.market.world import World

PAY = 5_000_000 * 3_000 * 1_000
"""What each task pays its servers: too little for a small batch to be worth its gas."""
PATIENT = replace(PRICED, batch_ms=1_200_000, margin_ms=2_400_000)


def patient_world(version: int = 10) -> World:
    world = World(params=PATIENT, version=version, watched=False)
    world.advertise(capacity=10**12)
    return world


def end_tasks(world: World, users: list, count: int, fuel: int = 5_000_000) -> None:
    for number in range(count):
        if number % 20 == 0:
            world.advertise(capacity=10**12)
        task = world.assigned(users[number % len(users)], price=3_000, fuel_limit=5_000_000, flags=0)
        assert world.file(task, fuel_used=fuel).code == 0


def frozen(world: World):
    world.run_until(lambda: world.market.batch() is not None, PATIENT.batch_ms)
    return world.market.batch().record


def batches(world: World) -> list[tuple[str, int]]:
    return [(event.reason.code, event.lines) for event in world.events if isinstance(event, BatchFrozen)]


@pytest.mark.slow
def test_each_of_2000_tasks_of_100_users_pays_at_most_1200_gas() -> None:
    world = patient_world()
    end_tasks(world, [world.funded_ue() for _ in range(100)], 2_000)
    assert batches(world) == [("FULL", 2_000)]
    world.settle()
    fees = [(from_u96(event.paid) - PAY) // GWEI for event in world.events if isinstance(event, TaskSettled)]
    assert len(fees) == 2_000
    assert 456 < min(fees) <= max(fees) <= 1_200
    assert_books_agree(world)


@pytest.mark.parametrize(("version", "expected"), [(9, ("FULL", 100)), (10, ("AGE", 130))])
def test_a_batch_that_does_not_fill_waits_for_batch_ms_and_no_longer(version: int, expected: tuple[str, int]) -> None:
    world = patient_world(version)
    end_tasks(world, [world.funded_ue() for _ in range(10)], 130)
    first_ms = min((entry.queued_ms for entry in world.market.queue()), default=0)
    batch = frozen(world)
    assert batches(world) == [expected]
    assert version == 9 or batch.frozen_ms == first_ms + PATIENT.batch_ms


def test_the_voucher_of_a_task_far_back_in_the_queue_is_watched() -> None:
    world = patient_world()
    end_tasks(world, [world.funded_ue() for _ in range(10)], 120)
    late = world.funded_ue()
    end_tasks(world, [late], 1)
    accounts = world.market.execution.state.accounts  # only a task that became payable late has so little time left
    account, expiry_s = accounts[late.address], world.now_s() + PATIENT.margin_ms // 2_000 + 60
    voucher = replace(account.voucher, valid_until_s=expiry_s)
    accounts.put(late.address, account._replace(voucher=voucher))
    world.block()
    assert frozen(world).frozen_ms == expiry_s * 1_000 - PATIENT.margin_ms // 2
    assert batches(world) == [("EXPIRY", 121)]


@pytest.mark.slow
def test_a_batch_is_full_when_no_more_fit_a_block_and_the_rest_follows() -> None:
    world = patient_world()
    report(world, ceiling=300_000)
    end_tasks(world, [world.funded_ue() for _ in range(10)], 320)
    paid = 0
    while paid < 320:
        batch = frozen(world)
        assert payload_gas(content(batch)) <= 300_000
        paid += len(batch.lines)
        world.settle()
    assert batches(world)[0][0] == "FULL"
    assert batches(world)[0][1] > 100
    assert_books_agree(world)


def test_one_users_tasks_fill_a_batch_with_all_the_lines_that_a_section_holds() -> None:
    world = patient_world()
    end_tasks(world, [world.funded_ue()], 300, fuel=1_000)
    assert batches(world) == [("FULL", 254)], "the last of 255 lines pays the gas"
