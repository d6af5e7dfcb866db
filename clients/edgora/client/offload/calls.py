"""Decides where a call of an offloaded function runs, and runs it. Both clients share this, as they do `operations`."""

import asyncio
import inspect
import logging
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable, Coroutine, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any, Literal, NamedTuple

from edgora.client.account.session import url_of
from edgora.client.channels.carrier import CallTrace
from edgora.client.channels.packs import ClientAccess
from edgora.client.deadlines import now_s
from edgora.client.functions.calls import Outcome, size_of
from edgora.client.functions.changes import ChangeWatch, WatchedValue
from edgora.client.functions.guest.channel import STATE_MARK
from edgora.client.functions.opaque import Opaque
from edgora.client.maps.calls import Call, FunctionWork
from edgora.client.offload.estimates import Estimates, Forecast
from edgora.client.offload.remote import Remote
from edgora.client.offload.settings import OffloadSettings
from edgora.wire.errors import Refused

__all__ = ["OffloadedBase", "Placement"]

_log = logging.getLogger("edgora.offload")
_KEPT_DECISIONS = 10_000
_TRIAL_PAUSE_S, _TRIAL_CALLS = 2.0, 4
"""The least time, and the fewest calls at home, between two trials of the server."""
_HOPELESS_PAUSE_S = 60.0
"""That time if the server would lose at any rate of the link."""
_SURPRISE = 2
"""An answer is late once it has taken so many times its forecast, and longer than a run at home."""
_LEAST_AWAY_S = 0.002
_HOME_TRIAL_SHARE = 0.02
"""The share of their time that calls on the server give up for trials at home."""
_HOME_MARGIN, _WAKE_S = 1.2, 0.01
"""With `within`, a run at home gets this much more than the longest of the recent ones."""
_OPENING_BACKOFF, _MAX_UNUSED_OPENINGS = 4, 6
"""After each pack that was opened in vain, the next waits four times as long, up to about an hour."""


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


class _Version(NamedTuple):
    """The function as it was captured, and what notices that its variables or files have changed since."""

    work: FunctionWork
    watch: ChangeWatch
    unset: frozenset[str]
    """The labels of its variables that were None. To load a model into one is no change of state."""


class OffloadedBase(ABC):
    """What `Offloaded` and `AsyncOffloaded` share."""

    def __init__(self, settings: OffloadSettings, client: ClientAccess, open_channels: set[Any]) -> None:
        self._settings, self._session = settings, client.session
        self._version = self._capture()
        self.work = self._version.work
        if self.work.is_generator or inspect.iscoroutinefunction(settings.function):
            fix = "give a plain function; `channel` takes a generator"
            raise Refused(f"{self.work.name} does not return its result at once", field="function", fix=fix)
        self._remote, self._estimates = Remote(client, settings.budget, self._notify), Estimates()
        self._decisions = deque[Placement](maxlen=_KEPT_DECISIONS)
        self._dropped = 0
        self._stays_home = ""
        """Why no call may leave any more."""
        self._notices: set[str] = set()
        self._under_way: set[CallTrace] = set()
        self._last_trial_s = -_HOPELESS_PAUSE_S
        self._calls_since_trial, self._home_credit_s = 0, 0.0
        self._is_trial_due, self._unused_openings = True, 0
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
        began_s, placement, trace = now_s(), Placement("here", ""), CallTrace()
        call = self._encode(args, kwargs, placement)
        size, version, outcome = size_of(call.arguments) if call else 0, self._version, None
        try:
            if call is not None:
                forecast = self._forecast(size)
                placement.here_s, placement.edge_s = self._estimates.home_s.usual(size), forecast and forecast.away_s
                placement.place, placement.reason = self._choose(size, forecast)
                if forecast is not None and placement.place == "edge":
                    answer = self._send(version, call, trace, placement)
                    await self._wait(answer, began_s + self._patience_s(forecast) - now_s())
                    outcome = self._usable(answer, placement)
                elif self._may_try_server(size, forecast):
                    placement.reason += "; the server is tried too"
                    self._send(version, call, trace, placement)
                    # The channel's loop gets a turn, or a quick run at home would end before the trial has left.
                    await self._wait(self._start(asyncio.sleep(0)), _WAKE_S)
            if outcome is None:
                trace.is_wanted &= placement.place == "here"  # a trial may leave until the run at home has ended
                placement.place, home_began_s = "here", now_s()
                outcome = await self._compute(partial(self._run_at_home, version if call else None, args, kwargs))
                if call is not None and outcome.error is None:
                    self._estimates.home_s.add(size, now_s() - home_began_s)
                _add_energy(placement, self._settings.compute_w, now_s() - home_began_s)
                self._calls_since_trial += 1
        finally:
            trace.is_wanted = False
        placement.seconds = now_s() - began_s
        self._decisions.append(placement)
        return outcome

    # ---- the function and its arguments

    def _capture(self) -> _Version:
        work, watch = self._settings.new_work(), ChangeWatch()
        watch.add_variables(work.function.captured)
        watch.add_paths(path for _, path in work.function.files)
        unset = frozenset(label for label, read in work.function.captured.variables() if read() is None)
        return _Version(work, watch, unset)

    def _encode(self, args: tuple[Any, ...], kwargs: Mapping[str, Any], placement: Placement) -> Call | None:
        """Return the call as a server takes it, or None with the reason in `placement`."""
        if self._stays_home:
            placement.reason = self._stays_home
            return None
        try:
            if self._version.watch.catch_up():
                self._is_trial_due |= self._remote.is_open_for(self._version.work)
                self._version = self._capture()
            return Call(*self._version.work.function.route(args, kwargs))
        except Refused as error:
            placement.reason = error.detail
            self._notify("arguments", error.detail)
            return None

    def _run_at_home(self, version: _Version | None, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> Outcome:
        given = args, kwargs
        arguments = version and WatchedValue(lambda: given)
        try:
            outcome = Outcome(self._settings.function(*args, **kwargs))
        except Exception as error:  # the function's own; it is raised once the decision is recorded
            outcome = Outcome(None, error)
        if arguments and arguments.has_changed():
            self._stay_home("it changes its arguments")
        elif version and (changed := version.watch.catch_up()) and changed not in version.unset:
            self._stay_home(f"{changed} has changed while it ran")
        return outcome

    def _stay_home(self, reason: str) -> None:
        self._stays_home = self._stays_home or reason
        self._notify("for good", reason)

    def _notify(self, kind: str, reason: str) -> None:
        if kind not in self._notices:
            self._notices.add(kind)
            _log.warning("edgora: %s runs at home: %s", self.work.name, reason)

    # ---- the decision

    def _round_trip_s(self, server: int | None = None) -> float:
        session = self._session
        return session.link.round_trip_ms(url_of(session, session.listing, server) or session.nearest_node) / 1000

    def _forecast(self, size: int) -> Forecast | None:
        is_open = self._remote.is_open_for(self._version.work)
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
        if forecast is None or not self._estimates.home_s.has(size):
            return "here", "its times are not measured yet"
        policy = self._settings.policy
        if policy is not None and policy(forecast, now_s()) == "here":
            return "here", "the policy says so"
        if policy is None and forecast.home_s <= forecast.away_s:
            return "here", "it is expected to end first here"
        if forecast.away_s > self._patience_s(forecast):
            return "here", "`within` leaves no time to wait for the server"
        if policy is not None:
            return "edge", "the policy says so"
        if self._home_credit_s >= forecast.home_s:
            self._home_credit_s = 0
            return "here", "the time at home is measured again"
        self._home_credit_s += _HOME_TRIAL_SHARE * forecast.away_s
        return "edge", "it is expected to end first there"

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
        may_open = now_s() - self._last_trial_s >= _OPENING_BACKOFF**self._unused_openings - 1
        if not (may_open or self._remote.is_open_for(self._version.work)):
            return False
        least_s = _LEAST_AWAY_S + (forecast.server_s if forecast else 0)
        is_hopeless = self._settings.policy is None and home_s is not None and home_s <= least_s
        has_paused = now_s() - self._last_trial_s >= (_HOPELESS_PAUSE_S if is_hopeless else _TRIAL_PAUSE_S)
        return (self._is_trial_due and not is_hopeless) or (has_paused and self._calls_since_trial >= _TRIAL_CALLS)

    # ---- the server

    def _send(self, version: _Version, call: Call, trace: CallTrace, placement: Placement) -> Any:
        async def ask() -> Outcome | None:
            began_s, was_open = now_s(), self._remote.is_open_for(version.work)
            try:
                outcome = await self._remote.call(version.work, call, trace)
                self._learn(size_of(call.arguments), trace, outcome, placement)
                if was_open:
                    self._unused_openings = 0
                elif self._remote.retry_at_s < began_s:
                    self._unused_openings = min(self._unused_openings + 1, _MAX_UNUSED_OPENINGS)
                    self._is_trial_due |= outcome is None  # only now is there a pack to measure
                    if trace.sent_s is not None:
                        self._estimates.opening_s = now_s() - began_s - trace.server_s
            finally:
                self._under_way.discard(trace)
            return outcome

        self._last_trial_s, self._calls_since_trial, self._is_trial_due = now_s(), 0, False
        self._under_way.add(trace)
        return self._start(ask())

    def _learn(self, size: int, trace: CallTrace, outcome: Outcome | None, placement: Placement) -> None:
        placement.cost, placement.server = trace.cost, trace.server
        if outcome is None or trace.sent_s is None:
            return
        took_s = now_s() - trace.sent_s
        server_s = min(trace.server_s, took_s)
        transfer_s = max(0, took_s - server_s - self._round_trip_s(trace.server))
        _add_energy(placement, self._settings.radio_w, transfer_s)
        if STATE_MARK in outcome.stderr:
            self._stay_home("it changes its arguments or its state")
        elif isinstance(outcome.value, Opaque):
            self._stay_home("its result comes back only as an Opaque")
        elif outcome.error is None:
            self._estimates.add_answer(size, trace.output_bytes, server_s, None if trace.was_starting else transfer_s)
            # A slow answer may be an outlier, or may have met a gap, so it is checked at once.
            was_surprise = placement.edge_s is not None and took_s > _SURPRISE * placement.edge_s
            self._is_trial_due = trace.was_starting or was_surprise

    def _usable(self, answer: Any, placement: Placement) -> Outcome | None:
        """Return the server's outcome, or None with the reason in `placement`. Raises Untrusted."""
        self._remote.raise_if_untrusted()
        outcome: Outcome | None = None
        if not answer.done() or answer.cancelled():
            placement.reason = "the server's answer is late"
        elif (outcome := answer.result()) is None or self._stays_home:
            placement.reason, outcome = self._stays_home or self._remote.trouble, None
        return outcome


def _add_energy(placement: Placement, watts: float | None, seconds: float) -> None:
    if watts is not None:
        placement.estimated_joules = (placement.estimated_joules or 0) + watts * seconds
