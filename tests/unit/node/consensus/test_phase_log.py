"""The record of PBFT's messages stays bounded, whatever a peer sends."""

from types import SimpleNamespace
from unittest import mock

from edgora.node.consensus.phase_log import PhaseLog
from edgora.wire.ledger.pbft import Commit, ViewChange


def commit(height, view=0):
    return Commit(0, view, height, bytes(32), bytes(65))


def test_a_flood_pushes_out_nothing_of_others_and_old_blocks_go():
    log = PhaseLog(0)
    log.note(1, commit(1), 5)
    log.note(1, commit(1), 9)
    for number in range(2_000):
        log.note(2, commit(1, view=number), 6)
        log.note(2, commit(number), 6)
    assert [mark.at_ms for mark in log.between(1, 1) if mark.server == 1] == [5]
    assert sum(len(log.between(height, height)) for height in range(2_000)) < 100
    for height in (*range(1, 1_500), 2_000):
        log.note_executed(height, 7)
    assert min(height for height in range(1, 2_001) if log.between(height, height)) == 2_001 - 1_024


def test_tasks_and_view_changes_outlast_half_an_hour_of_blocks_but_not_any_number():
    log, asking = PhaseLog(0), mock.Mock(ViewChange, epoch=0, body=SimpleNamespace(new_view=1))
    for server in (1, 2, 3):
        log.note(server, asking, 1)
    log.note_executed(1, 2)
    log.note(1, commit(2), 3)
    log.note(2, commit(3), 4)  # it counts for block 2 as well
    log.note_executed(2, 5, has_task=True)
    log.note(3, commit(3), 6)
    for height in range(3, 9_000):
        log.note_executed(height, 7 + height, has_task=height % 4 == 0)
    assert {(mark.server, mark.at_ms) for mark in log.between(2, 10)} == {(1, 3), (2, 4), (None, 5)}
    assert log.between(3, 3) == []
    for height in range(9_000, 13_000):
        log.note_executed(height, 7 + height, has_task=True)
    assert log.between(2, 2) == []
    assert [mark.phase for mark in log.between(1, 1)] == ["VIEW_CHANGE"] * 3 + ["EXECUTE"]
