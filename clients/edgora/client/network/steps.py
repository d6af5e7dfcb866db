"""The steps that a flow can yield, and the answer that it receives for each.

A flow is a generator that yields a step and is sent the answer. It opens no socket, reads no clock, draws no random
numbers and writes no file. So one task protocol serves the `sync` and `aio` clients, and is tested without a server.

A client only performs the steps. It answers a failed request with `Unreachable`, and the flow decides whether to ask
another node.
"""

from collections.abc import Callable, Generator, Mapping, Sequence
from typing import Any, Literal, NamedTuple

from edgora.wire.rest import Event


class Http(NamedTuple):
    """Send one request to one node. Answer: Reply or Unreachable.

    `timeout_ms` is how long it may stand still. The link's record adds to that (`link.Transfer.patience_ms`).
    """

    method: str
    url: str
    body: bytes | None = None
    content_type: str = "application/json"
    headers: Mapping[str, str] = {}
    timeout_ms: int = 15_000


class Reply(NamedTuple):
    status: int
    body: bytes
    headers: Mapping[str, str] = {}


class Unreachable(NamedTuple):
    """No reply came. The request may still have arrived, but the client's requests are safe to send again."""

    reason: str


class LinkDown(Unreachable):
    """No reply came, and no other node answered either. That says nothing about the server."""

    __slots__ = ()


class Interrupted(Unreachable):
    """The connection broke, but its server answers on a new one."""

    __slots__ = ()


class Race(NamedTuple):
    """Send a hedged request to several nodes. Answer: the mapping from `hedging.RaceSchedule.answers`.

    The first `enough` requests are sent at once, and one more for each that fails. While no reply flows, more
    requests are sent: the first after `hedge_delay_ms`, and the later ones at doubling intervals.

    A reply is good if its status is below 300. The race ends with `enough` good replies, or half a second after the
    first good reply, or when all requests have ended. `hedging.RaceSchedule` implements this schedule.
    """

    requests: Sequence[Http]
    enough: int = 1
    hedge_delay_ms: int = 300
    fans_out: bool = False
    """Whether all other requests are sent after `hedge_delay_ms`. No node is then left to ask, so no grace ends it."""


class NextEvent(NamedTuple):
    """Wait for the next server-sent event after id `after`. Answer: Event, Unreachable, or None after `wait_ms`."""

    url: str
    after: int
    wait_ms: int


class Pause(NamedTuple):
    """Sleep. Answer: None."""

    ms: int


class Now(NamedTuple):
    """Read the monotonic clock, for durations. Answer: milliseconds as an int."""


class TimeOnline(Now):
    """Like `Now`, to count a flow's patience. Under `outages.through_outages`, this clock stops during an outage."""

    __slots__ = ()


class UnixTime(NamedTuple):
    """Read this machine's wall clock. Answer: Unix milliseconds as an int."""


class Entropy(NamedTuple):
    """Draw secure random bytes. Answer: bytes."""

    octets: int


class WriteJournal(NamedTuple):
    """Record a task's stage in the write-ahead journal. Answer: None, once it would survive a process crash."""

    task: bytes
    stage: str
    fields: Mapping[str, Any]


class ReadJournal(NamedTuple):
    """Read the journal. Answer: the fields written for every task, oldest task first."""


class AcquireMutex(NamedTuple):
    """Acquire the client's signing mutex, and hold it until this flow ends. Answer: None.

    Flows must sign one at a time, because each sequence number builds on the previous one. So does each voucher, the
    signed running total that pays for tasks.
    """


class ReleaseMutex(NamedTuple):
    """Release the signing mutex early, if this flow holds it. Answer: None."""


class OpenLock(NamedTuple):
    """Lock money for one task: call `open` on the contract and wait until that is mined. Answer: None."""

    offer: bytes
    """The task's id, which is the digest of its offer."""
    wei: int
    deadline_s: int
    """When the lock ends, in Unix seconds."""


class InThread(NamedTuple):
    """Do something that blocks, such as reading or sealing a chunk, off the event loop. Answer: what `call` returns.

    An exception ends the flow, and reaches the client's caller.
    """

    call: Callable[[], Any]


class Together(NamedTuple):
    """Run several flows at once. Answer: the list of their results. An exception in one ends the flow, as for `InThread`.

    The blocking client runs them in threads, which take turns between steps.
    """

    flows: Sequence[Generator[Any, Any, Any]]


class Tell(NamedTuple):
    """Report progress to the user, as a stage and one sentence. Answer: None."""

    stage: str
    sentence: str
    event: Event | None = None


class Done(NamedTuple):
    """Reports that submitting a task or fetching its result has ended, for metrics and tracing. Times are Unix ms.

    The client passes it to the user's `on_done` callback. As a step of a flow, its answer is None.
    """

    verb: Literal["submit", "deliver"]
    task: bytes
    began_ms: int
    ended_ms: int
    error: str | None = None
    """Why a delivery failed. A failed submission is not reported, because it may have no task id yet."""


Step = (
    Http
    | Race
    | NextEvent
    | Pause
    | Now
    | UnixTime
    | Entropy
    | WriteJournal
    | ReadJournal
    | AcquireMutex
    | ReleaseMutex
    | OpenLock
    | InThread
    | Together
    | Tell
    | Done
)
type Flow[T] = Generator[Step, Any, T]


def flow_of(step: Step) -> Flow[Any]:
    return (yield step)
