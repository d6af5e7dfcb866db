"""The report of a run with work rounds: what each server got, beside what its simulation expects (market.md 11)."""

import pytest

from edgora.deploy.reports.ledger_events import TimedEvent
from edgora.deploy.reports.work_rounds import compare_predictions, miner_lines
from edgora.market.mining.work_rounds import initial_base_target
from edgora.wire.encoding.codec import to_u96, to_u128
from edgora.wire.market.events import TaskAssigned
from edgora.wire.market.work import (
    BatchPublisher,
    RewardPaid,
    TrustChanged,
    WorkOrphaned,
    WorkParams,
    WorkRoundOpened,
    WorkWon,
)

PARAMS, TASK, NONE = WorkParams(pace_ms=1_000), bytes(32), bytes(32)
GRANTS = ((0, 20), (1, 100))
TRUSTED = ((0, 300_000), (1, 1_000_000))


def run(rounds: int) -> list[TimedEvent]:
    """Server 1 wins every round after a second, and is paid for all batches but the last one."""
    base = initial_base_target(PARAMS, 2).to_bytes(32, "big")
    events: list[object] = [TaskAssigned(TASK, 0, 1, 70, 0, 1), TrustChanged(0, TASK, 100, 80, True, 400_000)]
    for number in range(1, rounds + 1):
        events += [
            WorkRoundOpened(number, NONE, NONE, base, GRANTS, None, "proportional", to_u128(0), TRUSTED),
            WorkWon(number, 1, 900, NONE, 1_000),
            WorkOrphaned(number, 0, 1),
            BatchPublisher(number + 1, 1, number, to_u96(5 * 10**9)),
        ]
        if number < rounds:
            events.append(RewardPaid(number + 1, 1, to_u96(5 * 10**9)))
    return [TimedEvent(0, event) for event in events]


def test_each_server_has_its_line() -> None:
    silent, winner = miner_lines(run(10))
    assert (silent.reputation, silent.granted, silent.wins, silent.orphans) == (0.4, 20, 0, 10)
    assert (winner.reputation, winner.wins, winner.published, winner.reward_gwei) == (1.0, 10, 10, 45)


def test_what_is_no_luck_is_outside_of_the_prediction() -> None:
    found = {line.what: line for line in compare_predictions(run(200), PARAMS)}
    wins = found["wins of server 1"]
    assert wins.predicted == pytest.approx(200 * 100 / 120, rel=0.02)
    assert (wins.live, wins.within) == (200, False), "nobody is that lucky"
    assert found["round, ms, mean"].within
    assert found["reward of server 1, gwei"].live == 199 * 5
    assert (found["task, ms, mean"].live, found["task, ms, mean"].predicted) == (80, 70)


def test_without_work_rounds_there_is_nothing_to_tell() -> None:
    assert miner_lines([]) == compare_predictions([], PARAMS) == []
