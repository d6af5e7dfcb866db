"""Splits a task according to an allocation plan: a server computes one part, and the UE computes the rest.

The plan sets the server's share. If the kernel cannot be split, or the plan gives the server everything, the whole task
is sent and the task's record holds the reason.

Symbols: `phi` is the server's share of a task, and `phi_ppm` that share in parts per million. `met` in a field's name
means actual or measured, as opposed to planned.
"""

import asyncio
from dataclasses import dataclass
from typing import TYPE_CHECKING

from edgora.allocator.fleet.plan_messages import PPM, UeShare
from edgora.client import Order
from edgora.client.kernels import order_for_input
from edgora.client.split import Halves, SplitRefused, split
from edgora.foundation.stopping import cancel_and_wait
from edgora.ue.records import FollowedPlan, TaskRecord
from edgora.ue.workload import DrawnTask, air_bits

if TYPE_CHECKING:
    from edgora.ue.device import Device, LocalRun


@dataclass
class SplitTask:
    """A planned task: the order for the server, and the part that the UE computes meanwhile."""

    order: Order
    halves: Halves | None
    """The inputs of the server and of the UE; None if the task was not split."""
    local: "asyncio.Future[LocalRun] | None"
    """The UE's own run; None if the task was not split."""
    followed: FollowedPlan
    """The part of the task's record that compares planned and measured values."""

    async def merge(self, remote: bytes) -> bytes:
        """Wait for the UE's part, merge its output with the server's output `remote`, and return the result."""
        if self.halves is None or self.local is None:
            return remote
        local_run = await self.local
        self.followed.met_ms["local"] = round(local_run.ms, 2)
        self.followed.local_fuel = local_run.fuel_used
        return self.halves.merge(remote, local_run.output)

    async def cancel_local(self) -> None:
        """Cancel the UE's part if it is still running."""
        await cancel_and_wait(self.local)


def follow(work: DrawnTask, record: TaskRecord, wave: int, share: UeShare, device: "Device | None") -> SplitTask:
    """Split the task as the plan says, start the UE's part, and write the planned times into `record`.

    `wave` is the plan's number in the fleet's run, and `share` is what that plan gives this UE. `device` computes the
    UE's part, so it may be None only if the task is not split.
    """
    followed = record.followed = FollowedPlan(
        wave=wave, server=share.server, speed=share.speed, local_speed=share.local_speed, phi=share.phi, met_ms={}
    )
    order = work.order
    halves = None
    local = None
    try:
        if share.phi_ppm == PPM:  # 100 %
            raise SplitRefused("; ".join(share.reasons) or "the plan gives the server everything")
        halves = split(work.kernel, work.order.plaintext, share.phi)
    except SplitRefused as refusal:
        followed.split = str(refusal)
    else:
        assert device is not None
        followed.phi_met = halves.share
        followed.split = f"{100 * halves.share:.1f} % of its rows go to server {share.server}"
        order = order_for_input(work.kernel, halves.remote)
        local = asyncio.ensure_future(device.run(work.kernel, halves.local, share.local_speed))
    input_bits = air_bits(len(work.order.plaintext))
    output_bits = air_bits(work.order.output_octets)
    delays = share.delays(input_bits, work.order.fuel_limit, output_bits, followed.phi_met)
    followed.planned_ms = {name: round(ms, 2) for name, ms in delays._asdict().items()}
    followed.planned_ms["total"] = round(delays.total, 2)
    return SplitTask(order, halves, local, followed)


def record_measured_times(record: TaskRecord) -> None:
    """Add the server's measured run time and the total time to a planned task's record."""
    followed, ledger_ms = record.followed, record.ledger_ms
    if followed is None:
        return
    if {"TaskAssigned", "ResultFiled"} <= ledger_ms.keys():
        followed.met_ms["run"] = float(ledger_ms["ResultFiled"] - ledger_ms["TaskAssigned"])
    if "delivered" in record.seen_ms:  # these times count from the task's arrival
        followed.met_ms["total"] = float(record.seen_ms["delivered"])
    followed.met_ms = {name: round(ms, 2) for name, ms in followed.met_ms.items()}
