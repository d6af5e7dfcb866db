"""Files as people have them on their disks."""

import os
import random
from collections.abc import Callable
from pathlib import Path

import pytest

from edgora.client.files import LocalFile
from edgora.wire.errors import Refused, TooLarge
from edgora.wire.tasks.files import CHUNK_BYTES, chunk_count


def test_a_folder_is_its_files_wherever_chunks_end(tmp_path: Path) -> None:
    sizes = {"a": 0, "b/long": CHUNK_BYTES + 5, "b/none": 0, "c é 漢": CHUNK_BYTES - 5, "d/e/f": 1, "z": 0}
    contents = {name: random.Random(name).randbytes(size) for name, size in sizes.items()}
    for name, content in contents.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes(content)
    (tmp_path / "empty").mkdir()
    (tmp_path / "link").symlink_to("d")
    folder = LocalFile.open(tmp_path)
    joined = b"".join(map(folder.read_chunk, range(chunk_count(folder.size))))
    unpacked = {entry.path: joined[entry.offset : entry.offset + entry.size] for entry in folder.entries}
    assert unpacked == contents | {"link/e/f": contents["d/e/f"]}
    assert folder.empty_folders == ("empty",)


@pytest.mark.parametrize(
    ("make", "message"),
    [
        (os.mkfifo, "odd cannot be sent: it is a pipe"),
        (lambda path: path.symlink_to("nowhere"), "odd cannot be sent: it is a link to nothing"),
        (lambda path: path.symlink_to("."), "odd cannot be sent: it is a link to a folder that contains it"),
    ],
)
def test_what_cannot_be_sent_is_named(tmp_path: Path, make: Callable[[Path], None], message: str) -> None:
    make(tmp_path / "odd")
    with pytest.raises(Refused, match=message):
        LocalFile.open(tmp_path)


def test_a_file_above_the_limit_is_refused_unread(tmp_path: Path) -> None:
    with (tmp_path / "huge").open("wb") as file:
        file.truncate(2**31 + 1)
    with pytest.raises(TooLarge, match="huge has 2,147,483,649 bytes; at most 2,147,483,648"):
        LocalFile.open(tmp_path / "huge")


def test_a_change_that_keeps_size_and_modification_time_is_noticed(tmp_path: Path) -> None:
    path = tmp_path / "data"
    path.write_bytes(b"old")
    before, status = LocalFile.open(path), path.stat()
    before.wait_until_settled()
    assert LocalFile.open(path).fingerprint == before.fingerprint
    path.write_bytes(b"new")
    os.utime(path, ns=(status.st_atime_ns, status.st_mtime_ns))
    assert LocalFile.open(path).fingerprint != before.fingerprint
    with pytest.raises(Refused, match="data changed while it was being sent"):
        before.read_chunk(0)
