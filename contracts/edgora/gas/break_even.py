"""The smallest task that is worth settling, by gas price and coin price: the rows of `edgora gas --least-task`."""

from collections.abc import Iterator
from typing import NamedTuple

from edgora.wire.chain.settlement import MIN_VALIDATORS
from edgora.wire.market.gas import GAS_PRICE_UNIT, PricedParams, max_settlement_fee, min_task_pay

COIN_PRICES_USD = (100, 1_000, 4_000)
"""The prices of the chain's coin (10^18 wei) to tabulate, in dollars."""
_GAS_PRICES_GWEI = (0.01, 0.1, 1, 10, 100)


class BreakEven(NamedTuple):
    """The smallest worthwhile task at one gas price, with four validators."""

    gas_gwei: float
    """The gas price."""
    pays_gwei: int
    """The minimum that a task must offer for computing. It is an upper estimate of its gas in a batch of 100."""
    dollars: tuple[float, ...]
    """`pays_gwei` in dollars, for each of `COIN_PRICES_USD`."""
    alone_gwei: int
    """The most that the task pays for gas, on top of its computing. That covers a batch which holds it alone."""


def break_even_rows() -> Iterator[BreakEven]:
    for gwei in _GAS_PRICES_GWEI:
        params = PricedParams(gas_price=round(gwei * GAS_PRICE_UNIT))
        pay_wei = min_task_pay(params, MIN_VALIDATORS)
        alone_wei = max_settlement_fee(params, MIN_VALIDATORS)
        dollars = tuple(float(f"{pay_wei * coin / 1e18:.2g}") for coin in COIN_PRICES_USD)  # two significant digits
        # Both amounts are rounded up to whole gwei.
        yield BreakEven(gwei, pays_gwei=-(-pay_wei // 10**9), dollars=dollars, alone_gwei=-(-alone_wei // 10**9))
