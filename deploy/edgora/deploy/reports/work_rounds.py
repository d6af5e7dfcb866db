"""Compares the work rounds of a run with the simulation's predictions for the same grants (market.md 11).

A work round is a race by proof of work for the first turn to publish a batch. A grant is the hash power that a server
has in it. An orphan is a valid proof that came after the winner's. The events call a server's reputation "trust".
"""

import random
import statistics
from collections import Counter, defaultdict
from collections.abc import Sequence

import msgspec

from edgora.deploy.reports.ledger_events import TimedEvent, of_kind
from edgora.deploy.reports.predictions import Prediction, RoundParams, predict_rounds
from edgora.wire.encoding.codec import from_u96
from edgora.wire.market.events import TaskAssigned
from edgora.wire.market.work import (
    PPM,
    BatchPublisher,
    RewardPaid,
    TrustChanged,
    WorkOrphaned,
    WorkParams,
    WorkRoundOpened,
    WorkWon,
)

_GWEI = 10**9
_SAMPLES = 1_000
"""The number of Monte Carlo samples behind each prediction."""


class MinerLine(msgspec.Struct, kw_only=True):
    """One server in the work rounds of a run."""

    server: int
    reputation: float
    """The reputation at the end of the run; 1 is the best."""
    granted: float
    """The granted hash power, averaged over the rounds."""
    wins: int
    orphans: int
    published: int
    """The number of batches for which this server had the first turn to publish."""
    reward_gwei: int


class PredictionCheck(msgspec.Struct, kw_only=True):
    """A measured value, the simulation's mean, and the interval that holds 95 % of the simulated runs."""

    what: str
    live: float
    predicted: float
    low: float
    high: float

    @property
    def within(self) -> bool:
        return self.low <= self.live <= self.high


def miner_lines(events: Sequence[TimedEvent]) -> list[MinerLine]:
    """Return one line for each server; [] if the run had no work rounds."""
    opened = [e for _, e in of_kind(events, WorkRoundOpened)]
    powers: dict[int, list[int]] = defaultdict(list)
    for round_ in opened:
        for server, power in round_.grants:
            powers[server].append(power)
    reputation_ppm = dict(opened[-1].trusted) if opened else {}
    reputation_ppm |= {e.server: e.trust_ppm for _, e in of_kind(events, TrustChanged)}
    wins = Counter(e.server for _, e in of_kind(events, WorkWon))
    orphans = Counter(e.server for _, e in of_kind(events, WorkOrphaned))
    published = Counter(e.server for _, e in of_kind(events, BatchPublisher))
    rewards: Counter[int] = Counter()
    for _, paid in of_kind(events, RewardPaid):
        rewards[paid.server] += from_u96(paid.wei) // _GWEI
    return [
        MinerLine(
            server=server,
            reputation=round(reputation_ppm[server] / PPM, 3),
            granted=round(statistics.fmean(granted), 1),
            wins=wins[server],
            orphans=orphans[server],
            published=published[server],
            reward_gwei=rewards[server],
        )
        for server, granted in sorted(powers.items())
    ]


def compare_predictions(events: Sequence[TimedEvent], params: WorkParams) -> list[PredictionCheck]:
    """Compare the measured wins, rewards, orphans and times with their predictions."""
    won = {e.round: e for _, e in of_kind(events, WorkWon)}
    paid = {e.batch_id: from_u96(e.wei) // _GWEI for _, e in of_kind(events, RewardPaid)}
    rewards = {e.round: paid.get(e.batch_id, 0) for _, e in of_kind(events, BatchPublisher)}
    races = [  # `base` is the proof-of-work target for a hash power of 1
        RoundParams(int.from_bytes(e.base, "big"), e.grants, params.tries_per_s, reward_gwei=rewards.get(e.round, 0))
        for _, e in of_kind(events, WorkRoundOpened)
        if e.round in won
    ]
    if not races:
        return []
    # A lag is the part of a round's time that was not spent on hashing. The winning nonce counts the tries.
    lags = [e.took_ms - 1_000 * e.nonce / params.tries_per_s for e in won.values()]
    predictions = predict_rounds(races, max(statistics.median(lags), 0.0), _SAMPLES)
    live = {  # with the same keys as `predictions`
        "orphans": float(len(of_kind(events, WorkOrphaned))),
        "round ms": statistics.fmean(e.took_ms for e in won.values()),
    }
    for line in miner_lines(events):
        live |= {f"wins {line.server}": float(line.wins), f"reward {line.server}": float(line.reward_gwei)}
    # Wins come first, then rewards, then the rest.
    names = sorted(live, key=lambda name: (name.split()[0] != "wins", name.split()[0] != "reward", name))
    rows = [_comparison(_label(name), live[name], predictions[name]) for name in names if name in predictions]
    return [*rows, *_compare_latency(events)]


def _label(name: str) -> str:
    """Turn a key of the simulation into a label: `wins 2` becomes "wins of server 2"."""
    kind, _, server = name.partition(" ")
    units = {"reward": ", gwei", "round": ", ms, mean"}.get(kind, "")
    return f"{kind} of server {server}{units}" if server.isdecimal() else f"{kind}{units}"


def _compare_latency(events: Sequence[TimedEvent]) -> list[PredictionCheck]:
    """Compare the mean task latency with the market's estimate, which covers a task's full fuel and its transfers."""
    expected_ms = {(e.offer_id, e.executor): float(e.expected_ms) for _, e in of_kind(events, TaskAssigned)}
    # A task that was late or wrong is not `paid`, and is left out.
    actual_ms = {(e.offer_id, e.server): float(e.actual_ms) for _, e in of_kind(events, TrustChanged) if e.paid}
    keys = [key for key in actual_ms if key in expected_ms]
    if not keys:
        return []
    rng = random.Random("latency")
    times = [expected_ms[key] for key in keys]
    means = [statistics.fmean(rng.choices(times, k=len(times))) for _ in range(_SAMPLES)]  # a bootstrap of the mean
    return [
        _comparison("task, ms, mean", statistics.fmean(actual_ms[key] for key in keys), Prediction.from_samples(means))
    ]


def _comparison(what: str, live: float, prediction: Prediction) -> PredictionCheck:
    mean, low, high = (round(value, 1) for value in prediction)
    return PredictionCheck(what=what, live=round(live, 1), predicted=mean, low=low, high=high)
