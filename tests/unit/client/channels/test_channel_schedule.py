"""A channel's schedule alone, with packs that answer, fill up, and are lost at random."""

import random
from collections import Counter
from dataclasses import dataclass

import pytest

from edgora.client.channels.schedule import MAX_SENT, PACK_S, PackState, Schedule
from edgora.client.maps.sizing import Place, Unit


@dataclass(eq=False)
class Call:
    unit = Unit(Place(0), None, 0, b"")
    is_repeat: bool = False
    outcome: object = None

    @property
    def is_done(self):
        return self.outcome is not None

    def fail(self, error):
        self.outcome = self.outcome or error


@dataclass
class Pack:
    room: int = 10**6
    group_size: int = 8
    server, is_starting, is_for_one_call = 0, False, False

    def send(self, calls, _unanswered):
        assert not any(call.is_done for call in calls)
        assert len(calls) == 1 or not any(call.is_repeat for call in calls)
        self.room -= (taken := min(self.room, len(calls)))
        return taken


def verbs(schedule, now_s=0):
    return [action.verb for action in schedule.actions(now_s)]


def opened(schedule):
    assert verbs(schedule) == ["order"]
    schedule.connected(slot := schedule.ordered(Pack()), 60)
    assert verbs(schedule) == []
    return slot


def with_a_call():
    (schedule := Schedule()).add([call := Call()])
    return schedule, call


def test_calls_wait_for_a_group_only_while_the_server_has_enough_to_do():
    schedule, _ = with_a_call()
    slot = opened(schedule)
    for _ in range(MAX_SENT + 19):
        schedule.add([Call()])
        schedule.actions(0)
    assert list(map(len, slot.sent)) == [1] * MAX_SENT
    for _ in range(MAX_SENT):
        schedule.answered(slot, 0, is_settled=True)
        schedule.actions(0)
    assert list(map(len, slot.sent)) == [8, 8, 4]


def test_a_pack_takes_calls_until_its_successor_is_connected():
    schedule, _ = with_a_call()
    old = opened(schedule)
    schedule.answered(old, 0, is_settled=True)
    assert (schedule.due_s, verbs(schedule, PACK_S)) == (PACK_S, ["order"])
    new = schedule.ordered(Pack())
    assert (verbs(schedule, PACK_S), old.state) == ([], PackState.CURRENT)
    schedule.connected(new, 60)
    assert (verbs(schedule, PACK_S), new.state) == (["end"], PackState.CURRENT)


def test_a_cancelled_call_is_stopped_after_a_second():
    schedule, call = with_a_call()
    opened(schedule)
    call.outcome = "cancelled"
    schedule.abandoned(2)
    assert (verbs(schedule, 2.9), verbs(schedule, 3)) == ([], ["end", "cancel"])


def test_a_call_fails_when_four_packs_in_a_row_are_lost():
    (schedule, call), loss, outcomes = with_a_call(), OSError(), []
    for _ in range(4):
        schedule.closed(slot := opened(schedule), loss)
        schedule.take_back(slot)
        outcomes.append(call.outcome)
    assert (outcomes, verbs(schedule)) == ([None, None, None, loss], [])


@pytest.mark.parametrize("seed", range(40))
def test_every_call_ends_and_is_never_in_two_places(seed):
    draw, schedule, calls, answers = random.Random(seed), Schedule(), [], Counter()
    orders, connecting, open_slots, closed = 0, [], [], []
    for step in range(4_000):
        now_s, is_rough = step / 20, step < 300
        if is_rough and draw.random() < 0.2:
            calls += (new := [Call() for _ in range(draw.choice((1, 1, 40)))])
            schedule.add(new)
        if is_rough and calls and draw.random() < 0.1:
            draw.choice(calls).fail("cancelled")
            schedule.abandoned(now_s)
        orders += verbs(schedule, now_s).count("order")
        assert orders + len(connecting) <= 1
        if connecting and draw.random() < 0.5:
            open_slots.append(connecting.pop())
            schedule.connected(open_slots[-1], now_s + 12)
        if orders and draw.random() < 0.5:
            orders -= 1
            connecting.append(schedule.ordered(Pack(draw.randint(20, 300))))
        for slot in list(open_slots):
            if (is_lost := is_rough and draw.random() < 0.03) or slot.state is PackState.ENDED:
                schedule.closed(slot, OSError() if is_lost else None)
                schedule.order_ahead(slot)
                open_slots.remove(slot)
                closed.append(slot)
            elif slot.sent:
                answers.update(slot.sent[0])
                for call in slot.sent[0]:
                    call.outcome = call.outcome or "answered"
                schedule.answered(slot, now_s, is_settled=True)
        if closed and draw.random() < 0.3:
            schedule.take_back(closed[0])
            schedule.checked(closed.pop(0))
        if is_rough:
            assert len(set(schedule.calls)) == len(schedule.calls)
        elif not (schedule.has_packs or schedule.calls):
            break
    assert all(call.is_done for call in calls)
    assert (set(answers.values()), schedule.has_packs) == ({1}, False)
