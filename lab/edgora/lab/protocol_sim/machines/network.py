"""The simulated network, which drops, duplicates, delays and reorders messages (ledger.md 19).

`Network.draw_delays` decides how many copies of a message arrive, and when. Each partition or filter ends at its
deadline. `Network.heal` ends them all at once.
"""

import random
from collections.abc import Callable

from edgora.lab.protocol_sim.schedules import Schedule
from edgora.wire.ledger import pbft

_LATE_VOTE_MS = (2_000, 5_000)
"""The range of delays for votes that `old_votes_last` holds back. Their view has often ended when they arrive."""

Filter = Callable[[int, int, int, pbft.Message], bool]
"""A predicate on (time in ms, sender, receiver, message) that is true if the message may pass."""


class Network:
    """Decides whether and when each message arrives. Masks are bit sets of validator indices."""

    def __init__(self, options: Schedule) -> None:
        self._options = options
        self._rng = random.Random(f"network:{options.seed}")
        self._filters: list[tuple[int, Filter]] = []
        """The filters, as (end time in ms, filter)."""
        self._vote_delays: list[tuple[int, int]] = []
        """The `old_votes_last` faults, as (mask, end time in ms)."""
        self._healed = False

    def heal(self) -> None:
        """End all faults: from now on every message arrives exactly once, within 8 ms."""
        self._healed = True

    def admit(self, rule: Filter, until_ms: int) -> None:
        """Until `until_ms`, deliver only the messages that `rule` accepts."""
        self._filters.append((until_ms, rule))

    def split(self, mask: int, until_ms: int) -> None:
        """Partition the masked validators from the others."""
        self.admit(lambda _now, source, target, _m: (mask >> source & 1) == (mask >> target & 1), until_ms)

    def one_way(self, mask: int, until_ms: int) -> None:
        """Drop messages from the masked validators to the others. The opposite direction still works."""

        def passes(_now_ms: int, source: int, target: int, _message: pbft.Message) -> bool:
            from_masked = mask >> source & 1
            to_masked = mask >> target & 1
            return not (from_masked and not to_masked)

        self.admit(passes, until_ms)

    def flap(self, mask: int, until_ms: int, period_ms: int) -> None:
        """Like `split`, but switch the partition on and off every `period_ms`."""

        def passes(now_ms: int, source: int, target: int, _message: pbft.Message) -> bool:
            partition_off = now_ms // period_ms % 2 == 1
            same_side = (mask >> source & 1) == (mask >> target & 1)
            return partition_off or same_side

        self.admit(passes, until_ms)

    def starve(self, mask: int, until_ms: int) -> None:
        """Drop block bodies sent to the masked validators. They still receive votes."""
        kinds = (pbft.PrePrepare, pbft.PutBlocks, pbft.PutBody)
        self.admit(lambda _now, _s, target, m: not (mask >> target & 1 and isinstance(m, kinds)), until_ms)

    def few_commits(self, allowed: int, until_ms: int) -> None:
        """Deliver COMMIT votes only to the validators in the mask `allowed`."""
        self.admit(lambda _now, _s, target, m: bool(allowed >> target & 1) or not isinstance(m, pbft.Commit), until_ms)

    def old_votes_last(self, mask: int, until_ms: int) -> None:
        """Delay votes to the masked validators by several seconds."""
        self._vote_delays.append((mask, until_ms))

    def draw_delays(self, now_ms: int, source: int, target: int, message: pbft.Message) -> tuple[int, ...]:
        """Return the delay in ms of each copy of the message that arrives. The tuple is empty if it is lost."""
        options, rng = self._options, self._rng
        if self._healed:
            return (1 + rng.randrange(8),)
        for until, rule in self._filters:
            if until > now_ms and not rule(now_ms, source, target, message):
                return ()
        # `drop`, `burst` (a long delay) and `duplicate` are rates per mille.
        if options.drop and rng.randrange(1_000) < options.drop:
            return ()
        delay = rng.randint(*options.delay_ms)
        if options.burst and rng.randrange(1_000) < options.burst:
            delay = rng.randint(1, 600)
        late = self._vote_delays and any(until > now_ms and mask >> target & 1 for mask, until in self._vote_delays)
        if late and isinstance(message, pbft.Prepare | pbft.Commit):
            delay = rng.randint(*_LATE_VOTE_MS)
        if options.duplicate and rng.randrange(1_000) < options.duplicate:
            return (delay, delay + rng.randint(0, 300))
        return (delay,)
