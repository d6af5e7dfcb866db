"""Simulates reputation, hash power and rewards over many tasks, while one server deviates from honest behaviour.

Servers race by proof of work for the reward of publishing a batch, and are granted hash power by reputation. The
market's own code computes reputation and grants. Rewards are expected values: each server gets its share of the hash
power, and no winners are drawn.
"""

import random
from typing import NamedTuple

import msgspec

from edgora.market.mining import grants, reputation
from edgora.market.model.work_records import Miner
from edgora.wire.market.work import PPM, WorkParams

SERVERS = 4
DESIRED_MS = 5_000
"""The latency that a UE desires for each task."""
TASKS_PER_BATCH = 10
_LATE_FACTOR = 4
"""A late or wrong task counts as taking this multiple of the desired time (market.md 6)."""


class Conduct(NamedTuple):
    """The behaviour of server 0."""

    name: str
    slowdown: float = 1.0
    """The factor by which the server is slower than it advertises."""
    fabricated_share: float = 0.0
    """The share of results that the server fabricates. Audits detect the share `_AUDITED_SHARE` of those."""
    outage: tuple[float, float] = (0.0, 0.0)
    """The start and end of an outage in which all its tasks are late, as fractions of the run."""
    orders_from_itself: bool = False
    """Whether the server orders one task from itself per real task, with a desired time that it easily meets."""


CONDUCTS = (
    Conduct("honest"),
    Conduct("broken for a tenth of the time", outage=(0.3, 0.4)),
    Conduct("says that it is twice as fast", slowdown=2.0),
    Conduct("makes up every result", fabricated_share=1.0),
    Conduct("is its own customer", orders_from_itself=True),
    Conduct("is twice as slow and its own customer", slowdown=2.0, orders_from_itself=True),
)
_AUDITED_SHARE = 0.05
"""The share of results that are audited."""
_OWN_TASK_MS = reputation.MAX_WEIGHT_MS * 2 // 3
"""The time that a server spends on a task of its own. It would be optimal if reputation were capped at 1.5."""
_OWN_DESIRED_MS = 3_600_000
"""The desired time that the server states for such a task."""


class ConductResult(msgspec.Struct, frozen=True):
    """The results of server 0, compared with an honest server that got the same tasks."""

    conduct: str
    tasks: int
    least: float
    """The server's lowest reputation during the run."""
    last: float
    """The server's mean reputation over the last tenth of the run."""
    reward: float
    """The server's mean share of the hash power, and therefore of the rewards, in %."""
    honest: float
    """The share of the rewards that the server would get if it were honest, in %."""
    busy: float
    """The server's working time, as a multiple of an honest server's."""


def simulate_conducts(tasks: int = 10_000, seed: int = 1) -> list[ConductResult]:
    """Simulate each of `CONDUCTS` on the same tasks and return the results."""
    baseline = _simulate(CONDUCTS[0], tasks, seed, honest_reward=0.0)
    return [_simulate(conduct, tasks, seed, baseline.reward) for conduct in CONDUCTS]


def _simulate(conduct: Conduct, tasks: int, seed: int, honest_reward: float) -> ConductResult:
    """Simulate one conduct. `honest_reward` is the reward share of the honest run, or 0 if this is the honest run."""
    params = WorkParams()
    rng = random.Random(f"reputation {seed}")
    miners = [Miner() for _ in range(SERVERS)]
    scores: list[float] = []  # server 0's reputation after each task
    shares: list[float] = []  # its share of the hash power in each batch
    outage_start, outage_end = conduct.outage
    for task in range(tasks):
        server = task % SERVERS
        time_factor = rng.uniform(0.3, 1.1)
        audit_draw = rng.random()
        latency_ms = time_factor * DESIRED_MS
        if server == 0:
            latency_ms *= conduct.slowdown
            in_outage = outage_start * tasks <= task < outage_end * tasks
            is_caught = audit_draw < conduct.fabricated_share * _AUDITED_SHARE
            if in_outage or is_caught:
                latency_ms = _LATE_FACTOR * DESIRED_MS
        miners[server] = reputation.add_latency(params, miners[server], DESIRED_MS, int(latency_ms))
        if conduct.orders_from_itself and server == 0:
            miners[0] = reputation.add_latency(params, miners[0], _OWN_DESIRED_MS, _OWN_TASK_MS)
        scores.append(reputation.reputation_ppm(miners[0]) / PPM)
        if task % TASKS_PER_BATCH == 0:
            reputations = [(i, reputation.reputation_ppm(miner)) for i, miner in enumerate(miners)]
            powers = [power for _, power in grants.built_in_grants(params, reputations)]
            shares.append(powers[0] / sum(powers))
    # An honest task takes 0.7 of the desired time on average.
    own_work = _OWN_TASK_MS / (0.7 * DESIRED_MS) if conduct.orders_from_itself else 0.0
    busy = conduct.slowdown * (1 - conduct.fabricated_share) + own_work
    tail = scores[-max(tasks // 10, 1) :]
    reward = 100.0 * sum(shares) / len(shares)
    return ConductResult(conduct.name, tasks, min(scores), sum(tail) / len(tail), reward, honest_reward or reward, busy)
