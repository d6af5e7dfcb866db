"""Runs many simulated schedules, summarises the results, and shrinks failing schedules (ledger.md 19).

A schedule is the settings and faults of one run, and depends only on its number. One command therefore reproduces a
failure, regardless of how many processes the campaign used.
"""

import statistics
from collections.abc import Callable, Iterator, Sequence
from typing import Literal, NamedTuple

import msgspec

from edgora.adapters.workers.process_workers import ProcessWorkers
from edgora.lab.protocol_sim.rollbacks.plans import Plan, draw_plan
from edgora.lab.protocol_sim.rollbacks.world import RollbackWorld
from edgora.lab.protocol_sim.scenarios import Scenario, ScenarioWorld, draw_scenario
from edgora.lab.protocol_sim.schedules import App, Schedule, draw_members_schedule, draw_schedule
from edgora.lab.protocol_sim.signatures import KeyRegistry, StubRegistry
from edgora.lab.protocol_sim.world import Figures, World
from edgora.ports.workers import IN_PROCESS, PieceLost

# A failed run's `rule` is the id of the property that it violated. `Summary` counts these three separately.
_AGREEMENT = "P1"
_DURABILITY = "P3"
_LIVENESS = "P5"

ScheduleKind = Literal["seed", "scenario", "members", "rollbacks"]
"""The method that turns a number into a schedule.

`seed` draws random faults. `scenario` drops the messages that make a view change hard. `members` changes validators.
`rollbacks` takes disks back to earlier moments.
"""


class Job(NamedTuple):
    """One schedule to run."""

    generator: ScheduleKind
    number: int
    app: App = "counter"
    """The application that the simulated ledger runs."""
    real_crypto: bool = False

    def command(self) -> str:
        """Return the command line that reruns only this schedule."""
        flag = {"seed": "--seeds", "scenario": "--scenarios"}.get(self.generator, f"--{self.generator}")
        app = "" if self.app == "counter" else f" --app {self.app}"
        crypto = " --real-crypto" if self.real_crypto else ""
        return f"edgora sim {flag} {self.number}..{self.number}{app}{crypto}"

    def schedule(self) -> Schedule:
        """Return the schedule that the number seeds. It does not apply to a `scenario` or `rollbacks` job."""
        return (
            draw_members_schedule(self.number) if self.generator == "members" else draw_schedule(self.number, self.app)
        )


class SeedResult(Figures, frozen=True, kw_only=True):
    job: Job
    options: str = ""
    """The schedule as JSON if the run failed, and empty otherwise."""


class Summary(msgspec.Struct, frozen=True, kw_only=True):
    """The statistics of a campaign."""

    schedules: int
    events_min: int
    events_median: int
    events_total: int
    blocks_min: int
    blocks_total: int
    views_total: int
    answered_total: int
    forks: int
    """This field and the next three count the failed runs, by the property that they violated."""
    lost_commits: int
    stuck: int
    other: int
    seconds: float
    rate_per_minute: float


def jobs_of(
    generator: ScheduleKind, numbers: Sequence[int], app: App = "counter", *, real_crypto: bool = False
) -> list[Job]:
    return [Job(generator, number, app, real_crypto) for number in numbers]


def build_world(job: Job, options: Schedule | None = None) -> World:
    """Build the simulation of a job. `options`, if given, is a schedule to run in place of the job's own."""
    registry = KeyRegistry() if job.real_crypto else StubRegistry()
    if job.generator == "scenario":
        return ScenarioWorld(draw_scenario(job.number), registry)
    if job.generator == "rollbacks":
        return RollbackWorld(draw_plan(job.number), registry)
    options = options or job.schedule()
    if options.app == "market":
        from edgora.lab.protocol_sim.market.on_ledger import MarketWorldLoad

        return World(options, registry, MarketWorldLoad(options, registry))
    return World(options, registry)


def to_json(options: Schedule | Scenario | Plan) -> str:
    """Return the schedule, scenario or plan as one line of JSON."""
    return msgspec.json.encode(options).decode()


def run_job(job: Job, options: Schedule | None = None, tell: Callable[[str], None] | None = None) -> SeedResult:
    """Run a schedule to its end or to the first violation. `tell` is called with each line of the run's log."""
    world = build_world(job, options)
    world.log = tell
    report = world.run()
    schedule: Schedule | Scenario | Plan = world.scenario if isinstance(world, ScenarioWorld) else world.options
    if isinstance(world, RollbackWorld):
        schedule = world.plan
    figures = {name: getattr(report, name) for name in Figures.__struct_fields__}
    return SeedResult(job=job, options=to_json(schedule) if report.rule else "", **figures)


def campaign(jobs: Sequence[Job], workers: int) -> Iterator[SeedResult]:
    """Run the jobs and yield each result as it completes. With one worker, the results are in job order."""
    pool = IN_PROCESS if workers <= 1 else ProcessWorkers(workers)
    for _, result in pool.run(run_job, jobs):
        if isinstance(result, PieceLost):  # the job's worker process died
            raise result
        yield result


def summarise(outcomes: Sequence[SeedResult], seconds: float) -> Summary:
    """Compute the statistics of `outcomes`, which must not be empty."""
    events = [outcome.events for outcome in outcomes]
    blocks = [outcome.blocks for outcome in outcomes]
    rules = [outcome.rule for outcome in outcomes if outcome.rule]
    return Summary(
        schedules=len(outcomes),
        events_min=min(events),
        events_median=int(statistics.median(events)),
        events_total=sum(events),
        blocks_min=min(blocks),
        blocks_total=sum(blocks),
        views_total=sum(outcome.views for outcome in outcomes),
        answered_total=sum(outcome.answered for outcome in outcomes),
        forks=rules.count(_AGREEMENT),
        lost_commits=rules.count(_DURABILITY),
        stuck=rules.count(_LIVENESS),
        other=sum(rule not in {_AGREEMENT, _DURABILITY, _LIVENESS} for rule in rules),
        seconds=round(seconds, 3),
        rate_per_minute=round(60 * len(outcomes) / max(seconds, 1e-9), 1),
    )


# ---- shrinking -------------------------------------------------------------------------------------------------------


def shrink(job: Job, rule: str, progress: Callable[[str], None] = lambda _: None) -> Schedule:
    """Greedily simplify the job's schedule for as long as the run still violates `rule`. Return the result."""
    best = job.schedule()

    def still_fails(options: Schedule) -> bool:
        return run_job(job, options).rule == rule

    changed = True
    while changed:
        changed = False
        for variant in _simplifications(best):
            if still_fails(variant):
                best, changed = variant, True
                progress(
                    f"{len(best.faults)} faults, behaviours {best.behaviours}, drop {best.drop}, {best.safety_ms} ms"
                )
                break
    return best


def _simplifications(options: Schedule) -> Iterator[Schedule]:
    """Yield variants of `options` with one simplification each, the largest simplifications first."""
    replace = msgspec.structs.replace
    faults = options.faults
    if len(faults) > 1:
        half = len(faults) // 2
        yield replace(options, faults=faults[:half])
        yield replace(options, faults=faults[half:])
    for i in range(len(faults)):
        yield replace(options, faults=faults[:i] + faults[i + 1 :])
    for behaviour in options.behaviours:
        yield replace(options, behaviours=tuple(b for b in options.behaviours if b != behaviour))
    if options.byzantine is not None and not options.behaviours:
        yield replace(options, byzantine=None)
    if options.dead:
        yield replace(options, dead=())
    for i in range(len(options.changes)):
        yield replace(options, changes=options.changes[:i] + options.changes[i + 1 :])
    defaults = Schedule(seed=0)
    # Reset one setting to its default.
    for name in ("drop", "duplicate", "burst", "skew_ms", "drift_ppm", "sync_ms", "verify_ms", "stranger", "delay_ms"):
        variant = replace(options, **{name: getattr(defaults, name)})
        if variant != options:
            yield variant
    if options.safety_ms > 1_000:
        yield replace(options, safety_ms=options.safety_ms // 2)
