"""Programs that read files, from the user's disk to the checked result, on a platform as it comes."""

import random
import shutil
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest

from edgora.client import Client, Journal, Wallet
from edgora.client.network.steps import Tell
from edgora.client.programs.program import Program
from edgora.client.programs.results import Result
from edgora.lab.chaos.programs import copy_output, copy_program, find_plaintext
from edgora.node.api.middleware.file_faults import FileFaults
from edgora.ports.faults import Lie
from edgora.wire.errors import Refused
from edgora.wire.market.transactions import LongOffer
from edgora.wire.tasks.files import CHUNK_BYTES as MIB
from virtual import Virtual

MARK = b"nobody but the program may read this"
SIZE = 3 * MIB + 11


@pytest.fixture
def platform() -> Iterator[Virtual]:
    with Virtual() as running:
        yield running


@pytest.fixture
def wallets(platform: Virtual) -> list[Wallet]:
    return platform.funded_all(2, 10**17)


class User:
    """Each run has a new client, which has only the user's keys and journal. Its files go to node 1 first."""

    def __init__(self, platform: Virtual, keys: Wallet, folder: Path) -> None:
        self.platform, self.keys, self.folder = platform, keys, folder
        self.path, self.told = folder / "data.bin", list[Tell]()
        self.write()

    def write(self, mark: bytes = MARK) -> None:
        rng = random.Random(f"{self.folder} {len(self.told)}")
        self.path.write_bytes(b"".join(mark + rng.randbytes(4_096) for _ in range(SIZE // 4_096 + 1))[:SIZE])

    @contextmanager
    def client(self, on_progress: Any = lambda _: None) -> Iterator[Client]:
        def note(tell: Tell) -> None:
            self.told.append(tell)
            on_progress(tell)

        journal, urls = Journal(self.folder / "journal"), self.platform.urls
        try:
            with self.platform.client(self.keys, urls[1:] + urls[:1], journal=journal, on_progress=note) as client:
                yield client
        finally:
            journal.close()

    def run(self, client: Client | None = None, **options: Any) -> Result:
        if client is None:
            with self.client() as new:
                return self.run(new, **options)
        result = client.run(copy_program(self.path, output_bytes=SIZE + 8, **options)).check()
        assert result.stdout == copy_output(self.path.read_bytes())
        return result


@pytest.fixture
def user(platform: Virtual, wallets: list[Wallet], tmp_path: Path) -> User:
    return User(platform, wallets[0], tmp_path)


def make_lie(platform: Virtual, node: int, lie: Lie) -> None:
    hosts, name = platform.simulated.network.hosts, platform.urls[node].removeprefix("http://")
    hosts[name] = node, FileFaults(hosts[name][1], lambda: lie)


def kill(platform: Virtual, node: int) -> None:
    platform.run(platform.simulated.kill(node))


def copies(platform: Virtual, result: Result) -> list[Path]:
    """Where servers keep the run's input file."""
    return list(platform.simulated.folder.glob(f"*/files/{result.ticket.offer.files[0].id.hex()}"))


def with_large_module(user: User, **options: Any) -> Program:
    padding = b"\0\x80\x80\x40" + bytes(MIB)  # a custom section without a name
    return Program(copy_program(user.path).module + padding, bytes(8), files={"data": user.path}, **options)


def assert_nobody_was_fined(platform: Virtual) -> None:
    servers = platform.get("/v1/servers").json()["items"]
    assert [(server["reputation"]["late"], server["reputation"]["disputed"]) for server in servers] == [(0, 0)] * 4


@pytest.mark.slow
def test_one_upload_serves_many_tasks_and_a_change_is_noticed(user: User) -> None:
    assert [user.run().uploaded, user.run().uploaded] == [SIZE, 0]
    user.write()
    assert user.run().uploaded == SIZE


@pytest.mark.slow
def test_no_disk_has_plaintext_and_no_file_passes_through_consensus(
    user: User, monkeypatch: pytest.MonkeyPatch
) -> None:
    platform, carried = user.platform, Counter[str]()
    for consensus in platform.simulated.consensus:

        async def call(server: int, request: bytes, timeout_ms: int, real: Any = consensus.call) -> bytes:
            answer = await real(server, request, timeout_ms)
            carried["bytes"] += len(request) + len(answer)
            return answer

        monkeypatch.setattr(consensus, "call", call)
    with user.client() as client:
        result = client.run(with_large_module(user, verify=True, output_bytes=SIZE + 8))
    assert result.stdout == copy_output(user.path.read_bytes())
    assert len(copies(platform, result)) >= 2
    assert 0 < carried["bytes"] < SIZE // 32
    assert not list(find_plaintext([platform.simulated.folder], MARK))


def test_an_offer_cannot_understate_its_module(user: User, monkeypatch: pytest.MonkeyPatch) -> None:
    honest = LongOffer.of
    monkeypatch.setattr(LongOffer, "of", lambda offer, **given: honest(offer, **given | {"module_bytes": 0}))
    with user.client() as client, pytest.raises(Refused, match=r"the module has \d+ bytes, the offer says 0"):
        client.run(with_large_module(user))


@pytest.mark.slow
def test_a_public_file_is_stored_as_it_is_and_once_for_all(user: User, wallets: list[Wallet], tmp_path: Path) -> None:
    user.write(b"everybody may read this")
    (tmp_path / "other").mkdir()
    other = User(user.platform, wallets[1], tmp_path / "other")
    shutil.copy(user.path, other.path)
    assert [user.run(public=True, source=3).uploaded, other.run(public=True).uploaded] == [SIZE, 0]
    assert list(find_plaintext([user.platform.simulated.folder], b"everybody may read this"))


@pytest.mark.slow
def test_a_folder_of_many_odd_files_is_one_upload(user: User) -> None:
    folder = user.folder / "folder"
    (folder / "empty folder").mkdir(parents=True)
    for number in range(3_000):
        (folder / f"{'-é 漢%$;'[number % 7]}{number}").write_bytes(bytes(number % 3))
    (folder / "data").symlink_to(user.path)
    result = user.run(files={".": folder})
    assert (len(result.ticket.offer.files), result.uploaded) == (1, SIZE + 3_000)


@pytest.mark.slow
def test_a_file_that_is_gone_is_uploaded_again(user: User) -> None:
    with user.client() as client:  # it believes that the source still has the file
        first = user.run(client)
        for path in copies(user.platform, first):
            path.unlink()
        again = user.run(client)
    assert again.cost == first.cost
    assert copies(user.platform, again)


@pytest.mark.slow
def test_an_executor_repairs_its_damaged_copy_from_another_server(user: User) -> None:
    first = user.run(verify=True)
    (own,) = (path for path in copies(user.platform, first) if path.parts[-3] == str(first.servers[0]))
    whole = own.read_bytes()
    own.write_bytes(whole[:-100] + bytes(100))
    assert len(copies(user.platform, first)) > 1
    again = user.run(servers="members")  # as `verify` implies; any other run has another key for the file
    assert (again.attempts, again.uploaded) == (1, 0)
    assert again.servers[0] != first.servers[0] or own.read_bytes()[-100:] == whole[-100:]


@pytest.mark.slow
def test_a_chunk_that_every_disk_has_lost_costs_nothing_and_fines_nobody(user: User) -> None:
    first = user.run()
    for path in copies(user.platform, first):
        path.write_bytes(path.read_bytes()[:-100] + bytes(100))
    assert user.run().cost == first.cost
    assert_nobody_was_fined(user.platform)


@pytest.mark.slow
@pytest.mark.parametrize("lie", [Lie.LOST_CHUNK, Lie.WRONG_CHUNK])
def test_a_result_comes_from_another_holder_if_one_loses_or_falsifies_a_chunk(user: User, lie: Lie) -> None:
    def lie_once_filed(tell: Tell) -> None:
        if tell.stage == "task":
            tasks.append(tell.sentence)
        elif tell.stage in {"done", "final", "certified", "settled"} and not liars:
            filed = user.platform.get(f"/v1/tasks/{tasks[0]}", node=1).json()["result"]
            if filed is not None:
                liars.extend(node for node in range(4) if node != filed["holders"][-1])
            for node in liars:
                make_lie(user.platform, node, lie)

    tasks, liars = list[str](), list[int]()
    with user.client(lie_once_filed) as client:
        user.run(client)
    assert len(liars) == 3


@pytest.mark.slow
def test_after_a_full_disk_in_mid_upload_another_server_takes_the_file(user: User) -> None:
    make_lie(user.platform, 1, Lie.FULL_MID_UPLOAD)
    result = user.run()
    assert result.ticket.offer.source != 1
    assert result.attempts == 1
    assert any("disk is full" in tell.sentence for tell in user.told)


@pytest.mark.slow
def test_a_source_that_dies_after_the_upload_costs_one_more_upload(user: User) -> None:
    def kill_the_source(tell: Tell) -> None:
        if tell.stage == "uploaded" and tell.sentence.startswith(user.platform.urls[1]):
            kill(user.platform, 1)

    with user.client(kill_the_source) as client:
        result = user.run(client)
    assert (result.attempts, result.ticket.offer.source != 1) == (1, True)


@pytest.mark.slow
def test_a_source_that_dies_with_the_task_costs_nothing_more(user: User) -> None:
    first = user.run()

    def kill_the_source(tell: Tell) -> None:
        if tell.stage == "assigned" and not killed:
            killed.append(first.ticket.offer.source)
            kill(user.platform, killed[0])
            held.close()

    killed: list[int] = []
    with ExitStack() as held, user.client(kill_the_source) as client:
        held.enter_context(user.platform.runs_held())
        again = user.run(client)
    assert again.servers[0] not in killed
    assert again.cost <= 2 * first.cost  # another source has another price
