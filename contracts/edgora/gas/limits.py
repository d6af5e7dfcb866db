"""Gas budgets for the contract's calls, and the gas of a trade in the BaaS paper's contract.

"BaaS" is the source paper on blockchain as a service. CreationTrade and Trading are its contract's two functions.
"""

from collections.abc import Mapping

BUDGETS: Mapping[str, int] = {
    "deploy": 3_100_000,
    "register": 145_000,
    "deposit_first": 48_800,
    "deposit_later": 31_800,
    "open": 49_800,
    "refund": 33_000,
    "withdraw": 39_500,
    "request_exit": 29_000,
    "request_exit_for": 35_500,
    "finish_exit": 37_000,
    "settle_1": 83_000,
    "settle_5x5": 145_000,
    "settle_10x10": 203_000,
    "settle_100x100": 1_220_000,
    "settle_100x10": 245_000,
    "settle_1000x10": 665_000,
    "settle_2000x100": 2_400_000,
    "settle_1_lock": 74_000,
    "settle_5_locks": 98_000,
    "settle_10_locks": 126_000,
    "settle_100_locks": 615_000,
    "more_13_validators": 28_500,
    "more_link": 11_200,
    "check_4": 21_500,
    "check_13": 43_500,
    "advance_epoch_4": 137_000,
    "advance_epoch_13": 280_000,
    "slash": 58_000,
    "set_meta": 32_000,
    "unbond_seller": 40_000,
    "withdraw_stake": 47_500,
    "unbond_validator": 67_500,
    "request_end": 63_000,
    "answer_end": 57_000,
    "order_end": 75_000,
    "share": 3_400_000,
    "begin": 220_000,
    "region_settle_1": 87_000,
    "region_settle_1000x10": 673_000,
    "request_move_for": 67_500,
    "request_move": 60_000,
    "finish_move": 70_000,
}
"""The gas budget of each measurement. A test fails if a measurement exceeds its budget.

Unless its name says otherwise, a measurement uses 4 validators, 4 servers and blocks of 256 receipts. `settle_100x10`
settles 100 tasks of 10 UEs. `open` locks money for one task. `more_*` is the extra gas over `settle_1`; a link is a
further block header in the settlement's proof. `check_*` verifies a task's certificate and receipt. The number in
`check_*` and `advance_epoch_*` counts validators. `share` deploys a contract that several consortia share, and `begin`
creates a region, one consortium's part of it. `*_move` moves a deposit to another region.
"""

PAPER_FUNCTIONS: Mapping[str, int] = {"CreationTrade": 170_948, "Trading": 3_904_827}
PAPER_GAS = sum(PAPER_FUNCTIONS.values())
"""The total of the BaaS paper's Table III: CreationTrade + Trading. The paper divides it among five users."""
