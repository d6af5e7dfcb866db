"""An executor cannot escape an audit by taking its auditors' requests and answering none."""

import asyncio

from msgspec import structs

from api.test_trust import ON_0, computed, dispute, ended, fined, sparing
from edgora.lab.platform_sim import SimulatedPlatform
from edgora.lab.platform_sim.platform import Hooks
from edgora.node.lies import FalsifyingRunner
from edgora.ports.faults import Lie

A_MINUTE_OF_GRACE = {"exit_delay_s": 240, "margin_ms": 30_000, "audit_max_ms": 10_000, "batch_ms": 20_000}


async def test_a_node_that_lies_and_stalls_its_auditors_is_fined():
    is_stalled = False

    def stalling(serve):
        async def served(*request):
            if is_stalled:
                await asyncio.Future()
            return await serve(*request)

        return served

    platform = SimulatedPlatform(params=structs.replace(sparing().genesis.market, **A_MINUTE_OF_GRACE))
    platform.hooks[0] = Hooks(
        answers=stalling, application=stalling, runner=lambda runner: FalsifyingRunner(runner, lambda: Lie.FALSE_RESULT)
    )
    async with platform:
        task, user = await computed(platform, ON_0)
        is_stalled = True
        await dispute(user, task)
        assert (await ended(platform, task), fined(platform)) == ("NO_KEY", {0})
        told = await user.task(task)
        assert (told.state, told.amount) == ("REFUNDED", "0")
