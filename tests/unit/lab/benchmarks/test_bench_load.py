"""What `edgora bench spine --clients` makes of a ledger's events."""

from itertools import pairwise

import pytest

from edgora.deploy.reports.ledger_events import TimedEvent
from edgora.lab.benchmarks.load import paid_per_s
from edgora.wire.market.events import BatchFrozen, TaskSettled
from edgora.wire.market.transactions import Reason


def batches(*times):
    """Events of batches that are frozen at these seconds, each when the one before is paid, with ten tasks a second."""
    events = []
    for number, (frozen, paid) in enumerate(pairwise(times), 1):
        lines = 10 * (frozen - times[number - 2]) if number > 1 else 3
        events.append(TimedEvent(1000 * frozen, BatchFrozen(number, bytes(32), bytes(32), lines, 0, 0, Reason("AGE"))))
        events += [TimedEvent(1000 * paid, TaskSettled(bytes(32), number, bytes(12), bytes(12)))] * lines
    return sorted(events, key=lambda timed: timed.time_ms)


def test_tasks_count_by_the_time_in_which_they_were_finished_not_by_when_they_were_paid():
    assert paid_per_s(batches(3, 10, 17, 24, 31), 0, 30_000) == pytest.approx(10)
    assert paid_per_s(batches(3, 10, 12, 25), 0, 30_000) == pytest.approx(10)


def test_in_a_short_time_all_that_are_paid_count():
    assert paid_per_s(batches(1, 4, 9), 0, 5_000) == pytest.approx(3 / 5)
    assert paid_per_s([], 0, 5_000) == 0
