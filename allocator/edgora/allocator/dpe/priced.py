"""The platform's own solver: minimise the Lagrangian dual, then solve the associations that it does not exclude.

An association gives each user a server. Its value (`worth`) is the server part of the objective, with optimal
resources; the user part is a constant. F3 to F9 are facts of dpe.md 4.

1. `dual.minimise_dual` finds multipliers that minimise the dual bound D (dpe.md F7), in about a dozen Newton steps.
2. Let U_nm be the surplus of user n on server m at these multipliers. The loss of a pair is its reduced cost, max_m'
   U_nm' - U_nm, and the loss of an association is the sum over its pairs. An association's value is at most D minus its
   loss. Only associations with a loss below D - best can therefore beat the best value so far (F9).
   `AssociationEnumerator` enumerates them by increasing loss.
3. `GroupCache` solves each association to optimality (F5). The problem separates into groups, the users of one server
   (F3). Similar associations share most of their groups, so `GroupCache` caches the optimum of every group.
4. When no candidate is left, the best association is proven optimal. Step 3 gives each association a certificate,
   a proven upper bound on its value. The reported bound is the largest of them.

Every improvement is passed to `search.keep`. If the search is cut off, the bound also covers the associations that were
not reached. The fast mode, `proof=0`, stops after 256 associations. The solver uses no random numbers.
"""

import heapq
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

import numpy as np

from edgora.allocator.dpe.continuous import Groups, decision, solve_groups
from edgora.allocator.dpe.dual import LagrangianDual, minimise_dual
from edgora.allocator.dpe.model import Decision, Model
from edgora.allocator.dpe.pairs import Pairs
from edgora.allocator.formats.arrays import Count, Floats, Ints, Switch
from edgora.allocator.solvers import Found, Search, SolverOptions, Status

_FAST_ASSOCIATIONS = 256
"""The number of associations after which the fast mode stops."""
_FIRST_BATCH = 8
"""The number of associations in the first batch."""
_BATCH = 256
"""The number of associations in each later batch. A Newton step costs hardly more for many than for few."""
_PROOF_GAP = 1e-9
"""The gap at which a value counts as proven, relative to the server part. No decision changes the user part."""
_ROUNDING = 1e-12
"""The relative rounding error of a sum of surpluses. The threshold on the loss is widened by this much."""


def judged(status: Status, worth: float, bound: float) -> Status:
    """Return the status of a search whose server part and bound are these. Only a closed gap makes it optimal."""
    if status in {"optimal", "done"} and bound - worth <= _PROOF_GAP * worth:
        return "optimal"
    return "numerical" if status == "optimal" else status


class AssociationValue(NamedTuple):
    """The optimum of an association."""

    assoc: Ints
    worth: float
    """The server part of the objective."""
    bound: float
    """A certified upper bound on `worth`."""


class AssociationEnumerator:
    """Enumerates associations by increasing loss.

    In `base`, every user has its best server, so the loss is 0. Every other association moves some users from `base` to
    alternative servers. Each user's alternatives are sorted by loss, and the users are sorted by the loss of their
    first alternative. An association has up to three successors:

    - the last moved user takes its next alternative;
    - the next user in the order also moves, to its first alternative;
    - the next user moves instead of the last moved user, if the latter is at its first alternative.

    A successor never has a smaller loss, and every association except `base` has exactly one predecessor. A heap
    therefore yields each association once, in order.
    """

    def __init__(self, upper: Floats) -> None:
        """`upper` (N, M) holds an upper bound on the surplus of each user on each server."""
        self.base: Ints = upper.argmax(axis=1)
        loss = upper.max(axis=1)[:, None] - upper
        order = np.argsort(loss, axis=1, kind="stable")
        sorted_loss = np.take_along_axis(loss, order, axis=1)
        self._servers = order.tolist()
        self._loss = sorted_loss.tolist()
        # Rank 0 is a user's best server, so column 1 holds the loss of its first alternative.
        self._users = np.argsort(sorted_loss[:, 1], kind="stable").tolist() if upper.shape[1] > 1 else []
        self._heap: list[tuple[float, tuple[tuple[int, int], ...]]] = [(0.0, ())]
        """Each entry holds a loss and, for every moved user, its index in `_users` and the rank of its alternative."""

    def next(self, most: int, below: float) -> list[tuple[float, Ints]]:
        """Return up to `most` further (loss, association) pairs with a loss under `below`; empty if none is left."""
        batch: list[tuple[float, Ints]] = []
        heap, users, loss = self._heap, self._users, self._loss
        while heap and len(batch) < most and heap[0][0] < below:
            total_loss, moves = heapq.heappop(heap)
            assoc = self.base.copy()
            for index, rank in moves:
                assoc[users[index]] = self._servers[users[index]][rank]
            batch.append((total_loss, assoc))
            index, rank = moves[-1] if moves else (-1, 0)  # `base` has no moves: its successor moves users[0]
            # The three successors, in the order of the class docstring.
            if moves and rank + 1 < len(loss[users[index]]):
                extra = loss[users[index]][rank + 1] - loss[users[index]][rank]
                heapq.heappush(heap, (total_loss + extra, (*moves[:-1], (index, rank + 1))))
            if index + 1 < len(users):
                first = loss[users[index + 1]][1]
                heapq.heappush(heap, (total_loss + first, (*moves, (index + 1, 1))))
                if rank == 1:
                    heapq.heappush(heap, (total_loss + first - loss[users[index]][1], (*moves[:-1], (index + 1, 1))))
        return batch


class _Group(NamedTuple):
    """The optimum of a set of users on a server. `columns` are their pair indices, n M + m.

    The rest is as in `continuous.GroupOptima`: `b` holds the users' bandwidths, and `point` their Newton variables.
    """

    worth: float
    bound: float
    residual: float
    columns: Ints
    b: Floats
    point: Floats


class GroupCache:
    """A cache of the optima of groups, so that each group is solved only once."""

    def __init__(self, pairs: Pairs, points: Floats) -> None:
        """`points` (3, N M) holds the start of Newton's method for every pair: ln(1 + SNR) and two CPU frequencies."""
        self.pairs = pairs
        self._points = points
        self._optima: dict[tuple[int, bytes], _Group] = {}
        """The key is the server and the bytes of the array of its users."""

    @property
    def groups(self) -> int:
        """How many groups were solved so far."""
        return len(self._optima)

    def value(self, asked: Sequence[Ints]) -> list[AssociationValue]:
        """The optimum of each of these associations; new groups are solved together."""
        keys = [self._keys(assoc) for assoc in asked]
        self._solve([key for row in keys for key in row])
        optima = []
        for assoc, row in zip(asked, keys, strict=True):
            groups = [self._optima[key] for key in row]
            optima.append(AssociationValue(assoc, sum(g.worth for g in groups), sum(g.bound for g in groups)))
        return optima

    def decision(self, model: Model, assoc: Ints) -> tuple[Decision, float]:
        """Return the decision and the largest KKT residual of an association that `value` has solved."""
        groups = [self._optima[key] for key in self._keys(assoc)]
        columns = np.concatenate([g.columns for g in groups])
        b = np.concatenate([g.b for g in groups])
        point = np.concatenate([g.point for g in groups], axis=1)
        return decision(model, columns, b, point), max(g.residual for g in groups)

    def _keys(self, assoc: Ints) -> list[tuple[int, bytes]]:
        """Return the cache keys of an association's groups."""
        return [(m, np.flatnonzero(assoc == m).tobytes()) for m in np.unique(assoc).tolist()]

    def _solve(self, keys: Sequence[tuple[int, bytes]]) -> None:
        new = [key for key in dict.fromkeys(keys) if key not in self._optima]
        if not new:
            return
        members = [np.frombuffer(users, dtype=np.int64) * self.pairs.M + server for server, users in new]
        ends = np.cumsum([len(group) for group in members])
        columns = np.concatenate(members)
        start = np.concatenate(([0], ends[:-1]))
        groups = Groups(columns, start, np.array([server for server, _ in new]))
        solved = solve_groups(self.pairs, groups, self._points.take(columns, axis=1))
        optima = zip(solved.worth.tolist(), solved.bound.tolist(), solved.residual.tolist(), strict=True)
        for key, group, optimum, first, last in zip(new, members, optima, start, ends, strict=True):
            self._optima[key] = _Group(*optimum, group, solved.b[first:last], solved.point[:, first:last])


@dataclass(slots=True)
class _Enumeration:
    """The state of the enumeration: the best association so far, and the upper bound."""

    model: Model
    search: Search
    cache: GroupCache
    best_assoc: Ints
    best_value: float
    bound: float = np.inf
    """A proven upper bound on the server part."""
    solved_count: int = 0
    curve: list[list[float]] = field(default_factory=list)
    """One entry per batch: the number of associations so far, the objective and the bound."""

    def solve_all(self, enumerator: AssociationEnumerator, dual_bound: float, limit: int) -> Status:
        """Solve associations by increasing loss until none is left, `limit` are done, or time runs out."""
        certified = -np.inf  # the largest certificate among the solved associations
        batch_size = _FIRST_BATCH
        user_part = self.model.user_part
        while True:
            max_loss = dual_bound - self.best_value + _ROUNDING * abs(dual_bound)
            batch = enumerator.next(min(batch_size, limit - self.solved_count), max_loss)
            if not batch:
                self.bound = min(self.bound, max(certified, self.best_value))
                return "optimal"
            previous_best = self.best_value
            for assoc, worth, bound in self.cache.value([assoc for _, assoc in batch]):
                certified = max(certified, bound)
                if worth > self.best_value:
                    self.best_assoc, self.best_value = assoc, worth
            self.solved_count += len(batch)
            last_loss, _ = batch[-1]  # no association that is still to come loses less
            self.bound = min(self.bound, max(certified, dual_bound - last_loss))
            self.curve.append([self.solved_count, user_part + self.best_value, user_part + self.bound])
            if self.best_value > previous_best:
                self.search.keep(self.found("interrupted"), user_part + self.best_value)
            if self.search.should_stop():
                return self.search.status()
            if self.solved_count >= limit:
                return "done"
            batch_size = _BATCH

    def found(self, status: Status, info: dict[str, object] | None = None) -> Found:
        plan, residual = self.cache.decision(self.model, self.best_assoc)
        bound = self.model.user_part + max(self.bound, self.best_value)
        return Found(plan, bound, status, {**(info or {}), "residual": residual})


class Priced(SolverOptions, frozen=True):
    """The solver `priced`, with its options."""

    proof: bool | Switch = True
    """Whether to continue until optimality is proven. 0 selects the fast mode."""
    associations: Count = 50_000
    """The maximum number of associations to solve for a proof."""

    compiled: bool | Switch = False
    """Whether numba, if installed, compiles the inner loops. That takes seconds once, then halves the run time."""

    def solve(self, model: Model, search: Search) -> Found:
        pairs = Pairs.of(model, compiled=bool(self.compiled))
        dual = LagrangianDual(pairs)
        estimates = minimise_dual(dual, search.should_stop)
        evaluation = dual.evaluate()
        cache = GroupCache(pairs, dual.points)
        ((assoc, worth, _),) = cache.value([evaluation.surplus.argmax(axis=1)])  # every user on its best server
        run = _Enumeration(model, search, cache, assoc, worth)
        # The search returns a kept plan if it is interrupted, hence the status.
        search.keep(run.found("interrupted"), model.user_part + run.best_value)
        upper, dual_bound = dual.certify(evaluation.bound - worth)  # pairs that lose more need no tight bound
        run.bound = dual_bound
        status = run.solve_all(
            AssociationEnumerator(upper), dual_bound, self.associations if self.proof else _FAST_ASSOCIATIONS
        )
        info: dict[str, object] = {
            "dual_bound": model.user_part + dual_bound,
            "looks": [model.user_part + estimate for estimate in estimates],  # the estimated bound at each Newton step
            "associations": run.solved_count,
            "groups": run.cache.groups,
            "curve": run.curve,
        }
        return run.found(judged(status, run.best_value, run.bound), info)
