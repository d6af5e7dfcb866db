"""Decides where a call of an offloaded function runs, and runs it. Both clients share this, as they do `operations`."""

import asyncio
import inspect
import logging
import math
import sys
import threading
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable, Coroutine, Mapping
from contextlib import nullcontext
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Literal

from edgora.client.account.session import url_of
from edgora.client.channels.carrier import CallTrace
from edgora.client.channels.packs import ClientAccess
from edgora.client.deadlines import now_s
from edgora.client.functions.calls import Outcome, size_of
from edgora.client.functions.guest.lasting import Noted
from edgora.client.maps.calls import Call
from edgora.client.offload.comparing import Expected
from edgora.client.offload.estimates import Estimates, Forecast
from edgora.client.offload.pacing import Pacing
from edgora.client.offload.remote import Remote
from edgora.client.offload.reports import STATE_FIX, Cause, flaw_of
from edgora.client.offload.settings import OffloadSettings
from edgora.client.offload.versions import Version, Versions, is_without_grad
from edgora.wire.errors import Refused

_log = logging.getLogger("edgora.offload")
_KEPT_DECISIONS = 10_000
_SURPRISE = 2
"""An answer is late once it has taken so many times its forecast, and longer than a run at home."""
_LEAST_AWAY_S = 0.002
_HOME_MARGIN, _WAKE_S = 1.2, 0.01
"""With `within`, a run at home gets this much more than the longest of the recent ones."""
_MAX_CHANGES = 2
"""If more looks in a row have found a change, the function is not sent until it has settled."""
_CHECK = "the server is compared with home again"
_DIFFERENCE_FIX = (
    "name the files that it reads in files=, and keep no state in a library's objects; "
    "if its results vary by design, give varies=True"
)


@dataclass(slots=True)
class Placement:
    """Where one call of an offloaded function ran, and why."""

    place: Literal["here", "edge"]
    """Where its result came from."""
    reason: str
    here_s: float | None = None
    """The time that was expected at home. None until that is measured."""
    edge_s: float | None = None
    """The same for the server."""
    seconds: float = 0
    """The time that it took."""
    cost: int = 0
    """What the server's run cost, in wei. That of a trial or a late answer is set when it arrives."""
    server: int | None = None
    """The server that has answered it, even if too late."""
    estimated_joules: float | None = None
    """An estimate from the powers that you stated. Nothing measures energy."""


@dataclass(slots=True, eq=False)
class _Attempt:
    """A call that goes to a server."""

    version: Version
    call: Call
    patience_s: float | None
    """How long its answer is waited for. None for a trial."""
    is_check: bool
    trace: CallTrace = field(default_factory=CallTrace)
    answer: Any = None
    """The future of the server's outcome."""
    expected: Expected | None = None
    """What it has returned at home. None if it has raised there."""


class OffloadedBase(ABC):
    """What `Offloaded` and `AsyncOffloaded` share."""

    def __init__(self, settings: OffloadSettings, client: ClientAccess, open_channels: set[Any]) -> None:
        self._settings, self._session = settings, client.session
        self._versions = Versions(settings.new_work)
        self.work = self._versions.current.work
        if self.work.is_generator or inspect.iscoroutinefunction(settings.function):
            fix = "give a plain function; `channel` takes a generator"
            raise Refused(f"{self.work.name} does not return its result at once", field="function", fix=fix)
        self._remote, self._estimates = Remote(client, settings, self._notify), Estimates()
        self._pacing, self._lock = Pacing(), threading.Lock()
        self._decisions = deque[Placement](maxlen=_KEPT_DECISIONS)
        self._dropped = 0
        self._stays_home = ""
        """Why no call may leave any more."""
        self._notices: set[str] = set()
        self._under_way: set[CallTrace] = set()
        self._unjudged: list[_Attempt] = []
        """Those that have ended at home, and whose answers are yet to be compared."""
        self._latest_miss, self._changes, self._best_away_s = "", 0, math.inf
        self._open_channels = open_channels
        open_channels.add(self)

    @property
    def decisions(self) -> deque[Placement]:
        """The latest 10,000 calls, in the order in which they ended."""
        return self._decisions

    @property
    def cost(self) -> int:
        """What all certified packs cost, in wei, with trials. It is complete after the close."""
        return self._remote.spending.cost

    @property
    def dropped(self) -> int:
        """How many frames `newest` has left out."""
        return self._dropped

    @abstractmethod
    def _start(self, work: Coroutine[Any, Any, Outcome | None]) -> Any:
        """Run a coroutine on the channel's event loop, and return its future."""

    @abstractmethod
    async def _wait(self, future: Any, seconds: float) -> None: ...

    @abstractmethod
    async def _compute(self, run: Callable[[], Outcome]) -> Outcome: ...

    async def _call(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> Outcome:
        if self not in self._open_channels:
            raise Refused(f"{self.work.name} is closed", field="offload", fix="call it inside its `with` block")
        self._remote.raise_if_untrusted()
        began_s, placement, outcome = now_s(), Placement("here", ""), None
        self._judge_trials()
        with self._lock:
            size, attempt = self._plan(args, kwargs, placement)
            if attempt is not None:
                self._send(attempt, placement)
        try:
            if attempt is not None and attempt.patience_s is not None:
                await self._wait(attempt.answer, began_s + attempt.patience_s - now_s())
                attempt.trace.is_wanted = False
                outcome = self._usable(attempt, placement)
            elif attempt is not None:
                # The channel's loop gets a turn, or a quick run at home would end before the trial has left.
                await self._wait(self._start(asyncio.sleep(0)), _WAKE_S)
            if outcome is None:
                placement.place, home_began_s, unset = "here", now_s(), self._versions.unset()
                outcome = await self._compute(partial(self._run_at_home, args, kwargs, no_grad=is_without_grad()))
                if size is not None and outcome.error is None:
                    self._estimates.home_s.add(size, now_s() - home_began_s)
                _add_energy(placement, self._settings.compute_w, now_s() - home_began_s)
                self._note_run_at_home(outcome, attempt, unset)
        finally:
            if attempt is not None:  # a trial may leave until the run at home has ended
                attempt.trace.is_wanted = False
                attempt.version.is_spoilt |= outcome is None  # it was interrupted, so nobody reads its report
        placement.seconds = now_s() - began_s
        self._decisions.append(placement)
        return outcome

    # ---- at home

    def _run_at_home(self, args: tuple[Any, ...], kwargs: Mapping[str, Any], *, no_grad: bool) -> Outcome:
        try:
            with sys.modules["torch"].no_grad() if no_grad else nullcontext():  # each thread has its own mode
                return Outcome(self._settings.function(*args, **kwargs))
        except Exception as error:  # the function's own; it is raised once the decision is recorded
            return Outcome(None, error)

    def _note_run_at_home(self, outcome: Outcome, attempt: _Attempt | None, unset: list[Noted]) -> None:
        with self._lock:
            self._pacing.ran_at_home()
            has_loaded = not self._stays_home and self._versions.note_loads(unset)
            if attempt is None:
                return
            if has_loaded and attempt.trace.sent_s is not None:
                # Two new objects agree even if they keep state in C. Only a new one beside a used one shows that.
                attempt.version.is_spoilt = True
                self._pacing.found_open()
            if outcome.error is None:
                attempt.expected = Expected(self._remote.compared(outcome))
            self._unjudged.append(attempt)

    def _stay_home(self, cause: Cause) -> None:
        if cause.is_final:
            self._stays_home = self._stays_home or cause.reason
        else:
            self._latest_miss = cause.reason
            self._pacing.missed()
        if cause.is_final or self._pacing.is_resting:
            self._notify(cause.fix, cause.reason, cause.fix)

    def _notify(self, kind: str, reason: str, fix: str | None) -> None:
        if kind not in self._notices:
            self._notices.add(kind)
            _log.warning("edgora: %s runs at home: %s", self.work.name, f"{reason}; fix: {fix}" if fix else reason)

    # ---- the decision

    def _plan(
        self, args: tuple[Any, ...], kwargs: Mapping[str, Any], placement: Placement
    ) -> tuple[int | None, _Attempt | None]:
        """Fill in the placement. Return the call's size if it could be sent, and what to send if anything."""
        if self._stays_home or self._pacing.is_resting:
            placement.reason = self._stays_home or self._latest_miss
            return None, None
        try:
            version, call = self._versions.current, self._versions.encode(args, kwargs)
            forecast = self._forecast(size := size_of(call.arguments), is_open=self._is_open())
        except Refused as error:
            placement.reason = error.detail
            self._notify("arguments", error.detail, error.fix)
            return None, None
        placement.here_s, placement.edge_s = self._estimates.home_s.usual(size), forecast and forecast.away_s
        placement.place, placement.reason = self._choose(size, forecast)
        is_check = placement.reason == _CHECK
        if placement.place == "here" and not (is_check or self._may_try_server(size, forecast)):
            return size, None
        self._pacing.tried(now_s())
        try:
            if change := self._catch_up():
                placement.place, placement.reason = "here", change
                if change == self._stays_home or self._changes > _MAX_CHANGES:
                    return size, None
                version, call = self._versions.current, self._versions.encode(args, kwargs)
        except Refused as error:
            placement.place, placement.reason = "here", error.detail
            self._stay_home(Cause(error.detail, error.fix or STATE_FIX))
            return size, None
        patience_s = self._patience_s(forecast) if forecast and placement.place == "edge" else None
        placement.reason += "; the server is tried too" * (patience_s is None and not is_check)
        return size, _Attempt(version, call, patience_s, is_check)

    def _catch_up(self) -> str:
        """Capture the function anew if that is needed, and return why. Raises Refused.

        It reads all variables and files, so only a call that is about to leave does it.
        """
        began_s, version = now_s(), self._versions.current
        if label := self._versions.changed_load():
            self._stay_home(Cause(f"{label} has changed, and cannot be sent", STATE_FIX, is_final=True))
            return self._stays_home
        label = version.change()
        self._estimates.add_look(now_s() - began_s)
        self._changes = self._changes + 1 if label else 0
        if self._changes > _MAX_CHANGES:
            self._notify(STATE_FIX, f"{label} keeps changing", STATE_FIX)
        if not (label or version.is_spoilt):
            return ""
        self._versions.renew()
        return f"{label} has changed" if label else "the server needs a new copy of the function"

    def _is_open(self) -> bool:
        return self._remote.is_open_for(self._versions.current.work)

    def _round_trip_s(self, server: int | None = None) -> float:
        session = self._session
        return session.link.round_trip_ms(url_of(session, session.listing, server) or session.nearest_node) / 1000

    def _forecast(self, size: int, *, is_open: bool) -> Forecast | None:
        return self._estimates.forecast(size, self._round_trip_s(), self._session.link.up_rate, is_open=is_open)

    def _obstacle(self) -> str:
        """Return why nothing should be sent now, or nothing."""
        if now_s() < self._remote.retry_at_s:
            return self._remote.trouble
        if not all(trace.is_wanted for trace in self._under_way.copy()):
            return "the server has not answered an earlier call yet"
        return ""

    def _choose(self, size: int, forecast: Forecast | None) -> tuple[Literal["here", "edge"], str]:
        if self._session.link.is_offline:  # the client has said so
            return "here", "no node answers"
        if obstacle := self._obstacle():
            return "here", obstacle
        if self._changes > _MAX_CHANGES:
            return "here", "what it reads keeps changing"
        if forecast is None or not self._estimates.home_s.has(size):
            return "here", "its times are not measured yet"
        policy = self._settings.policy
        if policy is not None and policy(forecast, now_s()) == "here":
            return "here", "the policy says so"
        if policy is None and forecast.home_s <= forecast.away_s:
            return "here", "it is expected to end first here"
        if forecast.away_s > self._patience_s(forecast):
            return "here", "`within` leaves no time to wait for the server"
        if not self._versions.current.agreed:
            self._pacing.is_trial_due = True
            return "here", "no server has agreed with home yet"
        if self._pacing.take_check(forecast):
            return "here", _CHECK
        return "edge", "it is expected to end first there" if policy is None else "the policy says so"

    def _patience_s(self, forecast: Forecast) -> float:
        """Return how long to wait for the server. If home is too slow for `within`, starting there early is no help."""
        within, patience_s = self._settings.within, max(_SURPRISE * forecast.away_s, forecast.home_s)
        if within is None or within <= forecast.home_s:
            return patience_s
        longest_s = min(max(self._estimates.home_s.recent(forecast.input_bytes)), _HOME_MARGIN * forecast.home_s)
        return min(patience_s, within - _HOME_MARGIN * longest_s - _WAKE_S)

    def _may_try_server(self, size: int, forecast: Forecast | None) -> bool:
        home_s = self._estimates.home_s.usual(size)
        if self._under_way or self._obstacle() or not self._settings.tries_server:
            return False
        least_s = _LEAST_AWAY_S + (forecast.server_s if forecast else 0)
        is_hopeless = self._settings.policy is None and home_s is not None and home_s <= least_s
        return self._pacing.may_try(now_s(), is_open=self._is_open(), is_hopeless=is_hopeless)

    # ---- the server

    def _send(self, attempt: _Attempt, placement: Placement) -> None:
        work, call, trace = attempt.version.work, attempt.call, attempt.trace

        async def ask() -> Outcome | None:
            began_s, was_open, outages = now_s(), self._remote.is_open_for(work), self._session.link.outages
            try:
                outcome = await self._remote.call(work, call, trace)
                self._learn(size_of(call.arguments), trace, outcome, placement)
                self._pacing.is_trial_due |= outcome is None and self._remote.retry_at_s < began_s
                if was_open:
                    self._pacing.found_open()
                elif self._remote.retry_at_s < began_s and not self._session.link.was_down_since(outages):
                    self._pacing.opened()
                    if trace.sent_s is not None:
                        transfer_s = max(0, now_s() - trace.sent_s - trace.server_s)
                        self._estimates.add_opening(trace.sent_s - began_s, transfer_s)
            finally:
                self._under_way.discard(trace)
            return outcome

        self._pacing.sent(now_s())
        self._under_way.add(trace)
        attempt.answer = self._start(ask())

    def _learn(self, size: int, trace: CallTrace, outcome: Outcome | None, placement: Placement) -> None:
        placement.cost, placement.server = trace.cost, trace.server
        if outcome is None or trace.sent_s is None:
            return
        took_s = now_s() - trace.sent_s
        server_s = min(trace.server_s, took_s)
        transfer_s = max(0, took_s - server_s - self._round_trip_s(trace.server))
        _add_energy(placement, self._settings.radio_w, transfer_s)
        if outcome.error is None:
            self._estimates.add_answer(size, trace.output_bytes, server_s, transfer_s, was_starting=trace.was_starting)
            self._best_away_s = min(self._best_away_s, took_s)
            # A slow answer may be an outlier, or may have met a gap, so it is checked at once.
            was_surprise = placement.edge_s is not None and took_s > _SURPRISE * placement.edge_s
            self._pacing.is_trial_due = trace.was_starting or was_surprise

    def _usable(self, attempt: _Attempt, placement: Placement) -> Outcome | None:
        """Return the server's outcome, or None with the reason in `placement`. Raises Untrusted."""
        self._remote.raise_if_untrusted()
        with self._lock:
            if not attempt.answer.done() or attempt.answer.cancelled():
                placement.reason = "the server's answer is late"
            elif (outcome := attempt.answer.result()) is None or self._stays_home:
                placement.reason = self._stays_home or self._remote.trouble
            elif flaw := self._flaw(attempt, outcome):
                placement.reason = flaw.reason
            elif attempt.version.is_spoilt or attempt.trace.server not in attempt.version.agreed:
                placement.reason = "this server has not agreed with home yet"
            else:
                self._pacing.used()
                self._remote.is_used = True
                return Outcome(outcome.value, stdout=outcome.stdout, stderr=outcome.stderr)
        return None

    def _flaw(self, attempt: _Attempt, outcome: Outcome) -> Cause | None:
        flaw = flaw_of(outcome, self._versions, attempt.version, attempt.call)
        attempt.version.is_spoilt |= flaw is not None and flaw.spoils
        return flaw

    # ---- calls that ran in both places

    def _judge_trials(self) -> None:
        with self._lock:
            for attempt in [each for each in self._unjudged if each.answer.done()]:
                self._unjudged.remove(attempt)
                if attempt.is_check:  # or a server could dodge every check, by silence or by an error
                    attempt.version.agreed.clear()
                theirs = None if attempt.answer.cancelled() else attempt.answer.result()
                if theirs is not None and (cause := self._verdict(attempt, theirs)):
                    self._stay_home(cause)

    def _verdict(self, attempt: _Attempt, theirs: Outcome) -> Cause | None:
        """Return why the answer was of no use, or else note that its server has agreed."""
        version, expected = attempt.version, attempt.expected
        if flaw := self._flaw(attempt, theirs):
            is_own = expected is None and theirs.error is not None and not flaw.is_final
            return Cause("it raises both here and on a server", "return a value instead") if is_own else flaw
        found = expected.difference(self._remote.compared(theirs)) if expected else "stands for an exception at home"
        if not found:
            version.agreed.add(attempt.trace.server)
            return self._lack_of_time(size_of(attempt.call.arguments))
        version.agreed.clear()
        # If a variable has changed meanwhile, the two may have computed from different values.
        is_final = not (self._settings.varies or version.change())
        return Cause(f"a server's result {found}", _DIFFERENCE_FIX, is_final=is_final)

    def _lack_of_time(self, size: int) -> Cause | None:
        """Return a cause if `within` rules out a quicker server even on the best link so far."""
        forecast = self._forecast(size, is_open=True)
        if forecast is None or not self._patience_s(forecast) < self._best_away_s < forecast.home_s:
            return None
        reason = f"`within` leaves no time to wait for the server, and then to run {forecast.home_s:.2g} s at home"
        return Cause(reason, "give a `within` of more than twice that time, or none")


def _add_energy(placement: Placement, watts: float | None, seconds: float) -> None:
    if watts is not None:
        placement.estimated_joules = (placement.estimated_joules or 0) + watts * seconds
