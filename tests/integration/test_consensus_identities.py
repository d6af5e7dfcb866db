"""Who may be which validator: keys, data directories, copies of them (ledger.md 12, 21)."""

import asyncio
from pathlib import Path

import pytest

from edgora.adapters.links.transport import Identity
from edgora.crypto.sign import SigningKey
from edgora.node.consensus.assembly import ConsensusNode
from edgora.wire.errors import Conflict, Refused
from support.platforms.cluster import LIMIT_S, Cluster
from support.platforms.consortium import SMALL_SEGMENTS


async def test_a_data_directory_serves_one_node(embedded: Cluster) -> None:
    await embedded.start(0)
    second = embedded.make(0)
    with pytest.raises(Conflict, match="in use"):
        await second.start()


async def test_keys_that_genesis_does_not_name_are_refused(embedded: Cluster) -> None:
    c = embedded.consortium
    for signing, link in ((SigningKey.derived("x"), c.link[0]), (c.signing[0], c.link[1])):
        with pytest.raises(Refused, match="genesis"):
            ConsensusNode(
                Identity(c.genesis, 0, signing, link),
                embedded.folder / "x",
                embedded.wires.links(0),
                embedded.wires.clock,
                c.application(),
            )


async def test_a_copied_data_directory_does_not_get_to_vote(embedded: Cluster, tmp_path: Path) -> None:
    """ledger.md 21.15: the peers of the first instance refuse the second."""
    await embedded.start(0, 1, 2, 3)
    tx, tx_hash = embedded.consortium.tx(0)
    await embedded.send(0, tx, tx_hash)
    await embedded.stored(3, tx_hash)
    original = embedded.folder / "3"
    copy = tmp_path / "copy"
    copy.mkdir()
    (copy / "wal").mkdir()
    for path in (original / "wal").iterdir():
        (copy / "wal" / path.name).write_bytes(path.read_bytes())
    c = embedded.consortium
    links = embedded.wires.links(3)
    twin = ConsensusNode(
        c.identity(3), copy, links, embedded.wires.clock, c.application(), segment_octets=SMALL_SEGMENTS
    )
    await twin.start()
    try:
        async with asyncio.timeout(LIMIT_S):
            while not all("second instance" in view.refused for view in links.links()):
                await asyncio.sleep(0.01)  # a refusal is no event either
        assert not any(view.connected for view in links.links())
    finally:
        await twin.stop()
    tx, tx_hash = c.tx(1)
    await embedded.send(3, tx, tx_hash)
    await embedded.stored(3, tx_hash)
