"""Forked processes behave as those that are started anew."""

import asyncio
import signal
import socket
from contextlib import closing
from subprocess import PIPE

import psutil
import pytest

from edgora.adapters.child_group import default_group
from edgora.deploy.launch.fork_server import ForkServer
from edgora.deploy.launch.supervise import Child, start_children, stop_children

pytestmark = pytest.mark.linux("a fork that is safe after any import")

PROGRAM = """
import os, signal, sys
def main(arguments):
    print(os.environ.get("WORD"), file=sys.stderr, flush=True)
    for descriptor in arguments[1:]:
        os.write(int(descriptor), descriptor.encode())
    return int(arguments[0]) if arguments else signal.pause()
if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
"""


@pytest.mark.slow
async def test_forks_have_their_own_settings_and_statuses_and_none_is_left_unwatched(tmp_path, monkeypatch):
    (tmp_path / "told.py").write_text(PROGRAM)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    ends, waits = Child("ends", "told", ["3"], {"WORD": "one"}), Child("waits", "told", [])
    with closing(ForkServer(default_group(), ["told"])) as forks:
        cancelled = asyncio.create_task(start_children([waits], forks=forks))
        await asyncio.sleep(0)
        cancelled.cancel()
        await asyncio.wait([cancelled])

        first, second, third = await start_children([ends, waits, waits], errors=PIPE, forks=forks)
        assert (await first.stderr.read(), await first.wait()) == (b"one\n", 3)
        assert await second.stderr.readline() == b"None\n"
        assert " ".join(psutil.Process(second.pid).cmdline()).split()[1:] == ["-m", "told"]
        await stop_children([second])
        assert second.returncode == -signal.SIGTERM

        ours, theirs = socket.socketpair()
        with ours, theirs:
            heir = Child("heir", "told", ["0", str(theirs.fileno())], descriptors=(theirs.fileno(),))
            (process,) = await start_children([heir], errors=PIPE, forks=forks)
            assert (await process.stderr.read(), await process.wait()) == (b"None\n", 0)
            assert int(ours.recv(9)) == theirs.fileno()

        server = psutil.Process(third.pid).parent()
        assert [child.pid for child in server.children()] == [third.pid]
        server.kill()
        assert await third.wait() == -signal.SIGKILL
        await third.stderr.read()  # returns once the process is gone
        (anew,) = await start_children([ends], errors=PIPE, forks=forks)
        assert (await anew.stderr.read(), await anew.wait()) == (b"one\n", 3)
