"""Four consensus processes of the product, their links over TLS, their clients over Unix sockets."""

import asyncio
import contextlib
import errno
import signal
import sqlite3
import stat
import sys
from collections.abc import AsyncIterator
from contextlib import closing
from pathlib import Path
from unittest import mock

import pytest

from edgora.adapters.disk.sqlite_store import SqliteReader, SqliteStore
from edgora.adapters.net.loopback import free_port
from edgora.crypto.sign import SigningKey
from edgora.node import consensus_app
from edgora.node import consensus_app as consensus
from edgora.node.consensus.link import SocketConsensus
from edgora.wire.consortium.genesis import LinkEndpoint
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import Unavailable
from edgora.wire.ledger.blocks import Kind, SignedTx, Tx, tx_hash
from edgora.wire.market.transactions import Cancel
from support.platforms.consortium import Consortium, Wires, write_files

LIMIT_S = 800


class Processes:
    """`python -m edgora.node.consensus_app` once a validator."""

    def __init__(self, folder: Path, consortium: Consortium, files: list[Path]) -> None:
        self.folder = folder
        self.consortium = consortium
        self.files = files
        self.running: dict[int, asyncio.subprocess.Process] = {}
        self.links: dict[int, SocketConsensus] = {}

    async def start(self, index: int) -> None:
        self.running[index] = await asyncio.create_subprocess_exec(
            sys.executable,
            "-m",
            "edgora.node.consensus_app",
            "--config",
            str(self.files[index]),
            stderr=asyncio.subprocess.PIPE,
        )

    async def end(self, index: int, number: signal.Signals) -> tuple[int, str]:
        process = self.running.pop(index)
        process.send_signal(number)
        return await self.ended(process)

    @staticmethod
    async def ended(process: asyncio.subprocess.Process) -> tuple[int, str]:
        async with asyncio.timeout(LIMIT_S):
            _, said = await process.communicate()
        assert process.returncode is not None
        return process.returncode, said.decode()

    async def link(self, index: int) -> SocketConsensus:
        if index not in self.links:
            self.links[index] = await SocketConsensus.open(self.folder / f"s{index}.sock")
        return self.links[index]

    async def close(self) -> None:
        for link in self.links.values():
            await link.close()
        for process in self.running.values():
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await process.communicate()

    def cancel(self, seq: int) -> tuple[SignedTx, bytes]:
        """A CANCEL of a task that is not there, by validator 0: executed, refused by the market, in the ledger."""
        key = self.consortium.signing[0]
        tx = Tx(Kind.CANCEL, key.address, 0, seq, 4_000, encode(Cancel(bytes(32))))
        digest = tx_hash(tx, self.consortium.domain)
        return SignedTx(tx, key.sign(digest)), digest

    async def commit(self, index: int, seq: int) -> tuple[int, int]:
        """Submit to a node until it admits, wait until it has stored the block; (height, index)."""
        link = await self.link(index)
        tx, digest = self.cancel(seq)
        async with asyncio.timeout(LIMIT_S):
            while True:
                if self.running[index].returncode is not None:
                    raise AssertionError(await self.ended(self.running[index]))
                with contextlib.suppress(Unavailable):
                    admission = await link.submit(tx, digest)
                    assert admission.admitted or admission.reason == "DUPLICATE", admission
                    break
        path = self.folder / f"data{index}" / "blocks.sqlite"
        with SqliteReader(path, self.consortium.genesis.id) as reader:
            async with asyncio.timeout(LIMIT_S):
                async for _ in link.heights():
                    place = reader.place_of(digest)
                    if place is not None:
                        return place
        raise AssertionError


@pytest.fixture
async def processes(tmp_path: Path) -> AsyncIterator[Processes]:
    consortium = Consortium(4, timeout_ms=1_000)
    wires = Wires(consortium, "tls")
    await wires.reserve()
    made = Processes(tmp_path, consortium, write_files(consortium, tmp_path, wires.endpoints))
    for index in range(4):
        await made.start(index)
    yield made
    await made.close()


async def test_four_processes_commit_through_their_sockets_and_survive_kills(processes: Processes) -> None:
    for seq in range(8):
        await processes.commit(seq % 4, seq)
    mode = stat.S_IMODE((processes.folder / "s0.sock").stat().st_mode)
    assert mode == 0o600

    # A data directory serves one process.
    second = await asyncio.create_subprocess_exec(
        sys.executable,
        "-m",
        "edgora.node.consensus_app",
        "--config",
        str(processes.files[0]),
        stderr=asyncio.subprocess.PIPE,
    )
    status, said = await processes.ended(second)
    assert status == 2
    assert f"in use by process {processes.running[0].pid}" in said
    assert "never copy a data directory" in said

    # API processes ask each other through both processes.
    async def answer(server: int, request: bytes) -> bytes:
        return bytes((server,)) + request

    async def ask(request: bytes) -> bytes:
        async with asyncio.timeout(LIMIT_S):
            while True:
                with contextlib.suppress(Unavailable):  # a quorum does not wait for the link between these two
                    return await (await processes.link(1)).call(2, request, 5_000)
                await asyncio.sleep(0.01)

    (await processes.link(2)).serve(answer)
    assert await ask(b"hello") == b"\x01hello"
    with pytest.raises(Unavailable):
        await (await processes.link(1)).call(3, b"nobody serves there", 5_000)

    # One is killed without warning; the rest goes on; it comes back under the same link and catches up.
    assert (await processes.end(2, signal.SIGKILL))[0] == -signal.SIGKILL
    await processes.commit(1, 8)
    await processes.start(2)
    await processes.commit(2, 9)
    assert await ask(b"again") == b"\x01again"

    # The heights of a link go on over the restart, and all agree on what was committed.
    top = min([(await (await processes.link(i)).status()).executed_height for i in range(4)])
    hashes = set()
    for index in range(4):
        with SqliteReader(
            processes.folder / f"data{index}" / "blocks.sqlite", processes.consortium.genesis.id
        ) as reader:
            hashes.add(tuple(header.hash for header in reader.headers(1, top)))
    assert len(hashes) == 1

    # A clean stop says nothing and leaves no socket.
    status, said = await processes.end(3, signal.SIGTERM)
    assert (status, [line for line in said.splitlines() if "ERROR" in line or "Traceback" in line]) == (0, [])
    assert not (processes.folder / "s3.sock").exists()


@pytest.mark.parametrize(
    ("broken", "why"),
    [
        ("index = 9", "index"),
        ('signer_key_file = "link1.key"', "signing key is of"),
        ('link_key_file = "signer1.key"', "link key is not the one"),
        ('genesis_file = "missing.bin"', "missing.bin cannot be read"),
        ("surprise = 1", "surprise"),
        ("require_log = true", "has no log"),
    ],
)
def test_settings_that_cannot_work_are_refused_by_name(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], broken: str, why: str
) -> None:
    consortium = Consortium(4)
    file = write_files(consortium, tmp_path, [LinkEndpoint("127.0.0.1", free_port()) for _ in range(4)])[1]
    name = broken.split(" ", 1)[0]
    lines = [line for line in file.read_text().splitlines() if not line.startswith(name + " ")]
    file.write_text("\n".join([*lines, broken]))
    monkeypatch.setattr(sys, "argv", ["consensus", "--config", str(file)])
    status = consensus.main()
    said = capsys.readouterr().err
    assert status == 2, "a service manager must not start it again and again"
    assert why in said
    assert SigningKey.derived("validator 1").secret.hex() not in said


@pytest.mark.parametrize(
    ("change", "why", "expected"),
    [
        ("PRAGMA user_version = 2", "schema version 2", 2),
        ("UPDATE meta SET value = x'00'", "another genesis", 2),
        ("DROP TABLE meta", "no such table", 2),
        ("", "No space left", 1),
    ],
)
def test_a_start_exits_with_2_unless_the_next_one_may_succeed(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    change: str,
    why: str,
    expected: int,
) -> None:
    consortium = Consortium(4)
    file = write_files(consortium, tmp_path, [LinkEndpoint("127.0.0.1", free_port()) for _ in range(4)])[1]
    store = Path(consensus_app.read_config(file).data_dir, "blocks.sqlite")
    store.parent.mkdir(exist_ok=True)
    SqliteStore(store, consortium.genesis.id).close()
    with closing(sqlite3.connect(store)) as database:
        database.executescript(change)
    if not change:
        full_disk = mock.Mock(side_effect=OSError(errno.ENOSPC, "No space left on device"))
        monkeypatch.setattr("edgora.adapters.disk.sqlite_store.open_database", full_disk)
    assert consensus_app.main(arguments=["--config", str(file)]) == expected
    assert why in capsys.readouterr().err
