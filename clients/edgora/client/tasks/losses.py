"""The rule for a task that ends without a result. `js/tasks/losses.js` is tested against it.

Such a task costs nothing, so its work is sent again, unless another task would end alike or its owner has ruled that out.
"""

from dataclasses import dataclass

from edgora.client.account.session import Session
from edgora.client.network.steps import Flow
from edgora.client.tasks.agreement import validators_agree
from edgora.client.tasks.watch import has_ended_empty

REPEATS = 3
"""How often the same work is sent again with the same limits."""
_LASTING_REASONS = frozenset(("CANCELLED", "BAD_INPUT", "BAD_MODULE", "NOT_REPEATABLE", None))


@dataclass(slots=True)
class Losses:
    """Counts the tasks in a row that have lost the same work, for a pack of a map or the calls of a channel."""

    count: int = 0

    def add(self) -> bool:
        """Count one more, and return whether the work is sent again."""
        self.count += 1
        return self.count <= REPEATS

    @property
    def allows_another(self) -> bool:
        return self.count < REPEATS


def may_repeat(deadline: float | None, *, lock: bool = False) -> bool:
    """A repeat would come after the owner's deadline, or lock more money while the first lock is not refunded yet."""
    return deadline is None and not lock


def is_lost(reason: str | None) -> bool:
    """Return whether the ledger's reason for the end is not the work's, so that the same task may succeed."""
    return reason not in _LASTING_REASONS


def blames_source(reason: str | None) -> bool:
    """Return whether the repeat should have another source."""
    return reason in {"EXPIRED", "UNAVAILABLE"}


def confirm_loss(session: Session, task: bytes, *, or_unknown: bool = False) -> Flow[bool]:
    """Return whether f + 1 validators say that a task has ended without a result, or with `or_unknown` do not have it.

    On the word of fewer, a client could pay for the task and for its repeat.
    """
    return validators_agree(session, task, has_ended_empty, or_unknown=or_unknown)
