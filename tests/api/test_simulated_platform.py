"""The simulated platform itself, with its default settings."""

import asyncio
import os
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from edgora.client import Order
from edgora.lab.platform_sim import SimulatedPlatform, run_in_virtual_time, sandbox_runner
from edgora.lab.platform_sim.echo_runner import WASM
from edgora.lab.platform_sim.platform import ADVERT
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.events import TaskAssigned, Verdict
from edgora.wire.tasks.inputs import TaskInput

ORDER = Order(
    module=WASM, plaintext=TaskInput(b"", b"hello").pack(), fuel_limit=10_000_000, output_octets=4_096, memory_pages=16
)


async def last_block(seed: int) -> str:
    async with SimulatedPlatform(seed=seed, strangers=2) as platform:
        user = platform.user()
        await user.compute(replace(ORDER, verify=True))
        await platform.reboot(1, 30)
        await user.finish((await user.compute(ORDER)).task)
        return platform.ledger.head.hash.hex()


@pytest.mark.slow
def test_a_seed_gives_the_same_ledger_in_every_process() -> None:
    code = "from api.test_simulated_platform import *; print(run_in_virtual_time(last_block(1)))"
    environment = {**os.environ, "PYTHONHASHSEED": "5", "EDGORA_ADVERT__ASK": "7"}
    other = subprocess.check_output([sys.executable, "-c", code], cwd=Path(__file__).parents[1], env=environment)
    assert other.decode().strip() == run_in_virtual_time(last_block(1)) != run_in_virtual_time(last_block(2))


@pytest.mark.slow
@pytest.mark.asyncio
async def test_the_real_sandbox_runs_and_audits() -> None:
    async with SimulatedPlatform(runner=sandbox_runner) as platform:
        answer = await platform.user().compute(replace(ORDER, verify=True))
        assert (answer.output, len(answer.confirmed_by)) == (b"", 1)  # the stand-in would have said "olleh"
        assert [verdict.upheld for verdict in platform.events(Verdict)] == [True]


@pytest.mark.asyncio
async def test_the_task_of_a_killed_node_goes_to_another() -> None:
    async with SimulatedPlatform(adverts=[ADVERT.model_copy(update={"ask": 1})]) as platform:  # the source stays
        user = platform.user()
        ticket = await user.submit(replace(ORDER, plaintext=TaskInput(b"hang", b"hello").pack()))
        await platform.until(lambda: any(runner.jobs for runner in platform.runners))
        (assigned,) = platform.events(TaskAssigned)
        await platform.kill(assigned.executor)
        for runner in platform.runners:
            runner.released.set()
        answer = await user.deliver(ticket)
        assert (answer.output, answer.executor != assigned.executor) == (b"olleh", True)


@pytest.mark.slow
@pytest.mark.asyncio
async def test_the_ledger_stands_still_without_a_quorum() -> None:
    async with SimulatedPlatform() as platform:
        await platform.kill(2)
        await platform.kill(3)
        height = platform.ledger.head.height
        with pytest.raises(TimeoutError):  # adverts are renewed after five minutes
            await platform.until(lambda: platform.ledger.head.height > height + 1, 320)
        await platform.add_node(3)
        assert (await platform.user().compute(ORDER)).output == b"olleh"


@pytest.mark.asyncio
async def test_a_server_that_is_no_validator_does_not_keep_saying_that_it_sees_the_chain() -> None:
    async with SimulatedPlatform(strangers=1) as platform:
        await platform.user().compute(ORDER)
        await asyncio.sleep(90)  # until it is paid
        before = len(platform.ordered(Kind.CHAIN_FACT))
        await asyncio.sleep(60)
        assert [receipt.code for _, receipt in platform.ordered(Kind.CHAIN_FACT)[before:] if receipt.code] == []
