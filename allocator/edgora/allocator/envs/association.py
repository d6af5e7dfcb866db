"""Environments for problems whose plan gives each user a server and resource shares.

The agent chooses a server for each user, in order of decreasing data size. Each user counts as one task of the base
class. What remains is a continuous problem, for which a subclass finds the best shares with its paper's solver. So the
last step yields the whole reward, which is the objective.

Array shapes use N for users and M for servers.
"""

from abc import abstractmethod
from typing import Any, NamedTuple

import numpy as np

from edgora.allocator.envs.allocation import AllocationEnv, Episode
from edgora.allocator.formats.arrays import Bools, Floats, Ints

_EFFICIENCY_SCALE = 16.0
"""The spectral efficiency in bit/s/Hz that is scaled to 1 in observations. Few links reach it."""


class ObservedInputs(NamedTuple):
    """The parts of an instance that the agent observes."""

    snr: Floats
    """The signal-to-noise ratio of each user at each server, over the server's whole band (N,M)."""
    data_size: Floats
    """The data size of each user (N,)."""
    bandwidth: Floats
    """The bandwidth of each server (M,)."""
    clock_rate: Floats
    """The clock rate of each server (M,)."""
    trust: Floats
    """The trust score of each server, within 0..1 (M,)."""


class _AssociationEpisode(Episode):
    def __init__(self, env: "AssociationEnv", instance: Any) -> None:
        self._env, self._instance = env, instance
        inputs = env.observed_inputs(instance)
        N, self.servers = inputs.snr.shape
        self._position = 0
        self._efficiency = np.log2(1.0 + inputs.snr) / _EFFICIENCY_SCALE
        self._data_share_of = inputs.data_size / inputs.data_size.sum()
        columns = (inputs.bandwidth / inputs.bandwidth.max(), inputs.clock_rate / inputs.clock_rate.max(), inputs.trust)
        self._server_features = np.stack(columns, axis=1)
        self._order = np.argsort(-inputs.data_size, kind="stable")
        self._server_of = np.full(N, -1)  # -1 until the user is assigned

    @property
    def is_over(self) -> bool:
        return self._position >= len(self._order)

    def features(self) -> tuple[Floats, Floats]:
        """Return the features of each server and of the current user.

        Per server: the link's spectral efficiency, the shares of all users and of all data assigned to it so far, its
        bandwidth, clock rate and trust. For the user: its relative data size, squashed into 0..1, and the share of
        users already assigned.
        """
        user = self._order[self._position]
        assigned = self._order[: self._position]
        their_servers = self._server_of[assigned]
        user_share = np.bincount(their_servers, minlength=self.servers) / len(self._order)
        data_share = np.bincount(their_servers, self._data_share_of[assigned], self.servers)
        per_server = np.column_stack((self._efficiency[user], user_share, data_share, self._server_features))
        relative_size = len(self._order) * self._data_share_of[user]  # 1 for a user with the mean data size
        return per_server, np.array((relative_size / (1.0 + relative_size), self._position / len(self._order)))

    def allowed_servers(self) -> Bools:
        return np.ones(self.servers, dtype=np.bool_)

    def assign_task(self, server: int | None) -> float:
        self._server_of[self._order[self._position]] = server
        self._position += 1
        if not self.is_over:
            return 0.0
        self._plan, objective = self._env.optimise_shares(self._instance, self._server_of)
        return objective

    def plan(self) -> Any:
        return self._plan


class AssociationEnv(AllocationEnv):
    """An environment that assigns users to servers. No server is ever full; more users just get smaller shares."""

    can_reject = False

    @abstractmethod
    def observed_inputs(self, instance: Any) -> ObservedInputs:
        """Extract what the agent observes from an instance."""

    @abstractmethod
    def optimise_shares(self, instance: Any, assoc: Ints) -> tuple[Any, float]:
        """Optimise the resource shares for `assoc`, the server of each user. Return the plan and its objective."""

    def new_episode(self, instance: Any) -> _AssociationEpisode:
        return _AssociationEpisode(self, instance)
