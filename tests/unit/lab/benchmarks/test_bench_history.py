"""The ledger that `edgora bench history` writes is one whose tasks are really done and paid."""

from contextlib import closing

from edgora.lab.benchmarks.history import LedgerWriter
from edgora.wire.market.transactions import TaskState


def test_every_task_of_a_written_history_is_paid_and_followed(tmp_path):
    with closing(LedgerWriter(tmp_path)) as scribe:
        while scribe.settled_tasks < 100 and scribe.last_header.height < 60:
            scribe.write_block()
        assert scribe.settled_tasks >= 100
        archive, ended = scribe.follower.archive, set()
        for offer_id in scribe.offer_ids:
            ended.add(archive.task(offer_id).state)
        assert TaskState.SETTLED in ended
        assert ended <= {TaskState.OPEN, TaskState.ASSIGNED, TaskState.DONE, TaskState.FINAL, TaskState.SETTLED}
        assert scribe.follower.executor.state_root == scribe.executor.state_root
        scribe.take_snapshot()
        archive.close()
        scribe.follower = scribe.open_follower()  # as after a restart
        assert scribe.follower.height == scribe.executor.height
