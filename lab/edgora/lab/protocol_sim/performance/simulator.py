"""A performance simulation without faults: servers whose work takes CPU time, and phones that send tasks.

The ledger and the market are the real code. `load` models the behaviour of phones and servers, and
`timed_host` models a server's CPU.
"""

import msgspec

from edgora.lab.protocol_sim.machines.host import Host
from edgora.lab.protocol_sim.machines.message_checks import MessageChecker
from edgora.lab.protocol_sim.performance.load import PerformanceLoad, PerformanceSettings
from edgora.lab.protocol_sim.performance.processors import CorePool, CpuMeter, MeteredProcess
from edgora.lab.protocol_sim.performance.timed_host import TimedHost
from edgora.lab.protocol_sim.schedules import Schedule
from edgora.lab.protocol_sim.signatures import StubRegistry
from edgora.lab.protocol_sim.world import World
from edgora.ledger.config import LedgerConfig, Params, Signer, params_of

__all__ = ["Measurement", "PerformanceSettings", "PerformanceSimulation"]

_BACKGROUND_MS = 100
"""The interval at which a server is charged its share of the background work, `CpuCosts.second`."""


class Measurement(msgspec.Struct, kw_only=True):
    """The measurements over a span of virtual time."""

    seconds: float
    delivered: int
    """The number of results that reached their phones."""
    latency_ms: list[int]
    """The latency of each of these tasks, in ascending order."""
    blocks: int
    messages: int
    """The number of messages sent, once per receiver, excluding gossip and STATUS."""
    octets: int
    """The total bytes of all messages that arrived, including gossip and STATUS."""
    busy_us: int
    """The total CPU time of the servers' cores."""
    operation_counts: dict[str, float]
    """The number of operations of each kind, keyed by the field name in `CpuCosts`."""
    views: int
    """The number of NEW_VIEW messages sent (see `Transport.views`). It is 0 unless a primary was replaced."""


class PerformanceSimulation(World):
    """Call `start`, then `measure` once for each span of virtual time."""

    def __init__(self, settings: PerformanceSettings) -> None:
        self._settings = settings
        registry = StubRegistry()
        self._performance_load = load = PerformanceLoad(settings, registry)
        self._meter = CpuMeter(settings.cpu_costs)
        self._cores = [CorePool(self, count=1)] if settings.one_core else []
        """The cores of all servers."""
        phone_cores = self._cores[0] if settings.one_core else CorePool(self, count=settings.phones or 1)
        load.phone_process = MeteredProcess(phone_cores, self._meter)
        load.timed_hosts = self.timed_hosts = list[TimedHost]()  # `World.__init__` fills it, by calling `create_host`
        delay = (settings.delay_ms, settings.delay_ms)  # minimum and maximum are equal: no jitter
        sync = (settings.sync_ms, settings.sync_ms)
        super().__init__(Schedule(seed=settings.seed, n=settings.servers, delay_ms=delay, sync_ms=sync), registry, load)

    def create_host(
        self, name: str, config: LedgerConfig, signer: Signer, checker: MessageChecker | None, index: int
    ) -> Host:
        if self._settings.one_core:
            consensus_cores = api_cores = self._cores[0]
        else:
            consensus_cores, api_cores = CorePool(self, count=1), CorePool(self, count=1)
            self._cores += [consensus_cores, api_cores]
        host_args = (self, name, config, signer, self.registry, self._performance_load.application, checker, index)
        host = TimedHost(consensus_cores, api_cores, self._meter, *host_args)
        self.timed_hosts.append(host)
        return host

    def parameters(self) -> Params:
        return params_of(self._settings.consensus)

    def start(self) -> None:
        """Boot all servers and start the phones."""
        for host in self.timed_hosts:
            self.at(0, host.boot)
            self.at(host.index % _BACKGROUND_MS, self._charge_background, host)  # staggered by 1 ms per server
        self.load.start(self)

    def _charge_background(self, host: TimedHost) -> None:
        host.api_half.queue_work("second", count=_BACKGROUND_MS / 1_000)  # a fraction of `CpuCosts.second`
        self.at(self.now + _BACKGROUND_MS, self._charge_background, host)

    def measure(self, span_ms: int, tasks: int | None = None) -> Measurement:
        """Run for `span_ms`, or until `tasks` more results are delivered, and return the measurements."""
        start_ms, start_height, start_views = self.now, self.height, self.views
        start_sent, start_octets = self.post.sent, self.post.octets
        start_busy_us = sum(cores.busy_us for cores in self._cores)
        start_counts = self._meter.counts.copy()
        all_latencies = self._performance_load.latencies_ms  # grows during the run
        start_results = len(all_latencies)
        is_done = None if tasks is None else lambda: len(all_latencies) >= start_results + tasks
        self.run_until(start_ms + span_ms, is_done)
        latencies = all_latencies[start_results:]
        return Measurement(
            seconds=(self.now - start_ms) / 1000,
            delivered=len(latencies),
            latency_ms=sorted(latencies),
            blocks=self.height - start_height,
            messages=self.post.sent - start_sent,
            octets=self.post.octets - start_octets,
            busy_us=sum(cores.busy_us for cores in self._cores) - start_busy_us,
            operation_counts=dict(self._meter.counts - start_counts),
            views=self.views - start_views,
        )
