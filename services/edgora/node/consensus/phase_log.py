"""A replica's own record of PBFT's messages for its newest blocks. It only serves queries, and causes no message."""

from collections.abc import Sequence

import msgspec

from edgora.foundation.decoding import prepared
from edgora.ports.consensus import PhaseMark
from edgora.wire.ledger import pbft

KEPT_BLOCKS = 1_024
_OLDER_BLOCKS = {"task": 4_096, "view change": 256}
"""How many older records stay, by what makes them worth showing. One takes about 200 bytes for each validator."""
_decoder = msgspec.msgpack.Decoder(prepared(list[PhaseMark]))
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
        self._with_tasks: set[int] = set()
        self._older: dict[str, dict[int, bytes]] = {kind: {} for kind in _OLDER_BLOCKS}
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

    def note_executed(self, height: int, now_ms: int, *, has_task: bool = False) -> None:
        if height <= self.height:  # a start executes the blocks above its snapshot again
            return
        dropped = [height - KEPT_BLOCKS] if height == self.height + 1 else sorted(self._marks)
        for old in dropped:
            if old <= height - KEPT_BLOCKS:
                self._retire(old)
        self.height = height
        if has_task:
            self._with_tasks.add(height)
        self._add(PhaseMark("EXECUTE", None, None, now_ms, height))

    def between(self, first: int, last: int) -> Sequence[PhaseMark]:
        """Of an older block, the later heights have only the votes that counted for it."""
        for records in self._older.values():
            if first in records:
                return [mark for mark in _decoder.decode(records[first]) if mark.height <= last]
        return [mark for height in range(first, min(last, first + _AHEAD) + 1) for mark in self._marks_of(height)]

    def _marks_of(self, height: int) -> list[PhaseMark]:
        return [mark for marks in self._marks.get(height, {}).values() for mark in marks]

    def _retire(self, height: int) -> None:
        marks = self._marks_of(height)
        self._marks.pop(height, None)
        # One faulty validator can ask for a view at each height, and must not push the real changes out.
        kind = "view change" if len({mark.server for mark in marks if mark.phase == "VIEW_CHANGE"}) > 1 else "task"
        if kind == "view change" or height in self._with_tasks or any(mark.phase == "NEW_VIEW" for mark in marks):
            records = self._older[kind]
            records[height] = msgspec.msgpack.encode([*marks, *self._later_votes(height, marks)])
            if len(records) > _OLDER_BLOCKS[kind]:
                del records[next(iter(records))]
        self._with_tasks.discard(height)

    def _later_votes(self, height: int, marks: list[PhaseMark]) -> list[PhaseMark]:
        """A validator with several blocks in flight votes only for the last. Return its first vote in its newest view."""
        executed_ms = next((mark.at_ms for mark in marks if mark.phase == "EXECUTE"), 0)
        votes = {(mark.phase, mark.server): mark for mark in marks}
        for later in range(height + 1, height + _AHEAD + 1):
            if not (in_flight := [mark for mark in self._marks_of(later) if mark.at_ms <= executed_ms]):
                break
            for mark in in_flight:
                known = votes.get((mark.phase, mark.server))
                if mark.phase in {"PREPARE", "COMMIT"} and (known is None or (known.view or 0) < (mark.view or 0)):
                    votes[mark.phase, mark.server] = mark
        return [mark for mark in votes.values() if mark.height > height]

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
