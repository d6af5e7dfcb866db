"""A convex program with named parameters, which can be solved many times. cvxpy compiles it once, unless it is large.

An infeasible, unbounded or failed solve raises a typed error with the solver's status. A solve that reaches only
reduced accuracy has the status `almost solved`. A solver that is not installed is refused; there is no fallback to
another one.
"""

import contextlib
import importlib.util
import threading
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar, Literal

import cvxpy as cp
import numpy as np
import scipy.sparse as sp
from cvxpy.atoms.affine.binary_operators import multiply
from numpy.typing import ArrayLike

from edgora.allocator.formats.arrays import Floats
from edgora.allocator.solvers import Search
from edgora.wire.errors import EdgoraError, Refused

Solver = Literal["clarabel", "scs", "mosek"]
SOLVERS: tuple[Solver, ...] = ("clarabel", "scs", "mosek")

_MOST_BYTES = 1_600_000_000
"""The most memory for a solver's programs. With the libraries, they then fit into the 2 GiB of an allocator's job."""
_BYTES_PER_USER = 32_000
"""What the programs of the resources take for each user."""


class ProgramError(EdgoraError):
    """A solve produced no solution. `solver_status` says how the solver ended."""

    def __init__(self, detail: str, *, solver: str, solver_status: str) -> None:
        super().__init__(detail)
        self.solver, self.solver_status = solver, solver_status


class ProgramInfeasible(ProgramError):
    """No point meets the constraints."""

    code: ClassVar[str] = "program_infeasible"


class ProgramUnbounded(ProgramError):
    """The objective has no bound."""

    code: ClassVar[str] = "program_unbounded"


class ProgramFailed(ProgramError):
    """The solver gave up because of numerical trouble, or at its iteration or time limit."""

    code: ClassVar[str] = "program_failed"


@dataclass(frozen=True, slots=True)
class Step:
    """One interior-point iteration. The objective values have the sign of the program as written."""

    primal: float
    dual: float
    primal_residual: float
    dual_residual: float


@dataclass(frozen=True, slots=True)
class SolveResult:
    """The solution and the statistics of one solve."""

    solver: str
    status: str
    """`solved`, or `almost solved` if only the solver's reduced tolerances were met."""
    value: float
    """The optimal value of the program as written, so the maximum for a maximisation."""
    values: Mapping[str, Floats]
    """The value of each variable, by name."""
    iterations: int
    primal_residual: float | None
    """The relative residual of the constraints, or None if the solver does not report it."""
    dual_residual: float | None
    cpu_s: float
    """The process CPU seconds of this solve. The first solve includes compilation."""
    attempts: int = 1
    """The number of solver calls. A `careful` program retries after a numerical failure."""

    def record(self) -> dict[str, object]:
        """Return all fields except `values`, for a solution's `info`."""
        return {name: getattr(self, name) for name in self.__slots__ if name != "values"}


class ConvexProgram:
    """A cvxpy problem with named parameters and variables. It must follow disciplined parametrized programming (DPP).

    Set `careful` for a program with many exponential cones whose variables are all near 1. Clarabel then skips
    equilibration, which loses precision in such cones, and takes shorter steps, because long ones sometimes stall. If
    it still stalls, the solve is retried with other step lengths. `SolveResult.attempts` counts the tries.

    `squares` adds a cost to the objective: the sum of weight * variable^2 for each pair, whose weights are
    parameters. Written into the objective, it would cost cvxpy a dense matrix of all variables by all parameters.
    """

    def __init__(
        self, problem: cp.Problem, *, squares: Sequence[tuple[cp.Expression, cp.Variable]] = (), careful: bool = False
    ) -> None:
        assert problem.is_dpp(), "the program is not disciplined in its parameters"
        self._sign = -1.0 if isinstance(problem.objective, cp.Maximize) else 1.0
        self._squares = squares
        self._without_squares: Any = problem  # cvxpy is partly typed
        cost = sum(weight @ variable**2 for weight, variable in squares)
        objective = type(problem.objective)(problem.objective.expr + self._sign * cost)
        self.problem: Any = cp.Problem(objective, problem.constraints)
        self._careful = careful
        self._parameters = {parameter.name(): parameter for parameter in self.problem.parameters()}
        self._is_kept = max(map(_longest_product, (problem.objective, *problem.constraints))) <= _LONGEST_KEPT_PRODUCT
        """Whether the program is compiled once for all values of its parameters, and not for each solve."""
        self._lock = threading.Lock()
        """Held during a solve, because all threads share one program for instances of the same size."""

    def solve(
        self,
        solver: Solver = "clarabel",
        max_iter: int | None = None,
        *,
        tolerance: float | None = None,
        time_limit_s: float | None = None,
        **values: ArrayLike,
    ) -> SolveResult:
        """Solve with these parameter values. Parameters that are not given keep their previous values.

        If `tolerance` or `time_limit_s` is None, the solver's default applies. The limit includes compilation and
        retries, and the solver checks it between its iterations. Raises ProgramInfeasible, ProgramUnbounded or
        ProgramFailed, and Refused for a solver that is unknown or not installed.
        """
        require_solver(solver)
        start_s, began = time.process_time(), time.monotonic()
        careful = self._careful and solver == "clarabel"
        with self._lock:
            for name, value in values.items():
                self._parameters[name].save_value(np.asarray(value, dtype=np.float64))
            data, chain, inverse = self._problem_data(solver)
            for attempts, step in enumerate(_CAREFUL_STEPS if careful else (None,), 1):  # noqa: B007 - read below
                # The limit stays positive, because SCS takes 0 for no limit.
                left_s = None if time_limit_s is None else max(began + time_limit_s - time.monotonic(), 1e-9)
                options = _options(solver, tolerance, left_s, step)
                if max_iter and solver != "mosek":
                    options["max_iters" if solver == "scs" else "max_iter"] = max_iter
                raw = chain.solve_via_data(self.problem, data, solver_opts=options)
                solution = chain.invert(raw, inverse)
                if solution.status != cp.SOLVER_ERROR:
                    break
        primal_residual: float | None = None
        dual_residual: float | None = None
        if solver == "clarabel":
            primal_residual, dual_residual = raw.r_prim, raw.r_dual
        elif solver == "scs":
            primal_residual, dual_residual = raw["info"]["res_pri"], raw["info"]["res_dual"]
            if raw["info"]["status_val"] == 2:  # SCS's "solved inaccurate": it hit an iteration or time limit
                solution.status = cp.USER_LIMIT
        return SolveResult(
            solver=solver,
            status=_checked_status(solver, solution.status),
            value=float(solution.opt_val),
            values={v.name(): np.asarray(solution.primal_vars[v.id]) for v in self.problem.variables()},
            iterations=int(solution.attr.get("num_iters", 0)),
            primal_residual=primal_residual,
            dual_residual=dual_residual,
            cpu_s=time.process_time() - start_s,
            attempts=attempts,
        )

    def trace_iterations(self) -> list[Step]:
        """Solve with Clarabel at the current parameter values, and return one `Step` per iteration."""
        import clarabel  # type: ignore[import-untyped]  # none are published
        from cvxpy.reductions.solvers.conic_solvers.clarabel_conif import dims_to_solver_cones

        data, chain, inverse = self._problem_data("clarabel")
        options = _options("clarabel", step=_CAREFUL_STEPS[0] if self._careful else None)
        settings = chain.solver.parse_solver_opts(False, options)
        cones = dims_to_solver_cones(data["dims"])  # type: ignore[no-untyped-call]  # cvxpy has no types for it
        offset = inverse[-1]["offset"]
        steps: list[Step] = []

        def record_step(info: Any) -> bool:
            primal, dual = self._sign * (info.cost_primal + offset), self._sign * (info.cost_dual + offset)
            steps.append(Step(primal, dual, info.res_primal, info.res_dual))
            return False  # do not terminate

        quadratic = sp.triu(data.get("P", sp.csc_array((data["A"].shape[1],) * 2)), format="csc")
        solver = clarabel.DefaultSolver(quadratic, data["c"], data["A"], data["b"], cones, settings)
        solver.set_termination_callback(record_step)
        solver.solve()
        return steps

    def _problem_data(self, solver: str) -> Any:
        """Return cvxpy's (data, solving chain, inverse data) for the current values."""
        # MOSEK takes squares only as cones. Of cvxpy's backends, COO needs the least memory for parameters.
        problem = self.problem if solver == "mosek" else self._without_squares
        data, chain, inverse = problem.get_problem_data(
            solver.upper(), ignore_dpp=not self._is_kept, canon_backend="COO", solver_opts={}
        )
        if self._squares and problem is not self.problem:
            diagonal = np.zeros(len(data["c"]))
            for weight, variable in self._squares:
                first = data["param_prob"].var_id_to_col[variable.id]
                diagonal[first : first + variable.size] += 2.0 * np.asarray(weight.value)
            data["P"] = sp.diags_array(diagonal, format="csc")
        # The solver would factorise a parameter's zeros too, such as a user's share of every other server. The copy
        # protects the pattern that cvxpy keeps.
        data["A"] = data["A"].copy()
        data["A"].eliminate_zeros()
        return data, chain, inverse


_LONGEST_KEPT_PRODUCT = 2_000
"""To compile an elementwise product with a parameter for all values, cvxpy takes 8 bytes times the square of its size.

Beyond this size, compiling for each solve's own numbers takes less memory, and little time beside the solver's.
"""


def _longest_product(node: Any) -> int:
    """Return the size of the largest elementwise product with a parameter in a cvxpy expression or constraint."""
    own: int = node.size if isinstance(node, multiply) and node.parameters() else 0
    return max([own, *map(_longest_product, node.args)])


_CAREFUL_STEPS = (0.9, 0.8, 0.95)
"""Clarabel's maximum step for each attempt, as a fraction of the distance to the cone boundary."""


def _options(
    solver: Solver, tolerance: float | None = None, time_limit_s: float | None = None, step: float | None = None
) -> dict[str, object]:
    """Translate the options to the solver's own names. Solvers use one thread, so that results are bit-identical.

    `step` is one of _CAREFUL_STEPS, or None. Giving it also selects the other settings of a `careful` program.
    """
    tolerance_names: tuple[str, ...]
    match solver:
        case "clarabel":
            options: dict[str, object] = {"max_threads": 1}
            # There are no infinite bounds for presolve to remove, and `conic.lift` does its own chordal decomposition.
            options |= {"presolve_enable": False, "chordal_decomposition_enable": False}
            if step:
                options |= {"max_step_fraction": step, "linesearch_backtrack_step": 0.9, "equilibrate_enable": False}
            else:  # refinement takes half the time with large PSD blocks, and gains nothing at tolerances above 1e-8
                options |= {"iterative_refinement_enable": False}
            limit_name = "time_limit"
            tolerance_names = ("tol_feas", "tol_gap_abs", "tol_gap_rel")
        case "scs":
            options = {"max_iters": 100_000}
            limit_name = "time_limit_secs"
            tolerance_names = ("eps",)
        case "mosek":
            options = {"MSK_IPAR_NUM_THREADS": 1}
            limit_name = "MSK_DPAR_OPTIMIZER_MAX_TIME"
            tolerance_names = tuple(f"MSK_DPAR_INTPNT_CO_TOL_{gap}" for gap in ("PFEAS", "DFEAS", "REL_GAP"))
    if time_limit_s is not None:
        options[limit_name] = time_limit_s
    if tolerance is not None:
        options |= dict.fromkeys(tolerance_names, tolerance)
    return {"mosek_params": options} if solver == "mosek" else options


def require_solver(solver: str) -> None:
    """Raise Refused if the solver is unknown or not installed."""
    if solver not in SOLVERS:
        raise Refused(f"no convex solver {solver!r}: use one of {', '.join(SOLVERS)}", field="solver")
    if importlib.util.find_spec(solver) is None:
        detail = f"solver {solver} is not installed: use clarabel, or install {solver}"
        raise Refused(detail, field="solver", fix=f"pip install {solver}")


def check_memory(users: int, servers: int, lift_bytes: int = 0) -> None:
    """Refuse an instance whose programs are too large. `lift_bytes` is the estimate for a relaxation, if there is one.

    The check must come first, because Clarabel ends the whole process when it gets no memory.
    """
    needed = users * (_BYTES_PER_USER + 300 * servers) + lift_bytes
    if needed > _MOST_BYTES:
        detail = f"the convex programs for N={users}, M={servers} need about {needed / 1e9:.2f} GB: the limit is {_MOST_BYTES / 1e9} GB"
        raise Refused(detail, field="N", fix="take the solver priced, which needs none, or fewer users or servers")


def speedup(*programs: ConvexProgram) -> float:
    """Repeat each program's last solve five times. Return plain cvxpy's CPU time for that as a multiple of ours.

    Plain cvxpy compiles each solve's numbers, and has Clarabel's own settings. Its time counts even if it fails.
    """
    ours_s = sum(program.solve(tolerance=1e-6).cpu_s for program in 5 * programs)
    tolerances = dict.fromkeys(("tol_feas", "tol_gap_abs", "tol_gap_rel"), 1e-6)
    began_s = time.process_time()
    for program in 5 * programs:
        with contextlib.suppress(cp.SolverError):
            program.problem.solve(cp.CLARABEL, warm_start=False, ignore_dpp=True, canon_backend="SCIPY", **tolerances)
    return (time.process_time() - began_s) / ours_s


def time_limit_of(search: Search) -> float | None:
    """Return the time limit for a solve. A solver knows only the wall clock, so other clocks stop between solves."""
    return search.left_s() if search.deadline is not None and search.clock is time.monotonic else None


_STATUSES: Mapping[str, tuple[type[ProgramError] | None, str]] = {
    cp.OPTIMAL: (None, "solved"),
    cp.OPTIMAL_INACCURATE: (None, "almost solved"),
    cp.INFEASIBLE: (ProgramInfeasible, "infeasible"),
    cp.INFEASIBLE_INACCURATE: (ProgramInfeasible, "almost infeasible"),
    cp.UNBOUNDED: (ProgramUnbounded, "unbounded"),
    cp.UNBOUNDED_INACCURATE: (ProgramUnbounded, "almost unbounded"),
    cp.USER_LIMIT: (ProgramFailed, "iteration or time limit"),
    cp.SOLVER_ERROR: (ProgramFailed, "numerical error"),
}
"""Maps each cvxpy status to the error to raise (None on success) and to our status text."""


def _checked_status(solver: str, status: str) -> str:
    """Return our status text if the solve succeeded, else raise the matching `ProgramError`."""
    error, text = _STATUSES.get(status, (ProgramFailed, f"status {status}"))
    if error is not None:
        raise error(f"{solver} ended with: {text}", solver=solver, solver_status=text)
    return text
