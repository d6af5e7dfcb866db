"""Selects a task's witness, and the auditors that compute the task again (market.md 5).

The witness is a server that reveals a random number in a DRAW transaction. That number decides whether there is an
audit. A "draw" in lower case is one selection of auditors; a second draw follows if the first gives no verdict. The
executor ran the task, and the source is the server that its UE uploaded to. "Version" is that of the ledger's rules.
"""

from msgspec.structs import replace

from edgora.market.model.execution import Execution
from edgora.market.model.records import Audit, Auditor, Server, Task
from edgora.market.model.rules import pair_weight, run_ms
from edgora.market.tasks.checks import audit_time_ms
from edgora.wire.encoding.hashing import keccak
from edgora.wire.market import events
from edgora.wire.market.transactions import ResultCode

__all__ = ["draw_auditors", "hash_to_int", "witness_of"]

_OFFLINE_GRACE_MS = 60_000
"""The minimum duration of a second draw, and the duration of a draw without auditors. `audit_max_ms` caps it."""


def hash_to_int(digest: bytes) -> int:
    """Read a hash as a random number."""
    return int.from_bytes(digest, "big")


def witness_of(execution: Execution, task: Task) -> int | None:
    """Pick the witness by the hash of the offer id: a live server other than executor and source, or else None."""
    live = execution.live()
    if not live:
        return None
    first = hash_to_int(keccak(task.offer_id)) % len(live)
    for offset in range(len(live)):
        server = live[(first + offset) % len(live)]
        if server.id not in {task.executor, task.offer.source}:
            return server.id
    return None


def _eligible_auditors(execution: Execution, task: Task, audit: Audit, seed: bytes) -> list[Server]:
    """The servers that can audit the task, starting at the one that `seed` selects. The source comes last."""
    # Since version 2 the seed selects among live servers only. Among all servers, it would favour a server whose
    # predecessors in the list have left.
    servers = execution.live() if execution.version >= 2 else list(execution.state.servers.values())
    first = hash_to_int(seed) % max(1, len(servers))
    # Since version 2 an auditor whose filing (its report) says that it got no key to the input may be drawn again.
    already_filed = {
        a.server
        for a in audit.auditors
        if a.filing is not None and (execution.version < 2 or a.filing.code != ResultCode.NO_KEY)
    }
    eligible = []
    for server in servers[first:] + servers[:first]:
        if server.id != task.executor and server.id not in already_filed and execution.is_live(server):
            fuel = task.offer.fuel_limit
            speed = execution.as_seller(server).speed
            if run_ms(fuel, speed) <= audit_time_ms(execution, fuel, speed):
                eligible.append(server)
    return sorted(eligible, key=lambda server: server.id == task.offer.source)


def draw_auditors(execution: Execution, task: Task, number: int, seed: bytes, witness: int | None) -> None:
    """Assign the audit to the first eligible servers and reserve capacity for it on each.

    `number` is the draw's number, 1 or 2. `witness` is the server whose DRAW gave `seed`; None if a block hash gave it.
    """
    audit = task.audit
    assert audit is not None
    drawn = []
    for server in _eligible_auditors(execution, task, audit, seed)[: execution.params.auditors]:
        seller = execution.as_seller(server)
        weight = pair_weight(execution.as_open(task), seller)
        duration_ms = audit_time_ms(execution, task.offer.fuel_limit, seller.speed)
        if number == 2 and execution.version >= 2:
            duration_ms = max(duration_ms, _offline_grace_ms(execution))
        by_ms = execution.now_ms + duration_ms
        drawn.append(Auditor(server.id, number, by_ms, weight))
        execution.state.put_server(replace(server, used=server.used + weight))
    ends_ms = max((a.by_ms for a in drawn), default=execution.now_ms + _offline_grace_ms(execution))
    audit = replace(audit, number=number, seed=seed, ends_ms=ends_ms, auditors=(*audit.auditors, *drawn))
    execution.state.put_task(replace(task, audit=audit))
    drawn_parts = tuple(events.AuditorDrawn(a.server, a.by_ms) for a in drawn)
    execution.emit(events.AuditDrawn(task.offer_id, number, witness, audited=True, auditors=drawn_parts))


def _offline_grace_ms(execution: Execution) -> int:
    """The time to wait for offline servers to come back: the executor, which has the input's key, or auditors."""
    return (
        execution.params.audit_max_ms
        if execution.version < 2
        else min(execution.params.audit_max_ms, _OFFLINE_GRACE_MS)
    )
