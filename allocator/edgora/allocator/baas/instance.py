"""BaaS (blockchain as a service) instances: one time slot or the slots of an episode, drawn or read from a file.

Random numbers are drawn in the fixed order of baas.md 2, so a seed gives the same slots everywhere. An `Instance` is
immutable. `draw` and `load` validate it, so models and solvers need no checks of their own.

In an instance with several slots, reputation carries over from slot to slot, starting from the history before slot 0.
Each slot has its own speeds and rates, though they may all be equal. Profile `paper` has equal servers and no radio;
profile `wired` draws speeds, and `hetero` draws speeds and distances.

Array shapes use B for copies of the environment, T for slots, U for UEs and M for servers. The arrays have the
paper's symbols as names; `Instance` explains each. As fields, A and B are the two sums of the reputation history.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain
from typing import Any, NamedTuple

import msgspec
import numpy as np

from edgora.allocator.baas.model import (
    MAX_PAIRS,
    NEAREST_M,
    PAPER_SPEED,
    REFERENCE_M,
    SIDE_M,
    SLOT_ARRAYS,
    Choice,
    Params,
    Profile,
    SlotResult,
    Slots,
    check,
    play_slot,
    read_params,
)
from edgora.allocator.formats.arrays import (
    LARGEST,
    SMALLEST,
    Count,
    FieldRule,
    Floats,
    Ints,
    Settings,
    StrictStruct,
    checked_array,
)
from edgora.allocator.formats.files import (
    Head,
    check_seed,
    given_fields,
    head_fields,
    missing_refusal,
    read_instance,
    read_settings,
    with_optional,
    write_json,
)
from edgora.allocator.radio import PowerLaw, shannon
from edgora.foundation.numpy_values import takes_numpy
from edgora.wire.errors import Refused


class Layout(NamedTuple):
    """The values that stay fixed during an episode."""

    f: Floats
    """Server speeds, Gcycle/s (B,M)."""
    rate: Floats | None
    """Uplink rates, Mbit/s (B,U,M). None except in profile `hetero`."""


class Drawn(NamedTuple):
    """The values drawn for each slot: data size d, work per Mbit xi, desired time tau, and block size b."""

    d: Floats
    xi: Floats
    tau: Floats
    b: Floats


class Stream:
    """Draws layouts and slots for all copies from one random generator."""

    def __init__(self, params: Params, rng: np.random.Generator, copies: int) -> None:
        self.params, self.rng, self.copies = params, rng, copies

    def layout(self) -> Layout:
        """Draw server speeds and the positions of servers and UEs. The uplink rates follow from the distances."""
        params = self.params
        copies = self.copies
        f = self.rng.uniform(params.f_lo, params.f_hi, (copies, params.M))
        servers = self.rng.uniform(0.0, SIDE_M, (copies, 1, params.M, 2))
        ues = self.rng.uniform(0.0, SIDE_M, (copies, params.U, 1, 2))
        if params.profile == "paper":  # after the draws, so that all profiles get the same slots from a seed
            return Layout(np.full((copies, params.M), PAPER_SPEED), None)
        if params.profile == "wired":
            return Layout(f, None)
        distance = np.hypot(ues[..., 0] - servers[..., 0], ues[..., 1] - servers[..., 1])
        snr = PowerLaw(params.snr_100, REFERENCE_M, params.a, NEAREST_M).gain(distance)  # `a` is the path loss exponent
        return Layout(f, shannon(params.B_w, snr))  # `B_w` is the bandwidth

    def slot(self) -> Drawn:
        params = self.params
        uniform = self.rng.uniform
        per_ue, per_server = (self.copies, params.U), (self.copies, params.M)
        return Drawn(
            uniform(params.d_lo, params.d_hi, per_ue),
            uniform(params.xi_lo, params.xi_hi, per_ue),
            uniform(params.tau_lo, params.tau_hi, per_ue),
            uniform(params.b_lo, params.b_hi, per_server),
        )


class Streams:
    """Draws layouts and slots with a separate generator for each copy. Evaluation uses it, with one seed per copy."""

    def __init__(self, params: Params, seeds: Sequence[int]) -> None:
        self.params = params
        self.copies = len(seeds)
        self._streams = [Stream(params, np.random.default_rng(seed), copies=1) for seed in seeds]

    def layout(self) -> Layout:
        speeds, rates = zip(*(stream.layout() for stream in self._streams), strict=True)
        return Layout(np.concatenate(speeds), None if rates[0] is None else np.concatenate(rates))

    def slot(self) -> Drawn:
        return Drawn(*map(np.concatenate, zip(*(stream.slot() for stream in self._streams), strict=True)))


Source = Stream | Streams
"""A source of random layouts and slots."""


class Batch:
    """Copies of the environment that step in lockstep, so their episodes end in the same step."""

    slots: Slots
    """The current state, which awaits a decision."""
    clock: Ints
    """Number of slots played in this episode. It is a 0-d array, so that a checkpoint can restore it in place."""
    final: Slots | None
    """The state after the last slot of an episode. It is None except directly after that slot.

    An episode is truncated by a time limit and has no terminal state, so learners bootstrap from this state.
    """

    def __init__(self, source: Source) -> None:
        self.source = source
        self.params = source.params
        self.reset()

    @property
    def next_slots(self) -> Slots:
        """The next state of the last transition. At the end of an episode it is the state before the reset."""
        return self.slots if self.final is None else self.final

    def reset(self) -> Slots:
        """Start an episode with a new layout and no reputation history."""
        self.clock = np.zeros((), np.int64)
        self.final = None
        A, B = np.zeros((2, self.source.copies, self.params.M))
        self.slots = self._draw_slots(self.source.layout(), A, B)
        return self.slots

    def step(self, choice: Choice) -> SlotResult:
        """Play one slot. If that ends the episode, reset: `slots` is then the first slot of the next episode."""
        result = play_slot(self.slots, choice)
        self.clock = np.asarray(self.clock + 1)
        self.final = None
        self.slots = self._draw_slots(Layout(self.slots.f, self.slots.rate), result.A, result.B)
        if self.clock == self.params.horizon:
            final = self.slots
            self.reset()
            self.final = final
        return result

    def _draw_slots(self, layout: Layout, A: Floats, B: Floats) -> Slots:
        return Slots(self.params, *self.source.slot(), layout.f, A, B, layout.rate)

    def arrays(self) -> dict[str, Any]:
        """Return the current state for a checkpoint. The state of the random generator is saved separately."""
        arrays = {name: array for name in _ARRAYS if (array := getattr(self.slots, name)) is not None}
        return {"clock": self.clock, **arrays}


MAX_NUMBERS = 20_000_000
"""Upper limit on U * M * T for an instance with several slots."""

_ARRAYS: Mapping[str, FieldRule] = {
    "d": FieldRule("U", SMALLEST, LARGEST),
    "xi": FieldRule("U", SMALLEST, LARGEST),
    "tau": FieldRule("U", SMALLEST, LARGEST),
    "b": FieldRule("M", SMALLEST, LARGEST),
    "f": FieldRule("M", SMALLEST, LARGEST),
    "A": FieldRule("M", 0.0, LARGEST),
    "B": FieldRule("M", 0.0, LARGEST),
    "rate": FieldRule("UM", SMALLEST, LARGEST),
}
"""The arrays of a slot, in the order of the JSON document (baas.md 2)."""


class _SlotFields:
    """Explains the fields of a file."""

    profile: Profile
    """`hetero` has uplink rates, and `wired` and `paper` have none. If it is left out, `rate` decides."""
    d: object
    """Data size of each UE's task, Mbit (U,)."""
    xi: object
    """Work of each task per unit of data, Gcycle/Mbit (U,)."""
    tau: object
    """Desired execution time of each task, s (U,)."""
    b: object
    """Size of each server's block, KB (M,)."""
    f: object
    """Speed of each server, Gcycle/s (M,)."""
    A: object
    """Each server's history: the decayed sum of its desired times, s (M,). Leave out A and B if there is none."""
    B: object
    """Each server's history: the decayed sum of its actual latencies, s (M,)."""
    rate: object
    """Uplink rate from each UE to each server, Mbit/s (U,M). Without it, uploads take no time."""
    slots: object
    """The slots of an episode, each with the arrays of one slot, which then do not stand beside it."""


_slot_fields: list[Any] = [
    (name, (list[float] if len(rule.shape) == 1 else list[list[float]]) | None, None) for name, rule in _ARRAYS.items()
]
_struct_options: Any = {
    "frozen": True,
    "forbid_unknown_fields": True,
    "omit_defaults": True,
    "namespace": {"described_by": (Head, _SlotFields)},
}
_SlotFile: Any = msgspec.defstruct("SlotFile", _slot_fields, **_struct_options)
_GivenParams = with_optional(Params, "U", "M")
_header_fields: list[Any] = [
    *head_fields("baas"),
    ("profile", Profile | msgspec.UnsetType, msgspec.UNSET),
    ("params", _GivenParams, _GivenParams()),
]
InstanceFile: Any = msgspec.defstruct(
    "InstanceFile", [*_header_fields, *_slot_fields, ("slots", list[_SlotFile] | None, None)], **_struct_options
)
"""The JSON document. It holds either the arrays of one slot or a list `slots`."""
EXAMPLE: Mapping[str, object] = {"d": [10, 24, 36], "xi": [1, 0.8, 1.2], "tau": [5, 8, 10], "b": [4, 7], "f": [4, 6]}
"""Three UEs and two servers, for /docs."""
EXAMPLE_SOLVER = "priced"


class DrawSettings(StrictStruct, frozen=True):
    """The settings of `edgora draw baas --set`, in addition to the model's params."""

    slots: Count | None = None
    """Number of slots to draw, at most one episode. If unset, one slot is drawn and the file has no list `slots`."""


DRAW_SETTINGS = (Params, DrawSettings)
"""The types whose fields are the settings of `draw`."""


@dataclass(frozen=True, slots=True, eq=False)
class Instance:
    """One slot, or the slots of an episode. The arrays are read-only."""

    seed: int | None
    params: Params
    d: Floats
    """Data size of each task, Mbit (T,U)."""
    xi: Floats
    """Work per unit of data, Gcycle/Mbit (T,U)."""
    tau: Floats
    """Desired execution time, s (T,U)."""
    b: Floats
    """Block sizes, KB (T,M)."""
    f: Floats
    """Server speeds, Gcycle/s (T,M)."""
    A: Floats
    """Reputation history before slot 0: the decayed sum of each server's desired times, s (M,)."""
    B: Floats
    """Reputation history before slot 0: the decayed sum of each server's actual latencies, s (M,)."""
    rate: Floats | None
    """Uplink rates, Mbit/s (T,U,M). None except in profile `hetero`."""
    listed: bool
    """Whether the file has a list `slots`. The list may have a single entry."""

    @property
    def T(self) -> int:  # noqa: N802  # the model's symbol
        """Number of slots."""
        return len(self.d)

    def slot(self, t: int, A: Floats, B: Floats) -> Slots:
        """Return the state of slot t, given the reputation history `A` and `B`, each (M,)."""
        row = slice(t, t + 1)
        arrays = {name: getattr(self, name)[row] for name in SLOT_ARRAYS}
        rate = None if self.rate is None else self.rate[row]
        return Slots(params=self.params, A=A[None, :], B=B[None, :], rate=rate, **arrays)

    @property
    def first(self) -> Slots:
        """The state of slot 0. In a single-slot instance, this is all that a policy decides on."""
        return self.slot(0, self.A, self.B)

    def play(self, decide: Callable[[int, Slots], Choice]) -> Iterator[SlotResult]:
        """Play the slots in order and yield their results. The reputation history carries over between slots."""
        A, B = self.A, self.B
        for t in range(self.T):
            slots = self.slot(t, A, B)
            result = play_slot(slots, decide(t, slots))
            A, B = result.A[0], result.B[0]
            yield result


def of_slots(slots: Slots, seed: int | None = None) -> Instance:
    """Wrap the state of a single copy as a one-slot instance, without validation."""
    return Instance(
        seed,
        slots.params,
        slots.d,
        slots.xi,
        slots.tau,
        slots.b,
        slots.f,
        slots.A[0],
        slots.B[0],
        slots.rate,
        listed=False,
    )


@takes_numpy
def draw(seed: int, settings: Settings | None = None) -> Instance:
    """Draw the first slots of the episode for `seed`. Raises Refused for an invalid setting."""
    check_seed(seed)
    remaining = dict(settings or {})
    draw_settings = {"slots": remaining.pop("slots", None)}
    params = read_params(remaining, "baas draw")
    slot_count = read_settings(draw_settings, DrawSettings, "baas draw").slots
    T = slot_count or 1
    if params.horizon < T:
        raise Refused(f"slots is {T}: an episode has {params.horizon} (horizon)", field="slots")
    _check_size(params, T)
    stream = Stream(params, np.random.default_rng(seed), copies=1)
    f, rate = stream.layout()
    d, xi, tau, b = map(np.concatenate, zip(*(stream.slot() for _ in range(T)), strict=True))
    rates = None if rate is None else np.repeat(rate, T, axis=0)
    A, B = np.zeros(params.M), np.zeros(params.M)
    return _freeze(
        Instance(seed, params, d, xi, tau, b, np.repeat(f, T, axis=0), A, B, rates, listed=slot_count is not None)
    )


def load(data: bytes) -> Instance:
    """Parse and validate an instance file. Raises Refused."""
    document = read_instance(data, InstanceFile, "baas instance", in_pieces=True)
    listed = document.slots is not None
    entries = document.slots if listed else [document]
    if listed:
        for name in _ARRAYS:
            if getattr(document, name) is not None:
                raise Refused(f"baas instance: {name} stands beside slots: use one or the other", field=name)
        if not 1 <= len(entries) <= (horizon := document.params.horizon):
            detail = f"slots has {len(entries)} entries: must have 1..{horizon}, an episode (params.horizon)"
            raise Refused(detail, field="slots")
    profile = _profile(document, entries[0])
    _check_complete(entries, profile, listed=listed)
    # An empty array is refused below.
    sizes: dict[str, Any] = {"U": max(len(entries[0].d), 1), "M": max(len(entries[0].b), 1)}
    params = check(Params(**{**sizes, **given_fields(document.params), "profile": profile}), "params.")
    _check_size(params, len(entries))
    rows = (_read_arrays(entry, params, t, f"slots[{t}]." if listed else "") for t, entry in enumerate(entries))
    arrays: dict[str, Any] = {"rate": None, **_stacked(rows, len(entries))}
    return _freeze(Instance(document.seed, params, **arrays, listed=listed))


def _stacked(rows: Iterator[dict[str, Floats]], T: int) -> dict[str, Floats]:
    """Join the slots' arrays as they come, since those of a small slot take far more memory than its numbers."""
    first = next(rows)
    history = {name: first.pop(name) for name in ("A", "B")}
    if T == 1:
        return history | {name: array[None] for name, array in first.items()}
    stacked = {name: np.empty((T, *array.shape)) for name, array in first.items()}
    for t, row in chain(enumerate(rows, 1), [(0, first)]):  # the first is copied only if no other is refused
        for name, array in row.items():
            stacked[name][t] = array
    return history | stacked


def _profile(document: Any, first_slot: Any) -> Profile:
    in_params: Profile = document.params.profile  # hetero is the default there, so it may be unset
    if document.profile is msgspec.UNSET:
        return "wired" if in_params == "hetero" and first_slot.rate is None else in_params
    if in_params not in {"hetero", document.profile}:
        raise Refused(f"params.profile is {in_params}: profile is {document.profile}", field="params.profile")
    profile: Profile = document.profile
    return profile


def _check_complete(entries: Sequence[Any], profile: Profile, *, listed: bool) -> None:
    """Raise Refused with all the arrays that the first incomplete slot lacks."""
    for t, entry in enumerate(entries):
        has_history = t == 0 and (entry.A is not None or entry.B is not None)
        needed = {"A": has_history, "B": has_history, "rate": profile == "hetero"}
        if missing := [name for name in _ARRAYS if needed.get(name, True) and getattr(entry, name) is None]:
            raise missing_refusal("baas instance", [f"slots[{t}].{name}" if listed else name for name in missing])


def _read_arrays(entry: Any, params: Params, t: int, prefix: str) -> dict[str, Floats]:
    """Validate and return the arrays of slot t. Error messages put `prefix` before field names."""
    sizes = {"U": params.U, "M": params.M}
    arrays = {}
    unwanted = {"A": "only slot 0 carries a history", "B": "only slot 0 carries a history"} if t else {}
    if params.profile != "hetero":
        unwanted["rate"] = f"profile {params.profile} has no rates"
    for name, rule in _ARRAYS.items():
        values = getattr(entry, name)
        path = f"{prefix}{name}"
        if name in unwanted:
            if values is not None:
                raise Refused(f"{path}: {unwanted[name]}", field=path)
            continue
        arrays[name] = checked_array(path, np.zeros(params.M) if values is None else values, rule, sizes)  # no history
    return arrays


def dump(instance: Instance) -> bytes:
    """Serialise the instance to JSON. `load` restores bit-identical values."""
    names = [name for name in (*SLOT_ARRAYS, "rate") if getattr(instance, name) is not None]
    rows = [{name: getattr(instance, name)[t].tolist() for name in names} for t in range(instance.T)]
    rows[0] |= {"A": instance.A.tolist(), "B": instance.B.tolist()}
    params = msgspec.structs.replace(instance.params, profile="hetero")  # the default, so not written twice
    slots = [msgspec.to_builtins(_SlotFile(**row)) for row in rows]  # in the order of the format
    head = {"problem": "baas", "version": 1, "seed": instance.seed, "profile": instance.params.profile}
    return write_json({**head, "params": params, **({"slots": slots} if instance.listed else slots[0])})


def _freeze(instance: Instance) -> Instance:
    for name in _ARRAYS:
        array = getattr(instance, name)
        if array is not None:
            array.flags.writeable = False
    return instance


def _check_size(params: Params, T: int) -> None:
    if T > 1 and T * params.U * params.M > MAX_NUMBERS:
        detail = f"{T} slots of {params.U} x {params.M} pairs: at most {MAX_NUMBERS} together (and {MAX_PAIRS} in one)"
        raise Refused(detail, field="slots")
