"""How many more failures a consortium can take, as its validators' statuses tell."""

from collections.abc import Mapping
from dataclasses import dataclass

from edgora.wire.rest.ledger import Status, Voter

__all__ = ["NOT_VOTING", "Tolerance", "tolerance_of"]

NOT_VOTING = {
    "ALARM": "has stopped voting for good",
    "FIRST_START": "has not begun to vote",
    "LOST_LOG": "has lost its disk and must be replaced",
    "NO_QUORUM": "reaches too few others",
    "OBSERVING": "only observes",
    "SYNCING": "is catching up",
}
_SILENT_MS = 5_000
"""Validators send twice a second, but the links of a frozen one stay open."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Tolerance:
    """How many more validators may fail before the ledger stands still. It rests on their own words."""

    spare: int
    """The validators that vote, less the quorum. It is negative while the ledger stands still."""
    quorum: int
    voting: list[int]
    """The server ids of the validators that vote."""
    unconfirmed: list[int]
    """Those of `voting` that are heard on their links, but gave no status. They may only observe."""
    sentence: str


def tolerance_of(statuses: Mapping[int, Status], witness: Status | None = None) -> Tolerance:
    """Count the validators that vote, from at least one status by server id.

    A link does not show that a validator only observes, so each one's own status decides. `witness` names the
    validators, and speaks for those without a status. By default it is the first status of a node that votes.
    """
    witness = witness or min(statuses.values(), key=lambda status: status.waiting in NOT_VOTING)
    causes = {voter.index: _why_not_voting(voter, statuses.get(voter.index)) for voter in witness.voters}
    voting = [server for server, cause in causes.items() if not cause]
    unconfirmed = [server for server in voting if server not in statuses]
    spare = len(voting) - witness.quorum
    verdict = f"the consortium can take {spare or 'no'} more failure{'s' if spare > 1 else ''}"
    count = f"{len(voting)} of {len(causes)} validators vote, and {witness.quorum} are needed"
    clauses = [
        f"{verdict if spare >= 0 else 'the ledger stands still'}: {count}",
        *(f"validator {server} {cause}" for server, cause in causes.items() if cause),
        *(f"validator {server} is counted, but gave no status" for server in unconfirmed),
    ]
    return Tolerance(
        spare=spare, quorum=witness.quorum, voting=voting, unconfirmed=unconfirmed, sentence="; ".join(clauses)
    )


def _why_not_voting(voter: Voter, own: Status | None) -> str:
    if own is not None:
        return NOT_VOTING.get(own.waiting if own.alarm is None else "ALARM", "")
    is_heard = voter.connected and voter.last_heard_ms is not None and voter.last_heard_ms < _SILENT_MS
    return "" if is_heard else "is silent"
