"""The record of one run of a scenario, ideal, virtual or live. Every table and plot of an experiment is made from it.

Runs only say what happened to each task. The figures are computed here, so they mean the same in all three.
"""

import math
from collections import Counter
from collections.abc import Iterable, Sequence
from operator import attrgetter

import msgspec
import numpy as np

STAGES = ("parents_ms", "upload_ms", "order_ms", "queue_ms", "run_ms", "certify_ms", "download_ms", "local_ms")
"""The parts of a task's latency, in order. They add up to it."""


class TaskOutcome(msgspec.Struct, kw_only=True, gc=False):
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
    reason: str = ""
    """IN_TIME, or what stopped it (experiments.md)."""
    fuel: int = 0
    offloaded: float = 0.0
    """The share of it that the phone chose to send."""
    chosen: int | None = None
    """The server that the phone chose, if it did."""
    graph: int | None = None
    """The number of the first task of its graph."""
    device_energy_j: float = 0.0
    cost: float = 0.0
    """Its latency, its miss and the phone's energy, weighed as the scenario's `[device]` says."""
    parents_ms: float = 0.0
    """Waiting for the results of other tasks."""
    upload_ms: float = 0.0
    """Waiting for the radio, sending, and the way on to a server that the phone chose."""
    order_ms: float = 0.0
    """Until the ledger had the task, or its channel was open."""
    queue_ms: float = 0.0
    """Until it had a slot."""
    run_ms: float = 0.0
    """Until its result was there. Besides `compute_ms` that is forwarding, and in a market sealing, copying and filing."""
    certify_ms: float = 0.0
    """Until the certified result was at the phone's server."""
    download_ms: float = 0.0
    local_ms: float = 0.0
    """What the phone's own queue and computing took beyond all that."""
    compute_ms: float = 0.0
    """How long its executor computed."""
    group: str = ""
    """That of its phone."""
    paid_gwei: float = 0.0
    """For a workload's task that a server sold: the fuel of that part times its bid."""
    worth_gwei: float = 0.0
    """The same at its workload's price."""
    server_cost_gwei: float = 0.0
    """The same at the ask that the scenario states for its executor."""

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
    warmup_ms: float = 0.0
    until_ms: float = 0.0
    """When tasks stopped arriving."""
    slots: int = 0
    """Of all servers together."""
    why: str = ""
    """If most tasks were missed, or some by waiting for a frame: what stopped them, and the keys to change."""
    groups: tuple[str, ...] = ()
    """The names of the scenario's groups of phones."""

    @property
    def counted(self) -> list[TaskOutcome]:
        """The tasks that arrived after the warm-up."""
        return [task for task in self.tasks if task.arrival_ms >= self.warmup_ms]

    def figures(self) -> dict[str, float | None]:
        """Return the run's row (experiments.md). Latencies are those of the results that arrived, in time or late."""
        tasks = self.counted
        answered = [task for task in tasks if task.latency_ms is not None]
        latencies = [task.latency_ms for task in tasks if task.latency_ms is not None]
        p50, p95 = np.percentile(latencies, [50, 95]).tolist() if latencies else (None, None)
        missed = sum(task.missed for task in tasks)
        return {
            "missed_share": missed / len(tasks) if tasks else None,
            "latency_p50_ms": p50,
            "latency_p95_ms": p95,
            "utility": math.fsum(task.value_gwei for task in tasks if not task.missed),
            "energy_j": self.device_energy_j + self.server_energy_j,
            "fairness": _fairness(tasks),
            "handovers": self.handovers,
            "rounds": self.rounds,
            "rounds_decided": self.rounds_decided,
            "rounds_undecided": self.rounds - self.rounds_decided if self.policy else None,
            "tasks": len(tasks),
            "missed": missed,
            "device_energy_j": self.device_energy_j,
            "server_energy_j": self.server_energy_j,
            "latency_mean_ms": mean_of_known(latencies),
            **{stage: mean_of_known(map(attrgetter(stage), answered)) for stage in (*STAGES, "compute_ms")},
            **self._rates(),
            "offloaded_share": mean_of_known([task.offloaded for task in tasks]),
            "cost": mean_of_known([task.cost for task in tasks]),
            **_graph_figures(tasks),
            **_group_figures(tasks, self.groups),
            **self.more,
        }

    def _rates(self) -> dict[str, float | None]:
        """Return what was done between the warm-up and the end of arrivals, whenever its task arrived."""
        first_ms, last_ms = self.warmup_ms, self.until_ms
        if last_ms <= first_ms or not self.slots:
            return {"utilisation": None, "throughput_per_s": None}
        busy_ms = results = 0.0
        for task in self.tasks:
            end_ms = task.arrival_ms + task.parents_ms + task.upload_ms + task.order_ms + task.queue_ms + task.run_ms
            busy_ms += max(0.0, min(end_ms, last_ms) - max(end_ms - task.compute_ms, first_ms))
            results += task.latency_ms is not None and first_ms <= task.arrival_ms + task.latency_ms <= last_ms
        span_ms = last_ms - first_ms
        return {"utilisation": busy_ms / span_ms / self.slots, "throughput_per_s": 1000 * results / span_ms}


def mean_of_known(values: Iterable[float | None]) -> float | None:
    """Return the mean of the values that are not None, or None if there is none."""
    known = [value for value in values if value is not None]
    return math.fsum(known) / len(known) if known else None


def _group_figures(tasks: Sequence[TaskOutcome], groups: Sequence[str]) -> dict[str, float | None]:
    figures: dict[str, float | None] = {}
    for group in groups:
        own = [task for task in tasks if task.group == group]
        figures[f"{group}.missed_share"] = mean_of_known([task.missed for task in own])
        figures[f"{group}.latency_mean_ms"] = mean_of_known(task.latency_ms for task in own)
        figures[f"{group}.cost"] = mean_of_known([task.cost for task in own])
    return figures


def _graph_figures(tasks: Sequence[TaskOutcome]) -> dict[str, float | None]:
    """A graph is missed if one of its tasks is, and ends with the last of them."""
    ends_ms: dict[int, float] = {}
    for task in tasks:
        if task.graph is not None:
            end_ms = math.inf if task.latency_ms is None else task.latency_ms
            ends_ms[task.graph] = max(end_ms, ends_ms.get(task.graph, 0.0))
    if not ends_ms:
        return {}
    return {
        "graph_missed_share": len({task.graph for task in tasks if task.missed} - {None}) / len(ends_ms),
        "graph_latency_mean_ms": mean_of_known(ms for ms in ends_ms.values() if math.isfinite(ms)),
    }


def _fairness(tasks: Sequence[TaskOutcome]) -> float | None:
    """Jain's index of the share of each user's tasks that were in time: 1 if all fare alike. None if none was."""
    sent = Counter(task.user for task in tasks)
    in_time = Counter(task.user for task in tasks if not task.missed)
    shares = [in_time[user] / count for user, count in sent.items()]
    return math.fsum(shares) ** 2 / (len(shares) * math.fsum(x * x for x in shares)) if in_time else None
