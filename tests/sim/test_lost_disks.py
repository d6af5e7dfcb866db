"""Validators that start without their log: new ones vote at once, and restored ones in a new epoch (ledger.md 12)."""

from itertools import product

import pytest
from msgspec.structs import replace

from edgora.lab.protocol_sim import campaign
from edgora.lab.protocol_sim.rollbacks.plans import KINDS, TRICKS, Plan, draw_plan
from edgora.lab.protocol_sim.schedules import Fault, Schedule
from edgora.lab.protocol_sim.world import World
from support.plugins.sizes import sampled, sized


def schedule(seed: int, n: int, upgrade_ms: int) -> World:
    """Views change all the time, so that a lost log held promises about some of them.

    upgrade_ms: when each validator files a transaction, as the nodes of validators do.
    """
    cuts = tuple(Fault(at, "nemesis:first_commit", 0, 300, "cut") for at in range(300, 3_000, 300))
    options = Schedule(seed=seed, n=n, safety_ms=4_000, timeout_ms=200, ops_per_s=20, delay_ms=(1, 40), faults=cuts)
    return World(replace(options, upgrade_ms=upgrade_ms))


def check(world: World) -> None:
    report = world.run()
    assert not report.rule, f"{report.rule}: {report.detail}\n{report.states}"


def check_rollbacks(seeds) -> list[str]:
    outcomes = [campaign.run_job(job) for job in campaign.jobs_of("rollbacks", seeds)]
    for outcome in outcomes:
        assert not outcome.rule, f"{outcome.rule}: {outcome.detail}\nrepeat with: {outcome.job.command()}"
    return [outcome.ending for outcome in outcomes]


def kinds_in(plan: Plan) -> set[object]:
    flags = {
        name for name in ("begins_epoch", "changes_views", "too_few_first", "has_long_logs") if getattr(plan, name)
    }
    faulty = () if plan.schedule.byzantine is None else (*plan.tricks, plan.silence)
    count, honest = len(plan.blows[0].victims), plan.schedule.n - bool(faulty)
    return {(plan.kind, "all" if count == honest else min(count, 2)), plan.schedule.n, *faulty, *flags}


def covering_seeds() -> list[int]:
    """Each way to start with one, several and all validators, each trick, and each circumstance."""
    shown = {seed: kinds_in(draw_plan(seed)) for seed in range(200)}
    missing, seeds = set().union(*shown.values()), []
    assert missing >= {*TRICKS, *product(KINDS, (1, 2, "all"))}
    while missing:
        seeds.append(max(shown, key=lambda seed: len(shown[seed] & missing)))
        missing -= shown[seeds[-1]]
    return seeds


@pytest.mark.slow
def test_p13_a_consortium_survives_every_kind_of_rollback() -> None:
    endings = check_rollbacks(sized(covering_seeds(), range(200)))
    assert {ending.partition(": ")[2] for ending in endings} >= {"went on", "restarted"}
    assert {ending for ending in endings if ending.startswith("crash")} == {"crash: went on"}


@pytest.mark.parametrize("seed", sampled(range(4), 4))
@pytest.mark.slow
def test_new_validators_vote_also_those_that_start_late_or_are_killed_as_they_start(seed: int) -> None:
    world = schedule(seed, n=4, upgrade_ms=3_000)
    for host in world.hosts:
        host.disk.has_complete_log = False
    late, killed = world.machines[seed % 4][0], world.machines[(seed + 1) % 4][0]
    for host, at, ms in ((late, 21, 1_500), (killed, 25 + 10 * seed, 1), (killed, 1_000, 1)):
        world.at(at, host.crash)
        world.at(at + ms, host.boot)
    check(world)
    assert all(host.disk.has_complete_log and host.status().waiting.code != "lost_log" for host in world.hosts)
