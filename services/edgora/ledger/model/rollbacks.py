"""What a replica keeps in memory to notice a rollback of a disk, and to recover from one (ledger.md 12)."""

from dataclasses import dataclass, field
from typing import NamedTuple

from edgora.ledger.effects import ContractSeen
from edgora.wire.ledger import pbft
from edgora.wire.ledger.blocks import CheckpointBody, Header, Phase, Vote
from edgora.wire.ledger.restarts import Ticket, is_restart, split_checkpoint_epoch

Rank = tuple[int, int, int]
"""(epoch, view, height). Over a replica's life, the ranks of each kind of item that it signs grow."""
Statement = Vote | pbft.ViewChangeBody | CheckpointBody


class Place(NamedTuple):
    """The kind of a signed item, and its rank."""

    kind: str
    rank: Rank


def place_of(statement: Statement) -> Place:
    if isinstance(statement, Vote):
        kind = "PREPARE" if statement.phase == Phase.PREPARE else "COMMIT"
        return Place(kind, (statement.epoch, statement.view, statement.height))
    if isinstance(statement, CheckpointBody):
        return Place("CHECKPOINT", (*split_checkpoint_epoch(statement.epoch), statement.height))
    return Place("VIEW_CHANGE", (statement.epoch, statement.new_view, 0))


def statement_of(item: pbft.SignedItem) -> Statement:
    return item.vote if isinstance(item, pbft.SignedVote) else item.body


class HighestItems:
    """Each peer's highest message of each kind. Only the signer ever checks these signatures."""

    def __init__(self) -> None:
        self._kept: dict[int, dict[type, tuple[Rank, pbft.Message]]] = {}

    def note(self, server: int, message: pbft.Message) -> None:
        if isinstance(message, (pbft.Prepare, pbft.Commit)):
            rank = (message.epoch, message.view, message.height)
        elif isinstance(message, pbft.PrePrepare):
            rank = (message.epoch, message.view, message.header.height)
        elif isinstance(message, (pbft.ViewChange, pbft.CheckpointVote)):
            rank = place_of(message.body).rank
        else:
            return
        kept = self._kept.setdefault(server, {})
        known = kept.get(type(message))
        if known is None or rank > known[0]:
            kept[type(message)] = (rank, message)

    def of(self, server: int) -> list[pbft.SignedItem]:
        items: list[pbft.SignedItem] = []
        for _, message in self._kept.get(server, {}).values():
            match message:
                case pbft.Prepare() | pbft.Commit():
                    items.append(pbft.SignedVote(message.vote(), message.signature))
                case pbft.PrePrepare():
                    items.append(pbft.SignedVote(message.vote(message.header.hash), message.signature))
                case pbft.ViewChange():
                    items.append(pbft.SignedViewChange(message.body, message.signature))
                case pbft.CheckpointVote():
                    items.append(pbft.SignedCheckpoint(message.body, message.signature))
                case _:
                    pass
        return items


@dataclass(slots=True)
class Search:
    """A start's search for signs of a rollback. Peers are given by server id."""

    nonce: int
    """That of our questions. It changes when older answers no longer count."""
    contract_due_ms: int | None
    """Until when we wait for the chain; None if we wait however long it takes."""
    begun_ms: int | None = None
    """The time of the step that replayed the log, until the next one. Nobody could answer during that replay."""
    contract: ContractSeen | None = None
    """The contract's state, until the ledger has reached it."""
    heard: set[int] = field(default_factory=set)
    quorum_heard_ms: int | None = None
    asked: dict[int, int] = field(default_factory=dict)
    """How often each peer was asked after the waiting."""
    answers: dict[int, pbft.Signed] = field(default_factory=dict)
    is_waiting: bool = True
    """Whether the replica waits for answers. Later ones still count."""


@dataclass(slots=True)
class ReturnRequest:
    """When an observing validator files its next `Return`."""

    due_ms: int = 0
    pause_ms: int = 1_000


@dataclass(slots=True)
class Attempt:
    """The restart that this replica's operator has consented to."""

    ticket: Ticket
    commit: pbft.Commit | None = None
    """Our vote for the restart block, once the ticket's block is our head."""
    signatures: dict[int, bytes] = field(default_factory=dict)
    """The votes for that block, by validator index."""

    def is_overtaken_by(self, header: Header) -> bool:
        """Whether this is the restart block of a later ticket. Once that is certified, this attempt is void."""
        return is_restart(header) and header.time_ms > 1000 * self.ticket.time_s
