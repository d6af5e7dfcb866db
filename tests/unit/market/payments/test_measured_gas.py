"""Fees and batches follow what validators measure on the chain, and no batch blocks later ones (market.md 6)."""

import random
from collections import Counter

import pytest
from msgspec.structs import asdict, replace

from edgora.market.model.records import BatchRecord
from edgora.wire.chain.settlement import BURN, Payload, decode_payload, payload_gas
from edgora.wire.encoding.codec import from_u96
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.events import BatchFrozen, SettlerPaid, TaskSettled
from edgora.wire.market.gas import GasReport, PricedParams
from edgora.wire.market.transactions import OfferFlag, code_name
from unit.market.audited import ALWAYS, audited
from unit.market.world import TEST_PARAMS, World

GWEI = 10**9
PRICED = PricedParams(
    **{**asdict(TEST_PARAMS), "batch_ms": 60_000, "margin_ms": 600_000, "credit0": 10**12}, gas_price=10**6
)
"""A unit of gas costs 1 gwei."""
PAY = 5_000_000 * 10_000 * 1_000
"""What each task here pays its servers: too little to be settled before `batch_ms` has passed."""


def priced_world(version: int = 3) -> World:
    world = World(params=PRICED, version=version)
    world.advertise(capacity=10**12)
    world.advertise(3, ask=10**6)
    return world


def report(world: World, by: tuple[int, ...] = (0, 1, 2), **figures: int) -> None:
    keys = world.consortium.keys
    outcomes = world.block(*(world.tx(keys[server], Kind.GAS, GasReport(**figures)) for server in by))
    assert {code_name(outcome.code) for outcome in outcomes} == {"OK"}


def ended(world: World, flags: int = 0, ue=None) -> bytes:
    offer_id = world.assigned(ue or world.funded_ue(), price=10_000, flags=flags, source=3)
    assert world.file(offer_id, fuel_used=5_000_000).code == 0
    return offer_id


def frozen(world: World) -> BatchRecord:
    world.run_until(lambda: world.market.batch() is not None)
    return world.market.batch().record


def content(batch: BatchRecord) -> Payload:
    return decode_payload(batch.payload, 4)


def gas_paid(world: World) -> dict[bytes, int]:
    """By task. Fails if one was paid twice."""
    paid = [(e.offer_id, (from_u96(e.paid) - PAY) // GWEI) for e in world.events if isinstance(e, TaskSettled)]
    assert len(paid) == len(dict(paid))
    return dict(paid)


def assert_books_agree(world: World) -> None:
    for account in world.market.accounts():
        on_chain = world.chain.accounts[account.ue]
        assert (account.balance, account.spent, account.reserved) == (on_chain.balance, on_chain.spent, 0)


# A task alone: 64,000 + 4,200 for a header + 3 servers of 5,500 + a section of 10,600 + 2 lines of 456 = 96,212 gas.
@pytest.mark.parametrize(
    ("cost", "flags", "gas"),
    [
        (1_000, 0, 96_212),
        (500, 0, 48_106),
        (1_250, OfferFlag.DEAR_GAS, 120_265),
        (1_250, 0, 103_924),
        (2**32 - 1, OfferFlag.DEAR_GAS, 207_848),
    ],
)
def test_a_task_repays_what_settling_costs_up_to_what_it_signed(cost: int, flags: int, gas: int) -> None:
    world = priced_world()
    report(world, cost=cost)
    task = ended(world, flags)
    assert len(content(frozen(world)).servers) == 3
    world.settle()
    assert gas_paid(world) == {task: gas}
    assert_books_agree(world)


def test_tasks_of_one_user_and_one_batch_keep_each_their_own_limit() -> None:
    world = priced_world()
    ue = world.funded_ue()
    report(world, cost=3_000)
    plain, dear = ended(world, ue=ue), ended(world, OfferFlag.DEAR_GAS, ue)
    frozen(world)
    report(world, cost=100)  # too late for this batch
    world.settle()
    paid = gas_paid(world)
    assert paid[plain] == 103_924 < paid[dear] < 207_848
    assert [from_u96(e.wei) for e in world.events if isinstance(e, SettlerPaid)] == [sum(paid.values()) * GWEI]
    assert_books_agree(world)


@pytest.mark.parametrize("lie", [0, 2**32 - 1])
def test_one_liar_moves_neither_fees_nor_batches(lie: int) -> None:
    world = priced_world()
    report(world, by=(3,), cost=lie, ceiling=lie)
    assert world.market.agreed_gas() == GasReport(1_000, 2**24)
    report(world, cost=1_300, ceiling=9_000_000)
    assert world.market.agreed_gas() == GasReport(1_300, 9_000_000)


def test_only_validators_report_and_only_under_version_3() -> None:
    world = priced_world()
    assert code_name(world.send(world.funded_ue().key, Kind.GAS, GasReport()).code) == "NOT_A_VALIDATOR"
    world = priced_world(version=2)
    assert code_name(world.send(world.consortium.keys[0], Kind.GAS, GasReport()).code) == "KIND_UNSUPPORTED"
    with pytest.raises(AssertionError, match="unknown bits"):
        ended(world, OfferFlag.DEAR_GAS)


@pytest.mark.parametrize("certified_under", [2, 3])
def test_a_certified_batch_that_no_longer_fits_is_cut_anew_with_all_that_it_held(certified_under: int) -> None:
    world = priced_world(certified_under)
    tasks = [ended(world) for _ in range(6)]
    large = content(frozen(world))
    assert world.certify().code == 0
    world.version = 3
    report(world, ceiling=payload_gas(large) - 1)
    assert [e.reason.code for e in world.events if isinstance(e, BatchFrozen)] == ["AGE", "TOO_LARGE"]
    assert content(frozen(world)) == Payload()
    world.market.restore(world.market.snapshot())
    world.settle()
    assert gas_paid(world) == {}
    tasks.append(ended(world))  # a later one
    reputations = Counter[int]()
    while len(gas_paid(world)) < len(tasks):
        small = content(frozen(world))
        assert payload_gas(small) < payload_gas(large)
        reputations.update({row.id: row.desired_ms for row in small.servers})
        world.settle()
    assert sum(reputations.values()) == 1_000 * len(tasks), "each task's desired time counts once"
    assert_books_agree(world)


@pytest.mark.parametrize("replacement_is_certified", [False, True])
def test_a_withdrawn_batch_that_the_chain_pays_after_all_is_booked_once(replacement_is_certified: bool) -> None:
    world = priced_world()
    tasks = {ended(world) for _ in range(3)}
    large = frozen(world)
    assert world.certify().code == 0
    fact = world.chain.settle(large.id, large.task_root, large.payload, world.now_s())
    report(world, ceiling=1)
    assert frozen(world).lines == ()
    if replacement_is_certified:
        assert world.certify().code == 0
    assert all(outcome.code == 0 for outcome in world.attest(fact))
    assert set(gas_paid(world)) == tasks
    world.run(120_000)
    assert world.market.batch() is None
    assert_books_agree(world)


def test_fines_of_a_withdrawn_batch_are_taken_once() -> None:
    def fines(payload: Payload) -> list[tuple[int, int | None, int]]:
        payees = {index: row.id for index, row in enumerate(payload.servers)} | {BURN: None}
        return [(fine.server, payees[fine.beneficiary], fine.wei) for fine in payload.penalties]

    world = audited(replace(ALWAYS, audit_pay=1_001), output=b"a lie")  # two auditors, and a rest that is burnt
    for auditor in world.auditors(world.id):
        world.file_audit(world.id, auditor)
    owed = fines(content(frozen(world)))
    assert world.certify().code == 0
    report(world, ceiling=1)
    taken = []
    while world.market.batch() is not None:
        taken.append(fines(content(frozen(world))))
        world.settle()
    assert len(owed) == 3
    assert [batch for batch in taken if batch] == [[fine] for fine in owed]


@pytest.mark.parametrize("seed", range(4))
def test_every_task_is_paid_once_however_the_ceiling_changes(seed: int) -> None:
    rng, world = random.Random(seed), priced_world()
    tasks = [ended(world, rng.choice((0, OfferFlag.DEAR_GAS))) for _ in range(8)]
    for _ in range(40):
        if len(gas_paid(world)) == len(tasks):
            break
        ceiling = rng.choice((0, 100_000, 125_000, 150_000))
        batch = frozen(world)
        report(world, ceiling=ceiling, cost=rng.randrange(500, 3_000))
        assert world.certify().code == 0
        if frozen(world).hash != batch.hash:
            assert world.certify().code == 0
            batch = batch if rng.random() < 0.2 else frozen(world)
        else:
            assert payload_gas(content(batch)) <= ceiling or len(batch.lines) <= 1
        world.attest(world.chain.settle(batch.id, batch.task_root, batch.payload, world.now_s()))
    assert set(gas_paid(world)) == set(tasks)
    assert_books_agree(world)
