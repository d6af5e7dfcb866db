"""A client that waits for the platform asks ever less often, and still learns soon that the wait is over."""

from contextlib import suppress

import pytest

from edgora.client.account.session import Session, retry_unavailable
from edgora.client.network.steps import Pause, TimeOnline
from edgora.wire.errors import NoQuorum
from support.platforms.embedded import wallet


def attempts_ms(outage_ms: int, patience_ms: int) -> list[int]:
    now_ms, times = 0, []

    def attempt():
        times.append((yield TimeOnline()))
        if now_ms < outage_ms:
            raise NoQuorum("2 of 4 validators are connected")

    session = Session(["http://node.test"], wallet())
    session.trust = object()  # it has been connected
    flow = retry_unavailable(session, attempt, patience_ms)
    with suppress(StopIteration, NoQuorum):
        step = next(flow)
        while True:
            now_ms += step.ms if isinstance(step, Pause) else 0
            step = flow.send(now_ms)
    return times


@pytest.mark.parametrize(("outage_ms", "most", "late_ms"), [(1_000, 5, 300), (4_000, 12, 1_000), (300_000, 115, 3_000)])
def test_pauses_grow_with_the_outage(outage_ms: int, most: int, late_ms: int) -> None:
    times = attempts_ms(outage_ms, 600_000)
    assert len(times) <= most
    assert outage_ms <= times[-1] <= outage_ms + late_ms


def test_a_long_pause_does_not_outlast_the_patience() -> None:
    assert 20_000 <= attempts_ms(60_000, 20_000)[-1] <= 20_300
