"""A node that starts again: it goes on where it was, tells what it missed, and refuses what it cannot trust."""

import asyncio
from pathlib import Path
from typing import Any

import msgspec
import pytest
from msgspec.structs import replace

from api.devices import sealing_key
from api.world import PARAMS, Platform
from edgora.adapters.disk.archive_db import ArchiveDb
from edgora.adapters.disk.sqlite_store import SqliteStore
from edgora.client import Trust
from edgora.ledger.effects import SnapshotImage
from edgora.node.view.follower import COMPARE_EVERY, Follower
from edgora.wire import rest
from edgora.wire.errors import Broken

pytestmark = pytest.mark.asyncio(loop_scope="module")


async def test_a_node_that_starts_again_goes_on_where_it_was() -> None:
    async with Platform(params=replace(PARAMS, file_ms=400_000)) as platform:
        ue = await platform.funded_ue()
        task = await ue.submit(source=2, args=b"hang", deadline_ms=platform.clock.now_ms() + 3_000_000)
        await platform.until(lambda: platform.state(task) == "ASSIGNED")
        executor = (await platform.clients[0].get(f"/v1/tasks/{task}")).json()["executor"]
        await platform.until(lambda: bool(platform.runners[executor].jobs))
        tip = next(s.tip for s in platform.ledger.market.servers() if s.id == executor)
        await platform.nodes[executor].stop()
        # While it is away the ledger goes on, and its store now starts at a snapshot.
        other = await ue.submit(source=(executor + 1) % 4)
        await platform.until(lambda: platform.state(other, (executor + 1) % 4) == "SETTLED")
        state = platform.ledger.executor.freeze()
        platform.ledger.store.image = SnapshotImage(platform.ledger.head, state.root, state.merged())
        await platform.nodes[(executor + 1) % 4].follower.wait_certified(platform.ledger.head.height)
        node = await platform.add_node(executor)
        assert node.follower.height >= platform.ledger.store.image.height
        await platform.until(lambda: bool(platform.runners[executor].jobs))
        again = (await platform.clients[executor].get(f"/v1/tasks/{other}")).json()
        assert again["state"] == "SETTLED"
        assert again["tx_hash"] is not None
        proofs = (await platform.clients[executor].get(f"/v1/tasks/{other}/proof")).json()
        assert [p["name"] for p in proofs["items"][::2]] == ["TASK", "RESULT_HASH", "SETTLEMENT"]
        assert next(s.tip for s in platform.ledger.market.servers() if s.id == executor) == tip, "the same audit chain"


async def test_a_node_tells_what_happened_while_it_was_away_beyond_a_state_transfer() -> None:
    async with Platform() as platform:
        ue = await platform.funded_ue()
        before = await ue.submit(source=0)
        await platform.until(lambda: platform.state(before, 3) == "SETTLED")
        since = platform.nodes[3].follower.height
        await platform.nodes[3].stop()
        missed = await ue.submit(source=1)
        await platform.until(lambda: platform.state(missed, 0) == "SETTLED")
        told = {task: (await platform.clients[0].get(f"/v1/tasks/{task}")).json() for task in (before, missed)}
        earned = (await platform.clients[0].get("/v1/servers")).json()["items"]
        # What came to its store meanwhile is a state alone: no block, no event. What was before it knows by itself.
        state, store = platform.ledger.executor.freeze(), platform.ledger.store
        store.image = SnapshotImage(platform.ledger.head, state.root, state.merged())
        gap = range(since + 1, store.image.height + 1)
        store.blocks = {height: block for height, block in store.blocks.items() if height not in gap}
        store.stored_events = [event for event in store.stored_events if event.height > store.image.height]
        node = await platform.add_node(3)
        assert node.follower.height == store.image.height
        for task, known in told.items():
            again = (await platform.clients[3].get(f"/v1/tasks/{task}")).json()
            for name in ("state", "amount", "executor", "result", "offer", "maximum", "batch"):
                assert again[name] == known[name], (name, task)
        assert (await platform.clients[3].get(f"/v1/tasks/{missed}")).json()["tx_hash"] is None, (
            "that block is not here"
        )
        again = (await platform.clients[3].get("/v1/servers")).json()["items"]
        assert [s.get("earned") for s in again] == [s.get("earned") for s in earned]
        page = (await platform.clients[3].get("/v1/tasks")).json()["items"]
        assert [task["id"] for task in page] == [missed, before]


async def test_a_new_sealing_key_counts_once_it_is_certified_and_the_old_one_still_opens() -> None:
    async with Platform() as platform:
        ue = await platform.funded_ue()
        earlier = ue.sealed(source=1)
        stored = (await earlier.upload()).json()["stored"]
        platform.retired[1], platform.sealing[1] = (platform.sealing[1],), sealing_key("server 1 anew")
        await platform.nodes[1].stop()
        await platform.add_node(1)
        trust = Trust(platform.genesis)

        async def listed() -> rest.Server:
            answer = await platform.clients[0].get("/v1/servers?read=certified")
            found = msgspec.json.decode(answer.content, type=rest.ServerList)
            return trust.verify_servers(found.items, trust.verify_states(found.proof or ""), 0)[1]

        async with asyncio.timeout(60):
            while (server := await listed()).keys is None or trust.server_key(server).digest != platform.sealing[
                1
            ].public.digest:
                await platform.see_the_chain()
                await asyncio.sleep(1)
        assert (await earlier.post(stored)).status_code == 202
        later = await ue.submit(source=1)
        for task in ("0x" + earlier.id.hex(), later):
            await platform.until(lambda task=task: platform.state(task) in {"FINAL", "SETTLED"})


async def test_another_contract_is_a_refusal_to_start_and_a_diverging_state_an_end() -> None:
    async with Platform(live=False) as platform:
        await platform.nodes[3].stop()
        platform.chain.code = b"\1" * 32
        with pytest.raises(Broken, match="another contract"):
            await platform.add_node(3)

        node = platform.nodes[1]
        ledger = platform.ledger
        honest = ledger.store.append

        def forged(stored: Any, events: Any, writes: Any) -> None:
            honest(stored._replace(state_root=bytes(32)), events, writes)

        ledger.store.append = forged
        for _ in range(COMPARE_EVERY):
            ledger.make([], [])
        assert node.failed is not None
        async with asyncio.timeout(20):
            with pytest.raises(Broken, match="state root"):
                await asyncio.shield(node.failed)
        with pytest.raises(Broken):
            await platform.until(lambda: False)


async def test_a_state_transfer_wakes_who_waits_for_the_follower(tmp_path: Path) -> None:
    async with Platform() as platform:
        await platform.funded_ue()
        genesis, head, state = platform.genesis, platform.ledger.head, platform.ledger.executor.freeze()
    store = type(platform.ledger.store)()
    follower = Follower(genesis, store, ArchiveDb(tmp_path / "archive.sqlite"))
    waiting = asyncio.ensure_future(follower.wait_for_block())
    await asyncio.sleep(0)
    store.image, store.height = SnapshotImage(head, state.root, state.merged()), lambda: head.height
    assert (follower.catch_up(), follower.height) == (0, head.height), "a snapshot, and no block after it"
    await asyncio.sleep(0)
    assert waiting.done()
    follower.archive.close()


@pytest.mark.parametrize("snapshots", [1, 2])
async def test_a_ledger_that_has_stopped_at_a_snapshot_still_has_a_certified_state(tmp_path, snapshots) -> None:
    images = []
    async with Platform() as platform:
        for _ in range(snapshots):
            await platform.funded_ue()
            state = platform.ledger.executor.freeze()
            images.append(SnapshotImage(platform.ledger.head, state.root, state.merged()))
    with SqliteStore(tmp_path / "blocks.sqlite", platform.genesis.id) as store:
        for height in range(1, images[-1].height + 1):
            changes = platform.ledger.store.changes(height)
            store.append(platform.ledger.store.block(height), changes.events, changes.writes)
        for image in images:
            store.save_snapshot(image)
        follower = Follower(platform.genesis, store, ArchiveDb(tmp_path / "archive.sqlite"))
        assert follower.height == (images[0].height if snapshots == 2 else 0)
        follower.catch_up()
        assert follower.height == images[-1].height
        assert follower.certified_state().height == images[-1].header.exec_height
        follower.archive.close()
