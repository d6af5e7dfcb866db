"""An allocator runs the policies that its node's notices ask for."""

import asyncio

import pytest

from edgora.adapters.bus.memory_bus import MemoryBus
from edgora.allocator.allocd.crew import Crew
from edgora.ports.bus import PolicyNotice, policies_topic
from edgora.wire.encoding.codec import encode
from edgora.wire.market.votes import Preference

OWN = ("grants", "own")


@pytest.mark.parametrize(
    ("notice", "wanted"),
    [
        (PolicyNotice(stands_in=True), {OWN, ("sole", "founders")}),
        (PolicyNotice(Preference("exact", 0, "baas:ddqn")), {("sole", "exact"), ("grants", "baas:ddqn")}),
        (PolicyNotice(Preference("named:Policy", 5_000)), {OWN, ("rounds", "named:Policy")}),
        (PolicyNotice(Preference("other:Policy", 0, "baas:other:Policy")), {("compete", "own")}),
    ],
)
async def test_workers_follow_the_notice_and_run_no_unnamed_code(notice, wanted):
    bus, running, changed = MemoryBus(), set(), asyncio.Event()

    class Worker:
        def __init__(self, assignment):
            self.job = assignment[:2]

        async def run(self):
            running.add(self.job)
            changed.set()
            try:
                await asyncio.Future()
            finally:
                running.remove(self.job)
                changed.set()

    crew = Crew(bus, 1, Worker, policy="own", floor_bps=0, sole="founders", known=["named:Policy"])
    task = asyncio.create_task(crew.run())
    await changed.wait()
    assert running == {OWN}
    await bus.publish(policies_topic(1), encode(notice))
    while running != wanted:
        changed.clear()
        await changed.wait()
    task.cancel()
    await asyncio.wait([task])
    assert not running
