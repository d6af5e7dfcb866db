"""What each row of the gas table measures, in words."""

from collections.abc import Mapping

__all__ = ["MEANINGS"]

MEANINGS: Mapping[str, str] = {
    "deploy": "deploy the contract",
    "register": "register a server",
    "register_first": "register the first server",
    "deposit_first": "a user's first deposit",
    "deposit_later": "add to a deposit",
    "open": "lock money for one task",
    "refund": "take back an expired lock",
    "refund_by_another": "return another's expired lock",
    "request_exit": "ask for a deposit back",
    "finish_exit": "take a deposit back",
    "finish_exit_by_another": "pay out another's deposit",
    "request_exit_for": "relay a signed exit request",
    "withdraw": "take a server's earnings",
    "settle_1": "pay one task",
    "settle_10x10": "pay 10 tasks of 10 users",
    "settle_100x100": "pay 100 tasks of 100 users",
    "settle_100x10": "pay 100 tasks of 10 users",
    "settle_1000x10": "pay 1,000 tasks of 10 users",
    "settle_1_lock": "pay one task from its lock",
    "settle_10_locks": "pay 10 tasks from locks",
    "settle_100_locks": "pay 100 tasks from locks",
    "settle_100_locks_with_remainders": "the same, with money left",
    "more_link": "extra for one more header",
    "check_4": "check a proof, 4 validators",
    "advance_epoch_4": "hand over to 4 validators",
    "slash": "punish a double vote",
    "share": "deploy a shared contract",
    "begin": "create a region in it",
    "region_settle_1": "pay one task in a region",
    "region_settle_1000x10": "pay 1,000 tasks in a region",
    "request_move": "ask to change regions",
    "finish_move": "move a deposit to a region",
    "more_13_validators": "extra for 13 validators",
    "check_13": "check a proof, 13 validators",
    "advance_epoch_13": "hand over to 13 validators",
}
