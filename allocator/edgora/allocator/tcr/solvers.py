"""The TCR solvers that need no convex solver library: the paper's baselines (tcr.md 3) and our own (tcr.md 4).

    rucaa, gucaa    a random or greedy association, with every resource at its cap or shared equally
    priced          local search guided by prices (Lagrange multipliers), for any size
    gucro-exact     GUCAA's association with optimised resources
    exact           enumeration of all associations, up to 4096

TCR is the objective: the trust-cost ratio. An association gives each of the N users one of the M servers. A
decision is an association with its offloaded shares and resources.

Our solvers start from a decision with equal shares, so they have an answer at once. They replace it only with a better
decision that meets the model's constraints.
"""

import importlib

import numpy as np

from edgora.allocator.formats.arrays import Count, CountOrZero, Switch
from edgora.allocator.solvers import Found, Search, SolverOptions
from edgora.allocator.tcr.closed_form import local_only
from edgora.allocator.tcr.local_search import LocalSearch
from edgora.allocator.tcr.model import Instance
from edgora.wire.errors import Refused

MAX_ASSOCIATIONS = 4096
"""The maximum number of associations that `exact` enumerates."""
_CHUNK_SIZE = 512
"""The number of associations that `exact` solves between two checks of the deadline."""
_TOP_ASSOCIATIONS = 4
"""The number of top associations for which `exact` also varies which user gets most of a server's power."""


class Rucaa(SolverOptions, frozen=True):
    """Assign each user to a random server. The draw depends on the instance's seed (0 if null) and the solver's."""

    def solve(self, instance: Instance, search: Search) -> Found:
        rng = np.random.default_rng([instance.seed or 0, search.seed])
        return Found(instance.model.even(rng.integers(0, instance.M, instance.N)))


class Gucaa(SolverOptions, frozen=True):
    """Assign each user in turn to the server with the fewest users so far. The larger channel gain wins ties."""

    def solve(self, instance: Instance, search: Search) -> Found:  # noqa: ARG002 - needs no seed and no deadline
        return Found(instance.model.baseline())


class Priced(SolverOptions, frozen=True):
    """Local search over associations. `descents` and `kicks` have no effect; stored scenarios and jobs may hold them."""

    descents: Count = 3
    kicks: CountOrZero = 0
    bound: Switch = 0
    """1: also report an upper bound of TCR over all decisions."""

    def __post_init__(self) -> None:
        if self.bound:  # import SciPy only on demand, and before the solver is timed
            importlib.import_module("edgora.allocator.tcr.bound")

    def solve(self, instance: Instance, search: Search) -> Found:
        local_search = _initial_search(instance, search)
        point = local_search.improve(local_search.optimise(local_search.initial_association()[None]))
        if not search.should_stop():
            local_search.finish(point)
        bound = None
        if self.bound and local_search.best is not None and not search.should_stop():
            from edgora.allocator.tcr.bound import upper_bound

            bound = upper_bound(instance, local_search.best, search)
        return _found(local_search, bound)


class GucroExact(SolverOptions, frozen=True):
    """Keep GUCAA's association. Optimise the offloaded shares, the CPU splits and all resources jointly."""

    def solve(self, instance: Instance, search: Search) -> Found:
        local_search = LocalSearch(instance, search)
        baseline = instance.model.baseline()
        local_search.offer(baseline)
        local_search.finish(local_search.try_power_modes(local_search.optimise(baseline.assoc[None])))
        return _found(local_search)


class Exact(SolverOptions, frozen=True):
    def solve(self, instance: Instance, search: Search) -> Found:
        """Return the best of all associations. Raises Refused if there are too many.

        In each local optimum, one user per server takes nearly all of the server's power (tcr.md F5). For the best few
        associations, every other user is also tried in that role.
        """
        N, M = instance.N, instance.M
        if M > 1 and N * np.log(M) > np.log(MAX_ASSOCIATIONS + 0.5):  # M^N > MAX_ASSOCIATIONS; the 0.5 absorbs rounding
            detail = (
                f"exact enumerates M^N associations, at most {MAX_ASSOCIATIONS}: N = {N}, M = {M} has more; use priced"
            )
            raise Refused(detail, field="N")
        local_search = _initial_search(instance, search)
        assocs = np.arange(M**N)[:, None] // M ** np.arange(N - 1, -1, -1) % M  # row k: the digits of k in base M
        values = np.full(len(assocs), -np.inf)
        for first in range(0, len(assocs), _CHUNK_SIZE):
            if search.should_stop():
                break
            values[first : first + _CHUNK_SIZE] = local_search.optimise(assocs[first : first + _CHUNK_SIZE]).value
        for index in np.argsort(-values, kind="stable")[:_TOP_ASSOCIATIONS].tolist():
            if search.should_stop():
                break
            local_search.finish(local_search.try_power_modes(local_search.optimise(assocs[index : index + 1])))
        return _found(local_search)


def _initial_search(instance: Instance, search: Search) -> LocalSearch:
    """Return a search that starts with GUCAA's decision, or with offloading nothing if that is allowed and better."""
    local_search = LocalSearch(instance, search)
    for start in (instance.model.baseline(), local_only(instance)):
        if start is not None:
            local_search.offer(start)
    return local_search


def _found(local_search: LocalSearch, bound: float | None = None) -> Found:
    info = {"trials": local_search.trials, "objectives": local_search.objectives}
    return Found(local_search.best, bound, local_search.search.status(), info)
