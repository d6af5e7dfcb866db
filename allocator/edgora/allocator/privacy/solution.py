"""Builds, parses and scores solutions of the privacy problem (privacy.md 2).

The numbers in a solution are computed here from the policy, never taken from the solver. A system is a server and
miners that may offload their streams of data to it. One miner with one stream is evaluated exactly. Any other system
is simulated with the instance's seed.

Scoring repeats that evaluation, so it has to restore the policy from the solution. For one miner with one stream the
file holds a table of decisions. Otherwise it holds the weights of a learned policy in `info.weights`. A policy that
needs no training is rebuilt from the solver's name.
"""

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Literal

from edgora.allocator import claims
from edgora.allocator.claims import check_claim, dump
from edgora.allocator.formats.files import read_checked
from edgora.allocator.privacy import evaluation
from edgora.allocator.privacy.evaluation import evaluate_policy, is_exact, offload_probabilities, verify_trace
from edgora.allocator.privacy.exact import best_average
from edgora.allocator.privacy.model import Instance
from edgora.allocator.privacy.policies import RULES, Plan, Policy, Table
from edgora.allocator.privacy.trained import decode_policy, encode_policy
from edgora.allocator.solvers import Found, Search
from edgora.wire.errors import Refused

__all__ = ["Score", "Solution", "build", "copies_of", "dump", "load", "score"]

_TOLERANCE = 1e-6
"""Tolerance between a claimed and a recomputed number: relative above 1, absolute below. Also used for traces."""


class Solution(claims.Solution[Literal["privacy"]], frozen=True, kw_only=True):
    """The JSON document of a solution. Its objective is the average reward per time slot and miner.

    The bound is the best average reward of a single miner, or null if that cannot be computed.
    """

    reward: float
    privacy: float
    cost: float
    energy_mj: float
    """Sum over a miner's streams."""
    latency_ms: float
    """Mean over streams."""
    score: float | None
    """Normalised reward: 0 is the random policy; 1 is the optimum, or lookahead for several miners (privacy.md 6)."""
    policy: Sequence[Sequence[Sequence[Sequence[float]]]] | None = None
    """The probabilities of offloading, present only for one miner with one stream.

    The axes are new data D1, buffered data D0, channel state g and the server's load level.
    """
    trace: str | None = None  # the path of a file of recorded slots, which scoring replays


class Score(claims.Score, frozen=True, kw_only=True):
    """The output of `edgora score` for a solution. The objective is null if the policy cannot be restored.

    The problem has no constraints, so `slack` is empty.
    """

    score: float | None


def copies_of(instance: Instance) -> int:
    """Return how many copies of the system to simulate. Each miner is a sample, so beyond ten, fewer copies do."""
    return max(4, min(evaluation.COPIES, evaluation.COPIES * 10 // instance.N))


def build(instance: Instance, solver: str, seed: int, found: Found, wall_s: float, cpu_s: float) -> Solution:
    """Evaluate the plan's policy and return a solution that records the results."""
    plan = found.plan
    if not isinstance(plan, Plan):
        raise Refused(f"a solution of privacy is made from a Plan, not from a {type(plan).__name__}")
    info = dict(found.info)
    policy = plan.policy
    table = None
    if is_exact(instance):
        table = offload_probabilities(policy, instance)
        policy = Table(instance, table)
    elif plan.arrays is not None:
        info["weights"] = encode_policy(plan.arrays, plan.header)
    metrics, method = _evaluate(instance, policy)
    trace = info.pop("trace", None)
    return Solution(
        problem="privacy",
        version=1,
        solver=solver,
        seed=seed,
        wall_s=wall_s,
        cpu_s=cpu_s,
        bound=_bound(instance),
        policy=None if table is None else table.tolist(),
        trace=None if trace is None else str(trace),
        info={"status": found.status, "evaluation": method, **info},
        **metrics,  # type: ignore[arg-type]  # only objective and score may be null
    )


def load(data: bytes, instance: Instance) -> Solution:
    """Parse and validate a solution file. Raises Refused."""
    return read_checked(data, Solution, "privacy solution", lambda solution: _check_policy(solution, instance))


def _check_policy(solution: Solution, instance: Instance) -> None:
    if is_exact(instance) != (solution.policy is not None):
        raise Refused("policy must be there for one miner with one stream, and only then", field="policy")
    if solution.policy is not None:
        Table.of(solution.policy, instance)  # refuses an invalid table


def score(instance: Instance, solution: Solution) -> Score:
    """Evaluate the policy again and check every claim of the solution."""
    policy = _restore_policy(instance, solution)
    metrics = {} if policy is None else _evaluate(instance, policy)[0]
    no_policy = "objective cannot be recomputed: the solution holds neither table nor weights of its policy"
    problems = [no_policy] if policy is None else []
    recomputed = metrics if solution.bound is None else {**metrics, "bound": _bound(instance)}
    for name, value in recomputed.items():
        absolute = 0.0 if name in {"objective", "bound"} else _TOLERANCE  # these may be tiny in their unit
        problems += check_claim(name, getattr(solution, name), value, _TOLERANCE, abs_tolerance=absolute)
    if solution.trace is not None and Path(solution.trace).is_file():
        difference = verify_trace(Path(solution.trace), instance)
        if difference > _TOLERANCE:
            problems.append(f"trace differs by up to {difference:.3g} from the slots it records")
    return Score(
        problem="privacy",
        solver=solution.solver,
        feasible=True,
        holds=not problems,
        objective=metrics.get("objective"),
        bound=solution.bound,
        score=metrics.get("score"),
        slack={},
        problems=problems,
    )


def _evaluate(instance: Instance, policy: Policy) -> tuple[dict[str, float | None], dict[str, object]]:
    """Evaluate the policy. Return the numbers for the solution, and a description of the evaluation method."""
    seed = instance.seed or 0
    copies = copies_of(instance)
    averages, simulation = evaluate_policy(policy, instance, seed, copies=copies)
    method: dict[str, object] = {"method": "exact"}
    if simulation is not None:
        method = {
            "method": "played",
            "seed": seed,
            "copies": copies,
            "slots": evaluation.SLOTS,
            "settling": evaluation.SETTLING,
            "standard_error": simulation.standard_error(),
            "power_w": simulation.power,
            "late": simulation.late,
        }
    normalised = None
    with suppress(Refused):  # the reference for score 1 cannot be computed for every instance
        random_reward, best_reward = evaluation.reference_rewards(instance, seed, copies=copies)
        normalised = (
            (averages.reward - random_reward) / (best_reward - random_reward) if best_reward > random_reward else None
        )
    return {"objective": averages.reward, **averages.metrics(), "score": normalised}, method


def _bound(instance: Instance) -> float | None:
    with suppress(Refused):  # no exact optimum: data sizes off `grid`, too many streams, or a constant channel
        return best_average(instance)
    return None


def _restore_policy(instance: Instance, solution: Solution) -> Policy | None:
    """Restore a solution's policy from its table, its weights or its solver's name. Return None if none applies."""
    if solution.policy is not None:
        return Table.of(solution.policy, instance)
    weights = (solution.info or {}).get("weights")
    if isinstance(weights, str):
        return decode_policy(weights, instance)
    if solution.solver not in RULES:
        return None
    plan: Plan = RULES[solution.solver]().solve(instance, Search(solution.seed)).plan
    return plan.policy
