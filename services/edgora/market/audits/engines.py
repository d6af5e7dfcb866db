"""Takes work from a server that no longer has its engine, without blaming it (market.md 2)."""

from msgspec.structs import replace

from edgora.market.audits.verdicts import close_auditors, evaluate_filings
from edgora.market.model.execution import FORGIVE_MS, Execution
from edgora.market.model.records import DroppedEngines, Server
from edgora.market.tasks import lifecycle, standing
from edgora.wire.market import events
from edgora.wire.market.transactions import TaskState


def release_work(execution: Execution, server: Server) -> None:
    """Release a server, whose new terms are in the state, from the runs and audits that it can no longer do.

    It then cannot list those engines for a while. Otherwise two adverts would rid it of any work that it dislikes.
    """
    state, terms = execution.state, execution.terms_of(server)
    dropped = set()
    for task in sorted((state.tasks[i] for i in state.assigned | state.in_audit), key=lambda task: task.order):
        engine = execution.engine_of(task)
        if terms.engine(task.offer.runtime) == engine:
            continue
        if task.state == TaskState.ASSIGNED and task.executor == server.id:
            dropped.add(engine)
            if task.run.cancel_ms:
                lifecycle.end_cancelled(execution, task)
            elif execution.rules.standings and not (execution.counts(server.id) or task.reopened):
                standing.avoid_for_user(execution, task)
                # Or strangers could pass it from one to the next. The server stays live, since it may be the source.
                moved = replace(task, reopened=True, excluded=tuple(sorted((*task.excluded, server.id))))
                lifecycle.take_back(execution, moved, "ENGINE_CHANGED")
            else:
                lifecycle.take_back(execution, task, "ENGINE_CHANGED")
        elif task.audit is not None and (drawn := [a for a in task.audit.auditors if a.server == server.id]):
            dropped.add(engine)
            if not drawn[-1].closed:
                execution.emit(events.AuditDropped(task.offer_id, server.id))
                evaluate_filings(execution, close_auditors(execution, task, {server.id}))
    if dropped:
        earlier = state.dropped_engines.get(server.id)
        if earlier is not None and earlier.until_ms > execution.now_ms:
            dropped.update(earlier.engines)
        state.dropped_engines.put(server.id, DroppedEngines(tuple(sorted(dropped)), execution.now_ms + FORGIVE_MS))
