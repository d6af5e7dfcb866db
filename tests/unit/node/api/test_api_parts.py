"""The small parts of the API process: bulk store, journal, settings, audit chains, logs, metrics, names."""

import asyncio
import io
import json
import logging
import threading
from pathlib import Path
from types import SimpleNamespace
from typing import Any, get_args

import pytest

from edgora.adapters.disk.blob_files import BlobFiles
from edgora.adapters.disk.journal_db import JournalDb
from edgora.market.reasons import reason_sentence
from edgora.node.app import main
from edgora.node.data.peers import decode_request
from edgora.node.data.storage import Storage
from edgora.node.duties.adverts import Adverts
from edgora.node.duties.audit_chain import AuditChains
from edgora.node.host.process import read_sealing_key
from edgora.node.host.settings import AdvertSettings, NodeSettings, read_settings
from edgora.node.host.supply import Supply
from edgora.node.view import resources
from edgora.node.view.queries import consensus_sentence
from edgora.ports.blobs import StorageArea
from edgora.ports.consensus import ConsensusStatus, VoterView
from edgora.ports.store import StoredBlock
from edgora.telemetry.logs import JsonFormatter
from edgora.telemetry.metrics import NodeMetrics
from edgora.wire import rest
from edgora.wire.encoding.codec import encode, to_u96, to_u128
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Refused, WireError
from edgora.wire.ledger.blocks import Block, Header, Kind, Receipt, SignedTx, Tx
from edgora.wire.market.events import AccountChanged, RoundClosed, TaskSettled
from edgora.wire.market.transactions import Advert, Code, Reason, TaskState
from edgora.wire.tasks import peer

KEY_A, KEY_B = bytes(32), b"\1" * 32


# ---- bulk ----------------------------------------------------------------------------------------------------------------


def test_bulk_survives_reopening_and_torn_writes_leave_nothing(tmp_path: Path) -> None:
    blobs = BlobFiles(tmp_path)
    blobs.put(StorageArea.INPUTS, KEY_A, b"sealed")
    blobs.put(StorageArea.INPUTS, KEY_A, b"sealed again")
    (tmp_path / "inputs" / "half.part").write_bytes(b"torn")
    again = BlobFiles(tmp_path)
    assert {file.stat().st_mode & 0o077 for file in tmp_path.glob("small.sqlite*")} == {0}
    assert again.get(StorageArea.INPUTS, KEY_A) == b"sealed again"
    assert [(s.key, s.octets) for s in again.all(StorageArea.INPUTS)] == [(KEY_A, 12)]
    assert again.get(StorageArea.RESULTS, KEY_A) is None
    again.delete(StorageArea.INPUTS, KEY_A)
    again.delete(StorageArea.INPUTS, KEY_A)
    assert not again.has(StorageArea.INPUTS, KEY_A)


@pytest.mark.parametrize("sizes", [(10, 10**5), (10**5, 10)])
def test_a_thing_that_changes_its_size_is_there_once(tmp_path: Path, sizes: tuple[int, int]) -> None:
    blobs = BlobFiles(tmp_path)
    for size in sizes:
        blobs.put(StorageArea.INPUTS, KEY_A, bytes(size))
    assert [(s.key, s.octets) for s in blobs.all(StorageArea.INPUTS)] == [(KEY_A, sizes[1])]
    assert blobs.get(StorageArea.INPUTS, KEY_A) == bytes(sizes[1])
    blobs.delete(StorageArea.INPUTS, KEY_A)
    assert blobs.get(StorageArea.INPUTS, KEY_A) is None


def test_old_and_new_blobs_are_read_as_they_are_on_disk(tmp_path: Path) -> None:
    blobs, keys = BlobFiles(tmp_path), [number.to_bytes(32) for number in range(300)]
    for key in keys:
        blobs.put(StorageArea.INPUTS, key, b"first", durable=False)
    for replaced, deleted in zip(keys[1::3], keys[2::3], strict=True):
        blobs.put(StorageArea.INPUTS, replaced, b"second", durable=False)
        blobs.delete(StorageArea.INPUTS, deleted)
    for store in (blobs, BlobFiles(tmp_path)):
        found = [(store.get(StorageArea.INPUTS, key), store.size_of(StorageArea.INPUTS, key)) for key in keys]
        assert found == [(b"first", 5), (b"second", 6), (None, None)] * 100
        assert not store.has(StorageArea.RESULTS, keys[-2])


def test_small_files_of_earlier_releases_are_still_there(tmp_path: Path) -> None:
    (tmp_path / "results").mkdir()
    (tmp_path / "results" / KEY_B.hex()).write_bytes(b"old")
    blobs = BlobFiles(tmp_path)
    assert blobs.get(StorageArea.RESULTS, KEY_B) == b"old"
    assert [(s.key, s.octets) for s in blobs.all(StorageArea.RESULTS)] == [(KEY_B, 3)]


class SlowDisk(BlobFiles):
    """Writes nothing before it is told to."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.goes_on = threading.Event()

    def put(self, room: StorageArea, key: bytes, data: bytes, *, durable: bool = True) -> None:
        assert self.goes_on.wait(200)
        super().put(room, key, data, durable=durable)


async def test_an_upload_that_is_given_up_takes_no_room_of_a_file_that_is_not_there(tmp_path: Path) -> None:
    disk = SlowDisk(tmp_path)
    tasks = SimpleNamespace(peek=lambda _: None)
    follower = SimpleNamespace(archive=SimpleNamespace(tasks=tasks), listen=lambda _: None)
    storage = Storage(SimpleNamespace(follower=follower), disk, dict.fromkeys(StorageArea, 10**6), lambda: 2**40)
    keys = [bytes((number,)) * 32 for number in range(3)]
    puts = [asyncio.ensure_future(storage.put(StorageArea.LOGS, key, bytes(10**5), b"owner")) for key in keys]
    await asyncio.sleep(0)
    for given_up in puts[:2]:  # one is being written, one waits for it
        given_up.cancel()
    disk.goes_on.set()
    await asyncio.gather(*puts, return_exceptions=True)
    assert all(storage.has(StorageArea.LOGS, key) for key in keys)


def test_the_journal_keeps_what_was_put(tmp_path: Path) -> None:
    journal = JournalDb(tmp_path / "journal.sqlite")
    journal.put("a", b"1")
    journal.put("a", b"2")
    journal.close()
    assert JournalDb(tmp_path / "journal.sqlite").get("a") == b"2"
    assert JournalDb(None).get("a") is None


# ---- audit chains --------------------------------------------------------------------------------------------------------


def test_audit_chains_come_back_from_the_journal_and_outlive_a_renewal() -> None:
    journal = JournalDb(None)
    chains = AuditChains(journal, length=8)
    tip = chains.tip
    first = chains.preimage(tip)
    assert first is not None
    assert keccak(first) == tip
    again = AuditChains(journal, length=8)
    assert again.tip == tip
    assert again.preimage(first) == chains.preimage(first)
    again.renew()
    assert again.tip != tip
    assert again.preimage(tip) == first, "the old chain serves until the ledger has the new tip"
    assert again.draws_left(tip) == 8
    assert not again.newest_has(tip)
    assert again.newest_has(again.tip)
    assert AuditChains(journal, length=8).tip == again.tip
    assert again.preimage(bytes(32)) is None
    assert again.draws_left(bytes(32)) == 0


# ---- settings, logs ------------------------------------------------------------------------------------------------------


def test_settings_come_from_file_then_environment_then_arguments(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "node.toml"
    file.write_text("index = 2\nlisten_port = 1\n[advert]\nspeed = 5\nask = 3\n")
    monkeypatch.setenv("EDGORA_ADVERT__ASK", "7")
    monkeypatch.setenv("EDGORA_LISTEN_PORT", "2")
    found = read_settings(file, listen_port=3)
    assert (found.index, found.listen_port, found.advert.speed, found.advert.ask) == (2, 3, 5, 7)
    assert found.listen_host == "127.0.0.1"


@pytest.mark.parametrize(
    ("settings", "field"),
    [
        ({"nonsense": 1}, "nonsense"),
        ({"advert": {"speed": 0}}, "advert.speed"),
        ({"index": "two"}, "index"),
        ({"public_url": "node0"}, "public_url"),
        ({"contract_code_hash": "the hash"}, "contract_code_hash"),
        ({"limits": {"disk_octets": 100 * 2**20}}, "limits.disk_octets"),
        ({"limits": {"traffic_octets": 2**26}}, "limits.traffic_octets"),
    ],
)
def test_a_setting_at_fault_is_named_with_its_value_and_a_fix(settings: dict[str, object], field: str) -> None:
    with pytest.raises(Refused) as refused:
        read_settings(None, **settings)
    assert refused.value.field == field
    value = next(iter(settings.values()))
    value = next(iter(value.values())) if isinstance(value, dict) else value
    assert repr(value) in refused.value.detail or field == "nonsense"
    assert refused.value.fix


@pytest.mark.parametrize("text", ["index = = 1", "index = \u201c1\u201d"])
def test_a_settings_file_that_is_no_toml_is_refused_with_its_line(tmp_path: Path, text: str) -> None:
    (tmp_path / "node.toml").write_text(text)
    with pytest.raises(Refused, match="line 1"):
        read_settings(tmp_path / "node.toml")


@pytest.mark.parametrize("form", ['["{}", "{}"]', "{},{}", " {}/, {} ", '["{}"] {}', '["{}"] ["{}"] []'])
def test_origins_are_a_json_list_or_have_commas(monkeypatch: pytest.MonkeyPatch, form: str) -> None:
    monkeypatch.setenv("EDGORA_CORS_ORIGINS", form.format("http://[::1]:8080", "https://App.example:443"))
    assert read_settings().cors_origins == ("http://[::1]:8080", "https://app.example")
    for bad in ("localhost:3000", "http://localhost/app", "http://*.example"):
        monkeypatch.setenv("EDGORA_CORS_ORIGINS", form.format("http://localhost", bad))
        with pytest.raises(Refused, match="EDGORA_CORS_ORIGINS") as refused:
            read_settings()
        assert bad in refused.value.detail


def test_a_damaged_key_file_is_named(tmp_path: Path) -> None:
    (tmp_path / "sealing.1.pem").write_text("-----BEGIN")
    with pytest.raises(Refused, match=r"sealing_key_file: .*sealing\.1\.pem"):
        read_sealing_key(tmp_path / "sealing.1.pem", "sealing_key_file")


def test_either_half_is_chosen_before_or_after_its_options(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    nothing = str(tmp_path / "nothing.toml")
    said = []
    for arguments in (
        ["consensus", "--config", nothing],
        ["--config", nothing, "consensus"],
        ["--config", nothing, "api"],
    ):
        assert main(arguments) == 2
        said.append(capsys.readouterr().err)
    assert said[0] == said[1] != said[2]


def test_logs_are_one_json_object_a_line_and_cut_what_is_long() -> None:
    stream = io.StringIO()
    handler = logging.StreamHandler(stream)
    handler.setFormatter(JsonFormatter())
    logger = logging.getLogger("test.edgora.logs")
    logger.handlers[:], logger.propagate = [handler], False
    logger.warning("result filed", extra={"task": b"\xab" * 32, "detail": "x" * 1_000, "fuel": 7})
    logger.error("it broke", exc_info=ValueError("why"))
    first, second = (json.loads(line) for line in stream.getvalue().splitlines())
    assert (first["event"], first["level"], first["fuel"]) == ("result filed", "WARNING", 7)
    assert first["task"] == "0x" + "ab" * 32
    assert len(first["detail"]) == 203
    assert second["error"] == "ValueError: why"


# ---- views ---------------------------------------------------------------------------------------------------------------


def test_rest_names_every_task_state() -> None:
    assert list(get_args(rest.TaskStateName)) == [state.name for state in TaskState]


def test_wide_integers_are_decimal_and_octets_are_hex() -> None:
    changed = AccountChanged(b"\1" * 20, to_u96(10**20), to_u96(0), to_u96(0), to_u96(5), 9, 0)
    found = resources.jsonable(changed)
    assert (found["type"], found["balance"], found["ue"]) == ("AccountChanged", str(10**20), "0x" + "01" * 20)
    reason = Reason("ASK_ABOVE_PRICE", "", (60, 50))
    assert resources.jsonable(reason)["sentence"] == reason_sentence(reason)
    closed = RoundClosed(1, None, "greedy", to_u128(2**100), to_u128(1), None, 0, (), (), ())
    assert resources.jsonable(closed)["value"] == str(2**100)


@pytest.mark.parametrize("text", ["", "0x1", "0xAB", "ab", "0x zz", "0x ab"])
def test_hex_has_one_form(text: str) -> None:
    with pytest.raises(Refused) as refused:
        resources.unhex(text, "here")
    assert refused.value.field == "here"


def test_peer_requests_have_one_form() -> None:
    request = peer.GetInputShared(bytes(32), 7)
    assert decode_request(encode(request)) == request
    for bent in (b"", encode(request) + b"\0", encode([2, bytes(31), 7]), encode([99])):
        with pytest.raises(WireError):
            decode_request(bent)


def test_why_consensus_waits_names_numbers_and_the_silent() -> None:
    voters = tuple(VoterView(i, bytes(20), i != 3, None, 5, 0, i < 2) for i in range(4))
    status = ConsensusStatus(
        0, 2, True, 2, 0, 4, 3, 5, bytes(32), 5, 1, 0, 7, "COMMITTING", 250, 6, 2, 1_000, 0, None, voters
    )
    assert consensus_sentence(status) == "height 6 is being committed: 2 of 3 votes; silent: 3; since 250 ms"


# ---- metrics -------------------------------------------------------------------------------------------------------------


def test_a_used_chain_is_never_committed_twice() -> None:
    chains = AuditChains(JournalDb(None), length=70)
    tip = chains.tip
    for _ in range(8):
        tip = chains.preimage(tip) or b""
    own = SimpleNamespace(id=0, tip=tip)
    state = SimpleNamespace(awaiting_draw={})
    follower = SimpleNamespace(wakeup_on=lambda *_, **__: None)
    member = SimpleNamespace(market=SimpleNamespace(execution=SimpleNamespace(state=state)), follower=follower)
    adverts = Adverts(member, chains, AdvertSettings(), Supply(NodeSettings()))
    first = chains.tip
    renewed = adverts._tip(own)
    assert renewed not in {None, first}, "62 draws are left: a fresh chain, none of whose preimages was shown"
    own.tip = renewed
    assert adverts._tip(own) is None
    own.tip = bytes(32)
    assert adverts._tip(own) == renewed, "a tip of a lost seed is replaced by ours"


def adverts_of(file: Any, settings: AdvertSettings, measured: int) -> Adverts:
    """The duty of a registered server without an advert. file: what it does with a new one."""
    own = SimpleNamespace(id=0, tip=None, registered=True, leaving=False, advert=None, credit=0)
    member: Any = SimpleNamespace(
        index=0,
        own_record=own,
        engines={},
        market=SimpleNamespace(
            server=lambda _: own, terms=lambda _: None, execution=SimpleNamespace(is_trusted=lambda _: True)
        ),
        follower=SimpleNamespace(wakeup_on=lambda *_, **__: asyncio.Event()),
        ledger_ms=lambda: 1,
        submit_tx=file,
    )
    supply = Supply(NodeSettings(advert=settings, measured_speed=measured))
    return Adverts(member, AuditChains(JournalDb(None), length=2), settings, supply, measure_core=lambda: 10**9)


@pytest.mark.parametrize(("measured", "sold"), [(2_000_000, 2_000_000), (90_000_000, 40_000_000)])
def test_a_server_sells_no_more_speed_than_it_measured(measured: int, sold: int) -> None:
    """Otherwise a module that is slow for its fuel would make an honest server late."""

    async def first_advert() -> Advert:
        filed = asyncio.get_running_loop().create_future()

        async def file(_kind: Kind, advert: Advert) -> None:
            filed.set_result(advert)
            await asyncio.Event().wait()

        duty = adverts_of(file, AdvertSettings(speed=40_000_000), measured)
        async with asyncio.TaskGroup() as group:
            running = group.create_task(duty.run())
            advert = await filed
            running.cancel()
        return advert

    assert asyncio.run(first_advert()).speed == sold


async def test_a_refused_advert_is_not_filed_again_with_every_block() -> None:
    """The ledger refuses all adverts of a server whose clock is an hour ahead."""
    filed = 0

    async def file(_kind: Kind, _advert: Advert) -> Receipt:
        nonlocal filed
        filed += 1
        return Receipt(bytes(32), 1, 0, Code.ADVERT_UNTIL, bytes(2))

    duty = adverts_of(file, AdvertSettings(), 1)
    running = asyncio.ensure_future(duty.run())
    while not filed:
        await asyncio.sleep(0)
    for _ in range(100):
        await asyncio.sleep(0)
    running.cancel()
    assert filed == 1


def test_metrics_are_a_nodes_own_and_their_labels_bounded() -> None:
    metrics, other = NodeMetrics(), NodeMetrics()
    header = Header(0, 9, bytes(32), bytes(32), 0, 8, bytes(32), bytes(32), 0, bytes(32), 6_000, bytes(20))
    stored = StoredBlock(Block(header, ()), None, (), bytes(32))
    rounds = [RoundClosed(n, None, f"policy {n}", to_u128(0), to_u128(0), None, 0, (), (), ()) for n in range(40)]
    settled = TaskSettled(bytes(32), 1, to_u96(5), to_u96(0))
    metrics.observe_block(stored, [(6_000, event) for event in (*rounds, settled)])
    text = metrics.exposition().decode()
    assert "edgora_height 9.0" in text
    assert 'edgora_tasks_ended_total{state="SETTLED"} 1.0' in text
    policies = [line for line in text.splitlines() if line.startswith("edgora_rounds_total")]
    assert len(policies) == 17, "16 names and OTHER"
    assert "edgora_height 0.0" in other.exposition().decode()


@pytest.mark.parametrize("length", [0, 11, 12, 16])
def test_payloads_of_any_length_are_shown_in_hex(length: int) -> None:
    signed = SignedTx(Tx(Kind.TASK, bytes(20), 0, 0, 1, bytes(length)), bytes(65))
    assert resources.tx(signed, bytes(32)).payload == "0x" + "00" * length
