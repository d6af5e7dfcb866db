"""Charges UEs for the gas of settlement, in a consortium that has a gas price (market.md 6).

The tasks of a batch share its gas equally. The money goes to the settler: the winner of the work round (a race by proof
of work), or else the validator whose turn it is. It is paid through ordinary lines of the batch, like auditors' pay, so
the contract needs no rule for it. Where gas is free, nothing is charged.

How much gas a batch takes, and how much fits into a transaction, follows the median of the validators' reports.
"""

from collections.abc import Sequence
from statistics import median_low

from edgora.market.model.costs import gwei_down, gwei_up, is_paid_by_lock, max_fuel_cost
from edgora.market.model.execution import Execution
from edgora.market.model.records import Settler
from edgora.market.model.rules import ceil_div, require
from edgora.wire.chain.settlement import GAS_LINE, MAX_GAS, Line, Payload, payload_gas
from edgora.wire.market.gas import MODEL_COST, GasReport, max_settlement_fee, min_task_pay, reserved_gas
from edgora.wire.market.transactions import Code, LongOffer, Offer, OfferFlag
from edgora.wire.units import Wei, cost_wei

_CERTIFICATE_LINKS = 1
"""The number of extra block headers that a certificate usually needs."""
_MIN_PAY_PER_GAS_COST = 10
"""Settling is worthwhile once the tasks pay at least this many times the cost of the gas."""


def is_priced(execution: Execution) -> bool:
    """Whether gas has a price, so that UEs pay for settlement."""
    return execution.params.gas_price > 0


def agreed(execution: Execution) -> GasReport:
    """The median of each figure over all validators.

    Fewer than half of them are faulty, so each figure lies between those of two correct ones.
    """
    filed = execution.state.gas_reports
    reports = [filed[server] for server in filed.ordered() if execution.validator_index(server) is not None]
    reports += [GasReport()] * (execution.validators - len(reports))
    return GasReport(median_low(report.cost for report in reports), median_low(report.ceiling for report in reports))


def batch_limit(execution: Execution) -> int:
    """The most gas of a new batch, by the model.

    An eighth of the ceiling stays free, for the certificate's headers and so that a small change withdraws no batch.
    """
    return min(MAX_GAS, agreed(execution).ceiling * 7 // 8)


def max_task_cost(execution: Execution, offer: Offer) -> Wei:
    """The most that a task can cost its UE: all runs of its reserve, plus the gas of a batch that holds only this task."""
    return Wei(offer.max_cost + max_settlement_fee(execution.params, execution.genesis_validators, offer.flags))


def check_offer(execution: Execution, offer: Offer) -> None:
    """Where gas has a price, raise Refusal for an offer that is not worth its gas or is paid by lock.

    A lock, money set aside for one task, cannot pay for gas.
    """
    if not is_priced(execution):
        return
    require(not is_paid_by_lock(offer), Code.LOCK_UNPRICED)
    if isinstance(offer, LongOffer):
        return  # at fine prices only a minute of a core would be worth its gas, and each task repays its gas anyway
    min_pay = min_task_pay(execution.params, execution.genesis_validators)
    max_pay = max_fuel_cost(offer)
    min_price = ceil_div(min_pay, 1000 * offer.fuel_limit)  # 1 gwei per Mfuel is 1000 wei per fuel
    require(max_pay >= min_pay, Code.TASK_TOO_SMALL, gwei_down(max_pay), gwei_up(min_pay), min_price)


def settler_in_turn(execution: Execution, batch_id: int) -> int:
    """The server that is paid for settling this batch: the first live validator, from the one whose turn it is.

    The turn rotates with `batch_id`. If no validator is live, the first one in that order is paid.
    """
    by_index = {execution.validator_index(server.id): server for server in execution.state.servers.values()}
    turn_order = [(batch_id + step) % execution.validators for step in range(execution.validators)]
    candidates = [by_index[index] for index in turn_order if index in by_index]
    return next((server for server in candidates if execution.is_live(server)), candidates[0]).id


def add_gas_lines(
    execution: Execution,
    payload: Payload,
    task_counts: Sequence[int],
    server: int,
    dear_counts: Sequence[int] | None = None,
) -> tuple[Payload, Settler]:
    """Append a line to each UE's section that pays `server` the UE's share of the gas.

    A section holds one UE's payments, and `task_counts` gives the number of tasks in each. `dear_counts` says how many
    of them have the flag DEAR_GAS. `server` must be in the payload's server table.
    """
    dear_counts = dear_counts or [0] * len(task_counts)
    batch_gas = payload_gas(payload, execution.validators, links=_CERTIFICATE_LINKS) + GAS_LINE * len(task_counts)
    share = ceil_div(batch_gas * agreed(execution).cost, MODEL_COST * sum(task_counts))
    plain_gas = min(share, reserved_gas(execution.genesis_validators, 0))
    dear_gas = min(share, reserved_gas(execution.genesis_validators, OfferFlag.DEAR_GAS))
    section_gas = [
        plain_gas * (count - dear) + dear_gas * dear for count, dear in zip(task_counts, dear_counts, strict=True)
    ]
    row = next(index for index, server_row in enumerate(payload.servers) if server_row.id == server)
    # In these lines `server` is both source and executor, and gas takes the place of fuel.
    sections = tuple(
        section._replace(lines=(*section.lines, Line(row, row, gas, execution.params.gas_price)))
        for section, gas in zip(payload.sections, section_gas, strict=True)
    )
    return payload._replace(sections=sections), Settler(server, dear_gas if any(dear_counts) else plain_gas)


def fee_per_task(execution: Execution, flags: int = 0) -> Wei:
    """The wei that a task with these flags pays for gas in the frozen batch, the one that is being settled."""
    settling = execution.state.settler
    if settling is None:
        return Wei(0)
    gas = min(settling.gas_per_task, reserved_gas(execution.genesis_validators, flags))
    return cost_wei(gas, execution.params.gas_price)


def is_worth_settling(execution: Execution, settling: Settler, task_costs: Sequence[int]) -> bool:
    """Whether the gas of a batch costs at most a tenth of what its tasks pay. `task_costs` has the wei of each task."""
    return _MIN_PAY_PER_GAS_COST * len(task_costs) * cost_wei(settling.gas_per_task, execution.params.gas_price) <= sum(
        task_costs
    )
