"""Which blocks a store lets go, and which it keeps whatever its size."""

from collections.abc import Mapping
from pathlib import Path

from edgora.adapters.disk.sqlite_store import SqliteStore
from edgora.ledger.effects import SnapshotImage
from edgora.ports.store import StoredBlock
from edgora.wire.encoding.hashing import EMPTY_ROOT, keccak
from edgora.wire.ledger.blocks import Block, Certificate, Header, Kind, Phase, Receipt, SignedTx, Tx, Vote

GENESIS, ZERO = keccak(b"genesis"), bytes(32)


def tx_hash(height: int) -> bytes:
    return keccak(b"%d" % height)


def fill(
    store: SqliteStore,
    last: int,
    usual: Kind,
    kinds: Mapping[int, Kind],
    epoch_ends: int = 0,
    uncertified: range = range(0),
) -> None:
    """Store blocks of one transaction each up to `last`, and a snapshot at every 100th."""
    for height in range(store.height() + 1, last + 1):
        next_epoch = GENESIS if height == epoch_ends else ZERO
        header = Header(0, height, ZERO, EMPTY_ROOT, 1, 0, ZERO, EMPTY_ROOT, 0, next_epoch, height, bytes(20))
        kind = kinds.get(height, usual)
        signed = SignedTx(Tx(kind, bytes(20), 0, height, 99, bytes(900)), bytes(65))
        certificate = Certificate(Vote(Phase.COMMIT, 0, 0, height, header.hash), 0b111, (bytes(65),) * 3)
        receipts = (Receipt(tx_hash(height), height, 0, 0, b""),)
        stored = StoredBlock(Block(header, (signed,)), None if height in uncertified else certificate, receipts, ZERO)
        store.append(stored, [] if kind == Kind.ADVERT else [b"event"])
        if height % 100 == 0:
            store.save_snapshot(SnapshotImage(header, ZERO, {}))


def held(store: SqliteStore) -> set[int]:
    heights = {height for height, _, _ in store.roots(0, store.height())}
    assert heights == {height for height in range(store.height() + 1) if store.place_of(tx_hash(height))}
    assert heights >= {event.height for event in store.events(0, store.height())}
    return heights


def test_idle_stretches_go_but_not_what_proves_a_task_or_the_next_validators(tmp_path: Path) -> None:
    with SqliteStore(tmp_path / "blocks.sqlite", GENESIS) as store:
        fill(store, 1_500, Kind.ADVERT, {10: Kind.TASK, 710: Kind.TASK}, epoch_ends=300, uncertified=range(700, 800))
        assert held(store) == {*range(1, 75), 300, *range(536, 801), *range(1_336, 1_501)}
        assert store.newest_heights(536, 3) == [536, 300, 74]


def test_a_full_store_drops_its_oldest_blocks_but_not_the_newest_settlement(tmp_path: Path) -> None:
    path, limit = tmp_path / "blocks.sqlite", 2**20
    with SqliteStore(path, GENESIS) as store:  # it has grown under a higher limit
        fill(store, 1_000, Kind.TASK, {50: Kind.SETTLEMENT, 300: Kind.SETTLEMENT}, epoch_ends=20)
        assert held(store) == set(range(1, 1_001))
    size = path.stat().st_size
    with SqliteStore(path, GENESIS, limit * 4 // 3) as store:
        fill(store, 3_000, Kind.TASK, {})
        old = {height for height in held(store) if height < 2_000}
        assert old == {20, *range(236, 365)}
        assert held(store) >= set(range(2_700, 3_001))
    assert path.stat().st_size < size * 1.15
