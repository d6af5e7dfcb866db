"""Checks every message that a correct replica sends (ledger.md 12, 14 and 19: P3, P4, P5).

For each replica, a `MessageChecker` records the durable log records and the sent messages, across crashes. It enforces
these rules before a message leaves:

- The log record behind the message must be durable.
- The message must not contradict an earlier message of the same replica.
- A VIEW_CHANGE must cover each COMMIT vote of the replica: report a (view, height) as high, or that height committed.
- A VIEW_CHANGE may request at most one view beyond the highest that any correct replica has requested.

The properties: P3 is durability, P4 persist before send, and P5 liveness. A tip is a replica's highest prepared block.
"""

from collections import Counter

from edgora.lab.protocol_sim.violation import Violation
from edgora.wire.ledger import pbft
from edgora.wire.ledger.blocks import Phase

_DurableKey = tuple[object, ...]
"""What a log record makes durable: a label, then the values that identify it. See `_durable_keys`."""


def _durable_keys(record: pbft.WalRecord) -> list[_DurableKey]:
    match record:
        case pbft.WalAccepted():
            return [("accepted", record.epoch, record.view, record.height, record.block_hash)]
        case pbft.WalTip():
            vote = record.certificate.vote
            return [("tip", vote.epoch, vote.view, vote.height, vote.block_hash)]
        case pbft.WalView():
            return [("requested", record.epoch, record.view_change.body.new_view)]
        case pbft.WalNewView():
            return [("entered", record.epoch, record.new_view.view)]
        case pbft.WalCheckpoint():
            return [("checkpoint", record.body.height, record.body.state_root)]
        case _:
            return []


class SharedObservations:
    """What was seen of all correct replicas together. All `MessageChecker` instances of a run share one."""

    def __init__(self) -> None:
        self.highest_view: Counter[int] = Counter()
        """The highest view that any correct replica has requested, by epoch."""
        self._proposals: dict[int, set[tuple[tuple[int, int, int], bytes]]] = {}
        """What each correct replica has prepared since it last started, as (position, block hash)."""

    @property
    def saw_equivocation(self) -> bool:
        """Whether correct replicas hold a primary's signatures on two blocks at one position, which convict it."""
        held = {proposal for proposals in self._proposals.values() for proposal in proposals}
        return len({position for position, _ in held}) < len(held)

    def note_prepared(self, position: tuple[int, int, int], block_hash: bytes, index: int = 0) -> None:
        """Note that the correct replica `index` prepared a block at `position`, which is (epoch, view, height)."""
        self._proposals.setdefault(index, set()).add((position, block_hash))

    def note_crash(self, index: int) -> None:
        """A replica logs its own vote, but not the primary's signature, so a crash loses that (ledger.md 14)."""
        self._proposals.pop(index, None)


class MessageChecker:
    def __init__(self, index: int, frontier: SharedObservations) -> None:
        self.index = index
        self._observations = frontier
        self._durable: set[_DurableKey] = set()
        self._durable_at_boot: frozenset[_DurableKey] = frozenset()
        self._votes: dict[tuple[int, int, int, int], bytes] = {}
        """The block hash that this replica voted for, by (phase, epoch, view, height)."""
        self._requested_view: Counter[int] = Counter()
        """The highest view that this replica has requested, by epoch."""
        self._checkpoints: dict[int, bytes] = {}
        """The state root that this replica signed, by height."""

    def note_durable(self, record: pbft.WalRecord) -> None:
        """Note that `record` has become durable."""
        self._durable.update(_durable_keys(record))

    def note_crash(self) -> None:
        self._observations.note_crash(self.index)

    def note_boot(self) -> None:
        """Note that the process starts from the records that are durable now."""
        self._durable_at_boot = frozenset(self._durable)

    def check_outgoing(self, message: pbft.Message) -> None:
        """Record an outgoing message. Raises Violation if a correct replica must not send it now."""
        match message:
            case pbft.PrePrepare():
                block_hash = message.header.struct_hash()
                self._check_vote(Phase.PREPARE, message.epoch, message.view, message.header.height, block_hash)
            case pbft.Prepare():
                self._check_vote(Phase.PREPARE, message.epoch, message.view, message.height, message.block_hash)
            case pbft.Commit():
                self._check_vote(Phase.COMMIT, message.epoch, message.view, message.height, message.block_hash)
            case pbft.ViewChange():
                self._check_view_change(message)
            case pbft.NewView() if self._has_joined(message):
                self._require_durable(("entered", message.epoch, message.view), f"NEW_VIEW of view {message.view}")
            case pbft.CheckpointVote():
                self._check_checkpoint(message)
            case _:
                pass

    def _has_joined(self, message: pbft.NewView) -> bool:
        """Whether the replica has durably requested or entered this view. If not, it only relays the NEW_VIEW."""
        position = message.epoch, message.view
        return ("requested", *position) in self._durable or ("entered", *position) in self._durable

    def _require_durable(self, key: _DurableKey, description: str) -> None:
        if key not in self._durable:
            raise Violation("P4", f"replica {self.index} sends {description} before it is durable")

    def _check_vote(self, phase: Phase, epoch: int, view: int, height: int, block_hash: bytes) -> None:
        description = f"{phase.name} at view {view}, height {height}"
        earlier_hash = self._votes.get((phase, epoch, view, height))
        if earlier_hash is None:
            self._votes[phase, epoch, view, height] = block_hash
            if phase == Phase.PREPARE and ("accepted", epoch, view, height, block_hash) not in self._durable_at_boot:
                self._observations.note_prepared((epoch, view, height), block_hash, self.index)
        elif earlier_hash != block_hash:
            raise Violation("P3", f"replica {self.index} signs two hashes: {description}")
        if earlier_hash is None and view < self._requested_view[epoch]:  # resending an identical old vote is allowed
            raise Violation(
                "P3", f"replica {self.index} left for view {self._requested_view[epoch]} and sends {description}"
            )
        label = "accepted" if phase == Phase.PREPARE else "tip"
        self._require_durable((label, epoch, view, height, block_hash), description)
        if view:  # view 0 starts without a NEW_VIEW
            self._require_durable(("entered", epoch, view), f"a vote in view {view} (its NEW_VIEW)")

    def _check_view_change(self, message: pbft.ViewChange) -> None:
        body, epoch = message.body, message.epoch
        requested_by_any = self._observations.highest_view
        self._require_durable(("requested", epoch, body.new_view), f"VIEW_CHANGE to {body.new_view}")
        self._requested_view[epoch] = max(self._requested_view[epoch], body.new_view)
        if body.new_view > requested_by_any[epoch] + 1:
            detail = f"no correct one had asked for more than {requested_by_any[epoch]}"
            raise Violation("P5", f"replica {self.index} leaves for {body.new_view}, {detail}")
        requested_by_any[epoch] = max(requested_by_any[epoch], body.new_view)
        reported = max((body.tip_view, body.tip_height), (body.commit_view, body.commit_height))
        # The COMMIT votes of earlier views that the message fails to cover.
        forgotten = [
            (view, height)
            for phase, vote_epoch, view, height in self._votes
            if (phase, vote_epoch) == (Phase.COMMIT, epoch)
            and reported < (view, height)
            and view < body.new_view
            and body.commit_height < height
        ]
        if forgotten:
            highest_vote = max(forgotten)
            raise Violation(
                "P3",
                f"replica {self.index} leaves for {body.new_view} naming {reported}, voted COMMIT at {highest_vote}",
            )

    def _check_checkpoint(self, message: pbft.CheckpointVote) -> None:
        body = message.body
        if self._checkpoints.setdefault(body.height, body.state_root) != body.state_root:
            raise Violation("P3", f"replica {self.index} signs two checkpoints at height {body.height}")
        self._require_durable(("checkpoint", body.height, body.state_root), f"CHECKPOINT {body.height}")
