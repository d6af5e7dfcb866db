"""Decides which short calls a source starts while the ledger still orders them (market.md 5).

Among distant servers, running a call and copying its result then overlap with its first block. The ledger takes the
result only from the server that it has assigned, so a wrong guess costs nobody but this server.

Rule 1: a guess needs a signed and funded task, which this node expects the ledger to assign to it.
Rule 2: a guess that the ledger has not confirmed after `MAX_GUESS_S` is stopped, and only `_MAX_GUESSES` are open.
Rule 3: wrong guesses may use a twentieth of a core. An account whose task was never ordered gets none for a minute.
Rule 4: a guess whose result would be false under a newer version of the rules is filed only once it is confirmed.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from math import inf

from cachetools import FIFOCache

from edgora.market.duties import RunDuty, likely_run
from edgora.node.data.bulk import Bulk
from edgora.node.runs.task_run import TaskRunner
from edgora.node.view.member import Member
from edgora.ports.blobs import StorageArea
from edgora.wire.market.short_calls import is_short_call
from edgora.wire.market.transactions import LongOffer, Offer
from edgora.wire.tasks.runtimes import CLASSIC

MAX_GUESS_S = 2.0
_MAX_GUESSES, _MAX_OF_ACCOUNT = 16, 2
_WASTE_SHARE, _MAX_WASTE_MS = 20, 2_000
_LEAST_WASTE_MS = 20
"""What a wrong guess counts for its copies and its refused transaction, besides its run."""
_PAUSE_MS = 60_000
_REMEMBERED = 4_096


@dataclass(slots=True, eq=False)
class Guess:
    """A run that began before its assignment."""

    duty: RunDuty
    """As the ledger is expected to assign it."""
    ends_s: float
    """When it is given up, by the loop's clock."""
    run_began_s: float = inf
    run_ended_s: float = inf
    awaits_receipt: bool = False
    """Whether the ledger may yet take its filing. A second run would then replace the copies which that filing names."""
    confirmed: asyncio.Event = field(default_factory=asyncio.Event)
    on_assigned: Callable[[RunDuty], object] = lambda _: None

    def fits(self, duty: RunDuty) -> bool:
        """Whether the run has the terms of this assignment."""
        guessed = self.duty
        is_same = (duty.engine, duty.speed, duty.budget_ms) == (guessed.engine, guessed.speed, guessed.budget_ms)
        is_same &= (duty.promised_ms, duty.has_caller_time) == (guessed.promised_ms, guessed.has_caller_time)
        return is_same and not duty.reopened

    @property
    def may_get_other_clock(self) -> bool:
        """Whether version 11 could begin before the task is ordered, and change its result. This node may lag behind."""
        return not self.duty.has_caller_time and self.duty.offer.runtime != CLASSIC

    def confirm(self, duty: RunDuty) -> None:
        self.duty = duty
        self.confirmed.set()
        self.on_assigned(duty)


def may_run_ahead(member: Member, runner: TaskRunner, offer: Offer) -> bool:
    """Compiling has no bound. Native work is paid by the ledger's clock, which would not count its start."""
    own, kind = member.own_record, offer.runtime_kind
    if own is None or own.advert is None or not isinstance(offer, LongOffer):
        return False
    is_short = is_short_call(offer, own.advert.speed, member.market.rules)
    is_metered = kind.is_repeatable and not kind.is_paid_by_time
    return is_short and is_metered and runner.has_module(offer.module_digest, offer.runtime)


class GuessLimits:
    """Counts the open guesses, and what the wrong ones have cost."""

    def __init__(self, member: Member) -> None:
        self._member = member
        self._accounts: dict[bytes, bytes] = {}
        """The account of each open guess, by offer id."""
        self._repaid_ms = 0
        """When the time that wrong guesses have used will have been made up for."""
        self._paused_ms = FIFOCache[bytes, int](_REMEMBERED)
        """By account or offer id, until when it gets no guess."""

    def take(self, offer_id: bytes, ue: bytes) -> bool:
        """Open a guess if the limits allow it."""
        now_ms = self._member.clock.now_ms()
        is_allowed = (
            len(self._accounts) < _MAX_GUESSES
            and sum(account == ue for account in self._accounts.values()) < _MAX_OF_ACCOUNT
            and self._repaid_ms - now_ms < _WASTE_SHARE * _MAX_WASTE_MS
            and all(self._paused_ms.get(key, 0) <= now_ms for key in (offer_id, ue))
        )
        if is_allowed:
            self._accounts[offer_id] = ue
        return is_allowed

    def win(self, offer_id: bytes) -> None:
        del self._accounts[offer_id]

    def lose(self, offer_id: bytes, run_s: float) -> None:
        """A run counts by the clock, since not every run tells its processor time when stopped."""
        ue, now_ms = self._accounts.pop(offer_id), self._member.clock.now_ms()
        wasted_ms = _LEAST_WASTE_MS + round(1000 * max(0, run_s))
        self._repaid_ms = max(now_ms, self._repaid_ms) + _WASTE_SHARE * wasted_ms
        was_ordered = self._member.market.task(offer_id) is not None
        self._paused_ms[offer_id if was_ordered else ue] = now_ms + _PAUSE_MS


class Guesses:
    """A source's guesses that the ledger has not decided yet."""

    def __init__(self, member: Member, bulk: Bulk, runner: TaskRunner) -> None:
        self._member, self._bulk, self._runner = member, bulk, runner
        self.open: dict[bytes, Guess] = {}
        self._limits = GuessLimits(member)

    def make(self, offer_id: bytes, offer: Offer) -> Guess | None:
        """Return a new guess for a task that has passed this node's checks, or None if it should wait for the ledger."""
        member = self._member
        if offer_id in self.open or offer.source != member.index or not self._bulk.needs_distant_holder:
            return None
        has_copy = not offer.runtime_kind.has_module or self._bulk.has(StorageArea.MODULES, offer.module_digest)
        if not (has_copy and may_run_ahead(member, self._runner, offer)):
            return None
        duty = likely_run(member.market, offer_id, offer, member.index, member.ledger_ms())
        if duty is None or not self._limits.take(offer_id, offer.ue):
            return None
        guess = self.open[offer_id] = Guess(duty, asyncio.get_running_loop().time() + MAX_GUESS_S)
        return guess

    def win(self, duty: RunDuty) -> None:
        self._limits.win(duty.offer_id)
        self.open.pop(duty.offer_id).confirm(duty)

    def lose(self, offer_id: bytes) -> None:
        guess = self.open.pop(offer_id)
        self._limits.lose(offer_id, min(guess.run_ended_s, asyncio.get_running_loop().time()) - guess.run_began_s)
