"""`edgora/BaaSFlat-v0`: BaaS (blockchain as a service) with a Discrete action space, for any RL library.

An episode is one instance, which has one or more time slots. A slot takes one step per user. The action assigns that
user to a free server or leaves the user unserved.

Servers also mine, but the agent does not choose their hash power. It has no effect on later slots, so the environment
computes the optimal split for each slot (`solvers.split_power`).

The reward of a step is the worth of the assignment (revenue minus latency penalty) plus an equal share of the slot's
mining income. That sum is divided by the number of slots.

Assignments change the servers' reputation, which caps their hash power in later slots. Set `slots` above 1 to let the
agent learn this effect.

Symbols: T slots, U users, M servers; a task's desired time tau; a server's block size b and reputation Y; the total
hash power H. The arrays of a slot have a leading axis for copies of the environment, and index 0 is the only copy.
"""

import numpy as np

from edgora.allocator.baas.instance import Instance, draw
from edgora.allocator.baas.model import IDLE, Choice, latency, mining_value, play_slot, worth
from edgora.allocator.baas.recorded import load
from edgora.allocator.baas.solution import Plan
from edgora.allocator.baas.solvers import split_power
from edgora.allocator.envs.allocation import AllocationEnv, Episode
from edgora.allocator.formats.arrays import Bools, Floats

_MIN_WORTH_SCALE = 1e-9
"""Lower limit, in token, on the divisor that normalises worths. It applies when no pair has a positive worth."""


class _BaaSEpisode(Episode):
    """One episode: goes through the slots of an instance, and through the users of each slot."""

    def __init__(self, instance: Instance) -> None:
        self._instance = instance
        self.servers = instance.params.M
        shape = (instance.T, self.servers)
        self._plan = Plan(np.full(shape, IDLE), np.zeros(shape))
        self._slot_index = 0
        self._history = (instance.A, instance.B)  # sums of desired and of actual times, which give the reputation
        self._start_slot()

    def _start_slot(self) -> None:
        """Set up the current slot.

        Sort the users by the worth of their best server, highest first. Compute the optimal hash power, and the share
        of the mining income that each step earns.
        """
        self._state = self._instance.slot(self._slot_index, *self._history)
        self._worth = worth(self._state)[0]
        self._seconds = latency(self._state)[0]
        self._order = np.argsort(-self._worth.max(axis=1), kind="stable")
        self._position = 0
        params = self._state.params
        # Where servers may not idle, every pair can be a loss.
        self._worth_scale = float((self._worth if params.idle else np.abs(self._worth)).max())
        block_value = mining_value(params, self._state.b)
        power = split_power(block_value, self._state.cap, params.H)
        self._plan.request[self._slot_index] = power[0]
        self._mining_per_step = float((block_value * power).sum()) / params.H / params.U

    @property
    def is_over(self) -> bool:
        return self._slot_index >= self._instance.T

    def features(self) -> tuple[Floats, Floats]:
        """Return the observation for the current user as two arrays.

        The first array has one row per server, with four columns:

        - the worth of serving the user there, divided by the highest worth in the slot (0 if the server is taken);
        - the user's slack there, (desired time - latency) / (desired time + latency) (0 if the server is taken);
        - the server's reputation, divided by 2 (0.5 if its tasks took exactly their desired time);
        - 1 if the server is free, else 0.

        The second array has the fraction of users already decided and the fraction of servers still free.
        """
        user = self._order[self._position]
        free = self.allowed_servers()
        desired = self._state.tau[0, user]
        slack = (desired - self._seconds[user]) / (desired + self._seconds[user])
        relative_worth = self._worth[user] / max(self._worth_scale, _MIN_WORTH_SCALE)
        per_server = np.stack((relative_worth * free, slack * free, self._state.Y[0] / 2.0, free), axis=1)
        return per_server, np.array((self._position / len(self._order), free.mean()))

    def allowed_servers(self) -> Bools:
        free: Bools = self._plan.assign[self._slot_index] == IDLE
        return free

    def assign_task(self, server: int | None) -> float:
        """Assign the current user to `server`, or to no server if it is None, and return the reward.

        After the last user of a slot, update the reputation history and start the next slot.
        """
        user = self._order[self._position]
        reward = self._mining_per_step
        t = self._slot_index
        if server is not None:
            self._plan.assign[t, server] = user
            reward += float(self._worth[user, server])
        self._position += 1
        if self._position == len(self._order):
            result = play_slot(self._state, Choice(self._plan.assign[t : t + 1], self._plan.request[t : t + 1]))
            filled = result.assign[0] != self._plan.assign[t]  # where servers may not idle, the model gave them users
            reward += float(result.worth[0, filled].sum())
            self._plan.assign[t] = result.assign[0]
            self._history = (result.A[0], result.B[0])
            self._slot_index = t + 1
            if not self.is_over:
                self._start_slot()
        return reward / self._instance.T

    def plan(self) -> Plan:
        return self._plan


class BaaSFlatEnv(AllocationEnv):
    """Assigns one user per step. The rewards of an episode add up to the mean utility per slot."""

    can_reject = True

    draw = staticmethod(draw)

    def load(self, data: bytes) -> list[Instance]:
        return [load(data)]

    def new_episode(self, instance: Instance) -> _BaaSEpisode:
        return _BaaSEpisode(instance)
