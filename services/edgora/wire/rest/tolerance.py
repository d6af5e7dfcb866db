"""Whether a consortium's ledger runs, and how many more failures it can take. All tools judge that here."""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Literal

from edgora.wire.rest.ledger import Status, Voter

LedgerState = Literal["RUNS", "STANDS_STILL", "UNKNOWN"]
STANDSTILL_MS = 10_000
"""A validator whose transactions have waited so long without any block sees the ledger stand still."""
NOT_VOTING = {
    "ALARM": "has stopped voting for good",
    "CHECKING": "looks for signs of a rollback",
    "FIRST_START": "has not begun to vote",
    "LOST_LOG": "has lost its disk or was restored, and waits for a new epoch",
    "NO_QUORUM": "reaches too few others",
    "OBSERVING": "only observes",
    "SYNCING": "is catching up",
}
_SILENT = "is silent"
_SILENT_MS = 5_000
"""Validators send twice a second, but the links of a frozen one stay open."""
_NAMED_LINKS = 6


@dataclass(frozen=True, slots=True, kw_only=True)
class Tolerance:
    """How many more validators may fail before the ledger stands still. It rests on their own words."""

    spare: int
    """The validators that vote and all hear each other, less the quorum. It is negative unless the ledger runs.

    It is 0 if only a new block shows that the ledger runs.
    """
    quorum: int
    voting: list[int]
    """The server ids of the validators that say that they vote."""
    unconfirmed: list[int]
    """Those that are heard on their links, but gave no status. They may only observe, so they are not counted."""
    sentence: str
    ledger: LedgerState
    """Whether the ledger runs."""


def ledger_state(*, has_quorum: bool | None = None, makes_blocks: bool | None = None) -> LedgerState:
    """Judge whether the ledger runs. None stands for what is not known.

    `has_quorum` is what validators say of their votes. `makes_blocks` is what was seen while a transaction waited, and
    so outweighs their words.
    """
    runs = has_quorum if makes_blocks is None else makes_blocks
    return "UNKNOWN" if runs is None else "RUNS" if runs else "STANDS_STILL"


def tolerance_of(
    statuses: Mapping[int, Status], witness: Status | None = None, *, block_age_ms: int | None = None
) -> Tolerance:
    """Judge the ledger and count the validators that vote, from at least one status by server id.

    A link does not show that a validator only observes, so each one's own status decides. `witness` names the
    validators, and says which of those without a status are silent. By default it is the first node that votes.
    `block_age_ms` is the age of the newest block whose certificate the caller has verified. A new one stands in for
    missing statuses. It overrules none, because a ledger may have stopped since.
    """
    witness = witness or min(statuses.values(), key=lambda status: status.waiting in NOT_VOTING)
    quorum = witness.quorum
    causes = {voter.index: _why_not_voting(voter, statuses.get(voter.index)) for voter in witness.voters}
    voting = [server for server, cause in causes.items() if not cause and server in statuses]
    unconfirmed = [server for server, cause in causes.items() if not cause and server not in statuses]
    at_most = len(voting) + len(unconfirmed)
    # Whoever takes part in a quorum gets its blocks. So a few that wait in vain, or say so, prove no standstill.
    is_stalled = at_most - sum(_waits_in_vain(statuses[server]) for server in voting) < quorum <= at_most
    lacks_statuses = len(voting) < quorum <= at_most
    # To a clock that is far behind, an old block seems to lie in the future.
    has_new_block = block_age_ms is not None and abs(block_age_ms) < STANDSTILL_MS
    state = ledger_state(
        has_quorum=(has_new_block or None) if lacks_statuses else len(voting) >= quorum,
        makes_blocks=False if is_stalled else None,
    )
    cuts = _broken_links(voting, statuses)
    spare = len(voting) - quorum
    spare = min(spare, max(0, spare - _validators_to_leave_out(cuts)))  # a broken link alone stops no ledger
    verdicts = {
        "RUNS": "the ledger has just certified a block, but it is not known how many failures it can take"
        if lacks_statuses
        else f"the consortium can take {spare or 'no'} more failure{'s' if spare > 1 else ''}",
        "STANDS_STILL": "the ledger stands still",
        "UNKNOWN": "it is not known whether the ledger runs",
    }
    count = f"{len(voting)} of {len(causes)} validators vote, and {quorum} are needed"
    heard = sum(cause != _SILENT for cause in causes.values())
    if heard < quorum:  # that the others reach too few follows from this
        count = f"only {heard} of {len(causes)} validators are heard, and {quorum} are needed"
        causes = {server: cause for server, cause in causes.items() if cause != NOT_VOTING["NO_QUORUM"]}
    elif is_stalled:
        count = f"transactions have waited over {STANDSTILL_MS // 1000} s for a block, which takes {quorum} votes"
    clauses = [
        f"{verdicts[state]}: {count}",
        *(f"validator {server} {cause}" for server, cause in causes.items() if cause),
        *(f"the link between validators {one} and {other} is broken" for one, other in cuts[:_NAMED_LINKS]),
        *(f"validator {server} gave no status, and is not counted" for server in unconfirmed),
    ]
    return Tolerance(
        spare=max(spare, 0) if state == "RUNS" else min(spare, -1),
        quorum=quorum,
        voting=voting,
        unconfirmed=unconfirmed,
        sentence="; ".join(clauses),
        ledger=state,
    )


def with_roll_call(found: Tolerance, told: Tolerance) -> Tolerance:
    """Return a node's count `told` if it knows more than our own, as when we cannot reach validators that it can.

    It may only fill in what we could not confirm, and never overrules what we have seen. Nor does its word for a new
    block count, since that has a spare which its votes do not explain.
    """
    knows_more = set(told.unconfirmed) < set(found.unconfirmed)
    agrees = set(told.voting) <= {*found.voting, *found.unconfirmed} and told.spare <= len(told.voting) - found.quorum
    return told if knows_more and agrees and found.ledger != "STANDS_STILL" else found


def _waits_in_vain(status: Status) -> bool:
    return status.pool_txs > 0 and status.waiting != "IDLE" and status.waiting_since_ms >= STANDSTILL_MS


def _broken_links(voting: Sequence[int], statuses: Mapping[int, Status]) -> list[tuple[int, int]]:
    """Return the pairs of voting validators of which one says that it does not hear the other."""
    return sorted(
        {
            (min(server, other.index), max(server, other.index))
            for server in voting
            if server in statuses
            for other in statuses[server].voters
            if other.index != server and other.index in voting and _why_not_voting(other, None)
        }
    )


def _validators_to_leave_out(cuts: Sequence[tuple[int, int]]) -> int:
    """Return a number of validators without which no link is broken. It may exceed the least, which errs safely."""
    count = 0
    while cuts:
        [(worst, _)] = Counter(server for pair in cuts for server in pair).most_common(1)
        cuts, count = [pair for pair in cuts if worst not in pair], count + 1
    return count


def _why_not_voting(voter: Voter, own: Status | None) -> str:
    if own is not None:
        return NOT_VOTING.get(own.waiting if own.alarm is None else "ALARM", "")
    is_heard = voter.connected and voter.last_heard_ms is not None and voter.last_heard_ms < _SILENT_MS
    return "" if is_heard else _SILENT
