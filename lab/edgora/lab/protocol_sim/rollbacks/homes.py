"""A machine whose home can be copied and put back, with the marks that a real node keeps beside its log."""

from dataclasses import dataclass, field, replace

from edgora.lab.protocol_sim.machines.disk import Disk
from edgora.lab.protocol_sim.machines.host import Host
from edgora.lab.protocol_sim.rollbacks.plans import Way
from edgora.ledger.effects import DurableState, Effects, Input, VotingStatus
from edgora.wire.ledger import pbft


def own_signature(message: pbft.Message) -> bytes | None:
    """Return the sender's signature, if the message is of a kind that can become evidence."""
    if isinstance(message, (pbft.Prepare, pbft.Commit, pbft.PrePrepare, pbft.ViewChange, pbft.CheckpointVote)):
        return message.signature
    return None


@dataclass
class Marks:
    """The files of `adapters.disk.vote_marks`, and what only the simulator knows of a home."""

    observer: str = ""
    has_voted: bool = False
    voting_epoch: int = 0
    signatures: set[bytes] = field(default_factory=set)
    """What this home and those that it was copied from have signed."""

    def copy(self) -> "Marks":
        return replace(self, signatures=set(self.signatures))


class RestorableHost(Host):
    marks: Marks
    copies: list[tuple[Disk, Marks]]
    """Its backups, oldest first."""
    heard: set[bytes]
    """The signatures that their signers have sent to this process."""
    booted_ms = 0
    told_batch = 0
    """The contract's batch, as far as this process can know it before it votes."""
    refusal = ""
    """Why the replica did not take its last ticket."""

    def found(self) -> None:
        """Begin with keys that have never voted."""
        self.marks, self.copies, self.heard = Marks(), [], set()
        self.disk.has_complete_log = False

    def back_up(self) -> None:
        self.copies.append((self.disk.copy(), self.marks.copy()))

    def take_back(self, way: Way, copy_number: int = 0) -> None:
        """Stop, and replace the home."""
        self.crash()
        if way in ("keys", "marked_keys"):
            self.lose_disk()
            self.marks = Marks(has_voted=way == "marked_keys" and self.marks.has_voted)
        elif way != "crash":
            disk, marks = self.copies[copy_number]
            self.disk, self.marks = disk.copy(), marks.copy()
            if way == "import":
                self.marks.observer = "it was restored from a backup"

    @property
    def is_declared(self) -> bool:
        """Whether the home itself shows that its log may lack votes."""
        return bool(self.marks.observer) or (self.marks.has_voted and not self.disk.has_complete_log)

    def _complete(self, state: DurableState) -> DurableState:
        self.heard, self.booted_ms, self.told_batch = set(), self.world.now, 0
        why = self.marks.observer or ("its key has voted, and its log is gone" if self.is_declared else "")
        return state._replace(
            why_observing=why, voting_epoch=self.marks.voting_epoch, may_be_copy=True, awaits_contract=True
        )

    def _perform(self, effects: Effects, next_inputs: list[Input]) -> None:
        marks = self.marks
        self.refusal = effects.refusal or self.refusal
        if effects.voting_status is VotingStatus.VOTES:
            marks.observer, marks.has_voted, marks.voting_epoch = "", True, effects.voting_epoch
        elif effects.voting_status is not None:
            marks.observer = effects.why_observing
        marks.signatures.update(filter(None, (own_signature(send.message) for send in effects.send)))
        super()._perform(effects, next_inputs)
