"""Checks every message that a correct replica sends (ledger.md 12, 14 and 19: P3, P4, P5).

For each replica, a `Conduct` records the durable log records and the sent messages, across crashes. It enforces these
rules before a message leaves:

- The log record behind the message must be durable.
- The message must not contradict an earlier message of the same replica.
- A VIEW_CHANGE must cover every block for which the replica voted COMMIT.
- A VIEW_CHANGE may request at most one view beyond the highest that any correct replica has requested.
"""

from collections import Counter

from edgora.simulation.violation import Violation
from edgora.wire import pbft
from edgora.wire.ledger import Phase

__all__ = ["Conduct", "Frontier"]

Fact = tuple[object, ...]


def _facts(record: pbft.WalRecord) -> list[Fact]:
    match record:
        case pbft.WalAccepted():
            return [("accepted", record.epoch, record.view, record.height, record.block_hash)]
        case pbft.WalTip():
            vote = record.certificate.vote
            return [("tip", vote.epoch, vote.view, vote.height, vote.block_hash)]
        case pbft.WalView():
            return [("left", record.epoch, record.view_change.body.new_view)]
        case pbft.WalNewView():
            return [("entered", record.epoch, record.new_view.view)]
        case pbft.WalCheckpoint():
            return [("checkpoint", record.body.height, record.body.state_root)]
        case _:
            return []


class Frontier:
    """Facts about all correct replicas together. All `Conduct` instances of a run share one."""

    def __init__(self) -> None:
        self.views: Counter[int] = Counter()
        """The highest view that any correct replica has requested, by epoch."""
        self.split = False
        """Whether correct replicas prepared different blocks at one (epoch, view, height): the primary equivocated."""
        self._prepared: dict[tuple[int, int, int], bytes] = {}

    def prepared(self, place: tuple[int, int, int], block_hash: bytes) -> None:
        self.split = self.split or self._prepared.setdefault(place, block_hash) != block_hash


class Conduct:
    def __init__(self, index: int, frontier: Frontier) -> None:
        self.index = index
        self._frontier = frontier
        self._durable: set[Fact] = set()
        self._votes: dict[tuple[int, int, int, int], bytes] = {}
        self._left: Counter[int] = Counter()
        """The highest view that this replica has requested, by epoch."""
        self._checkpoints: dict[int, bytes] = {}

    def durable(self, record: pbft.WalRecord) -> None:
        """Note that `record` has become durable."""
        self._durable.update(_facts(record))

    def sends(self, message: pbft.Message) -> None:
        """Record an outgoing message. Raises Violation if a correct replica must not send it now."""
        match message:
            case pbft.PrePrepare():
                block_hash = message.header.struct_hash()
                self._vote(Phase.PREPARE, message.epoch, message.view, message.header.height, block_hash)
            case pbft.Prepare():
                self._vote(Phase.PREPARE, message.epoch, message.view, message.height, message.block_hash)
            case pbft.Commit():
                self._vote(Phase.COMMIT, message.epoch, message.view, message.height, message.block_hash)
            case pbft.ViewChange():
                self._view_change(message)
            case pbft.NewView() if self._leads(message):
                self._require_durable(("entered", message.epoch, message.view), f"NEW_VIEW of view {message.view}")
            case pbft.CheckpointVote():
                self._checkpoint(message)
            case _:
                pass

    def _leads(self, message: pbft.NewView) -> bool:
        """Whether the replica has durably requested or entered this view. If not, it only relays the NEW_VIEW."""
        place = message.epoch, message.view
        return ("left", *place) in self._durable or ("entered", *place) in self._durable

    def _require_durable(self, fact: Fact, what: str) -> None:
        if fact not in self._durable:
            raise Violation("P4", f"replica {self.index} sends {what} before it is durable")

    def _vote(self, phase: Phase, epoch: int, view: int, height: int, block_hash: bytes) -> None:
        what = f"{phase.name} at view {view}, height {height}"
        known = self._votes.get((phase, epoch, view, height))
        if known is None:
            self._votes[phase, epoch, view, height] = block_hash
            if phase == Phase.PREPARE:
                self._frontier.prepared((epoch, view, height), block_hash)
        elif known != block_hash:
            raise Violation("P3", f"replica {self.index} signs two hashes: {what}")
        if known is None and view < self._left[epoch]:  # resending an identical old vote is allowed
            raise Violation("P3", f"replica {self.index} left for view {self._left[epoch]} and sends {what}")
        record = "accepted" if phase == Phase.PREPARE else "tip"
        self._require_durable((record, epoch, view, height, block_hash), what)
        if view:
            self._require_durable(("entered", epoch, view), f"a vote in view {view} (its NEW_VIEW)")

    def _view_change(self, message: pbft.ViewChange) -> None:
        body, epoch, asked = message.body, message.epoch, self._frontier.views
        self._require_durable(("left", epoch, body.new_view), f"VIEW_CHANGE to {body.new_view}")
        self._left[epoch] = max(self._left[epoch], body.new_view)
        if body.new_view > asked[epoch] + 1:
            why = f"no correct one had asked for more than {asked[epoch]}"
            raise Violation("P5", f"replica {self.index} leaves for {body.new_view}, {why}")
        asked[epoch] = max(asked[epoch], body.new_view)
        best = max((body.tip_view, body.tip_height), (body.commit_view, body.commit_height))
        forgotten = [
            (view, height)
            for phase, voted_in, view, height in self._votes
            if (phase, voted_in) == (Phase.COMMIT, epoch)
            and best < (view, height)
            and view < body.new_view
            and body.commit_height < height
        ]
        if forgotten:
            voted = max(forgotten)
            raise Violation(
                "P3", f"replica {self.index} leaves for {body.new_view} naming {best}, voted COMMIT at {voted}"
            )

    def _checkpoint(self, message: pbft.CheckpointVote) -> None:
        body = message.body
        if self._checkpoints.setdefault(body.height, body.state_root) != body.state_root:
            raise Violation("P3", f"replica {self.index} signs two checkpoints at height {body.height}")
        self._require_durable(("checkpoint", body.height, body.state_root), f"CHECKPOINT {body.height}")
