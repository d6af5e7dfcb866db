"""Base classes for the learners of the privacy problem.

Each algorithm has two classes: a `Learner`, which holds its options, and an `Agent`, which acts and learns.
A slot is one step of time. In it, each miner offloads each of its data streams or processes it locally (see `model`).
"""

import tempfile
from pathlib import Path
from typing import Annotated, Any, ClassVar, NamedTuple

import msgspec
import numpy as np

from edgora.allocator.formats.arrays import Count, Settings, Share
from edgora.allocator.formats.files import read_named_instance
from edgora.allocator.learn import training
from edgora.allocator.learn.network import Arrays, read, read_header
from edgora.allocator.learn.problem import Progress
from edgora.allocator.learn.training import CheckpointArrays, LinearSchedule, Run
from edgora.allocator.privacy.evaluation import Simulation, exact_averages, is_exact, offload_probabilities
from edgora.allocator.privacy.model import Constants, Instance, SlotResult, SystemSettings, draw, load, make
from edgora.allocator.privacy.policies import Plan, Policy
from edgora.allocator.privacy.slot import Bits
from edgora.allocator.privacy.trained import build_policy, header, shipped_file
from edgora.allocator.solvers import Found, Search, SolverOptions, Status, solver_of
from edgora.wire.errors import Refused

Rate = Annotated[float, msgspec.Meta(gt=0, le=1)]

EVALUATION_INTERVAL = 500
"""Slots between two exact evaluations of the greedy policy, for the learning curves (reproductions.md)."""


class Agent(training.Agent):
    """Acts in a simulation of the instance and learns from the results."""

    def __init__(self, options: Any, instance: Instance, seed: int, slots: int) -> None:
        """`options` is the agent's `Learner`, and `slots` is the length of the run.

        Raises Refused if the algorithm does not support the instance.
        """
        self.options, self.instance, self.seed, self.slots = options, instance, seed, slots
        copies = min(getattr(options, "copies", 1), slots)  # systems simulated in parallel; only some learners set it
        # The seed's suffixes 2 and 3 keep these random numbers apart from each other and from those of any evaluation.
        self.simulation = Simulation(instance, copies, (seed, 2))
        self.tables = CheckpointArrays()
        self.rng = np.random.default_rng([seed, 3])
        super().__init__(copies, self.simulation.rng, self.rng, environment=self.simulation, tables=self.tables)
        self.start()

    def start(self) -> None:
        """Create the agent's tables, networks and replay buffers."""
        raise NotImplementedError

    def play(self, x: Bits) -> SlotResult:
        """Play one slot, offloading the streams where x is true, and log its reward and privacy."""
        result = self.simulation.step(x)
        self.log_values(reward=result.reward, privacy=result.P)
        return result

    def epsilon(self, slot: int) -> float:
        """Return the probability of a random action in this slot, and log it."""
        # An agent that pretrains sets `first_slot` below 0. Epsilon then decays before slot 0, else during the run.
        phase_slots = -self.first_slot or self.slots
        schedule = LinearSchedule(
            self.options.epsilon_first, self.options.epsilon_last, self.options.explore * phase_slots
        )
        epsilon = schedule.at(slot - self.first_slot)
        self.log_values(epsilon=epsilon)
        return epsilon

    def pop_log_means(self, previous_slot: int, slot: int) -> dict[str, float]:
        metrics = super().pop_log_means(previous_slot, slot)
        if slot // EVALUATION_INTERVAL > previous_slot // EVALUATION_INTERVAL:
            policy = build_policy(self.policy_arrays(), self.options.policy_header(self.instance), self.instance)
            metrics |= evaluate_greedy(policy, self.instance)
        return metrics


class Learner(SolverOptions, frozen=True):
    """A learning algorithm with its options."""

    agent: ClassVar[type[Agent]]
    algo: ClassVar[str]
    kind: ClassVar[str]
    """The kind of policy file that the algorithm writes; see `trained`."""
    default_slots = (10_000, 10_000)
    """Default length of `edgora train` in slots: the first for one miner, the second for several."""

    log_every: Count = 100
    """Slots between two lines of the log."""
    slots: Count | None = None
    """Length of the run in slots, summed over all parallel systems. If unset, `solve` uses the instance's `slots`."""

    def policy_header(self, instance: Instance) -> dict[str, object]:
        """Return the header of the policy file."""
        return header(self.kind, instance)

    def learn(self, instance: Instance, seed: int, run: Run) -> Arrays:
        """Train until the run finishes or is stopped, and return the policy's arrays.

        Raises Refused if the algorithm does not support the instance.
        """
        agent = self.agent(self, instance, seed, run.total)
        training.train_agent(agent, run, self.log_every, self.policy_header(instance))
        return agent.policy_arrays()

    def solve(self, instance: Instance, search: Search) -> Found:
        """Return the learned policy as a `Plan`.

        If the package has the result of this training, with default options on a default system, that is the answer
        for every seed, and `info.shipped` names it. Otherwise this trains until the run or the search ends.
        """
        is_default = self == type(self)() and instance.slots == make().slots
        if is_default and (path := shipped_file(self.algo, instance)):
            weights, head = read(path, "policy")
            info = {"shipped": f"privacy:{path.stem}", "slots": head["run"]["settings"]["slots"]}
            return Found(Plan(build_policy(weights, head, instance), weights, head), info=info)

        def note(progress: Progress) -> None:  # reports the greedy policy's exact reward, else the training reward
            search.report(progress.figures.get("greedy", progress.figures["reward"]), None)

        with tempfile.TemporaryDirectory() as folder:
            total = self.slots or instance.slots
            never = np.inf
            run = Run(
                Path(folder), "privacy", self.algo, search.seed, {}, total, note, search.should_stop, checkpoint_s=never
            )
            arrays = self.learn(instance, search.seed, run)
            trained = run.trained()
        policy_header = {**self.policy_header(instance), "algo": self.algo}
        status: Status = "done" if run.finished else search.status()
        plan = Plan(build_policy(arrays, policy_header, instance), arrays, policy_header)
        return Found(plan, status=status, info={"slots": trained.slots, "updates": trained.updates})


class EpsilonGreedyLearner(Learner, frozen=True):
    """Options of a learner that explores epsilon-greedily."""

    epsilon_first: Share = 1.0
    epsilon_last: Share = 0.05
    explore: Share = 0.5
    """Fraction of the run over which epsilon decays."""


class Training(NamedTuple):
    """The settings of a training, validated."""

    instance: Instance
    options: Any
    """The algorithm's `Learner`."""
    slots: int
    settings: Settings
    """The settings that identify the run, including defaults."""
    tensorboard: bool


def read_training(algo: str, learner_class: str | type[Learner], settings: Settings) -> Training:
    """Read the settings of `edgora train`. `learner_class` may be a `module:class` path. Raises Refused."""
    instance_settings, options = split_settings(settings)
    tensorboard = options.pop("tensorboard", False)
    if not isinstance(tensorboard, bool):
        raise Refused(f"tensorboard is {tensorboard!r}: must be true or false", field="tensorboard")
    instance = draw(0, instance_settings)
    if "slots" in instance_settings:  # it also sets the length of the run
        options["slots"] = instance_settings["slots"]
    learner: Learner = solver_of("privacy", {algo: learner_class}, algo, options)
    slots = learner.slots or learner.default_slots[instance.N > 1]  # for one miner, or for several
    learner = msgspec.structs.replace(learner, slots=slots)
    all_settings = {**describe_instance(instance), **msgspec.to_builtins(learner)}
    if all_settings.get("view") == "miner":  # as the runs of the releases without this option are identified
        del all_settings["view"]
    return Training(instance, learner, slots, all_settings, tensorboard)


_FORMER_DEFAULTS = {"view": "miner", "epsilon_last": 0.02}
"""DRLO's defaults in the releases that had no option `view`."""


def with_former_defaults(settings: Settings) -> Settings:
    """Complete the settings of a DRLO run whose record names no `view`."""
    return {**_FORMER_DEFAULTS, **settings}


def settings_to_resume(out: Path, settings: Settings) -> Settings:
    """Return the settings with which DRLO trains in `out`: a run goes on with the defaults that it began with."""
    record = read_header(out / "checkpoint.npz").get("run")
    stored = record.get("identity", {}).get("settings") if isinstance(record, dict) else None
    if not isinstance(stored, dict) or "view" in stored or "view" in settings:
        return settings
    return with_former_defaults(settings)


def split_settings(settings: Settings) -> tuple[dict[str, object], dict[str, object]]:
    """Split the settings into those of the instance and the rest. Raises Refused.

    An instance's file holds only such settings, so `instance` stands for them. Beside it, only `slots` may be set.
    """
    instance_keys = {
        field.encode_name for kind in (SystemSettings, Constants) for field in msgspec.structs.fields(kind)
    }
    remaining = dict(settings)
    stated = {key: remaining.pop(key) for key in instance_keys if key in settings}
    if (path := remaining.pop("instance", None)) is not None:
        instance = load(read_named_instance(path, stated.keys() - {"slots"}))
        stated = {**describe_instance(instance), "slots": instance.slots, **stated}
    return stated, remaining


def describe_instance(instance: Instance) -> dict[str, object]:
    """Return the settings that draw this instance."""
    return {"N": instance.N, "M": instance.M, "beta": instance.beta, "w_P": instance.w_P, **instance.params}


def evaluate_greedy(policy: Policy, instance: Instance) -> dict[str, float]:
    """Return the policy's exact average reward under the key `greedy`, or {} if it cannot be evaluated exactly."""
    return (
        {"greedy": exact_averages(offload_probabilities(policy, instance), instance).reward}
        if is_exact(instance)
        else {}
    )
