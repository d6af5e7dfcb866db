"""Files between a client's disk and a running platform."""

import os
import random
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import httpx2
import pytest

from edgora.client import Client, Journal, Wallet
from edgora.client.files import LocalFile, Uploaded, find_source, upload_files
from edgora.wire.errors import NoSpace, Refused
from edgora.wire.problems import problem_from_error
from edgora.wire.tasks.files import CHUNK_BYTES as MIB
from virtual import Virtual

SIZE = 5 * MIB + 7


class Link(httpx2.HTTPTransport):
    """Notes the chunks that reach a node. `instead` may answer for the node, or raise."""

    def __init__(self, instead: Callable[[int], httpx2.Response | None] = lambda _: None) -> None:
        super().__init__()
        self.instead, self.chunks = instead, dict[int, bytes]()

    def handle_request(self, request: httpx2.Request) -> httpx2.Response:
        if request.method == "PUT" and "/chunks/" in request.url.path:
            index = int(request.url.path.rpartition("/")[2])
            if (answer := self.instead(index)) is not None:
                return answer
            self.chunks[index] = request.content
        return super().handle_request(request)


class User:
    """Each `process` is a new client that has only the user's keys and journal."""

    def __init__(self, platform: Virtual, keys: Wallet, folder: Path) -> None:
        self.platform, self.keys, self.folder = platform, keys, folder
        self.path = folder / "data.bin"
        self.path.write_bytes(random.Random(str(folder)).randbytes(SIZE))

    @contextmanager
    def process(self, link: Link | None = None) -> Iterator[Client]:
        journal = Journal(self.folder / "journal")
        with httpx2.Client(transport=link or Link()) as http:
            try:
                yield self.platform.client(self.keys, journal=journal, http=http)
            finally:
                journal.close()

    def upload(self, link: Link | None = None, node: int = 0, *, public: bool = False) -> Uploaded:
        with self.process(link) as client:
            files = [LocalFile.open(self.path, public)]
            return client._run(upload_files(client.session, files, self.platform.urls[node]))[0]

    def source(self, files: Sequence[LocalFile]) -> str | None:
        with self.process() as client:
            return client._run(find_source(client.session, files, self.platform.urls))


@pytest.fixture
def user(platform: Virtual, rich: Wallet, tmp_path: Path) -> User:
    return User(platform, rich, tmp_path)


def full_from(first: int) -> Link:
    problem = problem_from_error(NoSpace("this server's disk is full"))
    body = {name: getattr(problem, name) for name in problem.__slots__}
    return Link(lambda index: httpx2.Response(507, json=body) if index >= first else None)


def test_an_unchanged_file_is_uploaded_once_and_not_read_again(user: User, monkeypatch: pytest.MonkeyPatch) -> None:
    assert user.source([LocalFile.open(user.path)]) is None
    first = user.upload(node=2)
    assert first.sent == SIZE
    with monkeypatch.context() as patch:
        patch.delattr(LocalFile, "read_chunk")
        assert user.source([LocalFile.open(user.path)]) == user.platform.urls[2]
        assert user.upload(node=2) == first._replace(sent=0)
    user.path = user.path.rename(user.folder / "moved.bin")
    assert user.upload(node=2) == first._replace(sent=0)


def test_after_a_full_disk_the_upload_goes_on(user: User) -> None:
    with pytest.raises(NoSpace, match="disk is full"):
        user.upload(full_from(2))
    link = Link()
    assert user.upload(link).sent == SIZE - 2 * MIB
    assert sorted(link.chunks) == [2, 3, 4, 5]


def test_a_broken_connection_only_delays_an_upload(user: User) -> None:
    breaks = {1, 4}

    def break_once(index: int) -> None:
        if index in breaks:
            breaks.remove(index)
            raise httpx2.WriteError("the link is down")

    uploaded = user.upload(Link(break_once))
    assert user.platform.get(f"/v1/files/0x{uploaded.id.hex()}").json()["missing"] == []


def test_behind_a_proxy_that_takes_one_chunk_an_upload_sends_one_at_a_time(user: User) -> None:
    class Proxy(Link):
        refused = 0

        def handle_request(self, request: httpx2.Request) -> httpx2.Response:
            if len(request.content) < 2 * MIB:
                return super().handle_request(request)
            self.refused += 1
            return httpx2.Response(413)

    user.path.write_bytes(bytes(24 * MIB))
    assert user.upload(proxy := Proxy()).sent == 24 * MIB
    assert 0 < proxy.refused <= 4


def test_a_file_that_changed_after_an_interruption_shares_nothing_with_its_first_version(user: User) -> None:
    before, after = full_from(2), Link()
    with pytest.raises(NoSpace):
        user.upload(before)
    with user.path.open("r+b") as file:
        file.write(b"changed")
    assert user.upload(after).sent == SIZE
    assert not {chunk[:12] for chunk in before.chunks.values()} & {chunk[:12] for chunk in after.chunks.values()}


def test_a_file_that_changes_in_mid_upload_is_refused(user: User) -> None:
    with pytest.raises(Refused, match=r"data\.bin changed while it was being sent"):
        user.upload(Link(lambda _: os.truncate(user.path, SIZE + 1)))


def test_a_public_file_is_uploaded_once_for_all(user: User) -> None:
    first, platform = user.upload(node=3, public=True), user.platform
    files = [LocalFile.of_bytes(user.path.read_bytes(), public=True)]
    with platform.entered(platform.async_client()) as other:
        source = platform.run(other._run(find_source(other.session, files, platform.urls)))
        assert source == platform.urls[3]
        assert platform.run(other._run(upload_files(other.session, files, source))) == [
            Uploaded(first.id, SIZE, b"", 0)
        ]
