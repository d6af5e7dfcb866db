"""Reconciles the money of a run: compares the balances that follow from the ledger with those on the chain."""

from collections import defaultdict
from collections.abc import Sequence

import msgspec

from edgora.deploy.reports.ledger_events import TimedEvent, of_kind
from edgora.ports.chain import Chain
from edgora.wire.codec import from_u96
from edgora.wire.genesis import Genesis
from edgora.wire.market import Deposited
from edgora.wire.market_events import (
    AuditorsPaid,
    FactApplied,
    SettlerPaid,
    TaskAssigned,
    TaskFinal,
    TaskOpened,
    TaskSettled,
    Verdict,
)
from edgora.wire.work import RewardPaid

__all__ = ["Money", "count_money"]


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
    """Named pairs of (amount according to the ledger, amount on the chain). The two must be equal."""


async def count_money(
    genesis: Genesis, events: Sequence[TimedEvent], chain: Chain, addresses: Sequence[bytes]
) -> Money:
    """Total the ledger's payments and compare them with the chain. `addresses` are the accounts of all users."""
    deposits: dict[bytes, int] = defaultdict(int)
    for _, applied in of_kind(events, FactApplied):
        if isinstance(applied.fact, Deposited):
            deposits[applied.fact.ue] += from_u96(applied.fact.wei)
    offers = {e.offer_id: e.offer for _, e in of_kind(events, TaskOpened)}
    finals = {e.offer_id: e for _, e in of_kind(events, TaskFinal)}
    executors = {e.offer_id: e.executor for _, e in of_kind(events, TaskAssigned)}
    charged: dict[bytes, int] = defaultdict(int)
    earned: dict[int, int] = defaultdict(int)
    auditor_pay = {e.offer_id: e.auditors for _, e in of_kind(events, AuditorsPaid)}
    to_executors = to_sources = to_auditors = 0
    for _, task in of_kind(events, TaskSettled):
        receipt, offer = finals[task.offer_id], offers[task.offer_id]
        charged[offer.ue] += from_u96(task.paid)
        earned[executors[task.offer_id]] += from_u96(receipt.executor_share)
        earned[offer.source] += from_u96(receipt.source_share)
        to_executors += from_u96(receipt.executor_share)
        to_sources += from_u96(receipt.source_share)
        for pay in auditor_pay.get(task.offer_id, ()):
            earned[pay.server] += from_u96(pay.wei)
            to_auditors += from_u96(pay.wei)
    to_settlers = 0
    for _, settled in of_kind(events, SettlerPaid):
        earned[settled.server] += from_u96(settled.wei)
        to_settlers += from_u96(settled.wei)
    rewards = 0
    for _, reward in of_kind(events, RewardPaid):
        earned[reward.server] += from_u96(reward.wei)
        rewards += from_u96(reward.wei)
    charged[genesis.deployer] += rewards  # the deployer's deposit is the pool for rewards
    if deposits[genesis.deployer]:
        addresses = [*addresses, genesis.deployer]
    # The earnings of servers that receive part of a fine cannot be checked one by one. The amount depends on how much
    # the fined server can pay, which the ledger does not know.
    fine_recipients = {part.to for _, verdict in of_kind(events, Verdict) for part in verdict.penalties}
    checks: dict[str, tuple[int, int]] = {}
    in_accounts = 0
    for address in addresses:
        account_balance = (await chain.account(address)).balance
        in_accounts += account_balance
        checks[f"account 0x{address.hex()[:8]}"] = (deposits[address] - charged[address], account_balance)
    in_earnings = stakes = fined = 0
    server_left = False
    burnt = await chain.burnt()
    for server in genesis.servers:
        earnings = await chain.earned(server.id)
        registered = await chain.server(server.id)
        in_earnings += earnings.balance
        if registered is not None and registered.stake:
            stakes += registered.stake
            fined += genesis.min_stake_gwei * 10**9 - registered.stake
        else:
            server_left = True  # the server withdrew its stake, so its fines are unknown
        if server.id not in fine_recipients:
            checks[f"earnings of server {server.id}"] = (earned[server.id], earnings.balance)
    balance = await chain.balance(genesis.market_address)
    total_charged = sum(charged.values())
    checks["charged = executors + sources"] = (
        total_charged - to_auditors - to_settlers - rewards,
        to_executors + to_sources,
    )
    if fined and not server_left:
        checks["all earnings, with fines that were not burnt"] = (sum(earned.values()) + fined - burnt, in_earnings)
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
