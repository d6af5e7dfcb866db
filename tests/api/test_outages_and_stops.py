"""What a user's call meets while its node stops, or while the chain is away. All times are virtual."""

import asyncio

import pytest

from api.sickness import MODULE
from edgora.client import Order, Program
from edgora.compute.limits import RunResult
from edgora.lab.platform_sim import SimulatedPlatform
from edgora.lab.platform_sim.echo_runner import EchoRunner
from edgora.lab.platform_sim.platform import ADVERT
from edgora.wire.errors import EdgoraError
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import ProgramOutput, TaskInput

ORDER = Order(module=MODULE, plaintext=TaskInput(b"", b"").pack(), fuel_limit=10**7, output_octets=64, memory_pages=16)


class Worker(EchoRunner):
    async def run(self, job):
        return RunResult(ResultCode.OK, ProgramOutput(b"ok", 0, ()).pack(), 10**6, 1, cpu_ms=1)


async def served_user(platform):
    user = platform.user()
    await user.fund(10**17)
    await user.run(Program(MODULE, b"first"))
    return user


@pytest.mark.slow
async def test_a_call_does_not_wait_for_a_source_that_is_stopping():
    now = asyncio.get_running_loop().time
    async with SimulatedPlatform(runner=lambda _: Worker()) as platform:
        user = await served_user(platform)

        async def stop():
            await platform.nodes[0].drain()
            await platform.kill(0)

        stopping = asyncio.create_task(stop())
        await asyncio.sleep(1)
        began = now()
        await user.run(Program(MODULE, b"second"))
        assert now() - began < 3
        await stopping


@pytest.mark.parametrize("after_ms", range(0, 140, 20))
@pytest.mark.parametrize("ask_of_source", [0.01, 0.03], ids=["it runs the task", "another runs the task"])
async def test_a_source_that_stops_just_after_an_upload_still_passes_the_input_on(after_ms, ask_of_source):
    adverts = [ADVERT.model_copy(update={"ask": ask}) for ask in (ask_of_source, 0.02, 0.02, 0.02)]
    async with SimulatedPlatform(runner=lambda _: Worker(), adverts=adverts) as platform:
        user = await served_user(platform)

        async def stop():
            await asyncio.sleep(after_ms / 1000)
            began = asyncio.get_running_loop().time()
            await platform.nodes[0].drain()
            await platform.kill(0)
            return asyncio.get_running_loop().time() - began

        # Unlike `run`, `compute` never sends a lost task again.
        delivery, stop_s = await asyncio.gather(user.compute(ORDER), stop())
        assert delivery.code is ResultCode.OK
        if ask_of_source > 0.02:  # a server that has run tasks also waits for the draw of their audits
            assert stop_s < 2


@pytest.mark.slow
async def test_a_call_in_a_long_outage_of_the_chain_names_it():
    async with SimulatedPlatform(runner=lambda _: Worker()) as platform:
        user = await served_user(platform)
        platform.chain.down = True
        await asyncio.sleep(900)
        with pytest.raises(EdgoraError, match="chain") as raised:
            await user.run(Program(MODULE, b"second"))
        assert "later one" not in raised.value.fix
