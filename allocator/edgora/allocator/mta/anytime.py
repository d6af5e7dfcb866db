"""An anytime search on an assignment table: it improves a plan and an upper bound until it is stopped (mta.md 4).

`solvers.priced` and `solvers.exact` each call these steps in their own order. Every step can be interrupted.

    build_first_plan    compute dual prices and their bound, and construct a plan from them
    refine_and_rebuild  refine the prices and construct new plans; for servers that hold many tasks
    improve             run ruin and recreate with simulated annealing
    tighten_bound       minimise the Lagrangian bound, and eliminate the pairs that cannot be in a better plan
    dive                round the fractional Lagrangian solution to a plan; works best if servers hold few tasks
    branch_and_bound    search the plans near the Lagrangian bound; for small core problems

A step's `until` argument is the fraction of the whole budget (see `budget`) at which the step must stop.

A pair is one of n servers and one of m tasks. The core problem is the table without the tasks that no good plan has.
The incumbent is the best plan so far, and the gap is the bound minus its value (`worth`). `nu` holds the servers' dual
prices of capacity (`room`), `u` the tasks' Lagrange multipliers. `rounds` counts ruin-and-recreate iterations.
"""

from dataclasses import replace
from functools import cache, cached_property

import numpy as np

from edgora.allocator.compiled import COMPILED
from edgora.allocator.formats.arrays import Ints
from edgora.allocator.mta.branch_and_bound import BranchAndBound
from edgora.allocator.mta.budget import Budget
from edgora.allocator.mta.core_problem import CoreProblem, core_of
from edgora.allocator.mta.exchange import apply_exchanges, exchanges_help
from edgora.allocator.mta.lagrange import MAX_SET_TASKS, Lagrangian, dive
from edgora.allocator.mta.prices import (
    FINAL_TEMPERATURE,
    SAMPLED_TEMPERATURE,
    DualPrices,
    compute_prices,
    refine_prices,
)
from edgora.allocator.mta.ruin_recreate import Candidates, RuinRecreate, candidates, construct_plan
from edgora.allocator.solvers import Found, Search, Status
from edgora.allocator.table import REJECTED, Plan, Table

_PRECISION = 4e-12
"""The bounds' margins for rounding errors add up to less than this relative gap, and no search can close them."""
_EVALUATION_COST = 10
"""Budget charged for one evaluation of the Lagrangian, in ruin-and-recreate iterations."""
_ANNEALING_TEMPERATURES = (0.007, 0.0002)
"""Initial and final annealing temperature, as fractions of the mean value of an assigned task.

A higher temperature accepts worse plans more often.
"""
_SMALL_CORE_TEMPERATURES = (0.5, 0.02)
"""The same for a small core problem. Annealing starts so hot that the initial plan hardly matters."""
_SMALL_CORE_PAIRS = 2_000
"""A core problem with at most this many pairs counts as small."""
_PRICE_NOISE = 0.03
"""Maximum relative random change of a dual price in one ruin-and-recreate iteration."""
_UNCAPPED_PAIRS = 60_000
"""Up to this many pairs in the core problem, ruin and recreate uses every pair whose reduced cost is within the gap."""
_CANDIDATES_PER_SERVER = 48
"""In a larger core problem, a server gets at most this many candidate tasks, plus three for each task that it holds."""
_MAX_LAGRANGIAN_PAIRS = 1_000_000
"""The Lagrangian bound is skipped if its core problem would have more pairs than this."""
_SCARCE_TASKS = 4.0
"""Capacity counts as `scarce` if the average server fits fewer than this many tasks of mean weight."""
_SCARCE_TEMPERATURE = 5e-3
"""Final smoothing temperature (see `smoothed_dual`) if capacity is scarce. It is faster but rougher than usual."""
_GAP_TOLERANCE = 0.01
"""For `tighten_bound` to stop, a step's predicted decrease must be at most this fraction of the gap."""
_BOUND_TOLERANCE = 5e-5
"""That predicted decrease must also be at most this fraction of the bound."""
_FIRST_BUILD_RESERVE = 0.5
"""Fraction of the time budget that pricing must leave for constructing the first plan."""
_NEXT_BUILD_RESERVE = 1.5
"""Time that pricing must leave for each later plan, as a multiple of the duration of the previous construction."""
_COOLING = 0.25
"""Factor by which `refine_and_rebuild` lowers the smoothing temperature before each new plan."""
_MIN_TEMPERATURE = 1e-7
"""`refine_and_rebuild` stays above this smoothing temperature, a fraction of the mean best task value."""
_FIRST_LOSS_LIMIT = 1 / 16
"""The first pass of `branch_and_bound` searches the plans within this fraction of the gap from the Lagrangian bound."""
_LOSS_LIMIT_GROWTH = 1.5
"""Factor by which each further pass of `branch_and_bound` widens that distance."""
_MAX_SETS = 10_000
"""`branch_and_bound` gives up if it would have to enumerate more task sets than this for one server."""
_SLICES_PER_OFFER = 16
"""`improve` updates the incumbent once per this many time slices, because an update is slow."""


@cache
def precompile() -> None:
    """Compile all numba functions, or load them from the cache. Solvers call this before their clock starts."""
    if not COMPILED:
        return
    # Call each of them once on a tiny table. The results do not matter.
    value = np.array([[2.0, 1.0, 1.0], [2.0, 1.0, 0.0]])
    ones = np.ones(3, dtype=np.int64)
    prices = compute_prices(Table(value, ones, ones[:2], value > 0.0))
    core = prices.core
    nu = prices.nu
    plan = np.array([0, REJECTED, REJECTED])
    construct_plan(core, nu, np.arange(2))
    RuinRecreate(core, nu, plan, candidates(core, nu, plan, 1.0, 1), 0).run(1, 1.0, _PRICE_NOISE)
    apply_exchanges(core, nu, plan)
    lagrangian = Lagrangian(core, np.ones(2), 0.0, 4.0)
    lagrangian.run(3)
    dive(lagrangian, lambda: False)
    lagrangian.probe(0.0, lambda: False)
    BranchAndBound(list(lagrangian.sets(1.0, 9)), lagrangian.best_u, 1.0).run(9)


class Anytime:
    """The state of one search.

    `plan` is the incumbent and `worth` its value. `bound` is at all times a valid upper bound for the whole table.
    """

    def __init__(self, table: Table, search: Search, rounds: int | None) -> None:
        self.table = table
        self._search = search
        self.budget = Budget(search, rounds)
        self.plan: Plan = table.rejected()
        self.worth = 0.0
        self.bound = float(table.value.max(initial=0.0)) * table.m
        self.rounds = self.evaluations = 0
        self._build_s: float | None = None
        """Duration of the last plan construction, in seconds."""
        self._last_built: Ints = table.rejected()
        """The plan that was constructed last, indexed by the tasks of its core problem."""
        self._prices: DualPrices | None = None
        self._local_search: RuinRecreate | None = None
        self._lagrangian: Lagrangian | None = None

    # ---- progress --------------------------------------------------------------------------------------------------

    def over(self) -> bool:
        return self.settled or self.budget.over()

    def _build_reserve_s(self) -> float:
        """Return the seconds that pricing must leave for constructing a plan and running exchanges on it."""
        if self._build_s is None:
            return _FIRST_BUILD_RESERVE * self.budget.horizon_s
        return _NEXT_BUILD_RESERVE * self._build_s

    def _has_time_to_build(self) -> bool:
        """Whether enough time is left to construct another plan."""
        return not self.over() and self.budget.has_time_for(self._build_s or 0.0)

    @cached_property
    def scarce(self) -> bool:
        """Whether servers fit so few tasks that dual prices are a poor guide. `dive` then builds better plans."""
        table = self.table
        return bool(table.m) and float(table.room.sum()) < _SCARCE_TASKS * table.n * float(table.weight.mean())

    @property
    def pair_count(self) -> int:
        """The number of pairs that have not been eliminated."""
        assert self._prices is not None
        core = self._prices.core if self._lagrangian is None else self._lagrangian.core
        return int((core.value > 0.0).sum())

    @property
    def proven(self) -> bool:
        return self.table.proves(self.worth, self.bound)

    @property
    def settled(self) -> bool:
        """Whether the plan is proven, or floating-point numbers cannot tell a better one from it."""
        return self.proven or self.bound <= self.worth * (1.0 + _PRECISION)

    def status(self) -> Status:
        if self.settled:
            return "optimal" if self.proven else "numerical"
        return self._search.status()

    def found(self) -> Found:
        info = {"rounds": self.rounds, "evaluations": self.evaluations}
        return Found(self.plan, self.worth if self.proven else self.bound, self.status(), info)

    # ---- steps -----------------------------------------------------------------------------------------------------

    def build_first_plan(self) -> None:
        """Compute dual prices and their bound, and construct the first plan from them."""
        temperature = _SCARCE_TEMPERATURE if self.scarce else FINAL_TEMPERATURE
        self._build(
            self._adopt_prices(
                compute_prices(self.table, self.budget.shortened_search(self._build_reserve_s()), temperature)
            )
        )

    def refine_and_rebuild(self, until: float) -> None:
        """Repeatedly refine the prices at a lower temperature, construct a plan, and improve it by cyclic exchanges.

        Does nothing unless `exchanges_help`. Exchanges hardly change how many tasks of each weight a server holds,
        so each pass constructs a new plan from the better prices.
        """
        prices = self._prices
        assert prices is not None
        last_pass = 0.0  # the fraction of the budget that the previous pass took
        initial_temperature = SAMPLED_TEMPERATURE if prices.sampled else FINAL_TEMPERATURE
        final_temperature = _COOLING * FINAL_TEMPERATURE
        while exchanges_help(prices.core) and final_temperature > _MIN_TEMPERATURE and self._has_time_to_build():
            began = self.budget.fraction_spent()
            if began + last_pass >= until:
                return
            search = self.budget.shortened_search(self._build_reserve_s())
            prices = self._adopt_prices(
                refine_prices(self.table, prices, initial_temperature, final_temperature, search)
            )
            if self._has_time_to_build():
                self._build(prices)
            if not self.over():
                self._offer_core(
                    prices.core, apply_exchanges(prices.core, prices.nu, self._last_built, self.budget.should_interrupt)
                )
            initial_temperature = final_temperature
            final_temperature = _COOLING * final_temperature
            last_pass = self.budget.fraction_spent() - began

    def _adopt_prices(self, prices: DualPrices) -> DualPrices:
        """Adopt the prices, and their bound if it is tighter."""
        self._prices = prices
        self.bound = min(self.bound, prices.bound)
        return prices

    def _build(self, prices: DualPrices) -> None:
        """Construct a plan from the prices and offer it as the incumbent."""
        began = self._search.clock()
        self._last_built = construct_plan(
            prices.core, prices.nu, np.argsort(-prices.nu, kind="stable"), self.budget.should_interrupt
        )
        self._offer_core(prices.core, self._last_built)
        self._build_s = self._search.clock() - began

    def improve(self, until: float) -> None:
        """Run ruin and recreate. The annealing temperature falls geometrically to its final value at `until`."""
        assert self._prices is not None
        core = self._prices.core
        if not len(core.tasks) or self.over():
            return
        if self._local_search is None:
            plan = self._incumbent_in(core)
            cap = core.value.size if core.value.size <= _UNCAPPED_PAIRS else _CANDIDATES_PER_SERVER
            pairs = candidates(core, self._prices.nu, plan, self._prices.bound - self.worth, cap)
            self._local_search = RuinRecreate(core, self._prices.nu, plan, pairs, self._search.seed)
        local_search = self._local_search
        mean_value = self.worth / max(1, int((self.plan != REJECTED).sum()))
        hot, cold = _SMALL_CORE_TEMPERATURES if core.value.size <= _SMALL_CORE_PAIRS else _ANNEALING_TEMPERATURES
        begin = self.budget.fraction_spent()
        slices = 0

        def anneal(rounds: int) -> bool:
            nonlocal slices
            progress = min(1.0, (self.budget.fraction_spent() - begin) / max(until - begin, 1e-9))
            local_search.run(rounds, mean_value * hot * (cold / hot) ** progress, _PRICE_NOISE)
            self.rounds += rounds
            slices += 1
            if slices % _SLICES_PER_OFFER == 0 or local_search.best_worth >= self.bound:
                offer()
            return self.settled

        def offer() -> None:
            if local_search.best_worth > self.worth and not self.table.proves(self.worth, local_search.best_worth):
                self._offer_core(core, local_search.best)

        self.budget.in_slices(until, 1, anneal)
        offer()

    def tighten_bound(self, until: float) -> None:
        """Minimise the Lagrangian bound, then eliminate the pairs that cannot be in a better plan."""
        if self.over():
            return
        if self._lagrangian is None:
            assert self._prices is not None
            core = self._extended_core()
            if core is None:
                return
            self._lagrangian = Lagrangian(core, self._prices.nu, self.worth, self._prices.bound)
        lagrangian = self._lagrangian

        def descend(evaluations: int) -> bool:
            before = lagrangian.evaluations
            converged = lagrangian.run(evaluations, self.worth)
            self.evaluations += lagrangian.evaluations - before
            self.adopt_bound(lagrangian.bound)
            tolerance = min(_GAP_TOLERANCE * (self.bound - self.worth), _BOUND_TOLERANCE * self.bound)
            return converged or self.settled or lagrangian.bundle.settled(tolerance)

        self.budget.in_slices(until, _EVALUATION_COST, descend)
        if not self.over() and lagrangian.evaluations >= lagrangian.probe_after:
            lagrangian.probe(self.worth, self._search.should_stop)
            # Probing, which eliminates pairs, solves about one knapsack per pair. An evaluation solves one per server.
            self.budget.spend(_EVALUATION_COST * self.pair_count // max(1, self.table.n))
            self._restrict_local_search()

    def dive(self) -> None:
        """Round the fractional Lagrangian solution to a plan, and offer that plan as the incumbent."""
        if self._lagrangian is not None and not self.over():
            self._offer_core(self._lagrangian.core, dive(self._lagrangian, self.budget.should_interrupt))

    @property
    def can_branch(self) -> bool:
        """Whether `branch_and_bound` can run.

        It needs the Lagrangian bound and few enough tasks for a bit mask. Under a time limit it also needs numba,
        because enumerating task sets in plain Python is too slow.
        """
        fast_enough = COMPILED or not self.budget.timed
        return self._lagrangian is not None and len(self._lagrangian.core.tasks) <= MAX_SET_TASKS and fast_enough

    def branch_and_bound(self, until: float) -> None:
        """Search the plans near the Lagrangian bound, allowing a larger distance from the bound in each pass."""
        assert self._lagrangian is not None
        lagrangian = self._lagrangian
        dual_value, _ = lagrangian.at(lagrangian.best_u)
        while not self.over() and self.budget.fraction_spent() < until:
            gap = dual_value - self.worth
            # A plan's loss is `dual_value` minus its value. Earlier passes found no plan above `self.bound`.
            max_loss = min(gap, max(_FIRST_LOSS_LIMIT * gap, _LOSS_LIMIT_GROWTH * (dual_value - self.bound)))
            sets = []
            for tasks, loss in lagrangian.sets(max_loss, _MAX_SETS):
                if not len(tasks) or self.budget.should_interrupt():  # empty means more than _MAX_SETS sets
                    return
                sets.append((tasks, loss))
            tree_search = BranchAndBound(sets, lagrangian.best_u, max_loss)
            self.budget.in_slices(until, 1, tree_search.run)
            plan = tree_search.best_plan()
            if plan is not None:
                self._offer_core(lagrangian.core, plan)
            if tree_search.is_complete:
                self.adopt_bound(dual_value - tree_search.best_loss)
            if not tree_search.is_complete or plan is not None:  # out of budget, or the plan is optimal
                return

    def _restrict_local_search(self) -> None:
        """Restrict ruin and recreate to the remaining pairs and those of the incumbent, and restart it from there."""
        assert self._prices is not None
        assert self._lagrangian is not None
        core, reduced_core = self._prices.core, self._lagrangian.core
        # Task indices only match if `_extended_core` added no task.
        if self._local_search is not None and reduced_core.tasks is core.tasks:
            plan = self._incumbent_in(core)
            self._local_search.restrict(Candidates.from_mask(reduced_core.value > 0.0, plan))
            self._local_search.restart(plan)

    def reduced_table(self) -> Table:
        """Return the table with all eliminated pairs marked infeasible."""
        if self._lagrangian is None:
            return self.table
        core = self._lagrangian.core
        feasible = np.zeros_like(self.table.feasible)
        feasible[:, core.tasks] = core.value > 0.0
        return replace(self.table, feasible=feasible, known_resolution=self.table.resolution)

    # ---- between core and table ------------------------------------------------------------------------------------

    def _offer_core(self, core: CoreProblem, plan: Ints) -> None:
        """Extend a plan of the core problem to the whole table, fill it up greedily, and offer it as the incumbent."""
        full_plan = self.table.rejected()
        full_plan[core.tasks] = plan
        if not self.table.allows(full_plan):  # real weights can exceed a capacity when summed in another order
            full_plan = self.table.without_overload(full_plan)
        self.offer(self.table.fill(full_plan))

    def offer(self, plan: Plan) -> None:
        """Make a feasible plan of the whole table the incumbent, if it is better."""
        worth = self.table.worth(plan)
        if worth > self.worth or self._search.best is None:
            self.plan, self.worth = plan, worth
            self.bound = max(self.bound, worth)
            if self._search.best is None or self._search.best.plan is not plan:  # HiGHS's are kept as it finds them
                self._search.keep(Found(plan, self.bound, "interrupted"), worth)  # returned only after an interrupt

    def adopt_bound(self, bound: float) -> None:
        """Tighten the upper bound.

        `bound` only has to hold for plans without eliminated pairs, because no other plan beats the incumbent.
        """
        self.bound = max(self.worth, min(self.bound, bound))

    def _incumbent_in(self, core: CoreProblem) -> Ints:
        """Return the incumbent restricted to the core's tasks, without pairs that have no positive value there."""
        plan = self.plan[core.tasks]
        tasks = np.flatnonzero(plan != REJECTED)
        plan[tasks[core.value[plan[tasks], tasks] <= 0.0]] = REJECTED
        return plan

    def _extended_core(self) -> CoreProblem | None:
        """Return the core problem plus every other task that a better plan may contain; None if that is too large."""
        assert self._prices is not None
        core, outside_profit = self._prices.core, self._prices.outside
        # A task joins if its best reduced profit is so near 0 that using it costs less than the gap.
        joining = np.flatnonzero(outside_profit > self.worth - self._prices.bound)
        if (len(core.tasks) + len(joining)) * self.table.n > _MAX_LAGRANGIAN_PAIRS:
            return None
        return core_of(self.table, np.union1d(core.tasks, joining), core.room) if len(joining) else core
