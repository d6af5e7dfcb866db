"""Ledger events and node status as Prometheus metrics.

Each node has its own registry, so several nodes can run in one process. Label values are names of event types, kinds,
codes and states, so users cannot increase the label cardinality.

A node has two halves. The consensus process commits blocks. The API process applies them and serves these metrics.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence

import msgspec
from cachetools import FIFOCache
from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram
from prometheus_client.exposition import generate_latest

from edgora.ports.consensus import ConsensusStatus
from edgora.ports.store import StoredBlock
from edgora.telemetry.costs import CostCollector
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market import events as market_events
from edgora.wire.market.transactions import ResultCode, TaskState, code_name
from edgora.wire.reasons import CONSENSUS_WAITS

_STAGE_BUCKETS_S = (0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 1800)
_WORK_BUCKETS_S = (*(round(0.001 * 1.25**i, 6) for i in range(45)), 30, 60, 120, 300, 600, 1800)
"""Up to 18 s each bucket is 25% above the previous one, so that percentiles are accurate to about 10%."""
_WAIT_REASONS = sorted({wait.status for wait in CONSENSUS_WAITS.values()})
_STAGES = {
    market_events.TaskAssigned: "assigned",
    market_events.ResultFiled: "done",
    market_events.TaskFinal: "final",
    market_events.TaskSettled: "settled",
    market_events.TaskRefunded: "refunded",
}
_MAX_TRACKED = 20_000
"""The maximum number of tasks whose stages are timed at once. Beyond it, the oldest task is dropped."""
_MAX_POLICY_LABELS = 16
_WEI_PER_GWEI = 10**9


class NodeMetrics:
    """All metrics that one node serves at /metrics."""

    def __init__(self) -> None:
        self.registry = CollectorRegistry()
        registry = self.registry
        self.costs = CostCollector()
        registry.register(self.costs)
        self._events = Counter("edgora_events", "Ledger events by type", ["type"], registry=registry)
        self._receipts = Counter("edgora_receipts", "Receipts by kind and code", ["kind", "code"], registry=registry)
        self._blocks = Counter("edgora_blocks", "Blocks applied by the API process", registry=registry)
        self._results = Counter("edgora_results", "Results filed by executors", ["code"], registry=registry)
        self._ended_tasks = Counter("edgora_tasks_ended", "Tasks by how they ended", ["state"], registry=registry)
        self._rounds = Counter("edgora_rounds", "Rounds by the policy that won", ["policy"], registry=registry)
        self._refused_proposals = Counter(
            "edgora_proposals_refused", "Refused proposals by reason", ["reason"], registry=registry
        )
        self._slow_runs = Counter("edgora_slow_runs", "Claims that a run was slow", ["verdict"], registry=registry)
        self._paid_gwei = Counter("edgora_paid_gwei", "Money moved by settled batches", registry=registry)
        self._stage_seconds = Histogram(
            "edgora_task_stage_seconds",
            "Ledger time from a task's opening to each stage",
            ["stage"],
            buckets=_STAGE_BUCKETS_S,
            registry=registry,
        )
        self._work_seconds = Histogram(
            "edgora_executor_seconds",
            "An executor's work on a task: transfer, run, hold",
            ["stage"],
            buckets=_WORK_BUCKETS_S,
            registry=registry,
        )
        self._gauges = {
            name: Gauge(f"edgora_{name}", text, registry=registry)
            for name, text in (
                ("height", "Height that the API process has applied"),
                ("committed_height", "Height that the consensus process has committed"),
                ("view", "View of the replica"),
                ("view_changes", "View changes since the start"),
                ("pool_txs", "Transactions waiting in the pool"),
                ("connected_validators", "Validators with a link, ourselves included"),
                ("validators", "Validators of the epoch"),
                ("quorum", "Votes that a decision needs"),
                ("spare_validators", "Validators that may yet fail before the ledger stands still"),
                ("consensus_reached", "1 while this node's consensus process answers its API process"),
                ("waiting_seconds", "How long consensus has waited for what edgora_waiting names"),
                ("alarm", "1 if the replica has stopped voting for good"),
                ("running_tasks", "Tasks that this node is running"),
                ("event_streams", "Open event streams"),
                ("open_tasks", "Tasks that no server has yet"),
                ("round_age_seconds", "Age of the open round; 0 between rounds"),
                ("unsettled_receipts", "Receipts that are final and not paid on the chain yet"),
                ("unsettled_age_seconds", "Age of the oldest unsettled receipt; 0 if there is none"),
                ("chain_seen", "1 while a quorum of validators sees the chain"),
                ("chain_trouble", "1 while this node distrusts its chain: /v1/status says why"),
                ("chain_unseen", "1 while this node cannot read the chain: /v1/status says why"),
                ("engine_trouble", "1 while an engine of this node is not the consortium's: /v1/status says which"),
                ("gas_trouble", "1 while this validator is short of ether for gas: /v1/status says how much"),
                ("sales_trouble", "1 while this server should sell and does not: /v1/status says why"),
                ("pay_trouble", "1 while finished work is not paid in time: /v1/status says why"),
                ("disk_octets", "Size of the file system that this node writes to"),
                ("disk_free_octets", "Free space on that file system"),
            )
        }
        self._waiting = Gauge(
            "edgora_waiting",
            "1 for the reason why consensus waits (ledger.md 18); IDLE if there is none",
            ["what"],
            registry=registry,
        )
        self._pending_counts = defaultdict[tuple[Counter, tuple[str, ...]], int](int)
        """The counter increments since the last scrape. Updating the counters for each block would be slower."""
        self._stage_histograms = {kind: self._stage_seconds.labels(stage) for kind, stage in _STAGES.items()}
        self._opened_ms = FIFOCache[bytes, int](_MAX_TRACKED)
        """When each unfinished task was opened, by offer id."""
        self._labelled_policies: set[str] = set()
        self._height = 0

    def observe_work(self, stage: str, elapsed_ms: int) -> None:
        """Record how long a stage of executing a task took.

        `stage` is "transfer" (fetch module and input), "run", or "hold" (get the result stored by f + 1 servers).
        """
        self._work_seconds.labels(stage).observe(elapsed_ms / 1000)

    def observe_block(self, stored: StoredBlock, events: Sequence[tuple[int, msgspec.Struct]]) -> None:
        """Count an applied block with its receipts and events. `events` holds (header time in ms, event) pairs."""
        self._count(self._blocks)
        self._height = stored.block.header.height
        for signed, receipt in zip(stored.block.txs, stored.receipts, strict=True):
            kind = Kind(signed.tx.kind).name if signed.tx.kind in Kind.__members__.values() else "OTHER"
            self._count(self._receipts, kind, code_name(receipt.code))
        for time_ms, event in events:
            self._count(self._events, type(event).__name__)
            self._observe_stage(time_ms, event)
            self._count_event(time_ms, event)

    def _count(self, counter: Counter, *labels: str, by: int = 1) -> None:
        self._pending_counts[counter, labels] += by

    def _count_event(self, time_ms: int, event: msgspec.Struct) -> None:
        match event:
            case market_events.TaskOpened():
                self._opened_ms[event.offer_id] = time_ms
            case market_events.ResultFiled():
                self._count(self._results, ResultCode(event.code).name)
            case market_events.TaskSettled():
                self._count(self._ended_tasks, "SETTLED")
                self._opened_ms.pop(event.offer_id, None)
            case market_events.TaskEnded():  # without pay; the task is timed until its refund
                self._count(self._ended_tasks, TaskState(event.state).name)
            case market_events.TaskRefunded():
                self._opened_ms.pop(event.offer_id, None)
            case market_events.RoundClosed():
                self._count(self._rounds, self._policy_label(event.policy))
            case market_events.ProposalRefused():
                self._count(self._refused_proposals, event.reason.code)
            case market_events.SlowRunJudged():
                self._count(self._slow_runs, "refuted" if event.refuted else "accepted")
            case market_events.BatchClosed():
                self._count(self._paid_gwei, by=int.from_bytes(event.paid, "big") // _WEI_PER_GWEI)
            case _:
                pass

    def _policy_label(self, name: str) -> str:
        """Return the label for a policy. Validators choose the names, so only the first few get their own label."""
        if len(self._labelled_policies) < _MAX_POLICY_LABELS:
            self._labelled_policies.add(name)
        return name if name in self._labelled_policies else "OTHER"

    def _observe_stage(self, time_ms: int, event: msgspec.Struct) -> None:
        """If the event marks a stage of a task, record the time since the task was opened."""
        histogram = self._stage_histograms.get(type(event))
        if histogram is None:
            return
        opened_ms = self._opened_ms.get(getattr(event, "offer_id", b""))
        if opened_ms is not None:
            histogram.observe(max(0, time_ms - opened_ms) / 1000)

    def set_gauges(self, figures: Mapping[str, float]) -> None:
        """Set gauges by their names."""
        for name, value in figures.items():
            self._gauges[name].set(value)

    def set_status(self, status: ConsensusStatus, *, running: int, streams: int) -> None:
        """Set the gauges of the consensus process. Call it before each scrape.

        `running` is the number of tasks that this node is running, and `streams` that of its open event streams.
        """
        self.costs.consensus = status.costs
        for reason in _WAIT_REASONS:
            self._waiting.labels(reason).set(reason == status.waiting)
        copied_fields = ("validators", "quorum", "committed_height", "view", "view_changes", "pool_txs")
        self.set_gauges(
            {name: getattr(status, name) for name in copied_fields}
            | {
                "consensus_reached": 1,  # the node sets 0 when it gets no status
                "waiting_seconds": status.waiting_since_ms / 1000,  # a duration, despite its name
                "connected_validators": sum(voter.connected for voter in status.voters),
                "alarm": status.alarm is not None,
                "running_tasks": running,
                "event_streams": streams,
            }
        )

    def exposition(self, names: Sequence[str] = ()) -> bytes:
        """Return the series with these `names`, by default all, in the Prometheus text format 0.0.4."""
        for (counter, labels), count in self._pending_counts.items():
            (counter.labels(*labels) if labels else counter).inc(count)
        self._pending_counts.clear()
        self._gauges["height"].set(self._height)
        text: bytes = generate_latest(self.registry.restricted_registry(names) if names else self.registry)
        return text
