"""Where gas costs money: what a task must be worth, when batches close, who pays for settling and who gets it (market.md 6)."""

import random
from collections import Counter

import pytest
from msgspec.structs import asdict, replace

from edgora.lab.protocol_sim.market.load import MarketLoad
from edgora.market.duties import settlement_duty
from edgora.wire.chain.settlement import decode_payload, line_amount, payload_gas
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.encoding.codec import encode, from_u96
from edgora.wire.errors import WireError
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.events import BatchFrozen, SettlerPaid, TaskSettled
from edgora.wire.market.gas import PricedParams, max_settlement_fee, min_task_pay, task_gas
from edgora.wire.market.transactions import Code, ResultCode, TaskState
from support.plugins.sizes import sized
from unit.market.cores import Cores
from unit.market.test_market_machine import step
from unit.market.world import TEST_PARAMS, World

PRICE = 10**6
"""1 gwei a unit of gas."""
PRICED = PricedParams(
    **{**asdict(TEST_PARAMS), "batch_ms": 60_000, "margin_ms": 600_000, "credit0": 10**12}, gas_price=PRICE
)
DEAR = {"price": 100_000, "flags": 0, "source": 3}
"""5 Mfuel cost 5 * 10^14 wei, about five times what settling one task does."""


@pytest.fixture
def world() -> World:
    w = World(params=PRICED)
    w.advertise(capacity=10**12)
    w.advertise(3, ask=10**6)
    return w


def final(w: World, ue=None, **fields) -> bytes:
    offer_id = w.assigned(ue or w.funded_ue(), **(DEAR | fields))
    assert w.file(offer_id, fuel_used=fields.get("fuel_limit", 5_000_000)).code == 0
    assert w.task(offer_id).state == TaskState.FINAL
    return offer_id


def last(w: World, kind: type):
    return [event for event in w.events if isinstance(event, kind)][-1]


def test_a_long_offer_has_no_least_pay_and_repays_its_gas():
    w = Cores(PRICED)
    w.start(fuel_limit=1_000, flags=0, runs=1)
    assert w.market.account(w.ue.address).reserved == 100_000 + 103_924 * 10**9
    w.ends(fuel_used=1_000)
    assert w.bill() - 100_000 == from_u96(last(w, SettlerPaid).wei) > 90_000 * 10**9


def test_a_consortium_without_a_gas_price_keeps_its_document(world):
    free, priced = World(params=TEST_PARAMS).genesis, world.genesis
    for genesis in (free, priced):
        assert Genesis.from_bytes(encode(genesis)) == genesis
        assert Genesis.from_bytes(encode(genesis)).id == genesis.id
    assert len(encode(priced.market)) > len(encode(free.market))
    assert encode(free.market)[0] == 0xDC, "an array of more than 15"
    assert int.from_bytes(encode(free.market)[1:3], "big") == 19, "as in the first release"
    with pytest.raises(WireError, match="Genesis"):
        Genesis.from_bytes(encode(free) + b"\0")


def test_a_task_must_offer_what_settling_takes_in_a_full_batch(world):
    ue, least = world.funded_ue(), min_task_pay(PRICED, 4)
    needed = -(-least // (1000 * 10_000_000))
    for price, code in ((needed - 1, Code.TASK_TOO_SMALL), (needed, 0)):
        offer = world.offer(ue, **(DEAR | {"price": price}))
        outcome = world.send(ue.key, Kind.TASK, ue.task(offer, ue.voucher_for(world.market, offer)))
        assert outcome.code == code


def test_a_lock_pays_nobody_for_settling_so_it_is_refused(world):
    with pytest.raises(AssertionError, match="pay from a deposit"):
        world.submit_locked(world.funded_ue(), **(DEAR | {"flags": 2}))


def test_a_task_pays_for_its_gas_and_the_settler_gets_that(world):
    ue = world.funded_ue()
    before = world.market.account(ue.address)
    offer_id = world.submit(ue, **DEAR)
    held = 10_000_000 * DEAR["price"] * 1000 + max_settlement_fee(PRICED, 4)
    assert world.market.account(ue.address).reserved == held
    world.until_state(offer_id, TaskState.ASSIGNED)
    world.file(offer_id)
    world.run(60_000)
    payload = decode_payload(world.market.batch().record.payload, 4)
    _, fee = payload.sections[0].lines
    duty = settlement_duty(world.market)
    assert payload.servers[fee.receiver].id == payload.servers[fee.executor].id == duty.first == 1
    assert payload_gas(payload) * PRICE * 1000 <= line_amount(fee) <= max_settlement_fee(PRICED, 4)
    world.settle()
    paid, after = last(world, TaskSettled), world.market.account(ue.address)
    cost = 5_000_000 * DEAR["price"] * 1000
    assert from_u96(paid.paid) == cost + line_amount(fee) == before.balance - after.balance
    assert from_u96(paid.free) == held - from_u96(paid.paid)
    assert after.reserved == 0
    assert last(world, SettlerPaid) == SettlerPaid(1, 1, line_amount(fee).to_bytes(12, "big"))
    assert world.chain.accounts[ue.address].balance == after.balance


def test_a_batch_closes_at_once_if_settling_is_a_tenth_of_what_it_pays(world):
    cheap = final(world)
    assert world.market.batch() is None, "settling it alone would cost a fifth"
    dear = final(world, price=200_000)
    assert last(world, BatchFrozen).reason.code == "WORTH"
    assert {cheap, dear} == set(world.market.batch().record.lines)


def test_a_small_task_waits_for_company_but_not_longer_than_batch_ms(world):
    first = final(world, price=10_000)
    ended = world.now_ms
    second = final(world, price=10_000)
    world.run(ended + 59_999 - world.now_ms)
    assert world.market.batch() is None
    world.run(1)
    assert last(world, BatchFrozen).reason.code == "AGE"
    world.settle()
    paid = [from_u96(e.paid) for e in world.events if isinstance(e, TaskSettled) and e.offer_id in {first, second}]
    assert len(set(paid)) == 1
    assert paid[0] - 5_000_000 * 10_000 * 1000 < 0.6 * max_settlement_fee(PRICED, 4), "they share the gas"


def test_what_nobody_pays_for_waits_for_a_task_that_pays(world):
    late = world.assigned(world.funded_ue(), **DEAR)
    world.file(late, code=ResultCode.WALL, fuel_used=0)
    again = world.task(late)
    if again.state == TaskState.ASSIGNED:
        world.file(late, code=ResultCode.WALL, fuel_used=0)
    assert world.task(late).cause == TaskState.FAILED
    world.run(600_000)
    assert world.market.batch() is None
    world.advertise(capacity=10**12)
    world.see_chain()
    paid = final(world)
    world.run(60_000)
    assert world.market.batch().record.lines == (paid,)
    assert not list(world.market.queue())


def test_a_validator_that_is_gone_gets_nothing(world):
    world.advertise(1, capacity=0)
    final(world)
    world.run(60_000)
    assert settlement_duty(world.market).first == 2, "it was the turn of server 1"


def test_later_validators_take_their_turns_by_their_places(world):
    keys = world.consortium.keys
    stranger = world.new_ue().address
    final(world)
    world.validators = (keys[3].address, stranger, keys[0].address, keys[2].address)
    world.run(60_000)
    assert world.market.execution.state.settler.server == 0, "at place 1 is nobody that the contract could pay"
    assert settlement_duty(world.market).first == 2


def test_ten_users_cost_each_less_than_one(world):
    assert task_gas(1, 4) > 5 * task_gas(10, 4) / 2 > task_gas(100, 4)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("seed", "liars"), [*((seed, frozenset()) for seed in sized([1], [1, 2])), (3, frozenset({2}))]
)
def test_no_validator_loses_money_on_a_costly_chain(seed, liars):
    """Under load, whoever settles gets more than the gas costs. Only fines may cost more. All invariants are checked, too."""
    params = replace(PRICED, gas_price=10_000, audit_bps=5_000, batch_ms=3_000, margin_ms=20_000, credit0=2 * 10**9)
    world = World(ready=False, params=params)
    load = MarketLoad(world.consortium, seed, tasks_per_s=10.0, liars=liars)
    rng, gained, settled = random.Random(seed), Counter(), 0
    settle = load.chain.settle

    def watched(batch_id, task_root, data, now_s):
        nonlocal settled
        server = settlement_duty(world.market).first
        fact = settle(batch_id, task_root, data, now_s)
        if fact is not None:
            payload = decode_payload(data, 4)
            assert not fact.fact.skipped_ues or liars
            gained[server] -= payload_gas(payload) * params.gas_price * 1000
            gained[server] += sum(line_amount(section.lines[-1]) for section in payload.sections)
            settled += 1
        return fact

    load.chain.settle = watched
    for number in range(250):
        load.stopped = number > 200
        step(world, load, rng)
    assert settled >= 4
    assert liars or min(gained.values()) >= 0, gained
