"""The interface for training and evaluating policies. A paper names its implementation in `Paper.learners`.

A slot is one step of one copy of the environment. A layout is what stays fixed in an episode, such as the positions of
users and servers. The floor and the bound are the values of a problem's metric that score 0 and 1.

A training run is determined by its algorithm, seed and settings. If it is killed and restarted in the same folder, it
ends with bit-identical weights. Evaluation uses common random numbers: for a given seed, every policy, the floor and
the bound see the same slots.
"""

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple, Protocol

import msgspec

from edgora.allocator.formats.arrays import Settings


class Progress(msgspec.Struct, frozen=True):
    """The progress of a training or an evaluation."""

    done: int
    """Slots played so far."""
    total: int
    figures: Mapping[str, float]
    """The current logged values, such as reward, loss and epsilon."""


Note = Callable[[Progress], None]
"""A callback that receives periodic progress reports."""

Stopped = Callable[[], bool]
"""A callback that is polled at every step. If it returns True, the run writes a checkpoint and stops."""


def ignore_progress(_progress: Progress) -> None:
    """A `Note` that discards the report."""


def never_stop() -> bool:
    """A `Stopped` that never stops the run."""
    return False


def format_figure(value: float) -> str:
    """Return the value with four decimals, or with four significant digits if it is small."""
    return f"{value:.4g}" if 0.0 < abs(value) < 0.01 else f"{value:.4f}"


class Statistic(msgspec.Struct, frozen=True):
    """An estimate and its 95 % confidence interval. `low` and `high` are null if there was only one seed."""

    mean: float
    low: float | None
    high: float | None

    def __str__(self) -> str:
        if self.low is None or self.high is None:
            return format_figure(self.mean)
        return f"{format_figure(self.mean)} [{format_figure(self.low)}, {format_figure(self.high)}]"


class Trained(msgspec.Struct, frozen=True, kw_only=True):
    """The summary of a training run."""

    problem: str
    algo: str
    seed: int
    settings: Settings
    slots: int
    """Slots of experience so far, all copies of the environment together."""
    updates: int
    """The number of gradient steps or table updates."""
    finished: bool
    """False if the run was stopped early and can be resumed."""
    policy: str | None
    """The path of the policy file, or null while the run is unfinished."""
    cpu_s: float
    """CPU seconds of the run over all its resumptions, imports excluded."""
    figures: Mapping[str, float]
    """The values of the last log entry."""
    library: str | None = None
    """The library that trained, numpy or torch. Null if a paper of a user's own does not say."""
    device: str = "cpu"
    """The device of the run's latest part."""


class Evaluation(msgspec.Struct, frozen=True, kw_only=True):
    """The result of evaluating a policy on layouts not seen in training."""

    problem: str
    policy: str
    seeds: tuple[int, int]
    """The first and the last environment seed, inclusive."""
    slots: int
    """Slots played for each seed."""
    settings: Settings
    metrics: Mapping[str, Statistic]
    """The mean of each metric over all slots, with a confidence interval over seeds."""
    score: Statistic | None
    """(metric - floor) / (bound - floor) as defined in the problem's documentation, or null if it defines no score."""
    scale: Mapping[str, float]
    """The floor and the bound used for the score, measured on the same slots."""
    decision_ms: float
    """The mean CPU milliseconds to decide one slot."""
    cpu_s: float
    trace: str | None = None  # the path of the file that records every slot, if one was requested


class Trial(NamedTuple):
    """The evaluation that goes onto a trained policy's model card (`learn.card`)."""

    data: str
    """A description of the training data."""
    baseline: str
    """The name of a solver that a well-trained policy should beat."""
    seeds: range
    """The seeds of the evaluation layouts, which no training uses."""
    settings: Settings
    """The settings of the evaluation."""


class Proposer(Protocol):
    """A user's own policy. The user names it as `module:object`, and `allocator.registry` imports it.

    `propose` has `budget_s` seconds to answer an instance with a plan, or with a mapping or object that has a `plan`.
    """

    def propose(self, instance: object, budget_s: float) -> object: ...


class Learning(Protocol):
    """Training and evaluation of one problem."""

    @property
    def algorithms(self) -> Sequence[str]:
        """The algorithm names that `train` accepts."""
        ...

    @property
    def weights(self) -> Path | None:
        """Folder of the trained policies that come with the paper, each with its model card."""
        ...

    def train(self, algo: str, out: Path, seed: int, settings: Settings, note: Note, stopped: Stopped) -> Trained:
        """Train and write policy.npz, log.jsonl and checkpoint.npz into `out`, resuming from any checkpoint there.

        `settings` configure both the environment and the algorithm. Raises NotFound for an unknown algorithm, and
        Refused for an invalid setting or a folder that holds another run.
        """
        ...

    def evaluate(
        self, policy: str | Proposer, seeds: range, settings: Settings, trace: Path | None, note: Note
    ) -> Evaluation:
        """Evaluate a policy on one environment per seed.

        `policy` is the path of a policy.npz, a solver's name, or a user's policy (the registry resolves
        `module:object`). If `trace` is given, every slot is written to that file, in the format described in the
        problem's documentation. Raises NotFound or Refused.
        """
        ...

    def check_evaluation(self, policy: str | Proposer, seeds: range, settings: Settings) -> None:
        """Raise what `evaluate` would raise for its arguments, without playing a slot."""
        ...

    def trial(self, settings: Settings) -> Trial:
        """Return the `Trial` for a policy that was trained with these settings."""
        ...
