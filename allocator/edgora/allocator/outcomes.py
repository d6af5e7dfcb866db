"""The record of one run of a scenario, in virtual time or live. Every table and plot of an experiment is made from it.

Both kinds of run only say what happened to each task. The figures are computed here, so they mean the same in both.
"""

import math
from collections import Counter
from collections.abc import Sequence

import msgspec
import numpy as np

__all__ = ["RunOutcome", "TaskOutcome"]


class TaskOutcome(msgspec.Struct, kw_only=True):
    """What happened to one task."""

    task: int
    """Its number, in order of arrival."""
    user: int
    workload: str
    """The name of its class, or of its kernel."""
    arrival_ms: float
    """When it arose at the phone, since the run began."""
    deadline_ms: float
    """How long after its arrival the result is still of use."""
    source: int | None = None
    """The server that it was uploaded to."""
    executor: int | None = None
    """The server that a round gave it to."""
    latency_ms: float | None = None
    """From its arrival until the phone had the result; None if it never had one."""
    value_gwei: float = 0.0
    """The value W of the task on its executor: the bid above the ask, less the forwarding (market.md 4)."""
    energy_j: float = 0.0
    """What the phone and the executor spent on it."""
    handed_over: bool = False
    """Whether the result reached the phone at another server than `source`."""

    @property
    def missed(self) -> bool:
        return self.latency_ms is None or self.latency_ms > self.deadline_ms


class RunOutcome(msgspec.Struct, kw_only=True):
    """What happened in one run."""

    policy: str
    """The scenario's `policy`; empty if the servers' policies competed."""
    tasks: list[TaskOutcome]
    rounds: int
    rounds_decided: int
    """The rounds in which the plan of `policy` took effect. In the others, the built-in greedy plan did."""
    handovers: int = 0
    device_energy_j: float = 0.0
    server_energy_j: float = 0.0
    more: dict[str, float | None] = {}
    """Further figures by name, such as the measure of a paper."""

    def figures(self) -> dict[str, float | None]:
        """Return the run's row (experiments.md). Latencies are those of the results that arrived, in time or late."""
        latencies = [task.latency_ms for task in self.tasks if task.latency_ms is not None]
        p50, p95 = np.percentile(latencies, [50, 95]).tolist() if latencies else (None, None)
        missed = sum(task.missed for task in self.tasks)
        return {
            "missed_share": missed / len(self.tasks) if self.tasks else None,
            "latency_p50_ms": p50,
            "latency_p95_ms": p95,
            "utility": math.fsum(task.value_gwei for task in self.tasks if not task.missed),
            "energy_j": self.device_energy_j + self.server_energy_j,
            "fairness": _fairness(self.tasks),
            "handovers": self.handovers,
            "rounds": self.rounds,
            "rounds_decided": self.rounds_decided,
            "rounds_undecided": self.rounds - self.rounds_decided if self.policy else None,
            "tasks": len(self.tasks),
            "missed": missed,
            "device_energy_j": self.device_energy_j,
            "server_energy_j": self.server_energy_j,
            **self.more,
        }


def _fairness(tasks: Sequence[TaskOutcome]) -> float | None:
    """Jain's index of the share of each user's tasks that were in time: 1 if all fare alike. None if none was."""
    sent = Counter(task.user for task in tasks)
    in_time = Counter(task.user for task in tasks if not task.missed)
    shares = [in_time[user] / count for user, count in sent.items()]
    return math.fsum(shares) ** 2 / (len(shares) * math.fsum(x * x for x in shares)) if in_time else None
