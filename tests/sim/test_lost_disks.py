"""Validators that start without a log: new ones vote at once, one that lost its disk never again (ledger.md 12)."""

import pytest
from msgspec.structs import replace

from edgora.lab.protocol_sim.schedules import Fault, Schedule
from edgora.lab.protocol_sim.world import World
from support.plugins.sizes import sampled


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


@pytest.mark.slow
@pytest.mark.parametrize("seed", sampled(range(4), 4))
def test_a_validator_restored_from_its_keys_alone_contradicts_nothing_that_it_signed(seed: int) -> None:
    world = schedule(seed, n=7, upgrade_ms=100)
    host = world.machines[2][0]
    for at in (1_000, 1_700, 2_500, 3_100):
        world.at(at, host.lose_disk)
        world.at(at + 1, host.boot)
    check(world)
    assert host.status().waiting.code == "lost_log"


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
