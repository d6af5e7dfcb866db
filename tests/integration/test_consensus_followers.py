"""Servers without a vote follow real consensus nodes over TLS, and cannot hold them up (ledger.md 16, 17)."""

import asyncio

import pytest
from msgspec.structs import replace

from edgora.adapters.links.frames import LinkLimits
from edgora.crypto.links import LinkKey
from edgora.crypto.sign import SigningKey
from edgora.node.consensus.assembly import ConsensusNode
from edgora.ports.transport import Registration
from edgora.wire.consortium.key_document import ServerMetadata
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import Unavailable
from edgora.wire.ledger import pbft
from edgora.wire.ledger.blocks import Kind, SignedTx, Tx, tx_hash
from edgora.wire.ledger.members import Member, NextMembers
from edgora.wire.tasks.peer import Documents, GetDocuments
from support.platforms.cluster import Cluster
from support.platforms.consortium import SMALL_SEGMENTS
from support.platforms.waiting import eventually

MINUTE = 60_000


class Followed(Cluster):
    """Four validators, and the registered servers 4, 5 and 6."""

    def __init__(self, folder):
        super().__init__(folder, "tls", checkpoint_every=8, timeout_ms=MINUTE, timeout_cap_ms=MINUTE)
        self.limits, self.links, self.documents, self.registered = LinkLimits(), {}, {}, {}
        for server in 4, 5, 6:
            self.consortium.signing.append(SigningKey.derived(f"seller {server}"))
            self.consortium.link.append(LinkKey.derived(f"seller {server}"))
            self.register(server, self.consortium.link[server])

    def register(self, server, link_key):
        self.documents[server] = ServerMetadata(f"http://seller{server}", "", b"", link_key.spki)
        self.registered[server] = Registration(self.consortium.signing[server].address, self.documents[server].hash)

    def make(self, index):
        self.links[index] = self.wires.links(index, self.limits)
        return ConsensusNode(
            self.consortium.identity(index),
            self.folder / str(index),
            self.links[index],
            self.wires.clock,
            self.consortium.application(),
            segment_octets=SMALL_SEGMENTS,
            registration_of=self.registered.get,
        )

    async def start(self, *indices):
        await super().start(*indices)
        for index in indices:

            async def answer(caller, request, own=index):
                if request == encode(GetDocuments()):
                    return encode(Documents((encode(self.documents[own]),)))
                return b"%d answers %d: %s" % (own, caller, request)

            self.nodes[index].consensus.serve(answer)

    async def commit(self, through, seqs):
        for seq in seqs:
            tx, digest = self.consortium.tx(seq)
            await self.send(through, tx, digest)
            height, _ = await self.stored(through, digest)
        return height

    async def is_told(self, follower, reason):
        await eventually(lambda: all(reason in link.refused for link in self.links[follower].links()), 0.02)

    async def start_deaf(self, index):
        """Links without a replica, which stop reading at the first message."""
        documents = (self.documents[index],)

        class Deaf:
            async def own_documents(self):
                return documents

            async def received(self, *_):
                await asyncio.Event().wait()

        links = self.links[index] = self.wires.links(index)
        await links.start(Deaf(), 1)
        await eventually(lambda: all(link.connected for link in links.links()), 0.02)
        return links


@pytest.fixture
async def cluster(tmp_path):
    made = Followed(tmp_path)
    await made.wires.reserve()
    yield made
    await made.stop(*made.nodes)
    for links in made.links.values():
        await links.stop()


async def test_a_follower_catches_up_sends_transactions_and_finds_a_restarted_validator(cluster):
    await cluster.start(0, 1, 2, 3)
    height = await cluster.commit(0, range(20))
    await cluster.start(4)
    await cluster.reach(4, height)
    await cluster.stop(3)
    await cluster.start(3)
    await cluster.reach(3, await cluster.commit(4, range(20, 24)))
    await eventually(lambda: 4 in cluster.links[3].peers, 0.02)
    cluster.agree(0, 1, 2, 3, 4)
    status = await cluster.nodes[4].consensus.status()
    assert (status.is_follower, status.validators) == (True, 4)


async def test_a_follower_is_told_why_it_gets_no_link(cluster):
    cluster.limits = LinkLimits(followers=1)
    cluster.documents[6] = replace(cluster.documents[6], endpoint="http://elsewhere")
    await cluster.start(0, 1, 2, 3, 4, 6)
    await cluster.connected(4)
    await cluster.is_told(6, "registered with other keys or URLs")
    del cluster.registered[6]
    await cluster.start(5)
    await cluster.is_told(6, "no stake of server 6")
    await cluster.is_told(5, "1 followers are connected")
    del cluster.registered[4]
    await cluster.is_told(4, "has left")
    await cluster.connected(5)


async def test_to_register_another_servers_link_key_takes_no_link_from_it(cluster):
    cluster.register(5, cluster.consortium.link[3])
    cluster.register(6, cluster.consortium.link[4])
    await cluster.start(0, 1, 2, 5, 6)
    await eventually(lambda: {5, 6} <= {link.peer for link in cluster.links[0].links()}, 0.02)
    await cluster.start(3, 4)
    await cluster.connected(3)
    await cluster.connected(4)
    assert sorted(cluster.links[0].peers) == [1, 2, 3, 4]


@pytest.mark.parametrize("altered", [b"ping", b"answers"])
async def test_followers_call_each_other_although_a_validator_alters_what_it_passes_on(cluster, altered):
    await cluster.start(0, 1, 2, 3, 4, 5)
    await cluster.connected(4)
    await cluster.connected(5)

    def make_faulty(links):
        async def call(peer, request, timeout_ms, honest=links.call):
            answer = await honest(peer, request.replace(altered, altered.upper()), timeout_ms)
            return answer.replace(altered, altered.upper())

        links.call = call

    make_faulty(cluster.links[0])
    calls = [cluster.nodes[4].consensus.call(5, b"ping", MINUTE) for _ in range(20)]
    assert set(await asyncio.gather(*calls)) == {b"5 answers 4: ping"}
    cluster.registered[3] = cluster.registered[5]
    with pytest.raises(Unavailable, match="only to followers"):
        await cluster.nodes[4].consensus._relay.call(3, b"ping", MINUTE, [1, 2])
    for validator in 1, 2, 3:
        make_faulty(cluster.links[validator])
    with pytest.raises(Unavailable, match="not signed by"):
        await cluster.nodes[4].consensus.call(5, b"ping", MINUTE)


async def test_a_followers_transaction_reaches_a_primary_that_it_left_out(cluster):
    """Otherwise the backups would wait for it, and replace the primary."""
    await cluster.start(0, 1, 2, 3)
    await cluster.commit(0, [0])
    rude, (tx, digest) = await cluster.start_deaf(4), cluster.consortium.tx(1)
    for lane in range(1, 5):  # all that the primary keeps of one sender waits behind gaps
        for seq in range(1, 65):
            await cluster.send(0, *cluster.consortium.tx(seq, lane=lane))
    for backup in 1, 2, 3:
        rude.send(backup, pbft.TrafficClass.GOSSIP, pbft.encode_message(pbft.TxGossip(0, (tx,))))
    await cluster.stored(0, digest)
    assert (await cluster.nodes[1].consensus.status()).view_changes == 0


async def test_blocks_overtake_the_flood_of_a_follower_that_never_reads(cluster):
    await cluster.start(0, 1, 2, 3)
    await cluster.commit(0, range(2))
    rude, (last, digest) = await cluster.start_deaf(4), cluster.consortium.tx(0, lane=1)
    flood = [pbft.encode_message(pbft.GetBlocks(0, 1))] * 50_000 + [pbft.encode_message(pbft.TxGossip(0, (last,)))]
    for message in flood:
        rude.send(0, pbft.TrafficClass.CONSENSUS, message)  # the class of votes
    await cluster.commit(0, range(2, 8))
    assert cluster.nodes[0].store.place_of(digest) is None, "the end of the flood is still unread"


async def test_a_follower_can_be_voted_in_and_an_older_follower_links_with_it(cluster):
    await cluster.start(0, 1, 2, 3, 4, 5)
    await cluster.connected(5)
    keys, addresses = cluster.consortium, cluster.links[0].endpoints()
    members = tuple(Member(keys.signing[i].address, i, keys.link[i].spki, addresses[i]) for i in (0, 1, 2, 5))
    for validator in 0, 1, 2:
        tx = Tx(Kind.RECONFIG, keys.signing[validator].address, 9, 0, 4_000, encode(NextMembers(1, members)))
        digest = tx_hash(tx, keys.domain)
        await cluster.send(validator, SignedTx(tx, keys.signing[validator].sign(digest)), digest)

    async def all_changed():
        return all([(await node.consensus.status()).epoch for node in cluster.nodes.values()])

    await eventually(all_changed, 0.02)
    await cluster.connected(4)
    await cluster.stop(2, 3)  # so that every block needs the vote of 5
    await cluster.commit(4, range(3))
    assert not (await cluster.nodes[5].consensus.status()).is_follower
