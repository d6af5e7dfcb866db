"""Staggers jobs that any validator may do. Usually only one validator does a job, and a dead one only delays it."""

from collections.abc import Container, Hashable

from edgora.node.view.member import Member

MAX_TURN_MS = 60_000
"""The maximum length of a turn."""


class Turns:
    """Tracks, for each pending job, whether this validator's turn has come."""

    def __init__(self, member: Member, turn_ms: int) -> None:
        """`turn_ms` is the time from the start of one validator's turn to the start of the next one's."""
        self._member, self._turn_ms = member, turn_ms
        self._start_ms: dict[Hashable, int] = {}
        """For each job, the time in ms at which its first turn starts."""

    def is_our_turn(self, job: Hashable, first: int = 0, block_ms: int = 0) -> bool:
        """Return whether our turn for `job` has come. The first call for a job starts its turns.

        Validators take turns by validator index, starting at `first`. For a job on the Ethereum chain, pass the chain's
        block interval as `block_ms`: a turn then lasts at least two blocks. A server that is not a validator never gets
        a turn.
        """
        turn_ms = min(max(self._turn_ms, 2 * block_ms), MAX_TURN_MS)
        execution = self._member.market.execution
        now = self._member.clock.now_ms()
        position = execution.validator_index(self._member.index)
        start_ms = self._start_ms.setdefault(job, now)
        if position is None:
            return False
        turns_before_ours = (position - first) % execution.validators
        return now - start_ms >= turns_before_ours * turn_ms

    def postpone(self, job: Hashable) -> None:
        """Restart the turns for `job` after a delay of `turn_ms` per validator.

        Call this after doing the job, because the ledger may not show the effect yet.
        """
        self._start_ms[job] = self._member.clock.now_ms() + self._member.market.execution.validators * self._turn_ms

    def keep_only(self, jobs: Container[Hashable]) -> None:
        """Forget all other jobs."""
        self._start_ms = {job: start_ms for job, start_ms in self._start_ms.items() if job in jobs}

    def clear(self) -> None:
        """Forget all jobs, so that their turns start again from the beginning."""
        self._start_ms.clear()
