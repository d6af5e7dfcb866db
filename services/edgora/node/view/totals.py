"""The archive's running totals. They outlive the records, of which a node drops the oldest."""

from dataclasses import dataclass, field

from edgora.node.view.archive_records import ArchivedEvent, TaskRecord
from edgora.wire.encoding.codec import from_u96
from edgora.wire.market import events

__all__ = ["Totals"]

_LATENCIES = 100
_HEIGHTS = 64
"""More than the blocks by which certification lags."""


@dataclass(slots=True)
class Totals:
    """The counters behind `rest.Totals`. They are saved by field name."""

    since_height: int = 0
    tasks: int = 0
    sealed_bytes: int = 0
    allocated: int = 0
    rounds: int = 0
    results: int = 0
    audits: int = 0
    refuted: int = 0
    settled: int = 0
    batches: int = 0
    paid: str = "0"
    """Wei in decimal, which may be too wide for MessagePack."""
    gas_used: int = 0
    gas_tasks: int = 0
    transfers: int = 0
    chain_txs: int = 0
    """This, `transfers` and `audits` also number their records."""
    latencies_ms: list[int] = field(default_factory=list)
    results_by_height: dict[int, int] = field(default_factory=dict)
    """Of the newest blocks that have results."""

    def count(self, item: ArchivedEvent, task: TaskRecord | None) -> None:
        """Count an event. `task` is its task's record, to which it has not been applied yet."""
        match event := item.event:
            case events.TaskOpened():
                self.tasks += 1
                self.sealed_bytes += event.offer.input_octets
            case events.TaskAssigned() if task is not None and task.round is None:
                self.allocated += 1
            case events.RoundClosed():
                self.rounds += 1
            case events.ResultFiled():
                self.results += 1
                self.results_by_height[item.height] = self.results_by_height.get(item.height, 0) + 1
                if len(self.results_by_height) > _HEIGHTS:
                    del self.results_by_height[min(self.results_by_height)]
                if task is not None:
                    self.latencies_ms.append(item.time_ms - task.opened_ms)
                    del self.latencies_ms[:-_LATENCIES]
            case events.Verdict():
                self.audits += 1
                self.refuted += not event.upheld
            case events.TaskSettled():
                self.settled += 1
                self.paid = str(int(self.paid) + from_u96(event.paid))
            case events.BatchClosed():
                self.batches += 1
            case _:
                pass

    def results_up_to(self, height: int) -> int:
        return self.results - sum(count for at, count in self.results_by_height.items() if at > height)
