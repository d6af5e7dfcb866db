"""The paper's algorithm 1 on a platform: a trained Q-network goes on learning while it places tasks.

A slot is the decision on one task, as in `small_rounds`, and the next decision is its next state. Its reward is the
paper's, revenue less the latency's penalty, from the work and the run time that the platform reports. Those times also
make up each server's reputation, which is part of the state. A round of tasks has no mining income, so only the
selection is learnt, as in the ablation `no-alloc`. All options are those with which the network was trained.
"""

from collections import deque
from dataclasses import dataclass, replace
from math import isnan

import msgspec
import numpy as np

from edgora.allocator.baas.ddqn import Arguments, DeepQ
from edgora.allocator.baas.model import IDLE, P_MEAN, Choice, Slots, latency, play_slot
from edgora.allocator.baas.policies import FlatPolicy, Policy, Solver
from edgora.allocator.baas.round_slots import slot_of, task_slot
from edgora.allocator.baas.small_rounds import SmallPolicy
from edgora.allocator.baas.training import Step, implied_settings
from edgora.allocator.formats.arrays import Ints, Settings
from edgora.allocator.formats.files import read_settings
from edgora.allocator.greedy import assign_in_order
from edgora.allocator.learn.libraries import choose_library, library_defaults
from edgora.allocator.live import LiveRound
from edgora.allocator.solvers import Search
from edgora.allocator.table import Plan
from edgora.allocator.view import Ended
from edgora.wire.errors import Refused
from edgora.wire.market.experience import MAX_ENDED

_STEPS_PER_ROUND = 32
"""A round learns from at most so many outcomes, and leaves the rest to later rounds. Each takes a gradient step."""


@dataclass(slots=True, eq=False)
class _Decision:
    slot: Slots
    server_ids: list[int]
    """The server at each place of the slot."""
    time_scale: float
    """Seconds of the slot for a second of the platform."""
    fuel_limit: float
    next_slot: Slots | None = None


class OnlineSolver:
    """One learner for all rounds of a run. Work rounds get the weights that it began with."""

    def __init__(self, solver: Solver, settings: Settings) -> None:
        """`settings` may choose the `library`. Raises Refused unless the solver has a network for live rounds."""
        self._solver = solver
        trained = solver.policy(0)
        small = SmallPolicy.of(trained)
        if small is None or not isinstance(trained, FlatPolicy) or trained.name not in {"dqn", "ddqn"}:
            detail = "learn is true, but only dqn and ddqn learn live, with weights for U=1 and profile=wired"
            raise Refused(detail, field="learn", fix="name baas:ddqn, or a network that was trained on rounds")
        self._library = choose_library(trained.name, settings, has_torch_program=True)[0].name
        stated = {**implied_settings(trained.name), **trained.training_settings}
        options = read_settings(
            {key: stated[key] for key in Arguments.__struct_fields__ if key in stated}, Arguments, "policy"
        )
        self._options = msgspec.structs.replace(options, copies=1, slots=options.memory)
        self._params, self._trained = small.params, trained
        self._agent: DeepQ | None = None
        self._waiting: dict[str, _Decision] = {}
        """The decisions whose tasks have not ended, by task id, oldest first."""
        self._last: _Decision | None = None
        self._ended = deque[tuple[_Decision, Ended]](maxlen=MAX_ENDED)
        self._history: dict[int, tuple[float, float]] = {}
        """The sums A and B of each server's reputation, by its id."""
        self._steps = 0

    def policy(self, seed: int) -> Policy:
        return self._solver.policy(seed)

    def plan(self, live: LiveRound, search: Search) -> Plan:
        """Learn from the tasks that have ended, and then place the round's tasks in order of arrival."""
        agent = self._agent = self._agent or self._new_agent(search.seed)
        for ended in live.ended:
            self._note(ended)
        with library_defaults(self._library):
            for _ in range(_STEPS_PER_ROUND):
                if not self._ended or self._ended[0][0].next_slot is None or search.should_stop():
                    break
                agent.learn(self._step(*self._ended.popleft()))
        table = live.table
        A, B = np.array([self._history.get(server, (0.0, 0.0)) for server in live.server_ids.tolist()]).T[:, None]
        whole = replace(slot_of(live, np.arange(table.m), table.feasible), A=A, B=B)

        def choose(task: int, servers: Ints) -> int:
            shown, slot = task_slot(self._params, whole, task, servers)
            time_scale = float(latency(slot).mean() / live.time[shown, task].mean())
            self._remember(
                live.task_ids[task], _Decision(slot, live.server_ids[shown].tolist(), time_scale, live.work[task])
            )
            return int(shown[agent.decide(slot, self._options.epsilon_last, agent.rng).assign[0].argmax()])

        return assign_in_order(table, table.feasible, choose)

    def _new_agent(self, seed: int) -> DeepQ:
        agent = DeepQ(
            f"{self._trained.name}-no-alloc", self._params, self._options, seed, self._library, is_drawn=False
        )
        agent.network.start_from(self._trained.network.weights)
        return agent

    def _remember(self, task_id: str, decision: _Decision) -> None:
        if self._last is not None:
            self._last.next_slot = decision.slot
        self._last = self._waiting[task_id] = decision
        if len(self._waiting) > MAX_ENDED:  # a node may never report a task's end
            del self._waiting[next(iter(self._waiting))]

    def _note(self, ended: Ended) -> None:
        """Take an outcome. Its server may be another than the chosen one, if another policy's plan has won."""
        decision = self._waiting.pop(ended.id, None)
        if decision is None or ended.server not in decision.server_ids or isnan(ended.run_time):
            return
        decay = self._params.lambda_r
        self._history = {server: (decay * A, decay * B) for server, (A, B) in self._history.items()}
        A, B = self._history.get(ended.server, (0.0, 0.0))
        self._history[ended.server] = A + decision.slot.tau.item(), B + decision.time_scale * ended.run_time
        self._ended.append((decision, ended))

    def _step(self, decision: _Decision, ended: Ended) -> Step:
        assert decision.next_slot is not None
        params, slot = self._params, decision.slot
        serves = (np.arange(params.M) == decision.server_ids.index(ended.server))[None]
        choice = Choice(np.where(serves, 0, IDLE), np.full(serves.shape, P_MEAN))
        paid_share = 0.0 if ended.missed or isnan(ended.work) else ended.work / max(decision.fuel_limit, 1.0)
        revenue = params.mu * (slot.d * slot.xi).item() * paid_share
        worth = serves * (revenue - params.k_T * decision.time_scale * ended.run_time)
        result = replace(play_slot(slot, choice), worth=worth, income=np.zeros_like(worth), reward=worth.sum(axis=1))
        self._steps += 1
        return Step(slot, choice, result, decision.next_slot, self._steps - 1, self._steps)
