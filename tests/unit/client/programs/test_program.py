"""What a program is given, and what is refused before any node is asked."""

from pathlib import Path
from typing import Any

import pytest

from edgora.client import Program
from edgora.client.amounts import format_bytes, format_money, format_ms, parse_bytes
from edgora.wire.errors import Refused
from edgora.wire.tasks.inputs import ProgramInput
from support.platforms.embedded import binary

MODULE = binary('(module (memory (export "memory") 20) (func (export "_start")))')


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "work" / "data").mkdir(parents=True)
    (tmp_path / "above.txt").write_text("above")
    monkeypatch.chdir(tmp_path / "work")
    Path("data/a b.txt").write_text("a")


def given(**how: Any) -> ProgramInput:
    return ProgramInput.unpack(Program(MODULE, **how).plaintext())


def paths(**how: Any) -> list[str]:
    return [file.path for file in given(**how).files]


def test_a_program_finds_a_file_by_the_path_in_its_arguments() -> None:
    assert paths(files=["./data/"]) == paths(files=".") == ["data/a b.txt"]
    assert paths(files=[("share", "data")]) == paths(files={"/share": "data"}) == ["share/a b.txt"]
    upward = given(files=["../above.txt"], args=["../above.txt", "../above.txt.bak"])
    assert (upward.argv[1:], upward.files[0].path) == (("above.txt", "../above.txt.bak"), "above.txt")
    absolute = Path("data/a b.txt").absolute()
    assert str(absolute)[1:] in paths(files=[absolute], args=[absolute])


def test_servers_learn_no_folder_names_that_the_program_does_not_need() -> None:
    assert paths(files=[Path("data/a b.txt").absolute()]) == ["a b.txt"]


def test_more_files_than_an_offer_can_name_share_an_upload() -> None:
    names = [f"{number}.txt" for number in range(200)]
    for name in names:
        Path(name).write_text(name)
    assert sorted(paths(files=names)) == sorted(names)
    assert len(Program(MODULE, files=names).files) <= 64


@pytest.mark.parametrize(
    ("how", "field"),
    [
        ({"args": "a b"}, "args"),
        ({"args": ["a\0"]}, "args"),
        ({"env": {"A=": "b"}}, "env"),
        ({"stdin": "text"}, "stdin"),
        ({"files": ["nowhere"]}, "file"),
        ({"files": [("x", "data"), ("x", "../above.txt")]}, "files"),
        ({"memory": "plenty"}, "memory"),
        ({"memory": "1MB"}, "memory"),
        ({"memory": "3GB"}, "memory"),
        ({"seconds": 0}, "seconds"),
        ({"seconds": float("nan")}, "seconds"),
        ({"seconds": 601}, "seconds"),
        ({"output_bytes": 2**28 + 1}, "output_bytes"),
        ({"max_cost": "5"}, "max_cost"),
        ({"max_price": "0.0001"}, "max_price"),
    ],
)
def test_a_wrong_value_is_refused_by_its_field(how: dict[str, Any], field: str) -> None:
    with pytest.raises(Refused) as refusal:
        Program(MODULE, **how)
    assert refusal.value.field == field


def test_files_above_the_limit_are_refused_unread() -> None:
    for name in "ab":
        with Path(name).open("wb") as sparse:
            sparse.truncate(2**30 + 1)
    with pytest.raises(Refused, match="2,147,483,650 bytes; a task takes at most 2,147,483,648"):
        Program(MODULE, files=["a", "b"])
    with pytest.raises(Refused, match=r"a is too large: it has 1\.07 GB"):
        Program("a")


def test_amounts_as_people_write_and_read_them() -> None:
    assert [parse_bytes(text, "") for text in ("1GB", "1.5 GiB", "512m", "7")] == [10**9, 3 * 2**29, 512 * 10**6, 7]
    assert [format_bytes(size) for size in (0, 2**31, 1_234_567)] == ["0 bytes", "2 GiB", "1.23 MB"]
    spans = [format_ms(ms) for ms in (-5, 999, 1_500, 187_000, 7_500_000)]
    assert spans == ["0 ms", "999 ms", "1.5 s", "3.12 min", "2.08 h"]
    shown = [format_money(wei) for wei in (0, 17_000, 47_200_000_001, 86_950_000_000_000, 10**18)]
    assert shown == ["0 wei", "17,000 wei", "47.21 gwei", "86,950 gwei", "1 ether"]
