"""Divides hash power among the miners of the next work round (market.md 11).

    cap_m = least + (greatest - least) min(Y_m / Y*, 1)          least <= p_m <= cap_m,  sum p_m <= mean x servers
    score = sum p_m Y_m

Here p_m is miner m's hash power, Y_m its reputation (`trust` in the code), and Y* the best reputation (`best_ppm`).
`least`, `mean` and `greatest` are the hash powers in `WorkParams`. A `Grant` is (server id, p_m), and a
`ServerReputation` is (server id, Y_m).

A work round is a race by proof of work for the first turn to publish a batch of payments. All servers would publish the
same batch, but they are not equally trusted with it. The score therefore measures the winner's expected reputation.

Any validator may propose grants. The highest score wins, unless a proposal uses the consortium's preferred policy. Ties
go to the earlier proposal. The built-in grants, which are proportional to reputation, count as the first one.
"""

from collections.abc import Sequence
from typing import NamedTuple

from edgora.market.mining.reputation import miner_of, reputation_ppm
from edgora.market.model.execution import Execution
from edgora.market.model.rules import MAX_POLICY_OCTETS, Refusal, require
from edgora.market.model.work_records import ProposedGrants
from edgora.wire.encoding.codec import from_u128, to_u128
from edgora.wire.market.transactions import Code
from edgora.wire.market.work import Grant, GrantsPayload, GrantsProposed, ServerReputation, WorkParams

BUILT_IN_POLICY = "proportional"


class ChosenGrants(NamedTuple):
    """The grants of a round and their origin. For the built-in grants, `proposer` is None."""

    proposer: int | None
    policy: str
    grants: tuple[Grant, ...]
    score: int


def eligible_miners(execution: Execution) -> tuple[ServerReputation, ...]:
    """The servers that may mine, each with its reputation. These are the validators that are not leaving."""
    servers = (server for server in execution.state.servers.values() if not server.leaving)
    return tuple(
        (s.id, reputation_ppm(miner_of(execution, s.id)))
        for s in servers
        if execution.validator_index(s.id) is not None
    )


def power_limit(params: WorkParams, trust: int) -> int:
    """The most hash power that this reputation allows."""
    return params.least + (params.greatest - params.least) * min(trust, params.best_ppm) // params.best_ppm


def power_budget(params: WorkParams, miner_count: int) -> int:
    """The most hash power that this many miners may get in total."""
    return params.mean * miner_count


def score(grants: Sequence[Grant], miners: Sequence[ServerReputation]) -> int:
    return sum(power * trust for (_, power), (_, trust) in zip(grants, miners, strict=True))


def built_in_grants(params: WorkParams, miners: Sequence[ServerReputation]) -> tuple[Grant, ...]:
    """Give each miner `params.least`, and share the rest of the budget by reputation, up to each miner's limit."""
    spare = power_budget(params, len(miners)) - params.least * len(miners)
    total = sum(trust for _, trust in miners) or 1
    return tuple(
        (server, min(params.least + spare * trust // total, power_limit(params, trust))) for server, trust in miners
    )


def check_proposal(params: WorkParams, miners: Sequence[ServerReputation], proposal: GrantsPayload) -> int:
    """Return the score of the proposed grants. Raises Refusal for the first rule that they break."""
    octets = len(proposal.policy.encode())
    require(1 <= octets <= MAX_POLICY_OCTETS, Code.POLICY_NAME, octets)
    servers = [server for server, _ in proposal.grants]
    require(servers == [server for server, _ in miners], Code.GRANTS_MINERS, len(miners))
    for (server, power), (_, trust) in zip(proposal.grants, miners, strict=True):
        max_power = power_limit(params, trust)
        require(params.least <= power <= max_power, Code.GRANT_LIMIT, server, params.least, max_power, power)
    total = sum(power for _, power in proposal.grants)
    max_total = power_budget(params, len(miners))
    require(total <= max_total, Code.GRANTS_BUDGET, total, max_total)
    return score(proposal.grants, miners)


def propose(execution: Execution, server: int, proposal: GrantsPayload, *, dry: bool) -> None:
    """Execute GRANTS: store a validator's proposal for the next work round. With `dry`, only check it."""
    params = execution.work_params
    round_ = execution.state.work_round
    if params is None or round_ is None:
        raise Refusal(Code.NO_WORK_ROUND)
    require(proposal.round == round_.number + 1, Code.GRANTS_ROUND, proposal.round, round_.number + 1)
    require(server not in execution.state.grant_proposals, Code.GRANTS_GIVEN, proposal.round)
    proposal_score = to_u128(check_proposal(params, round_.next_miners, proposal))
    if not dry:
        record = ProposedGrants(execution.state.next_order(), proposal.grants, proposal.policy, proposal_score)
        execution.state.grant_proposals.put(server, record)
        execution.emit(GrantsProposed(proposal.round, server, proposal.policy, proposal_score, proposal.grants))


def choose(execution: Execution, params: WorkParams, miners: Sequence[ServerReputation]) -> ChosenGrants:
    """Pick the best grants for the round that opens now, restricted to `miners`. Deletes all stored proposals."""
    last_round = execution.state.work_round
    # Proposals were scored against the reputations at the last round's opening, so the built-in grants are, too.
    ranked_miners = miners if last_round is None else last_round.next_miners
    best = _built_in_choice(params, ranked_miners)
    proposals = sorted(
        (execution.state.grant_proposals[server].order, server) for server in execution.state.grant_proposals.ordered()
    )
    for _, server in proposals:
        proposal = execution.state.grant_proposals[server]
        candidate = ChosenGrants(server, proposal.policy, proposal.grants, from_u128(proposal.score))
        if _rank(params, candidate) > _rank(params, best):
            best = candidate
        execution.state.grant_proposals.delete(server)
    miner_ids = {server for server, _ in miners}
    grants = tuple((server, power) for server, power in best.grants if server in miner_ids)
    if grants:
        return best._replace(grants=grants)
    # All earlier miners have left, and a round without grants would never end.
    return _built_in_choice(params, miners)


def _built_in_choice(params: WorkParams, miners: Sequence[ServerReputation]) -> ChosenGrants:
    grants = built_in_grants(params, miners)
    return ChosenGrants(proposer=None, policy=BUILT_IN_POLICY, grants=grants, score=score(grants, miners))


def _rank(params: WorkParams, chosen: ChosenGrants) -> tuple[bool, int]:
    """The higher rank wins: a proposal of the consortium's preferred policy comes first, then the score decides."""
    preferred = chosen.proposer is not None and bool(params.prefer) and chosen.policy == params.prefer
    return preferred, chosen.score
