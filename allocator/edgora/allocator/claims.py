"""The solution and score documents that all papers share, and checks of a solution's claimed numbers.

A paper is the package for one research paper's allocation problem. A score is the result of rechecking a solution.
"""

import math
from collections.abc import Mapping, Sequence
from typing import Any, Literal

import msgspec
from numpy.typing import NDArray

from edgora.allocator.formats.arrays import NotNegative, Seed
from edgora.allocator.formats.files import write_json
from edgora.allocator.solvers import Found
from edgora.allocator.table import Table


class Solution[PaperName](msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True, kw_only=True):
    """The fields of every solution's JSON document. A paper adds its plan and any further claims."""

    problem: PaperName
    """The paper's name, as a `Literal`."""
    version: Literal[1]
    solver: str
    seed: Seed
    """The solver's seed."""
    wall_s: NotNegative
    cpu_s: NotNegative
    objective: float | None
    """Null where the plan breaks a constraint."""
    bound: float | None
    """Proven upper bound of the objective over all plans, or null."""
    info: Mapping[str, object] | None = None


class Score(msgspec.Struct, frozen=True, kw_only=True):
    """The fields that `edgora score` reports for every solution. A paper adds its own."""

    problem: str
    solver: str
    feasible: bool
    holds: bool
    """Whether the plan is feasible and every claimed number is correct. If so, the command exits with 0."""
    objective: float | None
    """The recomputed objective, or null if the plan is infeasible."""
    bound: float | None
    """The bound that the solution claims."""
    slack: Mapping[str, Sequence[float | None]]
    """How far each constraint is from its limit, in the constraint's own unit. Negative beyond the limit."""
    problems: Sequence[str]
    """One sentence for each broken constraint and each wrong claim."""


def dump(solution: Solution[Any]) -> bytes:
    """Encode the solution as JSON."""
    return write_json(solution)


def checked_bound(found: Found, objective: float | None, tolerance: float) -> tuple[float | None, dict[str, object]]:
    """Return the `bound` and `info` fields for a solution.

    An upper bound cannot be below the plan's objective. If it is below by no more than the relative `tolerance`, it is
    raised to the objective. Otherwise it is wrong, as that of a user's own solver may be: it is dropped and recorded in
    `info["bound_dropped"]`.
    """
    bound = found.bound
    info = {"status": found.status, **found.info}
    if bound is None or objective is None or bound >= objective:
        return bound, info
    if bound < objective - tolerance * abs(objective):
        return None, {**info, "bound_dropped": bound}
    return objective, info


def is_proven(found: Found, table: Table, worth: float, bound: float) -> bool:
    """Whether a plan of the table is proven optimal. A user's policy has no status, so its bound alone may show it."""
    return found.status != "numerical" and (
        table.proves(worth, bound) or (found.status == "optimal" and bound <= worth)
    )


def check_bound(bound: float, reached: float, slack: float, *, sign: float = 1.0) -> list[str]:
    """Return one error sentence if a plan's objective `reached` is beyond the bound by more than `slack`.

    `sign` is -1 for a lower bound on a cost.
    """
    if sign * (reached - bound) <= slack:
        return []
    return [f"bound is claimed {format_value(bound)}, but a plan reaches {format_value(reached)}"]


def check_claim(
    name: str, claimed: float | None, actual: float | None, tolerance: float, *, abs_tolerance: float = 0.0
) -> list[str]:
    """Return one error sentence if `claimed` differs from the recomputed value `actual`, else an empty list."""
    if claimed is None or actual is None:
        same = claimed is actual
    else:
        same = math.isclose(claimed, actual, rel_tol=tolerance, abs_tol=abs_tolerance)
    return [] if same else [f"{name} is claimed {format_value(claimed)}, but is {format_value(actual)}"]


def check_claims(claimed: Any, true: Any, tolerance: float, at: str = "") -> list[str]:
    """Compare two JSON documents recursively and return one error sentence for each number that differs.

    `true` holds the recomputed values; keys that only `claimed` has are ignored. `at` is the path within the document.
    """
    if isinstance(true, dict) and isinstance(claimed, dict):
        children = [(f"{at}.{name}".lstrip("."), claimed.get(name), value) for name, value in true.items()]
    elif isinstance(true, list) and isinstance(claimed, list) and len(true) == len(claimed):
        children = [(f"{at}[{k}]", *pair) for k, pair in enumerate(zip(claimed, true, strict=True))]
    else:
        # An objective may be tiny in its unit, and an absolute tolerance would then accept any claim.
        return check_claim(at, claimed, true, tolerance, abs_tolerance=0.0 if at == "objective" else tolerance)
    return [sentence for path, claim, actual in children for sentence in check_claims(claim, actual, tolerance, path)]


def finite_or_none(value: float) -> float | None:
    """Return the value if it is finite, else None, because JSON has no infinity or NaN."""
    return value if math.isfinite(value) else None


def slack_lists(arrays: Mapping[str, NDArray[Any]]) -> dict[str, list[float | None]]:
    """Convert the slack arrays to the lists of `Score.slack`."""
    return {name: [finite_or_none(x) for x in array.tolist()] for name, array in arrays.items()}


def format_value(value: float | None) -> str:
    return "null" if value is None else f"{value:.12g}"
