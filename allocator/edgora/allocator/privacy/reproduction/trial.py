"""The trial behind the privacy paper's figures (privacy.md 5): how the learners train, and how policies are measured.

A learner trains in the system in which it is judged. Under other readings it trains on one miner with one task, and
then decides each task of larger systems; those trainings are cached, because figures share them. A task is a stream.
"""

from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from edgora.allocator.formats.arrays import Floats, Settings
from edgora.allocator.learn.problem import Progress, ignore_progress, never_stop
from edgora.allocator.privacy.evaluation import exact_averages, offload_probabilities, play
from edgora.allocator.privacy.exact import Averages, miner_tables
from edgora.allocator.privacy.learning import LEARNING
from edgora.allocator.privacy.model import Instance, draw
from edgora.allocator.privacy.policies import Constant, Policy, Table, ValuePolicy
from edgora.allocator.privacy.trained import load
from edgora.allocator.reproduce.item import Note, Setting


class Reading(NamedTuple):
    """One variant of the paper's reward. Only `PRINTED` is the paper's own."""

    name: str
    usage: str
    w_P: float  # noqa: N815  # the paper's symbol


BY_TEXT = Reading("equation 8 with our correction", "text", 50.0)
PRINTED = Reading("equation 8 as printed", "literal", 50.0)
COST_ONLY = Reading("cost only", "text", 0.0)
READINGS = (BY_TEXT, PRINTED, COST_ONLY)

PAPER_SLOTS = 10_000
"""The length of the paper's trainings."""
_EVALUATION_SEED = 1_000
"""No training draws these random numbers."""


class Task(NamedTuple):
    """What a learner trains on. `kb` is the mean size of new data; the paper's sizes are 50 to 150 kb."""

    reading: Reading
    beta: float
    kb: float = 100.0

    def settings(self) -> Settings:
        # Sizes come in the default steps of 10 kb where those fit.
        sizes = {"D1_lo": self.kb / 2, "D1_hi": 3 * self.kb / 2, "grid": 5.0 if self.kb % 20 else 10.0}
        return {"beta": self.beta, "w_P": self.reading.w_P, "usage": self.reading.usage, "C": 100.0, "B": 300.0} | sizes

    def system(self, miners: int = 1, tasks: int = 1) -> Instance:
        return draw(0, {**self.settings(), "N": miners, "M": tasks})

    def system_settings(self, miners: int, tasks: int) -> Settings:
        """Return the settings with which a learner trains in a larger system."""
        # The model averages latency over a miner's tasks. These weights make its cost the sum of equation 18.
        total = self.beta + (1.0 - self.beta) * tasks
        weights = {"beta": self.beta / total, "S": self.system().constants.S * total}
        return {**self.settings(), "N": miners, "M": tasks, **weights}

    def most_privacy(self) -> float:
        """Return the highest privacy that any policy has on one task."""
        tables = miner_tables(self.system())
        privacy = tables.metrics["privacy"]
        return tables.averages(tables.table(tables.greedy(tables.relative(privacy)[1], 1.0, privacy))).privacy


@dataclass(frozen=True, slots=True)
class Learned:
    """The result of one training."""

    table: Floats
    """Whether the policy offloads, in every state of one task."""
    averages: Averages
    curve: dict[int, float]
    """The exact average reward of the policy so far, by slot."""


class Costs(NamedTuple):
    """The averages of one policy in one system."""

    energy_mj: float
    """Energy of a miner's tasks in a slot."""
    power_W: float  # noqa: N815  # in files
    """Energy of the whole system in a slot, divided by the reference busy time of 47.5 ms."""
    latency_ms: float
    """Mean over the tasks."""
    cost: float
    """A miner's cost by the paper's equation 18, which sums both energy and latency over the tasks."""
    table_cost: float
    """The weighted sum of power and latency that the paper's tables use."""


@dataclass(frozen=True, slots=True)
class Trial:
    """The trial at the size that `setting` asks for."""

    setting: Setting
    note: Note
    fresh: int = 0
    """The number of fresh seeds, for the reading that decides a verdict. The other readings have the usual five."""

    @property
    def seeds(self) -> range:
        return self.setting.fresh_seeds(self.fresh, quick=1) if self.fresh else self.setting.seeds(full=5, quick=1)

    @property
    def slots(self) -> int:
        return self.setting.steps(PAPER_SLOTS, full=4_000, quick=150)

    @property
    def system_slots(self) -> int:
        """The length of a training in a system of several tasks, each of which adds a sample per slot."""
        return self.setting.steps(PAPER_SLOTS, full=2_000, quick=70)

    @property
    def runs(self) -> tuple[int, int, int]:
        """The number of simulated runs, and the counted and the warm-up slots of each."""
        return (8, 30, 30) if self.setting.quick else (50, 100, 60)

    def learn(self, algo: str, task: Task, slots: int | None = None) -> list[Learned]:
        """Train with every seed."""
        self.note(f"privacy: {algo}, {task.reading.name}, beta {task.beta:g}, {task.kb:g} kb")
        return [_train(algo, task, slots or self.slots, seed, self.setting) for seed in self.seeds]

    def costs(self, algo: str, task: Task, miners: int, tasks: int) -> list[Costs]:
        """Return the costs of a learner, or of NO or EO, for each training seed. All meet the same random numbers."""
        if algo in {"NO", "EO"}:
            fixed = Constant(offload=algo == "EO")
            return [_measure(fixed, task.system(miners, tasks), self.runs)] * len(self.seeds)
        system = task.system(miners, tasks)
        return [_measure(Table(system, learned.table), system, self.runs) for learned in self.learn(algo, task)]

    def costs_trained_there(
        self, algo: str, beta: float, miners: int, tasks: int, reading: Reading = COST_ONLY, slots: int | None = None
    ) -> list[Costs]:
        """Like `costs`, but a learner trains in this very system."""
        task = Task(reading, beta)
        if algo in {"NO", "EO"}:
            return self.costs(algo, task, miners, tasks)
        self.note(f"privacy: {algo}, trained with {miners} miners of {tasks} tasks, beta {beta:g}")
        system = task.system(miners, tasks)
        tables = (
            _train_there(algo, task, miners, tasks, slots or self.system_slots, seed, self.setting)
            for seed in self.seeds
        )
        return [_measure(Table(system, table), system, self.runs) for table in tables]

    def optimal_costs(self, task: Task, miners: int, tasks: int) -> list[Costs]:
        """Like `costs`, for the optimum of the learners' discounted reward. Several miners play best responses."""
        policy = ValuePolicy(draw(0, task.system_settings(miners, tasks)), _optimal_values(task, tasks))
        return [_measure(policy, task.system(miners, tasks), self.runs)] * len(self.seeds)

    def describe(self, *, in_system: bool = False) -> str:
        """Return a sentence on the trainings, for `Reproduction.how`."""
        seeds = f"each of {len(self.seeds)} seeds" if len(self.seeds) > 1 else "one seed"
        there = f"{self.system_slots:,} time slots in a system, or for " if in_system else ""
        return (
            f"Each learner trains for {there}{self.slots:,} time slots on one miner with one task, with {seeds}. "
            f"DRLO trained with {self.setting.deep_library()}."
        )


@lru_cache(maxsize=256)
def _train(algo: str, task: Task, slots: int, seed: int, setting: Setting) -> Learned:
    options: dict[str, object] = {"slots": slots, "log_every": min(slots, 500)}
    if algo == "RL-privacy":  # its pretraining counts as samples too
        options |= {"slots": slots // 2, "past_slots": slots // 2}
    if algo in LEARNING.torch_algorithms:
        options |= setting.deep_library().settings()
    curve: dict[int, float] = {}

    def record(progress: Progress) -> None:
        if "greedy" in progress.figures:
            curve[progress.done] = progress.figures["greedy"]

    instance = task.system()
    with TemporaryDirectory() as folder:
        trained = LEARNING.train(algo, Path(folder), seed, {**task.settings(), **options}, record, never_stop)
        table = offload_probabilities(load(Path(str(trained.policy)), instance)[0], instance)
    averages = exact_averages(table, instance)
    return Learned(table, averages, curve | {trained.slots: averages.reward})


def _train_there(algo: str, task: Task, miners: int, tasks: int, slots: int, seed: int, setting: Setting) -> Floats:
    """Train in a larger system, and return the policy as a table for one task."""
    one = task.system()
    settings = {**task.system_settings(miners, tasks), "slots": slots, "log_every": slots}
    if algo in LEARNING.torch_algorithms:
        settings |= setting.deep_library().settings()
    with TemporaryDirectory() as folder:
        trained = LEARNING.train(algo, Path(folder), seed, settings, ignore_progress, never_stop)
        return offload_probabilities(load(Path(str(trained.policy)), one)[0], one)


@lru_cache(maxsize=32)
def _optimal_values(task: Task, tasks: int) -> Floats:
    # The tables are large, so all weights of privacy share them.
    tables = miner_tables(draw(0, {**task.system_settings(1, tasks), "w_P": 0.0}))
    gamma = tables.instance.constants.gamma
    return gamma * tables.discounted(gamma, tables.reward + task.reading.w_P * tables.metrics["privacy"])[1]


def _measure(policy: Policy, system: Instance, runs: tuple[int, int, int]) -> Costs:
    result = play(policy, system, _EVALUATION_SEED, *runs)
    energy, latency = result.averages.energy, result.averages.latency
    c, beta = system.constants, system.beta
    cost = c.S * (beta * energy / c.E_0 + (1.0 - beta) * system.M * latency / c.L_0)
    # The paper's table for beta 0.5 weights power by 1, not by beta.
    table_cost = result.power + 0.5e3 * latency if beta == 0.5 else result.table_cost
    return Costs(1e3 * energy, result.power, 1e3 * latency, cost, table_cost)
