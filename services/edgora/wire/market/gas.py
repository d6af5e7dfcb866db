"""The fees that users pay for settlement in a consortium where gas costs money (market.md 6).

Gas is priced like fuel, in gwei per million units. So 1 gwei per unit is a price of 1,000,000.
"""

from edgora.wire.chain.settlement import GAS_BASE, GAS_LINE, GAS_SECTION, GAS_SERVER, GAS_VALIDATOR, MIN_VALIDATORS
from edgora.wire.market.transactions import MarketParams
from edgora.wire.units import Wei, cost_wei

__all__ = ["FULL_BATCH_TASKS", "GAS_PRICE_UNIT", "PricedParams", "max_settlement_fee", "min_task_pay", "task_gas"]

FULL_BATCH_TASKS = 100
"""The ledger freezes a batch, the tasks that one settlement pays, as soon as this many ended tasks are waiting."""
GAS_PRICE_UNIT = 10**6
"""The price at which a unit of gas costs 1 gwei."""
_SERVERS_PER_TASK = 5
"""The most servers that one task adds to its batch: the source (which took the upload), the executor, the settling
server, and two that were late."""
_LINES_PER_TASK = 4
"""The lines of a settlement's payload that `task_gas` budgets for each task."""


class PricedParams(MarketParams, frozen=True):
    """The market parameters of a consortium whose users pay for gas.

    `MarketParams` does not encode a gas price, so that genesis documents of the first release keep their hash.
    """

    gas_price: int = 0
    """Gwei that users pay per million units of gas, so that validators do not bear the cost of settling.

    1,000,000 means 1 gwei per unit. 0 makes settling free, as on a development chain.
    """


def task_gas(tasks: int, validators: int) -> int:
    """Return one task's share of the gas for a batch of `tasks` tasks, each from a different user.

    `validators` is the number of validators in the genesis document.
    """
    shared_gas = GAS_BASE + GAS_VALIDATOR * max(0, validators - MIN_VALIDATORS) + GAS_SERVER * _SERVERS_PER_TASK
    own_gas = GAS_SECTION + GAS_LINE * _LINES_PER_TASK  # a section holds one user's voucher and lines
    return -(-shared_gas // tasks) + own_gas  # the division rounds up


def max_settlement_fee(params: MarketParams, validators: int) -> Wei:
    """Return the largest settlement fee of a task, which applies when the task is alone in its batch."""
    return cost_wei(task_gas(1, validators), params.gas_price)


def min_task_pay(params: MarketParams, validators: int) -> Wei:
    """Return the least that a task must offer its servers: the task's settlement fee in a full batch."""
    return cost_wei(task_gas(FULL_BATCH_TASKS, validators), params.gas_price)
