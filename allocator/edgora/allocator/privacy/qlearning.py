"""The tabular learners that the paper compares: RLO, RL-privacy and CMDP.

Each miner has M streams of data. In every time slot it offloads each stream to the server (x = 1) or keeps it (x = 0).

RLO is the paper's Q-learning (algorithm 1, eq. 15). The state s of a stream is its new data D1, its buffered data D0
and the channel state g. With action a, reward r, next state s', learning rate alpha and discount factor gamma:

    Q(s,a) <- Q(s,a) + alpha [r + gamma max Q(s',.) - Q(s,a)]

As in the paper, the state omits the server's background load level; `level=true` adds it. All streams of all miners
share one table, and r is the miner's reward divided by its number of streams M (privacy.md 3).

RL-privacy, the paper's reference [29], adds two things. First, it learns the value U of the post-decision state, in
which the remaining buffer D0' is known but the next slot has not been drawn:

    U(D0',g) <- U(D0',g) + alpha [max Q(s',.) - U(D0',g)]

The target for Q is then r + gamma U(D0',g). Second, both tables are pretrained in a "past" environment, by default for
10,000 slots with the energy weight beta = 0.8 (privacy.md 3).

CMDP (constrained MDP), the paper's reference [28], minimises the average cost subject to a floor on the average privacy
P. It is Q-learning with the reward multiplier * P - cost. The Lagrange multiplier rises after each slot below the floor
and falls after each slot above it. For one miner with one stream, a linear program (`min_cost_policy`) replaces
learning. The paper gives no floor. Its default is 0.88 of the privacy of a single miner's optimal discounted policy.

Array shapes use B for independent systems that are simulated together, and N for the miners of each.
"""

import math
from dataclasses import replace
from typing import Any

import numpy as np

from edgora.allocator.formats.arrays import CountOrZero, Floats, Ints, NotNegative, Share
from edgora.allocator.learn.network import Arrays
from edgora.allocator.privacy.evaluation import is_exact
from edgora.allocator.privacy.exact import MinerTables, miner_tables
from edgora.allocator.privacy.model import Instance, SlotResult
from edgora.allocator.privacy.policies import Plan, Table
from edgora.allocator.privacy.trained import QTablePolicy
from edgora.allocator.privacy.training import Agent, EpsilonGreedyLearner
from edgora.allocator.solvers import Found, Search
from edgora.wire.errors import Refused


class QAgent(Agent):
    """Q-learning with one table for all streams."""

    def start(self) -> None:
        c = self.instance.constants
        levels = 3 if self.options.level else 1
        # The axes are D1, D0, g, level and the action: keep or offload.
        self.table = QTablePolicy(self.instance, np.zeros((c.K, c.fill_count, 2, levels, 2)))
        self.tables["Q"] = self.table.Q  # checkpoints save and restore the arrays in `tables`

    def step(self, slot: int) -> None:
        c = self.instance.constants
        Q = self.table.Q
        state = self.simulation.state
        # Observe, choose epsilon-greedily, and play the slot.
        index = self.table.indices(state)
        x = self.table.act(state)
        explores = self.rng.random(x.shape) < self.epsilon(slot)
        x = np.where(explores, self.rng.random(x.shape) < 0.5, x)
        result = self.play(x)
        # Update each stream's cell, using its miner's reward / M.
        max_q = Q[self.table.indices(self.simulation.state)].max(axis=-1)
        next_value = self.bootstrap_value(max_q, (c.grid_steps(result.D0), state.g[:, :, None]))
        target = self.training_reward(result)[:, :, None] / self.instance.M + c.gamma * next_value
        cell = (*index, x.astype(np.int64))
        np.add.at(Q, cell, self.options.alpha * (target - Q[cell]))
        self.updates += 1

    def training_reward(self, result: SlotResult) -> Floats:
        """Return the reward that each miner learns from (B,N)."""
        return result.reward

    def bootstrap_value(self, max_q: Floats, _afterstate: tuple[Ints, Ints]) -> Floats:
        """Return the bootstrap value for each stream's target (B,N,M).

        `max_q` is max Q of the next state. `_afterstate` indexes the post-decision state: remaining buffer and channel.
        """
        return max_q

    def policy_arrays(self) -> Arrays:
        return {"Q": self.table.Q}


class QLearner(EpsilonGreedyLearner, frozen=True):
    """Options of Q-learning."""

    kind = "streams"  # the kind of policy file to write: one Q table, applied to each stream

    alpha: Share = 0.1
    """Learning rate."""


class Rlo(QLearner, frozen=True):
    """Options of RLO."""

    agent = QAgent
    algo = "RLO"

    level: bool = False
    """Whether the state includes the server's background load level."""


class _RlPrivacyAgent(QAgent):
    """The agent of RL-privacy. Slots with negative numbers are its pretraining in the past environment."""

    def start(self) -> None:
        super().start()
        self._U = self.tables["U"] = np.zeros((self.instance.constants.fill_count, 2))
        self._past_instance = replace(self.instance, beta=self.options.past_beta)
        self.first_slot = -self.options.past_slots

    def step(self, slot: int) -> None:
        self.simulation.instance = self._past_instance if slot < 0 else self.instance
        if slot == 0 and self.first_slot:  # pretraining is over
            self.simulation.reset((self.seed, 4))  # fresh random numbers: `Agent` uses the seed suffixes 2 and 3
            self.generators = (self.simulation.rng, self.rng)
            self.log_sums.clear()
        super().step(slot)

    def bootstrap_value(self, max_q: Floats, afterstate: tuple[Ints, Ints]) -> Floats:
        np.add.at(self._U, afterstate, self.options.alpha * (max_q - self._U[afterstate]))
        return self._U[afterstate]


class RlPrivacy(QLearner, frozen=True):
    """Options of RL-privacy. Epsilon decays during pretraining and then stays at its final value."""

    agent = _RlPrivacyAgent
    algo = "RL-privacy"
    level = False  # not an option here: the state never includes the load level

    past_beta: Share = 0.8
    """The energy weight beta during pretraining."""
    past_slots: CountOrZero = 10_000
    """Slots of pretraining, in addition to the slots of the run. 0 means a cold start."""


FLOOR_SHARE = 0.88
"""CMDP's privacy floor as a fraction of the optimal policy's privacy (privacy.md 3)."""


class _CmdpAgent(QAgent):
    def start(self) -> None:
        super().start()
        floor = self.options.floor
        self._floor = default_floor(self.instance) if floor is None else floor
        self._multiplier = self.tables["multiplier"] = np.array(self.options.multiplier_first)

    def training_reward(self, result: SlotResult) -> Floats:
        reward: Floats = self._multiplier * result.P - result.cost
        new_multiplier = self._multiplier + self.options.multiplier_step * (self._floor - result.P.mean())
        self._multiplier[...] = max(0.0, new_multiplier)
        self.log_values(multiplier=self._multiplier)
        return reward


class Cmdp(QLearner, frozen=True):
    """Options of CMDP. `solve` computes the optimal policy if it can; `train` always learns."""

    agent = _CmdpAgent
    libraries = ("numpy", "scipy")
    algo = "CMDP"
    level = True  # not an option here: the state always includes the load level

    floor: NotNegative | None = None
    """Minimum average privacy. Null means 0.88 of the privacy of the optimal discounted policy."""
    online: bool = False
    """Whether `solve` learns the policy even if it could compute it exactly."""
    multiplier_first: NotNegative = 30.0
    """Initial Lagrange multiplier, in units of cost per unit of privacy."""
    multiplier_step: NotNegative = 0.05
    """Step size of the multiplier: its change per slot is this value times (floor - privacy)."""

    def solve(self, instance: Instance, search: Search) -> Found:
        if self.online or not is_exact(instance):
            return super().solve(instance, search)
        floor = default_floor(instance) if self.floor is None else self.floor
        probabilities, cost, multiplier = min_cost_policy(miner_tables(instance), floor)
        plan = Plan(Table(instance, probabilities, search.seed))
        # The plan is not optimal for a solution's objective, which is the average reward.
        return Found(plan, info={"floor": floor, "least_cost": cost, "multiplier": multiplier})


def default_floor(instance: Instance) -> float:
    """Return 0.88 of the privacy of a single miner's optimal discounted policy.

    Raises Refused if that policy cannot be computed.
    """
    try:
        tables = miner_tables(instance)
    except Refused as error:
        detail = f"floor is not given, and its default cannot be computed: {error.detail}"
        raise Refused(detail, field="floor", fix="give the least average privacy, as --set floor=0.3") from None
    gamma = instance.constants.gamma
    _, U = tables.discounted(gamma)
    return FLOOR_SHARE * tables.averages(tables.table(tables.greedy(U, gamma))).privacy


def min_cost_policy(tables: MinerTables, floor: float) -> tuple[Floats, float, float]:
    """Find the single-stream policy with the lowest average cost whose average privacy is at least `floor`.

    Return its probabilities of offloading by (D1, D0, g, level), its cost, and the Lagrange multiplier of the floor.

    The variables of the linear program are o(s,x), the fraction of slots in state s with action x, and y(u), the
    fraction of slots that end in afterstate (post-decision state) u. With cost c and privacy P:

        minimise     sum o c
        subject to   sum o P >= floor,   sum o = 1
                     y(u) = sum of the o(s,x) that lead to u
                     sum_x o(s,x) = sum over u of y(u) times the probability that s follows u

    The optimal policy is randomised in at most one state.
    """
    from scipy.optimize import linprog
    from scipy.sparse import block_array, coo_array, eye_array, kron

    cost, privacy = tables.metrics["cost"], tables.metrics["privacy"]
    states = len(cost)
    cells = 2 * states  # the variables o(s,x)
    afterstates = tables.afterstates
    K = tables.instance.constants.K  # the number of sizes of new data, all equally likely
    sum_actions = kron(eye_array(states), np.ones((1, 2)))  # sum_x o(s,x)
    coordinates = (tables.after.ravel(), np.arange(cells))
    to_afterstate = coo_array((np.ones(cells), coordinates), shape=(afterstates, cells))
    # From an afterstate, new data are drawn, the buffer stays, and the 6 pairs (g, level) follow their Markov chain.
    to_state = kron(np.full((K, 1), 1.0 / K), kron(eye_array(afterstates // 6), tables.moves.T))
    blocks: list[Any] = [[sum_actions, -to_state], [to_afterstate, -eye_array(afterstates)]]
    balance: Any = block_array(blocks)
    y_zeros = np.zeros(afterstates)  # zero coefficients for the y variables
    # HiGHS's tolerances are absolute, so costs that are far from 1 get another unit. A power of two rounds nothing.
    unit = 2.0 ** (16 * round(math.frexp(float(cost.min(axis=1).mean()))[1] / 16))
    result: Any = linprog(
        np.append(cost / unit, y_zeros),
        A_ub=-np.append(privacy, y_zeros)[None],
        b_ub=[-floor],
        A_eq=block_array([[balance], [coo_array(np.append(np.ones(cells), y_zeros)[None])]]),
        b_eq=np.append(np.zeros(balance.shape[0]), 1.0),
        method="highs-ds",
    )
    if result.status != 0:
        raise Refused(f"floor is {floor:.6g}: no policy keeps that much privacy on average", field="floor")
    occupancy = np.maximum(result.x[:cells].reshape(states, 2), 0.0)
    multiplier = -unit * float(result.ineqlin.marginals[0])
    probabilities = occupancy[:, 1] / np.maximum(occupancy.sum(axis=1), 1e-300)  # 0 in states that are never entered
    return probabilities.reshape(tables.shape), unit * float(result.fun), multiplier
