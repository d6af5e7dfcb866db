"""What a node costs, as Prometheus metrics: processor time, memory, traffic and the replica's messages.

The API process reads all of the node's processes, and tells them apart by the label `process`. The library's own
`ProcessCollector` sees only one process, and only on Linux. Traffic is counted by the node, because the system counts it
only for a whole host or container.
"""

import os
import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import pairwise
from typing import get_args

import psutil
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from edgora.ports.consensus import ConsensusCosts
from edgora.wire.ledger.pbft import Message

CPU = "process_cpu_seconds_total"
MEMORY = "process_resident_memory_bytes"
SENT = "process_network_transmit_bytes_total"
RECEIVED = "process_network_receive_bytes_total"
MESSAGES = "edgora_messages_sent_total"
MESSAGE_TYPES = {kind.__name__: re.sub(r"\B(?=[A-Z])", "_", kind.__name__).lower() for kind in get_args(Message)}
"""The value of the label `type`, such as pre_prepare, by the name of the message's class."""


@dataclass(slots=True)
class Traffic:
    """The bytes of HTTP bodies and WebSocket messages that an API process has moved."""

    sent: int = 0
    received: int = 0
    downloaded: int = 0
    """What it has received as a client of other nodes."""


class CostCollector:
    """A collector for a Prometheus registry. It serves what `read_processes` has found last."""

    def __init__(self) -> None:
        self.http = Traffic()
        self.consensus = ConsensusCosts()
        """As last reported. While the consensus process is away, its counters stand still."""
        self._cpu_s = defaultdict[str, float](float)
        self._memory: dict[str, int] = {}
        self._started_s: dict[str, float] = {}

    @property
    def has_own_processes(self) -> bool:
        """False if both halves of the node are in one process. Other nodes are there too, and nobody's share is known."""
        return self.consensus.pid not in (0, os.getpid())

    def read_processes(self) -> None:
        """Read the figures of the node's processes. That takes some milliseconds, because all others are listed."""
        api = psutil.Process()
        own = api.cpu_times()
        # Workers that have ended count through their parent. It is read before them, so none counts twice.
        cpu_s = {"api": own.user + own.system, "workers": own.children_user + own.children_system}
        memory, started_s = {"workers": 0}, {}
        for label, process in self._processes(api):
            with suppress(psutil.Error), process.oneshot():  # it may have ended
                times = process.cpu_times()
                memory[label] = memory.get(label, 0) + process.memory_info().rss
                if label == "workers":
                    cpu_s[label] += times.user + times.system + times.children_user + times.children_system
                else:
                    cpu_s[label], started_s[label] = times.user + times.system, process.create_time()
        # A worker that ends during the reading is missed, and a counter that falls would look like a restart.
        cpu_s["workers"] = max(cpu_s["workers"], self._cpu_s["workers"])
        self._cpu_s, self._memory, self._started_s = self._cpu_s | cpu_s, memory, started_s

    def _processes(self, api: psutil.Process) -> Iterator[tuple[str, psutil.Process]]:
        yield "api", api
        yield from (("workers", worker) for worker in api.children(recursive=True))
        with suppress(psutil.Error):
            yield "consensus", psutil.Process(self.consensus.pid)
        with suppress(psutil.Error):
            launcher = api.parent()
            # The parent under `edgora up` serves all nodes, and counts for none.
            if launcher and {("node", "run"), ("node", "join")} & set(pairwise(launcher.cmdline())):
                yield "launcher", launcher

    def collect(self) -> Sequence[Metric]:
        links, http = self.consensus, self.http
        messages = {label: links.messages.get(name, 0) for name, label in MESSAGE_TYPES.items()}
        received = {"consensus": links.received_bytes, "api": http.received + http.downloaded}
        families: list[Metric] = []
        for name, text, label, values in (
            (CPU, "User and system processor time", "process", self._cpu_s),
            (MEMORY, "Resident memory", "process", self._memory),
            ("process_start_time_seconds", "Start of the process, in Unix time", "process", self._started_s),
            (SENT, "Frames and bodies sent", "process", {"consensus": links.sent_bytes, "api": http.sent}),
            (RECEIVED, "Frames and bodies read", "process", received),
            (MESSAGES, "Messages of the replica, once for each receiver", "type", messages),
        ):
            family = (CounterMetricFamily if name.endswith("_total") else GaugeMetricFamily)(name, text, labels=[label])
            for key, value in values.items():
                family.add_metric([key], value)
            families.append(family)
        return families

    describe = collect
