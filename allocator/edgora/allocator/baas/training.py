"""The training loop that all learners of the paper BaaS (blockchain as a service) share.

Each step plays one time slot in every copy of the environment, then learns from it.
Each algorithm is one file with two classes: `Arguments`, the options that `--set` accepts, and a `Learner`.

U is the number of UEs and M the number of servers. d, xi, tau, b, f, A, B and rate are the arrays of `model.Slots`.
"""

from abc import abstractmethod
from dataclasses import replace
from pathlib import Path
from typing import Annotated, Any, Literal, NamedTuple

import msgspec
import numpy as np
from numpy.typing import DTypeLike

from edgora.allocator.baas.instance import Stream
from edgora.allocator.baas.model import Choice, Params, SlotResult, Slots
from edgora.allocator.baas.recorded import Recording, batch_of, environment_settings
from edgora.allocator.baas.view import Order, View
from edgora.allocator.formats.arrays import Count, Floats, Ints, Settings, Share, StrictStruct
from edgora.allocator.learn.libraries import network_class
from edgora.allocator.learn.problem import Note, Stopped, Trained
from edgora.allocator.learn.replay import Replay
from edgora.allocator.learn.training import Agent, CheckpointArrays, LinearSchedule, Run, train_agent

HiddenUnits = Annotated[int, msgspec.Meta(ge=0, le=256)]
"""The width of a hidden layer, as an option."""


class TrainingOptions(StrictStruct, frozen=True):
    """The `--set` options that all algorithms share, in addition to the environment's params."""

    slots: Count = 40_000
    """Length of the training in slots, summed over all copies."""
    copies: Count = 32
    """Number of parallel environments. The paper uses 1."""
    epsilon: Share = 1.0
    """Initial probability of a random action."""
    epsilon_last: Share = 0.05
    """Final probability of a random action."""
    epsilon_share: Share = 0.4
    """Fraction of the run over which epsilon decays."""
    log_slots: Count = 1_000
    """Slots between two lines of the log."""
    tensorboard: bool = False
    """Whether to write the log as TensorBoard events too."""


class PaperOptions(TrainingOptions, frozen=True):
    """The options that the paper's learners share, so that they see and earn the same."""

    users: Order = "sorted"
    """The order of the UEs: by rising demand, or as drawn."""
    servers: Order = "sorted"
    """The order of the servers: by falling speed, or as drawn."""
    reward: Literal["total", "server"] = "total"
    """`total` is the paper's: the slot's utility. `server` gives each server its own part of it (`rewards`)."""
    race: Literal["fixed", "shares"] = "fixed"
    """A server's chance to win is its hash power over the paper's `fixed` total H, or as in live races over all grants."""

    def earned(self, result: SlotResult, params: Params) -> SlotResult:
        """Return the result with the mining income of this kind of race."""
        if self.race == "fixed":
            return result
        income = result.income * params.H / result.hash.sum(axis=1, keepdims=True)
        mining = income.sum(axis=1)
        return replace(result, income=income, mining=mining, reward=result.reward - result.mining + mining)

    @property
    def view(self) -> View:
        return View(self.users, self.servers)

    def rewards(self, result: SlotResult) -> Floats:
        """Return the utility (B,1), or each server's task's worth plus its mining income (B,M)."""
        return result.worth + result.income if self.reward == "server" else result.reward[:, None]


def implied_settings(algo: str) -> Settings:
    """Return the settings that a run of `algo` had if its checkpoint or policy file does not name them."""
    if algo in {"pair-q", "struct-ddqn"}:
        return {"idle": True}
    shared = {"idle": True, "servers": "drawn", "race": "fixed"}
    if algo == "qlearning":
        return shared | {"users": "sorted", "reward": "server", "picks": "fifths"}
    return shared | {"users": "drawn", "reward": "total", "weights": "flat"}


class Step(NamedTuple):
    """One transition in every copy of the environment."""

    slots: Slots
    choice: Choice
    result: SlotResult
    next_slots: Slots
    """The next state. At the end of an episode it is the state before the reset."""
    played_before: int
    """Slots played before this step, summed over all copies."""
    played_after: int
    """Slots played including this step, summed over all copies."""

    def updates_due(self, updates_per_slot: float) -> int:
        """Return the number of gradient updates to make in this step."""
        return int(self.played_after * updates_per_slot) - int(self.played_before * updates_per_slot)


class Learner(Agent):
    """Base class of the BaaS agents. A subclass chooses actions and learns from their results."""

    def __init__(
        self,
        algo: str,
        params: Params,
        options: Any,
        seed: int,
        library: str = "numpy",
        recording: Recording | None = None,
        *,
        is_drawn: bool = True,
    ) -> None:
        """`options` are the algorithm's `Arguments`. Raises Refused if the algorithm does not support `params`."""
        self.network_class = network_class(library)
        """The class of the networks, which decides the library that trains them."""
        self.algo, self.params, self.options = algo, params, options
        self.is_drawn = is_drawn and recording is None
        """Whether it learns from drawn slots, and not from a file's or a platform's."""
        stream = Stream(params, np.random.default_rng(seed), min(options.copies, options.slots))
        self._explore_rng, self.rng = (np.random.default_rng(part) for part in np.random.SeedSequence(seed).spawn(2))
        self._batch = batch_of(stream, recording)
        self.tables = CheckpointArrays()  # a subclass enters the arrays that checkpoints must save
        generators = (stream.rng, self._explore_rng, self.rng)
        super().__init__(stream.copies, *generators, environment=self._batch, tables=self.tables)
        self._epsilon = LinearSchedule(options.epsilon, options.epsilon_last, options.epsilon_share * options.slots)
        self.header: dict[str, object] = {}
        """The header of the policy file."""
        self.start()

    def step(self, slot: int) -> None:
        slots = self._batch.slots
        epsilon = self._epsilon.at(slot)
        choice = self.decide(slots, epsilon, self._explore_rng)
        result = self._batch.step(choice)
        if isinstance(self.options, PaperOptions):
            result = self.options.earned(result, self.params)
        self.log_values(reward=result.reward, epsilon=epsilon)
        self.learn(Step(slots, choice, result, self._batch.next_slots, slot, slot + self.copies))

    @abstractmethod
    def start(self) -> None:
        """Set `header`, and create the networks and replay buffers."""

    @abstractmethod
    def decide(self, slots: Slots, epsilon: float, rng: np.random.Generator) -> Choice:
        """Choose the actions for training. Explore with probability `epsilon`."""

    @abstractmethod
    def learn(self, step: Step) -> None:
        """Store the transitions of a step, and make the updates that are due."""


def train(
    learner_class: type[Learner],
    algo: str,
    params: Params,
    arguments: TrainingOptions,
    seed: int,
    out: Path,
    note: Note,
    stopped: Stopped,
    library: str = "numpy",
    recording: Recording | None = None,
) -> Trained:
    """Train in the folder `out`. If it holds a checkpoint, resume from there."""
    learner = learner_class(algo, params, arguments, seed, library, recording)
    settings = {**environment_settings(params, recording), **msgspec.structs.asdict(arguments)}
    run = Run(
        out,
        "baas",
        algo,
        seed,
        settings,
        arguments.slots,
        note,
        stopped,
        tensorboard=arguments.tensorboard,
        library=library,
        implied=implied_settings(algo),
    )
    if not run.finished:
        train_agent(learner, run, arguments.log_slots, learner.header)
    return run.trained()


class Transitions(NamedTuple):
    """A batch from the replay buffer: state, executed action, reward and next state."""

    slots: Slots
    assign: Ints  # the UE that each server served, or IDLE
    power: Floats
    """Hash power, MHash/s. Each learner decides whether to store the granted or the requested value."""
    reward: Floats
    """The utility (batch,), or each server's part of it (batch, M)."""
    after: Slots

    def seen(self, view: View) -> "Transitions":
        """Return the transitions with users and servers in the order of `view`. `reward` gets a second axis."""
        seen = view.see(self.slots)
        action = seen.to_places(Choice(self.assign, self.power))
        reward = self.reward[:, None] if self.reward.ndim == 1 else seen.by_place(self.reward)
        return Transitions(seen.slots, action.assign, action.request, reward, view.see(self.after).slots)


class Memory(Replay):
    """A replay buffer of the latest `capacity` transitions.

    The layout (server speeds `f` and uplink rates `rate`) is fixed during a drawn episode, so it is stored once for
    both the state and the next state.
    """

    def __init__(self, params: Params, capacity: int, *, by_server: bool = False, is_drawn: bool = True) -> None:
        """With `by_server`, it stores each server's part of the reward."""
        self._params, self._by_server = params, by_server
        per_ue, per_server = (params.U,), (params.M,)
        self._slot_shapes: dict[str, tuple[int, ...]] = {
            "d": per_ue,
            "xi": per_ue,
            "tau": per_ue,
            "b": per_server,
            "A": per_server,
            "B": per_server,
        }
        self._layout_shapes = {"f": per_server} | ({"rate": (params.U, params.M)} if params.profile == "hetero" else {})
        if not is_drawn:
            self._slot_shapes, self._layout_shapes = self._slot_shapes | self._layout_shapes, {}
        next_shapes = {f"next.{name}": shape for name, shape in self._slot_shapes.items()}
        shapes = self._layout_shapes | self._slot_shapes | next_shapes
        fields: dict[str, tuple[tuple[int, ...], DTypeLike]] = {
            name: (shape, np.float32) for name, shape in shapes.items()
        }
        fields |= {
            "assign": (per_server, np.int64),
            "power": (per_server, np.float64),
            "reward": (per_server if by_server else (), np.float64),
        }
        super().__init__(capacity, fields)

    def remember(self, slots: Slots, result: SlotResult, power: Floats, next_slots: Slots) -> None:
        """Add one transition for each copy."""
        state = {name: getattr(slots, name) for name in (*self._layout_shapes, *self._slot_shapes)}
        next_state = {f"next.{name}": getattr(next_slots, name) for name in self._slot_shapes}
        reward = result.worth + result.income if self._by_server else result.reward
        self.add(**state, **next_state, assign=result.assign, power=power, reward=reward)

    def transitions(self, rng: np.random.Generator, size: int) -> Transitions:
        """Sample `size` transitions uniformly, with replacement."""
        rows = self.sample(rng, size)
        layout: dict[str, Any] = {"rate": None} | {name: rows[name] for name in self._layout_shapes}
        slots, after = (
            Slots(params=self._params, **layout | {name: rows[prefix + name] for name in self._slot_shapes})
            for prefix in ("", "next.")
        )
        return Transitions(slots, rows["assign"], rows["power"], rows["reward"], after)
