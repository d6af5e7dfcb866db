"""`edgora bench spine`: tasks per second and the latency of each stage, compared with calling the kernels directly.

The spine is a task's whole path through the platform. The simulated UEs have a very fast radio, so that only the
platform is measured. The latencies have three sources:

    admit, order, deliver       measured by the UE
    allocate, certify, settle   taken from ledger time
    transfer, run, hold         taken from the executors' histograms; percentiles are interpolated within a bucket
"""

import asyncio
import statistics
import time
from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Annotated, NamedTuple

import msgspec
import numpy as np
from prometheus_client.parser import text_string_to_metric_families
from rich.console import Console

from edgora.client.kernels import demo_input, order_for_input
from edgora.compute.limits import Limits
from edgora.compute.sandbox import Sandbox
from edgora.deploy.launch.embedded import Cluster
from edgora.deploy.launch.nodes import node_processes
from edgora.deploy.launch.readiness import wait_live
from edgora.deploy.reports.run import Latency, latencies, percentile, read_events
from edgora.deploy.scenario import Scenario, load
from edgora.lab.machine import Machine
from edgora.outbound.clients import async_http_client
from edgora.ports.store import BlockReader
from edgora.ue.fleet import run_fleet
from edgora.ue.plan import draw_arrivals
from edgora.ue.records import FleetRun, TaskRecord
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Refused
from edgora.wire.units import Fuel, Millis, ModuleDigest, Octets

_REPEATS = 5
"""How often each kernel is called directly."""
_WALL_LIMIT_MS = 60_000
"""The time limit of a direct call."""
_RATE_PER_S = 200.0
"""The arrival rate of tasks. It exceeds what the platform completes, so the platform limits the throughput."""


class ModeResult(msgspec.Struct, kw_only=True):
    """The result of one mode: "embedded" runs the platform in this process, and "processes" as separate ones."""

    mode: str
    tasks: int
    tasks_per_s: float
    """Delivered and verified results per second, from the first arrival to the last delivery."""
    settled_per_s: float
    """Paid tasks per second, from the first arrival until a quorum saw the last payment on the chain."""
    failed: int
    latency_ms: list[Latency]


class KernelLatency(msgspec.Struct, kw_only=True):
    """One kernel's median latency when it is called directly, and when it runs through the platform.

    `platform_ms` counts from a task's arrival to its verified result, under the benchmark's load.
    """

    kernel: Annotated[str, "kernel"]
    direct_ms: Annotated[float, "direct ms"]
    platform_ms: Annotated[float, "through the platform ms"]
    ratio: Annotated[float, "times"]
    fuel: int


class SpineResult(msgspec.Struct, kw_only=True):
    machine: str
    date: str
    load_average: float
    """The load average at the start of the run. Other work on the machine makes the results worse."""
    modes: list[ModeResult]
    direct: list[KernelLatency]


def bench_spine(tasks: int, modes: Sequence[str], progress: Console) -> SpineResult:
    """Run each mode once over the same arrivals and call each kernel directly."""
    if tasks < 1:
        raise Refused(f"tasks is {tasks}; at least 1 is needed", field="tasks")
    for mode in modes:
        if mode not in {"embedded", "processes"}:
            raise Refused(f"no mode {mode!r}; there are embedded and processes", field="mode")
    machine = Machine.measure()
    scenario = load(
        None,
        [
            "name=bench",
            f"fleet.tasks={tasks}",
            f"fleet.rate_per_s={_RATE_PER_S}",
            "fleet.bandwidth_hz=1e10",
            "fleet.power_w=10",
            "plan.cancelled=0",  # no task is meant to end in a refund
            "plan.expired=0",
        ],
    )
    results = []
    records: list[TaskRecord] = []
    for mode in modes:
        progress.print(f"bench spine: {tasks} tasks, {mode}", highlight=False)
        run = asyncio.run(_run_embedded(scenario) if mode == "embedded" else _run_processes(scenario, progress))
        results.append(_mode_result(mode, run.fleet, run.ledger_stages, run.executor_stages))
        records += run.fleet.records
    return SpineResult(
        machine=machine.what,
        date=machine.date,
        load_average=machine.load_average,
        modes=results,
        direct=_time_kernels(records),
    )


class _MeasuredFleet(NamedTuple):
    fleet: FleetRun
    ledger_stages: Sequence[Latency]
    """The stages that ledger time or the UEs measure."""
    executor_stages: Sequence[Latency]


async def _run_embedded(scenario: Scenario) -> _MeasuredFleet:
    async with Cluster(scenario) as cluster:
        await wait_live(list(cluster.urls.values()))
        return await _run_load(scenario, cluster.urls, cluster.nodes[0].consensus.store)


async def _run_processes(scenario: Scenario, progress: Console) -> _MeasuredFleet:
    async with node_processes(scenario, progress) as nodes:
        return await _run_load(scenario, nodes.urls, nodes.store)


async def _run_load(scenario: Scenario, urls: Mapping[int, str], store: BlockReader) -> _MeasuredFleet:
    positions = {i: (scenario.server(i).x_m, scenario.server(i).y_m) for i in urls}
    arrivals = draw_arrivals(scenario.fleet, scenario.plan, scenario.seed)
    run = await run_fleet(scenario.fleet, arrivals, scenario.seed, urls, positions)
    return _MeasuredFleet(run, latencies(read_events(store), run.records), await _executor_stages(list(urls.values())))


def _mode_result(mode: str, run: FleetRun, ledger: Sequence[Latency], executor: Sequence[Latency]) -> ModeResult:
    verified = [r for r in run.records if r.verified]
    # `at_ms` is a task's arrival, and the times in `seen_ms` count from it.
    first_ms = min(r.at_ms for r in run.records)
    last_delivery_ms = max((r.at_ms + r.seen_ms["delivered"] for r in verified), default=first_ms)
    settled_ms = [r.at_ms + r.seen_ms["ended"] for r in verified if r.state == "SETTLED"]
    last_settled_ms = max(settled_ms, default=first_ms)
    stages = ("admit", "open", "allocate", "transfer", "sandbox", "hold", "receipt", "settle", "deliver", "total")
    # The ledger's "execute" is left out: the executors' histograms take it apart into transfer, sandbox and hold.
    rows = {row.stage: row for row in (*ledger, *executor)}
    return ModeResult(
        mode=mode,
        tasks=len(run.records),
        tasks_per_s=round(1000 * len(verified) / max(1, last_delivery_ms - first_ms), 2),
        settled_per_s=round(1000 * len(settled_ms) / max(1, last_settled_ms - first_ms), 2),
        failed=len(run.records) - len(verified),
        latency_ms=[rows[stage] for stage in stages if stage in rows],
    )


_EXECUTOR_STAGES = {
    "transfer": "executor: module and sealed input fetched from the source",
    "run": "executor: opened, run in WASM",
    "hold": "executor: result sealed and kept by f+1 other servers",
}
"""The description of each stage. f is the number of servers that may fail."""


async def _executor_stages(urls: Sequence[str]) -> list[Latency]:
    """Return p50 and p99 of the executors' stages, from the merged histograms of all nodes."""
    # By stage and by a bucket's upper edge: the number of tasks up to that edge. The largest count is the total.
    cumulative: dict[str, dict[float, float]] = defaultdict(lambda: defaultdict(float))
    async with async_http_client(timeout=10.0) as http:
        for url in urls:
            for metric in text_string_to_metric_families((await http.get(f"{url}/metrics")).text):
                for sample in metric.samples:
                    if sample.name == "edgora_executor_seconds_bucket":
                        cumulative[sample.labels["stage"]][float(sample.labels["le"])] += sample.value
    return [
        Latency(
            stage="sandbox" if stage == "run" else stage,  # an experiment's `run_ms` spans all three
            tasks=int(max(cumulative[stage].values())),
            p50=_quantile_ms(cumulative[stage], 0.5),
            p99=_quantile_ms(cumulative[stage], 0.99),
            what=description,
        )
        for stage, description in _EXECUTOR_STAGES.items()
        if stage in cumulative and max(cumulative[stage].values())
    ]


def _quantile_ms(cumulative: Mapping[float, float], share: float) -> float:
    """Return the `share` quantile of a cumulative histogram in milliseconds, interpolated linearly within a bucket."""
    *edges, infinity = sorted(cumulative)  # the last bucket edge is infinite
    counts = [cumulative[edge] for edge in edges]
    return round(1000 * float(np.interp(share * cumulative[infinity], [0.0, *counts], [0.0, *edges])), 1)


def _time_kernels(records: Sequence[TaskRecord]) -> list[KernelLatency]:
    """Time each kernel of the run directly in the sandbox: the median of a few precompiled calls on a demo input."""
    sandbox = Sandbox()
    results = []
    latencies_by_kernel: dict[str, list[float]] = defaultdict(list)
    for record in records:
        if record.verified:
            latencies_by_kernel[record.kernel].append(float(record.seen_ms["delivered"]))
    for kernel in sorted(latencies_by_kernel):
        plaintext = demo_input(kernel, 1)
        order = order_for_input(kernel, plaintext)
        limits = Limits(Fuel(order.fuel_limit), order.memory_pages, Octets(order.output_octets), Millis(_WALL_LIMIT_MS))
        digest = ModuleDigest(keccak(order.module))
        sandbox.prepare(order.module)
        times_ms = []
        fuel = 0
        for _ in range(_REPEATS):
            start = time.perf_counter()
            fuel = sandbox.run(order.module, plaintext, limits, digest=digest).fuel_used
            times_ms.append(1000 * (time.perf_counter() - start))
        direct_ms = statistics.median(times_ms)
        platform_ms = percentile(latencies_by_kernel[kernel], 0.5)
        results.append(
            KernelLatency(
                kernel=kernel,
                direct_ms=round(direct_ms, 3),
                platform_ms=platform_ms,
                ratio=round(platform_ms / direct_ms, 1),
                fuel=fuel,
            )
        )
    return results
