"""Policies as a user would write them; scenarios name them as `support.samples.live_policies:Best`."""

from itertools import product
from typing import Any

import msgspec
import numpy as np

AWAITED_ROUNDS = ("market.proposal_ms=20000", "market.solve_ms=10000")
"""For rounds that answers close: that of a sole policy, or one of each validator. The deadline then plays no part.

Who wins among rivals that race a deadline is tested in virtual time (virtual/test_round_winners.py).
"""


class Best:
    """Tries every plan of a small round."""

    def propose(self, instance: Any, budget_s: float) -> dict[str, Any]:
        table = instance.table
        plans = (np.array(choice) for choice in product(range(-1, table.n), repeat=table.m))
        best, worth = table.rejected(), 0.0
        for plan in plans:
            if table.allows(plan):
                value = sum(table.value[i, j] for j, i in enumerate(plan) if i >= 0)
                if value > worth:
                    best, worth = plan, value
        return {"plan": best, "bound": worth}


class Crashes:
    """Has no answer."""

    def propose(self, instance: Any, budget_s: float) -> object:
        raise ZeroDivisionError("on purpose")


class Further:
    """Each task so many servers behind the one that its UE sent it to.

    A round waits for a proposal of every validator, and no two may be equal. So `associated` on one server and these on the
    other three end a round at once.
    """

    def __init__(self, steps: int) -> None:
        self._steps = steps

    def propose(self, instance: Any, budget_s: float) -> np.ndarray:
        table = instance.table
        plan, left, weights = table.rejected(), table.room.copy(), table.weights()
        for task, home in enumerate(table.home):
            server = (home + self._steps) % table.n
            if home >= 0 and table.feasible[server, task] and weights[server, task] <= left[server]:
                plan[task] = server
                left[server] -= weights[server, task]
        return plan


NEXT, SECOND, THIRD = Further(1), Further(2), Further(3)


def unhurried(policy: str) -> list[str]:
    """Arguments of `edgora demo`: one server has this policy, and a slow machine changes nothing."""
    servers = [
        {"policy": name}
        for name in (policy, *(f"support.samples.live_policies:{name}" for name in ("NEXT", "SECOND", "THIRD")))
    ]
    settings = (
        "fleet.patience_ms=900000",
        "market.file_ms=600000",
        "market.draw_ms=60000",
        "market.audit_bps=0",
        *AWAITED_ROUNDS,
        f"servers={msgspec.json.encode(servers).decode()}",
    )
    return [argument for setting in settings for argument in ("--set", setting)]
