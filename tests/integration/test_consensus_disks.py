"""Consensus nodes whose disks fail, lose or hold something else than they should (ledger.md 3, 12)."""

import asyncio
import io
import os
import shutil
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

import msgspec
import pytest

from edgora.adapters.disk.journal_db import JournalDb
from edgora.adapters.disk.sqlite_store import SqliteStore
from edgora.adapters.disk.wal_files import WalFiles
from edgora.lab.protocol_sim.workload.counter import CounterApp
from edgora.ledger.effects import Effects, Input, SnapshotImage
from edgora.node.consensus.assembly import ConsensusNode
from edgora.node.consensus.driver import Driver
from edgora.node.host.backup import export_node, import_node
from edgora.wire.encoding.codec import decode
from edgora.wire.errors import Broken, Unavailable
from edgora.wire.ledger.application import Applied
from edgora.wire.ledger.blocks import BlockContext, Kind, OrderedTx, SignedTx, Tx
from edgora.wire.ledger.pbft import encode_message
from support.platforms.cluster import LIMIT_S, Cluster
from support.platforms.consortium import CLIENT, SMALL_SEGMENTS


@pytest.mark.parametrize("torn", [1, 30, 200, 2_000])
async def test_a_torn_tail_of_the_log_boots_and_goes_on(embedded: Cluster, torn: int) -> None:
    """P3 with real files: the end of the log is lost or garbled; the node comes back and agrees."""
    await embedded.start(0, 1, 2, 3)
    txs = [embedded.consortium.tx(seq) for seq in range(5)]
    for tx, tx_hash in txs:
        await embedded.send(0, tx, tx_hash)
        await embedded.stored(3, tx_hash)  # in a block of its own, so that the log is longer than the tear
    await embedded.stop(3)
    path = max((embedded.folder / "3" / "wal").glob("*.wal"))
    data = path.read_bytes()
    end = len(data.rstrip(b"\0"))
    torn = min(
        torn, end // 2
    )  # a busy machine orders all in one block, and the log is short; a tail is never all of it
    path.write_bytes(data[: end - torn] + os.urandom(min(torn, 7)) + bytes(len(data) - end + torn - min(torn, 7)))
    await embedded.start(3)
    tx, tx_hash = embedded.consortium.tx(5)
    await embedded.send(3, tx, tx_hash)
    await embedded.stored(3, tx_hash)
    embedded.agree(0, 1, 2, 3)


async def test_every_backup_of_a_busy_node_boots(tmp_path: Path) -> None:
    """Every second block compacts the log, and a stand-in for the API process notes each height and deletes files."""
    cluster, home = Cluster(tmp_path, "memory", checkpoint_every=2), tmp_path / "home"
    (home / "api" / "inputs").mkdir(parents=True)
    (home / "signer.key").touch()
    (home / "consensus").symlink_to(tmp_path / "3")
    archives: list[io.BytesIO] = []
    seq = 0
    try:
        await cluster.start(0, 1, 2, 3)
        with closing(JournalDb(home / "api" / "journal.sqlite")) as journal:
            while len(archives) < 8 or seq < 12:
                archives.append(io.BytesIO())
                export = asyncio.ensure_future(asyncio.to_thread(export_node, home, archives[-1]))
                while not export.done():
                    tx, tx_hash = cluster.consortium.tx(seq)
                    await cluster.send(0, tx, tx_hash)
                    height, _ = await cluster.stored(3, tx_hash)
                    journal.put("height", b"%d" % height)
                    (home / "api" / "inputs" / f"{seq:02x}").touch()
                    (home / "api" / "inputs" / f"{seq - 1:02x}").unlink(missing_ok=True)
                    seq += 1
                await export
        await cluster.stop(0, 1, 2, 3)
        for archive in archives:
            shutil.rmtree(home)
            shutil.rmtree(tmp_path / "3")
            import_node(io.BytesIO(archive.getvalue()), home)
            (home / "consensus").rename(tmp_path / "3")
            await cluster.start(3)
            await asyncio.sleep(0)  # tasks that are cancelled before their first step leave warnings
            node = cluster.nodes[3]
            with closing(JournalDb(home / "api" / "journal.sqlite")) as journal:
                assert int(journal.get("height") or 0) <= node.store.height()
            replayed = (await node.consensus.status()).committed_height
            assert replayed >= node.store.height(), "the log reaches the last stored block"
            await cluster.stop(3)
    finally:
        await cluster.stop(*list(cluster.nodes))


async def test_a_damaged_log_is_a_refusal_to_start(embedded: Cluster) -> None:
    await embedded.start(0, 1, 2, 3)
    tx, tx_hash = embedded.consortium.tx(0)
    await embedded.send(0, tx, tx_hash)
    await embedded.stored(3, tx_hash)
    await embedded.stop(3)
    path = min((embedded.folder / "3" / "wal").glob("*.wal"))
    data = bytearray(path.read_bytes())
    data[60] ^= 0xFF
    path.write_bytes(data)
    with pytest.raises(Broken, match="damaged"):
        await embedded.start(3)


async def test_a_lost_log_is_a_refusal_to_start(embedded: Cluster) -> None:
    """ledger.md 12, 21.7: lost disk = lost identity."""
    await embedded.start(0, 1, 2, 3)
    tx, tx_hash = embedded.consortium.tx(0)
    await embedded.send(0, tx, tx_hash)
    await embedded.stored(3, tx_hash)
    await embedded.stop(3)
    for path in (embedded.folder / "3" / "wal").glob("*.wal"):
        path.unlink()
    with pytest.raises(Broken, match="no log") as refused:
        await embedded.start(3)
    assert f"move {embedded.folder / '3'} away" in refused.value.fix
    assert "votes again in a new epoch" in refused.value.fix


async def test_a_node_restored_from_its_keys_alone_follows_and_votes_again_in_a_new_epoch(embedded: Cluster) -> None:
    """ledger.md 12: its key is known from the transaction that every node files as it starts."""
    await embedded.start(0, 1, 2, 3)
    domain, key = embedded.consortium.domain, embedded.consortium.signing[3]
    tx = Tx(Kind.NOOP, key.address, 9, 0, 1_000, b"")
    name = tx.digest(domain)
    await embedded.send(3, SignedTx(tx, key.sign(name)), name)
    await embedded.stored(3, name)
    for epoch in (1, 2):
        await embedded.stop(3)
        shutil.rmtree(embedded.folder / "3")
        await embedded.start(3)
        await embedded.stored(3, name)
        async with asyncio.timeout(LIMIT_S):
            while (told := await embedded.nodes[3].consensus.status()).epoch < epoch or told.waiting != "IDLE":
                await asyncio.sleep(0.01)  # no event tells of that
    await embedded.stop(0)  # now a quorum needs its vote
    tx, tx_hash = embedded.consortium.tx(0)
    await embedded.send(1, tx, tx_hash)
    await embedded.stored(3, tx_hash)
    embedded.agree(1, 2, 3)


async def test_a_failed_sync_stops_one_node_and_the_others_go_on(
    embedded: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await embedded.start(0, 1, 2, 3)
    tx, tx_hash = embedded.consortium.tx(0)
    await embedded.send(0, tx, tx_hash)
    await embedded.stored(2, tx_hash)
    victim = embedded.nodes[2]
    real = WalFiles.flush

    def flush(log: WalFiles) -> int:
        if log._folder.parent.name == "2":
            raise Broken("the disk is gone")
        return real(log)

    monkeypatch.setattr(WalFiles, "flush", flush)
    tx, tx_hash = embedded.consortium.tx(1)
    await embedded.send(1, tx, tx_hash)
    with pytest.raises(Broken, match="the disk is gone"):
        await asyncio.wait_for(victim.failed(), LIMIT_S)
    with pytest.raises(Unavailable):
        await victim.consensus.submit(tx, tx_hash)
    await embedded.stored(0, tx_hash)
    await embedded.stop(2)
    monkeypatch.undo()
    await embedded.start(2)
    await embedded.stored(2, tx_hash)
    embedded.agree(0, 1, 2, 3)


async def test_a_crash_between_a_checkpoint_and_its_snapshot_loses_nothing(
    embedded: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The log says that the checkpoint was signed, the snapshot never became durable: the blocks in the log suffice."""
    real = SqliteStore.save_snapshot
    crashed: list[int] = []

    def save(store: SqliteStore, image: SnapshotImage) -> None:
        if store is embedded.nodes[2].store and not crashed:
            crashed.append(image.height)
            raise Broken("power is gone")
        real(store, image)

    monkeypatch.setattr(SqliteStore, "save_snapshot", save)
    await embedded.start(0, 1, 2, 3)
    seq = 0
    while not crashed:
        tx, tx_hash = embedded.consortium.tx(seq)
        await embedded.send(0, tx, tx_hash)
        await embedded.stored(0, tx_hash)
        seq += 1
    with pytest.raises(Broken, match="power is gone"):
        await asyncio.wait_for(embedded.nodes[2].failed(), LIMIT_S)
    await embedded.stop(2)
    await embedded.start(2)
    store = embedded.nodes[2].store
    while (snapshot := store.newest_snapshot()) is None:  # it is stored when a checkpoint becomes stable again
        tx, tx_hash = embedded.consortium.tx(seq)
        await embedded.send(0, tx, tx_hash)
        await embedded.stored(2, tx_hash)
        seq += 1
    assert snapshot.header.height >= crashed[0]
    assert all(store.block(height) is not None for height in range(1, store.height() + 1))
    embedded.agree(0, 1, 2, 3)


async def test_a_replica_whose_results_diverge_stops_voting_and_dumps_its_state(embedded: Cluster) -> None:
    """ledger.md 3: a divergence is never repaired silently."""

    class Wrong(CounterApp):
        def apply(self, block: BlockContext, txs: Sequence[OrderedTx]) -> Applied:
            done = super().apply(block, txs)
            return msgspec.structs.replace(done, writes={**done.writes, b"n/wrong": b"1"}) if txs else done

    await embedded.start(0, 1, 2)
    c = embedded.consortium
    node = ConsensusNode(
        c.identity(3),
        embedded.folder / "3",
        embedded.wires.links(3),
        embedded.wires.clock,
        Wrong([CLIENT.address]),
        segment_octets=SMALL_SEGMENTS,
    )
    await node.start()
    embedded.nodes[3] = node
    seq = 0
    async with asyncio.timeout(LIMIT_S):
        while (await node.consensus.status()).alarm is None:
            tx, tx_hash = c.tx(seq)
            await embedded.send(0, tx, tx_hash)
            await embedded.stored(0, tx_hash)
            seq += 1
    assert (await node.consensus.status()).waiting == "ALARM"
    assert (await node.consensus.submit(*c.tx(seq))).reason == "ALARM"
    dumped = decode(
        (embedded.folder / "3" / "alarm.bin").read_bytes(), tuple[str, int, tuple[tuple[bytes, bytes], ...]]
    )
    assert b"n/n" in dict(dumped[2])
    tx, tx_hash = c.tx(seq)
    await embedded.send(1, tx, tx_hash)
    await embedded.stored(2, tx_hash)
    embedded.agree(0, 1, 2)


async def test_no_message_of_a_real_node_leaves_before_the_records_that_it_demands_are_durable(
    embedded: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """P4 on the real core, log and links."""
    required: dict[tuple[int, bytes], int] = {}
    demanded: dict[int, int] = {}
    durable: dict[int, int] = {}
    violations: list[str] = []
    ours: set[int] = set()
    opened, step, flush, send = WalFiles.__init__, Driver._step, WalFiles.flush, Driver._send

    def watched_open(log: WalFiles, *arguments, **named) -> None:
        # Another platform may live in this process on a thread of its own: only logs opened from here on are judged.
        opened(log, *arguments, **named)
        ours.add(id(log))

    def watched_step(driver: Driver, event: Input, **more: bool) -> None:
        real = driver._core.step

        def noted(now_ms: int, given: Input, **more: bool) -> Effects:
            effects = real(now_ms, given, **more)
            if effects.sync:
                demanded[id(driver._log)] = driver._log.end + len(effects.persist)
            upto = demanded.get(id(driver._log), 0)
            for item in effects.send:
                # Equal bytes may be sent again later: the first time is the one that must wait.
                required.setdefault((id(driver._log), encode_message(item.message)), upto)
            return effects

        driver._core.step = noted
        try:
            step(driver, event, **more)
        finally:
            driver._core.step = real

    def watched_flush(log: WalFiles) -> int:
        durable[id(log)] = flush(log)
        return durable[id(log)]

    def watched_send(driver: Driver, sends: list) -> None:
        for item in sends if id(driver._log) in ours else ():
            need = required[id(driver._log), encode_message(item.message)]
            if durable.get(id(driver._log), 0) < need:
                violations.append(f"{type(item.message).__name__}: {durable.get(id(driver._log), 0)} < {need}")
        send(driver, sends)

    monkeypatch.setattr(WalFiles, "__init__", watched_open)
    monkeypatch.setattr(Driver, "_step", watched_step)
    monkeypatch.setattr(WalFiles, "flush", watched_flush)
    monkeypatch.setattr(Driver, "_send", watched_send)
    await embedded.start(0, 1, 2, 3)
    for seq in range(30):
        tx, tx_hash = embedded.consortium.tx(seq)
        await embedded.send(seq % 4, tx, tx_hash)
    await embedded.stored(0, tx_hash)
    await embedded.stop(0)
    tx, tx_hash = embedded.consortium.tx(30)
    await embedded.send(1, tx, tx_hash)
    await embedded.stored(2, tx_hash)
    assert len(required) > 50
    assert violations == []
