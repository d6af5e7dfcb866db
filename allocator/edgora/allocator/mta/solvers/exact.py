"""Exact: the best plan with a proof, or the best plan and a bound at the time limit (mta.md 4).

1. The steps of `priced` give a plan and the Lagrangian bound. Pairs that no better plan holds are left out.
2. HiGHS proves the rest as a mixed-integer program over the pairs that are left:

    maximise sum W_ij x_ij,  sum_i x_ij <= 1 for each task,  sum_j w_ij x_ij <= room_i for each server,  x binary

It also gets sums of x that are whole numbers, such as how many tasks a server holds. To branch on them takes a proof at
20 x 50 a few hundred nodes instead of thousands.

HiGHS computes in doubles and allows small violations. Its answer can be trusted all the same: every plan that it offers
is repaired against the table, exactly, and its bound is never taken below the worth of the best plan.
"""

import dataclasses
import logging
import math
import threading
from typing import Any

import numpy as np
import scipy.sparse as sp

from edgora.allocator.arrays import Floats, Ints
from edgora.allocator.mta.anytime import Anytime, ready
from edgora.allocator.solvers import Found, Options, Search, Status
from edgora.allocator.table import Plan, Table

__all__ = ["Exact"]

_log = logging.getLogger(__name__)


_FIRST = 0.1
"""Share of the time by which the first plan stands."""
_SPELLS, _SPELL_S, _SPELL = 2, 0.1, 0.08
"""Ruin and recreate and the Lagrangian bound take turns, _SPELLS times. A turn of ruin and recreate takes _SPELL_S
seconds for each 1,000 pairs, and at most the share _SPELL of the time."""
_MOST_PAIRS = 50_000
"""With more pairs HiGHS would prove nothing: the rest of the time goes to the plan."""
_FEW_PAIRS = 5_000
"""Most pairs for which HiGHS gets sums of them (`_sums`)."""
_DROP = 0.1
"""Least relative drop in value that ends a group of the best."""
_WAIT_S = 0.05
"""Seconds between two looks whether the caller has stopped the search."""
_OPTIONS = {
    "threads": 1,
    "mip_rel_gap": 0.0,
    "mip_abs_gap": 0.0,
    "mip_feasibility_tolerance": 1e-9,
    "primal_feasibility_tolerance": 1e-9,
    "mip_heuristic_run_feasibility_jump": False,
    "mip_heuristic_run_rins": False,
    "mip_heuristic_run_rens": False,
    "mip_heuristic_run_root_reduced_cost": False,
    "mip_allow_restart": False,
    "mip_pscost_minreliable": 1,
}
"""Options of HiGHS for a proof alone: the plan that it starts from is nearly always the best.
With `mip_heuristic_effort` 0 as well, HiGHS 1.15 once called a plan optimal that was not."""
_ROUNDING = 1e-9
"""Real weights that fill a room exactly may add up to more in another order, by this share at most."""
_GREATEST = 1024.0
"""The greatest value of a task is scaled to half of this, or more, by a power of two."""
_WHOLE = 2**20
"""Greatest integer weight that HiGHS gets as it is: its cuts like integers, but larger ones lose precision."""


class _Program:
    """The mixed-integer program: a column for each pair, then one for each sum of pairs."""

    def __init__(self, table: Table) -> None:
        self.table = table
        self.servers, self.tasks = np.nonzero(table.feasible & (table.value > 0.0))
        value, weights = table.value[self.servers, self.tasks], table.weights()
        self.scale = _GREATEST / 2.0 ** math.frexp(float(value.max(initial=1.0)))[1]
        self._sums, most = _sums(table, self.servers, self.tasks, value)
        served, row = np.unique(self.tasks, return_inverse=True)
        rows, room = [sp.eye_array(len(served), format="csr")[:, row]], []
        for i in np.unique(self.servers).tolist():
            mine = np.flatnonzero(self.servers == i)
            weight, limit = _capacity_row(weights[i, self.tasks[mine]], table.room[i])
            rows.append(sp.csr_array((weight, (np.zeros_like(mine), mine)), (1, len(value))))
            room.append(limit)
        limited, equal = sp.vstack(rows), np.zeros(len(most))
        self.rows = sp.block_array([[limited, None], [self._sums, -sp.eye_array(len(most))]], format="csc")
        self.upper = np.concatenate((np.ones(limited.shape[0] - len(room)), room, equal))
        self.lower = np.append(np.full(limited.shape[0], -np.inf), equal)
        self.cost = np.append(value * self.scale, equal)
        self.greatest = np.append(np.ones(len(value)), most)

    def start(self, plan: Plan) -> Floats:
        """The plan as values of the columns."""
        chosen = (plan[self.tasks] == self.servers).astype(np.float64)
        return np.append(chosen, self._sums @ chosen)

    def plan(self, columns: Floats) -> Plan:
        """The plan that these values of the columns mean, made allowed and completed."""
        plan, chosen = self.table.rejected(), columns[: len(self.tasks)] > 0.5
        plan[self.tasks[chosen]] = self.servers[chosen]
        return self.table.fill(plan if self.table.allows(plan) else self.table.without_overload(plan))

    def model(self, highspy: Any) -> Any:
        """The program as HiGHS takes it."""
        lp, matrix = highspy.HighsLp(), self.rows
        lp.num_row_, lp.num_col_ = matrix.shape
        lp.sense_ = highspy.ObjSense.kMaximize
        lp.col_cost_, lp.col_lower_, lp.col_upper_ = self.cost, np.zeros(len(self.cost)), self.greatest
        lp.integrality_ = [highspy.HighsVarType.kInteger] * len(self.cost)
        lp.row_lower_, lp.row_upper_ = self.lower, self.upper
        lp.a_matrix_.format_ = highspy.MatrixFormat.kColwise
        lp.a_matrix_.start_, lp.a_matrix_.index_, lp.a_matrix_.value_ = matrix.indptr, matrix.indices, matrix.data
        return lp


def _sums(table: Table, servers: Ints, tasks: Ints, value: Floats) -> tuple[Any, Floats]:
    """Sums of pairs that are whole numbers, as rows of flags (sums,pairs), and the greatest that each can be.

    HiGHS can branch on them: on how many tasks a server holds, on how many the best servers hold together, and on
    whether one of a task's best servers serves it. Without them it can only exclude one pair, and another is worth
    nearly as much.
    """
    pairs, most = [np.zeros(0, dtype=np.int64)], []
    if len(value) <= _FEW_PAIRS:
        weights, held = table.weights(), np.zeros(table.n)
        for i in range(table.n):
            load = np.cumsum(np.sort(weights[i, tasks[servers == i]]))
            held[i] = np.searchsorted(load, table.room[i] * (1.0 + _ROUNDING), side="right")
        groups = [np.array([i]) for i in range(table.n)] + _best(table.value.sum(axis=1))
        for group in groups:
            pairs.append(np.flatnonzero(np.isin(servers, group)))
            most.append(held[group].sum())
        for task in np.unique(tasks):
            its = np.flatnonzero(tasks == task)
            best = _best(value[its])
            pairs += [its[places] for places in best]
            most += [1.0] * len(best)
    ends = np.cumsum([len(some) for some in pairs])
    chosen = np.concatenate(pairs)
    return sp.csr_array((np.ones(len(chosen)), chosen, ends), (len(most), len(value))), np.array(most)


def _best(value: Floats) -> list[Ints]:
    """The places of the greatest values, up to each drop; and all places."""
    order = np.argsort(-value, kind="stable")
    drops = np.flatnonzero(value[order[1:]] < (1.0 - _DROP) * value[order[:-1]]) + 1
    return [order[:count] for count in (*drops, len(value)) if count > 1]


def _capacity_row(weight: Ints | Floats, room: float) -> tuple[Floats, float]:
    """A server's weights and room in numbers that doubles hold well; never tighter than the table's."""
    if weight.dtype.kind == "i":
        divisor = int(np.gcd.reduce(weight))
        weight, room = weight // divisor, int(room) // divisor
        if int(weight.max()) <= _WHOLE:
            return weight.astype(np.float64), float(room)
    greatest = float(weight.max())
    return weight / greatest, float(room) / greatest


class _Run:
    """HiGHS at work in a thread of its own, and the best that is known so far.

    HiGHS looks at its time limit only between its steps, and a step can be long. So the caller does not wait for it:
    when the time is up it takes what is known, and the abandoned run ends at its next look.
    """

    def __init__(self, anytime: Anytime, search: Search) -> None:
        self._anytime, self._search = anytime, search
        self.best, self.worth, self.bound, self.nodes = anytime.plan, anytime.worth, anytime.bound, 0
        self.status: Status = "time_limit"
        self._abandoned = False

    def run(self) -> None:
        """Return when HiGHS has ended or the search is over, whichever is first."""
        finished = threading.Event()
        # Not a daemon: a thread inside C++ must not meet the interpreter's end.
        threading.Thread(target=self._solve, args=(finished,), name="highs").start()
        while not finished.wait(min(_WAIT_S, self._search.left_s())) and not self._search.over():
            pass
        if not finished.is_set():
            self._abandoned = True
            self.status = self._search.status()

    def _solve(self, finished: threading.Event) -> None:
        try:
            self._highs(_Program(self._anytime.reduced()))
        except Exception:  # nobody could catch it in this thread, and what is known so far still counts
            if not self._abandoned:
                self.status = "numerical"
                _log.exception("HiGHS failed; the best plan so far stands, without a proof")
        finally:
            finished.set()

    def _highs(self, program: _Program) -> None:
        import highspy as library  # only this solver needs it

        highspy: Any = library  # partly typed
        if not len(program.tasks):  # nothing is left that a better plan could hold
            self.bound, self.status = self.worth, "optimal"
            return

        def offer(columns: object) -> None:
            plan = program.plan(np.asarray(columns, dtype=np.float64))
            worth = program.table.worth(plan)
            if worth > self.worth and not self._abandoned:
                self.best, self.worth = plan, worth
                self._search.keep(Found(plan, max(self.bound, worth), "interrupted"), worth)

        def bounded(bound: float) -> None:
            if math.isfinite(bound):
                self.bound = min(self.bound, bound / program.scale)

        def interrupt(event: Any) -> None:
            if self._abandoned or self._search.stopped():
                event.interrupt()

        def look(event: Any) -> None:
            bounded(event.data_out.mip_dual_bound)
            interrupt(event)

        highs = highspy.Highs()
        highs.silent()
        for option, setting in {**_OPTIONS, "random_seed": self._search.seed % 2**31}.items():
            highs.setOptionValue(option, setting)
        highs.passModel(program.model(highspy))
        warm = highspy.HighsSolution()
        warm.col_value = program.start(self.best).tolist()
        highs.setSolution(warm)
        highs.cbMipImprovingSolution += lambda event: offer(event.data_out.mip_solution)
        highs.cbMipInterrupt += look
        highs.cbSimplexInterrupt += interrupt
        highs.run()
        if self._abandoned:
            return
        info = highs.getInfo()
        self.nodes = max(0, int(info.mip_node_count))
        statuses: dict[Any, Status] = {
            highspy.HighsModelStatus.kOptimal: "optimal",
            highspy.HighsModelStatus.kInterrupt: "interrupted",
        }
        self.status = statuses.get(highs.getModelStatus(), "numerical")
        if self.status != "numerical":
            bounded(info.mip_dual_bound)
            if info.primal_solution_status == highspy.SolutionStatus.kSolutionStatusFeasible:
                offer(highs.getSolution().col_value)


class Exact(Options, frozen=True):
    default_limit_s = 60.0
    libraries = ("numpy", "highspy")

    def __post_init__(self) -> None:
        ready()

    def on_table(self, table: Table, search: Search) -> Found:
        anytime = Anytime(table, search, None)
        self._prepare(anytime)
        if anytime.over():
            return anytime.found()
        run = _Run(anytime, search)
        run.run()
        anytime.offer(run.best)
        anytime.bounded(run.bound)
        found = anytime.found()
        status: Status = "optimal" if anytime.proven else ("numerical" if run.status == "optimal" else run.status)
        return dataclasses.replace(found, status=status, info={**found.info, "highs_nodes": run.nodes})

    @staticmethod
    def _prepare(anytime: Anytime) -> None:
        """A plan that is nearly always the best, and few pairs left beside it; sometimes a proof already."""
        budget = anytime.budget
        anytime.first()
        anytime.cool(_FIRST)
        if anytime.scarce:
            anytime.tighten(_FIRST)
            anytime.dive()
        spell = min(_SPELL, _SPELL_S * anytime.pairs / 1_000.0 / max(budget.horizon_s, 1e-9))
        for _ in range(_SPELLS):
            anytime.improve(budget.share() + spell)
            anytime.tighten(budget.share() + 4.0 * spell)
        if anytime.pairs > _MOST_PAIRS:
            anytime.improve(1.0)
