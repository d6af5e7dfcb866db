"""Skips the polling of servers that only wait, which would be nearly all of the time that a search takes.

While nothing has happened for some seconds, all hosts are paused at once, for a part of that time. Nothing is paused
while a message is on its way or a run computes, and no pause comes near a task's timeout, or goes past a block
that is due or the end of a deviation's wait. So what a node repeats every half second, it repeats less often during a long wait.
"""

import asyncio
from collections.abc import Sequence

from edgora.lab.cheats.program import ProgramRunner
from edgora.lab.cheats.script import Script

_QUIET_S = 6.0
"""More than a call between servers may take."""
_SHARE = 0.5
_LONGEST_S = 60.0
_MESSAGE_S = 0.05
"""A timer that is nearer than this may be a message."""
_LEAD_S = 7.0
"""Nodes act a second before a timeout, and a call that they began earlier has ended by then."""


def pause_s(script: Script, runners: Sequence[ProgramRunner], idle_s: float) -> float:
    """Return how much time passes, if the next timer is `idle_s` away."""
    now_s, platform = asyncio.get_running_loop().time(), script.platform
    quiet_s = now_s - script.last_news_s
    if idle_s <= _MESSAGE_S or quiet_s < _QUIET_S or any(runner.running for runner in runners):
        return idle_s
    limits_s = [_SHARE * quiet_s, _LONGEST_S, *(alarm_s - now_s for alarm_s in script.alarms)]
    if not platform.ledger.stands_still:
        market, now_ms = platform.ledger.market, platform.clock.now_ms()
        for due_ms, lead_s in ((market.wake_at(), 0), (market.execution.state.timers.next_ms(), _LEAD_S)):
            if due_ms:
                limits_s.append((due_ms - now_ms) / 1000 - lead_s)
    return max(idle_s, min(limits_s))
