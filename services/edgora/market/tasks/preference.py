"""The preferred policies, which a quorum can change (market.md 4)."""

from msgspec.structs import replace

from edgora.market.model.execution import Execution
from edgora.market.model.rules import BASIS_POINTS, MAX_POLICY_OCTETS, require
from edgora.wire.consortium.genesis import work_params
from edgora.wire.market.transactions import Code
from edgora.wire.market.votes import Preference


def in_force(execution: Execution) -> Preference:
    params, work = execution.params, execution.work_params
    return Preference(params.prefer, params.floor_bps, work.prefer if work else "")


def open_votes(execution: Execution) -> dict[int, Preference]:
    """The votes of today's validators that lack a quorum, by server id."""
    votes = execution.state.preference_votes
    return {server: votes[server] for server in votes.ordered() if execution.validator_index(server) is not None}


def vote(execution: Execution, validator: int, wanted: Preference, *, dry: bool) -> None:
    """Execute PREFER. A quorum of equal votes decides. A validator's vote replaces its earlier one."""
    name_bytes = max(len(name.encode()) for name in (wanted.policy, wanted.grants_policy))
    require(name_bytes <= MAX_POLICY_OCTETS, Code.POLICY_NAME, name_bytes)
    require(wanted.floor_bps <= BASIS_POINTS, Code.FLOOR_RANGE, wanted.floor_bps)
    require(execution.has_work_rounds or not wanted.grants_policy, Code.NO_WORK_ROUNDS)
    if dry:
        return
    state = execution.state
    state.preference_votes.put(validator, None if wanted == state.preference else wanted)
    if sum(other == wanted for other in open_votes(execution).values()) >= execution.q:
        for server in state.preference_votes.ordered():
            state.preference_votes.delete(server)
        state.preference = wanted
        load(execution)


def load(execution: Execution) -> None:
    """Make the execution's parameters follow the state. Call it whenever the state's preference may have changed."""
    params, work = execution.genesis.market, work_params(execution.genesis)
    if (voted := execution.state.preference) is not None:
        params = replace(params, prefer=voted.policy, floor_bps=voted.floor_bps)
        work = work and replace(work, prefer=voted.grants_policy)
    execution.params, execution.work_params = params, work
