"""A server's file names never reach anything outside the folder, and a refusal writes nothing."""

from pathlib import Path

import pytest

from edgora.client.files import save_files
from edgora.wire.errors import Refused


def everything(folder: Path) -> dict[str, bytes]:
    return {str(path.relative_to(folder)): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def test_files_are_written_and_written_again(tmp_path: Path) -> None:
    out = tmp_path / "new" / "out"
    save_files(out, {"a.txt": b"1", "deep/er/é.png": b"2"})
    (tmp_path / "kept").hardlink_to(out / "a.txt")
    assert save_files(out, {"a.txt": b"3"}) == [out / "a.txt"]
    assert everything(tmp_path) == {"new/out/a.txt": b"3", "new/out/deep/er/é.png": b"2", "kept": b"1"}


@pytest.mark.parametrize(
    "name",
    [
        *("../secret", "a/../../secret", "ABSOLUTE", "", "a//b", "a/", ".", "..\\secret", "a\0b", "\x1b[2J"),
        *("link/secret", "file-link", ".git/config", "folder", "plain/below", "first/below"),
    ],
)
def test_a_bad_name_refuses_all(tmp_path: Path, name: str) -> None:
    out = tmp_path / "out"
    (out / ".git").mkdir(parents=True)
    (out / "folder").mkdir()
    (out / "plain").write_bytes(b"mine")
    (tmp_path / "secret").write_bytes(b"mine")
    (out / "link").symlink_to(tmp_path)
    (out / "file-link").symlink_to(tmp_path / "secret")
    before = everything(tmp_path)
    with pytest.raises(Refused, match="is not written"):
        save_files(out, {"first": b"fine", name.replace("ABSOLUTE", str(tmp_path / "secret")): b"theirs"})
    assert everything(tmp_path) == before
