"""The record of a live run, as a run in virtual time gives it: what became of each task, and what that took."""

import math
import statistics
from collections.abc import Mapping, Sequence
from itertools import pairwise

from edgora.allocator.live import LiveRound
from edgora.allocator.outcomes import RunOutcome, TaskOutcome, mean_of_known
from edgora.deploy.load import Load, uncounted
from edgora.deploy.misses import LEFT_BY_POLICY, WRONG_RESULT, passed_over
from edgora.deploy.reports.ledger_events import TimedEvent, of_kind
from edgora.deploy.reports.run import Report
from edgora.market.model.rules import GWEI
from edgora.node.runs.pacing import Pace
from edgora.ue.records import TaskRecord
from edgora.wire.market.events import ResultFiled, RoundClosed, RoundOpened, TaskAssigned, TaskOpened
from edgora.wire.market.work import PPM, WorkRoundOpened

_QUICK_REFUSAL_MS = 1_000
"""A task that is refused for its deadline only later than this has lost its time to busy nodes."""


def outcome_of(
    load: Load, records: Sequence[TaskRecord], events: Sequence[TimedEvent], paces: Mapping[bytes, Pace]
) -> RunOutcome:
    """Return the record of the finished run. Call it once. Tasks that were meant to be refunded do not count."""
    by_offer: dict[bytes, TaskOutcome] = {}
    for record in records:
        task = load.task(record)
        if record.task is not None:
            by_offer[bytes.fromhex(record.task[2:])] = task
        if not load.scenario.workloads:
            _enter_phone(load, task, record)
        elif record.task is None and record.executor is not None:
            _enter_call(load, task, record.executor)
        elif record.task is None:  # no server took it
            task.order_ms, task.certify_ms = max(0.0, task.certify_ms - task.queue_ms), 0.0
            if task.reason == "DEADLINE_TOO_SOON" and task.order_ms > max(_QUICK_REFUSAL_MS, task.deadline_ms / 2):
                task.reason = "PLATFORM_TOO_SLOW"
    _enter_values(by_offer, events)
    if load.scenario.policy:
        _enter_passed_over(by_offer, events)
    _book_runs(load, by_offer, events, paces)
    _enter_stages(load, by_offer, events)
    for record in records:
        task = load.task(record)
        if record.verified is False:
            task.latency_ms, task.reason = None, WRONG_RESULT if record.code == "OK" else record.code or ""
        load.accounts.judge(task)
    policy, rounds = load.scenario.policy, [closed for _, closed in of_kind(events, RoundClosed)]
    outcome = RunOutcome(
        policy=policy,
        tasks=[load.task(record) for record in records if record.fate == "settle"],
        rounds=len(rounds),
        rounds_decided=sum(closed.winner is not None and closed.policy == policy for closed in rounds),
    )
    return load.accounts.close(outcome)


def _enter_phone(load: Load, task: TaskOutcome, record: TaskRecord) -> None:
    """Enter what the phone saw of a kernel's task. For a workload's, `ue.jobs` has done that."""
    task.source, task.latency_ms = record.source, record.seen_ms.get("delivered")
    task.handed_over = task.latency_ms is not None and record.delivered_by not in {None, record.source}
    task.fuel, task.offloaded = record.fuel_used, 1.0
    task.upload_ms, task.download_ms = record.air_ms.get("upload", 0.0), record.air_ms.get("download", 0.0)
    if (followed := record.followed) is not None and followed.local_fuel:
        load.accounts.computed_locally(task, followed.local_fuel, followed.local_speed)
        task.fuel, task.offloaded = task.fuel + followed.local_fuel, followed.phi_met
        task.local_ms = record.seen_ms["delivered"] - record.seen_ms["received"]
    ended_ms = task.latency_ms or record.seen_ms.get("ended", 0)
    task.certify_ms = max(0.0, ended_ms - task.upload_ms - task.download_ms - task.local_ms)
    task.order_ms = max(0.0, record.seen_ms.get("ordered", 0) - task.upload_ms)
    if load.roaming is None:
        load.accounts.sent(task, task.upload_ms)
        load.accounts.received(task, task.download_ms)


def _enter_call(load: Load, task: TaskOutcome, server: int) -> None:
    """Enter the server's side of a call in a channel, which the ledger knows only as a part of its pack."""
    job = load.arrivals[task.task].job
    assert job is not None
    part = job.part(task.offloaded)
    task.executor, task.run_ms = server, max(0.0, task.certify_ms - task.order_ms - task.queue_ms)
    task.certify_ms, task.compute_ms = 0.0, _compute_ms(load, server, part.fuel, None)
    task.value_gwei = load.accounts.value_gwei(part.fuel, 0, part.fine_price, server, server)
    load.accounts.computed(task, server, part.fuel)


def _compute_ms(load: Load, server: int, fuel: int, pace: int | None) -> float:
    scenario = load.scenario
    return (
        1000 * fuel / (pace or (scenario.enforce and scenario.server(server).speed) or scenario.virtual.processor_speed)
    )


def _book_runs(
    load: Load, tasks: Mapping[bytes, TaskOutcome], events: Sequence[TimedEvent], paces: Mapping[bytes, Pace]
) -> None:
    """Charge the servers for every run, in time or late. The calls of packs are booked already."""
    has_packs = any(workload.channel for workload in load.scenario.workloads)
    for _, filed in of_kind(events, ResultFiled):
        if filed.offer_id in tasks or not has_packs:
            task, fuel = tasks.get(filed.offer_id) or uncounted(0), filed.fuel_used * load.scenario.fuel_scale
            pace = paces[filed.offer_id].speed if filed.offer_id in paces else None
            task.compute_ms = _compute_ms(load, filed.executor, fuel, pace)
            load.accounts.computed(task, filed.executor, fuel, pace)


def _enter_stages(load: Load, tasks: Mapping[bytes, TaskOutcome], events: Sequence[TimedEvent]) -> None:
    """Divide each task's time at the platform, all of which is in `certify_ms` so far, by the ledger's events."""
    opened = {event.offer_id: at_ms for at_ms, event in of_kind(events, TaskOpened)}
    assigned: dict[bytes, int] = {event.offer_id: at_ms for at_ms, event in of_kind(events, TaskAssigned)}
    filed = {event.offer_id: at_ms for at_ms, event in of_kind(events, ResultFiled)}
    for offer_id in tasks.keys() & opened.keys():
        task, opened_ms = tasks[offer_id], opened[offer_id]
        began_ms = opened_ms - task.order_ms
        if load.roaming is not None:
            began_ms = load.roaming.start_unix_ms + task.arrival_ms + task.parents_ms + task.upload_ms
        marks = (began_ms, opened_ms, assigned.get(offer_id, math.inf), filed.get(offer_id, math.inf), math.inf)
        since_ms = [min(task.certify_ms, max(0.0, at_ms - began_ms)) for at_ms in marks]
        task.order_ms, task.queue_ms, task.run_ms, task.certify_ms = (end - start for start, end in pairwise(since_ms))


def _enter_values(tasks: Mapping[bytes, TaskOutcome], events: Sequence[TimedEvent]) -> None:
    """Enter each task's last executor, and what the pair was worth in its round."""
    rounds = {opened.instance.round: LiveRound(opened.instance) for _, opened in of_kind(events, RoundOpened)}
    for _, assigned in of_kind(events, TaskAssigned):
        if (task := tasks.get(assigned.offer_id)) is not None:
            live = rounds[assigned.round]
            i = [server.id for server in live.instance.servers].index(assigned.executor)
            j = [open_task.offer_id for open_task in live.instance.tasks].index(assigned.offer_id)
            task.executor, task.value_gwei = assigned.executor, int(live.worth[i, j]) / GWEI


def _enter_passed_over(tasks: Mapping[bytes, TaskOutcome], events: Sequence[TimedEvent]) -> None:
    instances = {opened.instance.round: opened.instance for _, opened in of_kind(events, RoundOpened)}
    for _, closed in of_kind(events, RoundClosed):
        instance = instances.get(closed.round)  # a running platform may have opened it before the run
        for offer_id in tasks.keys() & (passed_over(instance, closed.choices) if instance else ()):
            tasks[offer_id].reason = tasks[offer_id].reason or LEFT_BY_POLICY


def papers_figures(report: Report, events: Sequence[TimedEvent]) -> dict[str, float | None]:
    """Return the measures of the papers that took part, under the names that virtual time gives them."""
    figures: dict[str, float | None] = {}
    if report.waves:
        figures["plan_objective"] = mean_of_known(wave.objective for wave in report.waves)
        figures["plan_met_objective"] = mean_of_known(wave.met for wave in report.waves)
    if report.privacy:  # the run's own policy comes first
        figures |= {
            f"mining_{name}": getattr(report.privacy[0], name) for name in ("reward", "privacy", "guessed", "cost")
        }
    if report.miners:
        races = [opened for _, opened in of_kind(events, WorkRoundOpened)]
        # Grants are proposed for the reputations of the round before.
        ranked = [dict(race.trusted) for race in (races[0], *races[:-1])]
        figures["grants_reputation"] = mean_of_known(
            statistics.fmean([trust[server] / PPM for server, _ in race.grants], [power for _, power in race.grants])
            for race, trust in zip(races, ranked, strict=True)
        )
        reputations = [miner.reputation for miner in report.miners]
        figures |= {"reputation_least": min(reputations), "reputation_most": max(reputations)}
    return figures
