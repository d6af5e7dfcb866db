"""DASHF, the paper's algorithm, and its two halves AAUCO and GUCRO (tcr.md 3).

DASHF maximises TCR = V / C, trust over cost, by Dinkelbach's method. It starts from the decision of GUCAA, the greedy
baseline, with the Dinkelbach parameter y set to its TCR. Each iteration works on V - y C in two parts:

1. `Association` chooses each user's server and offloaded share phi at fixed resources. It uses a semidefinite
   relaxation, Hungarian rounding and a linear program.
2. `Powers` chooses the resources at a fixed association and phi. It uses fractional programming, which solves a series
   of convex surrogates.

Let v be the TCR of the result. The loop stops if |v - y| <= tol |v|, and otherwise continues with y = max(y, v).

AAUCO runs only part 1. It shares resources equally and takes phi from the linear program at those resources. GUCRO runs
only part 2, and keeps GUCAA's association, phi and CPU split gamma.

V - y C never decreases within part 2. TCR can decrease between iterations, because the rounding in part 1 ignores the
objective, so the best decision is kept. `info["rounds"]` records TCR and V - y C ("worth") for every iteration.
"""

from collections.abc import Callable, Mapping
from typing import Any, ClassVar, Literal, NamedTuple

import numpy as np

from edgora.allocator.conic.lift import Kind, Tight, check_lift_size
from edgora.allocator.conic.program import ProgramError, Solver, require_solver, time_limit_of
from edgora.allocator.formats.arrays import Count, Positive, StrictStruct
from edgora.allocator.solvers import Found, Search, Status
from edgora.allocator.tcr.association import LEAST_PHI, Association, Coefficients, PairResources, Placed, optimal_phi
from edgora.allocator.tcr.model import Decision, Instance
from edgora.allocator.tcr.powers import Powers, ResourceResult


class Incumbent:
    """The incumbent: the best decision so far. Every improvement is passed to `search.keep`."""

    def __init__(self, instance: Instance, search: Search, first: Decision) -> None:
        self._instance = instance
        self._search = search
        self.decision = first
        self.tcr = instance.model.terms(first).tcr
        search.keep(Found(first, status="interrupted"), self.tcr)

    def offer(self, decision: Decision) -> float:
        """Keep `decision` if it improves on the incumbent. Return its TCR in either case."""
        tcr = self._instance.model.terms(decision).tcr
        if tcr > self.tcr:
            self.decision, self.tcr = decision, tcr
            self._search.keep(Found(decision, status="interrupted"), tcr)
        return tcr

    def found(self, status: Status, info: Mapping[str, object]) -> Found:
        """Return the incumbent. Its status is `status` unless the search was cut off."""
        return Found(self.decision, status=self._search.status(status), info=info)


class _Iteration(NamedTuple):
    """The result of one Dinkelbach iteration."""

    decision: Decision
    record: dict[str, Any]
    """The entry for `info["rounds"]`."""
    failure: ProgramError | None = None
    """The error that cut part 2 short."""


class _Loop(StrictStruct, frozen=True, kw_only=True):
    """Dinkelbach's loop, and the options that DASHF, AAUCO and GUCRO share."""

    outer: Count = 10
    """The maximum number of Dinkelbach iterations."""
    tol: Positive = 1e-4
    """Relative stopping tolerance of Dinkelbach's loop and of part 2."""
    solver: Solver = "clarabel"

    default_limit_s: ClassVar[float | None] = None

    @property
    def libraries(self) -> tuple[str, ...]:
        return ("numpy", "scipy", "cvxpy", self.solver)

    def run_dinkelbach(self, best: Incumbent, search: Search, iterate: Callable[[float], _Iteration | None]) -> Found:
        """Iterate until y converges.

        `iterate(y)` runs one iteration. It returns None if time has run out.
        """
        y = best.tcr
        converged = False
        records: list[dict[str, Any]] = []
        try:
            while len(records) < self.outer and not converged and not search.should_stop():
                result = iterate(y)
                if result is None:
                    break
                v = best.offer(result.decision)
                records.append({"y": y, "tcr": v, **result.record})
                if result.failure:
                    raise result.failure
                converged = abs(v - y) <= self.tol * abs(v)
                y = self.next_y(y, v)
        except ProgramError as error:  # time has run out, or Clarabel has given up, as on some feasible programs
            return best.found("numerical", {"converged": False, "rounds": records, "failure": error.detail})
        return best.found("done", {"converged": converged, "rounds": records})

    def next_y(self, y: float, v: float) -> float:
        """Return the next Dinkelbach parameter, after an iteration at `y` has reached the TCR `v`."""
        return max(y, v)


class Dashf(_Loop, frozen=True):
    whatif: Literal["mixed", "nominal"] = "mixed"
    """The resources that part 1 assumes for each user-server pair, with L = ceil(users / servers).

    `mixed`: connected pairs keep their last resources, and every other pair gets 1/L of its server's budgets.
    `nominal`: every pair gets 1/L, with the user's last power and CPU frequency.
    """
    lift: Kind = "blocks"  # the form of the relaxation: one small matrix per user, or "full" for one over all users
    tight: Tight = 1
    """Constraints that tighten the relaxation: 0 none, 1 nonnegativity, 2 also products and range (`conic.lift`)."""
    fp_iters: Count = 9
    """The maximum number of surrogate solves in one run of part 2."""

    def solve(self, instance: Instance, search: Search) -> Found:
        require_solver(self.solver)
        check_lift_size(instance.N, instance.M, self.lift, self.solver)
        best = Incumbent(instance, search, instance.model.baseline())
        association = Association(instance, self.lift, self.tight)
        resource_step = Powers(instance)
        nominal = pairs = PairResources.nominal(instance)

        def iterate(y: float) -> _Iteration | None:
            nonlocal pairs
            placed = association.place(y, pairs, self.solver, time_limit_of(search))
            if search.should_stop():
                return None
            start = pairs.to_decision(placed.assoc, placed.phi)
            optimised = resource_step.optimise(start, y, self.fp_iters, self.tol, self.solver, search)
            mixed = self.whatif == "mixed"
            pairs = nominal.with_connected(optimised.decision) if mixed else nominal.with_users(optimised.decision)
            record = {"part1": place_record(placed), "part2": resource_record(optimised)}
            return _Iteration(optimised.decision, record, optimised.failure)

        return self.run_dinkelbach(best, search, iterate)


class Aauco(_Loop, frozen=True):
    # `Dashf` explains the options.
    lift: Kind = "blocks"
    tight: Tight = 1

    def solve(self, instance: Instance, search: Search) -> Found:
        require_solver(self.solver)
        check_lift_size(instance.N, instance.M, self.lift, self.solver)
        model = instance.model
        nominal = PairResources.nominal(instance)
        association = Association(instance, self.lift, self.tight)

        def iterate(y: float) -> _Iteration:
            placed = association.place(y, nominal, self.solver, time_limit_of(search))
            # `model.even` splits each server's resources equally among its users.
            coefficients = Coefficients.of(instance, nominal.with_connected(model.even(placed.assoc)))
            phi = optimal_phi(instance, y, coefficients, placed.assoc, association.low)
            return _Iteration(model.even(placed.assoc, phi), {"part1": place_record(placed)})

        return self.run_dinkelbach(Incumbent(instance, search, model.baseline()), search, iterate)

    def next_y(self, y: float, v: float) -> float:  # noqa: ARG002 - use the last TCR even if it decreased
        return v


class Gucro(_Loop, frozen=True):
    fp_iters: Count = 9  # as in `Dashf`

    def solve(self, instance: Instance, search: Search) -> Found:
        """Repeat part 2, each time from the previous result."""
        require_solver(self.solver)
        baseline = instance.model.baseline()
        best = Incumbent(instance, search, baseline)
        resource_step = Powers(instance)
        nominal = pairs = PairResources.nominal(instance)
        # Keep phi above 0, where a user's transfers would vanish from part 2.
        phi = np.maximum(baseline.phi, min(LEAST_PHI, instance.params.phi_max))

        def iterate(y: float) -> _Iteration:
            nonlocal pairs
            start = pairs.to_decision(baseline.assoc, phi)
            optimised = resource_step.optimise(start, y, self.fp_iters, self.tol, self.solver, search)
            pairs = nominal.with_connected(optimised.decision)
            return _Iteration(optimised.decision, {"part2": resource_record(optimised)}, optimised.failure)

        return self.run_dinkelbach(best, search, iterate)


def place_record(placed: Placed) -> dict[str, object]:
    """Return the record of part 1 for `info`."""
    return {**placed.solved.record(), "fractional": placed.fractional}


def resource_record(climb: ResourceResult) -> dict[str, object]:
    """Return the record of part 2 for `info`."""
    solves = [solved.record() for solved in climb.solves]
    return {"surrogate": list(climb.surrogate), "worth": list(climb.worth), "solves": solves}
