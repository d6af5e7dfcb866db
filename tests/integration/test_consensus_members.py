"""Real consensus nodes replace a validator whose disk is gone, while transactions go on (ledger.md 13)."""

import asyncio
from pathlib import Path

from edgora.client.keys.trust import Trust
from edgora.crypto.links import LinkKey
from edgora.crypto.sign import SigningKey
from edgora.node.consensus.assembly import ConsensusNode
from edgora.wire.encoding.codec import encode
from edgora.wire.ledger.blocks import Kind, SignedTx, Tx, tx_hash
from edgora.wire.ledger.members import Handover, Member, NextMembers
from support.platforms.cluster import LIMIT_S, Cluster

NEW = 4


class Changing(Cluster):
    """Four validators, and the keys of a fifth node that the genesis document does not name."""

    def __init__(self, folder: Path, kind: str) -> None:
        super().__init__(folder, kind, checkpoint_every=8)
        self.consortium.signing.append(SigningKey.derived("the new one"))
        self.consortium.link.append(LinkKey.derived("the new one's link"))

    def make(self, index: int) -> ConsensusNode:
        return ConsensusNode(
            self.consortium.identity(index),
            self.folder / str(index),
            self.wires.links(index),
            self.wires.clock,
            self.consortium.application(),
        )

    def member(self, index: int) -> Member:
        endpoints = self.wires.endpoints
        where = f"{endpoints[index].host}:{endpoints[index].port}"
        return Member(self.consortium.signing[index].address, index, self.consortium.link[index].spki, where)

    async def approve(self, by: int, *servers: int) -> None:
        """A validator approves these as the next ones."""
        key, wanted = self.consortium.signing[by], NextMembers(1, tuple(map(self.member, servers)))
        tx = Tx(Kind.RECONFIG, key.address, 9, 0, 4_000, encode(wanted))
        digest = tx_hash(tx, self.consortium.domain)
        await self.send(by, SignedTx(tx, key.sign(digest)), digest)

    def proves(self, index: int, *servers: int) -> bool:
        """Whether clients can learn from a node's store that these are the validators of epoch 1."""
        store = self.nodes[index].store
        last = next((header for header in store.headers(1, store.height()) if header.next_epoch != bytes(32)), None)
        found = None if last is None else store.certificate_from(last.height)
        if last is None or found is None or found[0] != last.height:
            return False
        Trust(self.consortium.genesis).add_handover(
            encode(Handover(last, found[1], tuple(map(self.member, servers)))).hex()
        )
        return True

    async def in_epoch(self, epoch: int, *servers: int) -> None:
        async with asyncio.timeout(LIMIT_S):
            for server in servers:
                while (await self.nodes[server].consensus.status()).epoch < epoch:
                    await asyncio.sleep(0.02)  # no event tells of an epoch


async def test_a_lost_validator_is_replaced_while_transactions_go_on(tmp_path: Path) -> None:
    cluster = Changing(tmp_path, "tls")
    await cluster.wires.reserve()
    numbers = iter(range(1_000))

    async def order(by: int, seen_at: int) -> None:
        tx, digest = cluster.consortium.tx(next(numbers))
        await cluster.send(by, tx, digest)
        await cluster.stored(seen_at, digest)

    try:
        await cluster.start(0, 1, 2, 3)
        await order(0, 1)
        await cluster.stop(3)  # for ever
        for validator in (0, 1, 2):
            await cluster.approve(validator, 0, 1, 2, NEW)
            await order(validator, 0)
        await cluster.in_epoch(1, 0, 1, 2)
        await order(1, 2)
        await cluster.start(NEW)
        await cluster.in_epoch(1, NEW)
        stopped_at = (await cluster.nodes[0].consensus.status()).committed_height
        await cluster.stop(0)  # from here on nothing commits without the new one
        await order(1, NEW)
        await order(NEW, 2)
        status = await cluster.nodes[NEW].consensus.status()
        assert [voter.index for voter in status.voters] == [0, 1, 2, NEW]
        while status.stable_checkpoint < stopped_at + 8:  # one that server 0 cannot have signed
            await order(NEW, NEW)
            status = await cluster.nodes[NEW].consensus.status()
        assert status.checkpoints[-1].signers == (1, 2, NEW), "server ids, where the certificate has positions"
        await cluster.start(0)
        await cluster.in_epoch(1, 0)
        await order(0, 0)
        cluster.agree(0, 1, 2, NEW)
        assert any(cluster.proves(node, 0, 1, 2, NEW) for node in (1, 2))
        await cluster.stop((await cluster.nodes[0].consensus.status()).primary)
        witness = min(cluster.nodes)
        await order(witness, witness)
        steps = (await cluster.nodes[witness].consensus.status()).steps
        assert [step.asked for step in steps if step.entered][-1] == tuple(sorted(cluster.nodes))
    finally:
        await cluster.stop(*cluster.nodes)
