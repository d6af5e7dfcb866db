"""A live phone's side of a workload's task: the wait for other tasks, the decision, its own part, and the radio.

The phone is the `city.devices.Devices` of virtual time, on the wall clock. So its own part takes its time and its
energy, but computes nothing. The server's part is real.
"""

from collections.abc import Awaitable, Callable

from edgora.allocator.fleet.plan_messages import UeShare
from edgora.city.devices import Band, Choice
from edgora.city.jobs import DecidedTask
from edgora.ue.records import FollowedPlan, TaskRecord
from edgora.ue.roaming import CellLink
from edgora.ue.workload import air_bits

Remote = Callable[[DecidedTask, int, bool], Awaitable[None]]
"""Has a part computed, given its source and whether only that may compute it. Raises EdgoraError."""


class JobRun:
    """One task. It fills the task's row, except for what only the ledger knows."""

    def __init__(
        self, job: DecidedTask, record: TaskRecord, cell: CellLink, planned: tuple[int, UeShare] | None
    ) -> None:
        self._job, self._record, self._cell, self._roaming = job, record, cell, cell.roaming
        self._books, self._devices, self._row = cell.roaming.books, cell.roaming.books.devices, cell.roaming.row(record)
        self._wave, self._plan = planned[0] if planned else 0, planned[1] if planned else None
        self._stage_began_ms = job.at_ms

    async def play(self, remote: Remote) -> bool:
        """Return whether the phone has the result. Raises what `remote` raises, and PolicyError."""
        try:
            if reason := await self._play(remote):
                self._row.reason = self._record.reason = reason
            return not reason
        finally:
            if self._job.graph is not None and not (result := self._roaming.has_result(self._job.number)).done():
                result.set_result(self._row.latency_ms is not None)

    def _lap(self) -> float:
        began_ms, self._stage_began_ms = self._stage_began_ms, max(self._stage_began_ms, self._roaming.now_ms())
        return self._stage_began_ms - began_ms

    async def _play(self, remote: Remote) -> str:
        """Return what stopped the task, if the phone did."""
        job, row, roaming, devices, plan = self._job, self._row, self._roaming, self._devices, self._plan
        for parent in job.after:
            has_result = await roaming.has_result(parent)
            row.parents_ms += self._lap()
            if not has_result:
                return "WAITED_FOR_PARENT"
        if not roaming.battery(job.ue):
            return "BATTERY_EMPTY"
        ready_ms = self._stage_began_ms  # not the clock: a phone does not wait for this process to get to it
        if (frames := self._books.frames) is None:
            choice: Choice | None = devices.choose(job, ready_ms, plan)
        else:
            ready_ms = start_ms = frames.join(job, ready_ms)
            await roaming.sleep_until(ready_ms)
            choice = frames.choice(job, start_ms)
        if choice is None:
            return "BATTERY_EMPTY"
        row.offloaded, row.chosen, local_fuel = choice.share, choice.server, job.fuel * (1 - choice.share)
        done_ms, speed = ready_ms, choice.speed or devices.speed(job.ue, plan)
        if local_fuel:
            done_ms, reason = devices.compute(job, local_fuel, ready_ms, speed)
            if reason := reason or self._books.computed_locally(row, local_fuel, speed, done_ms):
                return reason
        if plan is not None:
            self._note_plan(plan, choice.share, done_ms - ready_ms)
        if choice.share and (reason := await self._offload(remote, choice, ready_ms)):
            return reason
        await roaming.sleep_until(done_ms)
        row.local_ms = max(0.0, done_ms - self._stage_began_ms)
        row.latency_ms = self._stage_began_ms + row.local_ms - job.at_ms
        return ""

    def _note_plan(self, plan: UeShare, share: float, local_ms: float) -> None:
        job = self._job
        delays = plan.delays(air_bits(job.input_bytes), job.fuel, air_bits(job.output_bytes), share)
        self._record.followed = FollowedPlan(
            wave=self._wave,
            server=plan.server,
            speed=plan.speed,
            local_speed=plan.local_speed,
            phi=plan.phi,
            phi_met=share,
            split=f"the phone sends {100 * share:.1f} % of it",
            planned_ms={**delays._asdict(), "total": delays.total},
            met_ms={"local": local_ms},
        )

    async def _offload(self, remote: Remote, choice: Choice, ready_ms: float) -> str:
        """Return what stopped the part on its way there, or its result on the way back, if anything did."""
        part, row, devices, plan = choice.part_of(self._job), self._row, self._devices, self._plan
        row.upload_ms = await self._wait(ready_ms - self._stage_began_ms)  # the wait for a frame
        row.source = devices.serving(part.ue, self._stage_began_ms, plan)
        source, back_ms = row.source if choice.server is None else choice.server, None
        devices.sent(part, choice)
        try:
            power_w = choice.power_w or devices.power_w(part.ue, plan)
            radio_ms, reason = await self._transmit(part.input_bytes, power_w, up=True, band=choice.band)
            row.upload_ms += radio_ms
            if reason or (wire_ms := devices.forward_ms(part, row.source, source, self._stage_began_ms)) is None:
                return reason or "RADIO_TOO_SLOW"
            row.upload_ms += await self._wait(wire_ms)
            try:
                await remote(part, source, choice.server is not None)
            finally:
                row.certify_ms = self._lap()  # all the time at the platform, until the ledger's events divide it
            assert self._record.executor is not None
            self._books.prices.sold(row, part, self._record.executor, self._job.price)
            cell = devices.serving(part.ue, self._stage_began_ms, plan)
            row.handed_over = cell != row.source
            if part.is_call:  # servers relay the result of a task
                row.download_ms = devices.wire_ms(source, cell, part.output_bytes, self._stage_began_ms)
                await self._wait(row.download_ms)
            down_w = None if plan is None else plan.power_down_uw / 1e6
            radio_ms, reason = await self._transmit(part.output_bytes, down_w, up=False)
            row.download_ms += radio_ms
            back_ms = None if reason else self._stage_began_ms
            return reason
        finally:
            devices.ended(part, choice, back_ms)

    async def _transmit(
        self, size: int, power_w: float | None, *, up: bool, band: Band | None = None
    ) -> tuple[float, str]:
        """Wait for the radio. Return how long that takes, and what stopped it, if anything did."""
        job, record, began_ms = self._job, self._record, self._stage_began_ms
        bits = air_bits(size, is_call=job.is_call) / self._cell.fading
        air_ms, end_ms, reason = self._devices.transmit(
            job, bits, began_ms, self._plan, up=up, power_w=power_w, band=band
        )
        reason = self._roaming.on_air(record, air_ms, up, power_w, end_ms) or reason
        record.air_ms["upload" if up else "download"] = air_ms
        if record.followed is not None:
            record.followed.met_ms |= record.air_ms
        return await self._wait(end_ms - began_ms), reason

    async def _wait(self, wait_ms: float) -> float:
        self._stage_began_ms += wait_ms
        await self._roaming.sleep_until(self._stage_began_ms)
        return wait_ms
