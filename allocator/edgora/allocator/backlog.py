"""Keeps the outcomes that a policy has not seen yet, so that it loses none by a round that it is not asked."""

from collections import deque

from msgspec.structs import replace

from edgora.wire.market.experience import MAX_ENDED, EndedTask, Experience
from edgora.wire.market.transactions import Reason


class Backlog:
    def __init__(self) -> None:
        self._ended = deque[EndedTask](maxlen=MAX_ENDED)
        self._newest: Experience | None = None

    def add(self, experience: Experience) -> None:
        self._ended.extend(experience.ended)
        self._newest = experience

    def of_round(self, number: int) -> Experience | None:
        """Return all that is unseen; None if this round came without experience, as from a node of 0.10.0."""
        if self._newest is None or self._newest.round != number:
            return None
        return replace(self._newest, ended=tuple(self._ended))

    def mark_seen(self, number: int, answer: object) -> None:
        """Forget what `of_round` has returned, unless the round's answer says that the policy was not asked."""
        is_empty = isinstance(answer, Reason) and answer.code == "EMPTY"
        if self._newest is not None and self._newest.round == number and not is_empty:
            self._ended.clear()
