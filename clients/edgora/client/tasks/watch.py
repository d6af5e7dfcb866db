"""Follow a task's state on the ledger, even if a node is down, behind or lying.

A `Flow` is a generator that yields steps for the client to perform (see `steps`). Up to f validators may lie.
"""

from collections.abc import Callable
from contextlib import suppress

from edgora.client.account.session import Session, connect, leave_if_cut_off
from edgora.client.keys.trust import hex0x
from edgora.client.network.nodes import PROBE_TIMEOUT_MS, decode_reply, get, weak_quorum_size
from edgora.client.network.steps import Flow, Http, NextEvent, Pause, Reply, Tell, TimeOnline, Unreachable, WriteJournal
from edgora.client.network.turns import Turns
from edgora.client.tasks.inputs import upload_to_executor
from edgora.wire import rest
from edgora.wire.errors import NotFound, Unavailable, Unknown
from edgora.wire.market.transactions import OfferFlag, TaskState

PAST_ASSIGNED = frozenset(state.name for state in TaskState) - {"OPEN", "ASSIGNED"}
"""The states after OPEN and ASSIGNED, in which the task no longer waits for an executor's result."""
NO_RESULT_STATES = frozenset(("LATE", "FAILED", "DISPUTED", "EXPIRED", "CANCELLED", "REFUNDED"))
"""The states in which the task has no result to deliver."""
_FINAL_STATES = frozenset(("SETTLED", "REFUNDED"))
_NOT_FOUND_RETRY_MS = 20_000
"""How long NotFound is retried for an accepted task, because the nodes may be behind."""
_PROGRESS_MS = 500
"""The least time between two questions for progress. A short task is never asked."""
_IN_GRACE = "its audit waits for server "
"""How the sentence of the reason GRACE begins. A task has a reason's code only once it has ended."""


class EndReports:
    """Counts the nodes that report that a task ended without a result. Such a report comes without a proof.

    The client believes the report once f + 1 nodes make it, or all nodes that answer.
    """

    def __init__(self, session: Session) -> None:
        self._session = session
        self._reporters: set[str] = set()
        self._uncontested = False
        """Whether the latest answer was such a report, and not a denial."""

    def record_denial(self) -> None:
        """Record that a node reported the task as still in progress."""
        self._uncontested = False

    def record_report(self, node: str | None = None) -> bool:
        """Record the report of a node, by default the first, and return whether the reports now suffice."""
        node = node or self._session.first_node
        unanimous = self._uncontested and node in self._reporters  # nodes are asked in turn, so all have been asked
        self._reporters.add(node)
        self._uncontested = True
        return unanimous or self.is_certain

    @property
    def is_certain(self) -> bool:
        return self._session.count_distinct(self._reporters) >= weak_quorum_size(self._session)


def retry_not_found[T](make_flow: Callable[[], Flow[T]], patience_ms: int) -> Flow[T]:
    """Run `make_flow()`, a query about an accepted task, and retry on NotFound for a while.

    The node that accepted the task may be down, and the other nodes may be behind.
    """
    start_ms = yield TimeOnline()
    while True:
        try:
            return (yield from make_flow())
        except NotFound:
            if (yield TimeOnline()) - start_ms > min(_NOT_FOUND_RETRY_MS, patience_ms):
                raise
            yield Pause(500)


def has_result(state: rest.Task) -> bool:
    return state.result is not None and state.result.cipher_digest is not None


def has_ended_empty(state: rest.Task) -> bool:
    """A stalled pack counts too, since another server repeats it sooner than its audit would end."""
    is_empty = state.state in NO_RESULT_STATES or (state.state in PAST_ASSIGNED and not has_result(state))
    return is_empty or is_stalled_pack(state)


def is_stalled_pack(state: rest.Task) -> bool:
    """Whether a channel's pack cannot be checked until a server comes back, which may take half an hour."""
    flags = OfferFlag.CHANNEL | OfferFlag.VERIFY
    return state.why.startswith(_IN_GRACE) and state.offer.flags & flags == flags


def timeout_error(state: rest.Task, patience_ms: int) -> Unknown:
    return Unknown(f"task {state.id} is {state.state} after {patience_ms} ms: {state.why}", field="task")


def finish(session: Session, task: bytes, patience_ms: int | None = None) -> Flow[rest.Task]:
    """Wait until the task is paid (SETTLED) or REFUNDED, and return its final state.

    Raises Unknown if that takes longer than `patience_ms`. By default that is ten minutes, or as long as this
    consortium's batch and chain may take.
    """
    state = yield from wait_until_final(session, task, patience_ms)
    yield WriteJournal(task, state.state.lower(), {"amount": state.amount})
    return state


def wait_until_final(session: Session, task: bytes, patience_ms: int | None) -> Flow[rest.Task]:
    """Like `finish`, but leave the journal alone."""
    if patience_ms is None:
        if session.trust is None:
            yield from connect(session)
        params = session.known()[0].genesis.market
        patience_ms = max(600_000, params.batch_ms + params.margin_ms)
    return (yield from watch(session, task, _FINAL_STATES, patience_ms))


def watch(session: Session, task: bytes, until_states: frozenset[str], patience_ms: int) -> Flow[rest.Task]:
    """Follow a task's events until its state is in `until_states`, and report as progress why the task is waiting.

    After a second without an event another node is asked, so that no single node can hide the task's progress.
    """
    path = f"/v1/tasks/{hex0x(task)}"
    last_event_id = 0
    last_why = ""
    start_ms = yield TimeOnline()
    event_node = session.first_node
    end_reports, turns = EndReports(session), Turns(session)
    executor: int | None = None
    progress_ms = start_ms
    while True:
        state = yield from retry_not_found(lambda: turns.run(get(session, path, rest.Task)), patience_ms)
        is_running = state.state == "ASSIGNED" and state.offer.long is not None
        if is_running:  # `why` only estimates how far it is, and the executor knows
            if state.executor != executor:
                executor = state.executor
                yield Tell("assigned", f"server {executor} has it")
            if session.reports_progress and (yield TimeOnline()) - progress_ms >= _PROGRESS_MS:
                progress_ms = yield TimeOnline()
                yield from _tell_progress(session, path)
        elif state.why != last_why:
            last_why = state.why
            yield Tell(state.state.lower(), last_why)
        if state.state in until_states:
            if has_result(state):
                return state
            believed = end_reports.record_report(turns.last_node)  # one node's word is not enough
            if believed:
                return state
            turns.next()
            continue
        end_reports.record_denial()
        if (yield TimeOnline()) - start_ms > patience_ms:
            raise timeout_error(state, patience_ms)
        yield from leave_if_cut_off(session, start_ms)
        yield from upload_to_executor(session, state)  # acts only if an earlier executor could not get the input
        event = yield NextEvent(f"{event_node}{path}/events", last_event_id, wait_ms=1_000)
        if event is None or isinstance(event, Unreachable):
            turns.next()
            if isinstance(event, Unreachable) or event_node in session.demoted:  # a demoted node is asked last
                event_node = turns.first_node
                yield Pause(200)
        else:
            last_event_id = event.id
            turns.go_to(event_node)  # it has the news
            yield Tell(event.type, "", event)


def _tell_progress(session: Session, path: str) -> Flow[None]:
    """Report how far the executor is. That is only its own word, and the task goes on without it."""
    url = f"{session.first_node}{path}/progress"
    reply = yield Http("GET", url, headers=session.headers, timeout_ms=PROBE_TIMEOUT_MS)
    if isinstance(reply, Reply) and reply.status == 200:
        with suppress(Unavailable):
            yield Tell("running", decode_reply(reply, rest.TaskProgress).sentence)
