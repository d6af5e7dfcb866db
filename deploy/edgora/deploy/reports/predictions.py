"""Predicts the results of work rounds (market.md 11) by replaying them many times with their real grants.

A work round is a race by proof of work for the first turn to publish a batch. A grant is a server's hash power in it.

Nothing is hashed: the number of tries before a server's first valid proof is drawn from a geometric distribution. An
orphan is a valid proof that is found while the winner's proof is being ordered.
"""

import math
import random
from collections.abc import Sequence
from typing import NamedTuple

_HASH_SPACE = 2.0**256


class RoundParams(NamedTuple):
    """The parameters of one work round that took place."""

    base_target: int
    """The hash target for one unit of hash power."""
    grants: tuple[tuple[int, int], ...]
    """The (server, hash power) pairs of the round."""
    tries_per_s: int
    reward_gwei: int
    """The reward paid with the batch for which the round's winner had the first turn, in gwei."""


class Prediction(NamedTuple):
    """The mean over all runs, and the interval that contains the central 95 % of them."""

    mean: float
    low: float
    high: float

    @classmethod
    def from_samples(cls, values: Sequence[float]) -> "Prediction":
        ordered = sorted(values)
        last = len(ordered) - 1
        return cls(sum(ordered) / len(ordered), ordered[int(0.025 * last)], ordered[math.ceil(0.975 * last)])


def predict_rounds(rounds: Sequence[RoundParams], order_ms: float, runs: int) -> dict[str, Prediction]:
    """Replay all `rounds`, `runs` times over. `order_ms` is the time that the ledger takes to order a proof.

    The keys of the result are `wins SERVER`, `reward SERVER`, `orphans` and `round ms`. The last is the mean time from
    the start of a round until its winning proof is executed.
    """
    rng = random.Random("races 0")
    servers = sorted({server for work_round in rounds for server, _ in work_round.grants})
    samples: dict[str, list[float]] = {}
    for _ in range(runs):
        wins = dict.fromkeys(servers, 0)
        rewards = dict.fromkeys(servers, 0)
        orphans = 0
        total_ms = 0.0
        for work_round in rounds:
            proofs = sorted((_first_proof_ms(rng, work_round, power), server) for server, power in work_round.grants)
            won_ms, winner = proofs[0]
            wins[winner] += 1
            rewards[winner] += work_round.reward_gwei
            orphans += sum(ms < won_ms + order_ms for ms, _ in proofs[1:])
            total_ms += won_ms + order_ms
        metrics = {"orphans": float(orphans), "round ms": total_ms / max(len(rounds), 1)}
        metrics |= {f"wins {server}": float(wins[server]) for server in servers}
        metrics |= {f"reward {server}": float(rewards[server]) for server in servers}
        for name, value in metrics.items():
            samples.setdefault(name, []).append(value)
    return {name: Prediction.from_samples(values) for name, values in samples.items()}


def _first_proof_ms(rng: random.Random, work_round: RoundParams, power: int) -> float:
    """Draw the time at which a server with this hash power finds its first valid proof."""
    probability = work_round.base_target / _HASH_SPACE * power
    # A geometric draw, by inverting the distribution function.
    tries = math.floor(math.log(1.0 - rng.random()) / math.log1p(-probability)) if probability > 0 else math.inf
    return 1_000.0 * tries / work_round.tries_per_s
