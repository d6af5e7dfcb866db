"""An operator's part in the restart of a ledger that has lost its quorum (ledger.md 12).

The command talks to the consensus process through the socket in the node's home, which only the operator can open.
"""

import asyncio
import time
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing, asynccontextmanager
from pathlib import Path

from edgora.crypto.sign import SigningKey
from edgora.deploy.operate.block_request import BlockRequest
from edgora.node.consensus.link import SocketConsensus
from edgora.node.view.queries import alarm_trouble
from edgora.ports.chain import HeadView
from edgora.ports.consensus import Consensus, ConsensusStatus
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.errors import Conflict, Refused, Unavailable
from edgora.wire.ledger.blocks import max_faulty
from edgora.wire.ledger.restarts import Ticket
from edgora.wire.rest.tolerance import STANDSTILL_MS, ledger_state

_ANSWER_S = 15.0
"""A consensus process that takes longer for an answer hangs."""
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
    except TimeoutError:
        detail = f"the node's consensus process has not answered for {_ANSWER_S:.0f} s"
        raise Unavailable(detail, field="home", fix="stop the node, and start it again") from None
    finally:
        await consensus.close()


async def _statuses(consensus: Consensus) -> AsyncGenerator[tuple[ConsensusStatus, float]]:
    """Yield the node's status again and again, each time with the seconds since the first request."""
    clock = asyncio.get_running_loop().time
    began = clock()
    while True:
        yield await asyncio.wait_for(consensus.status(), _ANSWER_S), clock() - began
        await asyncio.sleep(_POLL_S)


def is_done(status: ConsensusStatus, ticket: Ticket | None) -> bool:
    """Whether the node knows that a quorum has restarted the ledger with this ticket."""
    return ticket in status.used_tickets


async def newest_status(
    home: Path, ticket: Ticket | None, genesis: Genesis, key: SigningKey, *, force: bool = False
) -> ConsensusStatus:
    """`examine` the node that runs in `home`."""
    async with _connect(home) as consensus:
        return await examine(consensus, ticket, genesis, key, force=force)


async def examine(
    consensus: Consensus, ticket: Ticket | None, genesis: Genesis, key: SigningKey, *, force: bool = False
) -> ConsensusStatus:
    """Return the node's status once it has the ticket's block, or without a ticket the newest block of its peers.

    Returns at once if the restart `is_done`. Raises Conflict if the node can take no part in a restart or, unless
    `force` is set, if its ledger is not seen to stand still. Peers' claims can only delay the answer.
    """
    first = await asyncio.wait_for(consensus.status(), _ANSWER_S)
    request = None if force else BlockRequest(consensus, genesis.ledger_domain(), key, first)
    patience_s = _QUIET_S if force else _patience_s(first, genesis)
    height, changed_s, unasked_s = first.committed_height, 0.0, 0.0
    async with aclosing(_statuses(consensus)) as statuses:
        async for status, now_s in statuses:
            if alarm := alarm_trouble(status):
                raise Conflict(f"this node has stopped voting for good: {alarm.cause}", field="home", fix=alarm.fix)
            if is_done(status, ticket):
                return status
            _check_links(status)
            if request is not None and await request.is_answered(status):
                latest = await asyncio.wait_for(
                    consensus.status(), _ANSWER_S
                )  # the block may follow the restart itself
                if not is_done(latest, ticket):
                    _check_standstill(makes_blocks=True)
                return latest
            if status.committed_height != height:
                height, changed_s = status.committed_height, now_s
            if request is not None and not request.is_waiting:
                unasked_s = now_s
            has_waited = now_s - max(changed_s, unasked_s) >= patience_s and _has_caught_up(status, ticket)
            if has_waited or now_s >= _CATCH_UP_S + patience_s:
                break
    if request is not None:
        # Without a waiting transaction, an idle ledger looks the same as one that stands still.
        _check_standstill(makes_blocks=False if now_s - unasked_s >= patience_s else None, refusal=request.refusal)
    return status


def _patience_s(status: ConsensusStatus, genesis: Genesis) -> float:
    """Return how long a ledger that runs may need for a block: it may have to replace every faulty primary first."""
    views = range(max_faulty(status.validators) + 2)
    timeouts = (min(status.timeout_ms << view, genesis.consensus.timeout_cap_ms) for view in views)
    return max(STANDSTILL_MS, sum(timeouts)) / 1000


def _has_caught_up(status: ConsensusStatus, ticket: Ticket | None) -> bool:
    if ticket is not None:
        return status.committed_height >= ticket.height
    claimed = max(voter.committed_height for voter in status.voters if voter.connected)
    return status.waiting != "SYNCING" and status.committed_height >= claimed


def _check_links(status: ConsensusStatus) -> None:
    connected = sum(voter.connected for voter in status.voters)
    if connected < status.quorum:
        raise Conflict(
            f"{connected} of {status.validators} validators are connected, and a restart takes {status.quorum}",
            field="home",
            fix="first start every node whose keys are left; without a quorum of keys, run `edgora consortium end`",
        )


def _check_standstill(*, makes_blocks: bool | None, refusal: str = "") -> None:
    state = ledger_state(makes_blocks=makes_blocks)
    if state == "RUNS":
        raise Conflict(
            "the ledger runs: this node has just seen a quorum certify a new block",
            field="home",
            fix="no restart is needed, and a restored validator gets its vote back by itself. "
            "--force signs all the same, which takes this node's vote from the ledger",
        )
    if state == "UNKNOWN":
        raise Conflict(
            f"it is not known whether the ledger runs, because this node could not ask for a block: {refusal or 'too late'}",
            field="home",
            fix="look at the node with `edgora status`, and try again. If you are sure that the ledger stands still, add --force",
        )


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
        refusal = await asyncio.wait_for(consensus.restart(ticket), _ANSWER_S)
        async with aclosing(_statuses(consensus)) as statuses:
            async for status, now_s in statuses:
                if refusal or is_done(status, ticket) or now_s >= _CERTIFY_S:
                    break
    if refusal and not is_done(status, ticket):  # the others may have been quicker than this operator's answer
        raise Refused(refusal, field="ticket")
    return status
