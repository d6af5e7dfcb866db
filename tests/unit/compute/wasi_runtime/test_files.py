"""The files of a C program, held to those of the operating system."""

import os
import random
import stat
import zlib

import pytest

from edgora.wire.errors import Unavailable
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import ProgramOutput

MIB = 2**20
OPENINGS = {
    "open": os.O_RDONLY,
    "update": os.O_RDWR | os.O_CREAT,
    "create": os.O_WRONLY | os.O_CREAT | os.O_TRUNC,
    "append": os.O_WRONLY | os.O_CREAT | os.O_APPEND,
}


def written(result):
    return {file.path: file.content for file in ProgramOutput.unpack(result.output).files}


def printed(result):
    return [int(line) for line in ProgramOutput.unpack(result.output).stdout.split()]


def draw_script(draw):
    paths = ["given", "folder/inner", "new", "folder/new", "folder", "other", "other/new"]
    lines = []
    for _ in range(60):
        slot, path, size = draw.randrange(3), draw.choice(paths), draw.choice([0, 7, 1000, 60_000, 200_000])
        # Calls in a row are served from buffers, which every other descriptor of the file has to see through.
        burst = [f"{draw.choice(['read', 'write'])} {draw.randrange(3)} {draw.randrange(1, 40_000)}" for _ in range(3)]
        lines += draw.choice(
            [
                [f"close {slot} -", f"{draw.choice(list(OPENINGS))} {slot} {path}"],
                [f"close {slot} -", f"update {slot} {draw.choice(paths[:2])}"],
                burst * 3,
                burst[:1] * 6,
                [f"{draw.choice(['read', 'write', 'truncate'])} {slot} {size}"],
                [f"seek {slot} {size}"],
                [f"{draw.choice(['stat', 'stat', 'list', 'mkdir', 'rmdir', 'unlink'])} {path} -"],
                [f"{draw.choice(['rename', 'link'])} {path} {draw.choice(paths)}"],
            ]
        )
    return lines


def perform(fds, command, first, second):
    """What programs/script.c does, on the real file system."""
    if command in OPENINGS:
        fds[first] = os.open(second, OPENINGS[command])
        return 0
    fd, number = fds.get(first, -1), int(second) if second.isdigit() else 0

    def status():
        found = os.stat(first)
        return -2 if stat.S_ISDIR(found.st_mode) else found.st_size

    calls = {
        "close": lambda: os.close(fds.pop(first, -1)),
        "read": lambda: zlib.adler32(os.read(fd, number)),
        "write": lambda: os.write(fd, bytes([number % 256]) * number),
        "seek": lambda: -1 if stat.S_ISDIR(os.fstat(fd).st_mode) else os.lseek(fd, number, os.SEEK_SET),
        "truncate": lambda: os.ftruncate(fd, number),
        "stat": status,
        "list": lambda: len(os.listdir(first)) + 2,
    }
    if command in calls:
        return calls[command]() or 0
    return getattr(os, command)(*([first] if second == "-" else [first, second])) or 0


@pytest.mark.parametrize("seed", range(12))
def test_calls_do_what_they_do_on_a_disk(script, tmp_path, monkeypatch, seed):
    draw = random.Random(seed)
    given = {"given": draw.randbytes(MIB + 5000), "folder/inner": draw.randbytes(150_000)}
    (tmp_path / "folder").mkdir()
    for path, content in given.items():
        (tmp_path / path).write_bytes(content)
    monkeypatch.chdir(tmp_path)
    lines, fds, expected = draw_script(draw), {}, []
    for line in lines:
        try:
            expected.append(perform(fds, *line.split()))
        except OSError:
            expected.append(-1)
    for fd in fds.values():
        os.close(fd)

    result = script(*lines, files=given, output=16 * MIB)
    assert list(zip(lines, printed(result), strict=True)) == list(zip(lines, expected, strict=True))
    on_disk = {str(path.relative_to(tmp_path)): path.read_bytes() for path in tmp_path.rglob("*") if path.is_file()}
    unchanged = {path: content for path, content in on_disk.items() if content in given.values()}
    assert unchanged | written(result) == on_disk


def test_only_what_was_written_outside_tmp_comes_back(script):
    lines = ["create 0 /tmp/scratch", "write 0 5", "mkdir out", "create 1 out/a", "write 1 3", "append 2 log"]
    result = script(*lines, "write 2 1", "update 3 same", "stat tmp/scratch", files={"log": b"old", "same": b"x"})
    assert printed(result)[-1] == 5
    assert written(result) == {"log": b"old\1", "out/a": b"\3\3\3"}


def test_a_program_sees_nothing_of_the_host(script):
    result = script("list /", "open 0 /etc/passwd", "open 0 ../etc/passwd", "open 0 tmp/../../etc/passwd")
    assert printed(result) == [3, -1, -1, -1]  # ".", ".." and "tmp"


def test_files_count_as_memory_until_they_are_removed(script):
    big = ["create 0 /tmp/a", f"truncate 0 {10 * MIB}", "close 0"]
    assert script(*big, "unlink /tmp/a", *big, "unlink /tmp/a", *big).code is ResultCode.OK
    result = script(*big, "rename /tmp/a /tmp/b", *big)
    assert result.code is ResultCode.MEMORY
    assert "the files that it wrote need 36." in result.reason
    assert result.reason.endswith("the limit is 32.0 MiB")
    assert 36 * MIB < result.log.memory_wanted < 37 * MIB


def test_a_large_input_takes_no_memory_and_is_read_only_where_asked(script):
    offsets = []

    class Zeros:
        size = 2**31 - 1

        def read(self, offset, count):
            offsets.append(offset)
            return bytes(count)

    result = script("open 0 big", f"seek 0 {1000 * MIB - 4}", "read 0 8", "stat big", files={"big": Zeros()})
    assert printed(result)[2:] == [zlib.adler32(bytes(8)), 2**31 - 1]
    assert set(offsets) <= {999 * MIB, 1000 * MIB, 1001 * MIB}


def test_an_input_that_cannot_be_read_is_the_fault_of_the_server(script):
    class Lost:
        size = 10

        def read(self, offset, count):
            raise Unavailable("chunk 0 is gone")

    result = script("open 0 a", "read 0 8", files={"a": Lost()})
    assert (result.code, result.fuel_used, result.reason) == (ResultCode.UNAVAILABLE, 0, "chunk 0 is gone")


@pytest.mark.parametrize("path", ["../a", "/a", "a//b", "a\\b", "tmp", "x" * 256])
def test_an_input_with_a_bad_path_costs_nothing(script, path):
    result = script(files={path: b""})
    assert (result.code, result.fuel_used) == (ResultCode.BAD_INPUT, 0)
    assert path not in result.reason  # only the log is sealed
    assert repr(path) in result.log.reason
