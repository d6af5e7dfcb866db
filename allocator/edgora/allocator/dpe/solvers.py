"""The paper's baselines for data processing efficiency (dpe.md 3), and an exact solver for small instances.

    rucaa    random association, equal resource shares
    gucaa    greedy association, equal resource shares
    gucro    greedy association, optimised resources
    exact    the best partition of up to 12 users among the servers (dpe.md F8)

Users compete only with users of the same server (F3). For N users and M servers, `exact` therefore solves M 2^N groups
in batches: every set of users on every server. Dynamic programming over sets then finds the best partition. The value
of set S on servers 0..m is the maximum, over subsets T of S, of the value of T on server m plus the value of the rest
on servers 0..m-1. That takes 3^N steps per server.

Symbols: phi is a user's offloaded share, gamma the part of its server CPU that processes data (gamma0 minimises delay),
and fu its own CPU frequency. The objective is a constant user part plus a server part, the sum of the groups' values.
The code calls such a value `worth`. An association, `assoc`, gives each user's server.
"""

import dataclasses
import math
from typing import ClassVar, Literal

import numpy as np

from edgora.allocator.dpe.continuous import Groups, optimise_resources, solve_groups
from edgora.allocator.dpe.model import Decision, Gamma, Model, cpu_split
from edgora.allocator.dpe.pairs import Pairs
from edgora.allocator.dpe.priced import judged
from edgora.allocator.formats.arrays import Floats, Ints, StrictStruct, Switch
from edgora.allocator.solvers import Found, Search, SolverOptions
from edgora.wire.errors import Refused


class Rucaa(SolverOptions, frozen=True):
    """Assign each user to a uniformly random server.

    Users offload half of their data. All resources are shared equally or are at their caps.
    """

    gamma: Gamma = "half"
    """The fraction of a server's CPU for data, not blocks, as in DAUR."""

    def solve(self, model: Model, search: Search) -> Found:
        inst = model.instance
        assoc = np.random.default_rng([inst.seed or 0, search.seed]).integers(0, inst.M, inst.N)
        return Found(_equal_shares(model, assoc, self.gamma))


class Gucaa(SolverOptions, frozen=True):
    """Assign each user in turn to the server with the fewest users so far. Resources are as in RUCAA."""

    gamma: Gamma = "half"

    def solve(self, model: Model, search: Search) -> Found:  # noqa: ARG002 - needs no seed and no deadline
        return Found(_equal_shares(model, model.gucaa(), self.gamma))


class Gucro(StrictStruct, frozen=True):
    """Keep GUCAA's association, and optimise the resources."""

    resources: Literal["exact", "fp"] = "fp"
    """`fp` runs DAUR's resource step, as the paper does, and keeps GUCAA's offloaded shares and CPU split.

    `exact` finds the optimum for this association, in the shares and the split too (dpe.md F5).
    """
    solver: Literal["clarabel", "scs", "mosek"] = "clarabel"
    """The convex solver for `resources=fp`."""
    gamma: Gamma = "half"
    """The CPU split for `resources=fp`."""

    # The two attributes of `SolverOptions`. They are not inherited, because `libraries` depends on the options here.
    default_limit_s: ClassVar[float | None] = None

    def __post_init__(self) -> None:
        if self.resources == "exact" and self.solver != "clarabel":
            detail = f"solver is {self.solver}, but resources=exact has no convex program to solve"
            raise Refused(detail, field="solver", fix="--set resources=fp")
        if self.resources == "exact" and self.gamma != "half":
            detail = f"gamma is {self.gamma}, but resources=exact chooses the split itself"
            raise Refused(detail, field="gamma", fix="--set resources=fp")

    @property
    def libraries(self) -> tuple[str, ...]:
        return ("numpy",) if self.resources == "exact" else ("numpy", "cvxpy", self.solver)

    def solve(self, model: Model, search: Search) -> Found:
        assoc = model.gucaa()
        if self.resources == "exact":
            solved = optimise_resources(model, assoc)
            return Found(solved.decision, info={"kkt_residual": solved.residual, "newton_steps": solved.steps})
        from edgora.allocator.dpe import fractional  # only this needs a convex solver

        start = dataclasses.replace(_equal_shares(model, assoc, self.gamma), fu=model.best_fu)
        step = fractional.allocate(model, start, solver=self.solver, tolerance=None, search=search)
        info = {"server_parts": step.server_parts, "solves": [solve.record() for solve in step.solves]}
        if step.failure:
            return Found(
                step.decision, status=search.status("numerical"), info={**info, "failure": step.failure.detail}
            )
        return Found(step.decision, status=search.status(), info=info)


def _equal_shares(model: Model, assoc: Ints, gamma: Gamma) -> Decision:
    """Return a decision with equal resource shares and an offloaded share of 1/2, clipped to its range."""
    inst = model.instance
    return model.equal_shares(assoc, float(np.clip(0.5, inst.phi_min, inst.phi_max)), cpu_split(model, gamma))


MAX_USERS = 12
"""The most users that `exact` accepts: its work grows as 3^N."""
_CHUNK_GROUPS = 2048
"""The number of groups that are solved between two checks of the deadline."""


class Exact(SolverOptions, frozen=True):
    """Solve every set of users on every server, then choose the best partition."""

    even_loads: Switch = 0
    """1 allows a server at most ceil(N/M) users, as DAUR's association step does. The result then has no bound."""

    def solve(self, model: Model, search: Search) -> Found:
        inst = model.instance
        if inst.N > MAX_USERS:
            raise Refused(f"N is {inst.N}: exact takes at most {MAX_USERS} users; use priced", field="N")
        pairs = Pairs.of(model)
        greedy = optimise_resources(model, model.gucaa(), pairs)
        # The greedy association is the fallback, in case the search is interrupted.
        search.keep(Found(greedy.decision, status="interrupted"), model.dpe(greedy.decision))
        sets = np.arange(1, 1 << inst.N)  # the non-empty sets of users, as bit masks
        member = ((sets[:, None] >> np.arange(inst.N)) & 1) == 1  # whether each set holds each user
        if self.even_loads:
            allowed = member.sum(axis=1) <= math.ceil(inst.N / inst.M)
            sets, member = sets[allowed], member[allowed]
        values = np.full((inst.M, 1 << inst.N), -np.inf)
        values[:, 0] = 0.0  # an idle server
        max_gap = 0.0  # between a group's value and its certificate, a proven upper bound on that value
        for m in range(inst.M):
            for offset in range(0, len(sets), _CHUNK_GROUPS):
                if search.should_stop():
                    return Found(greedy.decision, status=search.status())
                chunk = member[offset : offset + _CHUNK_GROUPS]
                group_of, users = np.nonzero(chunk)
                starts = np.searchsorted(group_of, np.arange(len(chunk)))
                # `Groups` names user n on server m by the pair index n M + m.
                solved = solve_groups(pairs, Groups(users * inst.M + m, starts, np.full(len(starts), m)))
                values[m, sets[offset : offset + _CHUNK_GROUPS]] = solved.worth
                max_gap = max(max_gap, float((solved.bound - solved.worth).max()))
        best = optimise_resources(model, _best_partition(values, inst.N), pairs)
        # A partition has at most min(M, N) groups, and each is at most `max_gap` below its certificate.
        bound = max(best.bound, best.worth + min(inst.M, inst.N) * max_gap)
        info = {"groups": inst.M * len(sets), "certificate": max_gap, "residual": best.residual}
        found = Found(best.decision, info=info)
        if not self.even_loads:
            found = Found(best.decision, model.user_part + bound, judged("optimal", best.worth, bound), info)
        search.keep(found, model.dpe(best.decision))
        return found


def _best_partition(set_values: Floats, users: int) -> Ints:
    """Return the best association. set_values[m, T] is the value on server m of the set of users with bit mask T."""
    servers = len(set_values)
    everyone = (1 << users) - 1
    best = set_values[0]  # the best value of each set on the servers so far
    choices = [np.arange(everyone + 1)]  # choices[m][S] is the subset of S that server m takes
    for m in range(1, servers):
        value = best.copy()
        choice = np.zeros(everyone + 1, dtype=np.int64)
        for group in range(1, everyone + 1):
            rest = _subsets(everyone & ~group)
            union = rest | group
            candidate = set_values[m, group] + best[rest]
            better = candidate > value[union]
            value[union[better]], choice[union[better]] = candidate[better], group
        best = value
        choices.append(choice)
    assoc = np.zeros(users, dtype=np.int64)
    unassigned = everyone
    for m in reversed(range(servers)):
        group = int(choices[m][unassigned])
        assoc[((group >> np.arange(users)) & 1) == 1] = m
        unassigned &= ~group
    return assoc


def _subsets(mask: int) -> Ints:
    """Return all subsets of a bit mask, starting with the empty set."""
    subsets = np.zeros(1, dtype=np.int64)
    while mask:
        lowest_bit = mask & -mask
        subsets = np.concatenate((subsets, subsets | lowest_bit))
        mask ^= lowest_bit
    return subsets
