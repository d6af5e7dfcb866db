"""Computes a city's steps in turn: where the phones are, which server each uses, and at what rate."""

import math
from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from edgora.allocator.formats.arrays import Bools, Floats, Ints
from edgora.allocator.radio import Channel, Fading, PathLoss, distances, shannon
from edgora.city.channel import FADING, HANDOVER, PATH_LOSS, SHADOWING, Handover, NoShadowing, Shadowing
from edgora.city.mobility import Crowd
from edgora.city.models import make_model
from edgora.city.parts import Phones, Site
from edgora.city.settings import CitySettings, model_name
from edgora.wire.errors import Refused

CHANNEL_MODELS = ("path_loss", "shadowing", "fading", "handover")
_BLOCK_LINKS = 2**16
"""So many links are computed at once. A step has several arrays of them, and all links of a city take 80 MB in each."""
_SHADOWING, _FADING = 23, 29  # these separate the seed's streams of random numbers


class Step(NamedTuple):
    """What a run keeps of every step, in the smallest types that hold it."""

    serving: NDArray[np.unsignedinteger[Any]]
    rate: Floats
    changed: Bools
    """Whether the phone has handed over at the start of this step."""
    sharers: NDArray[np.int32]
    """For each server, the phones that divide its band; at least 1."""


class Stepper:
    """One pass through a city's time. It makes its own models, since a user's may keep a state."""

    def __init__(self, settings: CitySettings, sites: Sequence[Site], phones: Phones, crowd: Crowd, seed: int) -> None:
        self._settings, self._phones, self._crowd = settings, phones, crowd
        self._path_loss: PathLoss = make_model(PATH_LOSS, settings.path_loss, "city.path_loss")
        self._shadowing: Shadowing = make_model(SHADOWING, settings.shadowing, "city.shadowing")
        self._fading: Fading = make_model(FADING, settings.fading, "city.fading")
        self._handover: Handover = make_model(HANDOVER, settings.handover, "city.handover")
        self._arrives_ms, self._leaves_ms = np.array([(one.arrives_ms, one.leaves_ms) for one in phones.profiles]).T
        self._shadow_rng, self._fading_rng = (np.random.default_rng([seed, stream]) for stream in (_SHADOWING, _FADING))
        self._places = np.array([(site.x_m, site.y_m) for site in sites])
        self._has_radio = np.array([site.radio for site in sites])
        ues = len(phones.starts)
        # A user's model may relate phones to each other, so it sees them all.
        users = [name for name in CHANNEL_MODELS if ":" in model_name(getattr(settings, name))]
        servers = 1 + max(index for index, site in enumerate(sites) if site.radio or site.slots)
        self._columns = {name: servers if name in users else len(sites) for name in CHANNEL_MODELS}
        """The sites that each model sees. A user's sees no node that only validates; ours draw numbers for all."""
        self._block = ues if users else max(1, _BLOCK_LINKS // len(sites))
        self._shadow_db: dict[int, Floats] = {}
        """By the first phone of each block."""
        self._serving = np.zeros(ues, np.int64)
        self.index = -1
        """That of the newest step, to which `positions` and `gains` belong."""
        self.positions: Floats = np.full((ues, 2), math.inf)
        self.gains: Floats = np.empty((0, len(sites)))

    def advance(self, *, with_gains: bool) -> Step:
        """Compute the next step. Without `with_gains`, `gains` is left empty."""
        settings, ues, servers = self._settings, len(self._serving), len(self._places)
        self.index += 1
        began_ms = self.index * settings.step_ms
        is_there = np.maximum(self._arrives_ms, began_ms) < np.minimum(self._leaves_ms, began_ms + settings.step_ms)
        has_stayed = is_there & (self._arrives_ms < began_ms) & (self.index > 0)
        before, self.positions = self.positions, self._crowd.positions(began_ms / 1000)
        moved_m = np.hypot(*(self.positions - before).T)
        serving, gain = np.empty(ues, np.int64), np.empty(ues)
        self.gains = np.empty((ues * with_gains, servers))
        for first in range(0, ues, self._block):
            rows = slice(first, first + self._block)
            serving[rows], gains = self._links(rows, moved_m[rows], has_stayed[rows])
            gain[rows] = gains[np.arange(len(gains)), serving[rows]]
            if with_gains:
                self.gains[rows] = gains
        sharers = np.maximum(1, np.bincount(serving[is_there], minlength=servers) * (settings.sharing == "even"))
        rate = np.maximum(self._rate(gain, 1.0 / sharers[serving]), 1.0)
        changed, self._serving = has_stayed & (serving != self._serving), serving
        return Step(serving.astype(np.min_scalar_type(servers)), rate, changed, sharers.astype(np.int32))

    def _links(self, rows: slice, moved_m: Floats, has_stayed: Bools) -> tuple[Ints, Floats]:
        """Return the servers of a block of phones, and the gains of all their links."""
        metres = distances(self.positions[rows], self._places)
        shape = (len(moved_m), len(self._places))
        paths, shadows, fadings, handovers = (self._columns[name] for name in CHANNEL_MODELS)
        mean = _checked(self._path_loss.gain(metres[:, :paths]), shape, paths, "path_loss", least=0.0) * self._has_radio
        if type(self._shadowing) is not NoShadowing:
            before = self._shadow_db[rows.start] if self.index else np.zeros(shape)
            after = self._shadowing.decibels(before[:, :shadows], moved_m[:, None], self._shadow_rng)
            shadow_db = self._shadow_db[rows.start] = _checked(after, shape, shadows, "shadowing")
            mean *= 10.0 ** (shadow_db / 10.0)
        gain_db = 10.0 * np.log10(mean, out=np.full(shape, -math.inf), where=mean > 0)
        serving = gain_db.argmax(axis=1)  # a newcomer takes the strongest server
        if self.index:
            chosen = self._handover.choose(self._serving[rows].copy(), gain_db[:, :handovers])
            serving = np.where(has_stayed, _checked_servers(chosen, len(serving), self._has_radio), serving)
        factors = self._fading.factor(self._fading_rng, (shape[0], fadings))
        gains = mean * _checked(factors, shape, fadings, "fading", least=0.0)
        if self._phones.fixed_fading is not None:
            gains *= self._phones.fixed_fading[rows]
        return serving, gains

    def _rate(self, gain: Floats, band: Floats) -> Floats:
        settings, phones = self._settings, self._phones
        if settings.rate_bits_s is not None:
            return settings.rate_bits_s * band
        if settings.noise_w is not None:
            return shannon(phones.bandwidth_hz * band, phones.power_w * gain / settings.noise_w)
        return Channel(phones.bandwidth_hz, settings.noise_w_per_hz).rate(phones.power_w, gain, band)


def _checked(answer: object, links: tuple[int, int], columns: int, model: str, least: float = -math.inf) -> Floats:
    """Return a model's answer for so many `columns` of the `links`, with zeros for the others."""
    values, shape = np.asarray(answer, dtype=np.float64), (links[0], columns)
    if values.shape != shape or not (np.isfinite(values).all() and values.min() >= least):
        fix = f"return finite numbers{', none negative,' if least == 0 else ''} of shape {shape}: phones by servers"
        raise Refused(f"city.{model} gives {answer!r:.80}", field=f"city.{model}", fix=fix)
    return values if shape == links else np.pad(values, ((0, 0), (0, links[1] - columns)))


def _checked_servers(answer: object, ues: int, has_radio: Bools) -> Ints:
    servers = np.asarray(answer)
    is_index = servers.shape == (ues,) and servers.dtype.kind in "iu"
    if not (is_index and servers.min() >= 0 and servers.max() < len(has_radio) and has_radio[servers].all()):
        fix = f"return, for each of the {ues} phones, the number of a server that has a radio"
        raise Refused(f"city.handover gives {answer!r:.80}", field="city.handover", fix=fix)
    return servers.astype(np.int64)
