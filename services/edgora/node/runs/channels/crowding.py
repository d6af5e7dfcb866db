"""Decides which of a server's packs give way to other work (protocol/channels.md 1).

The ledger cannot see what a pack does. One that waits for calls holds room for nothing, and one that was given no seat
may compute for minutes. Only the executor sees either, so it closes the first kind and hands back the second.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from edgora.market.duties import RunDuty
from edgora.node.runs.channels.executor import OpenPack
from edgora.node.runs.control import Work
from edgora.node.view.member import Member
from edgora.wire.market.channels import BEAT_MS
from edgora.wire.market.terms import WHOLE_CORE
from edgora.wire.market.times import HAND_BACK_MS, LONG_MS, OPEN_MS, long_sharers

_IDLE_MS = 1_500
"""A pack is idle after so long without a call, and stays open at least so long. Its user needs time for the first."""
_WAITED_MS = 300
"""An offer that has waited for less may yet be placed without anybody giving way."""


class _Computation(NamedTuple):
    """The run of a task, or the call that a pack is answering."""

    work: Work
    wall_ms: int
    cpu_ms: int
    """Its own processor time; 0 if its runtime does not tell."""


class Crowding:
    """Looks at all that a server computes, as often as its open packs beat."""

    def __init__(self, member: Member, works: Callable[[], Iterable[Work]]) -> None:
        self._member, self._works = member, works
        self._looked_ms = 0

    def look(self) -> None:
        now_ms = self._member.ledger_ms()
        if 2 * abs(now_ms - self._looked_ms) >= BEAT_MS:
            self._looked_ms, works = now_ms, list(self._works())
            self._free_room(works, now_ms)
            self._free_cores(works, now_ms)

    def _free_room(self, works: Sequence[Work], now_ms: int) -> None:
        """Close as many packs as others need the room of, the least used first. One that mostly computes stays."""
        market = self._member.market
        wanted = market.wanted_room(self._member.index, now_ms, _WAITED_MS)
        if not wanted.of_idle:
            return
        packs = [
            (work.control, task.weight)
            for work in works
            if isinstance(work.control, OpenPack)
            and work.control.opened.is_set()
            and (task := market.task(work.duty.offer_id)) is not None
        ]
        freed = sum(weight for pack, weight in packs if pack.is_closing)
        staying = [(pack, weight) for pack, weight in packs if not pack.is_closing]
        for pack, weight in sorted(staying, key=lambda one: (one[0].idle_ms < _IDLE_MS, one[0].busy_share)):
            is_idle = pack.idle_ms >= _IDLE_MS
            if freed >= (wanted.of_idle if is_idle else wanted.of_used) or not (is_idle or pack.busy_share < 0.5):
                return
            freed += weight  # a pack that is too young is waited for, so that no more useful one goes in its place
            if pack.open_ms >= _IDLE_MS:
                pack.give_way()

    def _free_cores(self, works: Sequence[Work], now_ms: int) -> None:
        """If a run would miss its time among so many, hand back the youngest calls that have no seat."""
        terms = self._member.market.terms(self._member.index)
        if terms is None or not terms.cores:
            return
        long = [each for work in works if (each := _computation(work, now_ms)).wall_ms >= LONG_MS]
        surplus = len(long) - long_sharers(terms.cores)
        if surplus <= 0 or not any(_is_behind(each, len(long) * WHOLE_CORE / terms.cores, now_ms) for each in long):
            return
        unseated = sorted((each for each in long if _may_hand_back(each.work.duty)), key=lambda each: each.wall_ms)
        for each in unseated[:surplus]:
            if each.wall_ms >= HAND_BACK_MS and isinstance(each.work.control, OpenPack):
                each.work.control.hand_back()


def _computation(work: Work, now_ms: int) -> _Computation:
    if isinstance(work.control, OpenPack):
        return _Computation(work, *work.control.call_so_far())
    return _Computation(work, now_ms - work.began_ms, work.control.progress.cpu_ms)


def _is_behind(computation: _Computation, expected_stretch: float, now_ms: int) -> bool:
    """Whether it would be stopped before it has had its budget, at its pace so far."""
    work, wall_ms, cpu_ms = computation
    stretch = wall_ms / cpu_ms if cpu_ms else expected_stretch
    left_ms = work.duty.budget_ms - max(work.control.progress.cpu_ms, wall_ms / stretch)
    return now_ms + left_ms * stretch > work.stop_ms


def _may_hand_back(duty: RunDuty) -> bool:
    """A pack that is paid by its time would cost its user all of that, without an answer."""
    return duty.offer.is_channel and duty.promised_ms <= OPEN_MS and not duty.offer.runtime_kind.is_paid_by_time
