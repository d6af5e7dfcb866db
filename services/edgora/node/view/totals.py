"""The archive's running totals. They outlive the records, of which a node drops the oldest."""

from dataclasses import dataclass, field

from edgora.node.view.archive_records import ArchivedEvent, ChainReceipt, TaskRecord
from edgora.wire.encoding.codec import from_u96
from edgora.wire.market import events

_LATENCIES = 100
_HEIGHTS = 64
"""More than the blocks by which certification lags."""
_NEWEST_CALLS = 3


@dataclass(slots=True)
class FunctionTotals:
    """The counters behind `rest.FunctionUse`."""

    least_gas: int
    most_gas: int = 0
    calls: int = 0
    gas_used: int = 0
    newest: list[bytes] = field(default_factory=list)
    """The hashes of the calls that were found last."""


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
    functions: dict[str, FunctionTotals] = field(default_factory=dict)
    """By the name of the contract's function."""
    searched_block: int = 0
    """The Ethereum block up to which `ContractUse` has looked for calls."""

    def count_call(self, receipt: ChainReceipt, function: str | None) -> None:
        """Count a new Ethereum transaction. `function` is None unless it is known to have called the contract directly."""
        self.chain_txs += 1
        if function is not None:
            use = self.functions.setdefault(function, FunctionTotals(receipt.gas_used))
            use.calls, use.gas_used = use.calls + 1, use.gas_used + receipt.gas_used
            use.least_gas, use.most_gas = min(use.least_gas, receipt.gas_used), max(use.most_gas, receipt.gas_used)
            use.newest = [*use.newest, receipt.tx_hash][-_NEWEST_CALLS:]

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
