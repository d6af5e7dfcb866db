"""The TCR solvers that need no convex solver library: the paper's baselines (tcr.md 3) and our own (tcr.md 4).

    rucaa, gucaa    a random or greedy association, with every resource at its cap or shared equally
    priced          local search guided by Lagrange multipliers, for any size
    gucro-exact     GUCAA's association with optimised resources
    exact           enumeration of all associations, up to 4096

Our solvers start from a decision with equal shares, so they have an answer at once. They replace it only with a better
decision that passes the model's audit.
"""

import importlib

import numpy as np

from edgora.allocator.arrays import Count, CountOrNone, Switch
from edgora.allocator.solvers import Found, Options, Search
from edgora.allocator.tcr.closed_form import local_only
from edgora.allocator.tcr.instance import Instance
from edgora.allocator.tcr.local_search import Climb
from edgora.wire.errors import Refused

__all__ = ["MAX_ASSOCIATIONS", "Exact", "Gucaa", "GucroExact", "Priced", "Rucaa"]

MAX_ASSOCIATIONS = 4096
"""The maximum number of associations that `exact` enumerates."""
_CHUNK = 512
"""The number of associations that `exact` solves between two checks of the deadline."""
_TOP_ASSOCIATIONS = 4
"""The number of top associations for which `exact` also searches the local optima of server power."""


class Rucaa(Options, frozen=True):
    """Assign each user to a random server. The draw depends on the instance's seed (0 if null) and the solver's."""

    def solve(self, instance: Instance, search: Search) -> Found:
        rng = np.random.default_rng([instance.seed or 0, search.seed])
        return Found(instance.model.even(rng.integers(0, instance.M, instance.N)))


class Gucaa(Options, frozen=True):
    """Assign each user in turn to the server with the fewest users so far. The larger gain wins ties."""

    def solve(self, instance: Instance, search: Search) -> Found:  # noqa: ARG002 - needs no seed and no deadline
        return Found(instance.model.baseline())


class Priced(Options, frozen=True):
    """Local search over associations. `descents` and `kicks` are kept for compatibility and have no effect."""

    descents: Count = 3
    kicks: CountOrNone = 0
    bound: Switch = 0
    """1: also report an upper bound of TCR over all decisions."""

    def __post_init__(self) -> None:
        if self.bound:  # import SciPy only on demand, and before the solver is timed
            importlib.import_module("edgora.allocator.tcr.bound")

    def solve(self, instance: Instance, search: Search) -> Found:
        climb = _initial_climb(instance, search)
        point = climb.climb(climb.optimise(climb.start()[None]))
        if not search.over():
            climb.finish(point)
        bound = None
        if self.bound and climb.best is not None and not search.over():
            from edgora.allocator.tcr.bound import upper_bound

            bound = upper_bound(instance, climb.best, search)
        return _found(climb, search, bound)


class GucroExact(Options, frozen=True):
    """Keep GUCAA's association. Optimise the offloaded shares, the CPU splits and all resources jointly."""

    def solve(self, instance: Instance, search: Search) -> Found:
        climb = Climb(instance, search)
        baseline = instance.model.baseline()
        climb.offer(baseline)
        climb.finish(climb.modes(climb.optimise(baseline.assoc[None])))
        return _found(climb, search)


class Exact(Options, frozen=True):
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
        climb = _initial_climb(instance, search)
        assocs = np.arange(M**N)[:, None] // M ** np.arange(N - 1, -1, -1) % M  # row k: the digits of k in base M
        values = np.full(len(assocs), -np.inf)
        for first in range(0, len(assocs), _CHUNK):
            if search.over():
                break
            values[first : first + _CHUNK] = climb.optimise(assocs[first : first + _CHUNK]).value
        for index in np.argsort(-values, kind="stable")[:_TOP_ASSOCIATIONS].tolist():
            if search.over():
                break
            climb.finish(climb.modes(climb.optimise(assocs[index : index + 1])))
        return _found(climb, search)


def _initial_climb(instance: Instance, search: Search) -> Climb:
    """Return a search that starts with GUCAA's decision, or with offloading nothing if that is allowed and better."""
    climb = Climb(instance, search)
    for start in (instance.model.baseline(), local_only(instance)):
        if start is not None:
            climb.offer(start)
    return climb


def _found(climb: Climb, search: Search, bound: float | None = None) -> Found:
    return Found(climb.best, bound, search.status(), {"trials": climb.trials, "objectives": climb.objectives})


MOST = MAX_ASSOCIATIONS  # backward compatibility
