"""The gas of a paid task in Edgora and of a trade in other systems: the rows of `edgora gas --compare`.

A task is paid by voucher (from its user's deposit) or by lock (from money locked for that task). "BaaS" is the source
paper on blockchain as a service. A measurement such as `settle_100x10` settles 100 tasks of 10 UEs (users).
"""

from collections.abc import Mapping
from typing import NamedTuple

from edgora.gas.limits import PAPER_GAS

PAPER_USERS = 5
"""The phones of the paper's experiment, among which it divides its total."""
_PAPER_GWEI_PER_GAS = 20
_PAPER_USD_PER_ETHER = 195


def paper_ether(gas: int) -> float:
    """What gas costs at the paper's price."""
    return gas * _PAPER_GWEI_PER_GAS / 10**9


def paper_usd(gas: int) -> float:
    return paper_ether(gas) * _PAPER_USD_PER_ETHER


class Trade(NamedTuple):
    """The gas of one trade in one system, with one payment method."""

    system: str
    way: str
    """How the trade is made and paid."""
    gas: int
    source: str
    """Where the figure is from; "measured" for a run on this machine."""


_POCO = "github.com/iExecBlockchainComputing/PoCo, gas-reports/gas-comparison-table.txt at a06d7b6, averages"
_SEAPORT = "github.com/ProjectOpenSea/seaport, gas-report.txt at 0b5205a"

_OTHER_SYSTEMS = (
    Trade("BaaS paper", "one of the five users of Table III", PAPER_GAS // PAPER_USERS, "the paper"),
    # matchOrders, initialize, contribute, reveal, finalize: a deal with one worker.
    Trade("iExec PoCo", "a deal with one worker", 760_842 + 225_507 + 346_973 + 78_544 + 403_856, _POCO),
    Trade("iExec PoCo", "a deal in Boost mode: matchOrdersBoost, pushResultBoost", 487_204 + 242_823, _POCO),
    Trade("Seaport", "fulfillOrder, average", 173_803, _SEAPORT),
    Trade("Seaport", "fulfillBasicOrder, the cheapest", 92_426, _SEAPORT),
)


def compare_trades(table: Mapping[str, int], paper_trading: tuple[int, int]) -> list[Trade]:
    """Return all trades, the most expensive first.

    `table` comes from `measure_gas`, and `paper_trading` from `measure_paper_trading`: the gas of the paper's two
    functions, CreationTrade and Trading. Deposits are not counted, because a UE makes one deposit for many tasks.
    Opening a lock is counted, because each task needs its own lock.
    """
    edgora_trades = (
        Trade("Edgora", "voucher, a task alone in its batch", table["settle_1"], "measured"),
        Trade("Edgora", "voucher, 5 tasks of 5 UEs", table["settle_5x5"] // PAPER_USERS, "measured"),
        Trade("Edgora", "voucher, 100 tasks of 100 UEs", table["settle_100x100"] // 100, "measured"),
        Trade("Edgora", "voucher, 100 tasks of 10 UEs", table["settle_100x10"] // 100, "measured"),
        Trade("Edgora", "voucher, 1,000 tasks of 10 UEs", table["settle_1000x10"] // 1_000, "measured"),
        Trade("Edgora", "lock, 100 in a batch", table["open"] + table["settle_100_locks"] // 100, "measured"),
    )
    plain = Trade("BaaS paper", "its two functions written plainly", sum(paper_trading), "measured")
    return sorted((*edgora_trades, plain, *_OTHER_SYSTEMS), key=lambda trade: -trade.gas)


def compare_five_users(table: Mapping[str, int], paper_trading: tuple[int, int]) -> dict[str, int]:
    """Return the gas with which five users pay for one task each, by system and way. The arguments are as above."""
    return {
        "the paper's Table III": PAPER_GAS,
        "its functions written plainly": PAPER_USERS * sum(paper_trading),
        "Edgora, with five first deposits": PAPER_USERS * table["deposit_first"] + table["settle_5x5"],
        "Edgora, with five locks": PAPER_USERS * table["open"] + table["settle_5_locks"],
        "Edgora, from earlier deposits": table["settle_5x5"],
    }
