"""The fees that users pay for settlement in a consortium where gas costs money (market.md 6).

Gas is priced like fuel, in gwei per million units. So 1 gwei per unit is a price of 1,000,000.

"The model" is `wire.chain.settlement.payload_gas`. It has Cancun's costs, and validators measure how far a chain is
from it.
"""

from edgora.wire.chain.settlement import (
    GAS_BASE,
    GAS_LINE,
    GAS_SECTION,
    GAS_SERVER,
    GAS_VALIDATOR,
    MIN_VALIDATORS,
    TX_GAS_CAP,
)
from edgora.wire.encoding.codec import U32, WireStruct
from edgora.wire.market.transactions import MarketParams, OfferFlag
from edgora.wire.units import Wei, cost_wei

FULL_BATCH_TASKS = 100
"""Where gas is free, the ledger freezes a batch as soon as this many ended tasks wait. It also sets `min_task_pay`."""
GAS_PRICE_UNIT = 10**6
"""The price at which a unit of gas costs 1 gwei."""
MODEL_COST = 1_000
"""The `GasReport.cost` of a chain that charges what the model says."""
MODEL_CEILING = TX_GAS_CAP
"""The `GasReport.ceiling` of such a chain if its blocks are large enough. A higher one makes no batch larger."""
_DEAR_COST = 1_050
"""Up to this cost, the servers and lines that `task_gas` budgets and most tasks lack make up for the difference."""
_DEAR_GAS_FACTOR = 2
"""How much more a task with DEAR_GAS reserves. Amsterdam's rules charge less than twice the model for any batch."""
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


class GasReport(WireStruct, frozen=True):
    """The payload of GAS: what one validator has measured on the chain. The defaults stand for one that has not."""

    cost: U32 = MODEL_COST
    """The gas that the chain charges for 1,000 gas of the model."""
    ceiling: U32 = MODEL_CEILING
    """The largest batch that one transaction can settle, in gas of the model."""


def task_gas(tasks: int, validators: int) -> int:
    """Return one task's share of the gas for a batch of `tasks` tasks, each from a different user.

    `validators` is the number of validators in the genesis document.
    """
    shared_gas = GAS_BASE + GAS_VALIDATOR * max(0, validators - MIN_VALIDATORS) + GAS_SERVER * _SERVERS_PER_TASK
    own_gas = GAS_SECTION + GAS_LINE * _LINES_PER_TASK  # a section holds one user's voucher and lines
    return -(-shared_gas // tasks) + own_gas  # the division rounds up


def gas_flags(params: MarketParams, cost: int) -> int:
    """Return the flags with which an offer covers its gas at the validators' agreed `cost`."""
    return OfferFlag.DEAR_GAS if params.gas_price and cost > _DEAR_COST else 0


def reserved_gas(validators: int, flags: int) -> int:
    """Return the most gas that a task pays for, whatever validators measure. `flags` are those of its signed offer."""
    return task_gas(1, validators) * (_DEAR_GAS_FACTOR if flags & OfferFlag.DEAR_GAS else 1)


def max_settlement_fee(params: MarketParams, validators: int, flags: int = 0) -> Wei:
    """Return the largest settlement fee of a task with these flags, which covers a batch that holds it alone."""
    return cost_wei(reserved_gas(validators, flags), params.gas_price)


def min_task_pay(params: MarketParams, validators: int) -> Wei:
    """Return the least that a task must offer its servers: the task's settlement fee in a batch of 100."""
    return cost_wei(task_gas(FULL_BATCH_TASKS, validators), params.gas_price)
