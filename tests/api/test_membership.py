"""What a node tells of the validators while they change."""

from typing import Any

from api.world import Platform
from edgora.crypto.sign import SigningKey
from edgora.node.view.outbox import lane_of
from edgora.wire.encoding.codec import encode
from edgora.wire.ledger.blocks import Kind, SignedTx, Tx
from edgora.wire.ledger.members import Member, NextMembers


async def join(platform: Platform) -> None:
    """A fifth server registers and sells."""
    node = await platform.add_node(platform.add_server(SigningKey.derived("the new one"), platform.adverts[0]))
    await platform.until(lambda: (own := platform.ledger.market.server(4)) is not None and own.advert is not None)
    await platform.until(lambda: node.follower.height == platform.ledger.head.height)


async def test_a_node_shows_the_validators_and_how_a_change_of_them_stands() -> None:
    new = Member(SigningKey.derived("the new one").address, 4, b"its link key", "new.test:7000")
    async with Platform() as platform:
        await join(platform)
        founders = [Member(v.address, i, v.link_key) for i, v in enumerate(platform.genesis.validators)]
        wanted = NextMembers(1, (founders[1], founders[0], founders[2], new))

        async def approve(server: int) -> None:
            key, ledger = platform.signing[server], platform.ledger
            tx = Tx(Kind.RECONFIG, key.address, lane_of(Kind.RECONFIG), 0, ledger.head.height + 100, encode(wanted))
            digest = tx.digest(ledger.domain)
            ledger.submit(SignedTx(tx, key.sign(digest)), digest)
            await platform.until(lambda: platform.nodes[0].follower.executor.next_seq((key.address, tx.lane)) == 1)

        async def info() -> dict[str, Any]:
            found: dict[str, Any] = (await platform.clients[0].get("/v1/info")).json()
            return found

        def servers(told: dict[str, Any]) -> list[int]:
            return [member["server"] for member in told["validators"]]

        await approve(0)
        await approve(2)
        before = await info()
        told = before["membership"]
        assert (told["can_change"], told["upcoming"]) == (True, None)
        assert [(p["epoch"], p["approved_by"]) for p in told["proposed"]] == [(1, [0, 2])]
        await approve(1)
        told = (await info())["membership"]
        assert (servers(told), servers(told["upcoming"])) == ([0, 1, 2, 3], [1, 0, 2, 4])

        while platform.ledger.executor.members.epoch == 0:
            platform.ledger.make([], [])
        await platform.until(lambda: platform.nodes[0].follower.executor.members.epoch == 1)
        after = await info()
        assert (after["epoch"], after["quorum"], servers(after["membership"])) == (1, 3, [1, 0, 2, 4])
        assert after["validators"] == ["0x" + member.address.hex() for member in wanted.members]
        assert after["genesis"] == before["genesis"]
        platform.ledger.make([], [])
        first = told["upcoming"]["first_height"]
        await platform.until(lambda: platform.nodes[0].follower.height >= first)
        for below, index in ((first, 0), (first + 1, 1)):  # server 0 proposes; it has another index in each epoch
            blocks = (await platform.clients[0].get(f"/v1/blocks?cursor={below}&limit=1")).json()["items"]
            assert (blocks[0]["proposer"], blocks[0]["servers"][index]) == (index, 0)


async def test_a_server_that_the_genesis_document_does_not_name_registers_and_serves() -> None:
    async with Platform() as platform:
        await join(platform)
        info = (await platform.clients[4].get("/v1/info")).json()
        assert (info["server"], len(info["validators"])) == (4, 4)
        servers = (await platform.clients[4].get("/v1/servers")).json()["items"]
        assert [(server["id"], server["live"]) for server in servers] == [(i, True) for i in range(5)]
