"""Today's code executes the blocks of each stored consortium, from its genesis, to the roots that its release stored."""

import pytest

from edgora.adapters.disk.sqlite_store import SqliteStore
from edgora.ledger.config import params_of
from edgora.ledger.execution.executor import Executor
from edgora.market.machine import Market
from edgora.wire.consortium.genesis import Genesis
from released.consortia import STORED


@pytest.mark.parametrize("stored", STORED, ids=lambda stored: stored.release)
@pytest.mark.slow
def test_a_stored_ledger_replays_to_the_same_roots(stored, tmp_path):
    folder = stored.unpack(tmp_path)
    genesis = Genesis.from_bytes((folder / "genesis.bin").read_bytes())
    assert (f"0x{genesis.id.hex()}", genesis.version) == (stored.genesis_id, stored.version)
    executor = Executor(Market.from_genesis(genesis), genesis.addresses, params_of(genesis.consensus), genesis.version)
    with SqliteStore(folder / "node0/consensus/blocks.sqlite", genesis.id) as store:
        for height in range(1, stored.height + 1):
            block, _, receipts, root = store.block(height)
            result = executor.execute(
                block.header,
                block.header.hash,
                block.txs,
                [signed.tx.digest(genesis.ledger_domain()) for signed in block.txs],
            )
            assert (height, result.receipts, executor.state_root) == (height, receipts, root)
