"""With default settings, a machine of any size files an advert that the ledger takes, and fills its cores."""

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from edgora.deploy.scenario import Scenario
from edgora.deploy.setup.stakes import required_stake_gwei
from edgora.market.model.rules import long_seats
from edgora.market.payments.stakes import required_stake_at
from edgora.node.host.machine import Machine
from edgora.node.host.settings import NodeSettings
from edgora.node.host.supply import Supply
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.terms import memory_mib
from edgora.wire.market.transactions import OfferFlag, TaskState
from support.plugins.sizes import sized
from unit.market.world import World

GIB = 2**30
PARAMS = Scenario().market_params()


def selling(machine, speed):
    world = World(params=PARAMS, watched=False)
    for seller in world.consortium.sellers:
        usual = seller.long_advert(until_ms=world.now_ms + 600_000, tip=True)
        advert = Supply(NodeSettings(), machine).advert(speed, dict(usual.terms.runtimes), PARAMS.credit0)
        world.accepted(seller.key, Kind.ADVERT, replace(advert, until_ms=usual.until_ms, tip=usual.tip))
    return world


def offer_to_first_server(world, count, fuel):
    txs = []
    for number in range(count):
        if number % 200 == 0:
            ue = world.funded_ue()
            voucher = ue.voucher(10**18, world.now_s() + 6_000)
        offer = ue.long_offer(
            deadline_ms=world.now_ms + 300_000, fuel_limit=fuel, memory_pages=16, flags=OfferFlag.AT_SOURCE
        )
        txs.append(world.tx(ue.key, Kind.TASK, ue.task(offer, voucher)))
    assert not any(outcome.code for outcome in world.block(*txs))
    world.run(5_000)
    return offer


@settings(max_examples=sized(12, 300), deadline=None)
@given(
    cores=st.integers(1, 512),
    gib=st.integers(2, 4_096),
    speed=st.builds(lambda digits, power: digits * 10**power, st.integers(1, 99), st.integers(3, 10)),
)
@example(cores=10, gib=32, speed=8_300_000_000)
@example(cores=512, gib=4_096, speed=10**10)
@example(cores=512, gib=2, speed=10**12)
@pytest.mark.slow
def test_every_machine_sells_with_a_seat_for_each_core(cores, gib, speed):
    world = selling(Machine(1_000 * cores, gib * GIB), speed)
    seller = world.market.execution.sellers()[0]
    assert long_seats(seller)[0] == cores
    assert required_stake_gwei(Scenario()) * 10**9 >= required_stake_at(PARAMS, seller.fine_ask)

    offer = offer_to_first_server(world, cores + 1, fuel=3 * speed)
    running = len(list(world.market.tasks(TaskState.ASSIGNED)))
    fitting = min(seller.memory_mib // memory_mib(offer), PARAMS.credit0 // offer.fuel_limit)
    if fitting > cores:
        assert running == cores
    else:  # a task that needs more than a seat's share of memory or credit takes further whole seats
        assert fitting // 2 <= running <= fitting
    world.consortium.market().restore(world.market.snapshot())  # every number fits its field
