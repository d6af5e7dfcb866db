"""A market that is restored from its snapshot executes the next block like one that never stopped."""

import random

import pytest
from msgspec.structs import replace

from edgora.lab.protocol_sim.market.restarts import ComparedMarket
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.events import TaskAssigned
from edgora.wire.market.transactions import MarketParams
from edgora.wire.versions import NEWEST_VERSION, VERSIONS
from support.plugins.sizes import sized
from unit.market.world import World


class Contended(World):
    """One cheap server with little room, for which tasks with near deadlines compete."""

    def __init__(self, version, **params):
        super().__init__(
            params=replace(MarketParams(), **params),
            version=version,
            watched=False,
            market=lambda group: ComparedMarket(group.genesis, group.ledger_domain),
        )
        self.ue = self.funded_ue()
        self.advertise(0, capacity=10**8, slots=16, ask=50)
        self.advertise(1, 2, 3, ask=500)

    def task_tx(self, mfuel, spare_ms):
        """It can be placed for `spare_ms` after the last block."""
        needed_ms = self.market.params.proposal_ms + self.market.params.slack_ms + mfuel * 10 + 1
        offer = self.ue.offer(deadline_ms=self.now_ms + needed_ms + spare_ms, fuel_limit=mfuel * 10**6)
        return self.tx(self.ue.key, Kind.TASK, self.ue.task(offer, self.ue.voucher(10**18, self.now_s() + 6_000)))

    def close_a_round_of_proposals(self):
        self.block(self.task_tx(60, 200), self.task_tx(50, 200), self.task_tx(50, 200), after_ms=20)
        self.block(after_ms=self.market.params.proposal_ms)
        self.events.clear()


@pytest.mark.parametrize(("version", "then", "placed"), [(2, 2, 0), (4, 4, 0), (5, 5, 0), (5, 6, 2), (6, 6, 2)])
def test_tasks_that_cannot_wait_for_the_next_round_fare_alike_after_a_restart(version, then, placed):
    """Running replicas of the releases place none of them, so under their rules no replica may."""
    world = Contended(version)
    world.close_a_round_of_proposals()
    world.block(world.task_tx(24, 40), world.task_tx(20, 150), world.task_tx(20, 150), after_ms=20)
    world.version = then
    for _ in range(12):
        world.block(after_ms=20)
    assert world.market.differences == []
    assert sum(isinstance(event, TaskAssigned) for event in world.events) == placed


@pytest.mark.slow
@pytest.mark.parametrize("version", VERSIONS)
def test_random_tasks_with_near_deadlines_fare_alike_after_a_restart(version):
    for seed in range(sized(3, 400)):
        rng = random.Random(seed)
        world = Contended(version, round_ms=rng.choice((200, 500)), prefer=rng.choice(("", "", "", "nobody's")))
        world.close_a_round_of_proposals()
        for number in range(24):
            count = 3 if number == 0 else rng.choice((0, 0, 0, 0, 0, 1, 3))
            sizes = [24, 20, 20][:count]
            world.block(*(world.task_tx(size, rng.randint(30, 250)) for size in sizes), after_ms=rng.randint(5, 30))
            if rng.random() < 0.02:
                world.version = NEWEST_VERSION
        assert world.market.differences == [], f"seed {seed}"
