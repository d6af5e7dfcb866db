"""Lets another solver decide the instance of a live decision. It runs in the process of `short_runner`, without a bus."""

import time
from collections.abc import Callable
from dataclasses import replace

import msgspec

from edgora.allocator import papers
from edgora.allocator.allocd.jobs.requests import Name, read_request
from edgora.allocator.comparisons import with_grants, with_plan, with_round
from edgora.allocator.fleet.instances import instance_text, unpack_instance
from edgora.allocator.fleet.mining import MinerFactory, SlotInstance, SlotObservation
from edgora.allocator.fleet.plan_messages import PlanRequest
from edgora.allocator.fleet.radio_plan import solve_plan
from edgora.allocator.formats.arrays import StrictStruct
from edgora.allocator.live import LiveRound, propose_grants
from edgora.allocator.policies import live_policy
from edgora.wire import rest
from edgora.wire.errors import Refused
from edgora.wire.market.instances import AnyInstance
from edgora.wire.market.work import GrantsInstance

_ROUND_S = 1.0
_PLAN_S = 20.0
_SLOT = SlotInstance(f"0x{1:040x}", 0.5, SlotObservation(100.0, 0.0, channel_good=True, load_level=0))
EXAMPLE = {
    "solver": "myopic",
    "decision": {"paper": "privacy", "algorithm": "DRLO", "kind": "slot", "number": 0, "time_ms": 0, "value": None}
    | {"measure": "reward of a slot", "instance": {"data": instance_text(_SLOT), "solvers": ["myopic"]}},
}


class RedecideRequest(StrictStruct, frozen=True):
    """A decision with its instance, and one of that instance's `solvers`."""

    decision: rest.Decision
    solver: Name


def redecide(body: bytes) -> bytes:
    """Return the `rest.Decision` that the solver would have made. Raises Refused or NotFound."""
    request = read_request(body, RedecideRequest, "the body")
    decision, solver = request.decision, request.solver
    solvers = papers.paper(decision.paper, "decision.paper").live_solvers
    if solver not in solvers:
        detail = f"{solver!r} decides no live instance of {decision.paper}"
        raise Refused(detail, field="solver", fix=f"use one of {', '.join(solvers)}")
    policy = papers.policy_name(decision.paper, solver)
    made = _KINDS[decision.kind](decision, policy)
    return msgspec.json.encode(replace(made, algorithm=policy, proposer=None, until_ms=None, instance=None))


def _timed(decide: Callable[[], rest.Decision]) -> rest.Decision:
    decide()  # the first call also loads libraries and weights, as a live policy does before its first round
    started_s, used_s = time.perf_counter(), time.process_time()
    return _with_own_time(decide(), time.perf_counter() - started_s, used_s)


def _with_own_time(made: rest.Decision, wall_s: float, used_before_s: float) -> rest.Decision:
    """The processor's time leaves out the waits on a busy host. The wall's is less if several threads have worked."""
    return replace(made, solver_ms=1000 * min(wall_s, time.process_time() - used_before_s))


def _round(decision: rest.Decision, name: str) -> rest.Decision:
    live, policy = LiveRound(unpack_instance(decision, AnyInstance)), live_policy(name)
    return _timed(lambda: with_round(decision, live, policy.propose(live, _ROUND_S).plan))


def _grants(decision: rest.Decision, name: str) -> rest.Decision:
    instance, policy = unpack_instance(decision, GrantsInstance), live_policy(name)
    return _timed(lambda: with_grants(decision, instance, propose_grants(instance, policy, _ROUND_S)))


def _plan(decision: rest.Decision, name: str) -> rest.Decision:
    request = unpack_instance(decision, PlanRequest)
    used_s = time.process_time()
    plan = solve_plan(msgspec.structs.replace(request, policy=name, settings={}, budget_s=_PLAN_S))
    if plan.fallback:
        raise Refused(plan.fallback, field="solver", fix="try another solver")
    return _with_own_time(with_plan(decision, plan), plan.wall_s, used_s)


def _slot(decision: rest.Decision, name: str) -> rest.Decision:
    slot: SlotInstance = unpack_instance(decision, SlotInstance)
    miners: MinerFactory = papers.load_part(decision.paper, "mining", "decision.paper")
    solver = name.rpartition(":")[2]
    if hasattr(miners, "needs_training") and miners.needs_training(solver, slot.beta):
        raise Refused(f"{solver} has no weights for beta {slot.beta:g}", field="solver", fix="try another solver")
    miner = miners.create_miner(solver, slot.beta)

    def decide() -> rest.Decision:
        is_sent = miner.should_offload(slot.observation)
        reward = miner.payoff(slot.observation, offloaded=is_sent).reward
        return replace(decision, value=reward, placements=[rest.Placement(ue=slot.ue, share=float(is_sent))])

    return _timed(decide)


_KINDS = {"round": _round, "grants": _grants, "plan": _plan, "slot": _slot}
