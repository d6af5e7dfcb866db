"""The record of PBFT's messages stays bounded, whatever a peer sends."""

from edgora.node.consensus.phase_log import PhaseLog
from edgora.wire.ledger.pbft import Commit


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
