"""A node's files on a real disk, and their way from other nodes over real HTTP."""

import asyncio
import errno
import itertools
import random
from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import AsyncExitStack, suppress
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from fastapi import FastAPI
from starlette.responses import RedirectResponse, Response

from edgora.adapters.disk.chunk_files import ChunkFiles
from edgora.adapters.net.loopback import free_port
from edgora.adapters.net.peer_http import PeerHttp
from edgora.adapters.net.web_server import WebServer
from edgora.crypto.files import FileCipher, SealedBytes
from edgora.node.api.middleware.file_faults import FileFaults
from edgora.node.api.routes.files import router
from edgora.node.data.downloads import Downloads
from edgora.node.data.file_reader import HeldFiles
from edgora.node.data.files import DISK_RESERVE, Files, KeptFile
from edgora.node.data.quota import Owner
from edgora.ports.faults import Lie
from edgora.web.problems import install
from edgora.wire.errors import Conflict, NoSpace, Refused, Unavailable
from edgora.wire.tasks.files import CHUNK_BYTES as MIB
from edgora.wire.tasks.files import Manifest
from support.plugins.sizes import sized

KEY, ALICE, BOB, TASK = b"k" * 32, b"a" * 20, b"b" * 20, b"t" * 32
MINUTE, HOUR, DAY = 60_000, 3_600_000, 86_400_000
DATA = random.Random(1).randbytes(4 * MIB + 100)
FILE = SealedBytes(DATA, KEY)
ID = FILE.manifest.id
OPENED: list[Files] = []


class Node:
    """The files of a node, with its clock and what its ledger needs."""

    def __init__(self, folder: Path, quota: int = 64 * MIB) -> None:
        self.folder, self._quota = folder, quota
        self.time_ms, self.needed = 1_700_000_000_000, set[bytes]()
        self.restart()

    def restart(self) -> None:
        me: Any = self
        self.files = Files(ChunkFiles(self.folder), self._quota, me, me)
        OPENED.append(self.files)

    def now_ms(self) -> int:
        return self.time_ms

    def names_file(self, file_id: bytes) -> bool:
        return file_id in self.needed

    is_unfinished = names_file

    def is_pack(self, task: bytes) -> bool:
        return task.startswith(b"pack")

    async def upload(self, chunks: Iterable[int] = range(5)) -> KeptFile:
        file = await self.files.begin_upload(FILE.manifest, ALICE)
        for index in chunks:
            await self.files.upload_chunk(ID, index, FILE.chunk(index))
        return file

    async def reserve(self, name: int, mib: int, owner: Owner, task: bytes = b"") -> bytes:
        manifest = Manifest.of(mib * MIB, bytes([name]) * 32 * mib, sealed=False)
        await (self.files.begin(manifest, owner, task) if task else self.files.begin_upload(manifest, owner))
        return manifest.id

    async def has(self, *ids: bytes) -> list[bool]:
        return [await self.files.find(file_id) is not None for file_id in ids]

    def damage(self, index: int) -> None:
        path = self.folder / ID.hex()
        path.write_bytes(path.read_bytes().replace(FILE.chunk(index)[100:132], bytes(32)))

    def read(self, key: bytes = KEY) -> bytes:
        (reader,) = HeldFiles(self.files.disk, [FILE.manifest]).readers([key])
        return reader.read(0, reader.size)


@pytest.fixture(autouse=True)
def _files_closed() -> Iterator[None]:
    yield
    while OPENED:
        OPENED.pop().close()


@pytest.fixture
def node(tmp_path: Path) -> Node:
    return Node(tmp_path / "own")


# ---- chunks on disk


async def test_an_upload_goes_on_after_a_restart_that_tore_a_chunk(node: Node) -> None:
    await node.upload([4, 0, 2])
    node.damage(2)
    node.restart()
    assert (await node.files.get(ID)).missing == {1, 2, 3}
    assert (await node.upload([1, 2, 3])).complete
    node.restart()
    assert (await node.files.get(ID)).complete
    assert node.read() == DATA


async def test_only_the_listed_bytes_are_taken(node: Node) -> None:
    file = await node.upload([])
    for index, chunk in ((0, FILE.chunk(1)), (4, FILE.chunk(4) + b"\0"), (0, b""), (5, FILE.chunk(4))):
        with pytest.raises(Refused):
            await node.files.upload_chunk(ID, index, chunk)
    assert len(file.missing) == 5


async def test_a_run_of_chunks_ends_before_a_wrong_missing_or_damaged_one(node: Node) -> None:
    file, chunks = await node.upload([]), list(map(FILE.chunk, range(5)))
    with pytest.raises(Refused, match="not chunk 2"):
        await node.files.upload_chunk(ID, 0, chunks[0] + chunks[1] + chunks[3])
    await node.files.upload_chunk(ID, 3, chunks[3] + chunks[4])
    assert file.missing == {2}
    assert await node.files.read_chunk(ID, 0, 4) == chunks[0] + chunks[1]
    assert await node.files.read_chunk(ID, 3, 4) == chunks[3] + chunks[4]
    node.damage(1)
    assert await node.files.read_chunk(ID, 0, 4) == chunks[0]
    assert (await node.upload([])).missing == {1, 2}


async def test_a_chunk_that_the_disk_damaged_is_not_served_and_is_asked_for_again(node: Node) -> None:
    await node.upload()
    node.damage(3)
    with pytest.raises(Unavailable, match=r"chunk 3 .* is damaged on this server"):
        node.read()
    with pytest.raises(Conflict):
        await node.files.read_chunk(ID, 3)
    assert (await node.upload([])).missing == {3}


async def test_a_full_disk_refuses_a_chunk_and_keeps_the_others(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    def full(*_: object) -> int:
        raise OSError(errno.ENOSPC, "No space left on device")

    file = await node.upload([0, 1])
    with monkeypatch.context() as patch:
        patch.setattr("os.pwrite", full)
        with pytest.raises(NoSpace, match="No space left on device"):
            await node.upload([2])
    assert file.missing == {2, 3, 4}
    await node.upload([2, 3, 4])
    assert node.read() == DATA


async def test_a_program_reads_anywhere_and_only_with_the_right_key(node: Node) -> None:
    await node.upload()
    held = HeldFiles(node.files.disk, [FILE.manifest])
    (reader,) = held.readers([KEY])
    for offset, count in ((0, 0), (MIB - 1, 2), (5, 2 * MIB), (4 * MIB, 100), (len(DATA) - 1, 9), (len(DATA) + 1, 1)):
        assert reader.read(offset, count) == DATA[offset : offset + count]
    for keys in ([b"x" * 32], [b""], [KEY[:16]], [], [KEY, KEY]):
        with pytest.raises(Refused):
            held.readers(keys)
    assert not held.damaged


async def test_a_late_chunk_that_its_owner_spoiled_does_not_end_the_run(node: Node) -> None:
    chunks = [FILE.chunk(0), FileCipher(b"x" * 32).seal(1, b"spoiled")]
    hashes = FILE.manifest.packed[9:41] + FileCipher(b"x" * 32).hashes(1, b"spoiled")[1]
    manifest = Manifest.of(MIB + 7, hashes, sealed=True)
    await node.files.begin_upload(manifest, ALICE)
    for index, chunk in enumerate(chunks):
        await node.files.upload_chunk(manifest.id, index, chunk)
    (reader,) = HeldFiles(node.files.disk, [manifest]).readers([KEY])
    assert reader.read(MIB - 1, 8) == DATA[MIB - 1 : MIB] + bytes(7)


# ---- room and time. Of the 64 MiB, accounts have 60 and strangers 4.


async def test_what_a_task_names_outlasts_any_need_for_room(node: Node) -> None:
    named, other = await node.reserve(1, 14, ALICE), await node.reserve(2, 14, ALICE)
    with pytest.raises(NoSpace, match="no disk space for your file"):  # both were just uploaded
        await node.reserve(3, 14, ALICE)
    node.needed.add(named)
    node.time_ms += 3 * MINUTE
    newest = await node.reserve(3, 14, ALICE)
    assert await node.has(named, other, newest) == [True, False, True]


async def test_uploads_cannot_keep_out_what_a_task_needs_but_other_tasks_can(node: Node) -> None:
    uploads = [await node.reserve(number, mib, bytes([number]) * 20) for number, mib in ((1, 28), (2, 15), (3, 8))]
    with pytest.raises(NoSpace):
        await node.reserve(4, 30, ALICE)
    node.needed |= {uploads[0], TASK}
    result = await node.reserve(4, 20, ALICE, TASK)
    assert await node.has(*uploads, result) == [True, False, True, True]
    with pytest.raises(NoSpace, match="no disk space"):
        await node.reserve(5, 13, BOB, b"another task")
    assert await node.has(uploads[2]) == [True], "nothing is evicted in vain"


async def test_the_answers_of_a_pack_are_kept_beyond_the_quota_and_meanwhile_no_more_are_given(node: Node) -> None:
    node.needed |= {TASK, b"pack"}
    await node.reserve(1, 50, ALICE, TASK)
    assert node.files.has_room_for_answers()
    answers = await node.reserve(2, 30, ALICE, b"pack")
    assert (await node.has(answers), node.files.has_room_for_answers()) == ([True], False)
    node.needed.remove(b"pack")
    assert node.files.has_room_for_answers()


async def test_two_uploads_are_not_promised_the_same_disk(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(node.files.disk, "free_bytes", lambda: DISK_RESERVE + 10 * MIB)
    first = await node.reserve(1, 6, ALICE)
    with pytest.raises(NoSpace, match="disk has space for 4,194,304 of"):
        await node.reserve(2, 6, BOB)
    assert await node.has(await node.reserve(2, 6, BOB, TASK), first) == [True, False]


async def test_unneeded_files_go_early_when_the_ledger_needs_the_disk(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    named = await node.reserve(1, 1, ALICE)
    await node.upload()
    newer = await node.reserve(2, 1, ALICE)
    node.needed.add(named)
    node.time_ms += 3 * MINUTE
    monkeypatch.setattr(node.files.disk, "free_bytes", lambda: DISK_RESERVE - MIB)
    node.files.sweep(keep_results_ms=HOUR)
    assert await node.has(named, ID, newer) == [True, False, True]


async def test_many_small_idle_files_give_way_to_a_large_one(node: Node) -> None:
    small = [await node.reserve(number, 5, bytes([number]) * 20) for number in range(1, 11)]
    node.time_ms += 3 * MINUTE
    with pytest.raises(NoSpace):
        await node.reserve(99, 19, ALICE)
    node.time_ms += HOUR
    await node.reserve(99, 19, ALICE)
    assert await node.has(*small) == [False] * 2 + [True] * 8


async def test_strangers_take_nothing_from_accounts_and_an_account_takes_its_file_over(node: Node) -> None:
    owned = await node.reserve(1, 20, ALICE)
    node.time_ms += DAY
    with pytest.raises(NoSpace, match="without a deposit"):
        await node.reserve(2, 5, "a stranger")
    claimed = await node.reserve(3, 3, "a stranger")
    node.files.task_opened(claimed, BOB)
    node.restart()
    await node.reserve(4, 3, "a stranger")
    assert await node.has(owned, claimed) == [True, True]


async def test_a_disk_below_the_quota_keeps_its_reserve(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    await node.upload()
    monkeypatch.setattr(node.files.disk, "free_bytes", lambda: DISK_RESERVE + MIB)
    node.time_ms += 2 * HOUR
    with pytest.raises(NoSpace, match="disk has space for"):
        await node.reserve(1, 6, BOB)
    assert await node.has(ID) == [True], "nothing is evicted in vain"
    await node.reserve(1, 4, BOB)
    assert await node.has(ID) == [False]


async def test_a_file_is_kept_for_a_week_and_a_result_as_long_as_its_task(node: Node) -> None:
    unused, named = await node.reserve(1, 1, ALICE), await node.reserve(2, 1, ALICE)
    replaced, result = await node.reserve(3, 1, ALICE, TASK), await node.reserve(4, 1, ALICE, TASK)
    node.needed |= {named, TASK}

    async def after(ms: int) -> list[bool]:
        node.time_ms += ms
        node.files.sweep(keep_results_ms=HOUR)
        return await node.has(unused, named, replaced, result)

    assert await after(7 * DAY - 1) == [True, True, False, True]
    assert await after(2) == [False, True, False, True]
    node.needed.clear()
    assert await after(HOUR + 1) == [False, True, False, False]
    node.files.close()
    node.restart()
    assert await after(7 * DAY) == [False] * 4


# ---- from other nodes


class Others:
    """Other servers, numbered as they are added."""

    def __init__(self, node: Node, stack: AsyncExitStack) -> None:
        self._node, self._stack, self.urls = node, stack, list[str]()
        self.http = PeerHttp()
        stack.push_async_callback(self.http.close)

    async def serve(self, app: Any) -> str:
        port = free_port()
        self._stack.push_async_callback((await WebServer.start(port, app)).stop, at_once=True)
        self.urls.append(f"http://127.0.0.1:{port}")
        return self.urls[-1]

    async def holder(self, chunks: Iterable[int] = range(5), lie: Lie | None = None) -> str:
        holder, app = Node(self._node.folder.with_name(str(len(self.urls)))), FastAPI()
        await holder.upload(chunks)
        app.include_router(router(holder.files))
        install(app)
        return await self.serve(FileFaults(app, lambda: lie))

    async def fetch(self, size: int = len(DATA)) -> bytes:
        node: Any = self._node
        downloads, servers = Downloads(node.files, self.http, self.urls.__getitem__, node), range(len(self.urls))
        await downloads.complete(await downloads.begin(ID, size, servers, ALICE), servers)
        return self._node.read()


@pytest.fixture
async def others(node: Node) -> AsyncIterator[Others]:
    async with AsyncExitStack() as stack:
        yield Others(node, stack)


@pytest.mark.parametrize("lie", [Lie.LOST_CHUNK, Lie.WRONG_CHUNK])
async def test_a_lost_or_wrong_chunk_comes_from_another_holder(others: Others, lie: Lie) -> None:
    await others.holder(lie=lie)
    with pytest.raises(Unavailable, match=r"1 chunks of file .* cannot be had"):
        await others.fetch()
    await others.holder([0])
    assert await others.fetch() == DATA


async def test_holders_that_are_dead_silent_or_incomplete_do_not_hold_the_others_up(
    others: Others, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def silent(_: Any, receive: Any, __: Any) -> None:
        while (await receive())["type"] != "http.disconnect":
            pass

    monkeypatch.setattr("edgora.node.data.downloads.SILENCE_S", 3_600)
    others.urls.append(f"http://127.0.0.1:{free_port()}")
    await others.holder([0, 1, 2])
    await others.serve(silent)
    await others.holder([])
    await others.holder([3, 4])
    assert await others.fetch() == DATA


async def test_a_holder_that_is_back_is_asked_again_while_another_sends_slowly(node: Node) -> None:
    back_ms = node.time_ms + 20_000

    async def get(url: str, path: str, *_: object) -> bytes:
        index = int(path.rpartition("/")[2])
        if url == "0" and node.time_ms < back_ms:
            raise Unavailable("it reboots")
        if url == "1":
            if node.time_ms >= back_ms:
                await asyncio.Event().wait()
            node.time_ms += 30_000
        return FILE.chunk(index)

    file = await node.files.begin(FILE.manifest, ALICE, TASK)
    await Downloads(node.files, SimpleNamespace(get=get), str, node).complete(file, [0, 1])
    assert node.read() == DATA


async def test_a_file_of_another_size_than_the_offers_is_not_stored(others: Others, node: Node) -> None:
    await others.holder()
    with pytest.raises(Unavailable, match="bytes, not 5"):
        await others.fetch(size=5)
    assert await node.has(ID) == [False]


async def test_an_executor_waits_for_an_owner_who_is_uploading(others: Others, node: Node) -> None:
    await node.upload([0])
    assert (await asyncio.gather(others.fetch(), node.upload()))[0] == DATA


async def test_a_server_cannot_send_us_elsewhere_or_flood_us(others: Others) -> None:
    elsewhere = await others.serve(Response(b"right"))
    assert await others.http.get(elsewhere, "/v1/x", 5, 600) == b"right"
    for url, reason in (
        (await others.serve(RedirectResponse(elsewhere)), "refuses"),
        (await others.serve(Response(bytes(MIB))), "more than 5 bytes"),
        (f"{elsewhere}/admin?ignored=", "no usable URL"),
        ("ftp://127.0.0.1", "no usable URL"),
    ):
        with pytest.raises(Unavailable, match=reason):
            await others.http.get(url, "/v1/x", 5, 600)


# ---- seeded schedules of all these faults together


class SimulatedHolder:
    """A node that gives what its real disk has, unless the schedule says otherwise. It stands in for HTTP."""

    def __init__(self, node: Node, rng: random.Random) -> None:
        self.node, self._rng = node, rng
        self.lost, self.wrong = (set(rng.sample(range(5), rng.choice((0, 0, 1, 3)))) for _ in range(2))

    async def get(self, path: str) -> bytes:
        for _ in range(self._rng.randrange(20)):
            await asyncio.sleep(0)
        if path.endswith("manifest"):
            return FILE.manifest.packed
        first, _, count = path.rpartition("/")[2].partition("?count=")
        run = list(itertools.takewhile(lambda at: at not in self.lost, range(int(first), 5)[: int(count or 1)]))
        if not run:
            raise Conflict("it lacks that part")
        chunks = FILE.manifest.cut(run[0], await self.node.files.read_chunk(ID, run[0], len(run)))
        return b"".join(bytes(len(chunk)) if index in self.wrong else chunk for index, chunk in chunks.items())


@pytest.mark.parametrize(
    "seed", [*range(3), *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(3, sized(6, 20)))]
)
async def test_through_any_faults_a_file_is_whole_exactly_if_each_chunk_could_be_had(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    rng, node = random.Random(seed), Node(tmp_path / "own")
    holders, available = [SimulatedHolder(Node(tmp_path / str(number)), rng) for number in range(3)], set[int]()
    for holder in holders:
        chunks = set(rng.sample(range(5), rng.randint(2, 5)))
        await holder.node.upload(chunks)
        if rng.random() < 0.3:
            holder.node.damage(damaged := rng.choice(sorted(chunks)))
            chunks.remove(damaged)
        available |= chunks - holder.lost - holder.wrong
    http: Any = SimpleNamespace(get=lambda url, path, *_: holders[int(url)].get(path))

    async def fetch(writes_that_fit: int) -> None:
        """After so many chunks the disk takes half of one, and is then full."""
        me: Any = node
        downloads, writes, write = Downloads(node.files, http, str, me), itertools.count(), node.files.disk.write

        def write_until_full(manifest: Manifest, index: int, chunk: bytes) -> None:
            fits = next(writes) < writes_that_fit
            write(manifest, index, chunk if fits else chunk[: len(chunk) // 2])
            if not fits:
                raise OSError(errno.ENOSPC, "No space left on device")

        with monkeypatch.context() as patch:
            patch.setattr(node.files.disk, "write", write_until_full)
            await downloads.complete(await downloads.begin(ID, len(DATA), range(3), ALICE), range(3))

    for _ in range(2):
        with suppress(Unavailable):
            await fetch(writes_that_fit=rng.randrange(3))
        if rng.random() < 0.5:  # a kill: only the disk remains
            node.files.close()
            node.restart()
    with suppress(Unavailable):
        await fetch(writes_that_fit=100)
    file = await node.files.get(ID)
    assert (file.missing, file.complete) == (set(range(5)) - available, len(available) == 5)
    await node.upload(sorted(file.missing))
    assert node.read() == DATA
