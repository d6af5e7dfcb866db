"""Picks from a replica's record the messages by which one block was agreed on."""

from edgora.node.view import resources
from edgora.node.view.follower import Follower
from edgora.ports.consensus import Consensus, PhaseMark
from edgora.wire import rest
from edgora.wire.ledger.blocks import Header

_PHASES = ("VIEW_CHANGE", "NEW_VIEW", "PRE_PREPARE", "PREPARE", "COMMIT", "EXECUTE")
"""The order of what falls into one millisecond."""


async def block_phases(header: Header, follower: Follower, consensus: Consensus, window: int) -> rest.BlockPhases:
    """`window` is the most blocks in flight. Raises Unavailable if the consensus process is away."""
    height, own = header.height, (await consensus.status()).own_index
    committed = {None, *(later.hash for later in follower.store.headers(height, height + window))}
    recorded = [mark for mark in await consensus.phases(height, height + window) if mark.block_hash in committed]
    marks = [mark for mark in recorded if mark.height == height]
    executed_ms = next((mark.at_ms for mark in marks if mark.phase == "EXECUTE"), 0)
    # A validator that has several blocks in flight votes only for the last. Later votes had no part in this block.
    for mark in recorded:
        if mark.phase in {"PREPARE", "COMMIT"} and mark.at_ms <= executed_ms and _key(mark) not in map(_key, marks):
            marks.append(mark)
    if all(mark.phase == "EXECUTE" for mark in marks):
        marks = []
    return rest.BlockPhases(
        server=own,
        validators=list(follower.executor.members.server_ids_in(header.epoch)),
        marks=[
            resources.build(rest.PhaseMark, mark, server=own if mark.server is None else mark.server)
            for mark in sorted(marks, key=lambda mark: (mark.at_ms, _PHASES.index(mark.phase)))
        ],
    )


def _key(mark: PhaseMark) -> object:
    return mark.phase, mark.server, mark.view
