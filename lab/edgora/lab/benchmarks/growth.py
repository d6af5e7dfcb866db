"""`edgora bench growth`: how the platform scales with servers and phones.

The benchmark runs live consortia as large as this machine allows, and simulates larger ones. The simulation runs the
real ledger and the real market in virtual time (`protocol_sim.performance.simulator`). Each simulated operation takes the
CPU time that `growth_cpu_costs` has measured on this machine. A phone is a client that submits small tasks.

The simulation first repeats the live runs with all servers on one core, as they ran live. That comparison shows how
accurate the simulation is. Then it gives each server its own host.
"""

import asyncio
import time
from collections.abc import Sequence
from typing import Annotated, NamedTuple

import msgspec
import psutil
from msgspec.structs import replace
from rich.console import Console

from edgora.deploy.reports.run import percentile
from edgora.lab.benchmarks.growth_cpu_costs import (
    fit_cpu_costs,
    measure_cpu_costs,
    measure_sync_ms,
    simulation_settings,
)
from edgora.lab.benchmarks.growth_limits import ScalingCurve, allocation_scaling, fit_exponent, gas_scaling
from edgora.lab.benchmarks.growth_live import LoadMetrics, live_consortium
from edgora.lab.machine import Machine
from edgora.lab.protocol_sim.performance.processors import CpuCosts
from edgora.lab.protocol_sim.performance.simulator import PerformanceSettings, PerformanceSimulation
from edgora.wire.chain.settlement import MAX_VALIDATORS
from edgora.wire.consortium.genesis import ConsensusParams
from edgora.wire.errors import Refused

_LIVE_SIZES = (4, 7, 10, 13, 16, 22, 31, 43, 64)
"""The numbers of servers in the live runs."""
_LIVE_BUDGET_S = 180.0
"""The time budget for all live runs together, except the crowd. A size that would exceed it is not started."""
_MIN_FREE_MIB = 1_024
"""No larger live run is started when less memory than this is free."""
_CROWD_TIMEOUT_S = 90.0
"""The timeout of each task in the crowd, the run in which all phones submit at once."""
_CORES_PER_HOST = 2
"""The number of cores that the simulation gives a server on its own host."""
_HOST_DELAY_MS = 1
"""The one-way latency between simulated hosts."""
_ONE_CORE_STRETCH = 4
"""Simulations on one shared core run this many times longer, because they finish few tasks per second."""
_TOTAL_SERVERS = 100
"""The total number of servers in the simulations of several consortia."""
_VIEW_TIMEOUT_MS = ConsensusParams().timeout_ms


class _Scale(NamedTuple):
    """The sizes and durations of a full or a quick benchmark."""

    seconds: float
    """How long each live load is measured."""
    steady_phones: int
    """The number of phones that submit tasks back to back in the live runs."""
    warm_up_ms: int
    """Virtual time of a simulation's warm-up."""
    measure_ms: int
    """Virtual time of a simulation's measurement."""
    single_sizes: Sequence[int]
    """The numbers of servers for the simulations of a single consortium."""
    phones: int
    """The number of phones in each of those simulations."""
    split_sizes: Sequence[int]
    """The consortium sizes for the simulations that split 100 servers into several consortia."""


_FULL = _Scale(
    seconds=6.0,
    steady_phones=16,
    warm_up_ms=1_000,
    measure_ms=2_000,
    single_sizes=(4, 10, 16, 31, MAX_VALIDATORS),
    phones=200,
    split_sizes=(4, 10, 20, 50),
)
_QUICK = _Scale(
    seconds=0.5, steady_phones=4, warm_up_ms=300, measure_ms=500, single_sizes=(4, 7), phones=16, split_sizes=(4,)
)


class _LiveRuns(NamedTuple):
    idle_us: int
    """The CPU microseconds that an idle server uses per second."""
    single_phone: LoadMetrics
    """The run with one phone on the smallest consortium."""
    crowd: LoadMetrics
    """The run with many phones at once on the smallest consortium."""
    steady: list[LoadMetrics]
    """One run with a few phones for each consortium size."""
    stop_reason: str
    """Why no larger consortium was run."""


class LiveVsSimulated(msgspec.Struct, kw_only=True):
    """A live run and its simulation."""

    live: LoadMetrics
    simulated: LoadMetrics
    rate: float | None
    """Simulated throughput divided by live throughput."""
    latency: float | None
    """Simulated median latency divided by live median latency."""


class SimulatedConsortia(msgspec.Struct, kw_only=True):
    """A simulation of one or several equal consortia in which every server has its own host."""

    consortia: Annotated[int, "consortia"]
    servers: Annotated[int, "servers"]
    """The total over all consortia, as is `phones`."""
    phones: Annotated[int, "phones"]
    delivered_per_s: Annotated[float, "tasks a second"]
    """The total throughput of all consortia."""
    busy: Annotated[float, "share of the cores in use"]
    """The mean utilization of the servers' cores. Each server has two cores."""
    one: LoadMetrics
    """The result for one consortium. Only one is simulated, and the totals are multiples of it."""


class GrowthResult(msgspec.Struct, kw_only=True):
    machine: Machine
    prices: CpuCosts
    """CPU costs, not money: the microseconds of each operation, as measured in this run."""
    steady: list[LiveVsSimulated]
    """For each consortium size, a few phones that submit tasks back to back."""
    live_end: str
    """Why no larger consortium was run live."""
    crowd: LiveVsSimulated
    """Many phones that each submit one task at the same time, on four servers."""
    hosts: list[SimulatedConsortia]
    """Simulations of a single consortium, one for each size."""
    many: list[SimulatedConsortia]
    """Simulations of 100 servers split into equal consortia, one for each consortium size."""
    growth: list[ScalingCurve]
    """How the messages per block, the allocation time and the gas scale."""


class GrowthOptions(NamedTuple):
    phones: int = 1_000
    """The number of phones in the crowd, and in total in the simulations of several consortia."""
    quick: bool = False
    """Whether to make only short, small runs, and to run only the smallest consortium live."""


def bench_growth(options: GrowthOptions, progress: Console) -> GrowthResult:
    """Run the benchmark. Raises Refused unless there are 1 to 10,000 phones, the market's limit on tasks."""
    if not 1 <= options.phones <= 10_000:
        raise Refused(f"phones is {options.phones}; 1 to 10,000 can have a task at a time", field="phones")
    return _GrowthBenchmark(options, progress).run()


class _GrowthBenchmark:
    def __init__(self, options: GrowthOptions, progress: Console) -> None:
        self._options = options
        self._progress = progress
        self._scale = _QUICK if options.quick else _FULL
        self._cpu_costs, self._tls_us = measure_cpu_costs()
        self._sync_ms = measure_sync_ms()

    def _print_progress(self, line: str) -> None:
        self._progress.print(f"bench growth: {line}", highlight=False)

    def run(self) -> GrowthResult:
        machine = Machine.measure()
        scale = self._scale
        live = asyncio.run(self._run_live())
        self._cpu_costs = fit_cpu_costs(self._cpu_costs, live.idle_us, live.single_phone, live.steady[0])
        self._print_progress("simulating the same")
        steady = list(map(self._compare, live.steady))
        crowd = self._compare(live.crowd, is_crowd=True)
        self._cpu_costs = replace(self._cpu_costs, message=self._tls_us)  # separate hosts talk over TLS
        single = [self._simulate_hosts(1, size, scale.phones) for size in scale.single_sizes]
        split = [
            self._simulate_hosts(_TOTAL_SERVERS // size, size, max(1, self._options.phones * size // _TOTAL_SERVERS))
            for size in scale.split_sizes
        ]
        return GrowthResult(
            machine=machine,
            prices=self._cpu_costs,
            steady=steady,
            live_end=live.stop_reason,
            crowd=crowd,
            hosts=single,
            many=split,
            growth=[_message_scaling(live.steady, single), *allocation_scaling(), gas_scaling()],
        )

    # ---- live

    async def _run_live(self) -> _LiveRuns:
        phones = self._options.phones
        seconds = self._scale.seconds
        steady_phones = self._scale.steady_phones
        spent_s = 0.0
        steady: list[LoadMetrics] = []
        # These three are measured once, on the first and smallest consortium.
        idle_us = 0
        single_phone: LoadMetrics | None = None
        crowd: LoadMetrics | None = None
        for servers, next_size in zip(_LIVE_SIZES, (*_LIVE_SIZES[1:], 0), strict=True):
            self._print_progress(f"{servers} servers live")
            started = time.monotonic()
            funded_phones = max(phones, steady_phones) if crowd is None else steady_phones
            async with live_consortium(servers, funded_phones) as consortium:
                if single_phone is None:
                    idle_us = await consortium.measure_idle_us(seconds)
                    single_phone = await consortium.measure_steady(1, seconds)
                steady.append(await consortium.measure_steady(steady_phones, seconds))
                took_s = time.monotonic() - started  # the crowd does not count against the time budget
                if crowd is None:
                    self._print_progress(f"{phones:,} phones at once")
                    crowd = await consortium.measure_crowd(phones, _CROWD_TIMEOUT_S)
            spent_s += took_s
            projected_s = spent_s + took_s * next_size / servers  # assumes that the time is proportional to the size
            if stop_reason := self._stop_reason(steady[-1], projected_s):
                break
        assert single_phone is not None
        assert crowd is not None
        return _LiveRuns(idle_us, single_phone, crowd, steady, stop_reason)

    def _stop_reason(self, last: LoadMetrics, projected_s: float) -> str:
        """Return the reason not to run a larger consortium live, or "" if there is none.

        `projected_s` is the estimated total time of the live runs, including that larger one.
        """
        free_mib = psutil.virtual_memory().available // 2**20
        reasons = (
            (self._options.quick, "--quick runs one size only"),
            (last.servers == _LIVE_SIZES[-1], "a ledger takes no more"),
            (not last.delivered, "it delivered nothing"),
            (last.views, "its blocks took so long that a primary was replaced"),  # `views` counts view changes
            (free_mib < _MIN_FREE_MIB, f"{free_mib} MiB of memory are free; {_MIN_FREE_MIB} are needed"),
            (projected_s > _LIVE_BUDGET_S, f"live runs may take {_LIVE_BUDGET_S:.0f} s in all"),
        )
        return next((reason for holds, reason in reasons if holds), "")

    # ---- simulated

    def _compare(self, live: LoadMetrics, *, is_crowd: bool = False) -> LiveVsSimulated:
        """Simulate a live run and compare the two. The servers share one core, as live nodes share one interpreter."""
        settings = simulation_settings(live.servers, live.phones, self._cpu_costs)
        simulated = self._simulate(replace(settings, one_core=True, one_task_each=is_crowd), _ONE_CORE_STRETCH)
        return LiveVsSimulated(
            live=live,
            simulated=simulated,
            rate=_ratio(simulated.delivered_per_s, live.delivered_per_s),
            latency=_ratio(simulated.p50_ms, live.p50_ms),
        )

    def _simulate_hosts(self, consortia: int, servers: int, phones: int) -> SimulatedConsortia:
        """Simulate one consortium with a host per server, and multiply the result by `consortia`."""
        self._print_progress(
            f"simulating {consortia * servers} servers with a host each, {phones * consortia:,} phones"
        )
        settings = replace(
            simulation_settings(servers, phones, self._cpu_costs), delay_ms=_HOST_DELAY_MS, sync_ms=self._sync_ms
        )
        result = self._simulate(settings)
        used_core_ms = result.delivered * (result.cpu_ms or 0)  # `cpu_ms` is per delivered task
        available_core_ms = 1_000 * result.seconds * _CORES_PER_HOST * servers
        return SimulatedConsortia(
            consortia=consortia,
            servers=consortia * servers,
            phones=consortia * phones,
            delivered_per_s=round(consortia * result.delivered_per_s, 1),
            busy=round(used_core_ms / available_core_ms, 2),
            one=result,
        )

    def _simulate(self, settings: PerformanceSettings, stretch: int = 1) -> LoadMetrics:
        """Run a simulation and report it in the form of a live run. `stretch` multiplies its duration.

        If each phone sends only one task, the run lasts until all are delivered, or until the crowd's timeout.
        """
        simulation = PerformanceSimulation(settings)
        simulation.start()
        if settings.one_task_each:
            measured = simulation.measure(round(1_000 * _CROWD_TIMEOUT_S), tasks=settings.phones)
        else:
            simulation.measure(stretch * self._scale.warm_up_ms)
            measured = simulation.measure(stretch * self._scale.measure_ms)
        blocks = max(1, measured.blocks)
        delivered = measured.delivered
        return LoadMetrics(
            servers=settings.servers,
            phones=settings.phones,
            seconds=measured.seconds,
            delivered=delivered,
            failed=settings.phones - delivered if settings.one_task_each else 0,
            delivered_per_s=round(delivered / measured.seconds, 2),
            p50_ms=percentile(measured.latency_ms, 0.5) if delivered else None,
            blocks=blocks,
            block_ms=round(1_000 * measured.seconds / blocks, 1),
            messages=round(measured.messages / blocks, 1),
            kib=round(measured.octets / blocks / 1_024, 1),
            cpu_ms=round(measured.busy_us / delivered / 1_000, 1) if delivered else None,
            views=measured.views,
        )


def _ratio(simulated: float | None, live: float | None) -> float | None:
    return round(simulated / live, 2) if simulated and live else None


def _message_scaling(live_runs: Sequence[LoadMetrics], simulations: Sequence[SimulatedConsortia]) -> ScalingCurve:
    """Report how the messages per block scale with the servers, and up to which size blocks come in time."""
    runs = [*live_runs, *(run.one for run in simulations)]  # where both have a size, the simulation counts
    points = sorted({run.servers: run.messages for run in runs}.items())
    best = max(simulations, key=lambda run: run.delivered_per_s)
    too_slow = next((run for run in simulations if run.one.views or run.one.block_ms > _VIEW_TIMEOUT_MS), None)
    if too_slow:
        limit = f"with {too_slow.servers} a block takes longer than the {_VIEW_TIMEOUT_MS:,} ms of a view"
    else:
        limit = f"blocks come in time up to {simulations[-1].servers}, and a ledger takes {MAX_VALIDATORS}"
    return ScalingCurve(
        what="messages of a block",
        against="servers",
        points=[(servers, float(value)) for servers, value in points],
        exponent=fit_exponent(points),
        gives_out=f"with a host for each, {best.servers} servers have the highest throughput; {limit}",
    )
