"""The Unix socket between the processes of a node: what one half says is what the other hears, also over restarts."""

import asyncio
import stat
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from edgora.node.consensus.link import ConsensusSocket, SocketConsensus
from edgora.ports.consensus import Admission, ConsensusStatus, PeerHandler, VoterView
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import NotFound, Refused, Unavailable
from edgora.wire.ledger.blocks import SignedTx, Tx

STATUS = ConsensusStatus(
    epoch=0,
    view=3,
    view_active=True,
    primary=3,
    own_index=1,
    validators=4,
    quorum=3,
    committed_height=12,
    committed_hash=keccak(b"h"),
    executed_height=12,
    header_time_ms=5,
    stable_checkpoint=8,
    pool_txs=2,
    waiting="PREPARING",
    waiting_since_ms=7,
    next_height=13,
    votes=2,
    timeout_ms=1_000,
    view_changes=3,
    alarm=None,
    voters=(VoterView(0, bytes(20), True, 4, 12, 3, False),),
)


def signed(seq: int) -> tuple[SignedTx, bytes]:
    tx = SignedTx(Tx(9, bytes(20), 0, seq, 99, b"payload"), bytes(65))
    return tx, keccak(bytes((seq,)))


class FakeConsensus:
    """Answers as told."""

    def __init__(self) -> None:
        self.submitted: list[tuple[SignedTx, bytes]] = []
        self.height = 5
        self.moved = asyncio.Event()
        self.handler: PeerHandler | None = None
        self.free = asyncio.Event()
        self.free.set()
        self.asked = asyncio.Event()

    async def submit(self, tx: SignedTx, tx_hash: bytes) -> Admission:
        self.submitted.append((tx, tx_hash))
        if tx.tx.seq == 99:
            raise Unavailable("consensus has stopped here")
        return Admission(admitted=tx.tx.seq != 1, reason="LANE_GAP" if tx.tx.seq == 1 else "")

    async def status(self) -> ConsensusStatus:
        return STATUS

    async def heights(self) -> AsyncIterator[int]:
        while True:
            yield self.height
            self.moved.clear()
            await self.moved.wait()

    async def call(self, server: int, request: bytes, timeout_ms: int) -> bytes:
        self.asked.set()
        await self.free.wait()
        if server == 9:
            raise Unavailable("server 9 is not connected")
        return b"%d %d " % (server, timeout_ms) + request

    def serve(self, handler: PeerHandler) -> None:
        self.handler = handler


class Halves:
    def __init__(self, path: Path) -> None:
        self.path = path
        self.consensus = FakeConsensus()
        self.socket = ConsensusSocket(self.consensus, path)

    async def restart(self) -> None:
        await self.socket.stop()
        self.socket = ConsensusSocket(self.consensus, self.path)
        await self.socket.start()


@pytest.fixture
async def halves(socket_folder: Path) -> AsyncIterator[Halves]:
    made = Halves(socket_folder / "c.sock")
    await made.socket.start()
    yield made
    await made.socket.stop()


@pytest.fixture
async def link(halves: Halves) -> AsyncIterator[SocketConsensus]:
    opened = await SocketConsensus.open(halves.path)
    yield opened
    await opened.close()


async def test_transactions_and_their_fate(halves: Halves, link: SocketConsensus) -> None:
    results = await asyncio.gather(*(link.submit(*signed(seq)) for seq in (0, 1, 2)))
    assert list(results) == [Admission(True), Admission(False, "LANE_GAP"), Admission(True)]
    assert sorted(halves.consensus.submitted, key=lambda s: s[0].tx.seq) == [signed(seq) for seq in (0, 1, 2)]
    with pytest.raises(Unavailable, match="has stopped"):
        await link.submit(*signed(99))


async def test_many_large_transactions_at_once_need_not_fit_one_frame(halves: Halves, link: SocketConsensus) -> None:
    large = [SignedTx(Tx(9, bytes(20), 0, 1_000 + seq, 99, bytes(16_000)), bytes(65)) for seq in range(600)]
    results = await asyncio.gather(*(link.submit(tx, keccak(b"%d" % tx.tx.seq)) for tx in large))
    assert set(results) == {Admission(True)}
    assert [tx for tx, _ in halves.consensus.submitted] == large


async def test_who_submits_hears_of_the_end_of_the_link(socket_folder: Path) -> None:
    link = await SocketConsensus.open(socket_folder / "nobody.sock")
    waiting = [asyncio.ensure_future(link.submit(*signed(seq))) for seq in (0, 1)]
    await asyncio.sleep(0)
    await link.close()
    for submission in waiting:
        with pytest.raises(Unavailable, match="closed"):
            await asyncio.wait_for(submission, 200)


async def test_status_comes_whole(link: SocketConsensus) -> None:
    assert await link.status() == STATUS


async def test_a_long_path_is_taken_from_the_working_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    deep = tmp_path / ("d" * 110)
    deep.mkdir()
    halves = Halves(deep / "c.sock")
    with pytest.raises(Refused, match="too long") as refused:
        await halves.socket.start()
    assert "shorter path" in (refused.value.fix or "")
    monkeypatch.chdir(deep)
    await halves.socket.start()
    link = await SocketConsensus.open(halves.path)
    assert await link.status() == STATUS
    await link.close()
    await halves.socket.stop()


async def test_an_unforeseen_error_is_an_answer_too(halves: Halves, link: SocketConsensus) -> None:
    async def fail() -> ConsensusStatus:
        raise KeyError("new code")

    halves.consensus.status = fail
    with pytest.raises(Unavailable, match="KeyError"):
        await asyncio.wait_for(link.status(), 200)


async def test_calls_go_out_and_refusals_come_back(link: SocketConsensus) -> None:
    assert await link.call(2, b"x" * 2**20, 700) == b"2 700 " + b"x" * 2**20
    with pytest.raises(Unavailable, match="server 9"):
        await link.call(9, b"", 700)


async def test_other_nodes_are_answered_by_the_api_half(halves: Halves, link: SocketConsensus) -> None:
    async def answer(server: int, request: bytes) -> bytes:
        if request == b"missing":
            raise NotFound("no such module")
        return bytes((server,)) + request

    link.serve(answer)
    await link.status()  # whatever was said before is heard before
    assert halves.consensus.handler is not None
    assert await halves.consensus.handler(3, b"hi") == b"\x03hi"
    with pytest.raises(Unavailable, match="no such module"):
        await halves.consensus.handler(3, b"missing")


async def test_heights_are_the_newest_and_go_on_after_a_restart(halves: Halves, link: SocketConsensus) -> None:
    heights = link.heights()
    assert await anext(heights) == 5
    following = asyncio.ensure_future(anext(heights))
    halves.consensus.height = 8
    halves.consensus.moved.set()
    assert await asyncio.wait_for(following, 200) == 8
    following = asyncio.ensure_future(anext(heights))
    halves.consensus.height = 9
    await halves.restart()
    assert await asyncio.wait_for(following, 200) == 9


async def test_requests_under_way_fail_as_unknown_when_consensus_restarts(
    halves: Halves, link: SocketConsensus
) -> None:
    halves.consensus.free.clear()
    call = asyncio.ensure_future(link.call(2, b"", 60_000))
    await asyncio.wait_for(halves.consensus.asked.wait(), 200)
    await halves.restart()
    with pytest.raises(Unavailable, match="unknown"):
        await asyncio.wait_for(call, 200)
    halves.consensus.free.set()
    assert await link.call(2, b"", 1) == b"2 1 "


async def test_the_handler_is_announced_again_after_a_restart(halves: Halves, link: SocketConsensus) -> None:
    async def answer(server: int, request: bytes) -> bytes:
        return request

    link.serve(answer)
    await link.status()
    halves.consensus.handler = None
    await halves.restart()
    await link.status()
    assert halves.consensus.handler is not None
    assert await halves.consensus.handler(0, b"still here") == b"still here"


async def test_without_an_api_half_the_caller_is_told(halves: Halves) -> None:
    link = await SocketConsensus.open(halves.path)
    link.serve(lambda server, request: asyncio.sleep(0, request))
    await link.status()
    handler = halves.consensus.handler
    assert handler is not None
    await link.close()
    with pytest.raises(Unavailable):
        await asyncio.wait_for(handler(0, b""), 200)


async def test_a_reader_hears_of_the_end(link: SocketConsensus) -> None:
    heights = link.heights()
    assert await anext(heights) == 5
    following = asyncio.ensure_future(anext(heights))
    await asyncio.sleep(0)
    await link.close()
    with pytest.raises(Unavailable, match="closed"):
        await asyncio.wait_for(following, 200)


@pytest.mark.parametrize("raw", [b"\xff\xff\xff\xff", b"\x00\x00\x00\x01\xc1", b"\x00\x00\x00\x03\x92\x2a\x00"])
async def test_rubbish_on_the_socket_ends_that_connection_only(
    halves: Halves, link: SocketConsensus, raw: bytes
) -> None:
    reader, writer = await asyncio.open_unix_connection(halves.path)
    writer.write(raw)
    while await reader.read(1000):
        pass
    writer.close()
    assert await link.status() == STATUS


async def test_only_our_user_may_open_the_socket_and_a_dead_one_is_replaced(halves: Halves) -> None:
    assert stat.S_IMODE(halves.path.stat().st_mode) == 0o600
    await halves.restart()
    assert halves.path.is_socket()
    await halves.socket.stop()
    assert not halves.path.exists()


async def test_nobody_there_is_unavailable(socket_folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("edgora.node.consensus.link.api_end._CONNECT_S", 0.05)
    link = await SocketConsensus.open(socket_folder / "missing.sock")
    with pytest.raises(Unavailable, match=r"missing\.sock"):
        await link.status()
    await link.close()
