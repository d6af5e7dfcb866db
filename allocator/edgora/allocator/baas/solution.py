"""Builds, parses and scores BaaS solutions. Array shapes use T for time slots, U for UEs and M for servers.

Fields of a slot: `assign` is the UE of each server, `request` and `hash` are its requested and its granted hash power,
`rep` is its reputation, and `ecl` is the sum of the latencies of the served tasks.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Literal

import msgspec
import numpy as np

from edgora.allocator import claims
from edgora.allocator.baas.instance import Instance
from edgora.allocator.baas.model import IDLE, P_MAX, P_MIN, Choice, SlotResult, caps, drop_duplicates
from edgora.allocator.baas.solvers import best_choice
from edgora.allocator.claims import check_bound, check_claims, checked_bound, dump
from edgora.allocator.formats.arrays import LARGEST, FieldRule, Floats, Ints, StrictStruct, checked_array, get_field
from edgora.allocator.formats.files import read_checked
from edgora.allocator.solvers import Found
from edgora.foundation.decoding import prepared
from edgora.wire.errors import Refused

__all__ = ["Plan", "Score", "Solution", "build", "dump", "load", "play", "read_plan", "score"]

_TOLERANCE = 1e-6
"""Relative and absolute tolerance between a number that a solution claims and the recomputed number."""
_BOUND_TOLERANCE = 1e-12
"""Relative. It covers only rounding errors, because mining may add a large constant to every plan."""


@dataclass(frozen=True, slots=True, eq=False)
class Plan:
    """The actions for all slots."""

    assign: Ints
    """The UE that each server is to serve, or -1 for idle (T,M)."""
    request: Floats
    """Requested hash power, MHash/s (T,M)."""


_RESULT_FIELDS = ("assign", "hash", "reward", "revenue", "mining", "ecl")


class SlotSolution(StrictStruct, frozen=True):
    """One entry of a solution's list `slots`. `hash` is the granted hash power, and `ecl` the sum of latencies."""

    assign: Sequence[int]
    request: Sequence[float]
    hash: Sequence[float]
    reward: float
    revenue: float
    mining: float
    ecl: float


class Solution(claims.Solution[Literal["baas"]], frozen=True, kw_only=True):
    """The JSON document of a solution. Its objective is the mean reward per slot, in token.

    It has `slots` if the instance lists slots, and otherwise the fields of one `SlotSolution`.
    """

    assign: Sequence[int] | None = None
    request: Sequence[float] | None = None
    hash: Sequence[float] | None = None
    reward: float | None = None
    revenue: float | None = None
    mining: float | None = None
    ecl: float | None = None
    slots: Sequence[SlotSolution] | None = None


class Score(claims.Score, frozen=True, kw_only=True):
    """The output of `edgora score` for a solution.

    `slack` has four flat lists, ordered by slot and then by server:

    - `once`: -1 if an earlier server chose the same UE, else 0.
    - `request`: the distance of the requested hash power from the nearer end of 20..100 MHash/s.
    - `cap`: the server's cap minus its granted hash power.
    - `chain`: the chain's total hash power minus the sum of the grants. It has one entry per slot.

    Where servers may not idle, `serve` is a fifth: the number of served UEs minus min(U, M), for each slot.
    """

    revenue: float
    """Mean revenue from computing per slot, token."""
    mining: float
    """Mean mining income per slot, token."""
    ecl: float
    """Mean of the sum of latencies per slot, s."""
    served: float
    """Mean number of served tasks per slot."""
    mean_Y: float  # noqa: N815  # the model's symbol
    """Mean reputation over all servers and slots."""


def play(instance: Instance, plan: Plan) -> list[SlotResult]:
    """Play the plan and return the result of each slot.

    The model plays batches of copies. Here a batch has one copy, so each array of a result has a first axis of size 1.
    """
    return list(instance.play(lambda t, _: Choice(plan.assign[t : t + 1], plan.request[t : t + 1])))


def read_plan(source: object, instance: Instance) -> Plan:
    """Read and validate a plan from an object or mapping with `assign` and `request`. Raises Refused.

    Each array must be (T,M) if the instance has a list of slots or `source` is a `Plan`, and (M,) otherwise.
    """
    T, M = instance.T, instance.params.M
    shape = "TM" if instance.listed or isinstance(source, Plan) else "M"
    rules = {
        "assign": FieldRule(shape, IDLE, instance.params.U - 1, is_integer=True),
        "request": FieldRule(shape, -LARGEST, LARGEST),  # outside P_MIN..P_MAX it is infeasible, but not malformed
    }
    assign, request = (
        checked_array(name, get_field(source, name), rule, {"T": T, "M": M}).reshape(T, M)
        for name, rule in rules.items()
    )
    return Plan(assign.astype(np.int64), request)


def build(instance: Instance, solver: str, seed: int, found: Found, wall_s: float, cpu_s: float) -> Solution:
    """Play the plan and return a solution that records the results."""
    slot_results = play(instance, found.plan)
    request = found.plan.request
    is_feasible = ((request >= P_MIN) & (request <= P_MAX)).all()
    objective = float(np.mean([result.reward for result in slot_results])) if is_feasible else None
    bound, info = checked_bound(found, objective, _TOLERANCE)
    fields = {"objective": objective, "bound": bound, **_slot_fields(instance, found.plan, slot_results), "info": info}
    header = {"problem": "baas", "version": 1, "solver": solver, "seed": seed, "wall_s": wall_s, "cpu_s": cpu_s}
    return msgspec.convert({**header, **fields}, prepared(Solution))


def load(data: bytes, instance: Instance) -> Solution:
    """Parse a solution file. Raises Refused for an unknown or missing field, a wrong shape or a value out of range."""
    return read_checked(data, Solution, "baas solution", lambda solution: _check_slots(solution, instance))


def _check_slots(solution: Solution, instance: Instance) -> None:
    # A solution has either the list `slots` or the fields of one slot, as its instance does.
    for name in ("slots", *SlotSolution.__struct_fields__):
        wanted = instance.listed if name == "slots" else not instance.listed
        if wanted != (getattr(solution, name) is not None):
            form = "lists slots" if instance.listed else "is one slot"
            complaint = "is missing" if wanted else "is not wanted"
            raise Refused(f"baas solution: {name} {complaint}, the instance {form}", field=name)
    if solution.slots is not None and len(solution.slots) != instance.T:
        raise Refused(f"slots has {len(solution.slots)} entries: must have {instance.T}", field="slots")
    _extract_plan(solution, instance)  # only to validate it


def score(instance: Instance, solution: Solution) -> Score:
    """Play the plan again and check every constraint and claim."""
    stored_plan = _extract_plan(solution, instance)
    params = instance.params
    slot_results = play(instance, stored_plan)
    names = ("assign", "hash", "rep", "reward", "revenue", "mining", "ecl", "served")
    columns = {name: np.concatenate([getattr(result, name) for result in slot_results]) for name in names}
    distinct = drop_duplicates(stored_plan.assign)
    slack = {
        "once": np.where(distinct == stored_plan.assign, 0.0, -1.0),
        "request": np.minimum(stored_plan.request - P_MIN, P_MAX - stored_plan.request),
        "cap": caps(params, columns["rep"]) - columns["hash"],
        "chain": params.H - columns["hash"].sum(axis=1),
    }
    if not params.idle:
        slack["serve"] = np.count_nonzero(distinct != IDLE, axis=1) - float(min(params.U, params.M))
    tolerance = {"once": 0.0, "serve": 0.0, "request": 1e-9, "cap": 1e-9, "chain": 1e-6 * params.H}
    problems = [f"{name}: least slack is {s.min():.6g}" for name, s in slack.items() if s.min() < -tolerance[name]]
    objective = None if problems else float(columns["reward"].mean())
    recomputed = {"objective": objective, **_slot_fields(instance, stored_plan, slot_results)}
    problems += check_claims(msgspec.to_builtins(solution), recomputed, _TOLERANCE)
    bound = solution.bound
    if bound is not None:
        rival = float(np.mean([result.reward for result in instance.play(lambda _, slots: best_choice(slots))]))
        reached = rival if objective is None else max(rival, objective)
        problems += check_bound(bound, reached, _BOUND_TOLERANCE * abs(reached))
    return Score(
        problem="baas",
        solver=solution.solver,
        feasible=objective is not None,
        holds=not problems,
        objective=objective,
        bound=bound,
        **{name: float(columns[name].mean()) for name in ("revenue", "mining", "ecl", "served")},
        mean_Y=float(columns["rep"].mean()),
        slack={name: values.ravel().tolist() for name, values in slack.items()},
        problems=problems,
    )


def _slot_fields(instance: Instance, plan: Plan, slot_results: Sequence[SlotResult]) -> dict[str, Any]:
    """Return the fields of the solution file that describe the slots."""
    rows = [
        {"request": request.tolist()} | {name: getattr(result, name)[0].tolist() for name in _RESULT_FIELDS}
        for result, request in zip(slot_results, plan.request, strict=True)
    ]
    return {"slots": rows} if instance.listed else rows[0]


def _extract_plan(solution: Solution, instance: Instance) -> Plan:
    if solution.slots is None:
        return read_plan(solution, instance)
    rows = {name: [_row(slot, name, instance.params.M) for slot in solution.slots] for name in ("assign", "request")}
    return read_plan(rows, instance)


def _row(slot: SlotSolution, name: str, servers: int) -> Floats:
    """As an array, because the lists of all slots would take many times the memory of a large file."""
    if len(values := getattr(slot, name)) == servers:
        with suppress(OverflowError):
            return np.asarray(values, np.float64)
    return np.empty(0)  # `read_plan` refuses its shape
