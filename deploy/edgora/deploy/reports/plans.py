"""Compares what a fleet's allocation policy planned for each UE with what was measured for that UE's tasks.

A fleet is a set of simulated UEs. A wave is one plan and the tasks that follow it. In field names, "met" means
measured, and `phi` is the share of a task that the server computes. The UE measures radio times and its local computing
time. Run times come from ledger time, and speeds from the executors, the servers that ran the tasks.
"""

import statistics
from collections.abc import Iterable, Mapping, Sequence

import msgspec

from edgora.allocator.fleet.measured_objective import TaskMeans, achieved_objective
from edgora.node.runs.pacing import Pace
from edgora.ue.records import FleetRun, TaskRecord
from edgora.ue.replanning import Wave

PARTS = ("upload", "run", "download", "local", "total")
"""The parts of a task's delay: the keys of the `*_ms` tables."""


class WaveLine(msgspec.Struct, kw_only=True):
    """The summary of one wave."""

    wave: int
    at_ms: int
    policy: str
    objective: float | None
    """The plan's objective value: trust-cost ratio or data processing efficiency, depending on the policy's paper."""
    bound: float | None
    """A proven limit that no plan's objective can beat."""
    solver_s: float
    status: str
    ues: int
    tasks: int
    """The number of tasks that followed the plan."""
    at_source: int
    """How many of those tasks ran on the server that the plan chose."""
    split: int
    """How many of those tasks were split between the UE and a server."""
    planned: float | None = None
    """The objective recomputed for the delivered tasks, using their planned delays."""
    met: float | None = None
    """The same objective using the measured delays. Both values take energy from the model."""
    why: str
    """Why a fallback plan was used, or why the servers were not told the planned speeds; empty if neither."""


class PlanLine(msgspec.Struct, kw_only=True):
    """One UE's allocation in one wave, and the means measured for its tasks (null or empty if it had none)."""

    wave: int
    ue: int
    server: int
    tasks: int
    at_source: int
    """How many of its tasks ran on `server`."""
    phi: float
    phi_met: float | None
    bandwidth_hz: int
    power_up_uw: int
    power_down_uw: int
    rate_up: int  # in bit/s, like `rate_down`
    rate_down: int
    speed: int
    """The planned speed of the UE's tasks on the server, in fuel/s."""
    speed_met: float | None
    """The mean speed to which executors throttled the tasks, in fuel/s."""
    local_speed: int  # the planned speed of the UE's own part, in fuel/s
    expected_ms: dict[str, float]
    """The delays that the plan expected for the UE's average task."""
    planned_ms: dict[str, float]
    """The delays that the same formulas give for the actual tasks."""
    met_ms: dict[str, float]
    reasons: list[str]
    """Why the solver's result had to be adjusted, and why tasks were not split."""


def _mean(values: Iterable[float]) -> float | None:
    samples = list(values)
    return round(statistics.fmean(samples), 3) if samples else None


def _mean_delays(delays: Iterable[Mapping[str, float]]) -> dict[str, float]:
    """Mean of each part over the tasks that have it."""
    tasks = list(delays)
    means = {part: _mean(ms[part] for ms in tasks if part in ms) for part in PARTS}
    return {part: mean for part, mean in means.items() if mean is not None}


def _wave_records(records: Sequence[TaskRecord], wave: int) -> list[TaskRecord]:
    """Return the tasks that followed the plan of a wave. `TaskRecord.followed` holds a task's plan and its times."""
    return [r for r in records if r.followed is not None and r.followed.wave == wave]


def _ran_as_planned(record: TaskRecord) -> bool:
    """Return whether the task ran on the server that the plan chose."""
    return record.followed is not None and record.executor == record.followed.server


def wave_lines(run: FleetRun) -> list[WaveLine]:
    """Return one summary line for each wave."""
    ue_numbers = {address: ue for ue, address in enumerate(run.addresses)}
    return [_wave_line(wave, _wave_records(run.records, wave.number), ue_numbers) for wave in run.waves]


def _delivered_tasks(
    wave: Wave, records: Sequence[TaskRecord], ue_numbers: Mapping[str, int], *, planned: bool
) -> list[TaskMeans]:
    """Return the means of each UE's delivered tasks, with planned or with measured delays."""
    if wave.request is None:
        return []
    servers = {server.id: server for server in wave.request.servers}
    means = []
    for user in wave.request.users:
        allocation = wave.plan.of(user.ue)
        outcomes = [r.followed for r in records if r.followed is not None and r.ue == ue_numbers[user.ue]]
        outcomes = [f for f in outcomes if {"run", "total"} <= f.met_ms.keys()]  # only the delivered tasks
        if allocation is not None and outcomes:
            delays = _mean_delays(f.planned_ms if planned else f.met_ms for f in outcomes)
            phi = statistics.fmean(f.phi_met for f in outcomes)
            means.append(TaskMeans(user, servers[allocation.server], allocation, phi, delays))
    return means


def _wave_line(wave: Wave, records: Sequence[TaskRecord], ue_numbers: Mapping[str, int]) -> WaveLine:
    plan = wave.plan
    planned = met = None
    if wave.request is not None:
        planned = achieved_objective(wave.request, _delivered_tasks(wave, records, ue_numbers, planned=True))
        met = achieved_objective(wave.request, _delivered_tasks(wave, records, ue_numbers, planned=False))
    return WaveLine(
        wave=wave.number,
        at_ms=wave.at_ms,
        policy=plan.policy,
        objective=plan.objective,
        bound=plan.bound,
        solver_s=round(plan.wall_s, 3),
        status=plan.status,
        ues=len(plan.ues),
        tasks=len(records),
        at_source=sum(_ran_as_planned(r) for r in records),
        split=sum(r.followed is not None and r.followed.phi_met < 1 for r in records),
        planned=planned,
        met=met,
        why="; ".join(reason for reason in (plan.fallback, plan.untold) if reason),
    )


def plan_lines(run: FleetRun, paces: Mapping[bytes, Pace]) -> list[PlanLine]:
    """Return one line for each UE of each wave, in order. `paces` holds the tasks' speed limits, by offer id."""
    ue_numbers = {address: ue for ue, address in enumerate(run.addresses)}
    lines = []
    for wave in run.waves:
        in_wave = _wave_records(run.records, wave.number)
        for allocation in wave.plan.ues:
            records = [r for r in in_wave if r.ue == ue_numbers[allocation.ue]]
            outcomes = [r.followed for r in records if r.followed is not None]
            task_paces = (paces.get(bytes.fromhex(r.task[2:])) for r in records if r.task)
            speeds = [pace.speed for pace in task_paces if pace is not None and pace.speed is not None]
            reasons_not_split = [f.split for f in outcomes if f.phi_met == 1.0]  # `split` is a sentence
            lines.append(
                PlanLine(
                    wave=wave.number,
                    ue=ue_numbers[allocation.ue],
                    server=allocation.server,
                    tasks=len(records),
                    at_source=sum(_ran_as_planned(r) for r in records),
                    phi=allocation.phi,
                    phi_met=_mean(f.phi_met for f in outcomes),
                    bandwidth_hz=allocation.bandwidth_hz,
                    power_up_uw=allocation.power_up_uw,
                    power_down_uw=allocation.power_down_uw,
                    rate_up=allocation.rate_up,
                    rate_down=allocation.rate_down,
                    speed=allocation.speed,
                    speed_met=_mean(speeds),
                    local_speed=allocation.local_speed,
                    expected_ms={
                        **_mean_delays([allocation.expected_ms._asdict()]),
                        "total": round(allocation.expected_ms.total, 3),
                    },
                    planned_ms=_mean_delays(f.planned_ms for f in outcomes),
                    met_ms=_mean_delays(f.met_ms for f in outcomes),
                    reasons=sorted({*allocation.reasons, *reasons_not_split}),
                )
            )
    return lines
