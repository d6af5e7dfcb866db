"""The record of a live run, as a run in virtual time gives it: what became of each task, and what that took."""

import statistics
from collections.abc import Iterable, Mapping, Sequence

from edgora.allocator.live import LiveRound
from edgora.allocator.outcomes import RunOutcome, TaskOutcome
from edgora.deploy.accounts import Accounts
from edgora.deploy.load import Load, uncounted
from edgora.deploy.reports.ledger_events import TimedEvent, of_kind
from edgora.deploy.reports.run import Report
from edgora.market.model.rules import GWEI
from edgora.node.runs.pacing import Pace
from edgora.wire.market.events import AuditDrawn, ResultFiled, RoundOpened, TaskAssigned
from edgora.wire.market.work import PPM, WorkRoundOpened

__all__ = ["outcome_of"]


def outcome_of(load: Load, report: Report, events: Sequence[TimedEvent], paces: Mapping[bytes, Pace]) -> RunOutcome:
    """Return the record of the finished run. Call it once. Tasks that were meant to be refunded do not count."""
    by_offer: dict[bytes, TaskOutcome] = {}
    for record in report.records:
        task = load.task(record)
        task.source, task.latency_ms = record.source, record.seen_ms.get("delivered")
        task.handed_over = task.latency_ms is not None and record.delivered_by not in {None, record.source}
        if record.task is not None:
            by_offer[bytes.fromhex(record.task[2:])] = task
        if record.followed is not None and record.followed.local_fuel:
            load.accounts.computed_locally(task, record.followed.local_fuel, record.followed.local_speed)
        if load.roaming is None:
            for direction, ms in record.air_ms.items():
                load.book_air_time(record, ms, direction == "upload", None)
    _enter_values(by_offer, events)
    _book_runs(load.accounts, by_offer, events, paces)
    policy = load.scenario.policy
    outcome = RunOutcome(
        policy=policy,
        tasks=[load.task(record) for record in report.records if record.fate == "settle"],
        rounds=len(report.rounds),
        rounds_decided=sum(line.winner_server is not None and line.winner == policy for line in report.rounds),
        more=_papers_figures(report, events),
    )
    return load.accounts.close(outcome)


def _book_runs(
    accounts: Accounts, tasks: Mapping[bytes, TaskOutcome], events: Sequence[TimedEvent], paces: Mapping[bytes, Pace]
) -> None:
    """Charge the servers for every run, in time or late, and for every audit."""
    fuel: dict[bytes, int] = {}
    for _, filed in of_kind(events, ResultFiled):
        fuel[filed.offer_id], pace = filed.fuel_used, paces.get(filed.offer_id)
        task = tasks.get(filed.offer_id) or uncounted(0)
        accounts.computed(task, filed.executor, filed.fuel_used, None if pace is None else pace.speed)
    for _, drawn in of_kind(events, AuditDrawn):
        for auditor in drawn.auditors:
            task = tasks.get(drawn.offer_id) or uncounted(0)
            accounts.computed(task, auditor.server, fuel.get(drawn.offer_id, 0))


def _enter_values(tasks: Mapping[bytes, TaskOutcome], events: Sequence[TimedEvent]) -> None:
    """Enter each task's last executor, and what the pair was worth in its round."""
    rounds = {opened.instance.round: LiveRound(opened.instance) for _, opened in of_kind(events, RoundOpened)}
    for _, assigned in of_kind(events, TaskAssigned):
        if (task := tasks.get(assigned.offer_id)) is not None:
            live = rounds[assigned.round]
            i = [server.id for server in live.instance.servers].index(assigned.executor)
            j = [open_task.offer_id for open_task in live.instance.tasks].index(assigned.offer_id)
            task.executor, task.value_gwei = assigned.executor, int(live.worth[i, j]) / GWEI


def _papers_figures(report: Report, events: Sequence[TimedEvent]) -> dict[str, float | None]:
    """Return the measures of the papers that took part, under the names that virtual time gives them."""
    figures: dict[str, float | None] = {}
    if report.waves:
        figures["plan_objective"] = _mean(wave.objective for wave in report.waves)
        figures["plan_met_objective"] = _mean(wave.met for wave in report.waves)
    if report.privacy:  # the run's own policy comes first
        figures |= {f"mining_{name}": getattr(report.privacy[0], name) for name in ("reward", "privacy", "cost")}
    if report.miners:
        races = [opened for _, opened in of_kind(events, WorkRoundOpened)]
        # Grants are proposed for the reputations of the round before.
        ranked = [dict(race.trusted) for race in (races[0], *races[:-1])]
        figures["grants_reputation"] = _mean(
            statistics.fmean([trust[server] / PPM for server, _ in race.grants], [power for _, power in race.grants])
            for race, trust in zip(races, ranked, strict=True)
        )
        reputations = [miner.reputation for miner in report.miners]
        figures |= {"reputation_least": min(reputations), "reputation_most": max(reputations)}
    return figures


def _mean(values: Iterable[float | None]) -> float | None:
    known = [value for value in values if value is not None]
    return statistics.fmean(known) if known else None
