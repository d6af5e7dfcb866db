"""Processes that share a folder agree on a file's key, and a damaged note costs only an upload."""

from pathlib import Path

from edgora.client.keys.file_memory import FileMemory, KnownFile
from edgora.crypto.files import SealedBytes

ME, OTHER = b"\1" * 20, b"\2" * 20
FIRST, SECOND = (KnownFile(SealedBytes(b"data", key).manifest, key) for key in (b"\1" * 32, b"\2" * 32))


def test_the_first_key_of_a_content_counts_for_all_processes_of_its_account(tmp_path: Path) -> None:
    folder = tmp_path / "notes"
    one, two = FileMemory(folder), FileMemory(folder)
    assert two.recall(ME, b"here") is None
    assert one.remember(ME, b"here", b"content", FIRST) == FIRST
    assert two.remember(ME, b"a copy", b"content", SECOND) == FIRST
    assert FileMemory(folder).recall(ME, b"a copy") == FIRST
    assert two.remember(OTHER, b"here", b"content", SECOND) == SECOND
    assert not any(path.stat().st_mode & 0o077 for path in (folder, *folder.iterdir()))


def test_damaged_notes_are_replaced(tmp_path: Path) -> None:
    FileMemory(tmp_path).remember(ME, b"here", b"content", FIRST)
    for note in tmp_path.iterdir():
        note.write_bytes(note.read_bytes().replace(FIRST.key, SECOND.key))
    assert FileMemory(tmp_path).recall(ME, b"here") is None
    FileMemory(tmp_path).remember(ME, b"here", b"content", SECOND)
    assert FileMemory(tmp_path).recall(ME, b"here") == SECOND
