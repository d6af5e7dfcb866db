"""A replica's own record of PBFT's messages for its newest blocks. It only serves queries, and causes no message."""

from collections.abc import Sequence

from edgora.ports.consensus import PhaseMark
from edgora.wire.ledger import pbft

__all__ = ["PhaseLog"]

KEPT_BLOCKS = 1_024
_AHEAD = 64
"""More blocks than can be in flight. What a peer says of later ones is not kept."""
_MARKS_PER_SENDER = 12
"""For one height: enough for three views. A faulty validator can fill only its own share."""


class PhaseLog:
    def __init__(self, height: int) -> None:
        self.height = height
        """Of the last block that the replica has executed."""
        self._marks: dict[int, dict[int | None, list[PhaseMark]]] = {}
        """By height and sender."""
        self._newest_views: dict[tuple[str, int | None], tuple[int, int]] = {}
        """The epoch and view of each sender's last VIEW_CHANGE and NEW_VIEW, which it repeats while others lag."""

    def note(self, server: int | None, message: object, now_ms: int) -> None:
        """Record a message of a peer, or with None one of our own. Other kinds than PBFT's phases are left out."""
        match message:
            case pbft.Prepare():
                self._add(PhaseMark("PREPARE", server, message.view, now_ms, message.height, message.block_hash))
            case pbft.Commit():
                self._add(PhaseMark("COMMIT", server, message.view, now_ms, message.height, message.block_hash))
            case pbft.PrePrepare(header=header):
                self._add(PhaseMark("PRE_PREPARE", server, message.view, now_ms, header.height, header.hash))
            case pbft.ViewChange(body=body):
                self._add_once(PhaseMark("VIEW_CHANGE", server, body.new_view, now_ms, self.height + 1), message.epoch)
            case pbft.NewView():
                self._add_once(PhaseMark("NEW_VIEW", server, message.view, now_ms, self.height + 1), message.epoch)
            case _:
                pass

    def note_executed(self, height: int, now_ms: int) -> None:
        if height <= self.height:  # a start executes the blocks above its snapshot again
            return
        dropped = [height - KEPT_BLOCKS] if height == self.height + 1 else [*self._marks]
        for old in dropped:
            if old <= height - KEPT_BLOCKS:
                self._marks.pop(old, None)
        self.height = height
        self._add(PhaseMark("EXECUTE", None, None, now_ms, height))

    def between(self, first: int, last: int) -> Sequence[PhaseMark]:
        by_height = (self._marks.get(height, {}) for height in range(first, min(last, first + _AHEAD) + 1))
        return [mark for by_sender in by_height for marks in by_sender.values() for mark in marks]

    def _add_once(self, mark: PhaseMark, epoch: int) -> None:
        key, view = (mark.phase, mark.server), (epoch, mark.view or 0)
        if view > self._newest_views.get(key, (0, 0)):
            self._newest_views[key] = view
            self._add(mark)

    def _add(self, mark: PhaseMark) -> None:
        if abs(mark.height - self.height) <= _AHEAD:
            marks = self._marks.setdefault(mark.height, {}).setdefault(mark.server, [])
            if all((known.phase, known.view) != (mark.phase, mark.view) for known in marks):
                marks.append(mark)
                del marks[:-_MARKS_PER_SENDER]
