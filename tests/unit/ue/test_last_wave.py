"""A fleet whose tasks have ended still hears the planner that it has asked, unless it is told to stop."""

import asyncio

import pytest

from unit.ue.test_waves import Stage, arrival


@pytest.mark.parametrize(("is_stopped", "made"), [(False, 2), (True, 1)])
async def test_the_plan_in_progress_is_awaited(is_stopped: bool, made: int) -> None:
    stage, enough = Stage([arrival(ue, at_ms=ue) for ue in range(3)]), asyncio.Event()
    await stage.waves.begin()

    async def never_answer(_: object) -> None:
        enough.set()
        await asyncio.Future()

    if is_stopped:
        stage.planner.plan = never_answer
    stage.waves.replan_if_due(2)
    await stage.waves.finish(enough)
    await stage.waves.end()
    assert len(stage.waves.made) == made
