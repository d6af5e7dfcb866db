"""Admits servers that are no validators to audit, and revokes that (market.md 5)."""

from edgora.market.model.execution import Execution
from edgora.market.model.records import AdmissionRecord
from edgora.market.model.rules import require
from edgora.wire.market import events
from edgora.wire.market.transactions import Admit, Code


def vote(execution: Execution, validator: int, given: Admit, *, dry: bool) -> None:
    """Execute ADMIT. A quorum of votes changes a server's admission; a vote for what holds withdraws an earlier one."""
    state = execution.state
    server = state.servers.get(given.server)
    require(server is not None and server.registered, Code.ADMIT_UNKNOWN, given.server)
    if dry:
        return
    record = state.admissions.get(given.server) or AdmissionRecord()
    votes = {voter for voter in record.votes if voter != validator and execution.validator_index(voter) is not None}
    if given.admitted != record.admitted:
        votes.add(validator)
    if len(votes) < execution.q:
        state.admissions.put(given.server, AdmissionRecord(record.admitted, tuple(sorted(votes))))
        return
    state.admissions.put(given.server, AdmissionRecord(not record.admitted))
    state.placement_dirty = True
    execution.emit(events.AdmissionChanged(given.server, not record.admitted))
