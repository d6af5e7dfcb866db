"""Reconciles the money of a run: compares the balances that follow from the ledger with those on the chain.

A user's (UE's) payment for a task goes to the executor that computed it, the source that it was uploaded to, and any
auditors that computed it again. A settler is the server that sent a batch of payments to the chain.
"""

from collections import defaultdict
from collections.abc import Sequence

import msgspec

from edgora.deploy.reports.ledger_events import TimedEvent, of_kind
from edgora.ports.chain import Chain
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.encoding.codec import from_u96
from edgora.wire.market.events import (
    AuditorsPaid,
    AuditsRepaid,
    FactApplied,
    SettlerPaid,
    TaskAssigned,
    TaskFinal,
    TaskOpened,
    TaskSettled,
    Verdict,
)
from edgora.wire.market.transactions import Deposited
from edgora.wire.market.work import RewardPaid


class Money(msgspec.Struct, kw_only=True):
    """Amounts in wei."""

    deposited: int
    charged: int
    returned_or_free: int
    """What is still in the users' accounts on the chain."""
    executors: int
    """The executors' share of `charged`."""
    sources: int
    """The sources' share of `charged`."""
    stakes: int
    contract_balance: int
    checks: dict[str, tuple[int, int]]
    """Named pairs of amounts that must be equal. Most are (amount according to the ledger, amount on the chain)."""

    def mismatches(self) -> list[str]:
        """Return one sentence for each check whose two amounts differ."""
        return [
            f"{what}: {on_ledger} wei by the ledger, {on_chain} on the chain"
            for what, (on_ledger, on_chain) in self.checks.items()
            if on_ledger != on_chain
        ]


async def reconcile_money(
    genesis: Genesis, events: Sequence[TimedEvent], chain: Chain, addresses: Sequence[bytes]
) -> Money:
    """Total the ledger's payments and compare them with the chain. `addresses` are the accounts of all users."""
    # First, what the ledger says.
    deposits: dict[bytes, int] = defaultdict(int)
    for _, applied in of_kind(events, FactApplied):
        if isinstance(applied.fact, Deposited):
            deposits[applied.fact.ue] += from_u96(applied.fact.wei)
    offers = {e.offer_id: e.offer for _, e in of_kind(events, TaskOpened)}
    finals = {e.offer_id: e for _, e in of_kind(events, TaskFinal)}
    executors = {e.offer_id: e.executor for _, e in of_kind(events, TaskAssigned)}
    charged: dict[bytes, int] = defaultdict(int)
    credited: dict[int, int] = defaultdict(int)  # by server
    auditor_pay = {e.offer_id: e.auditors for _, e in of_kind(events, AuditorsPaid)}
    repayments = {e.offer_id: e.auditors for _, e in of_kind(events, AuditsRepaid)}
    to_executors = to_sources = to_auditors = 0
    for _, task in of_kind(events, TaskSettled):
        receipt, offer = finals[task.offer_id], offers[task.offer_id]
        charged[offer.ue] += from_u96(task.paid)
        credited[executors[task.offer_id]] += from_u96(receipt.executor_share)
        credited[offer.source] += from_u96(receipt.source_share)
        to_executors += from_u96(receipt.executor_share)
        to_sources += from_u96(receipt.source_share)
        for pay in (*auditor_pay.get(task.offer_id, ()), *repayments.get(task.offer_id, ())):
            credited[pay.server] += from_u96(pay.wei)
            to_auditors += from_u96(pay.wei)
    to_settlers = 0
    for _, settler_pay in of_kind(events, SettlerPaid):
        credited[settler_pay.server] += from_u96(settler_pay.wei)
        to_settlers += from_u96(settler_pay.wei)
    rewards = 0
    for _, reward in of_kind(events, RewardPaid):
        credited[reward.server] += from_u96(reward.wei)
        rewards += from_u96(reward.wei)
    charged[genesis.deployer] += rewards  # the deployer's deposit is the pool for proof-of-work rewards
    if deposits[genesis.deployer]:
        addresses = [*addresses, genesis.deployer]
    # The earnings of servers that receive part of a fine cannot be checked one by one. The amount depends on how much
    # the fined server can pay, which the ledger does not know.
    fine_recipients = {penalty.to for _, verdict in of_kind(events, Verdict) for penalty in verdict.penalties}

    # Second, what the chain holds.
    checks: dict[str, tuple[int, int]] = {}
    in_accounts = 0
    for address in addresses:
        account_balance = (await chain.account(address)).balance
        in_accounts += account_balance
        checks[f"account 0x{address.hex()[:8]}"] = (deposits[address] - charged[address], account_balance)
    in_earnings = stakes = fined = 0
    server_left = False
    burnt = await chain.burnt_wei()
    for server in genesis.servers:
        earnings = await chain.earned(server.id)
        registered = await chain.server(server.id)
        in_earnings += earnings.balance
        if registered is not None and registered.stake:
            stakes += registered.stake
            fined += genesis.min_stake_gwei * 10**9 - registered.stake  # fines are taken from the stake
        else:
            server_left = True  # the server withdrew its stake, so its fines are unknown
        if server.id not in fine_recipients:
            checks[f"earnings of server {server.id}"] = (credited[server.id], earnings.balance)
    balance = await chain.balance(genesis.market_address)
    total_charged = sum(charged.values())
    checks["charged = executors + sources"] = (
        total_charged - to_auditors - to_settlers - rewards,
        to_executors + to_sources,
    )
    if fined and not server_left:
        checks["all earnings, with fines that were not burnt"] = (sum(credited.values()) + fined - burnt, in_earnings)
    checks["contract = accounts + earnings + stakes + burnt"] = (in_accounts + in_earnings + stakes + burnt, balance)
    return Money(
        deposited=sum(deposits.values()),
        charged=total_charged,
        returned_or_free=in_accounts,
        executors=to_executors,
        sources=to_sources,
        stakes=stakes,
        contract_balance=balance,
        checks=checks,
    )
