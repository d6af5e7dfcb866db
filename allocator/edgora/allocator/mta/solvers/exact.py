"""The solver `exact`: a proven optimal plan, or the incumbent and an upper bound at the time limit (mta.md 4).

1. The steps of `Anytime` find an incumbent and the Lagrangian bound, and eliminate pairs that are in no better plan.
2. HiGHS solves a mixed-integer program over the remaining pairs:

    maximise sum W_ij x_ij,  sum_i x_ij <= 1 for each task,  sum_j w_ij x_ij <= room_i for each server,  x binary

A pair is a server i and a task j, with value W_ij and weight w_ij; room_i is the capacity. A `Table` holds these
numbers. The incumbent is the best plan so far, and `worth` is a plan's total value.

The program also has integer variables for sums of x, such as the number of tasks on a server. Branching on these cuts
a proof for 20 servers and 50 tasks from thousands of nodes to a few hundred.

The steps count iterations, so a search that ends well within its time limit does the same work on a busy machine.

HiGHS computes in doubles and tolerates small violations. Therefore every plan from HiGHS is checked exactly against the
table and repaired if needed, and the reported bound is never below the value of the incumbent. If HiGHS's
tolerance is too coarse for the differences between the values, its bound gets a margin, and proves nothing.
"""

import dataclasses
import logging
import math
import threading
from typing import Any

import numpy as np
import scipy.sparse as sp

from edgora.allocator.compiled import COMPILED
from edgora.allocator.formats.arrays import Floats, Ints
from edgora.allocator.mta.anytime import Anytime, precompile
from edgora.allocator.mta.budget import Budget
from edgora.allocator.solvers import Found, Search, SolverOptions, Status
from edgora.allocator.table import Plan, Table

_log = logging.getLogger(__name__)


_NOMINAL_S = 10.0
_ROUNDS = 1_000_000 if COMPILED else 10_000
"""The budget of the steps before HiGHS: the iterations that stand for `_NOMINAL_S`, whatever the machine."""
_FIRST_PLAN_UNTIL = 0.1
"""Fraction of the budget at which the initial `refine_and_rebuild` and `tighten_bound` steps must stop."""
_TURNS = (1 / 16, 1 / 4, 1.0, 1.0)
"""The relative lengths of the turns of ruin and recreate (`improve`), each followed by `tighten_bound`.

Annealing finds its best plans at the end of a turn. The short ones end before an early deadline.
"""
_TURN_S = 0.1
"""Length of a whole turn, in seconds of the budget per 1,000 pairs. A Lagrangian turn may take four times that."""
_MAX_TURN_FRACTION = 0.08
"""Upper limit on a whole turn, as a fraction of the budget."""
_MAX_MIP_PAIRS = 50_000
"""If more pairs than this remain, HiGHS would not finish a proof, so ruin and recreate gets the remaining time."""
_MAX_PAIRS_WITH_SUMS = 5_000
"""The `_sum_variables` are added only if at most this many pairs remain."""
_GROUP_DROP = 0.1
"""In a list sorted by decreasing value, a relative drop larger than this ends a group (see `_top_groups`)."""
_POLL_S = 0.05
"""Interval, in seconds, at which the waiting thread checks whether the search was stopped."""
_OPTIONS = {
    "threads": 1,
    "mip_rel_gap": 0.0,
    "mip_abs_gap": 0.0,
    "mip_heuristic_run_feasibility_jump": False,
    "mip_heuristic_run_rins": False,
    "mip_heuristic_run_rens": False,
    "mip_heuristic_run_root_reduced_cost": False,
    "mip_allow_restart": False,
    "mip_pscost_minreliable": 1,
}
"""HiGHS options that favour proving over finding plans, because the warm start is nearly always optimal.

Leave the tolerances at their defaults. With a `mip_feasibility_tolerance` of 1e-9, which is also the size below which
HiGHS takes a number for zero, HiGHS 1.15 cuts off feasible plans and calls a worse one optimal (test_bounds.py).
Do not add `mip_heuristic_effort` 0: with it, HiGHS 1.15 once reported a suboptimal plan as optimal.
"""
_ROUNDING = 1e-9
"""Relative margin on a capacity when counting the tasks that fit: the sum of real weights depends on their order."""
_OBJECTIVE_SCALE = 1024.0
"""The objective is scaled by a power of two that puts its largest coefficient between half of this and this."""
_HIGHS_TOLERANCE = 1e-6
"""HiGHS takes two scaled objectives for equal if they are this near."""
_MAX_INTEGER_WEIGHT = 2**20
"""Largest integer weight passed to HiGHS unscaled. Integers help its cuts, but larger ones lose precision."""


class _Program:
    """The mixed-integer program: a column for each pair, then one for each sum of pairs."""

    def __init__(self, table: Table) -> None:
        self.table = table
        self.servers, self.tasks = np.nonzero(table.feasible & (table.value > 0.0))
        value = table.value[self.servers, self.tasks]
        weights = table.weights()
        # frexp gives the binary exponent. Scaling by a power of two causes no rounding error.
        self.scale = _OBJECTIVE_SCALE / 2.0 ** math.frexp(float(value.max(initial=0.0)))[1]
        blur = _HIGHS_TOLERANCE / self.scale
        self.margin = 0.0 if blur <= table.resolution else blur * table.m
        """What a bound of HiGHS may be short by, if that matters."""
        self._sums, sum_bounds = _sum_variables(table, self.servers, self.tasks, value)
        # The rows: one server per task, then the capacity of each server, then the definition of each sum.
        distinct_tasks, task_row = np.unique(self.tasks, return_inverse=True)
        rows = [sp.eye_array(len(distinct_tasks), format="csr")[:, task_row]]
        capacities = []
        for i in np.unique(self.servers).tolist():
            columns = np.flatnonzero(self.servers == i)
            weight, limit = _capacity_row(weights[i, self.tasks[columns]], table.room[i])
            rows.append(sp.csr_array((weight, (np.zeros_like(columns), columns)), (1, len(value))))
            capacities.append(limit)
        inequalities = sp.vstack(rows)
        zeros = np.zeros(len(sum_bounds))
        self.rows = sp.block_array([[inequalities, None], [self._sums, -sp.eye_array(len(sum_bounds))]], format="csc")
        self.upper = np.concatenate((np.ones(len(distinct_tasks)), capacities, zeros))
        self.lower = np.append(np.full(inequalities.shape[0], -np.inf), zeros)
        self.cost = np.append(value * self.scale, zeros)
        self.col_upper = np.append(np.ones(len(value)), sum_bounds)

    def start(self, plan: Plan) -> Floats:
        """Convert a plan to column values, for the warm start."""
        chosen = (plan[self.tasks] == self.servers).astype(np.float64)
        return np.append(chosen, self._sums @ chosen)

    def plan(self, columns: Floats) -> Plan:
        """Convert column values to a plan, repair it if it is infeasible, and fill it up greedily."""
        plan = self.table.rejected()
        chosen = columns[: len(self.tasks)] > 0.5  # binary only up to the tolerance of HiGHS
        plan[self.tasks[chosen]] = self.servers[chosen]
        return self.table.fill(plan if self.table.allows(plan) else self.table.without_overload(plan))

    def model(self, highspy: Any) -> Any:
        """Return the program as a `HighsLp`."""
        lp = highspy.HighsLp()
        matrix = self.rows
        lp.num_row_, lp.num_col_ = matrix.shape
        lp.sense_ = highspy.ObjSense.kMaximize
        lp.col_cost_ = self.cost
        lp.col_lower_ = np.zeros(len(self.cost))
        lp.col_upper_ = self.col_upper
        lp.integrality_ = [highspy.HighsVarType.kInteger] * len(self.cost)
        lp.row_lower_, lp.row_upper_ = self.lower, self.upper
        lp.a_matrix_.format_ = highspy.MatrixFormat.kColwise
        lp.a_matrix_.start_ = matrix.indptr
        lp.a_matrix_.index_ = matrix.indices
        lp.a_matrix_.value_ = matrix.data
        return lp


def _sum_variables(table: Table, servers: Ints, tasks: Ints, value: Floats) -> tuple[Any, Floats]:
    """Define the sum variables. Return their 0/1 matrix (sums,pairs) and the upper bound of each sum.

    The sums count the tasks on each server, the tasks on the most valuable servers together, and whether a task runs on
    one of its best servers. HiGHS can branch on them. Branching on a single pair achieves little, because another pair
    of nearly the same value takes its place.
    """
    pairs = [np.zeros(0, dtype=np.int64)]  # the pairs of each sum; this empty entry makes `ends` start at 0
    bounds = []
    if len(value) <= _MAX_PAIRS_WITH_SUMS:
        weights = table.weights()
        max_tasks = np.zeros(table.n)
        for i in range(table.n):
            load = np.cumsum(np.sort(weights[i, tasks[servers == i]]))
            max_tasks[i] = np.searchsorted(load, table.room[i] * (1.0 + _ROUNDING), side="right")
        groups = [np.array([i]) for i in range(table.n)] + _top_groups(table.value.sum(axis=1))
        for group in groups:
            pairs.append(np.flatnonzero(np.isin(servers, group)))
            bounds.append(max_tasks[group].sum())
        for task in np.unique(tasks):
            columns = np.flatnonzero(tasks == task)
            best = _top_groups(value[columns])
            pairs += [columns[indices] for indices in best]
            bounds += [1.0] * len(best)
    ends = np.cumsum([len(members) for members in pairs])
    chosen = np.concatenate(pairs)
    return sp.csr_array((np.ones(len(chosen)), chosen, ends), (len(bounds), len(value))), np.array(bounds)


def _top_groups(value: Floats) -> list[Ints]:
    """Return nested groups of indices: the largest values down to each big drop, and finally all values.

    Groups with only one member are omitted.
    """
    order = np.argsort(-value, kind="stable")
    drops = np.flatnonzero(value[order[1:]] < (1.0 - _GROUP_DROP) * value[order[:-1]]) + 1
    return [order[:count] for count in (*drops, len(value)) if count > 1]


def _capacity_row(weight: Ints | Floats, room: float) -> tuple[Floats, float]:
    """Scale a server's weights and capacity to numerically safe magnitudes, without tightening the constraint."""
    if weight.dtype.kind == "i":
        divisor = int(np.gcd.reduce(weight)) or 1
        weight, room = weight // divisor, int(room) // divisor
        if int(weight.max()) <= _MAX_INTEGER_WEIGHT:
            return weight.astype(np.float64), float(room)
    heaviest = float(weight.max()) or 1.0
    return weight / heaviest, float(room) / heaviest


class _HighsRun:
    """One HiGHS run in a separate thread, with the incumbent and the bound so far.

    HiGHS can only be interrupted between its steps, and a step can take long. So at the deadline the caller takes the
    current incumbent without waiting, and the abandoned run stops at its next interrupt callback.
    """

    def __init__(self, anytime: Anytime, search: Search) -> None:
        self._anytime = anytime
        self._search = search
        self.plan = anytime.plan
        self.worth = anytime.worth
        self.bound = anytime.bound
        self.nodes = 0
        self.status: Status = "time_limit"
        self._abandoned = False

    def run(self) -> None:
        """Return when HiGHS has ended or the search is over, whichever is first."""
        finished = threading.Event()
        # A new thread, because HiGHS fails in one where it has run with another number of workers.
        # Not a daemon: the interpreter must not shut down while this thread is in C++ code.
        threading.Thread(target=self._solve, args=(finished,), name="highs").start()
        if self._search.steps is not None:  # a limit on its nodes ends it, at the same point on any machine
            try:
                finished.wait()
            finally:
                self._abandoned = not finished.is_set()  # by Ctrl-C
            return
        while not finished.wait(min(_POLL_S, self._search.left_s())) and not self._search.should_stop():
            pass
        if not finished.is_set():
            self._abandoned = True
            self.status = self._search.status()

    def _solve(self, finished: threading.Event) -> None:
        try:
            self._call_highs(_Program(self._anytime.reduced_table()))
        except Exception:  # no caller can catch it in this thread, and the incumbent is still valid
            if not self._abandoned:
                self.status = "numerical"
                _log.exception("HiGHS failed; the best plan so far stands, without a proof")
        finally:
            finished.set()

    def _call_highs(self, program: _Program) -> None:
        import highspy as library  # only this solver needs it

        highspy: Any = library  # partly typed
        if not len(program.tasks):  # all pairs were eliminated, so the incumbent is optimal
            self.bound = self.worth
            self.status = "optimal"
            return

        def offer(columns: object) -> None:
            plan = program.plan(np.asarray(columns, dtype=np.float64))
            worth = program.table.worth(plan)
            if worth > self.worth and not self._abandoned:
                self.plan, self.worth = plan, worth
                self._search.keep(Found(plan, max(self.bound, worth), "interrupted"), worth)

        def adopt_bound(bound: float) -> None:
            if math.isfinite(bound):
                self.bound = min(self.bound, bound / program.scale + program.margin)

        def interrupt(event: Any) -> None:
            if self._abandoned or self._search.stopped():
                event.interrupt()

        def on_progress(event: Any) -> None:
            adopt_bound(event.data_out.mip_dual_bound)
            interrupt(event)

        highs = highspy.Highs()
        highs.silent()
        for option, setting in {**_OPTIONS, "random_seed": self._search.seed % 2**31}.items():
            highs.setOptionValue(option, setting)
        if self._search.steps is not None:
            highs.setOptionValue("mip_max_nodes", self._search.steps)
        highs.passModel(program.model(highspy))
        warm = highspy.HighsSolution()
        warm.col_value = program.start(self.plan).tolist()
        highs.setSolution(warm)
        highs.cbMipImprovingSolution += lambda event: offer(event.data_out.mip_solution)
        highs.cbMipInterrupt += on_progress
        highs.cbSimplexInterrupt += interrupt
        highs.run()
        if self._abandoned:
            return
        info = highs.getInfo()
        self.nodes = max(0, int(info.mip_node_count))
        statuses: dict[Any, Status] = {
            highspy.HighsModelStatus.kOptimal: "optimal",
            highspy.HighsModelStatus.kSolutionLimit: "time_limit",
            highspy.HighsModelStatus.kInterrupt: "interrupted",
        }
        self.status = statuses.get(highs.getModelStatus(), "numerical")
        if self.status != "numerical":
            adopt_bound(info.mip_dual_bound)
            if info.primal_solution_status == highspy.SolutionStatus.kSolutionStatusFeasible:
                offer(highs.getSolution().col_value)


class Exact(SolverOptions, frozen=True):
    default_limit_s = 60.0
    libraries = ("numpy", "highspy")

    def __post_init__(self) -> None:
        precompile()

    def on_table(self, table: Table, search: Search) -> Found:
        anytime = Anytime(table, search, None)
        if search.steps is None:  # a clock of steps counts work already
            anytime.budget = Budget(search, _ROUNDS, punctual=True)
        self._prepare(anytime)
        if anytime.pair_count > _MAX_MIP_PAIRS:
            anytime.budget = Budget(search, None)
            anytime.improve(1.0)
            return anytime.found()
        if anytime.status() != "done":  # settled, stopped or out of time
            return anytime.found()
        run = _HighsRun(anytime, search)
        run.run()
        anytime.offer(run.plan)
        anytime.adopt_bound(run.bound)
        found = anytime.found()
        status: Status = run.status
        if anytime.proven:
            status = "optimal"
        elif status == "optimal":  # HiGHS says optimal, but a gap remains
            status = "numerical"
        return dataclasses.replace(found, status=status, info={**found.info, "highs_nodes": run.nodes})

    @staticmethod
    def _prepare(anytime: Anytime) -> None:
        """Find an incumbent, which is nearly always optimal, and eliminate most pairs. This may already be a proof."""
        budget = anytime.budget
        anytime.build_first_plan()
        anytime.refine_and_rebuild(_FIRST_PLAN_UNTIL)
        if anytime.scarce:  # servers hold few tasks
            anytime.tighten_bound(_FIRST_PLAN_UNTIL)
            anytime.dive()  # round the Lagrangian solution to a plan
        # A timed budget knows its end, and needs no short turns.
        horizon_s, turns = (max(budget.horizon_s, 1e-9), _TURNS[-2:]) if budget.timed else (_NOMINAL_S, _TURNS)
        whole = min(_MAX_TURN_FRACTION, _TURN_S * anytime.pair_count / 1_000.0 / horizon_s)
        for length in turns:
            anytime.improve(budget.fraction_spent() + length * whole)
            anytime.tighten_bound(budget.fraction_spent() + 4.0 * length * whole)
