"""Waits and background tasks end when they are told to."""

import asyncio
import gc
from types import SimpleNamespace

import pytest

from edgora.adapters.background import BackgroundTasks
from edgora.foundation.timeouts import shielded
from edgora.lab.platform_sim.idle_time import run_in_virtual_time
from edgora.node.duties.duty import supervise


def test_a_duty_whose_clean_up_fails_is_still_stopped():
    errors = [OSError("the connection could not be closed")]

    async def run():
        try:
            await asyncio.Event().wait()
        finally:
            if errors:
                raise errors.pop()

    async def start_and_stop():
        background = BackgroundTasks()
        task = background.start(supervise(SimpleNamespace(name="careless", run=run)))
        await asyncio.sleep(1)
        await asyncio.wait_for(background.stop(), 60)
        return task

    assert run_in_virtual_time(start_and_stop()).cancelled()


@pytest.mark.slow
async def test_shielded_work_outlives_its_waiter_and_its_error_is_not_logged(caplog) -> None:
    gc.collect()  # what earlier tests have left
    caplog.clear()
    work = asyncio.get_running_loop().create_future()
    waiter = asyncio.create_task(shielded(work))
    asyncio.get_running_loop().call_soon(waiter.cancel)
    await asyncio.wait([waiter])
    work.set_exception(OSError())
    await asyncio.wait([work])
    del work, waiter
    gc.collect()
    assert not caplog.records
