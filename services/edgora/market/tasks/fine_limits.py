"""The ledger's copy of the contract's limit on fines, and the pause of a server that has used it up (market.md 5).

The contract takes at most a tenth of a stake in recent fines, which fade evenly in the day after the last one. The ledger
does not know a stake, so it counts with the minimum one. A server whose limit is used up could lie without a fine, and so
gets no work until the whole limit is back.
"""

from collections.abc import Iterable

from edgora.market.model.execution import Execution
from edgora.market.model.records import RecentFines
from edgora.wire.encoding.codec import from_u96, to_u96
from edgora.wire.market.events import PenaltyPart

STAKE_DIVISOR = 10
"""Recent fines take at most the stake divided by this."""
_FADE_MS = 86_400_000


def _stake_and_fines(execution: Execution, server: int) -> tuple[int, int]:
    """What is left of a minimum stake, and how much of its fines still counts."""
    record = execution.state.recent_fines.get(server)
    if record is None:
        return execution.min_stake, 0
    wei = from_u96(record.wei)
    return from_u96(record.stake), wei - wei * min(execution.now_ms - record.at_ms, _FADE_MS) // _FADE_MS


def collectable(execution: Execution, server: int) -> int:
    """The most wei that a new fine can take."""
    stake, fined = _stake_and_fines(execution, server)
    return max(0, (stake + fined) // STAKE_DIVISOR - fined)


def count(execution: Execution, fines: Iterable[PenaltyPart]) -> list[int]:
    """Record new fines, and return the servers whose limits they use up."""
    if not execution.rules.daily_fine_limit or not execution.min_stake:
        return []
    used_up = []
    for fine in fines:
        stake, fined = _stake_and_fines(execution, fine.server)
        left = collectable(execution, fine.server)
        taken = min(from_u96(fine.wei), left)
        until_ms = execution.now_ms + _FADE_MS if taken == left else pause_ends_ms(execution, fine.server)
        record = RecentFines(to_u96(stake - taken), to_u96(fined + taken), execution.now_ms, until_ms)
        execution.state.recent_fines.put(fine.server, record)
        if taken == left:
            used_up.append(fine.server)
    return used_up


def pause_ends_ms(execution: Execution, server: int) -> int:
    """Until when a server gets no work because of its fines. This may be past, and is 0 if it never had to pause."""
    record = execution.state.recent_fines.get(server)
    return 0 if record is None else record.paused_until_ms
