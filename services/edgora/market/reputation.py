"""Reputation as in the BaaS paper, computed from latencies that the ledger has certified (market.md 11).

    Y = (A + c) / (B + c)
    A <- 0.9 A + min(desired, Y* taken),  B <- 0.9 B + taken       after each ended task, in ms

Y is the reputation, A and B are decaying sums of desired and of actual time, and c is a prior. "BaaS" is blockchain as
a service. A server's sums are kept in its `Miner` record.

A late or wrong result counts as having taken four times the desired time. A server could inflate its reputation by
ordering tasks from itself, with a long desired time for little work. Therefore a task's ratio is capped at the best
reputation Y*, and its weight at ten seconds. Such tasks then raise the reputation no higher and no faster than good
work does. The contract keeps separate, plain sums that never decay.
"""

from edgora.market.execution import Execution
from edgora.market.work_records import Mark, Miner
from edgora.wire.work import PPM, TrustChanged, WorkParams

__all__ = ["MAX_MARKS", "MAX_WEIGHT_MS", "PRIOR_MS", "add_latency", "count_task", "miner_of", "trust_ppm"]

PRIOR_MS = 1_000
"""The prior c in the formula. It gives a server without history a reputation of 1."""
MAX_WEIGHT_MS = 10_000
"""The most that one task adds to either sum."""
MAX_MARKS = 8
"""The number of recent tasks that are kept to explain a reputation."""


def trust_ppm(miner: Miner) -> int:
    """Y in millionths. 1,000,000 without history."""
    return (miner.desired_ms + PRIOR_MS) * PPM // (miner.actual_ms + PRIOR_MS)


def add_latency(params: WorkParams, miner: Miner, desired_ms: int, actual_ms: int) -> Miner:
    """Return `miner` with one more ended task in its sums. Times above MAX_WEIGHT_MS are scaled down in proportion."""
    desired_ms = min(desired_ms, actual_ms * params.best_ppm // PPM)
    longest = max(desired_ms, actual_ms)
    if longest > MAX_WEIGHT_MS:
        desired_ms = desired_ms * MAX_WEIGHT_MS // longest
        actual_ms = actual_ms * MAX_WEIGHT_MS // longest
    return miner._replace(
        desired_ms=miner.desired_ms * 9 // 10 + desired_ms, actual_ms=miner.actual_ms * 9 // 10 + actual_ms
    )


def miner_of(core: Execution, server: int) -> Miner:
    return core.state.miners.get(server) or Miner()


def count_task(core: Execution, server: int, mark: Mark) -> None:
    """Add an ended task to a server's reputation. Does nothing in a consortium without work rounds."""
    if core.work is None or not core.has_work_rounds:
        return
    miner = add_latency(core.work, miner_of(core, server), mark.desired_ms, mark.actual_ms)
    miner = miner._replace(marks=(*miner.marks, mark)[-MAX_MARKS:])
    core.state.miners.put(server, miner)
    core.emit(TrustChanged(server, mark.offer_id, mark.desired_ms, mark.actual_ms, mark.paid, trust_ppm(miner)))
