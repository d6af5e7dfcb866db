"""Diagnoses from the nodes' statuses whether a consortium can order blocks and, if not, why and how to fix it.

Text from the nodes is untrusted, so it is sanitised: terminals interpret control characters.
"""

from collections.abc import Iterable, Mapping, Sequence

import msgspec

from edgora.cli.observe.top_model import StatusProbe
from edgora.cli.output import sanitise
from edgora.client.tools import format_ms
from edgora.wire import rest
from edgora.wire.troubles import Trouble


class ValidatorRow(msgspec.Struct, frozen=True, kw_only=True):
    """One validator's state, from its own status or, if it does not answer, from the other validators' statuses."""

    index: int
    """The validator's index, which is also its node's server number."""
    url: str | None
    votes: bool
    """Whether the validator can vote.

    One that answers can vote unless it only observes, has lost its log, or has halted with an alarm. One that does
    not answer counts as voting if another validator is connected to it.
    """
    links: int | None
    """The number of validators that it is connected to, including itself. None if it does not answer."""
    height: int
    view: int | None
    heard_ms: int | None
    """The time since another validator last heard from it. Set only if it does not answer."""
    says: str
    """The validator's own status sentence, or the reason why it is unavailable."""


class Diagnosis(msgspec.Struct, frozen=True, kw_only=True):
    commits: bool
    """Whether blocks can be ordered now."""
    sentence: str
    causes: Sequence[str]
    """One line for each validator that cannot vote, or for every validator if too few are connected to each other."""
    fix: str | None
    quorum: int
    validators: Sequence[ValidatorRow]
    chain: Sequence[str] = ()
    """Problems with the Ethereum chain: nodes no longer trust it, or deposits were lost in a rollback."""
    engines: Sequence[str] = ()
    """One line for each node that cannot take the tasks of a runtime, because another engine counts, or none."""


def validator_rows(nodes: Iterable[StatusProbe]) -> list[ValidatorRow]:
    """Return one row per validator, ordered by index. Raises ValueError if no node answers."""
    probes = {probe.server: probe for probe in nodes if probe.server is not None}
    statuses = [probe.status for probe in probes.values() if probe.status is not None]
    newest = max(statuses, key=lambda status: status.committed_height)
    return [_validator_row(voter.index, probes.get(voter.index), statuses) for voter in newest.voters]


def _validator_row(index: int, probe: StatusProbe | None, statuses: Sequence[rest.Status]) -> ValidatorRow:
    url = None if probe is None else sanitise(probe.url)
    if probe is not None and probe.status is not None:
        status = probe.status
        links = sum(voter.connected or voter.index == index for voter in status.voters)
        return ValidatorRow(
            index=index,
            url=url,
            votes=status.alarm is None and status.waiting not in {"OBSERVING", "LOST_LOG"},
            links=links,
            height=status.committed_height,
            view=status.view,
            heard_ms=None,
            says=sanitise(status.sentence),
        )
    # It does not answer, so use what the other validators report about it.
    sightings = [voter for status in statuses for voter in status.voters if voter.index == index]
    connected = any(voter.connected for voter in sightings)
    problem = "no address of it is known" if probe is None else sanitise(probe.problem or "no answer")
    return ValidatorRow(
        index=index,
        url=url,
        votes=connected,
        links=None,
        height=max(voter.committed_height for voter in sightings),
        view=None,
        heard_ms=min((voter.last_heard_ms for voter in sightings if voter.last_heard_ms is not None), default=None),
        says=f"{problem}, but others are connected with it" if connected else problem,
    )


def diagnose(nodes: Sequence[StatusProbe], found: rest.Tolerance) -> Diagnosis:
    """Explain the verdict `found` on whether blocks can be ordered. Raises ValueError if no node answers."""
    rows = validator_rows(nodes)
    statuses = [probe.status for probe in nodes if probe.status is not None]
    newest = max(statuses, key=lambda status: status.committed_height)
    quorum = newest.quorum
    voting = [row for row in rows if row.votes]
    max_links = max((row.links for row in voting if row.links is not None), default=0)
    alarmed = {status.server: alarm for status in statuses if (alarm := status.trouble("alarm"))}
    unreachable = [row.index for row in rows if not row.votes and row.links is None]
    partitioned = len(voting) >= quorum and max_links < quorum
    last_block = f"Block {newest.committed_height:,} is the last one."
    stalled = "No block can be ordered"
    if newest.pool_txs:
        stalled += f", and transactions have been waiting for {format_ms(newest.waiting_since_ms)}"
    fix: str | None = None
    if len(voting) < quorum:
        sentence = f"{stalled}: {len(voting)} of {len(rows)} validators can vote, {quorum} are needed. {last_block}"
        fix = _suggested_fix(unreachable, alarmed, quorum - len(voting))
    elif partitioned:
        sentence = (
            f"{stalled}: {len(voting)} validators run, but none of them is connected with {quorum}, itself included,"
            f" as a decision needs. {last_block}"
        )
        fix = "look at the network between the nodes: each must reach the others' links, not only their REST"
    elif found.ledger != "RUNS":
        sentence = f"{found.sentence.capitalize()}. {last_block}"
        fix = "`edgora status` shows what each validator waits for"
    elif newest.waiting == "IDLE":
        sentence = f"Blocks can be ordered, and nothing waits for it. {last_block}"
    else:
        sentence = f"Blocks can be ordered. Now: {sanitise(newest.sentence)}"
    chain_problems = [text for one in statuses for text in (one.chain_trouble, one.chain_unseen, one.chain_missing)]
    return Diagnosis(
        commits=found.ledger == "RUNS" and max_links >= quorum,
        sentence=sentence,
        causes=[_describe_cause(row) for row in rows if not row.votes or partitioned],
        fix=fix,
        quorum=quorum,
        validators=rows,
        chain=sorted({sanitise(problem) for problem in chain_problems if problem}),
        engines=[f"node {s.server}: {sanitise(s.engine_trouble)}" for s in statuses if s.engine_trouble],
    )


def _describe_cause(row: ValidatorRow) -> str:
    where = f" ({row.url})" if row.url else ""
    heard = "" if row.heard_ms is None else f"; last heard {format_ms(row.heard_ms)} ago"
    return f"validator {row.index}{where}: {row.says}{heard}"


def _suggested_fix(unreachable: Sequence[int], alarmed: Mapping[int, Trouble], missing: int) -> str:
    """Return how to regain a quorum, which is `missing` votes short."""
    if len(unreachable) >= missing:
        which = (
            f"validator {unreachable[0]}"
            if len(unreachable) == 1
            else f"{missing} of the validators {', '.join(map(str, unreachable))}"
        )
        return f"start {which} again, each with its own data; the ledger then goes on by itself"
    if alarmed:
        server, alarm = next(iter(alarmed.items()))
        return f"validator {server} has stopped voting for good: {sanitise(str(alarm))}"
    return "a restored validator returns by itself while a quorum votes; otherwise run `edgora consortium restart`"
