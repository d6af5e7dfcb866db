"""Whatever a child process does, its parent's wait ends, in words, and with the child gone."""

import pytest

from edgora.compute.runtimes.children import process
from edgora.compute.runtimes.children.process import ChildProcess
from edgora.wire.errors import Unavailable

LARGE = bytes(range(256)) * 2**16
"""More than a socket holds."""


def child_that(text):
    return ChildProcess("the child", ["-S", "-c", f"import os, sys, time; end = int(sys.argv[1])\n{text}"])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "sent"),
    [
        ("time.sleep(999)", b""),
        ("time.sleep(999)", LARGE),
        ("os.write(end, (9).to_bytes(8, 'little') + b'half'); time.sleep(999)", b""),
        ("os.write(end, (9999).to_bytes(8, 'little'))\nwhile True: os.write(end, b'x'); time.sleep(0.2)", b""),
    ],
    ids=["says nothing", "reads nothing", "stops within a message", "trickles"],
)
def test_a_child_that_keeps_its_parent_waiting_is_ended(monkeypatch, text, sent):
    with monkeypatch.context() as patches:
        patches.setattr(process, "TIMEOUT_S", 1)
        child = child_that(text)
    with pytest.raises(Unavailable, match="the child did not answer in time"), child.attended() as channel:  # noqa: PT012
        channel.send(sent)
        channel.receive()
    assert not child.is_alive


def test_a_child_that_exits_has_its_status_told():
    child = child_that("os._exit(7)")
    with pytest.raises(Unavailable, match="the child ended with status 7"), child.attended() as channel:
        channel.receive()


@pytest.mark.slow
@pytest.mark.parametrize("text", ["os.close(end)", "os.write(end, (101).to_bytes(8, 'little') + bytes(101))"])
def test_a_child_that_hangs_up_or_sends_too_much_is_killed(text):
    child = child_that(f"{text}; time.sleep(999)")
    with pytest.raises(Unavailable, match="status -9"), child.attended() as channel:
        channel.receive(100)


def test_messages_of_any_size_arrive_whole():
    child = child_that("while True: os.write(end, os.read(end, 1000))")
    with child.attended() as channel:
        for content in (b"", b"x", LARGE[: 2**16]):
            channel.send(content)
            assert channel.receive() == content
    child.end()
