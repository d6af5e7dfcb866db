"""What a node's archive keeps of a batch."""

from contextlib import closing

from edgora.adapters.disk.archive_db import ArchiveDb
from edgora.node.view.archive import Archive
from edgora.node.view.archive_records import BatchRecord
from edgora.ports.store import StoredBlock
from edgora.wire.encoding.codec import encode
from edgora.wire.ledger.blocks import Block, Kind, Receipt, SignedTx, Tx
from edgora.wire.market.events import BatchFrozen
from edgora.wire.market.transactions import Code, Reason, SettlementPayload


def settlement(height: int, code: int) -> StoredBlock:
    tx = Tx(Kind.SETTLEMENT, bytes(20), 0, height, 99, encode(SettlementPayload(3, bytes(32))))
    receipt = Receipt(bytes([height]) * 32, height, 0, code, b"")
    return StoredBlock(Block(None, (SignedTx(tx, bytes(65)),)), None, (receipt,), bytes(32))


def test_a_batch_that_new_validators_certify_again_is_proven_by_their_certificate(tmp_path):
    with closing(ArchiveDb(tmp_path / "archive.db")) as store:
        archive = Archive(store)
        archive.batches[3] = BatchRecord(BatchFrozen(3, bytes(32), bytes(32), 1, 1, 1, Reason("TIME", "")), 1, 1)
        for block in (settlement(5, 0), settlement(9, 0), settlement(10, Code.BATCH_CERTIFIED)):
            archive.fold_block(block)
        assert archive.batches[3].settlement_tx == bytes([9]) * 32
