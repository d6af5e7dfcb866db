"""Frames, in which one policy decides for all phones at once (reference/simulation.md).

A frame begins whenever tasks arrive together, and with each step of the city. Any other task waits for the next frame.
The policy then gives each phone a place, and a share of its server's band for the uploads. Those begin once the earlier
uploads to that server have ended, so a band is never given twice.

Like `Devices`, this has no clock. A frame takes its tasks from the city's list, so a live run that comes late to some of
them has the same frames as a simulation.
"""

import logging
import math
from bisect import bisect_left
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple, Protocol

import numpy as np
from numpy.typing import ArrayLike

from edgora.allocator.formats.arrays import Floats, Ints
from edgora.city.choices import Answer, DeviceView
from edgora.city.city import City
from edgora.city.devices import Band, Choice, Devices, policy_failure
from edgora.city.energy import Batteries
from edgora.city.jobs import DecidedTask
from edgora.city.notes import warn_once
from edgora.wire.errors import Refused

_log = logging.getLogger(__name__)

FrameAnswer = tuple[Sequence[Answer], ArrayLike]
"""The places and the bands, each with an entry for every phone."""
_ROUNDING = 1e-6
"""Shares that were divided by their sum in float32 can exceed 1 by so much."""
_INSTANT_MS = 1e-3
"""A task that becomes ready in a frame which is decided already looks for the next one from so much later."""


@dataclass(frozen=True, kw_only=True)
class FrameView:
    """What a policy knows at the start of a frame. Each array has a row for every phone."""

    now_ms: float
    tasks: tuple[DeviceView, ...]
    """The tasks that wait, as `decide` would see them if their phone had the whole band."""
    gains: Floats
    """The power gain of the link to each server."""
    serving: Ints
    """The server that the phone is connected to, and whose band it shares."""
    fuel: Floats
    """That of the phone's waiting tasks together; 0 if it has none."""
    input_bytes: Floats
    """The same for their inputs."""
    queue_ms: Floats
    """The wait for the phone's processor."""
    radio_queue_ms: Floats
    """The wait until it can send: for the earlier uploads to its server, or for the end of a handover."""
    battery: Floats
    """The share of its charge that is left."""


class FramePolicy(Protocol):
    def decide_all(self, frame: FrameView) -> FrameAnswer: ...


class FrameWait(NamedTuple):
    """How long a task has waited for its frame."""

    wait_ms: float = 0.0
    least_ms: float = 0.0
    """What it needed at least from then on, in the place that it got."""


class Frames:
    """The frames of one run. A frame without tasks is skipped."""

    def __init__(self, city: City, devices: Devices, batteries: Batteries, policy: FramePolicy, name: object) -> None:
        self._city, self._devices, self._batteries, self._policy, self._name = city, devices, batteries, policy, name
        self._waiting: dict[float, list[DecidedTask]] = {}
        """By the start of their frame, until it is decided."""
        self._choices: dict[int, Choice] = {}
        self._decided_ms = -1.0
        self._together_ms = city.together_ms()
        self.waits: dict[int, FrameWait] = {}
        """By the task's number."""
        if city.settings.sharing == "none":
            warn_once(
                _log,
                'city.sharing = "none" changes no upload: decide_all divides the band, and only results come back faster',
            )
        city.keep_gains()
        for job in city.jobs:
            if not job.after:
                self._waiting.setdefault(self._start_ms(job.at_ms), []).append(job)

    def _start_ms(self, ready_ms: float) -> float:
        step_ms, following = self._city.settings.step_ms, bisect_left(self._together_ms, ready_ms)
        return min([math.ceil(ready_ms / step_ms) * step_ms, *self._together_ms[following : following + 1]])

    def join(self, job: DecidedTask, ready_ms: float) -> float:
        """Return the start of the frame that decides a task."""
        if job.after:
            start_ms = self._start_ms(max(ready_ms, self._decided_ms + _INSTANT_MS))
            self._waiting.setdefault(start_ms, []).append(job)
        else:
            ready_ms, start_ms = job.at_ms, self._start_ms(job.at_ms)
        self.waits[job.number] = FrameWait(start_ms - ready_ms)
        return start_ms

    def is_open(self, start_ms: float) -> bool:
        """Whether the frame has tasks that are not decided yet."""
        return bool(self._jobs(start_ms))

    def choice(self, job: DecidedTask, start_ms: float) -> Choice | None:
        """Return what the frame gives a task; None if its battery has run out. Raises PolicyError."""
        if self.is_open(start_ms):
            self.decide(start_ms)
        if (choice := self._choices.pop(job.number, None)) is not None:
            self.waits[job.number] = self.waits[job.number]._replace(least_ms=choice.least_ms)
        return choice

    def _jobs(self, start_ms: float) -> list[DecidedTask]:
        return [job for job in self._waiting.get(start_ms, ()) if self._batteries.left_j(job.ue, start_ms) > 0]

    def _phones(self, start_ms: float) -> tuple[Ints, Floats, Floats]:
        """Return each phone's server, and from when it can compute and send."""
        serving = self._city.all_serving(start_ms)
        computes_ms, sends_ms = self._devices.free_ms(serving)
        step_began_ms = start_ms - start_ms % self._city.settings.step_ms
        heard_ms = np.maximum(start_ms, step_began_ms + self._city.silences_ms(start_ms))
        return serving, np.maximum(computes_ms, start_ms), np.maximum(sends_ms, heard_ms)

    def view(self, start_ms: float) -> FrameView:
        jobs, ues, (serving, computes_ms, sends_ms) = self._jobs(start_ms), self._city.ues, self._phones(start_ms)
        owners = [job.ue for job in jobs]
        whole = [Band(serving.item(ue), 1.0, sends_ms.item(ue)) for ue in owners]
        return FrameView(
            now_ms=start_ms,
            tasks=tuple(
                self._devices.view(job, start_ms, None, band=band) for job, band in zip(jobs, whole, strict=True)
            ),
            gains=self._city.gains(start_ms)[:, : self._devices.sellers].copy(),
            serving=serving,
            fuel=np.bincount(owners, [job.fuel for job in jobs], ues).astype(np.float64),
            input_bytes=np.bincount(owners, [job.input_bytes for job in jobs], ues).astype(np.float64),
            queue_ms=computes_ms - start_ms,
            radio_queue_ms=sends_ms - start_ms,
            battery=np.array([self._batteries.share(ue, start_ms) for ue in range(ues)]),
        )

    def decide(self, start_ms: float, answer: FrameAnswer | None = None) -> None:
        """Ask the policy, unless an agent has given the `answer`. Raises PolicyError."""
        serving, _, sends_ms = self._phones(start_ms)
        try:
            places, bands = _checked(
                self._policy.decide_all(self.view(start_ms)) if answer is None else answer, serving
            )
            for job in self._jobs(start_ms):
                band = Band(serving.item(job.ue), bands.item(job.ue), sends_ms.item(job.ue))
                self._choices[job.number] = self._choice(job, start_ms, places[job.ue], band)
        except Exception as error:  # a user's code may raise anything
            raise policy_failure("device.policy", self._name, f"the frame of {start_ms:,.10g} ms", error) from error
        del self._waiting[start_ms]
        self._decided_ms = max(self._decided_ms, start_ms)

    def _choice(self, job: DecidedTask, start_ms: float, place: Answer, band: Band) -> Choice:
        try:
            choice = self._devices.follow(job, start_ms, place, band)
        except Refused as error:
            raise Refused(f"for phone {job.ue}, {error.detail}") from None
        if choice.share and not band.share:
            raise Refused(f"phone {job.ue} is to send, but bands[{job.ue}] is 0: give it a share, or the place here")
        return choice


def _checked(answer: Any, serving: Ints) -> tuple[Sequence[Answer], Floats]:
    if not (isinstance(answer, tuple) and len(answer) == 2):
        raise Refused(f"it answers {answer!r:.60}: return (places, bands)")
    ues = len(serving)
    for name, entries in zip(("places", "bands"), answer, strict=True):
        is_list = isinstance(entries, list | tuple) or (isinstance(entries, np.ndarray) and entries.ndim > 0)
        if not (is_list and len(entries) == ues):
            raise Refused(
                f"{name} is {entries!r:.60}: give a list or numpy array with an entry for each of {ues} phones"
            )
    for ue, band in enumerate(answer[1]):
        if not (isinstance(band, int | float | np.integer | np.floating) and 0 <= band <= 1 + _ROUNDING):
            raise Refused(f"bands[{ue}] is {band!s:.40}: give a share within 0..1")
    bands = np.array(answer[1], np.float64)
    given = np.bincount(serving, bands)
    if given.max() > 1 + _ROUNDING:
        raise Refused(f"the bands of the phones at server {given.argmax()} add up to {given.max():.7g}: give at most 1")
    return answer[0], bands
