"""Turns a seed into a plan: which validators are taken back, when, how, and what the faulty one does."""

import random
from typing import Literal

import msgspec
from msgspec.structs import replace

from edgora.lab.protocol_sim.schedules import Schedule

Way = Literal["crash", "import", "marked_keys", "keys", "copy"]
"""What a node starts from: its own disk, a declared archive, its keys with or without the file `voted`, or a plain copy."""

_WAYS: tuple[Way, ...] = ("import", "marked_keys", "keys", "copy")
KINDS = ("crash", *_WAYS, "mixed", "twice", "after_recovery")
"""Seeds take these in turn. The last two strike again: during the recovery, or once it is over."""

_SERIES = 200
"""So many seeds in a row keep their validators, and as many after them replace one."""

TRICKS = ("replay", "old_blocks", "old_proposals", "false_signed", "echo_votes", "returns")
"""What the faulty validator may do. `adversary` explains each."""


class Blow(msgspec.Struct, frozen=True):
    """Some validators stop at once, and start again."""

    after_ms: int
    """The time since the last blow, or since the recovery from it."""
    awaits_recovery: bool
    victims: tuple[tuple[int, Way, int], ...]
    """(index, way, how long it is down)."""
    age: int
    """How far back the copies go, in percent of the time since the genesis."""
    is_one_moment: bool
    """Whether all copies were made at the same time."""


class Replacement(msgspec.Struct, frozen=True):
    """The validators approve the spare machine in the place of an honest one, which goes on as a follower."""

    leaver: int
    at_ms: int
    is_spare_known: bool
    """Whether the ledger takes the spare's first transaction. If not, only the signs show that its key has voted."""


class Plan(msgspec.Struct, frozen=True, kw_only=True):
    kind: str
    schedule: Schedule
    """The consortium, its network and its faulty validator."""
    blows: tuple[Blow, ...]
    tricks: tuple[str, ...] = ()
    silence: Literal["never", "at_times", "after_blow"] = "never"
    """When the faulty validator withholds what a correct one would send."""
    begins_epoch: bool = False
    """Whether the validators approve a new epoch before the first blow."""
    replacement: Replacement | None = None
    """A blow may come before, during or after it, and may undo it."""
    changes_views: bool = False
    """Whether most proposals are lost until the first blow, which then takes promises about views away."""
    outage_ms: tuple[int, int] = (0, 0)
    """From when until when the contract is out of reach."""
    too_few_first: bool = False
    """Whether the first ticket reaches fewer operators than a quorum."""
    has_long_logs: bool = False
    """Whether a start takes longer than it may then wait for the contract."""


def _draw_blow(rng: random.Random, kind: str, honest: list[int], *, is_first: bool) -> Blow:
    count = rng.choice((1, 2, len(honest), rng.randint(1, len(honest))))
    ways: tuple[Way, ...] = ("crash",) if kind == "crash" else tuple(w for w in _WAYS if w == kind) or _WAYS
    victims: list[tuple[int, Way, int]] = [
        (index, rng.choice(ways), rng.choice((1, 50, 300, 900))) for index in rng.sample(honest, count)
    ]
    others = [index for index in honest if all(index != victim[0] for victim in victims)]
    if others and rng.random() < 0.3:  # it forgets its peers' messages, and may miss a whole restart
        victims.append((rng.choice(others), "crash", rng.choice((50, 2_500, 7_000))))
    after_ms = rng.randint(1_200, 2_500) if is_first else rng.randint(50, 3_500 if kind == "twice" else 1_000)
    awaits_recovery = kind == "after_recovery" and not is_first
    return Blow(after_ms, awaits_recovery, tuple(victims), rng.choice((2, 10, 30, 60, 90)), rng.random() < 0.5)


def draw_plan(seed: int) -> Plan:
    plan = _draw_among_founders(seed)
    return _with_replacement(plan, random.Random(f"replacement:{seed}")) if seed // _SERIES % 2 else plan


def _with_replacement(plan: Plan, rng: random.Random) -> Plan:
    """Most blows also strike the spare, and half of them leave the leaver out, whose ledger may then be the newest."""
    spare = plan.schedule.n
    leaver = rng.choice([index for index in range(spare) if index != plan.schedule.byzantine])
    replacement = Replacement(leaver, rng.choice((400, 800, 1_200, 2_000)), rng.random() < 0.5)
    blows = []
    for blow in plan.blows:
        victims = [victim for victim in blow.victims if victim[0] != leaver or rng.random() < 0.5]
        if not victims or rng.random() < 0.7:
            victims.append((spare, rng.choice(blow.victims)[1], rng.choice((1, 300, 900))))
        blows.append(replace(blow, victims=tuple(victims)))
    if rng.random() < 0.7:  # give the spare time to vote
        blows[0] = replace(blows[0], after_ms=blows[0].after_ms + replacement.at_ms)
    return replace(
        plan, schedule=replace(plan.schedule, spares=1), blows=tuple(blows), begins_epoch=False, replacement=replacement
    )


def _draw_among_founders(seed: int) -> Plan:
    rng = random.Random(f"rollbacks:{seed}")
    kind = KINDS[seed % len(KINDS)]
    n = 7 if rng.random() < 0.2 else 4
    faulty = rng.randrange(n) if rng.random() < 0.75 else None
    if faulty is not None and rng.random() < 0.3:
        faulty = 0  # the first primary can propose to the oldest copies
    honest = [index for index in range(n) if index != faulty]
    count = {"crash": 3, "twice": 2, "after_recovery": 2}.get(kind, 1)
    outage_from_ms = rng.randrange(500, 5_000)
    changes_views = rng.random() < 0.35
    schedule = Schedule(
        seed=seed,
        n=n,
        window=rng.choice((1, 2, 4)),
        checkpoint_every=rng.choice((4, 8, 8, 16)),
        timeout_ms=200 if changes_views else 1_000,
        drop=rng.choice((0, 10, 50, 100)),
        duplicate=rng.choice((0, 20)),
        delay_ms=(1, rng.choice((4, 20, 40))),
        skew_ms=tuple(rng.randint(-300, 300) if rng.random() < 0.3 else 0 for _ in range(n)),
        drift_ppm=(0,) * n,
        sync_ms=(0, rng.choice((0, 2, 20))),
        ops_per_s=3,
        byzantine=faulty,
    )
    return Plan(
        kind=kind,
        schedule=schedule,
        blows=tuple(_draw_blow(rng, kind, honest, is_first=number == 0) for number in range(count)),
        tricks=tuple(trick for trick in TRICKS if rng.random() < (0.25 if trick == "returns" else 0.7)),
        silence=rng.choice(("never", "at_times", "after_blow")),
        begins_epoch=rng.random() < 0.3,
        changes_views=changes_views,
        outage_ms=(outage_from_ms, outage_from_ms + rng.choice((0, 0, 1_500, 4_000))),
        too_few_first=rng.random() < 0.25,
        has_long_logs=rng.random() < 0.3,
    )
