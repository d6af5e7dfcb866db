"""The problem and its solvers: give tasks to servers of limited room, for the greatest total value."""

import random
from typing import Annotated

from msgspec import Meta

from edgora.allocator.base import BaseProblem, Found, LiveRound, Search, SolverOptions, StrictStruct

Plan = list[int]
"""The server of each task, or NOWHERE."""
NOWHERE = -1


class Sizes(StrictStruct, frozen=True):
    """The keys of `edgora draw regret --set`."""

    tasks: Annotated[int, Meta(ge=1, le=1000)] = 12
    servers: Annotated[int, Meta(ge=1, le=100)] = 3


class Instance(StrictStruct, frozen=True):
    """`value` and `weight` have a row for each task, and a column for each server."""

    value: list[list[float]]
    weight: list[list[int]]
    room: list[Annotated[int, Meta(ge=0)]]

    def __post_init__(self) -> None:
        if len(self.value) != len(self.weight) or any(len(row) != len(self.room) for row in self.value + self.weight):
            raise ValueError("value and weight need a row for each task, and a column for each server")

    def choices(self, task: int, room: list[int]) -> list[int]:
        """Return the servers on which the task still fits and is worth something."""
        return [i for i, left in enumerate(room) if self.weight[task][i] <= left and self.value[task][i] > 0]


class FirstFit(SolverOptions, frozen=True):
    """The baseline: each task in turn takes the first server with room."""

    def solve(self, instance: Instance, _search: Search) -> Found:
        plan, room = [NOWHERE] * len(instance.value), list(instance.room)
        for task in range(len(plan)):
            if servers := instance.choices(task, room):
                plan[task] = servers[0]
                room[plan[task]] -= instance.weight[task][plan[task]]
        return Found(plan)


class Regret(SolverOptions, frozen=True):
    """The algorithm: the task that would lose most on its second-best server chooses next."""

    greed: float = 0.5
    """How much a task's best value counts beside that loss. `edgora solve --set greed=0` changes it."""

    def solve(self, instance: Instance, search: Search) -> Found:
        plan, room = [NOWHERE] * len(instance.value), list(instance.room)
        while not search.should_stop():
            bids = []
            for task, values in enumerate(instance.value):
                if plan[task] == NOWHERE and (servers := instance.choices(task, room)):
                    best, *others = sorted(servers, key=values.__getitem__, reverse=True)
                    regret = values[best] - (values[others[0]] if others else 0)
                    bids.append((regret + self.greed * values[best], task, best))
            if not bids:
                break
            _, task, server = max(bids)
            plan[task] = server
            room[server] -= instance.weight[task][server]
        return Found(plan, status=search.status())


class Assignment(BaseProblem[Sizes, Instance, Plan]):
    name = "regret"
    settings_type = Sizes
    instance_type = Instance
    plan_type = Plan
    solver_classes = {"regret": Regret, "first-fit": FirstFit}

    def generate(self, seed: int, settings: Sizes) -> Instance:
        rng = random.Random(seed)  # noqa: S311 - an instance must repeat
        tasks, servers = range(settings.tasks), range(settings.servers)
        return Instance(
            value=[[rng.uniform(1, 10) for _ in servers] for _ in tasks],
            weight=[[rng.randint(1, 9) for _ in servers] for _ in tasks],
            room=[4 * len(tasks) // len(servers) for _ in servers],
        )

    def slack(self, instance: Instance, plan: Plan) -> dict[str, list[int]]:
        room = list(instance.room)
        if len(plan) != len(instance.value) or not all(NOWHERE <= server < len(room) for server in plan):
            raise ValueError(f"it needs {len(instance.value)} numbers from {NOWHERE} to {len(room) - 1}")
        for task, server in enumerate(plan):
            if server != NOWHERE:
                room[server] -= instance.weight[task][server]
        return {"room": room}

    def objective(self, instance: Instance, plan: Plan) -> float:
        return sum(instance.value[task][server] for task, server in enumerate(plan) if server != NOWHERE)

    def trivial_plan(self, instance: Instance) -> Plan:
        return [NOWHERE] * len(instance.value)

    def from_round(self, live: LiveRound) -> Instance:
        table = live.table
        value = table.value * table.feasible  # no solver takes a pair that is worth nothing
        return Instance(value=value.T.tolist(), weight=table.weights().T.tolist(), room=table.room.tolist())


PROBLEM = Assignment()
