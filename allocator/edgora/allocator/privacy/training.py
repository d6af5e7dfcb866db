"""How every learner of this paper is trained: as an agent on the privacy environment, with a record of its options.

An algorithm is one file with two classes: its options, a `Learner`, and what decides and learns, an `Agent`.
"""

import tempfile
from pathlib import Path
from typing import Annotated, Any, ClassVar

import msgspec
import numpy as np

from edgora.allocator.arrays import Count, Share
from edgora.allocator.learn import training
from edgora.allocator.learn.network import Arrays
from edgora.allocator.learn.problem import Progress
from edgora.allocator.learn.training import Linear, Run, Tables
from edgora.allocator.privacy.evaluation import Simulation, decisions, exactly, is_exact
from edgora.allocator.privacy.model import Bits, Instance, SlotResult
from edgora.allocator.privacy.policies import Plan, Policy
from edgora.allocator.privacy.trained import header, of
from edgora.allocator.solvers import Found, Options, Search, Status

__all__ = ["WATCHED", "Agent", "Explorer", "Learner", "Rate", "learned", "watch"]

Rate = Annotated[float, msgspec.Meta(gt=0, le=1)]

WATCHED = 500
"""Slots between two exact evaluations of the greedy policy, for the learning curves (reproductions.md)."""


class Agent(training.Agent):
    """What decides and learns."""

    def __init__(self, options: Any, instance: Instance, seed: int, slots: int) -> None:
        """`options` are its `Learner`, `slots` those of the run. Raises Refused where the instance does not fit."""
        self.options, self.instance, self.seed, self.slots = options, instance, seed, slots
        copies = min(getattr(options, "copies", 1), slots)
        self.simulation, self.tables = Simulation(instance, copies, (seed, 2)), Tables()
        self.rng = np.random.default_rng([seed, 3])
        super().__init__(copies, self.simulation.rng, self.rng, environment=self.simulation, tables=self.tables)
        self.start()

    def start(self) -> None:
        """Make what will learn."""
        raise NotImplementedError

    def play(self, x: Bits) -> SlotResult:
        outcome = self.simulation.step(x)
        self.note(reward=outcome.reward, privacy=outcome.P)
        return outcome

    def epsilon(self, slot: int) -> float:
        """Share of random decisions in this slot."""
        o, over = self.options, -self.first or self.slots
        share = Linear(o.epsilon_first, o.epsilon_last, o.explore * over).at(slot - self.first)
        self.note(epsilon=share)
        return share

    def figures(self, before: int, slot: int) -> dict[str, float]:
        found = super().figures(before, slot)
        if slot // WATCHED > before // WATCHED:
            found |= watch(of(self.learned(), self.options.head(self.instance), self.instance), self.instance)
        return found


class Learner(Options, frozen=True):
    """A learning algorithm with its options."""

    agent: ClassVar[type[Agent]]
    algo: ClassVar[str]
    kind: ClassVar[str]
    """Of its policy file: see `trained`."""
    default_slots = (10_000, 10_000)
    """Slots of `edgora train` unless given: for one miner, for more."""

    log_every: Count = 100
    """Slots between two lines of the log."""
    slots: Count | None = None
    """Slots of the run, all systems side by side together; none: the instance's."""

    def head(self, instance: Instance) -> dict[str, object]:
        """Header of its policy file."""
        return header(self.kind, instance)

    def learn(self, instance: Instance, seed: int, run: Run) -> Arrays:
        """Play until the run is over; the policy as it stands. Raises Refused where the instance does not fit."""
        agent = self.agent(self, instance, seed, run.total)
        training.play(agent, run, self.log_every, self.head(instance))
        return agent.learned()

    def solve(self, instance: Instance, search: Search) -> Found:
        """A `Plan` of what it learns until the run or the search is over, in a folder that is not kept."""

        def note(progress: Progress) -> None:
            search.report(progress.figures.get("greedy", progress.figures["reward"]), None)

        with tempfile.TemporaryDirectory() as folder:
            total, never = self.slots or instance.slots, float("inf")
            run = Run(Path(folder), "privacy", self.algo, search.seed, {}, total, note, search.over, checkpoint_s=never)
            arrays = self.learn(instance, search.seed, run)
            trained = run.trained()
        head = {**self.head(instance), "algo": self.algo}
        info = {"slots": trained.slots, "updates": trained.updates}
        status: Status = "done" if run.finished else search.status()
        return Found(Plan(of(arrays, head, instance), arrays, head), status=status, info=info)


class Explorer(Learner, frozen=True):
    """Options of a learner that decides epsilon-greedily."""

    epsilon_first: Share = 1.0
    epsilon_last: Share = 0.05
    explore: Share = 0.5
    """Share of the run over which epsilon falls."""


learned = Learner.solve  # released name


def watch(policy: Policy, instance: Instance) -> dict[str, float]:
    """The exact average reward of a greedy policy, where there is one."""
    return {"greedy": exactly(decisions(policy, instance), instance).reward} if is_exact(instance) else {}
