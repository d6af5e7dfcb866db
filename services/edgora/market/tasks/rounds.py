"""Rounds of allocation: a round opens, validators propose plans, the best one takes effect (market.md 4).

A round opens if some task can be placed, and its instance is then fixed. The built-in greedy plan always competes.
- If no proposal could beat greedy by more than 0.1%, the round closes at once.
- Otherwise it takes proposals for `proposal_ms`, or until each validator has an accepted one.
- Between two rounds that take proposals, at least `round_ms` pass.
- A policy that is preferred without a floor decides alone. Its answer closes the round, and the next need not wait.

In a `rules.Table`, j is a task's index and i a server's; `T` holds durations and `W` values. A voter is a validator
that has proposed; a seller, a live server with its advert. Room is the fuel that a server can still take on; a task
uses up its weight of it. The source is the server with the input.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from typing import NamedTuple, cast

from msgspec.structs import replace

from edgora.market.model import rules
from edgora.market.model.execution import Execution
from edgora.market.model.records import RoundRecord, Task, Voter
from edgora.market.tasks import checkers, packs, soonest, sweeps, turns
from edgora.market.tasks.lifecycle import assign
from edgora.market.tasks.permits import may_sell
from edgora.market.tasks.placements import PlacementCache
from edgora.wire.encoding.codec import to_u128
from edgora.wire.market import events
from edgora.wire.market.instances import SOLE_NODE, LongInstance, LongOpenTask
from edgora.wire.market.transactions import (
    Allocation,
    Code,
    LiveServer,
    OfferFlag,
    OpenTask,
    Reason,
    RoundInstance,
    TaskState,
)
from edgora.wire.reasons import worth_numbers
from edgora.wire.units import Digest

__all__ = [
    "MAX_TRIES",
    "PlacementCache",
    "RoundCache",
    "build_round_cache",
    "close_due",
    "close_round",
    "next_opening_ms",
    "open_round",
    "placeable",
    "prepare_search",
    "propose",
    "try_proposal",
]

MAX_TRIES = 4
"""The number of proposals that one validator may make in one round, accepted or not."""
GREEDY = "greedy"
_FREE_REFUSALS = frozenset((Code.NO_ROUND, Code.WRONG_ROUND, Code.ALREADY_ACCEPTED, Code.TOO_MANY_TRIES))
"""Refusals that do not count as a try, because they say nothing about the plan."""


class RoundCache(NamedTuple):
    """Data derived from the open round's instance. It is cached in memory and is not part of the state."""

    table: rules.Table
    digest: Digest
    greedy: rules.Plan


def build_round_cache(instance: RoundInstance) -> RoundCache:
    table = rules.round_table(instance)
    return RoundCache(table, rules.instance_digest(instance), rules.greedy(table))


# ---- opening ---------------------------------------------------------------------------------------------------------


def placeable(
    execution: Execution, placements: PlacementCache, opening_ms: int, most: int = rules.MAX_ROUND_TASKS
) -> tuple[list[OpenTask], list[LiveServer]]:
    """Return the first `most` tasks that a round opening at `opening_ms` could place, and the live servers."""
    sellers = execution.sellers()
    rooms = [(rules.slot_weight(seller), rules.room_of(seller)) for seller in sellers]
    if all(room < max(1, min_weight) for min_weight, room in rooms):  # a task weighs at least one slot's share
        return [], sellers
    placements.drop_if_stale(execution, sellers)
    if turns.apply_to(execution, sellers):
        return turns.next_tasks(execution, placements, sellers, opening_ms, most), sellers
    start_ms = opening_ms + execution.params.proposal_ms + execution.params.slack_ms
    due_packs = packs.in_turns(execution, placements, sellers, opening_ms) if execution.rules.packs_give_way else None

    def if_it_fits(task: Task) -> OpenTask | None:
        offer = task.offer
        if due_packs is not None and offer.is_channel:
            return due_packs.get(task.offer_id)
        for index, time_ms in placements.servers_for(execution, task, sellers):
            min_weight, room = rooms[index]  # a task weighs at least that and its fuel limit, which is quicker to see
            may_fit = offer.fuel_limit <= room and min_weight <= room and start_ms + time_ms <= offer.deadline_ms
            if may_fit and rules.pair_weight(placements.open_task(task), sellers[index]) <= room:
                return placements.open_task(task)
        return None

    # Each task of a round costs its block a row, so a long queue fills a round no more than a short one can.
    return _in_order_of_arrival(execution, if_it_fits, min(most, 2 * sweeps.most_misses(execution))), sellers


def _in_order_of_arrival(
    execution: Execution, if_it_fits: Callable[[Task], OpenTask | None], most: int
) -> list[OpenTask]:
    state, found, count_by_ue = execution.state, list[OpenTask](), Counter[bytes]()

    def examine(task: Task) -> bool:
        """Add the task if it fits. Return whether that was tried in vain."""
        counts = not (execution.rules.packs_give_way and task.offer.is_channel)
        if len(found) == most or (counts and count_by_ue[task.offer.ue] >= rules.MAX_ROUND_PER_UE):
            return False
        if (seen := if_it_fits(task)) is not None:
            found.append(seen)
            count_by_ue[task.offer.ue] += counts
        return seen is None

    misses_left = sweeps.most_misses(execution)
    for order, offer_id in state.open:
        misses_left -= examine(state.tasks[offer_id])
        if len(found) == most or not misses_left:
            for task in sweeps.further_tasks(execution):
                if task.order > order:
                    examine(task)
            break
    return found


def open_round(execution: Execution, placements: PlacementCache) -> RoundCache | None:
    """Open a round if one is due. Return its `RoundCache` if the round stays open for proposals.

    Since rules version 2 a round closes at once if greedy's plan is unbeatable and no policy is preferred. Such rounds
    do not wait for `round_ms`. A round's size is limited, so the loop opens further rounds for the tasks that are left.
    """
    turns.pass_over_unwanted(execution, placements)
    round_cache = _open_rounds(execution, placements)
    # The search clears `placement_dirty` when it finds nothing more.
    sweeps.advance(execution, has_searched=round_cache is not None or not execution.state.placement_dirty)
    return round_cache


def _open_rounds(execution: Execution, placements: PlacementCache) -> RoundCache | None:
    params = execution.params
    is_due = execution.now_ms >= execution.state.meta.last_close_ms + params.round_ms
    always_propose = not execution.rules.instant_rounds or bool(params.prefer)
    while (is_due or not always_propose) and (instance := _next_instance(execution, placements)) is not None:
        round_cache = build_round_cache(instance)
        takes_proposals = always_propose or not rules.is_unbeatable(round_cache.table, round_cache.greedy)
        if takes_proposals and not is_due:
            return None
        execution.state.meta = replace(execution.state.meta, round=instance.round)
        execution.state.round = RoundRecord(instance, opened_ms=execution.now_ms, closes_ms=instance.now_ms)
        execution.emit(events.RoundOpened(instance, round_cache.digest, instance.now_ms))
        if takes_proposals:
            return round_cache
        close_round(execution, round_cache)
    return None


def prepare_search(execution: Execution, placements: PlacementCache, *, executed_last_block: bool) -> None:
    """Decide whether the next block searches for tasks to place, even if it changes nothing. Call it before that block.

    Before version 6 it does so only if the last block asked to be woken for a round. That can miss a task, but stored
    blocks and replicas of earlier releases miss it too. So a replica that did not execute the last block works out
    what that block had asked for.
    """
    state = execution.state
    if execution.rules.searches_every_block:
        state.placement_dirty = True
    elif not executed_last_block and _is_search_due(execution):
        opening_ms = next_opening_ms(execution, placements)
        state.placement_dirty = opening_ms is not None and 0 < state.meta.wake_ms <= opening_ms


def _is_search_due(execution: Execution) -> bool:
    """Whether a round could open.

    A pack also waits behind tasks, which stop counting when they end or their deadlines near. Nothing marks that.
    """
    state = execution.state
    has_packs_in_turns = execution.rules.packs_give_way and state.open_packs > 0
    return state.round is None and bool(state.open) and (state.placement_dirty or has_packs_in_turns)


def _next_instance(execution: Execution, placement_cache: PlacementCache) -> RoundInstance | None:
    """The instance of a round that opens now (its `now_ms` is the close); None if a round is open or no task fits."""
    state, params = execution.state, execution.params
    if not _is_search_due(execution):
        return None
    tasks, sellers = placeable(execution, placement_cache, execution.now_ms)
    state.placement_dirty = bool(tasks)  # False skips this search until a change could allow a placement
    if not tasks:
        return None
    if not turns.apply_to(execution, sellers):
        tasks = soonest.narrowed(execution, tasks, sellers)
    head = (state.meta.round + 1, execution.now_ms + params.proposal_ms, params.slack_ms)
    if not any(isinstance(task, LongOpenTask) for task in tasks):
        return RoundInstance(*head, tuple(tasks), tuple(sellers))
    long_tasks = tuple(_as_long(execution, task) for task in tasks)
    return LongInstance(*head, long_tasks, tuple(map(execution.as_long_seller, sellers)))


def _as_long(execution: Execution, task: OpenTask) -> LongOpenTask:
    if isinstance(task, LongOpenTask):
        return task
    long = cast(LongOpenTask, execution.as_open(execution.state.tasks[task.offer_id], long=True))
    return (
        replace(long, excluded=tuple(sorted({*long.excluded, *task.excluded}))) if execution.rules.standings else long
    )


def next_opening_ms(execution: Execution, placements: PlacementCache) -> int | None:
    """The time when the next round opens if no transaction arrives; None if a round is open or no task can be placed.

    Waiting does not make a task placeable, because deadlines only come closer. The caller handles the two exceptions: a
    ban expires, or a server's credit (the fuel that it may hold), lowered after a fault, is restored. A pack that
    waits behind a task is placed by the next block, at the latest by that in which the task expires.
    """
    if not _is_search_due(execution):
        return None
    opening_ms = execution.state.meta.last_close_ms + execution.params.round_ms
    if execution.rules.packs_give_way:
        opening_ms = max(opening_ms, execution.now_ms)  # what was in time then need not be so now
    tasks, _ = placeable(execution, placements, opening_ms, most=1)
    execution.state.placement_dirty = bool(tasks)
    return opening_ms if tasks else None


# ---- proposals -------------------------------------------------------------------------------------------------------


def _accepted_voters(execution: Execution) -> list[Voter]:
    """Validators with an accepted proposal, in ledger order."""
    return sorted((v for v in execution.state.voters.values() if v.pairs is not None), key=lambda v: v.order)


def try_proposal(execution: Execution, round_cache: RoundCache | None, server: int, allocation: Allocation) -> int:
    """Check a proposal without recording it, and return its value. Raises Refusal if the round would not accept it."""
    if round_cache is None:
        raise rules.Refusal(Code.NO_ROUND)
    voter = execution.state.voters.get(server) or Voter(server)
    rules.require(voter.pairs is None, Code.ALREADY_ACCEPTED)
    rules.require(voter.tries < MAX_TRIES, Code.TOO_MANY_TRIES, MAX_TRIES)
    earlier = _accepted_voters(execution)
    if execution.params.prefer and allocation.policy == execution.params.prefer:
        if execution.rules.shared_preference and _has_sole_policy(execution):
            earlier = []  # an equal plan backs the first one
        elif execution.rules.preferred_duplicates:  # a rival's copy has no preference, and could lose
            earlier = [other for other in earlier if other.policy == allocation.policy]
    return rules.check_proposal(
        round_cache.table,
        round_cache.digest,
        allocation,
        greedy_value=round_cache.greedy.value,
        floor_bps=execution.params.floor_bps,
        accepted={other.server: other.pairs for other in earlier if other.pairs is not None},
    )


def propose(execution: Execution, round_cache: RoundCache | None, server: int, allocation: Allocation) -> None:
    """Accept a proposal or raise Refusal. Either uses up one of the validator's tries, except for `_FREE_REFUSALS`."""
    try:
        value = try_proposal(execution, round_cache, server, allocation)
    except rules.Refusal as refusal:
        round_ = execution.state.round
        if round_ is not None and refusal.code not in _FREE_REFUSALS:
            voter = execution.state.voters.get(server) or Voter(server)
            policy = allocation.policy[: rules.MAX_POLICY_OCTETS]
            if execution.rules.policy_bytes:
                policy = policy.encode()[: rules.MAX_POLICY_OCTETS].decode(errors="ignore")
            part = events.RefusedPart(server, policy, refusal.reason)
            execution.state.voters.put(server, replace(voter, tries=voter.tries + 1, refused=(*voter.refused, part)))
            execution.emit(events.ProposalRefused(round_.instance.round, server, part.policy, refusal.reason))
        raise
    voter = execution.state.voters.get(server) or Voter(server)
    execution.state.voters.put(
        server,
        replace(
            voter,
            tries=voter.tries + 1,
            order=execution.state.next_order(),
            pairs=allocation.pairs,
            value=to_u128(value),
            bound=allocation.bound,
            policy=allocation.policy,
            solver_ms=allocation.solver_ms,
        ),
    )
    execution.emit(
        events.ProposalAccepted(
            allocation.round,
            server,
            allocation.policy,
            to_u128(value),
            allocation.bound,
            len(allocation.pairs),
            allocation.solver_ms,
        )
    )


# ---- close -----------------------------------------------------------------------------------------------------------


class _Candidate(NamedTuple):
    """A plan that competes at the close. For greedy's plan, `server` and `voter` are None."""

    server: int | None
    policy: str
    plan: rules.Plan
    dropped: int  # the number of pairs that went stale while the round was open
    voter: Voter | None


def close_due(execution: Execution, round_cache: RoundCache | None = None) -> bool:
    round_, voters = execution.state.round, _accepted_voters(execution)
    if round_ is None:
        return False
    if execution.now_ms >= round_.closes_ms or len(voters) >= execution.validators:
        return True
    if round_cache is None or not _has_sole_policy(execution):
        return False
    named = [voter for voter in voters if voter.policy == execution.params.prefer]
    full = [voter for voter in named if _is_full(round_cache.table, voter.pairs or ())]
    if execution.rules.shared_preference and len(full) > execution.f:
        return True  # one of them is honest, and no plan of less value beats its plan
    return any(_is_credible(execution, voter, round_cache) for voter in full)


def _is_credible(execution: Execution, voter: Voter, round_cache: RoundCache) -> bool:
    """Any validator can use the policy's name. By answering first it must neither stop the market nor take the work."""
    if voter.server == SOLE_NODE and execution.state.preference is None:
        return True  # the founders' policy may be a study's, which runs only once
    return rules.plan_value(round_cache.table, voter.pairs or ()) >= round_cache.greedy.value


def _has_sole_policy(execution: Execution) -> bool:
    return execution.rules.prompt_rounds and bool(execution.params.prefer) and not execution.params.floor_bps


def _is_full(table: rules.Table, pairs: rules.Pairs) -> bool:
    """Whether no further task fits beside the plan."""
    return set(rules.greedy(table, first=pairs).pairs) <= set(pairs)


def _drop_stale_pairs(execution: Execution, table: rules.Table, pairs: rules.Pairs) -> rules.Plan:
    """Return the plan without the tasks that are no longer OPEN, or that their server can no longer run in time."""
    valid_pairs = []
    for j, server in pairs:
        open_task = table.instance.tasks[j]
        task = execution.state.tasks.get(open_task.offer_id)
        done_ms = execution.now_ms + table.T[j][table.place[server]] + execution.params.slack_ms
        if task is None or task.state != TaskState.OPEN or done_ms > open_task.deadline_ms:
            continue
        if not may_sell(execution, server):
            continue
        offer = task.offer
        if offer.flags & OfferFlag.MEMBERS and not execution.counts(server):  # its admission has ended meanwhile
            continue
        engine = execution.engines().get(offer.runtime)
        if not execution.is_long(offer) or execution.can_run(execution.state.servers[server], offer, engine):
            valid_pairs.append((j, server))
    return rules.Plan(tuple(valid_pairs), rules.plan_value(table, valid_pairs))


def _candidates(execution: Execution, round_cache: RoundCache) -> list[_Candidate]:
    """Greedy first, then the accepted proposals in ledger order."""
    plans: list[tuple[int | None, str, rules.Pairs, Voter | None]] = [(None, GREEDY, round_cache.greedy.pairs, None)]
    plans += [(v.server, v.policy, v.pairs, v) for v in _accepted_voters(execution) if v.pairs is not None]
    candidates = []
    for server, policy, pairs, voter in plans:
        plan = _drop_stale_pairs(execution, round_cache.table, pairs)
        candidates.append(_Candidate(server, policy, plan, len(pairs) - len(plan.pairs), voter))
    return candidates


def _pick_winner(execution: Execution, candidates: Sequence[_Candidate]) -> _Candidate:
    """Pick the winning plan. The criteria, in order: preferred policy, higher value, more pairs, earlier candidate."""
    preferred = [each for each in candidates if each.server is not None and each.policy == execution.params.prefer]
    if execution.state.preference is not None and _has_sole_policy(execution) and len(preferred) <= execution.f:
        # All of them may be faulty, and no floor limits the harm.
        greedy = candidates[0].plan
        preferred = [
            each for each in preferred if (each.plan.value, len(each.plan.pairs)) >= (greedy.value, len(greedy.pairs))
        ]

    def rank(candidate: _Candidate) -> tuple[bool, int, int]:
        return candidate in preferred, candidate.plan.value, len(candidate.plan.pairs)

    return max(candidates, key=rank)  # of equal ones, `max` returns the first


def close_round(execution: Execution, round_cache: RoundCache) -> None:
    """Close the open round and assign tasks according to the winning plan."""
    round_, table = execution.state.round, round_cache.table
    assert round_ is not None
    candidates = _candidates(execution, round_cache)
    least = len(candidates[0].plan.pairs) if turns.bind_plans(execution, round_) else 0
    winner = _pick_winner(execution, [each for each in candidates if len(each.plan.pairs) >= least])
    at_once = round_.opened_ms == execution.now_ms
    execution.emit(_closed_event(execution, table, candidates, winner, at_once=at_once))
    for j, server in winner.plan.pairs:
        i = table.place[server]
        task = execution.state.tasks[table.instance.tasks[j].offer_id]
        assign(execution, task, server, round_.instance.round, table.weight[j][i], table.T[j][i])
    for j, _ in winner.plan.pairs:  # checkers get the room that the plan leaves
        checkers.name(execution, execution.state.tasks[table.instance.tasks[j].offer_id])
    for server in execution.state.voters.ordered():
        execution.state.voters.delete(server)
    execution.state.round = None
    if not at_once and not (_has_sole_policy(execution) and winner.policy == execution.params.prefer):
        execution.state.meta = replace(execution.state.meta, last_close_ms=execution.now_ms)
    execution.state.placement_dirty = True


def _closed_event(
    execution: Execution, table: rules.Table, candidates: Sequence[_Candidate], winner: _Candidate, *, at_once: bool
) -> events.RoundClosed:
    """Build the event that reports the round's winner and how the other plans compare."""
    bounds = [int.from_bytes(c.voter.bound, "big") for c in candidates if c.voter and c.voter.bound is not None]
    if at_once:
        bounds = [winner.plan.value * 1_001 // 1_000]  # proved when the round opened: within 0.1%
    valid_bounds = [bound for bound in bounds if bound >= winner.plan.value]
    accepted = tuple(
        events.ProposalPart(
            c.voter.server, c.policy, _wei(c.plan.value), len(c.plan.pairs), c.dropped, c.voter.bound, c.voter.solver_ms
        )
        for c in candidates
        if c.voter is not None
    )
    return events.RoundClosed(
        table.instance.round,
        winner.server,
        winner.policy,
        _wei(winner.plan.value),
        _wei(candidates[0].plan.value),  # greedy's
        to_u128(min(valid_bounds)) if valid_bounds else None,
        len(bounds) - len(valid_bounds),
        accepted,
        tuple(part for voter in execution.state.voters.values() for part in voter.refused),
        _explain_choices(table, winner.plan.pairs),
    )


def _wei(value: int) -> bytes:
    """Encode a value for an event. The field is unsigned, so a negative value becomes 0."""
    return to_u128(max(0, value))


def _explain_choices(table: rules.Table, pairs: rules.Pairs) -> tuple[events.Choice, ...]:
    """For each task of the round, report the chosen server and why the three best alternatives lost."""
    chosen = dict(pairs)
    room_left = list(table.room)
    for j, server in pairs:
        room_left[table.place[server]] -= table.weight[j][table.place[server]]
    choices = []
    for j, task in enumerate(table.instance.tasks):
        executor = chosen.get(j)
        value = table.W[j][table.place[executor]] if executor is not None else None
        ranked = sorted(  # allowed servers first, then by falling value
            (not table.ok[j][i], -table.W[j][i], other) for i, other in enumerate(table.ids) if other != executor
        )
        alternatives = tuple(
            events.Alternative(other, _wei(-negated_value), _why_not_chosen(table, j, other, value, room_left))
            for _, negated_value, other in ranked[:3]
        )
        choices.append(events.Choice(task.offer_id, executor, alternatives))
    return tuple(choices)


def _why_not_chosen(table: rules.Table, j: int, server: int, chosen_value: int | None, room_left: list[int]) -> Reason:
    """Explain why task `j` did not go to `server`.

    `chosen_value` is the value of the task's chosen pair, if any. `room_left` is each server's room after the plan.
    """
    instance = table.instance
    task = instance.tasks[j]
    i = table.place[server]
    source = instance.servers[table.place[task.source]] if task.source in table.place else None
    obstacle = rules.exclusion(
        task, instance.servers[i], source, now_ms=instance.now_ms, slack_ms=instance.slack_ms, room=table.room[i]
    )
    if obstacle is not None:
        return obstacle
    pair_value, weight = table.W[j][i], table.weight[j][i]
    if chosen_value is not None and pair_value < chosen_value:
        return Reason("LESS_VALUE", "", worth_numbers(pair_value, chosen_value))
    if weight > room_left[i]:
        return Reason("ROOM_TAKEN", "", (weight, max(0, room_left[i])))
    return Reason("NOT_CHOSEN", "", worth_numbers(pair_value))
