"""Reputation as in the BaaS paper, computed from latencies that the ledger has certified (market.md 11).

    Y = (A + c) / (B + c)
    A <- 0.9 A + min(desired, Y* x actual),  B <- 0.9 B + actual   after each ended task, in ms

Y is the reputation, Y* the best possible one, and c a prior. A and B are decaying sums of the time that UEs desired and
of the actual time. "BaaS" is blockchain as a service. A server's sums are kept in its `Miner` record.

For a late or wrong result, callers pass four times the desired time as the actual one. A server could inflate its
reputation by ordering tasks from itself, with a long desired time for little work. Therefore a task's desired / actual
is capped at Y*, and its weight at ten seconds. Such tasks then raise the reputation no higher and no faster than good
work does. The contract keeps separate, plain sums that never decay.
"""

from edgora.market.model.execution import Execution
from edgora.market.model.work_records import LatencySample, Miner
from edgora.wire.market.work import PPM, TrustChanged, WorkParams

PRIOR_MS = 1_000
"""The prior c in the formula. It gives a server without history a reputation of 1."""
MAX_WEIGHT_MS = 10_000
"""The most that one task adds to either sum."""
MAX_SAMPLES = 8
"""The number of recent tasks that are kept to explain a reputation."""


def reputation_ppm(miner: Miner) -> int:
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


def miner_of(execution: Execution, server: int) -> Miner:
    return execution.state.miners.get(server) or Miner()


def record_latency(execution: Execution, server: int, sample: LatencySample) -> None:
    """Add an ended task to a server's reputation.

    Does nothing in a consortium without work rounds, the races by proof of work for the first turn to publish a batch.
    """
    if execution.work_params is None or not execution.has_work_rounds:
        return
    miner = add_latency(execution.work_params, miner_of(execution, server), sample.desired_ms, sample.actual_ms)
    miner = miner._replace(samples=(*miner.samples, sample)[-MAX_SAMPLES:])
    execution.state.miners.put(server, miner)
    execution.emit(
        TrustChanged(server, sample.offer_id, sample.desired_ms, sample.actual_ms, sample.paid, reputation_ppm(miner))
    )
