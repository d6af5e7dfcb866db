"""The files beside a node's keys say when its log cannot be trusted (ledger.md 12)."""

import shutil
from pathlib import Path

from edgora.adapters.disk.vote_marks import VoteMarks
from edgora.adapters.disk.wal_files import first_complete_epoch, mark_log_complete

GENESIS = bytes(range(32))


def test_a_key_that_had_a_log_under_an_earlier_release_observes_without_it_until_it_returns(tmp_path: Path) -> None:
    data = tmp_path / "consensus"
    marks = VoteMarks(tmp_path, data, GENESIS)
    marks.note_log()
    assert not marks.why_observing()
    mark_log_complete(data)
    marks.note_log()
    assert not marks.why_observing()
    shutil.rmtree(data)
    assert marks.why_observing() == "its key has voted, and its log is gone"
    assert not VoteMarks(tmp_path, data, bytes(32)).why_observing(), "another consortium may use the same key"
    marks.observe("a sign")
    assert marks.why_observing() == "a sign"
    marks.vote_from(7)
    assert (marks.why_observing(), first_complete_epoch(data)) == ("", 7)


def test_an_empty_file_declares_a_copy(tmp_path: Path) -> None:
    marks = VoteMarks(tmp_path, tmp_path / "consensus", GENESIS)
    marks.vote_from(0)
    (tmp_path / "observer").touch()
    assert marks.why_observing() == "its home has the file observer"
