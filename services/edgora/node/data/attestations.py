"""Certifies the receipt of a result in one round of signatures, so that its user waits for no later block (ledger.md 3).

Each validator that has executed a small block with a result signs that block's `executed_header`, and sends the
signature to the task's source. Among distant servers a later block takes long, so they sign large blocks too. A proof also
needs the receipts of the TASK and of the confirmations, so their blocks are signed as well if no header certifies them yet.

Nothing depends on this: a later block certifies the same receipts in any case.
"""

import asyncio
from collections import defaultdict
from contextlib import suppress
from functools import partial

from cachetools import FIFOCache

from edgora.crypto.sign import recover
from edgora.node.data.peers import Peers
from edgora.node.view.follower import AppliedBlock, SignedHeaders
from edgora.node.view.member import Member
from edgora.ports.store import StoredBlock
from edgora.wire.errors import EdgoraError
from edgora.wire.ledger.blocks import (
    EXECUTED_PHASE,
    MAX_ATTESTED_TXS,
    Certificate,
    Executed,
    Header,
    Vote,
    executed_header,
    quorum,
)
from edgora.wire.market.events import AuditFiled, ResultFiled
from edgora.wire.tasks import peer

_KEPT_HEIGHTS = 128
"""A near validator's signature must stay until a far one's arrives. This is three seconds of the quickest blocks."""
_MAX_AGE_MS = 5_000
"""Nobody waits for the results of an older block, which a node executes while it catches up."""


class Attestations:
    """The duty that sends this validator's signatures, and the store of those that others have sent."""

    name = "attestations"

    def __init__(self, member: Member, peers: Peers) -> None:
        self._member, self._peers = member, peers
        self.says = "no result has been attested"
        self._signatures = defaultdict[int, FIFOCache[int, bytes]](partial(FIFOCache, _KEPT_HEIGHTS))
        """By server and height. They are checked only when they are needed."""
        self._certified = FIFOCache[int, SignedHeaders](_KEPT_HEIGHTS)
        self._uncertified: list[AppliedBlock] = []
        """The executed blocks whose results no header certifies yet. The ledger's window bounds their number."""
        self._told = FIFOCache[int, set[int]](_KEPT_HEIGHTS)
        """The sources that were sent our signature, by height."""
        self._sending: asyncio.TaskGroup | None = None
        self._changed = asyncio.Event()
        member.follower.listen(self._on_block)

    async def run(self) -> None:
        async with asyncio.TaskGroup() as sending:
            self._sending = sending
            try:
                await asyncio.Future()
            finally:
                self._sending = None

    def take(self, server: int, attestation: peer.Attestation) -> None:
        self._signatures[server][attestation.height] = attestation.signature
        self._wake()

    def come_here(self, source: int) -> bool:
        """Whether this node gets the signatures for the results of that source's tasks."""
        return source == self._member.index

    async def wait_for_change(self) -> None:
        """Wait for the next signature or block."""
        await self._changed.wait()

    def certified(self, height: int) -> SignedHeaders | None:
        """Return the executed header of a block with a quorum's signatures, if those have arrived."""
        follower, members = self._member.follower, self._member.follower.executor.members
        if height in self._certified or height > follower.height or (stored := follower.store.block(height)) is None:
            return self._certified.get(height)
        epoch = stored.block.header.epoch
        servers, addresses = members.server_ids_in(epoch), members.addresses_in(epoch)
        given = {index: one for index, server in enumerate(servers) if (one := self._signatures[server].get(height))}
        if len(given) < quorum(len(servers)):
            return None
        header, digest = self._statement(stored)
        valid = {index: one for index, one in given.items() if recover(digest, one) == addresses[index]}
        for index in given.keys() - valid.keys():
            del self._signatures[servers[index]][height]
        if len(valid) >= quorum(len(servers)):
            vote, bitmap = Vote(EXECUTED_PHASE, epoch, 0, height, header.hash), sum(1 << index for index in valid)
            self._certified[height] = (header,), Certificate(vote, bitmap, tuple(valid.values()))
        return self._certified.get(height)

    def _statement(self, stored: StoredBlock) -> tuple[Header, bytes]:
        header = executed_header(stored.block.header, stored.state_root, stored.receipts)
        return header, Executed(header.hash).digest(self._member.genesis.ledger_domain())

    def _on_block(self, applied: AppliedBlock) -> None:
        self._wake()
        member, header = self._member, applied.stored.block.header
        earlier = [one for one in self._uncertified if one.stored.block.header.height > header.exec_height]
        self._uncertified = [*earlier, applied]
        if (
            self._sending is None
            or (header.tx_count > MAX_ATTESTED_TXS and not self._peers.distant_servers())
            or member.clock.now_ms() - header.time_ms > _MAX_AGE_MS
        ):
            return
        filed = {one.event.offer_id for one in applied.events if isinstance(one.event, (ResultFiled, AuditFiled))}
        sources = defaultdict[int, set[int]](set)
        for task in filter(None, map(member.follower.archive.tasks.get, sorted(filed))):
            if header.height in {task.filed_height, task.confirmed_height}:
                for height in member.follower.proven_heights(task):
                    sources[height].add(task.offer.source)
        for block in self._uncertified:  # oldest first, so a source that has the last signatures waits for no more
            self._attest(block.stored, sources[block.stored.block.header.height], self._sending)

    def _attest(self, stored: StoredBlock, sources: set[int], sending: asyncio.TaskGroup) -> None:
        member, header = self._member, stored.block.header
        untold = sources - self._told.get(header.height, set())
        if not untold or member.index not in member.follower.executor.members.server_ids_in(header.epoch):
            return
        self._told.setdefault(header.height, set()).update(untold)
        signature = self._signatures[member.index].get(header.height) or member.signer.sign(self._statement(stored)[1])
        attestation = peer.Attestation(header.height, signature)
        self.take(member.index, attestation)
        self.says = f"the results of block {header.height} were attested"
        for source in sorted(untold - {member.index}):
            sending.create_task(self._send(source, attestation))

    async def _send(self, source: int, attestation: peer.Attestation) -> None:
        with suppress(EdgoraError):  # it is away
            await self._peers.attest(source, attestation)

    def _wake(self) -> None:
        self._changed.set()
        self._changed = asyncio.Event()
