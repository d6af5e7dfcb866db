"""Consensus nodes in one process, with real core, log, store and links."""

import asyncio
from pathlib import Path

from edgora.node.consensus.assembly import ConsensusNode
from edgora.wire.ledger.blocks import Certificate, SignedTx
from support.platforms.consortium import SMALL_SEGMENTS, Consortium, Wires
from support.platforms.waiting import eventually

LIMIT_S = 800


class Cluster:
    """Nodes on data directories of their own; a stopped node's directory stays."""

    def __init__(self, folder: Path, kind: str, **params: int) -> None:
        self.folder = folder
        self.consortium = Consortium(4, **params)
        self.wires = Wires(self.consortium, kind)
        self.nodes: dict[int, ConsensusNode] = {}

    def make(self, index: int) -> ConsensusNode:
        return ConsensusNode(
            self.consortium.identity(index),
            self.folder / str(index),
            self.wires.links(index),
            self.wires.clock,
            self.consortium.application(),
            segment_octets=SMALL_SEGMENTS,
        )

    async def start(self, *indices: int) -> None:
        for index in indices:
            node = self.make(index)
            await node.start()
            self.nodes[index] = node

    async def stop(self, *indices: int) -> None:
        for index in indices:
            await self.nodes.pop(index).stop()

    async def stored(self, index: int, tx_hash: bytes) -> tuple[int, int]:
        """Wait until a node has executed a transaction."""
        node = self.nodes[index]
        async with asyncio.timeout(LIMIT_S):
            async for _ in node.consensus.heights():
                place = node.store.place_of(tx_hash)
                if place is not None:
                    return place
        raise AssertionError

    async def reach(self, index: int, height: int) -> None:
        async with asyncio.timeout(LIMIT_S):
            async for stored in self.nodes[index].consensus.heights():
                if stored >= height:
                    return

    async def connected(self, index: int) -> None:
        """Wait until a node has a link to every other one: a quorum may have decided before the slowest was up."""
        async with asyncio.timeout(LIMIT_S):
            while not all(v.connected for v in (await self.nodes[index].consensus.status()).voters):
                await asyncio.sleep(0.01)  # links come up without an event

    async def certified(self, index: int) -> Certificate:
        """The first commit certificate that a node stores: a block may be stored before a later one's covers it."""
        found = await eventually(lambda: self.nodes[index].store.certificate_from(1), 0.01)
        return found[1]

    async def send(self, index: int, tx: SignedTx, tx_hash: bytes) -> None:
        async with asyncio.timeout(LIMIT_S):
            while True:
                admission = await self.nodes[index].consensus.submit(tx, tx_hash)
                if admission.admitted:
                    return
                assert admission.reason == "POOL_FULL", admission
                await asyncio.sleep(0.05)  # as a client does that was told POOL_FULL

    def agree(self, *indices: int) -> None:
        """P1: equal headers and roots wherever two nodes store the same height."""
        top = min(self.nodes[i].store.height() for i in indices)
        for height in range(1, top + 1):
            found = [b for b in (self.nodes[i].store.block(height) for i in indices) if b is not None]
            assert len({(b.block.header.hash, b.state_root) for b in found}) <= 1, height
