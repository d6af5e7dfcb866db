"""Distributed tracing of tasks: spans record what happened to a task and when. Tracing is off by default.

Rule 1: processes exchange no trace context. The trace id is the first 16 bytes of the task's id, and a span id is a
        hash of the task, the stage and a few numbers. Client, nodes, allocators and runner thus derive the same ids.
Rule 2: reporting a span is cheap, never blocks and never raises.
Rule 3: a span carries no payload, key or signature; its attributes are names and integers.

The span tree of a task follows. Each line gives the stage, the process that reports it, and what it covers (start ..
end). The numbers in brackets distinguish spans of the same stage. The source node is the one that the client uploaded
to, and f is the number of faulty nodes that the platform tolerates.

    task                            source node       first seen .. settled or refunded
    |-- client.submit               client            quote, seal, upload, sign .. TASK transaction accepted
    |-- source.store                source node       sealed input checked and kept, acknowledgement signed
    |-- ledger.order [node]         the node asked    POST .. receipt
    |-- market.round [round]        source node       opened .. closed; names the winner
    |   `-- allocator.solve [round, node]   allocator  instance taken .. answer
    |-- execute [server]            executor          assigned .. RESULT_HASH transaction has a receipt
    |   |-- execute.fetch [server]                    module and sealed input
    |   |-- runner.run [server]                       run in the sandbox
    |   |-- execute.hold [server]                     sealed, kept by f+1 others
    |   `-- execute.file [server]                     RESULT_HASH ordered
    |-- audit [server]              auditor           input fetched, the task run again
    |-- client.deliver              client            waited, fetched, checked, opened
    `-- settle                      source node       final .. settled
        `-- chain.settle [batch, node]   a node       `settle` sent to the contract .. mined

The code that creates a client reports the client's stages. The client itself does not depend on this port.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final, Protocol

from edgora.wire.encoding.hashing import keccak

Attribute = str | int | bool


class Stage(StrEnum):
    TASK = "task"
    SUBMIT = "client.submit"
    STORE = "source.store"
    ORDER = "ledger.order"
    ROUND = "market.round"
    SOLVE = "allocator.solve"
    EXECUTE = "execute"
    FETCH = "execute.fetch"
    RUN = "runner.run"
    HOLD = "execute.hold"
    FILE = "execute.file"
    AUDIT = "audit"
    DELIVER = "client.deliver"
    SETTLE = "settle"
    CHAIN = "chain.settle"


PARENT: Final[Mapping[Stage, tuple[Stage, int] | None]] = {
    Stage.TASK: None,
    **dict.fromkeys(
        (Stage.SUBMIT, Stage.STORE, Stage.ORDER, Stage.ROUND, Stage.EXECUTE, Stage.AUDIT, Stage.DELIVER, Stage.SETTLE),
        (Stage.TASK, 0),
    ),
    Stage.SOLVE: (Stage.ROUND, 1),
    **dict.fromkeys((Stage.FETCH, Stage.RUN, Stage.HOLD, Stage.FILE), (Stage.EXECUTE, 1)),
    Stage.CHAIN: (Stage.SETTLE, 0),
}
"""For each stage, its parent stage and how many leading numbers of `Span.which` identify the parent span."""


@dataclass(frozen=True, slots=True)
class Span:
    """A completed stage of one task. Times are Unix ms, by the reporter's clock or in ledger time."""

    task: bytes
    """Offer id."""
    stage: Stage
    begin_ms: int
    end_ms: int
    which: tuple[int, ...] = ()
    """The numbers that distinguish spans of the same stage, such as a round or a server id."""
    attributes: Mapping[str, Attribute] = field(default_factory=dict)
    error: str | None = None
    """A sentence that says why the stage failed; None if it succeeded."""


class Tracing(Protocol):
    @property
    def on(self) -> bool:
        """Whether spans are collected. If not, callers can skip building attributes."""
        ...

    def span(self, span: Span) -> None:
        """Record a completed span."""
        ...


class _NoTracing:
    on = False

    def span(self, span: Span) -> None:
        """Discard the span."""

    def close(self) -> None:
        """Do nothing: there are no resources to release."""


NO_TRACING: Final = _NoTracing()


def trace_id(task: bytes) -> int:
    """The W3C trace id: the first 16 bytes of the task's id. `wire.rest.Task.trace_id` is its hexadecimal form."""
    return int.from_bytes(task[:16], "big")


def span_id(task: bytes, stage: Stage, which: tuple[int, ...]) -> int:
    """Derive a span's id, a non-zero 64-bit integer."""
    name = f"{stage}/{','.join(map(str, which))}"
    return int.from_bytes(keccak(task + name.encode())[:8], "big") or 1


def parent_id(span: Span) -> int | None:
    """The id of the parent span; None for the root."""
    parent = PARENT[span.stage]
    if parent is None:
        return None
    stage, prefix_length = parent
    return span_id(span.task, stage, span.which[:prefix_length])
