"""What a UE that mines asks a paper, slot by slot (`ue.miner`)."""

from typing import NamedTuple, Protocol

import numpy as np

__all__ = ["Miner", "Miners", "Payoff", "Seen"]


class Seen(NamedTuple):
    """What is known when a slot is decided."""

    new_kb: float
    waiting_kb: float
    good: bool
    """Whether the radio has its full rate."""
    level: int
    """Of the server's load, 0..2."""


class Payoff(NamedTuple):
    """What the decision brings, by the paper's model."""

    left_kb: float
    """What waits after the slot."""
    privacy: float
    cost: float
    reward: float
    energy_mj: float
    latency_ms: float


class Miner(Protocol):
    """The model of one UE, and the policy that decides for it."""

    @property
    def bad_rate(self) -> float:
        """Share of its rate that the radio has in the bad state."""
        ...

    def new_kb(self, rng: np.random.Generator) -> float:
        """Draw what comes in during a slot."""
        ...

    def turns(self, rng: np.random.Generator) -> bool:
        """Draw whether the radio changes its state after a slot."""
        ...

    def sends(self, seen: Seen) -> bool:
        """Decide whether everything goes to a server or stays."""
        ...

    def outcome(self, seen: Seen, *, sent: bool) -> Payoff: ...


class Miners(Protocol):
    @property
    def compared(self) -> tuple[str, ...]:
        """Policies that a run's own is shown beside."""
        ...

    def miner(self, policy: str, beta: float) -> Miner:
        """A miner with the policy of this name; beta weighs energy against latency. Raises NotFound, Refused."""
        ...
