"""`City` joins the models of a scenario and steps them through time.

Times are milliseconds since the start of the run, and may be asked for in any order: a step is computed once, from the
step before it. Servers are numbered as in the scenario.
"""

import math
import threading
from collections import deque
from collections.abc import Iterator, Sequence
from functools import cached_property
from itertools import count, islice
from typing import NamedTuple

import numpy as np

from edgora.allocator.formats.arrays import Bools, Floats, Ints
from edgora.allocator.radio import Channel, Fading, PathLoss, distances, shannon
from edgora.city.channel import FADING, HANDOVER, PATH_LOSS, SHADOWING, Handover, Shadowing
from edgora.city.energy import ENERGY, Batteries, Energy
from edgora.city.groups import Profile
from edgora.city.jobs import DecidedTask, draw_jobs
from edgora.city.mobility import Point
from edgora.city.models import make_model
from edgora.city.settings import CitySettings, Group, Workload
from edgora.city.ways import Ways
from edgora.wire.errors import Refused

__all__ = ["MAX_PHONE_STEPS", "City", "Phones", "Site"]

MAX_PHONE_STEPS = 20_000_000
"""The most phones x steps of a run. Each takes 33 bytes."""
_KEPT_GAINS = 32
"""The gains of all links are large, so only those of the newest steps are kept. Older ones are computed again."""
_GIVE_UP_MS = 60_000
"""A transmission that has not ended after this long goes on at its mean rate so far."""
_SHADOWING, _FADING = 23, 29  # these separate the seed's streams of random numbers


class Site(NamedTuple):
    """A server as the city sees it."""

    x_m: float
    y_m: float
    radio: bool = True
    """Whether phones can connect to it. A cloud has none."""
    delay_ms: float = 0
    speed: int = 1_000_000_000
    """The fuel/s of each slot."""
    slots: int = 1
    """The tasks that it computes at once; 0 for a validator that sells nothing."""
    uplink: int = 12_500_000
    """In bytes/s."""


class Phones(NamedTuple):
    """The phones of a fleet."""

    starts: Sequence[Point]
    area_m: float
    bandwidth_hz: float
    """Of each server. Its phones share it evenly."""
    power_w: float
    """That of a server towards each phone, and of a phone that has no other."""
    profiles: Sequence[Profile]
    groups: Sequence[Group]
    fixed_fading: Floats | None = None
    """A factor on each link's gain that never changes (ues, servers)."""


class _Step(NamedTuple):
    positions: Floats
    serving: Ints
    rate: Floats
    changed: Bools
    """Whether the phone has handed over at the start of this step."""
    sharers: Ints
    """For each server, the phones that divide its band; at least 1."""


class City:
    """The phones and servers of one scenario with one seed. Raises Refused for a model that cannot be made."""

    def __init__(
        self, settings: CitySettings, workloads: Sequence[Workload], sites: Sequence[Site], phones: Phones, seed: int
    ) -> None:
        self.settings, self.sites, self.phones = settings, tuple(sites), phones
        self.ues = len(phones.starts)
        self._workloads, self._seed = workloads, seed
        if not any(site.radio for site in sites):
            raise Refused("no server has a radio", field="servers", fix="leave radio = true for at least one")
        self._check_size(int(1000 * settings.seconds) // settings.step_ms if workloads else 0)
        self.energy: Energy = make_model(ENERGY, settings.energy, "city.energy")
        ways = Ways(settings, phones.groups, self.ues)
        self.reading = ways.describe([(site.x_m, site.y_m) for site in sites], phones.area_m)
        """How the files of positions were read, if there are any."""
        self.profiles = list(phones.profiles)
        """Each phone, which is present only while both its group and its file of positions say so."""
        for ue, seconds in ways.presences():
            self.profiles[ue] = self.profiles[ue].within(*seconds)
        self._steps: list[_Step] = []
        self._gains: deque[Floats] = deque(maxlen=_KEPT_GAINS)
        self._coming = self._play(ways)
        self._stepping = threading.Lock()  # a live policy asks from a thread of its own
        self._step(0)  # a wrong model is refused before anything runs

    @property
    def has_movement(self) -> bool:
        return self.settings.mobility != "stand" or any(group.mobility for group in self.phones.groups)

    @cached_property
    def jobs(self) -> list[DecidedTask]:
        """The tasks of the scenario's workloads, in order of arrival."""
        slowest = min(site.speed for site in self.sites)
        return draw_jobs(self._workloads, self.settings.seconds, self.profiles, self._seed, slowest)

    def first_calls(self) -> list[DecidedTask]:
        """Return the first task of each workload that has channels, for each phone that is there at the start."""
        calls = (job for job in reversed(self.jobs) if job.is_call and self.profiles[job.ue].is_present(0))
        return sorted({(job.ue, job.workload): job for job in calls}.values())

    def batteries(self) -> Batteries:
        """Return full batteries."""
        return Batteries(self.profiles, self.energy)

    def positions(self, at_ms: float) -> Floats:
        """Return where all phones are, in metres (ues,2)."""
        return self._step(at_ms).positions

    def position(self, ue: int, at_ms: float) -> Point:
        x, y = self._step(at_ms).positions[ue].tolist()
        return x, y

    def serving(self, ue: int, at_ms: float) -> int:
        """Return the server that the phone is connected to."""
        return self._step(at_ms).serving.item(ue)

    def all_serving(self, at_ms: float) -> Ints:
        return self._step(at_ms).serving

    def rate(self, ue: int, at_ms: float, power_w: float | None = None) -> float:
        """Return the bit/s between the phone and its server, if the sender has this power or else the fleet's."""
        return self._rate(self._step(at_ms), ue, power_w)

    def _rate(self, step: _Step, ue: int, power_w: float | None) -> float:
        rate = step.rate.item(ue)
        if power_w is None or power_w == self.phones.power_w or self.settings.rate_bits_s:
            return rate
        # Gains are not kept for all steps, but the rate tells the ratio of signal to noise.
        band_hz = self.phones.bandwidth_hz / step.sharers.item(step.serving.item(ue))
        ratio = math.expm1(math.log(2) * rate / band_hz) * power_w / self.phones.power_w
        return max(1.0, band_hz * math.log1p(ratio) / math.log(2))

    def gains(self, at_ms: float) -> Floats:
        """Return the power gain of every link (ues, servers); 0 for a server without radio."""
        self._step(at_ms)
        index = self._index(at_ms)
        with self._stepping:
            age = len(self._steps) - index
            if age <= len(self._gains):
                return self._gains[-age]
            return next(islice(self._play(Ways(self.settings, self.phones.groups, self.ues)), index, None))[1]

    def air_ms(self, ue: int, at_ms: float, bits: float, power_w: float | None = None) -> float:
        """Return how long `bits` take from `at_ms` on, through changes of rate and the silence of handovers."""
        step_ms, now_ms, left = self.settings.step_ms, max(0.0, at_ms), bits
        while left > 0:
            if now_ms - at_ms > _GIVE_UP_MS:
                return (now_ms - at_ms) * bits / max(bits - left, 1.0)
            step, began_ms = self._step(now_ms), now_ms // step_ms * step_ms
            if now_ms < began_ms + self.settings.handover_ms and step.changed[ue]:
                now_ms = began_ms + self.settings.handover_ms
                continue
            per_ms = self._rate(step, ue, power_w) / 1000
            if left <= per_ms * (began_ms + step_ms - now_ms):
                return now_ms + left / per_ms - at_ms
            left -= per_ms * (began_ms + step_ms - now_ms)
            now_ms = began_ms + step_ms
        return 0.0

    def handovers(self, until_ms: float) -> int:
        """Return how often phones have changed their server, all together."""
        self._step(until_ms)
        return sum(int(step.changed.sum()) for step in self._steps[: self._index(until_ms) + 1])

    def delay_ms(self, one: int, other: int) -> float:
        """Return the one-way delay between two servers."""
        return 0 if one == other else self.sites[one].delay_ms + self.sites[other].delay_ms

    def wire_ms(self, sender: int, receiver: int, size: float) -> float:
        """Return how long `size` bytes take from one server to another, if the uplink is idle."""
        return 0.0 if sender == receiver else self.delay_ms(sender, receiver) + 1000 * size / self.sites[sender].uplink

    def _index(self, at_ms: float) -> int:
        return int(at_ms // self.settings.step_ms) if at_ms > 0 else 0

    def _check_size(self, steps: int) -> None:
        if steps * self.ues > MAX_PHONE_STEPS:
            detail = f"{self.ues:,} phones in {steps:,} steps are more than {MAX_PHONE_STEPS:,} positions"
            raise Refused(detail, field="city.step_ms", fix="raise city.step_ms, or shorten the run")

    def _step(self, at_ms: float) -> _Step:
        index = self._index(at_ms)
        while len(self._steps) <= index:
            self._check_size(index)
            with self._stepping:
                step, gains = next(self._coming)
                self._steps.append(step)
                self._gains.append(gains)
        return self._steps[index]

    def _play(self, ways: Ways) -> Iterator[tuple[_Step, Floats]]:
        """Yield each step with the gains of all links. It makes its own models, since a user's may keep a state."""
        settings, phones, seed = self.settings, self.phones, self._seed
        path_loss: PathLoss = make_model(PATH_LOSS, settings.path_loss, "city.path_loss")
        shadowing: Shadowing = make_model(SHADOWING, settings.shadowing, "city.shadowing")
        fading: Fading = make_model(FADING, settings.fading, "city.fading")
        handover: Handover = make_model(HANDOVER, settings.handover, "city.handover")
        crowd = ways.crowd(phones.starts, phones.area_m, seed)
        arrives_ms, leaves_ms = np.array([(phone.arrives_ms, phone.leaves_ms) for phone in self.profiles]).T
        shadow_rng, fading_rng = (np.random.default_rng([seed, stream]) for stream in (_SHADOWING, _FADING))
        places = [(site.x_m, site.y_m) for site in self.sites]
        has_radio = np.array([site.radio for site in self.sites])
        channel = Channel(phones.bandwidth_hz, settings.noise_w_per_hz)
        shape = (self.ues, len(places))
        shadow_db, everyone = np.zeros(shape), np.arange(self.ues)
        # With the default models nobody moves and nothing fades, so all steps are the first.
        models = ("path_loss", "shadowing", "fading", "handover")
        is_still = all(getattr(settings, name) == getattr(CitySettings(), name) for name in models)
        is_still &= not (arrives_ms.any() or leaves_ms.min() < math.inf or self.has_movement)
        before: _Step | None = None
        for index in count():
            began_ms = index * settings.step_ms
            is_there = np.maximum(arrives_ms, began_ms) < np.minimum(leaves_ms, began_ms + settings.step_ms)
            has_stayed = is_there & (arrives_ms < began_ms)  # a newcomer takes the strongest server
            positions = crowd.positions(began_ms / 1000)
            moved_m = np.full(self.ues, math.inf) if before is None else np.hypot(*(positions - before.positions).T)
            shadow_db = _checked(shadowing.decibels(shadow_db, moved_m[:, None], shadow_rng), shape, "shadowing")
            mean = _checked(path_loss.gain(distances(positions, places)), shape, "path_loss", least=0.0)
            mean = mean * has_radio * (10.0 ** (shadow_db / 10.0) if shadow_db.any() else 1.0)
            gain_db = 10.0 * np.log10(mean, out=np.full(shape, -math.inf), where=mean > 0)
            serving = gain_db.argmax(axis=1)
            if before is not None:
                chosen = _checked_servers(handover.choose(before.serving.copy(), gain_db), self.ues, has_radio)
                serving = np.where(has_stayed, chosen, serving)
            gains = mean * _checked(fading.factor(fading_rng, shape), shape, "fading", least=0.0)
            if phones.fixed_fading is not None:
                gains *= phones.fixed_fading
            sharers = np.maximum(
                1, np.bincount(serving[is_there], minlength=len(places)) * (settings.sharing == "even")
            )
            band, gain = 1.0 / sharers[serving], gains[everyone, serving]
            if settings.rate_bits_s is not None:
                rate = settings.rate_bits_s * band
            elif settings.noise_w is not None:
                rate = shannon(phones.bandwidth_hz * band, phones.power_w * gain / settings.noise_w)
            else:
                rate = channel.rate(phones.power_w, gain, band)
            changed = np.zeros(self.ues, np.bool_) if before is None else has_stayed & (serving != before.serving)
            before = _Step(positions, serving, np.maximum(rate, 1.0), changed, sharers)
            yield before, gains
            while is_still:
                yield before, gains


def _checked(answer: object, shape: tuple[int, int], model: str, least: float = -math.inf) -> Floats:
    values = np.asarray(answer, dtype=np.float64)
    if values.shape != shape or not (np.isfinite(values).all() and values.min() >= least):
        fix = f"return finite numbers{', none negative,' if least == 0 else ''} of shape {shape}: phones by servers"
        raise Refused(f"city.{model} gives {answer!r:.80}", field=f"city.{model}", fix=fix)
    return values


def _checked_servers(answer: object, ues: int, has_radio: Bools) -> Ints:
    servers = np.asarray(answer)
    is_index = servers.shape == (ues,) and servers.dtype.kind in "iu"
    if not (is_index and servers.min() >= 0 and servers.max() < len(has_radio) and has_radio[servers].all()):
        fix = f"return, for each of the {ues} phones, the number of a server that has a radio"
        raise Refused(f"city.handover gives {answer!r:.80}", field="city.handover", fix=fix)
    return servers.astype(np.int64)
