"""BaaS policies in live rounds: `baas:SOLVER`, or a user's `baas:module:object` (market.md 4).

A round is played as a sequence of slots, the BaaS paper's steps of time. In each slot every server takes at most one
open task. The sequence ends when a slot assigns nothing. An assignment is dropped if the market would refuse it or the
server has no room left. The market's own rule (`live.propose`) assigns the remaining tasks.

    BaaS                          live round
    UE u, server m                open task j, live server i
    work W = d xi, speed f        fuel limit and speed, scaled to the means of the training data
    latency T                     the market's T_ij, scaled likewise; all time except computing counts as upload
    desired time tau              desired_ms
    block size b, history A, B    equal for all servers, because a round has no blocks and no history
    hash power                    ignored; it counts only in work rounds

A pair of task and server that the market refuses appears to the policy as a very slow link. The policies ignore prices
in wei. For their plans to win, a scenario must set `prefer` to the policy's name and set `floor_bps` low enough
(docs/reference/papers/tcr.md). `floor_bps` is the least value that a plan needs, relative to that of the greedy plan.

Where servers choose in turn (`greedy`, a Q-table), the fastest chooses first. The order of the servers' ids never
favours a policy. The paper's learners ship with weights for one UE and four servers, which `small_rounds` plays.
With the option `learn=true`, the networks go on learning from the tasks that end (`online`).

With the option `profile=paper`, a solver selects among the waiting users as in the paper: uploads take no time, a second
costs a token, and no server idles while a user waits. The learners then have weights for 20 UEs and 10 servers.

A work round, the servers' race by proof of work (market.md 11), is one slot that only grants hash power:

    reputation Y_m                server m's reputation on the ledger; it caps m's hash power as in the paper
    block size b_m                proportional to that reputation, since all servers would publish the same batch
    total H, 20..100 MHash/s      the ledger's budget, minimum and maximum of hash power, rescaled
"""

from dataclasses import dataclass, replace
from typing import Literal

import numpy as np

from edgora.allocator.baas.model import IDLE, P_MAX, P_MIN, Params, Slots, grant, grant_all, read_params
from edgora.allocator.baas.online import OnlineSolver
from edgora.allocator.baas.policies import SOLVERS, WEIGHTS, FlatPolicy, Policy, Solver, TablePolicy
from edgora.allocator.baas.problem import UserPolicy
from edgora.allocator.baas.round_slots import slot_of
from edgora.allocator.baas.small_rounds import PaddedPolicy, SmallPolicy
from edgora.allocator.baas.solvers import Greedy
from edgora.allocator.baas.view import Order, View
from edgora.allocator.formats.arrays import Ints, Settings, StrictStruct
from edgora.allocator.formats.files import read_settings
from edgora.allocator.greedy import assign_in_order
from edgora.allocator.learn.libraries import split_online
from edgora.allocator.learn.problem import Proposer
from edgora.allocator.live import LiveRound
from edgora.allocator.solvers import Found, Search, solver_of
from edgora.allocator.table import REJECTED, Plan
from edgora.wire.errors import Refused
from edgora.wire.market.work import PPM, GrantsInstance

PREFIX = "baas:"

_MAX_BLOCK_KB = 10.0
"""The block size of the server with the highest reputation in a work round."""


class _SelectionOptions(StrictStruct, frozen=True):
    profile: Literal["paper"]
    users: Order = "sorted"
    """Chooses between a learner's two sets of weights, by the order in which they see the users."""


@dataclass(frozen=True, slots=True)
class _Selection:
    """A solver that selects users. The paper's learners have weights for its 20 users and 10 servers."""

    solver: Solver

    @classmethod
    def of(cls, name: str, settings: Settings) -> "_Selection":
        """Raises NotFound for an unknown name and Refused for an invalid option."""
        own = {key: settings[key] for key in _SelectionOptions.__struct_fields__ if key in settings}
        rest = {key: value for key, value in settings.items() if key not in own}
        users = read_settings(own, _SelectionOptions, f"baas solver {name}").users
        weights = WEIGHTS / "selection" / f"{name}-20x10-{users}.npz"
        if weights.is_file() and "file" not in rest:
            rest["file"] = str(weights)
        elif "users" in own:
            raise Refused(
                f"users chooses among shipped weights, and {name} uses none", field="users", fix="leave it out"
            )
        return cls(solver_of("baas", SOLVERS, name, rest))

    def policy(self, seed: int) -> Policy:
        return self.solver.policy(seed)


class BaasRounds:
    """Implements `registry.Solvers` for live rounds."""

    def solver(self, name: str, settings: Settings) -> object:
        """Return the named solver. Raises NotFound for an unknown name and Refused for an invalid option."""
        online, settings = split_online(settings)
        if "profile" in settings:
            if online is not None:
                raise Refused(
                    "learn is true, and profile=paper only follows its weights", field="learn", fix="leave one out"
                )
            return _Selection.of(name, settings)
        flat = WEIGHTS / f"{name}-1x4.npz"  # the paper's learners, trained for live rounds
        solver = solver_of("baas", SOLVERS, name, {"file": str(flat), **settings} if flat.is_file() else settings)
        return solver if online is None else OnlineSolver(solver, online)

    def search(self, solver: Solver | _Selection | OnlineSolver, instance: object, search: Search) -> Found:
        """Grant hash power in a work round. Otherwise play slots until one assigns nothing or time runs out."""
        if isinstance(solver, OnlineSolver) and isinstance(instance, LiveRound):
            return Found(solver.plan(instance, search))
        policy = solver.policy(search.seed)
        policy = SmallPolicy.of(policy) or PaddedPolicy.of(policy) or policy
        if isinstance(instance, GrantsInstance):
            return Found(powers(instance, policy))
        if isinstance(solver, _Selection) and isinstance(instance, LiveRound):
            return _select_users(instance, policy, search)
        return _build_plan(instance, policy, search)

    def ask(self, policy: Proposer, instance: object, budget_s: float) -> object:
        """Run a user's policy. It is called for one slot at a time, as in `edgora solve baas`."""
        if isinstance(instance, GrantsInstance):
            return powers(instance, UserPolicy(policy, lambda: budget_s))
        search = Search(seed=0)
        search.deadline = search.clock() + budget_s
        return _build_plan(instance, UserPolicy(policy, search.left_s), search).plan

    # `answer` is what `ask` returned for a user's policy.
    def foreign(self, answer: object, instance: object) -> Found:  # noqa: ARG002  # `ask` has validated every slot
        return Found(answer)


def _build_plan(live: object, policy: Policy, search: Search) -> Found:
    """Build a plan slot by slot. Raises Refused if `live` is not a live round."""
    if not isinstance(live, LiveRound):
        raise Refused(f"{PREFIX}... proposes in live rounds, not for a {type(live).__name__}", field="solver")
    if isinstance(policy, SmallPolicy):
        return Found(policy.plan(live, slot_of(live, np.arange(live.table.m), live.table.feasible)))
    if isinstance(policy, FlatPolicy) and policy.takes_one_ue:
        return Found(_one_by_one(live, policy))
    table = live.table
    plan = table.rejected()
    room = table.room.copy()
    weight = table.weights()
    view = View(servers="sorted" if isinstance(policy, Greedy | TablePolicy) else "drawn")
    while True:
        fits = table.feasible & (weight <= room[:, None])
        tasks = np.flatnonzero((plan == REJECTED) & fits.any(axis=0))
        if not len(tasks):
            return Found(plan)
        if search.should_stop():
            return Found(plan, status=search.status())
        added = 0
        seen = view.see(slot_of(live, tasks, fits))
        for server, ue in enumerate(seen.from_places(policy.decide(seen.slots)).assign[0].tolist()):
            if ue == IDLE:
                continue
            task = tasks[ue]
            if plan[task] == REJECTED and fits[server, task]:
                plan[task] = server
                room[server] -= weight[server, task]
                added += 1
        if not added:
            return Found(plan)


def _select_users(live: LiveRound, policy: Policy, search: Search) -> Found:
    """Play slots under the paper's rules until no waiting task fits. Only the servers that have room take part."""
    table = live.table
    plan, weight = table.rejected(), table.weights()
    while True:
        fits = table.feasible & (weight <= table.left(plan)[:, None]) & (plan == REJECTED)
        tasks, servers = np.flatnonzero(fits.any(axis=0)), np.flatnonzero(fits.any(axis=1))
        if not len(tasks):
            return Found(plan)
        if search.should_stop():
            return Found(plan, status=search.status())
        whole = slot_of(live, tasks, fits)
        b, f, A, B = (values[:, servers] for values in (whole.b, whole.f, whole.A, whole.B))
        params = read_params({"profile": "paper", "U": len(tasks), "M": len(servers)}, "a live round")
        choice = policy.decide(replace(whole, params=params, b=b, f=f, A=A, B=B, rate=None))
        for server, ue in zip(servers, choice.assign[0], strict=True):
            if ue != IDLE and plan[tasks[ue]] == REJECTED and fits[server, tasks[ue]]:
                plan[tasks[ue]] = server
        if (plan[tasks] == REJECTED).all():  # the market refuses every pair that the policy wants
            return Found(live.complete(plan))


def _one_by_one(live: LiveRound, policy: FlatPolicy) -> Plan:
    """Give each task, in order of arrival, to the server with room that the network values most for it.

    While servers are down, the last one fills their places in the network's input. Those places are never chosen.
    """
    table = live.table
    whole = slot_of(live, np.arange(table.m), table.feasible)
    places = np.minimum(np.arange(max(table.n, policy.servers)), table.n - 1)
    b, f, A, B = (values[:, places] for values in (whole.b, whole.f, whole.A, whole.B))
    params = Params(profile="paper", U=1, M=len(places))

    def choose(task: int, servers: Ints) -> int:
        d, xi, tau = (values[:, task : task + 1] for values in (whole.d, whole.xi, whole.tau))
        slot = Slots(params=params, d=d, xi=xi, tau=tau, b=b, f=f, A=A, B=B, rate=None)
        return int(servers[policy.scores(slot)[0, 0, servers].argmax()])

    return assign_in_order(table, table.feasible, choose)


def work_round_slot(instance: GrantsInstance) -> Slots:
    """Convert a work round to a slot. The slot has one dummy UE, which no server would profit from serving."""
    limits = instance.params  # the ledger's hash power per server: `least`, `mean` and `greatest`
    Y = np.array([[trust / PPM for _, trust in instance.trusted]])  # each server's reputation
    mean_in_range = (limits.mean - limits.least) / max(limits.greatest - limits.least, 1)  # 0..1
    p_mean = P_MIN + (P_MAX - P_MIN) * mean_in_range
    # The huge latency penalty k_T makes the dummy task unprofitable. Its size and the speeds are placeholders.
    params = Params(profile="paper", U=1, M=Y.shape[1], k_T=1e6, p_mean=p_mean, Y_star=limits.best_ppm / PPM)
    prior = params.c_r
    ones = np.ones((1, 1))
    return Slots(
        params=params,
        d=8.0 * ones,
        xi=ones,
        tau=4.0 * ones,
        b=_MAX_BLOCK_KB * Y / max(float(Y.max()), 1e-9),
        f=np.full_like(Y, 5.0),
        A=prior * np.maximum(Y - 1.0, 0.0),  # so that the reputation (A + prior) / (B + prior) is Y
        B=prior * np.maximum(1.0 / np.maximum(Y, 1e-9) - 1.0, 0.0),
        rate=None,
    )


def powers(instance: GrantsInstance, policy: Policy) -> tuple[int, ...]:
    """Return the hash power that the policy grants each server, as integers within the ledger's limits."""
    limits = instance.params
    slots = work_round_slot(instance)
    # The live learners choose shares. Hash power that they leave unused would only make the race longer.
    rule = grant_all if isinstance(policy, SmallPolicy) else grant
    granted = rule(slots.params, policy.decide(slots).request, slots.cap)[0]
    grant_in_range = (granted - P_MIN) / (P_MAX - P_MIN)  # 0..1
    # 1e-6 keeps a rounding error from costing a whole unit.
    extras = np.floor(grant_in_range * (limits.greatest - limits.least) + 1e-6).astype(np.int64)
    return tuple(limits.least + extra for extra in extras.tolist())


BAAS_ROUNDS = BaasRounds()
