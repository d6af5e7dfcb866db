"""Checks that each of a series of calls succeeds in bounded time, beside any number of faulty sellers that undercut."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from itertools import product
from typing import NamedTuple

from msgspec.structs import replace

from edgora.compute.limits import RunResult
from edgora.lab.cheats.program import FixedProgram
from edgora.lab.platform_sim import SimulatedPlatform, run_in_virtual_time
from edgora.lab.platform_sim.echo_runner import WASM, EchoRunner
from edgora.lab.platform_sim.platform import ADVERT
from edgora.ports.runner import Job
from edgora.wire.errors import EdgoraError
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import ProgramOutput
from edgora.wire.units import Fuel, Millis

SERIES = "series"
"""The name of this scene."""
_CALLS = 6
_LONGEST_CALL_S = 60
"""One timeout of the ledger is a little over half of this, so no call may meet two."""
_VALIDATOR_ASKS, _SELLER_ASK = (0.024, 0.016, 0.020, 0.012), 0.01
_INTRODUCTIONS_S, _DAWDLE_S = 15, 20


async def _answer() -> RunResult:
    return RunResult(ResultCode.OK, ProgramOutput(b"right", 0, ()).pack(), Fuel(1_000), Millis(1))


async def _hang() -> RunResult:
    return await asyncio.Future[RunResult]()


async def _crash() -> RunResult:
    raise OSError("the disk is gone")


def _give_up(code: ResultCode) -> Callable[[], Awaitable[RunResult]]:
    return lambda: asyncio.sleep(_DAWDLE_S, RunResult(code))


_RUNS: Mapping[str, Callable[[], Awaitable[RunResult]]] = {
    "hang": _hang,
    "hang behind a slow advert": _hang,
    "crash": _crash,
    "are killed": _answer,
    "run out of time": _give_up(ResultCode.WALL),
    "blame the input": _give_up(ResultCode.BAD_INPUT),
    "blame the source": _give_up(ResultCode.UNAVAILABLE),
}


class SeriesCase(NamedTuple):
    way: str
    sellers: int
    has_policy: bool
    """Whether a policy is preferred, as in compose. Servers are then chosen by value alone."""

    def __str__(self) -> str:
        return f"{self.sellers} sellers {self.way}" + ", under a preferred policy" * self.has_policy


SERIES_CASES = tuple(map(SeriesCase._make, product(_RUNS, (2, 8), (False, True))))


class _Runner(EchoRunner):
    def __init__(self, run: Callable[[], Awaitable[RunResult]]) -> None:
        super().__init__()
        self._run = run

    async def run(self, job: Job) -> RunResult:  # noqa: ARG002 - all jobs end alike
        return await self._run()


def check_series(case: SeriesCase, seed: int) -> str | None:
    """Return what went wrong with the first call that failed or took too long, or None."""
    level = logging.root.manager.disable
    logging.disable()  # the nodes would report each staged fault
    try:
        return run_in_virtual_time(_call_in_turn(case, seed))
    finally:
        logging.disable(level)


async def _call_in_turn(case: SeriesCase, seed: int) -> str | None:
    validators, now = len(_VALIDATOR_ASKS), asyncio.get_running_loop().time
    cheap = {"ask": _SELLER_ASK} | ({"slots": 128} if "advert" in case.way else {})
    adverts = [*({"ask": ask} for ask in _VALIDATOR_ASKS), *[cheap] * case.sellers]
    platform = SimulatedPlatform(
        seed=seed,
        strangers=case.sellers,
        params=replace(SimulatedPlatform().genesis.market, prefer="own", floor_bps=0) if case.has_policy else None,
        adverts=[ADVERT.model_copy(update=each) for each in adverts],
        runner=lambda settings: _Runner(_answer if settings.index < validators else _RUNS[case.way]),
    )
    async with platform:
        await asyncio.sleep(_INTRODUCTIONS_S)
        del platform.urls[validators:]  # the user names no seller
        user = platform.user(verify=False, servers="any")
        user.session.unchecked.is_kept = False  # it goes on after a lie, to measure what the next calls cost
        await user.fund(10**17)
        for seller in range(case.sellers) if case.way == "are killed" else ():
            await platform.kill(validators + seller)
        for number in range(1, _CALLS + 1):
            began_s = now()
            try:
                (await user.run(FixedProgram(WASM, b"%d" % number))).check()
            except EdgoraError as error:
                return f"call {number} failed: {error.detail}"
            if now() - began_s > _LONGEST_CALL_S:
                return f"call {number} took {now() - began_s:.0f} s"
    return None
