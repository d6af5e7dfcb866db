"""Every solver of BaaS by name, as an immutable record of its options that becomes a `Policy`.

A policy sees the slots of any number of copies and decides all of them; solving an instance, live evaluation and the
figures of the paper use the same object. Learned policies are read from a policy.npz; `pair-q` and `struct-ddqn` bring
weights of their own.
"""

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Annotated, Any, ClassVar, Protocol

import msgspec
import numpy as np
from numpy.typing import NDArray

from edgora.allocator.arrays import CountOrNone, NotNegative, Share
from edgora.allocator.baas.model import IDLE, LEVELS, Choice, Floats, Ints, Params, Slots
from edgora.allocator.baas.solvers import Exact, Genetic, Greedy, Random, fill, match, random_matching
from edgora.allocator.learn.network import Arrays, Perceptron, read
from edgora.allocator.solvers import Options
from edgora.wire.errors import Refused

__all__ = [
    "ACTIONS",
    "BLOCK",
    "LEARNERS",
    "PAIR",
    "SOLVERS",
    "STATES",
    "WEIGHTS",
    "ExactSolver",
    "FlatPolicy",
    "Floats32",
    "GaSolver",
    "GreedySolver",
    "LearnedPolicy",
    "LearnedSolver",
    "PairPolicy",
    "Policy",
    "PricedSolver",
    "RandomSolver",
    "Solver",
    "TablePolicy",
    "block_features",
    "expect_full",
    "flat_features",
    "flat_size",
    "greedy_heads",
    "load_policy",
    "pair_features",
    "table_choice",
    "table_states",
]

Floats32 = NDArray[np.float32]

PAIR, BLOCK = 7, 2
"""Features of each kind."""


def pair_features(slots: Slots) -> Floats32:
    """Features of every pair (B,U,M,7).

    They are its UE's work, data and desired time, its server's speed and reputation, and the seconds to compute and to
    upload. Each feature is one block of memory, which halves the time that networks take for many pairs.
    """
    work, rate = slots.d * slots.xi, np.inf if slots.rate is None else slots.rate
    of_ue = (values[:, :, None] for values in (work / 25.0, slots.d / 25.0, slots.tau / 10.0))
    of_server = (values[:, None] for values in (slots.f / 5.0, slots.Y))
    times = (work / 5.0)[:, :, None] / slots.f[:, None], (slots.d / 5.0)[:, :, None] / rate
    planes = np.empty((PAIR, *slots.d.shape, slots.params.M), dtype=np.float32)
    for plane, values in zip(planes, (*of_ue, *of_server, *times), strict=True):
        plane[...] = values
    return np.moveaxis(planes, 0, -1)


def block_features(slots: Slots) -> Floats32:
    """Features of every server: size of its block, reputation (B,M,2)."""
    return np.stack((slots.b / 10.0, slots.Y), axis=-1, dtype=np.float32)


def flat_size(params: Params) -> int:
    """Length of `flat_features`."""
    if params.obs == "paper":
        return params.U + params.M
    return 3 * params.U + 3 * params.M + (params.U * params.M if params.profile == "hetero" else 0)


def flat_features(slots: Slots) -> Floats32:
    """The whole state as the vector that the paper's networks read, each entry near -1..1 (B, flat_size)."""
    params = slots.params

    def centred(name: str) -> Floats:
        values, low, high = getattr(slots, name), getattr(params, f"{name}_lo"), getattr(params, f"{name}_hi")
        scaled: Floats = (2.0 * values - low - high) / max(high - low, 1e-9)
        return scaled

    parts = [centred("xi"), slots.Y - 1.0]
    if params.obs == "full":
        parts += [centred("d"), centred("tau"), centred("b"), slots.f / 5.0 - 1.0]
        if slots.rate is not None:
            parts.append(np.log(slots.rate / 50.0).reshape(slots.copies, -1) / 2.0)
    return np.concatenate(parts, axis=1, dtype=np.float32)


class LearnedPolicy(Protocol):
    """A policy that was trained."""

    name: str
    """Its algorithm."""

    def decide(self, slots: Slots) -> Choice:
        """Raises Refused where it cannot play these params."""
        ...


def load_policy(path: Path, seed: int = 0) -> LearnedPolicy:
    """The policy in a file; `seed` is for those that draw. Raises Refused."""
    arrays, header = read(path, "policy")
    if header.get("problem") != "baas":
        raise Refused(f"policy {path} is one of {header.get('problem')}, not of baas", field="policy")
    try:
        return _FORMS[header["form"]](arrays, header, seed)
    except (KeyError, TypeError, ValueError, AttributeError) as error:
        detail = f"policy {path} does not hold what its form needs: {type(error).__name__}: {error}"
        raise Refused(detail[:400], field="policy") from None


def expect_full(algo: str, params: Params) -> None:
    """Refuse `obs=paper`, which hides what all but the flat networks look at."""
    if params.obs != "full":
        raise Refused(f"{algo} needs obs=full: it looks at demands", field="obs")


# ---- pair ------------------------------------------------------------------------------------------------------------


class PairPolicy:
    """Decodes learned scores as `exact` decodes true ones: a matching and a knapsack.

    pair-q predicts worth and seconds of a pair, and pays theta for a second under the desired time, as `priced` does.
    struct-ddqn predicts what a pair adds to the return, reputation included.
    """

    def __init__(self, arrays: Arrays, header: Mapping[str, Any], _seed: int = 0) -> None:
        self.name, self.theta = str(header["algo"]), float(header["theta"])
        arrays = _of_one_layer(arrays) if "pair.ue" in arrays else arrays
        self.pairs, self.blocks = (Perceptron.of(arrays, name) for name in ("pair", "block"))
        sizes = (self.pairs.inputs, self.blocks.inputs, self.blocks.outputs)
        if sizes != (PAIR, BLOCK, 1) or self.pairs.outputs > 2:
            raise ValueError("its networks read or answer something else")

    def decide(self, slots: Slots) -> Choice:
        expect_full(self.name, slots.params)
        scores = self.pairs(pair_features(slots))
        worth = scores[..., 0]
        if scores.shape[-1] == 2 and self.theta:
            worth = worth + self.theta * (slots.tau[:, :, None] - scores[..., 1])
        value = self.blocks(block_features(slots))[..., 0]
        return Choice(match(worth), fill(value.astype(np.float64), slots.cap, slots.params.H))


def _of_one_layer(arrays: Arrays) -> Arrays:
    """Convert a file of release 398c6e2. There the last rows of the first matrix are the linear path."""
    found: dict[str, NDArray[Any]] = {}
    for name, parts in (("pair", ("ue", "server", "pair")), ("block", ("in",))):
        first = np.concatenate([arrays[f"{name}.{part}"] for part in parts], axis=1)
        bias, last = arrays[f"{name}.bias"], arrays[f"{name}.out"]
        (units, skip), (hidden, answer) = (np.split(array, [last.shape[1]]) for array in (first, bias))
        layers = {"0.weight": units, "0.bias": hidden, "1.weight": last, "1.bias": answer, "skip": skip}
        found |= {f"{name}.{key}": array for key, array in layers.items()}
    return found


# ---- flat ------------------------------------------------------------------------------------------------------------


class FlatPolicy:
    """The paper's network: greedy in additive heads, exactly."""

    def __init__(self, arrays: Arrays, header: Mapping[str, Any], seed: int = 0) -> None:
        """`seed` is of the random matching of `no-select`."""
        self.name, self._ablation = str(header["algo"]), str(header["ablation"])
        self._shape = (int(header["U"]), int(header["M"]), str(header["profile"]), str(header["obs"]))
        self.network = Perceptron.of(arrays, "net")
        U, M = self._shape[:2]
        if self.network.outputs != 1 + U * M + M * len(LEVELS):
            raise ValueError(f"{self.network.outputs} outputs do not fit U={U} M={M}")
        self._rng = np.random.default_rng(seed)

    def decide(self, slots: Slots) -> Choice:
        params = slots.params
        if (params.U, params.M, params.profile, params.obs) != self._shape:
            trained = "U={} M={} profile={} obs={}".format(*self._shape)
            detail = f"{self.name} was trained for {trained}: a flat network fits no other"
            raise Refused(detail, field="policy")
        heads = self.network(flat_features(slots))
        assign, level = greedy_heads(heads, slots, self._ablation, self._rng)
        return Choice(assign, np.asarray(LEVELS)[level])


def greedy_heads(heads: Floats32, slots: Slots, ablation: str, rng: np.random.Generator) -> tuple[Ints, Ints]:
    """UE and level of each server that maximise V + sum q + sum h over legal actions, each (B,M).

    `no-alloc` asks for the level of 60, `no-select` serves a random matching, from `rng`.
    """
    U, M = slots.params.U, slots.params.M
    if ablation == "no-select":
        assign = random_matching(rng, slots.copies, U, M)
    else:
        assign = match(heads[:, 1 : 1 + U * M].reshape(-1, U, M))
    if ablation == "no-alloc":
        return assign, np.full_like(assign, LEVELS.index(60.0))
    return assign, heads[:, 1 + U * M :].reshape(-1, M, len(LEVELS)).argmax(axis=2)


# ---- table -----------------------------------------------------------------------------------------------------------

FIFTHS = 5
ACTIONS = FIFTHS * len(LEVELS)
"""A fifth of the free UEs x a level."""
STATES = 3 * 4 * 3
"""Bins of reputation, of block, of speed."""


def table_states(slots: Slots) -> Ints:
    """State of each server (B,M)."""
    params = slots.params

    def binned(values: Floats, low: float, high: float, bins: int) -> Ints:
        share = (values - low) / (high - low) if high > low else np.zeros_like(values)
        return np.clip(share * bins, 0, bins - 1).astype(np.int64)

    block, speed = binned(slots.b, params.b_lo, params.b_hi, 4), binned(slots.f, params.f_lo, params.f_hi, 3)
    return (np.digitize(slots.Y, (0.9, 1.3)) * 4 + block) * 3 + speed


def table_choice(slots: Slots, actions: Ints) -> Choice:
    """The choice that actions (B,M) stand for.

    In index order each server takes the heaviest UE within a fifth of the free ones.
    """
    fifth, level = np.divmod(actions, len(LEVELS))
    demand = slots.d * slots.xi
    assign = np.full(actions.shape, IDLE, dtype=np.int64)
    rows = np.arange(slots.copies)
    for m in range(min(slots.params.M, slots.params.U)):  # every server takes one, so U - m are free in every copy
        lightest_first = np.argsort(demand, axis=1, kind="stable")
        free = slots.params.U - m
        place = np.ceil(free * (fifth[:, m] + 1) / FIFTHS).astype(np.int64) - 1
        assign[:, m] = lightest_first[rows, place]
        demand[rows, assign[:, m]] = np.inf  # taken: behind all free ones
    return Choice(assign, np.asarray(LEVELS)[level])


class TablePolicy:
    """Each server's best action by the shared table."""

    def __init__(self, arrays: Arrays, header: Mapping[str, Any], _seed: int = 0) -> None:
        self.name, self._table = str(header["algo"]), arrays["table"]
        if self._table.shape != (STATES, ACTIONS) or not np.isfinite(self._table).all():
            raise ValueError(f"table must be {STATES} x {ACTIONS} finite numbers")

    def decide(self, slots: Slots) -> Choice:
        expect_full(self.name, slots.params)
        return table_choice(slots, self._table[table_states(slots)].argmax(axis=2))


_FORMS: Mapping[str, Callable[[Arrays, Mapping[str, Any], int], LearnedPolicy]] = {
    "pair": PairPolicy,
    "flat": FlatPolicy,
    "table": TablePolicy,
}


WEIGHTS = Path(__file__).parent / "weights"
"""Policies that ship with the package, each with its card (`learn.card`)."""


class Policy(Protocol):
    """What decides."""

    def decide(self, slots: Slots) -> Choice: ...


class Solver(Options, frozen=True):
    def policy(self, seed: int) -> Policy:
        """The policy, new and seeded."""
        raise NotImplementedError


class RandomSolver(Solver, frozen=True):
    def policy(self, seed: int) -> Policy:
        return Random(seed)


class GreedySolver(Solver, frozen=True):
    def policy(self, seed: int) -> Policy:  # noqa: ARG002  # it draws nothing
        return Greedy()


class GaSolver(Solver, frozen=True):
    population: Annotated[int, msgspec.Meta(ge=2, le=10_000)] = 50
    generations: CountOrNone = 60
    mutation: Share = 0.05
    """For each gene."""

    def policy(self, seed: int) -> Policy:
        return Genetic(seed, self.population, self.generations, self.mutation)


class ExactSolver(Solver, frozen=True):
    libraries = ("numpy", "scipy")

    def policy(self, seed: int) -> Policy:  # noqa: ARG002  # it draws nothing
        return Exact(0.0)


class PricedSolver(Solver, frozen=True):
    libraries = ("numpy", "scipy")

    theta: NotNegative | None = None
    """Token/s for each second under the desired time; null: the instance's."""

    def policy(self, seed: int) -> Policy:  # noqa: ARG002  # it draws nothing
        return Exact(self.theta)


class LearnedSolver(Solver, frozen=True):
    """A learner's policy."""

    libraries = ("numpy", "scipy")
    algo: ClassVar[str]

    file: str | None = None
    """A policy.npz that `edgora train` wrote; null: the weights that ship with the package, where there are any."""

    def policy(self, seed: int) -> LearnedPolicy:
        shipped = WEIGHTS / f"{self.algo}.npz"
        if self.file is None and not shipped.exists():
            raise Refused(
                f"{self.algo} ships no weights: train it, and name its policy.npz",
                field="file",
                fix=f"edgora train baas --algo {self.algo} --out DIR, then --set file=DIR/policy.npz",
            )
        found = load_policy(shipped if self.file is None else Path(self.file), seed)
        if found.name != self.algo:
            raise Refused(f"file {self.file} holds a policy of {found.name}, not of {self.algo}", field="file")
        return found


LEARNERS = {
    "pair-q": "pair_q",
    "struct-ddqn": "struct_ddqn",
    "qlearning": "qlearning",
    **dict.fromkeys(("dqn", "ddqn", "dqn-no-alloc", "dqn-no-select", "ddqn-no-alloc", "ddqn-no-select"), "ddqn"),
}
"""Algorithms, and the module of this package that trains each."""


def _learned(algo: str) -> type[Solver]:
    made: type[Any] = msgspec.defstruct(algo, [], bases=(LearnedSolver,), namespace={"algo": algo}, frozen=True)
    return made


SOLVERS: dict[str, type[Solver]] = {
    "random": RandomSolver,
    "greedy": GreedySolver,
    "ga": GaSolver,
    "exact": ExactSolver,
    "priced": PricedSolver,
    **{algo: _learned(algo) for algo in LEARNERS},
}
"""By name."""
