"""A node's stores under the real market, in ledger time: idle days add nothing, and a load stays within the limit."""

from contextlib import closing
from pathlib import Path

import pytest

from edgora.lab.benchmarks.history import LedgerWriter
from edgora.lab.benchmarks.retention import idle_days, load_with_tasks
from edgora.node.view.proofs import Proofs
from edgora.wire.errors import NotFound


def proofs_of(writer: LedgerWriter, offer_id: bytes) -> set[str]:
    return {proof.name for proof in Proofs(writer.follower).of_task("0x" + offer_id.hex()).items}


@pytest.mark.slow
def test_idle_days_add_nothing_and_leave_the_tasks_before_them_provable(tmp_path: Path) -> None:
    with closing(LedgerWriter(tmp_path)) as writer:
        del writer.ues[2:]
        list(load_with_tasks(writer, 5))
        samples = list(idle_days(writer, 3))
        assert samples[-1].height > 1_700
        assert max(sample.stored_blocks for sample in samples) < 600
        assert samples[-1].disk_kib < samples[1].disk_kib + 400, "its 1,000 blocks take 2,000 KiB"
        assert proofs_of(writer, writer.offer_ids[0]) == {"TASK", "RESULT_HASH", "SETTLEMENT"}


@pytest.mark.slow
def test_a_busy_node_forgets_its_oldest_tasks_and_starts_again(tmp_path: Path) -> None:
    with closing(LedgerWriter(tmp_path, 6 * 2**20)) as writer:
        del writer.ues[4:]
        samples = list(load_with_tasks(writer, 2_500))
        assert samples[-1].disk_kib < samples[2].disk_kib + 1_000, "its 1,000 tasks take 6,000 KiB"
        writer.follower.archive.close()
        writer.follower = writer.open_follower()
        writer.follower.catch_up()
        assert writer.follower.state_root == writer.executor.state_root
        assert proofs_of(writer, writer.offer_ids[-300]) == {"TASK", "RESULT_HASH", "SETTLEMENT"}
        with pytest.raises(NotFound):
            proofs_of(writer, writer.offer_ids[0])
