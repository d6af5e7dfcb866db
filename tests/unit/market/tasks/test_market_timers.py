"""When time alone moves tasks on."""

from edgora.market.model.timers import Timers


def test_an_instant_that_moves_often_leaves_little_behind():
    timers = Timers()
    for turn in range(5_000):
        for task in range(10):
            timers.set(bytes([task]), task, 1_000 + (turn + task) % 7)
    assert len(timers._heap) < 100
    due = {bytes([task]): (1_000 + (4_999 + task) % 7, task) for task in range(10)}
    assert timers.pop_due(999) is None
    assert [timers.pop_due(2_000) for _ in due] == sorted(due, key=due.get)
    assert timers.pop_due(2_000) is None
