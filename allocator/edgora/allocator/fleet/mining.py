"""The interface through which a mining UE (`ue.miner`) uses a paper's model and policies in each time slot.

In each slot, new data arrives at the UE, which either offloads all its data to a server or keeps it.
"""

from dataclasses import dataclass
from typing import NamedTuple, Protocol

import numpy as np
from numpy.typing import ArrayLike


class SlotObservation(NamedTuple):
    """The observation on which the decision for a slot is based."""

    new_kb: float
    waiting_kb: float
    channel_good: bool
    """Whether the radio channel is in the good state, with its full rate."""
    load_level: int
    """The server's load level, from 0 to 2."""


class SlotInstance(NamedTuple):
    """All that another policy needs to decide the same slot."""

    ue: str
    beta: float
    observation: SlotObservation


class SlotPayoff(NamedTuple):
    """The result of a slot's decision, according to the paper's model."""

    left_kb: float
    """The data still queued after the slot."""
    privacy: float
    cost: float
    """A weighted sum of energy and latency."""
    reward: float
    """The weighted privacy minus the cost."""
    energy_mj: float
    latency_ms: float


@dataclass(slots=True, eq=False)
class PlayedSlot:
    """A slot's decision, and what has come of it so far."""

    observation: SlotObservation
    offloaded: bool
    met_ms: float | None = None
    """The measured time until its puzzle was solved or had failed. None while that is under way."""
    has_failed: bool = False
    next_observation: SlotObservation | None = None


def take_ended(slots: list[PlayedSlot], observation: SlotObservation) -> list[PlayedSlot]:
    """Remove and return those of a UE's slots whose puzzles have ended, as its next slot begins with `observation`."""
    if slots:
        slots[-1].next_observation = slots[-1].next_observation or observation
    ended = [slot for slot in slots if slot.met_ms is not None]
    slots[:] = (slot for slot in slots if slot.met_ms is None)
    return ended


def guessed_share(sent: ArrayLike, good: ArrayLike) -> float:
    """Return the share of slots in which an observer guesses the channel from the decision. Chance gives 0.5.

    It learns from each half of the slots whether sending means a good channel or a bad one, and guesses the other half.
    On the slots that it has learnt from, it would beat chance against any policy.
    """
    halves = np.array_split(np.array([np.ravel(sent), np.ravel(good)], dtype=np.bool_), 2, axis=1)
    right = 0.0
    for (x, g), (decisions, channels) in (halves, halves[::-1]):
        trend = np.sign(len(x) * int((x & g).sum()) - int(x.sum()) * int(g.sum()))  # of their covariance
        right += len(decisions) / 2 + trend * ((decisions == channels).sum() - len(decisions) / 2)
    return float(right / np.size(sent))


class Miner(Protocol):
    """The model of one UE, and the policy that decides for it."""

    @property
    def bad_rate_share(self) -> float:
        """The radio's rate in the bad state, as a share of its full rate."""
        ...

    def draw_new_kb(self, rng: np.random.Generator) -> float:
        """Draw the amount of data that arrives during a slot."""
        ...

    def draw_channel_flip(self, rng: np.random.Generator) -> bool:
        """Draw whether the radio switches between the good and the bad state after a slot."""
        ...

    def should_offload(self, observation: SlotObservation) -> bool:
        """Return True to offload all data to a server, or False to keep it on the UE."""
        ...

    def payoff(self, observation: SlotObservation, *, offloaded: bool) -> SlotPayoff: ...

    # Two methods are optional. `met_reward(slot)` returns the reward of a `PlayedSlot` with its measured time, and
    # `learn(slot)` is told each one whose puzzle has ended before the UE's last slot begins.


class MinerFactory(Protocol):
    """A paper's factory of miners."""

    @property
    def baselines(self) -> tuple[str, ...]:
        """The names of the baseline policies that a run's policy is compared with."""
        ...

    def create_miner(self, policy: str, beta: float) -> Miner:
        """Return a miner with the named policy. `beta` weighs energy against latency. Raises NotFound or Refused."""
        ...

    # An optional method `needs_training(policy, beta)` says whether `create_miner` would train first, for seconds.
