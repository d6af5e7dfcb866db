"""Turns a seed into a schedule: all the settings and faults of one simulated run (ledger.md 19).

At most one replica is Byzantine. Any number of replicas may crash, pause or be partitioned for a while during the
safety phase, the first part of a run. After it, at most f = `max_faulty(n)` of the n replicas are Byzantine or dead.
"""

import random
from typing import Literal

import msgspec

from edgora.wire.ledger.blocks import max_faulty
from edgora.wire.versions import NEWEST_VERSION

App = Literal["counter", "market"]

BEHAVIOURS = (
    "equivocate",
    "silent_primary",
    "few_backups",
    "selective_commit",
    "stale_view_change",
    "forged_view_change",
    "huge_views",
    "garbage",
    "bad_blocks",
    "withhold",
    "lying_sync",
    "foreign",
    "malleate",
    "slow_drip",
    "twin",
    "lying_disk",
)
"""The ways in which a Byzantine replica can misbehave.

All but the last two are methods of `Byzantine`, with a leading underscore. `twin` runs a second machine with the same
key. `lying_disk` runs an honest replica on a disk that loses synced records in a crash.
"""

FAULT_KINDS = (
    "crash",
    "crash_all",
    "pause",
    "split",
    "one_way",
    "flap",
    "slow_disk",
    "starve",
    "old_votes_last",
    "few_commits",
    "half_merged",
)
"""The faults that start at a fixed time. `FaultInjector` injects them, and `Network` implements the network faults.

`starve` drops the block bodies sent to a validator, and `old_votes_last` delays the votes sent to it. With
`few_commits`, COMMIT votes reach one validator fewer than a quorum.
In `half_merged`, a machine's store is busy merging blocks, so snapshots stay unwritten until the machine crashes.
"""

NEMESES = ("first_commit", "first_prepare", "persist_send", "view_change", "new_view")
"""The protocol events that can trigger a nemesis: a fault that waits for an event instead of a fixed time."""


class Fault(msgspec.Struct, frozen=True, array_like=True):
    """One scheduled fault. `mask` is the bit set of the validator indices that it affects.

    A nemesis ignores `mask`: its victim is the correct validator at which its event occurs.
    """

    at_ms: int
    kind: str
    """One of FAULT_KINDS, or "nemesis:" followed by one of NEMESES. A nemesis strikes once, after `at_ms`."""
    mask: int
    ms: int
    """The duration of the fault. For a crash, this is the time until the restart."""
    strike: str = ""
    """What a nemesis does to its victim: "crash" or "cut". Empty for other faults."""


class Schedule(msgspec.Struct, frozen=True, kw_only=True):
    """A schedule. Times are in ms of virtual time. `drop`, `duplicate` and `burst` are per mille of all messages."""

    seed: int
    app: App = "counter"
    n: int = 4
    """The number of validators."""
    window: int = 4
    """This field and the next four set the consensus parameters (`ledger.config.Params`)."""
    block_txs: int = 20
    checkpoint_every: int = 32
    timeout_ms: int = 1_000
    timeout_cap_ms: int = 16_000
    drop: int = 0
    duplicate: int = 0
    delay_ms: tuple[int, int] = (1, 10)
    burst: int = 0
    """The rate of messages whose delay is drawn from 1 to 600 ms instead of from `delay_ms`."""
    skew_ms: tuple[int, ...] = ()
    """The clock offset of each validator."""
    drift_ppm: tuple[int, ...] = ()
    sync_ms: tuple[int, int] = (0, 3)
    """The minimum and maximum latency of an fsync."""
    verify_ms: int = 0
    """The maximum latency of a signature check. With 0, the check completes within the replica's step."""
    clients: int = 3
    ops_per_s: int = 6
    stranger: bool = False
    """Whether misbehaving clients run in addition to the correct ones."""
    safety_ms: int = 15_000
    """The minimum duration of the safety phase, in which faults occur."""
    byzantine: int | None = None
    """The index of the Byzantine validator, if there is one."""
    behaviours: tuple[str, ...] = ()
    """Its misbehaviours, from BEHAVIOURS."""
    dead: tuple[int, ...] = ()
    """The validators that crash at the end of the safety phase and never restart."""
    faults: tuple[Fault, ...] = ()
    version: int = NEWEST_VERSION
    """The version of the rules that the consortium starts with."""
    upgrade_ms: int = 0
    """The time at which the validators approve the newest version."""
    spares: int = 0
    """The number of extra machines, which can become validators later."""
    changes: tuple[int, ...] = ()
    """The times at which a change of the validator set is proposed."""

    @property
    def calm(self) -> bool:
        """Whether the schedule is free of faults."""
        return not (self.drop or self.duplicate or self.burst or self.faults or self.dead or self.byzantine is not None)


def _random_subset(rng: random.Random, n: int) -> int:
    """Return the bit mask of a random set of validators that is neither empty nor complete."""
    return sum(1 << i for i in rng.sample(range(n), rng.randint(1, n - 1)))


def _draw_fault(rng: random.Random, n: int, until_ms: int) -> Fault:
    at_ms = rng.randrange(200, until_ms)
    one_validator = 1 << rng.randrange(n)
    # The last kind, `half_merged`, is drawn separately in `draw_schedule`.
    kind = rng.choices((*FAULT_KINDS[:-1], "nemesis"), weights=(4, 1, 1, 3, 2, 1, 1, 1, 1, 2, 5))[0]
    match kind:
        case "crash":
            mask = _random_subset(rng, n) if rng.random() < 0.2 else one_validator
            return Fault(at_ms, kind, mask, rng.choice((50, 400, 2_000, 6_000)))
        case "crash_all":
            return Fault(at_ms, kind, (1 << n) - 1, rng.randint(20, 2_000))
        case "pause":
            return Fault(at_ms, kind, one_validator, rng.choice((300, 3_000, 10_000)))
        case "split" | "one_way" | "flap":
            return Fault(at_ms, kind, _random_subset(rng, n), rng.choice((300, 1_500, 4_000, 8_000)))
        case "slow_disk":
            return Fault(at_ms, kind, one_validator, rng.choice((1_000, 5_000)))
        case "starve" | "old_votes_last" | "few_commits":
            return Fault(at_ms, kind, one_validator, rng.choice((500, 2_000, 5_000)))
        case _:
            strike = rng.choice(("crash", "cut"))
            return Fault(
                at_ms, f"nemesis:{rng.choice(NEMESES)}", mask=0, ms=rng.choice((200, 1_500, 4_000)), strike=strike
            )


def draw_schedule(seed: int, app: App = "counter") -> Schedule:
    """Return the schedule of a seed."""
    rng = random.Random(f"options:{seed}")
    extra_rng = random.Random(f"later:{seed}")  # a separate stream: its draws do not shift those of `rng`
    n = rng.choices((4, 5, 7), weights=(6, 2, 1))[0]
    if extra_rng.random() < 0.04:
        n = 10
    safety_ms = rng.choice((4_000, 7_000, 10_000))
    if rng.random() < 0.05:  # a calm schedule
        return Schedule(seed=seed, app=app, n=n, safety_ms=safety_ms, ops_per_s=10)
    harsh_network = rng.random() < 0.3
    min_delay_ms = rng.choice((1, 1, 5, 20))
    byzantine = rng.randrange(n) if rng.random() < 0.5 else None
    # The last behaviour, `lying_disk`, is drawn separately below.
    behaviours = tuple(sorted(rng.sample(BEHAVIOURS[:-1], rng.randint(1, 3)))) if byzantine is not None else ()
    max_dead = max_faulty(n) if byzantine is None else max_faulty(n) - 1
    correct = [i for i in range(n) if i != byzantine]
    dead = tuple(sorted(rng.sample(correct, max_dead))) if max_dead and rng.random() < 0.4 else ()
    faults = [_draw_fault(rng, n, safety_ms) for _ in range(rng.choice((0, 2, 4, 6, 10)))]
    if byzantine is not None and extra_rng.random() < 0.1:
        behaviours = ("lying_disk",)
        faults += [Fault(extra_rng.randrange(200, safety_ms), "crash", 1 << byzantine, ms=200) for _ in range(4)]
    if extra_rng.random() < 0.2:
        at_ms = extra_rng.randrange(200, safety_ms)
        victim_mask = 1 << extra_rng.randrange(n)
        faults.append(Fault(at_ms, "half_merged", victim_mask, extra_rng.choice((500, 2_000, 4_000))))
    return Schedule(
        seed=seed,
        app=app,
        n=n,
        window=rng.choice((1, 2, 4, 4, 8)),
        block_txs=rng.choice((1, 5, 20)),
        checkpoint_every=rng.choice((8, 16, 32)),
        drop=rng.choice((0, 10, 50, 200)) if harsh_network else rng.choice((0, 0, 10)),
        duplicate=rng.choice((0, 0, 20, 100)),
        delay_ms=(min_delay_ms, min_delay_ms + rng.choice((3, 20, 100, 580) if harsh_network else (3, 20))),
        burst=rng.choice((0, 0, 5, 30)),
        skew_ms=tuple(rng.randint(-700, 700) if rng.random() < 0.5 else 0 for _ in range(n)),
        drift_ppm=tuple(rng.randint(-500, 500) if rng.random() < 0.5 else 0 for _ in range(n)),
        sync_ms=(0, rng.choice((0, 2, 20, 100))),
        verify_ms=rng.choice((0, 0, 0, 4)),
        clients=rng.randint(2, 4),
        ops_per_s=rng.choice((4, 6, 9)),
        stranger=rng.random() < 0.5,
        safety_ms=safety_ms,
        byzantine=byzantine,
        behaviours=behaviours,
        dead=dead,
        faults=tuple(sorted(faults, key=lambda f: f.at_ms)),
        version=NEWEST_VERSION - 1 if rng.randrange(10) < 9 else NEWEST_VERSION,  # most schedules have an upgrade
        upgrade_ms=rng.randrange(safety_ms),
    )


def draw_members_schedule(seed: int) -> Schedule:
    """Return a variant of the seed's schedule in which the validator set changes."""
    rng = random.Random(f"members:{seed}")
    schedule = draw_schedule(seed)
    until_ms = schedule.safety_ms
    return msgspec.structs.replace(
        schedule,
        checkpoint_every=rng.choice((4, 8, 16)),
        dead=(),
        version=NEWEST_VERSION,
        spares=rng.randint(1, 3),
        changes=tuple(sorted(rng.randrange(100, until_ms) for _ in range(rng.randint(2, 8)))),
    )
