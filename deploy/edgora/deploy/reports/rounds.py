"""The allocation rounds of a run: the winner of each, and how close its plan was to the optimum."""

from collections import Counter
from collections.abc import Mapping, Sequence

import msgspec
import numpy as np

from edgora.allocator.live import LiveRound
from edgora.allocator.policies import live_policy
from edgora.deploy.reports.ledger_events import TimedEvent, of_kind
from edgora.market.reasons import explain_winner, reason_sentence, skipped_sentence
from edgora.ports.bus import Skipped
from edgora.ports.store import BlockReader
from edgora.wire.encoding.codec import decode, from_u128
from edgora.wire.errors import Refused
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.events import RoundClosed, RoundOpened
from edgora.wire.market.transactions import Allocation, Code, RoundInstance

_SOLVER_LIMIT_S = 2.0
"""The solver's time limit for proving the optimum of one round."""


class RoundLine(msgspec.Struct, kw_only=True):
    """One closed round, with values in wei. If `proven` is false, `optimum` is normally only an upper bound."""

    round: int
    tasks: int
    winner: str
    """The policy that made the winning plan, or "greedy" if no proposal won. `winner_server` is then None."""
    winner_server: int | None
    value: int
    """The value of the winning plan."""
    greedy: int
    """The value of the nodes' built-in greedy plan."""
    bound: int | None
    """The lowest upper bound on the value that a proposer claimed or the ledger proved; None if there is none."""
    optimum: int
    proven: bool
    proposals: int
    """The number of accepted proposals."""
    refused: int
    late: int
    """The number of proposals that were ordered after the round had closed."""
    why: str
    """Why the winning plan won, in words."""
    skipped: list[str]
    """Which allocators made no proposal, and why."""


def _optimum(instance: RoundInstance) -> tuple[int, bool]:
    """Return a round's optimal value in wei, and whether the policy `exact` proved it.

    An unproven value is an upper bound, or the best value found if the solver gives no bound.
    """
    live = LiveRound(instance)
    if not live.wanted.any():  # no task has a server that can take it without a loss
        return 0, True
    try:
        solution = live_policy("exact").propose(live, _SOLVER_LIMIT_S)
    except Refused:  # the solver is not installed
        # With a Lagrange multiplier of 0 for each server, the bound ignores the servers' capacities.
        loose_bound = live.table.priced_bound(np.zeros(live.table.n))
        return live.bound(loose_bound, value=0), False
    value = live.value(live.complete(solution.plan))  # `complete` greedily adds rejected tasks that still fit
    if solution.bound is None:
        return value, False
    bound = live.bound(solution.bound, value)
    # The solver works on values scaled to floats of at most 1, so a gap within its tolerance counts as optimal.
    tolerance = max(1, value // 10**7)
    return (value, True) if bound - value <= tolerance else (bound, False)


def count_late_proposals(store: BlockReader) -> Counter[int]:
    """Count, by round, the proposals ordered after the round closed. They emit no event, so this scans the blocks."""
    late: Counter[int] = Counter()
    for height in range(1, store.height() + 1):
        stored = store.block(height)
        if stored is None:
            continue
        for signed, receipt in zip(stored.block.txs, stored.receipts, strict=True):
            if signed.tx.kind == Kind.ALLOCATION and receipt.code in {Code.NO_ROUND, Code.WRONG_ROUND}:
                late[decode(signed.tx.payload, Allocation).round] += 1
    return late


def round_lines(
    events: Sequence[TimedEvent],
    late: Mapping[int, int],
    skipped: Mapping[int, Sequence[Skipped]],
    preferred_policy: str,
) -> list[RoundLine]:
    """Return one line for each closed round. `late` and `skipped` are keyed by round number."""
    instances = {e.instance.round: e.instance for _, e in of_kind(events, RoundOpened)}
    lines = []
    for _, closed in of_kind(events, RoundClosed):
        instance = instances[closed.round]
        optimum, proven = _optimum(instance)
        late_count = late.get(closed.round, 0)
        lines.append(
            RoundLine(
                round=closed.round,
                tasks=len(instance.tasks),
                winner="greedy" if closed.winner is None else closed.policy,
                winner_server=closed.winner,
                value=from_u128(closed.value),
                greedy=from_u128(closed.greedy),
                bound=None if closed.bound is None else from_u128(closed.bound),
                optimum=optimum,
                proven=proven,
                proposals=len(closed.accepted),
                refused=len(closed.refused),
                late=late_count,
                why=reason_sentence(explain_winner(closed, late_count, preferred_policy)),
                skipped=[
                    f"server {s.node}, {s.policy}: {skipped_sentence(s.reason)}" for s in skipped.get(closed.round, ())
                ],
            )
        )
    return lines
