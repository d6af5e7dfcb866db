"""The ledger's properties by their names, each where it is most in danger (ledger.md 19).

Every schedule checks all of them. Here each one meets the faults that are made for it, and where it cannot hold, the check has
to say so. P3 is in test_log_truncation, P4 and P6 in test_sim_parts, P9 and P10 in test_simulation, P11 with real disks in
test_consensus_cluster.
"""

import pytest

from edgora.lab.protocol_sim.machines.host import Host
from edgora.lab.protocol_sim.schedules import Fault, Schedule
from edgora.lab.protocol_sim.violation import Violation
from edgora.lab.protocol_sim.workload.history import check_proofs
from edgora.lab.protocol_sim.world import World


def held(**faults) -> World:
    """A world after a schedule in which every property held."""
    world = World(Schedule(safety_ms=6_000, ops_per_s=9, **faults))
    report = world.run()
    assert not report.rule, f"{report.rule}: {report.detail}"
    return world


class Twins(World):
    """Validators 0 and 1 have a second machine each: one more than four can bear. Nothing goes from {0, 1, 2} to {0', 1', 3}."""

    def __init__(self, *, watched: bool) -> None:
        """watched: whether a fork is a finding."""
        super().__init__(Schedule(seed=5, byzantine=0, behaviours=("twin",), safety_ms=3_000))
        self.watched, self.parted = watched, True
        self.stopped: set[str] = set()
        one = self.machines[1][0]
        one.conduct = None
        other = Host(self, "1'", one.config, one.signer, self.registry, self.load.application, None, one.index)
        self.machines[1].append(other)
        self.hosts.append(other)
        self.correct.remove(one)

    def twin_sides(self) -> int:
        return -1

    def passes(self, host, receiver, _message) -> bool:
        return not self.parted or self._other_side(host) == self._other_side(receiver)

    @staticmethod
    def _other_side(host) -> bool:
        return host.name.endswith("'") or host.index == 3

    def published(self, host, executed) -> None:
        if self.watched:
            super().published(host, executed)

    def alarmed(self, host, text) -> None:
        self.stopped.add(host.name)


def test_p1_a_liar_cannot_fork_the_chain() -> None:
    world = held(seed=1, byzantine=0, behaviours=("equivocate", "selective_commit", "twin"))
    assert world.views  # the liar lost its reign


def test_p1_a_fork_would_be_found() -> None:
    assert Twins(watched=True).run().rule == "P1"


def test_p2_only_valid_blocks_are_committed() -> None:
    held(seed=2, byzantine=0, behaviours=("bad_blocks", "malleate", "foreign"), stranger=True)


def test_p5_work_goes_on_once_faults_end() -> None:
    faults = (
        Fault(500, "split", 0b0011, 3_000),
        Fault(2_000, "crash_all", 0b1111, 1_500),
        Fault(4_000, "flap", 1, 1_900),
    )
    held(seed=3, drop=200, faults=faults)
    assert World(Schedule(seed=3, safety_ms=3_000, dead=(1, 2))).run().rule == "P5", "two of four cannot go on"


def test_p7_answers_are_proven_to_strangers() -> None:
    world = held(seed=4, drop=50)
    world.reference.validator_sets = [
        epoch[::-1] for epoch in world.reference.validator_sets
    ]  # a consortium that signed none of it
    with pytest.raises(Violation, match="P7"):
        check_proofs(world, world.load.operations)


@pytest.mark.parametrize("paused_ms", [0, 2_500])
def test_p8_whoever_forks_the_chain_is_named_and_nobody_else(paused_ms: int) -> None:
    """While a twin that leads is paused, its side changes the view. Then the two histories are of different views."""
    world = Twins(watched=False)
    for host in world.hosts:
        host.boot()
    world.load.start(world)
    world.run_until(500)
    world.machines[0][1].pause(500 + paused_ms)
    world.run_until(5_000)
    two, three = (world.machines[index][0] for index in (2, 3))
    assert (two.status().view, three.status().view) == (0, int(paused_ms > 0))
    assert not two.status().evidence
    world.parted = False
    assert world.run_until(15_000, lambda: all(len(host.status().evidence) >= 2 for host in (two, three)))
    world.run_until(25_000)
    for host in (two, three):
        assert sorted(item.accused for item in host.status().evidence) == [0, 1]
    assert world.stopped >= {"2", "3"}, "nobody correct goes on with one of two histories"


@pytest.mark.parametrize("n", [4, 5, 7])
def test_p8_a_primary_that_proposes_two_blocks_is_convicted_at_once(n: int) -> None:
    """Each replica is shown one of them. Every schedule checks besides that nobody correct is accused."""
    for seed in range(5):
        options = Schedule(seed=seed, n=n, byzantine=0, behaviours=("equivocate",), drop=seed % 2 * 100, ops_per_s=9)
        world = World(options)
        world.start()
        assert world.run_until(
            2 * options.timeout_ms, lambda w=world: any(h.up and h.status().evidence for h in w.live)
        )
