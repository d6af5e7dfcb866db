"""The ledger core under seeded faults: a bounded share of what `edgora sim` and `mutants.py` run in full (ledger.md 19)."""

import json
import os
import subprocess
import sys

import pytest
import typer
from msgspec.structs import replace

from edgora.lab.protocol_sim import campaign
from edgora.lab.protocol_sim.schedules import BEHAVIOURS, FAULT_KINDS, NEMESES, Schedule, draw_schedule
from edgora.lab.protocol_sim.world import World
from edgora.wire.versions import NEWEST_VERSION
from support.plugins.sizes import sampled, sized


def run(generator, numbers, **kind):
    """Outcomes of schedules; the assertion message is the command that repeats the first failure."""
    outcomes = [campaign.run_job(job) for job in campaign.jobs_of(generator, numbers, **kind)]
    for outcome in outcomes:
        assert not outcome.rule, f"{outcome.rule}: {outcome.detail}\nrepeat with: {outcome.job.command()}"
    return outcomes


def covering():
    """A few seeds in which every fault and every lie happens, in consortia of every size."""
    shown = {}
    for seed in range(300):
        options = draw_schedule(seed)
        shown[seed] = {options.n, options.calm, *options.behaviours, *(fault.kind for fault in options.faults)}
    missing = set().union(*shown.values())
    assert missing >= {*BEHAVIOURS, *FAULT_KINDS, *(f"nemesis:{moment}" for moment in NEMESES)}
    while missing:
        seed = max(shown, key=lambda seed: len(shown[seed] & missing))
        missing -= shown[seed]
        yield seed


@pytest.mark.slow
def test_long_schedules_keep_every_property():
    outcomes = run("seed", covering())
    assert all(outcome.events >= 1_000 for outcome in outcomes)
    assert all(outcome.blocks >= 20 for outcome in outcomes)


@pytest.mark.slow
def test_no_answer_is_owed_to_a_sender_that_the_ledger_no_longer_knows():
    assert len(run("seed", [4200281], app="market")) == 1


@pytest.mark.slow
@pytest.mark.parametrize("version", sampled(range(2, NEWEST_VERSION - 1), 2))
def test_a_ledger_of_old_rules_is_upgraded_under_faults(version):
    """The schedules themselves start at most one version back, and their reference does not know version 1."""
    world = World(replace(draw_schedule(2), version=version, upgrade_ms=0))
    world.run()
    assert world.reference.upgrades[-1].version == NEWEST_VERSION


@pytest.mark.slow
def test_found_seeds_stay_found():
    """Seed 209: a Byzantine primary ordered a lane out of order; the client has to fill the number anew.

    Scenario 3002536: a late message brings one backup a transaction that nobody else has, in the place of the client's new one.

    Scenario 3003415: a replica commits by the certificate of a block that it has, while one between is missing, and restarts.

    Seed 941329: the replicas that are ahead restart at their checkpoint, and no block follows without those that lag.

    Seed 2001512: a twin shows a lagging replica other blocks for heights whose votes the others have dropped.

    Seed 2011716: all crash, and then the primary proposes another block. Nobody has its signature on the first any more.
    """
    run("seed", [209, 941_329, 2_001_512, 2_011_716])
    run("scenario", [3_002_536, 3_003_415])


def test_p8_an_equivocation_that_replicas_could_prove_and_do_not_is_a_finding(monkeypatch):
    monkeypatch.setattr("edgora.ledger.agreement.evidence._store", lambda _replica, _item: False)
    assert campaign.run_job(campaign.Job("seed", 2_001_512)).rule == "P8"


@pytest.mark.parametrize("numbers", [range(6), *sized([], [range(6, 100)])], ids=str)
def test_phase_aware_scenarios_keep_every_property(numbers):
    outcomes = run("scenario", numbers)
    assert sum(outcome.views for outcome in outcomes) > 2 * len(numbers)  # views really change


@pytest.mark.slow
def test_p12_validators_change_while_everything_goes_wrong():
    """P12."""
    outcomes = run("members", sampled((12, 306)))
    assert all(outcome.blocks >= 20 for outcome in outcomes)


@pytest.mark.slow
def test_the_market_keeps_its_promises_on_a_faulty_ledger():
    outcomes = run("seed", range(3), app="market")
    assert sum(outcome.answered for outcome in outcomes) > 100


@pytest.mark.slow
def test_a_schedule_with_real_signatures():
    run("seed", [1], real_crypto=True)


def test_p10_a_fault_free_run_is_frugal_and_never_changes_its_view():
    report = World(Schedule(seed=11, safety_ms=4_000, ops_per_s=20)).run()
    assert not report.rule
    assert report.answered > 40


@pytest.mark.slow
def test_p9_a_seed_gives_one_trace_in_every_process():
    """The same schedule, another process, another order of every set and of nothing that matters."""
    script = (
        "from edgora.lab.protocol_sim import campaign as c\n"
        "print(c.run_job(c.Job('seed', 7)).trace, c.run_job(c.Job('scenario', 7)).trace)"
    )
    done = subprocess.run(
        [sys.executable, "-c", script],
        env={**os.environ, "PYTHONHASHSEED": "4242"},
        capture_output=True,
        text=True,
        check=True,
    )
    here = [campaign.run_job(campaign.Job(kind, 7)).trace for kind in ("seed", "scenario")]
    assert done.stdout.split() == here
    assert here[0] != campaign.run_job(campaign.Job("seed", 8)).trace


def test_shrinking_keeps_the_failure_and_drops_the_rest(monkeypatch):
    """The shrinker is shown a world that fails iff its options still hold one crash."""
    job = next(
        j
        for j in campaign.jobs_of("seed", range(200))
        if any(f.kind == "crash" for f in draw_schedule(j.number).faults)
    )

    def fake(_job, options=None, tell=None):
        broken = any(fault.kind == "crash" for fault in (options or draw_schedule(job.number)).faults)
        return campaign.SeedResult(
            job=job, events=1, blocks=1, views=0, answered=0, seconds=0.0, trace="", rule="P1" if broken else ""
        )

    monkeypatch.setattr(campaign, "run_job", fake)
    small = campaign.shrink(job, "P1")
    assert [fault.kind for fault in small.faults] == ["crash"]
    assert small.byzantine is None
    assert small.drop == small.duplicate == small.burst == 0


@pytest.mark.slow
def test_several_processes_find_the_same():
    jobs = campaign.jobs_of("scenario", range(2))
    found = campaign.campaign(jobs, 2)
    assert {outcome.trace for outcome in found} == {campaign.run_job(job).trace for job in jobs}


@pytest.mark.slow
def test_the_verb_prints_one_document_and_one_command_for_each_failure(monkeypatch):
    from typer.testing import CliRunner

    from edgora.cli.measure import sim

    verb = typer.Typer()
    sim.app_commands(verb)
    clean = CliRunner().invoke(verb, ["--seeds", "5..5", "--scenarios", "0..1", "--jobs", "1", "--json"])
    document = json.loads(clean.stdout)
    assert clean.exit_code == 0
    assert document["failures"] == []
    assert document["seeds"]["schedules"] == 1
    assert document["scenarios"]["schedules"] == 2
    assert document["seeds"]["forks"] == document["seeds"]["lost_commits"] == document["seeds"]["stuck"] == 0
    assert CliRunner().invoke(verb, ["--seeds", "5..4"]).exit_code == 2
    assert CliRunner().invoke(verb, ["--app", "chess"]).exit_code == 2

    def broken(job, *_):
        return campaign.SeedResult(
            job=job,
            events=1,
            blocks=1,
            views=0,
            answered=0,
            seconds=0.0,
            trace="",
            rule="P1",
            detail="two blocks",
            options="{}",
        )

    monkeypatch.setattr(campaign, "run_job", broken)
    failed = CliRunner().invoke(verb, ["--seeds", "5..5", "--jobs", "1", "--json"])
    assert failed.exit_code == 1
    assert json.loads(failed.stdout)["failures"][0]["repeat"] == "edgora sim --seeds 5..5"
