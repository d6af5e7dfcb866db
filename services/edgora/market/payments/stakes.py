"""Fines for wrong filings (the results that executors and auditors report), and the stake behind them (market.md 5).

Only a fraction of the results, `audit_bps`, is audited. A fine is therefore twice the possible gain of the lie, divided
by that fraction. Recent fines take at most a tenth of a server's stake (`fine_limits`). If what is left of that does not
cover the fine, more of the server's results are audited.
"""

from collections.abc import Sequence

from edgora.market.model.costs import MAX_WEI, max_fuel_cost, penalty_shares, price_of
from edgora.market.model.execution import U48_MAX, Execution
from edgora.market.model.records import Server, Task
from edgora.market.model.rules import BASIS_POINTS, require
from edgora.market.tasks import debts, fine_limits, lifecycle
from edgora.market.tasks.fine_limits import STAKE_DIVISOR
from edgora.wire.encoding.codec import from_u96, to_u96
from edgora.wire.market import events
from edgora.wire.market.terms import RaiseCredit
from edgora.wire.market.transactions import Code, MarketParams
from edgora.wire.units import FINE_PER_WHOLE

DETERRENCE_FACTOR = 2
"""The ratio of a liar's expected fine to the gain from the lie."""
_MAX_COUNTED_DISPUTES = 400
"""Bounds a loop. After this many lost disputes, next to nothing is left of a stake."""
_LEAST_FINE_S = 10
"""The least fine is the price of a run of this many seconds."""


def least_fine(execution: Execution) -> int:
    """The part of every fine that the agreeing auditors share, in wei. It keeps lies about tiny tasks from being free.

    The f dearest validators are left out, so that faulty ones cannot raise it.
    """
    if not execution.rules.fines_follow_asks:
        return execution.params.audit_pay
    prices = sorted(
        _LEAST_FINE_S * server.advert.speed * execution.terms_of(server).fine_ask
        for server in execution.state.servers.values()
        if server.advert is not None and execution.validator_index(server.id) is not None
    )
    return min(execution.params.audit_pay, max(prices[: max(0, len(prices) - execution.f)], default=0))


def fine(execution: Execution, task: Task) -> int:
    """The fine in wei for a wrong filing about this task."""
    pay = least_fine(execution)
    if not execution.rules.deterrent_fines:
        return pay
    deterrent = DETERRENCE_FACTOR * max_fuel_cost(task.offer) * BASIS_POINTS // max(execution.params.audit_bps, 1)
    if execution.rules.fines_follow_asks:  # what deters is burnt whole, so that no friend gets a part of it back
        deterrent += pay
    return max(pay, min(deterrent, MAX_WEI))


def split_fine(
    execution: Execution, task: Task, server: int, auditors: Sequence[int]
) -> tuple[events.PenaltyPart, ...]:
    """Split a server's fine: the agreeing auditors share the least fine or the price of their runs. The rest is burnt.

    If auditors got more, a liar could recover much of its fine through a colluding auditor.
    """
    least = pay = least_fine(execution)
    if execution.rules.paid_audits:  # to convict the liar of a long run must pay as well as to confirm a right one
        pay = max(least, min(len(auditors) * max_fuel_cost(task.offer), execution.params.audit_pay))
    share, _ = penalty_shares(pay, len(auditors))
    burnt = min(fine(execution, task) + pay - least, MAX_WEI) - share * len(auditors)
    parts = [events.PenaltyPart(server, auditor, to_u96(share)) for auditor in auditors if share]
    return (*parts, events.PenaltyPart(server, to=None, wei=to_u96(burnt))) if burnt else tuple(parts)


def idle_penalties(task: Task, fuel: int, idle: Sequence[int]) -> list[events.PenaltyPart]:
    """Charge each idle auditor the price of `fuel`, the run that it skipped. The money is burnt.

    Skipping an audit thus gains nothing, and a server that was merely offline loses little.
    """
    wei = to_u96(price_of(task.offer, fuel))
    return [events.PenaltyPart(server, to=None, wei=wei) for server in idle if fuel]


def min_remaining_stake(execution: Execution, server: Server) -> int:
    """A lower bound on a server's remaining stake, in wei.

    Each lost dispute or audit costs at most a tenth of the stake. A leaving server may have no stake left.
    """
    if server.leaving:
        return 0
    stake = execution.min_stake
    for _ in range(min(server.disputed, _MAX_COUNTED_DISPUTES)):
        stake -= stake // STAKE_DIVISOR
    return stake


def audit_rates(execution: Execution, drawn: Sequence[Task]) -> dict[int, int]:
    """The audit rate in basis points for each executor in `drawn`: `audit_bps`, or more if its stake is small.

    The rate times the largest fine that the next batch can collect must be twice the executor's possible gain. That
    gain is the maximum cost of its tasks that are under audit or in `drawn`, the tasks from which audits are now drawn.
    All results of an executor that owes its auditors something are audited.
    """
    base_rate = execution.params.audit_bps
    rates = {task.executor: base_rate for task in drawn if task.executor is not None}
    if not execution.rules.deterrent_fines or not base_rate:
        return rates
    gains = dict.fromkeys(rates, 0)
    in_audit = [execution.state.tasks[offer_id] for offer_id in execution.state.in_audit]
    for task in (*in_audit, *drawn):
        if task.executor in gains:
            gains[task.executor] += max_fuel_cost(task.offer)
    collectable = {
        server: min_remaining_stake(execution, execution.state.servers[server]) // STAKE_DIVISOR for server in rates
    }
    for order in execution.state.queue:  # fines that are queued already reduce what is left to collect
        for part in execution.state.entries[order].penalties:
            if part.server in collectable:
                collectable[part.server] -= from_u96(part.wei)
    for server, gain in gains.items():
        most = min(collectable[server], fine_limits.collectable(execution, server))
        needed_rate = DETERRENCE_FACTOR * gain * BASIS_POINTS // most if most > 0 else BASIS_POINTS
        rates[server] = (
            BASIS_POINTS if debts.owes(execution, server) else min(max(base_rate, needed_rate), BASIS_POINTS)
        )
    return rates


def required_stake(params: MarketParams, price: int) -> int:
    """The stake in wei with which the contract can collect the fines for all tasks that a new server may hold at once.

    Those tasks total `credit0` fuel. `price` is in gwei per Mfuel.
    """
    return required_stake_at(params, FINE_PER_WHOLE * price)


def required_stake_at(params: MarketParams, fine_price: int) -> int:
    """`required_stake` at a price in wei per fuel."""
    return STAKE_DIVISOR * DETERRENCE_FACTOR * params.credit0 * fine_price * BASIS_POINTS // max(params.audit_bps, 1)


def max_raise(execution: Execution) -> int:
    """The largest `credit0` that the minimum stake covers at the validators' asks; 0 if too few have an advert.

    The f highest asks are left out, so that faulty validators cannot prevent a raise.
    """
    servers = (s for s in execution.state.servers.values() if execution.validator_index(s.id) is not None)
    asks = sorted((execution.terms_of(server).fine_ask for server in servers if server.advert), reverse=True)
    if len(asks) <= execution.f:
        return 0
    if not execution.params.audit_bps:  # nobody is fined, so stakes cover nothing and limit nothing
        return U48_MAX
    per_fuel = STAKE_DIVISOR * DETERRENCE_FACTOR * asks[execution.f] * BASIS_POINTS
    return min(execution.min_stake * execution.params.audit_bps // per_fuel, U48_MAX)


def vote_for_credit(execution: Execution, validator: int, vote: RaiseCredit, *, dry: bool) -> None:
    """Execute RAISE. `credit0` becomes the most that a quorum has voted for and that the stakes cover now."""
    covered = max_raise(execution)
    require(vote.credit > execution.credit0, Code.RAISE_LOW, vote.credit, execution.credit0)
    require(vote.credit <= covered, Code.RAISE_UNCOVERED, vote.credit, covered)
    if dry:
        return
    votes = execution.state.credit_votes
    votes.put(validator, vote)
    voted = sorted((votes[i].credit for i in votes.ordered() if execution.validator_index(i) is not None), reverse=True)
    agreed = min(voted[execution.q - 1], covered) if len(voted) >= execution.q else 0
    if agreed > execution.credit0:
        execution.state.raised_credit = RaiseCredit(agreed)
        execution.emit(events.CreditRaised(agreed))
        lifecycle.raise_credit(execution)
