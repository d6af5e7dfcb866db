"""What `edgora up` starts ends with it, and what is left all the same is found by the next start."""

import asyncio
import os
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from edgora.deploy.launch import supervise
from edgora.deploy.launch.folder_lock import FolderLock
from edgora.deploy.launch.supervise import keep_running
from edgora.wire.errors import Refused

UP = """
import subprocess, sys
from pathlib import Path
from edgora.deploy.launch.folder_lock import FolderLock
lock = FolderLock(Path(sys.argv[1]), print)
subprocess.Popen(["sleep", "1000"], **lock.group.popen_options, stdout=sys.stdout)
print(lock.group.id, flush=True)
sys.stdin.read()
"""


@pytest.fixture
def up(tmp_path: Path) -> "subprocess.Popen[bytes]":
    """A process that holds the folder and has one child. Its stdout ends when both have ended."""
    return subprocess.Popen(
        [sys.executable, "-c", UP, str(tmp_path)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0
    )


def test_children_end_with_a_parent_that_was_killed(up: "subprocess.Popen[bytes]") -> None:
    assert up.stdout is not None
    assert int(up.stdout.readline())
    up.kill()
    assert up.stdout.read() == b""
    up.wait()


def test_a_start_ends_what_an_earlier_one_left(up: "subprocess.Popen[bytes]", tmp_path: Path) -> None:
    assert up.stdout is not None
    guard = int(up.stdout.readline())
    with pytest.raises(Refused, match=f"process {up.pid}") as refused:
        FolderLock(tmp_path, print)
    assert f"kill -INT {up.pid}" in str(refused.value.fix)
    os.kill(guard, signal.SIGKILL)  # nobody is left to end the child
    up.kill()
    up.wait()
    told: list[str] = []
    FolderLock(tmp_path, told.append).close()
    assert up.stdout.read() == b"", "the child has ended"
    assert [str(tmp_path) in line for line in told] == [True]
    FolderLock(tmp_path, told.append).close()
    assert len(told) == 1


def ends(*statuses: int) -> Callable[[], "asyncio.Future[tuple[str, int]]"]:
    left = iter(statuses)

    async def run() -> tuple[str, int]:
        return "node1.api", next(left)

    return lambda: asyncio.ensure_future(run())


async def test_what_ends_is_started_again_until_it_does_not_stay_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(supervise, "PAUSE_S", 0)
    told: list[str] = []
    assert await keep_running("node 1", ends(-9, 0, 1, 1, 1, 3), told.append) == 3
    assert told[0] == "node1.api was ended by SIGKILL; starting node 1 again"
    assert told[-1] == "node1.api ended with status 3, 6 times in a row; giving up"
    assert len(told) == 6


async def test_a_signal_without_a_name_is_told_by_its_number(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(supervise, "PAUSE_S", 0)
    told: list[str] = []
    await keep_running("node 1", ends(*[-40] * 6), told.append)
    assert told[0] == "node1.api was ended by signal 40; starting node 1 again"
