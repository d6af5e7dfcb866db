"""Implements `ports.consensus.Consensus` for a replica in the same process and event loop."""

import os
from collections.abc import AsyncIterator, Sequence
from functools import partial

from edgora.node.consensus.driver import Driver
from edgora.node.consensus.relay import Relay
from edgora.ports.consensus import (
    Admission,
    ConsensusCosts,
    ConsensusStatus,
    EvidenceView,
    PeerHandler,
    PhaseMark,
    VoterView,
)
from edgora.ports.store import PastBlock
from edgora.ports.transport import Transport
from edgora.wire.consortium.key_document import ServerMetadata
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.errors import Unavailable
from edgora.wire.ledger.blocks import SignedTx, quorum
from edgora.wire.ledger.members import Handover
from edgora.wire.ledger.restarts import Ticket
from edgora.wire.reasons import CONSENSUS_WAITS
from edgora.wire.tasks.peer import Documents, GetDocuments


class LocalConsensus:
    """The node's consensus process, which orders and stores blocks, as seen by its API process, which serves clients."""

    def __init__(
        self, driver: Driver, transport: Transport, index: int, relay: Relay | None = None, *, is_founder: bool = True
    ) -> None:
        """`driver` runs the PBFT replica, and `transport` has the links to peers. `index` is this node's server id."""
        self._driver, self._transport, self._index = driver, transport, index
        self._relay, self._is_founder = relay, is_founder

    @property
    def _is_follower(self) -> bool:
        return not self._is_founder and self._index not in self._driver.later_members

    async def submit(self, tx: SignedTx, tx_hash: bytes) -> Admission:
        return await self._driver.submit(tx, tx_hash)

    async def status(self) -> ConsensusStatus:
        """Combine the replica's status with that of the links and of the driver."""
        driver = self._driver
        replica = driver.status()
        servers = replica.servers  # server ids by validator index; the replica uses indices, the status uses ids
        all_links = self._transport.links()
        links = {link.peer: link for link in all_links if link.peer in servers}
        peers = {servers[peer.index]: peer for peer in replica.peers}
        quorum_size = quorum(len(servers))
        phase_votes = replica.votes.committed if replica.waiting.code == "commit" else replica.votes.prepared
        voted = {servers[index] for index in phase_votes}
        waiting = CONSENSUS_WAITS[replica.waiting.code].status  # what the replica waits for, as /v1/status names it
        reachable = (self._index in servers) + sum(link.connected for link in links.values())
        if waiting not in {"ALARM", "SYNCING"} and reachable < quorum_size:
            waiting = "NO_QUORUM"
        quiet_ms = driver.ms_since_block()

        def voter_view(server: int, address: bytes) -> VoterView:
            if server == self._index:
                return VoterView(
                    index=server,
                    address=address,
                    connected=True,
                    last_heard_ms=0,
                    committed_height=replica.height,
                    view=replica.view,
                    voted=server in voted,
                )
            link, peer = links.get(server), peers.get(server)
            ages = (link.heard_ms_ago if link else None, peer.age_ms if peer else None)
            return VoterView(
                index=server,
                address=address,
                connected=link is not None and link.connected,
                last_heard_ms=min((ms for ms in ages if ms is not None), default=None),
                committed_height=peer.height if peer else 0,
                view=peer.view if peer else 0,
                voted=server in voted,
                problem=link.refused if link and not link.connected else "",
            )

        return ConsensusStatus(
            epoch=replica.epoch,
            view=replica.view,
            view_active=replica.active,
            primary=servers[replica.primary],
            own_index=self._index,
            validators=len(servers),
            quorum=quorum_size,
            committed_height=replica.height,
            committed_hash=replica.block_hash,
            executed_height=driver.stored_height,
            header_time_ms=replica.time_ms,
            stable_checkpoint=replica.checkpoint,
            pool_txs=replica.pool,
            waiting=waiting,
            # A duration, not a timestamp. Time in which the pool was idle does not count once a transaction waits.
            waiting_since_ms=min(quiet_ms, replica.oldest_wait_ms) if replica.pool else quiet_ms,
            next_height=replica.votes.height,
            votes=replica.waiting.numbers["have"] if waiting == "VIEW_CHANGE" else len(voted),
            timeout_ms=replica.timeout_ms,
            view_changes=driver.view_changes,
            alarm=driver.alarm or replica.halted,
            voters=tuple(map(voter_view, servers, replica.validators, strict=True)),
            steps=tuple(driver.steps),
            checkpoints=tuple(driver.checkpoints),
            evidence=tuple(
                EvidenceView(item.offence, item.accused, encode(item), replica.server_id(item.epoch, item.accused))
                for item in replica.evidence
            ),
            prepared_height=replica.tip_height,
            is_follower=self._is_follower,
            linked=tuple(link.peer for link in all_links if link.connected),
            link_addresses=self._transport.endpoints(),
            why_observing=replica.why_observing,
            last_batch=replica.last_batch,
            halt_trouble=replica.halt_trouble,
            used_tickets=replica.used_tickets,
            costs=ConsensusCosts(
                pid=os.getpid(),
                sent_bytes=sum(link.sent_bytes for link in all_links),
                received_bytes=sum(link.received_bytes for link in all_links),
                messages=dict(driver.sent_messages),
            ),
        )

    async def restart(self, ticket: Ticket) -> str:
        return self._driver.restart(ticket)

    async def phases(self, first: int, last: int) -> Sequence[PhaseMark]:
        return self._driver.phases.between(first, last)

    async def handover(self, epoch: int) -> Handover | None:
        return self._driver.handover(epoch)

    async def store_history(self, blocks: Sequence[PastBlock]) -> None:
        await self._driver.store_history(blocks)

    def heights(self) -> AsyncIterator[int]:
        return self._driver.heights()

    async def call(self, server: int, request: bytes, timeout_ms: int) -> bytes:
        if server == self._index:
            return await self._driver.asked(server, request)
        if server in self._transport.peers:
            return await self._transport.call(server, request, timeout_ms)
        if self._relay is None or not self._is_follower:
            raise Unavailable(f"there is no server {server} among this node's peers")
        return await self._relay.call(server, request, timeout_ms, self._driver.status().servers)

    def serve(self, handler: PeerHandler) -> None:
        self._driver.handler = handler if self._relay is None else partial(self._relay.answer, handler)
        self._driver.fetch_documents = self._fetch_documents

    async def _fetch_documents(self) -> Sequence[ServerMetadata]:
        answer = decode(await self._driver.asked(self._index, encode(GetDocuments())), Documents)
        return [decode(document, ServerMetadata) for document in answer.documents]

    async def close(self) -> None:
        """Do nothing. The `ConsensusNode` that owns the driver stops it."""
