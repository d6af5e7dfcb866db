"""The decisions of a channel: which pack gets a call, and when a pack is ordered, ended or stopped.

There is no I/O and no clock here. The dispatcher reports what happens, and performs what `actions` returns.

A call is at any time in exactly one place: waiting here, or sent in one pack. It leaves a pack without an answer only when
the rules or the ledger say that this pack will not be paid for it.
"""

from collections import deque
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from itertools import chain, islice, takewhile
from typing import Literal, NamedTuple, Protocol

from edgora.client.maps.sizing import Unit
from edgora.client.tasks.losses import Losses

PACK_S = 8.0
"""How long after its first call a pack is renewed."""
MAX_SENT = 64
"""With so many unanswered calls a server has enough to do. Further ones wait, until they fill a group."""
_MAX_PACKS = 8
"""The most packs that are not checked yet. Each holds its calls."""
_UNWANTED_S = 1.0
"""A call that nobody waits for may run this long. To stop it takes another pack."""


class Call(Protocol):
    unit: Unit
    is_repeat: bool
    """Whether it has been sent before. It is then in no group, since it may be what ended that pack."""

    @property
    def is_done(self) -> bool:
        """Whether it has its outcome, or was cancelled."""

    def fail(self, error: Exception) -> None: ...


class Carrier[C_contra: Call](Protocol):
    """What a schedule needs of a pack."""

    @property
    def server(self) -> int: ...

    @property
    def is_starting(self) -> bool:
        """Whether its resident program has not answered its start yet."""

    @property
    def is_for_one_call(self) -> bool: ...

    @property
    def group_size(self) -> int:
        """How many calls may travel under one signature."""

    def send(self, calls: Sequence[C_contra], unanswered: Iterator[C_contra]) -> int:
        """Queue the first of these calls as one group, and return how many. With 0, it has failed the first or is not for it."""


class PackState(Enum):
    CONNECTING = auto()
    SPARE = auto()
    """It takes over as soon as it is ready."""
    CURRENT = auto()
    RETIRED = auto()
    """It gets no more calls, but still owes answers."""
    DISCONNECTED = auto()
    """Its connection has failed. No pack is ordered until it is known whether its server is to blame."""
    ENDED = auto()
    """It is being filed. The ledger decides about the calls that it has not answered."""


class _Renewal(Enum):
    NOT_DUE = auto()
    DUE = auto()
    ORDERED = auto()


class _Supply(Enum):
    FREE = auto()
    ORDERING = auto()
    """A pack is being ordered or connected."""
    SHORT_OF_MONEY = auto()
    """Each pack frees most of its reserve when it ends."""


@dataclass(slots=True, eq=False)
class Slot[C: Call]:
    """A pack with the groups of calls that it owes."""

    carrier: Carrier[C]
    state: PackState = PackState.CONNECTING
    renewal: _Renewal = _Renewal.NOT_DUE
    sent: deque[Sequence[C]] = field(default_factory=deque)
    groups: int = 0
    """How many it has been given in all."""
    first_call_s: float = 0
    turn_s: float = 0
    """When the first of `sent` became the next to be answered."""
    due_s: dict[Literal["renew", "retire", "stop"], float] = field(default_factory=dict)

    @property
    def calls(self) -> Iterator[C]:
        return chain.from_iterable(self.sent)

    @property
    def takes_calls(self) -> bool:
        return self.state not in {PackState.RETIRED, PackState.DISCONNECTED, PackState.ENDED}

    @property
    def owes_wanted(self) -> bool:
        """Whether the answer that it is working on is still awaited."""
        return bool(self.sent) and not any(call.is_done for call in self.sent[0])


class Action[C: Call](NamedTuple):
    """To order a pack for such a unit, to have a pack filed, or to cancel its task."""

    verb: Literal["order", "end", "cancel"]
    subject: Unit | Slot[C]


class Schedule[C: Call]:
    """The calls and packs of one channel. Invariant: at most one pack is CURRENT, and at most one is SPARE."""

    def __init__(self) -> None:
        self._waiting = deque[C]()
        self._slots: list[Slot[C]] = []
        self._due: list[Action[C]] = []
        self._supply, self._losses = _Supply.FREE, Losses()
        self._sample: Unit | None = None
        self._is_order_stale = False
        self.failure: Exception | None = None
        """Why no answer can be trusted any more."""

    # ---- calls

    def add(self, calls: Sequence[C]) -> None:
        self._waiting += calls

    @property
    def calls(self) -> list[C]:
        return [*self._waiting, *(call for slot in self._slots for call in slot.calls)]

    def abandoned(self, now_s: float, *, at_once: bool = False) -> None:
        """Note that nobody waits for some calls any more."""
        for slot in self._slots:
            if slot.sent and not slot.owes_wanted and (at_once or "stop" not in slot.due_s):
                slot.due_s["stop"] = now_s if at_once else now_s + _UNWANTED_S

    def fail(self, error: Exception) -> None:
        self.failure = self.failure or error
        for call in self.calls:
            call.fail(self.failure)

    def move(self, server: int | None) -> None:
        """Renew the current pack unless it is at `server`. None is whichever server the next order chooses."""
        if (current := self._in(PackState.CURRENT)) is not None and current.carrier.server != server:
            self.renew(current)

    def flush(self) -> None:
        """Have all packs filed, also the one that is being ordered."""
        self._is_order_stale = True
        for slot in self._slots:
            self._retire(slot)

    # ---- what to do

    def actions(self, now_s: float) -> Sequence[Action[C]]:
        for slot in self._slots:
            for what in [what for what, due_s in slot.due_s.items() if due_s <= now_s]:
                del slot.due_s[what]
                {"renew": self.renew, "retire": self._retire, "stop": self._stop}[what](slot)
        while (current := self._current()) is not None and self._send(current, now_s):
            pass
        may_order = self._supply is _Supply.FREE and self._in(PackState.DISCONNECTED) is None
        if may_order and self._in(PackState.SPARE) is None and len(self._slots) < _MAX_PACKS:
            if current is None and self._has_waiting():
                self._order(self._waiting[0].unit)
            elif current is not None and current.renewal is _Renewal.DUE and self._sample and not self.failure:
                current.renewal = _Renewal.ORDERED
                self._order(self._sample)
        actions, self._due = self._due, []
        return actions

    @property
    def due_s(self) -> float | None:
        """When `actions` has something new, unless a report comes first."""
        return min((due_s for slot in self._slots for due_s in slot.due_s.values()), default=None)

    # ---- the life of a pack

    @property
    def has_packs(self) -> bool:
        return bool(self._slots)

    @property
    def slots(self) -> Sequence[Slot[C]]:
        """The packs that are not checked yet."""
        return self._slots

    def ordered(self, carrier: Carrier[C]) -> Slot[C]:
        self._slots.append(slot := Slot(carrier))
        if self._is_order_stale:
            self._retire(slot)
        return slot

    def not_ordered(self, error: Exception, *, may_get_money: bool) -> None:
        """`may_get_money`: other packs held what this one lacked."""
        self._supply = _Supply.SHORT_OF_MONEY if may_get_money and self._slots else _Supply.FREE
        while self._waiting and not may_get_money and self._in(PackState.CURRENT) is None:
            self._waiting.popleft().fail(error)

    def connected(self, slot: Slot[C], until_s: float | None) -> None:
        """It takes calls until then. None means that it could not be connected."""
        self._supply = _Supply.FREE
        if until_s is not None and slot.takes_calls:
            slot.state, slot.due_s["retire"] = PackState.SPARE, until_s

    def renew(self, slot: Slot[C]) -> None:
        if slot.renewal is _Renewal.NOT_DUE:
            slot.renewal = _Renewal.DUE

    def answered(self, slot: Slot[C], now_s: float, *, is_settled: bool) -> None:
        """The first group has an answer. Unless that `is_settled`, it has met a limit and goes into another pack."""
        self._losses.count = 0
        slot.due_s.pop("stop", None)
        if is_settled and slot.sent:
            slot.sent.popleft()
        elif slot.sent and len(slot.sent[0]) == 1:  # a group ends its pack, and is taken back in order with the rest
            slot.sent[0][0].is_repeat = True
            self._waiting.extendleft(slot.sent.popleft())
        self.abandoned(now_s)
        if not slot.takes_calls:
            self._retire(slot)

    def take_back(self, slot: Slot[C]) -> None:
        """The pack will not be paid for the calls that it has not answered."""
        for call in reversed(list(slot.calls)):
            call.is_repeat = True
            self._waiting.appendleft(call)
        slot.sent.clear()
        self._retire(slot)

    def disconnected(self, slot: Slot[C]) -> None:
        slot.state = PackState.DISCONNECTED
        slot.due_s.clear()

    def closed(self, slot: Slot[C], loss: Exception | None) -> None:
        """Its connection has ended. With `loss`, its server has failed the channel."""
        slot.state = PackState.ENDED
        slot.due_s.clear()
        if loss is None:
            return
        for other in self._slots:
            if other.state in {PackState.CURRENT, PackState.SPARE} and other.carrier.server == slot.carrier.server:
                self._retire(other)
        if not self._losses.add():
            self._losses.count = 0
            for call in self.calls:
                call.fail(loss)

    def order_ahead(self, closed: Slot[C]) -> None:
        """Order the successor of a pack that still has calls, so that it is open when the ledger has ended this one."""
        is_replaced = self._supply is _Supply.ORDERING or any(slot.takes_calls for slot in self._slots)
        if closed.sent and not (is_replaced or closed.sent[-1][-1].is_done):
            self._order(closed.sent[0][0].unit)

    def checked(self, slot: Slot[C]) -> None:
        self._slots.remove(slot)
        if self._supply is _Supply.SHORT_OF_MONEY:
            self._supply = _Supply.FREE

    # ---- from calls to packs

    def _in(self, state: PackState) -> Slot[C] | None:
        for slot in self._slots:
            if slot.state is state:
                return slot
        return None

    def _current(self) -> Slot[C] | None:
        current, spare = self._in(PackState.CURRENT), self._in(PackState.SPARE)
        if spare is None or (current is not None and spare.carrier.is_starting):
            return current
        if current is not None:
            self._retire(current)
        spare.state = PackState.CURRENT
        return spare

    def _has_waiting(self) -> bool:
        while self._waiting and self._waiting[0].is_done:
            self._waiting.popleft()
        return bool(self._waiting)

    def _send(self, slot: Slot[C], now_s: float) -> bool:
        """Send the first waiting calls, or retire the pack if it is not one for them. Return whether either was done."""
        if not self._has_waiting() or len(slot.sent) >= MAX_SENT:
            return False
        size = slot.carrier.group_size
        if len(self._waiting) < size and sum(map(len, slot.sent)) >= MAX_SENT:
            return False
        fresh = takewhile(lambda call: not (call.is_done or call.is_repeat), islice(self._waiting, size))
        if not (count := slot.carrier.send(list(fresh) or [self._waiting[0]], slot.calls)):
            if not self._waiting[0].is_done:
                self._retire(slot)
            return True
        if not slot.groups:
            slot.first_call_s, slot.due_s["renew"] = now_s, now_s + PACK_S
        if not slot.sent:
            slot.turn_s = now_s
        slot.groups += 1
        slot.sent.append([self._waiting.popleft() for _ in range(count)])
        self._sample = slot.sent[-1][-1].unit
        if slot.carrier.is_for_one_call:
            self._retire(slot)
        return True

    def _order(self, unit: Unit) -> None:
        self._supply, self._sample, self._is_order_stale = _Supply.ORDERING, unit, False
        self._due.append(Action("order", unit))

    def _retire(self, slot: Slot[C]) -> None:
        if slot.state is not PackState.ENDED:
            slot.state = PackState.RETIRED if slot.sent else PackState.ENDED
            self._due += [] if slot.sent else [Action("end", slot)]

    def _stop(self, slot: Slot[C]) -> None:
        if slot.state is not PackState.ENDED:
            slot.state = PackState.ENDED
            self._due += Action("end", slot), Action("cancel", slot)
