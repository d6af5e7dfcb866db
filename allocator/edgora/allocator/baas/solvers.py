"""Solvers that know the model (baas.md 3, 4).

In each time slot, a server serves one UE, or none if `Params.idle` allows it, and also mines.
The worth w of a pair (a UE and a server) is its revenue minus its latency penalty.
Worths are additive, and within a slot hash power does not depend on who is served.
So the optimal choice is a maximum-weight matching plus the best split of hash power. Any policy that scores pairs,
learned or not, turns its scores into a choice with `match_pairs` and `split_power`.

exact     the optimal choice for the slot
priced    the same, with a bonus for tasks that finish early
bound     an upper bound on the reward of a slot, whatever happened in earlier slots
greedy    the servers choose one after another
ga        the paper's genetic algorithm
constant  the same action in every slot: what a learner must beat to have learned anything
random    the baseline: a policy is rated from 0 (`random`) to 1 (`bound`)

Array shapes use B for copies of the environment, U for UEs and M for servers. P_MIN and P_MAX are the limits of a
server's hash power, and `LEVELS` are five discrete steps between them. H is the total hash power of the chain, Y a
server's reputation, and b its block size. A server's cap is the most hash power that its reputation allows.
"""

from dataclasses import dataclass, replace

import numpy as np
from numpy.typing import NDArray
from scipy.optimize import linear_sum_assignment

from edgora.allocator.baas.model import (
    IDLE,
    LEVELS,
    P_MAX,
    P_MEAN,
    P_MIN,
    Choice,
    Slots,
    mining_value,
    play_slot,
    worth,
)
from edgora.allocator.baas.view import View
from edgora.allocator.formats.arrays import Floats, Ints


def matching(worth: NDArray[np.floating]) -> Ints:
    """Return the maximum-weight matching for `worth` (U,M), as the UE of each server (M,).

    Pairs with a worth <= 0 stay unmatched.
    """
    assign: Ints = match_pairs(worth[None])[0]
    return assign


def match_pairs(worth: NDArray[np.floating], *, idle: bool = True) -> Ints:
    """Return the `matching` of each copy: (B,U,M) -> (B,M). Without `idle` it has min(U, M) pairs, even at a loss."""
    costs = np.negative(np.maximum(worth, 0.0) if idle else worth, dtype=np.float64, order="C")
    ues, servers = np.array([linear_sum_assignment(matrix) for matrix in costs]).swapaxes(0, 1)
    copies = np.arange(len(worth))[:, None]
    assign = np.full((len(worth), worth.shape[2]), IDLE)
    assign[copies, servers] = np.where(costs[copies, ues, servers] < 0.0, ues, IDLE) if idle else ues
    return assign


def split_power(value: Floats, cap: Floats, total: float) -> Floats:
    """Return the hash power (...,M) that maximises the sum of value * power. This is a fractional knapsack.

    Every server gets P_MIN. Then the servers are filled to their caps in descending order of value until `total` is
    spent.
    """
    order = np.argsort(-value, axis=-1, kind="stable")
    headroom = np.take_along_axis(cap, order, axis=-1) - P_MIN
    spent_before = np.cumsum(headroom, axis=-1) - headroom
    power: Floats = np.empty_like(headroom)
    np.put_along_axis(power, order, np.clip(total - P_MIN * value.shape[-1] - spent_before, 0.0, headroom), axis=-1)
    return power + P_MIN


def best_choice(slots: Slots, theta: float = 0.0) -> Choice:
    """Return the optimal choice under the current caps.

    Pairs are weighted by w + theta (tau - T), where tau is the desired time and T the latency.
    """
    params = slots.params
    assign = match_pairs(worth(slots, theta), idle=params.idle)
    return Choice(assign, split_power(mining_value(params, slots.b), slots.cap, params.H))


def optimum(slots: Slots) -> Floats:
    """Return the maximum reward of the slot under the current caps (B,)."""
    return play_slot(slots, best_choice(slots)).reward


def reward_bound(slots: Slots) -> Floats:
    """Return the maximum reward of the slot if every cap were P_MAX (B,)."""
    # Reputation is (slots.A + c_r) / (slots.B + c_r): a server's desired over its actual seconds, with a prior c_r.
    # These values put it above Y_star, the reputation at which a cap reaches P_MAX.
    ample_history = np.full_like(slots.A, slots.params.Y_star * slots.params.c_r)
    return optimum(replace(slots, A=ample_history, B=np.zeros_like(slots.B)))


@dataclass(frozen=True, slots=True)
class Exact:
    """The solver `exact` if theta is 0, and `priced` otherwise. `exact` is provably optimal for the slot.

    Finishing a task before its desired time raises the server's reputation, and so its cap in later slots. `priced`
    therefore adds a bonus of theta per second saved. That is not optimal for the slot, but it earns more over an
    episode.
    """

    theta: float | None
    """The bonus, token/s. None uses `Params.theta`."""

    def decide(self, slots: Slots) -> Choice:
        return best_choice(slots, slots.params.theta if self.theta is None else self.theta)


class Greedy:
    """In index order, each server takes the free UE with the highest worth. If it may idle, it takes no loss.

    Hash power is requested in proportion to reputation.
    """

    def decide(self, slots: Slots) -> Choice:
        params = slots.params
        Y = slots.Y
        free_worth = worth(slots)
        assign = np.full((slots.copies, params.M), IDLE)
        rows = np.arange(slots.copies)
        for m in range(params.M):
            ue = free_worth[:, :, m].argmax(axis=1)
            serves = free_worth[rows, ue, m] > (0.0 if params.idle else -np.inf)
            assign[serves, m] = ue[serves]
            free_worth[rows[serves], ue[serves], :] = -np.inf
        return Choice(assign, np.clip(params.H * Y / Y.sum(axis=1, keepdims=True), P_MIN, P_MAX))


@dataclass(frozen=True, slots=True)
class Constant:
    """Always takes the same action in a learner's sorted view: the k-th server serves the k-th UE."""

    request: float = P_MEAN

    def decide(self, slots: Slots) -> Choice:
        places = np.tile(np.arange(slots.params.M), (slots.copies, 1))
        choice = Choice(np.where(places < slots.params.U, places, IDLE), np.full(places.shape, self.request))
        return View("sorted", "sorted").see(slots).from_places(choice)


class Random:
    """Chooses a uniformly random matching of size min(U, M), and a random hash power level for each server."""

    def __init__(self, seed: int) -> None:
        self._rng = np.random.default_rng(seed)

    def decide(self, slots: Slots) -> Choice:
        assign = random_matching(self._rng, slots.copies, slots.params.U, slots.params.M)
        return Choice(assign, self._rng.choice(LEVELS, size=assign.shape))


def random_matching(rng: np.random.Generator, copies: int, U: int, M: int) -> Ints:
    """Draw a uniformly random matching of size min(U, M) for each copy (B,M)."""
    ues, servers = (rng.random((copies, side)).argsort(axis=1)[:, : min(U, M)] for side in (U, M))
    assign = np.full((copies, M), IDLE)
    np.put_along_axis(assign, servers, ues, axis=1)
    return assign


def epsilon_greedy(
    slots: Slots, choice: Choice, rng: np.random.Generator, epsilon: float, *, by_server: bool = False
) -> Choice:
    """Replace each copy's choice, or with `by_server` each server's, with a random one with probability `epsilon`."""
    explores = rng.random((slots.copies, slots.params.M if by_server else 1)) < epsilon
    random = Random(int(rng.integers(2**63))).decide(slots)
    return Choice(np.where(explores, random.assign, choice.assign), np.where(explores, random.request, choice.request))


class Genetic:
    """The genetic algorithm `ga`. It starts from scratch in every slot and runs for all copies at once.

    A chromosome holds a UE and a hash power level for each server. If two servers choose the same UE, the model's rule
    applies (`play_slot`). The fitness is the true reward of the slot. So the GA tries thousands of actions in a slot in
    which a learner tries one.

    It uses binary tournament selection, uniform crossover and per-gene mutation, and the best chromosome always
    survives. Arrays have the axes (copies, population, servers).
    """

    def __init__(self, seed: int, population: int = 50, generations: int = 60, mutation: float = 0.05) -> None:
        self._rng = np.random.default_rng(seed)
        self._population, self._generations, self._mutation = population, generations, mutation

    def decide(self, slots: Slots) -> Choice:
        rng = self._rng
        M = slots.params.M
        copy_index = np.arange(slots.copies)[:, None]
        repeated_slots = slots.select(copy_index.repeat(self._population))
        shape = (slots.copies, self._population, M, 2)  # a UE and a level for each server
        low, high = (IDLE if slots.params.idle else 0, 0), (slots.params.U, len(LEVELS))
        genes = rng.integers(low, high, shape)
        for generation in range(self._generations + 1):
            ue, level = np.moveaxis(genes.reshape(-1, M, 2), 2, 0)
            fitness = play_slot(repeated_slots, Choice(ue, np.asarray(LEVELS)[level])).reward.reshape(shape[:2])
            fittest = genes[copy_index, fitness.argmax(axis=1)[:, None]]
            if generation < self._generations:  # the last generation is only evaluated
                mother, father = (genes[copy_index, self._tournament(fitness)] for _ in range(2))
                genes = np.where(rng.random(shape) < 0.5, mother, father)
                genes = np.where(rng.random(shape) < self._mutation, rng.integers(low, high, shape), genes)
                genes[:, :1] = fittest
        ue, level = fittest[:, 0].transpose(2, 0, 1)
        return Choice(ue, np.asarray(LEVELS)[level])

    def _tournament(self, fitness: Floats) -> Ints:
        """Return the index of one parent per chromosome. Each parent is the fitter of two random chromosomes."""
        first, second = self._rng.integers(0, fitness.shape[1], (2, *fitness.shape))
        copy_index = np.arange(len(fitness))[:, None]
        fitter: Ints = np.where(fitness[copy_index, first] >= fitness[copy_index, second], first, second)
        return fitter
