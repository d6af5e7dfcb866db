"""Old names and calls that a program needs to train a policy, or to look into one."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from types import ModuleType
from typing import TYPE_CHECKING, Any, Protocol

from edgora.compat.patches import adds, after, computes, converts, replaces

if TYPE_CHECKING:
    from edgora.allocator.baas.model import Params, Slots
    from edgora.allocator.formats.arrays import Bools, Floats, Ints
    from edgora.allocator.learn.network import Arrays, Perceptron
    from edgora.allocator.learn.replay import Replay
    from edgora.allocator.privacy.evaluation import Simulation
    from edgora.allocator.privacy.model import Instance
    from edgora.allocator.privacy.policies import RewardTerms
    from edgora.allocator.privacy.slot import State
    from edgora.allocator.privacy.trained import AfterstatePolicy
    from edgora.allocator.solvers import Found, Search


@replaces("edgora.allocator.learn.network:Perceptron.__init__")
def _perceptron(init: Callable[..., None], self: Perceptron, layers: Any) -> None:
    """`layers` may be a list of (weight, bias) pairs."""
    if not isinstance(layers, dict):
        pairs, layers = layers, {}
        for k, (weight, bias) in enumerate(pairs):
            layers |= {f"{k}.weight": weight, f"{k}.bias": bias}
    init(self, layers)


@computes("edgora.allocator.learn.network:Perceptron.layers")
def _layers(self: Perceptron) -> list[tuple[Any, Any]]:
    return [(self.weights[f"{k}.weight"].T, self.weights[f"{k}.bias"]) for k in range(self._last_layer + 1)]


@adds("edgora.allocator.learn.replay:Replay.restore")
def _restore_replay(self: Replay, arrays: Arrays) -> None:
    self._added[...] = arrays["added"]
    for name, rows in self._rows.items():
        rows[: len(self)] = arrays[name][: len(self)]


class Tally:
    """The mean of the values that were added since it was last taken. `state` goes into checkpoints."""

    def __init__(self) -> None:
        self.state = [0.0, 0]

    def add(self, values: Floats) -> None:
        self.state = [self.state[0] + float(values.sum()), self.state[1] + values.size]

    def take(self) -> float:
        (total, count), self.state = self.state, [0.0, 0]
        return total / count if count else 0.0


@computes("edgora.allocator.learn.run:Tally")
def _tally() -> object:
    return Tally


# ---- baas

_BATCH = "edgora.allocator.baas.instance:Batch"


@converts("edgora.allocator.baas.ddqn:network")
def _torch_network(params: Params, hidden: Sequence[int]) -> object:
    from itertools import pairwise

    from torch import nn

    from edgora.allocator.baas.model import LEVELS
    from edgora.allocator.baas.policies import flat_input_size

    widths = (flat_input_size(params), *hidden, 1 + params.U * params.M + params.M * len(LEVELS))
    layers = [layer for inputs, outputs in pairwise(widths) for layer in (nn.Linear(inputs, outputs), nn.ReLU())]
    return nn.Sequential(*layers[:-1])


@replaces(f"{_BATCH}.reset")
def _count_episodes(reset: Callable[..., Slots], self: Any) -> Slots:
    self.episode += 1
    return reset(self)


@after("edgora.allocator.baas.instance")
def _before_the_first_episode(instance: ModuleType) -> None:
    instance.Batch.episode = 0


@adds(f"{_BATCH}.restore")
def _restore_batch(self: Any, slots: Slots, clock: int, episode: int) -> None:
    from dataclasses import replace

    import numpy as np

    self.slots, self.final = replace(slots, params=self.params), None
    self.clock, self.episode = np.array(clock), episode


class Source(Protocol):
    """Where a `Batch` gets its layouts and slots."""

    @property
    def params(self) -> Params: ...
    @property
    def copies(self) -> int: ...
    def layout(self) -> Any: ...
    def slot(self) -> Any: ...


@computes("edgora.allocator.baas.stream:Source")
def _source() -> object:
    return Source


@after("edgora.allocator.baas.policies")
def _arrays_of_table(policies: ModuleType) -> None:
    policies.TablePolicy.arrays_of = staticmethod(lambda table: {"table": table.astype("float32")})


# ---- privacy

_SIMULATION = "edgora.allocator.privacy.evaluation:Simulation"
_AFTERSTATE = "edgora.allocator.privacy.trained:AfterstatePolicy"


@adds("edgora.allocator.privacy.problem:trainable")
def _trainable(libraries: Sequence[str], name: str, field: str) -> None:
    """Raise Refused if `libraries` has torch, and torch is not installed."""
    from importlib.util import find_spec

    from edgora.wire.errors import Refused
    from edgora.wire.extras import install_command

    if "torch" in libraries and find_spec("torch") is None:
        detail = f"{name} trains with torch, which is not installed; trained policies run without it"
        raise Refused(detail, field=field, fix=install_command("torch"))


@adds("edgora.allocator.privacy.training:learned")
def _learned(learner: Any, instance: Instance, search: Search, **more: object) -> Found:
    """Train any object with `algo`, `kind`, `slots` and `learn`. `more` goes into the header of the policy."""
    from types import SimpleNamespace

    from edgora.allocator.privacy.trained import header
    from edgora.allocator.privacy.training import Learner

    own = learner.policy_header(instance) if isinstance(learner, Learner) else header(learner.kind, instance)
    options: Any = SimpleNamespace(
        algo=learner.algo, slots=learner.slots, learn=learner.learn, policy_header=lambda _instance: own | more
    )
    return Learner.solve(options, instance, search)


@converts("edgora.allocator.privacy.training:learned")
def _learned_as_method(self: Any, instance: Instance, search: Search) -> Found:
    return _learned(self, instance, search)


@adds(f"{_SIMULATION}.snapshot")
def _snapshot(self: Simulation) -> tuple[Arrays, dict[str, Any]]:
    return {f"simulation/{name}": array for name, array in self.arrays().items()}, dict(self.rng.bit_generator.state)


@adds(f"{_SIMULATION}.restore")
def _restore_simulation(self: Simulation, arrays: Arrays, generator: Mapping[str, Any]) -> None:
    self.state = type(self.state)(**{name: arrays[f"simulation/{name}"] for name in self.arrays()})
    self.rng.bit_generator.state = generator


@computes("edgora.allocator.privacy.simulation:TableSimulation")
def _table_simulation() -> object:
    from edgora.allocator.privacy import evaluation

    class TableSimulation(evaluation.TableSimulation):
        """`step` returns the rewards too."""

        __module__, __qualname__ = "edgora.allocator.privacy.simulation", "TableSimulation"

        def __init__(self, tables: Any, batch: int, seed: int) -> None:
            super().__init__(tables, batch, seed)
            self.rewards = tables.metrics["reward"]

        def step(self, actions: Ints | Bools) -> Any:
            cell = super().step(actions)
            return cell, self.rewards.take(cell)

    return TableSimulation


@adds(f"{_AFTERSTATE}.slot")
def _slot(self: AfterstatePolicy, state: State) -> RewardTerms:
    return self.terms(state)


@adds(f"{_AFTERSTATE}.decide")
def _decide(self: AfterstatePolicy, slot: RewardTerms) -> Bools:
    from edgora.allocator.privacy.policies import best_response

    return best_response(slot)


@converts("edgora.allocator.privacy.goals:one_miner")
def _one_miner(learner: Any, name: str, least: float, limit_s: float | None, note: Any) -> Iterator[object]:
    """`learner` is a solver with its options."""
    import msgspec

    from edgora.allocator.privacy.goals import one_miner

    return one_miner(learner.algo, learner.slots, name, least, limit_s, note, msgspec.structs.asdict(learner))
