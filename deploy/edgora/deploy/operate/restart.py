"""An operator's part in the restart of a ledger that has lost its quorum (ledger.md 12).

The command talks to the consensus process through the socket in the node's home, which only the operator can open.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path

from edgora.node.consensus.link import SocketConsensus
from edgora.ports.chain import HeadView
from edgora.ports.consensus import ConsensusStatus
from edgora.wire.errors import Conflict, Refused, Unavailable
from edgora.wire.ledger.restarts import Ticket

__all__ = ["check_contract", "consent", "new_ticket", "newest_status"]

_CATCH_UP_S = 60.0
"""How long a node may take to fetch blocks. After that, a peer that claims more is not believed."""
_QUIET_S = 3.0
"""A node that has just started, or entered an epoch, knows within this time how far its peers are."""
_CERTIFY_S = 3.0
"""How long the votes of the others take to arrive, if they have signed."""
_CLOCK_SKEW_S = 10
_POLL_S = 0.2


@asynccontextmanager
async def _connect(home: Path) -> AsyncIterator[SocketConsensus]:
    consensus = await SocketConsensus.open(home / "consensus.sock")
    try:
        yield consensus
    except Unavailable as error:
        raise Unavailable(error.detail, field="home", fix="start the node, and run this on its host") from None
    finally:
        await consensus.close()


async def _status_once(
    consensus: SocketConsensus, holds: Callable[[ConsensusStatus], bool], within_s: float
) -> ConsensusStatus:
    """Return the first status of which `holds` is true, or the last one in that time."""
    deadline = time.monotonic() + within_s
    while not holds(status := await consensus.status()) and time.monotonic() < deadline:  # noqa: ASYNC110 - another process
        await asyncio.sleep(_POLL_S)
    return status


async def newest_status(home: Path, ticket: Ticket | None) -> ConsensusStatus:
    """Return the node's status once it has the ticket's block, or without a ticket the newest block of its peers."""
    height, since = -1, time.monotonic()

    def has_caught_up(status: ConsensusStatus) -> bool:
        nonlocal height, since
        if ticket is not None:
            return status.committed_height >= ticket.height
        if status.committed_height != height:
            height, since = status.committed_height, time.monotonic()
        peers_heights = [voter.committed_height for voter in status.voters if voter.connected]
        return status.waiting != "SYNCING" and height >= max(peers_heights) and time.monotonic() - since >= _QUIET_S

    async with _connect(home) as consensus:
        status = await consensus.status()
        connected = sum(voter.connected for voter in status.voters)
        if connected < status.quorum:
            raise Conflict(
                f"{connected} of {status.validators} validators are connected, and a restart takes {status.quorum}",
                field="home",
                fix="first start every node whose keys are left; without a quorum of keys, run `edgora consortium end`",
            )
        return await _status_once(consensus, has_caught_up, _CATCH_UP_S)


def check_contract(status: ConsensusStatus, contract: HeadView) -> None:
    """Raise Conflict if the contract has gone on from blocks that this ledger lacks. It could never pay for it."""
    for what, there, here in (("batch", contract.batch_id, status.last_batch), ("epoch", contract.epoch, status.epoch)):
        if there > here:
            raise Conflict(
                f"the contract has {what} {there}, and this ledger only {what} {here}",
                field="home",
                fix="start a node with a newer ledger; if there is none, found a new consortium. "
                "`edgora consortium end` frees the stakes, except in a contract of release 0.7.0 or earlier",
            )


def new_ticket(status: ConsensusStatus) -> Ticket:
    """Its time is the next second, which is later than the start of every node that runs now."""
    time_s = max(int(time.time()), status.header_time_ms // 1000) + 1
    return Ticket.after(status.committed_height, status.committed_hash, time_s)


async def consent(home: Path, ticket: Ticket) -> ConsensusStatus:
    """Give the node the ticket, and return its status afterwards. Raises Refused if it does not take it."""
    if 0 < (early_s := ticket.time_s - time.time()) <= _CLOCK_SKEW_S:
        await asyncio.sleep(early_s + _POLL_S)
    async with _connect(home) as consensus:
        if refusal := await consensus.restart(ticket):
            raise Refused(refusal, field="ticket")
        return await _status_once(consensus, lambda status: status.committed_height > ticket.height, _CERTIFY_S)
