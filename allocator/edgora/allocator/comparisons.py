"""Describes a live decision as a `rest.Decision`, with the value that the paper's baseline has on the same instance.

The baseline runs after the decision has been sent. If it cannot run, its value is null.
"""

import math
import time
from collections.abc import Callable
from dataclasses import replace
from functools import cache

import msgspec
import numpy as np

from edgora.allocator import papers
from edgora.allocator.fleet.instances import pack_instance
from edgora.allocator.fleet.plan_messages import PlanRequest, RadioPlan
from edgora.allocator.fleet.radio_plan import solve_plan
from edgora.allocator.live import LivePolicy, LiveRound, propose_grants
from edgora.allocator.policies import live_policy, paper_of
from edgora.allocator.table import REJECTED, Plan
from edgora.wire import rest
from edgora.wire.errors import EdgoraError
from edgora.wire.market.transactions import Allocation, RoundInstance
from edgora.wire.market.work import PPM, GrantsInstance, GrantsPayload

_BASELINE_S = 0.1
"""A baseline's budget for a round. The next round waits for it."""
_WEI_PER_GWEI = 10**9


def describe_answer(
    instance: RoundInstance | GrantsInstance, answer: Allocation | GrantsPayload, proposer: int
) -> rest.Decision | None:
    """Describe the proposal of a validator's allocator. Return None if its policy belongs to no paper."""
    name = paper_of(answer.policy)
    if name is None:
        return None
    paper = papers.paper(name)
    baseline = papers.policy_name(name, paper.baseline) if paper.baseline else None
    common = rest.Decision(
        paper=name,
        algorithm=answer.policy,
        kind="grants" if isinstance(answer, GrantsPayload) else "round",
        number=instance.round,
        time_ms=time.time_ns() // 1_000_000,
        measure="",
        value=None,
        baseline=baseline,
        proposer=proposer,
        instance=pack_instance(name, instance),
    )
    if isinstance(answer, GrantsPayload):
        assert isinstance(instance, GrantsInstance)
        value = _of(baseline, lambda rival: _reputation(instance, propose_grants(instance, rival, _BASELINE_S)))
        return replace(with_grants(common, instance, answer), baseline_value=value)
    assert isinstance(instance, RoundInstance)
    live, servers = LiveRound(instance), dict(answer.pairs)
    places = {server.id: place for place, server in enumerate(instance.servers)}
    plan = np.array([places[servers[j]] if j in servers else REJECTED for j in range(len(instance.tasks))], np.int64)
    return replace(
        with_round(common, live, plan),
        baseline_value=_of(
            baseline, lambda rival: with_round(common, live, rival.propose(live, _BASELINE_S).plan).value
        ),
        is_contested=_is_contested(live),
        solver_ms=answer.solver_ms,
    )


def with_round(decision: rest.Decision, live: LiveRound, plan: Plan) -> rest.Decision:
    """Return the decision with the value and the placements of this plan."""
    by_latency = papers.paper(decision.paper).rounds_by == "latency"
    servers = [None if place == REJECTED else live.instance.servers[place].id for place in plan.tolist()]
    return replace(
        decision,
        measure="expected latency, ms" if by_latency else "utility, gwei",
        is_lower_better=by_latency,
        value=_latency_ms(live, plan) if by_latency else _utility_gwei(live, plan),
        placements=[
            rest.Placement(task=f"0x{task.offer_id.hex()}", ue=f"0x{task.ue.hex()}", server=server)
            for task, server in zip(live.instance.tasks, servers, strict=True)
        ],
    )


def with_grants(decision: rest.Decision, instance: GrantsInstance, answer: GrantsPayload) -> rest.Decision:
    placements = [rest.Placement(server=server, power=power) for server, power in answer.grants]
    return replace(
        decision, measure="reputation of hash power", value=_reputation(instance, answer), placements=placements
    )


def with_plan(decision: rest.Decision, plan: RadioPlan) -> rest.Decision:
    placements = [rest.Placement(ue=ue.ue, server=ue.server, share=ue.phi, speed=ue.speed) for ue in plan.ues]
    return replace(decision, value=plan.objective, placements=placements, solver_ms=1000 * plan.wall_s)


def describe_plan(request: PlanRequest, plan: RadioPlan, number: int, now_ms: int) -> rest.Decision:
    """Describe a fleet's plan, whose shares the servers were sent at `now_ms`."""
    name = request.policy.partition(":")[0]
    measure, baseline, baseline_value = "objective", None, None
    if not plan.fallback:
        paper = papers.paper(name)
        measure = paper.measure
        if paper.baseline:
            baseline = f"{name}:{paper.baseline}"
            try:  # the request's settings are those of its own solver
                baseline_value = solve_plan(msgspec.structs.replace(request, policy=baseline, settings={})).objective
            except EdgoraError:
                baseline_value = None
    decision = rest.Decision(
        paper=name,
        algorithm=request.policy,
        kind="plan",
        number=number,
        time_ms=now_ms,
        until_ms=now_ms + int(1000 * request.valid_s),
        measure=measure,
        value=plan.objective,
        baseline=baseline,
        baseline_value=baseline_value,
        is_fallback=bool(plan.fallback),
        instance=None if plan.fallback else pack_instance(name, msgspec.structs.replace(request, settings={})),
    )
    return with_plan(decision, plan)


_baseline_policy = cache(live_policy)


def _of(baseline: str | None, measure: Callable[[LivePolicy], float | None]) -> float | None:
    try:
        return None if baseline is None else measure(_baseline_policy(baseline))
    except EdgoraError:
        return None


def _utility_gwei(live: LiveRound, plan: Plan) -> float:
    return live.value(plan) / _WEI_PER_GWEI


def _latency_ms(live: LiveRound, plan: Plan) -> float | None:
    """The mean time that the market expects for the placed tasks."""
    tasks = np.flatnonzero(plan != REJECTED)
    return float(live.time_ms[plan[tasks], tasks].mean()) if len(tasks) else None


def _reputation(instance: GrantsInstance, proposal: GrantsPayload) -> float | None:
    """The reputation that the race's winner is expected to have."""
    trust, total = dict(instance.trusted), sum(power for _, power in proposal.grants)
    return math.fsum(power * trust[server] for server, power in proposal.grants) / (total * PPM) if total else None


def _is_contested(live: LiveRound) -> bool:
    table = live.table
    best = np.where(table.feasible, table.value, -np.inf).argmax(axis=0)
    wishes = np.where(table.feasible.any(axis=0), best, REJECTED)
    return bool((table.feasible.sum(axis=0) > 1).any() and (table.left(wishes) < 0).any())
