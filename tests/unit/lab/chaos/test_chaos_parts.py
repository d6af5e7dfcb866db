"""The schedule of `edgora chaos` can be repeated, and its proof finds what is lost."""

from pathlib import Path
from unittest import mock

import pytest
from msgspec.structs import replace
from rich.console import Console

from edgora.adapters.disk.sqlite_store import SqliteStore
from edgora.adapters.net.loopback import free_port
from edgora.deploy.reports.ledger_events import TimedEvent
from edgora.deploy.scenario import Server, load
from edgora.lab.chaos.checks import find_evidence, find_forks, find_lost_tasks, until_tasks_ended
from edgora.lab.chaos.run import CHAOS_SETTINGS, run_chaos
from edgora.lab.chaos.schedule import replay_toml, with_explicit_faults
from edgora.ports.store import StoredBlock
from edgora.ue.records import TaskRecord
from edgora.wire.encoding.hashing import EMPTY_ROOT
from edgora.wire.errors import Refused
from edgora.wire.ledger.blocks import Block, Header
from edgora.wire.market.events import TaskOpened, TaskRefunded, TaskSettled
from support.plugins.sizes import sampled

GENESIS = bytes(32)


@pytest.mark.slow
@pytest.mark.parametrize("seed", sampled(range(20), 4))
def test_the_printed_schedule_repeats_a_run(tmp_path: Path, seed: int) -> None:
    drawn = with_explicit_faults(
        load(None, [*CHAOS_SETTINGS, f"seed={seed}", "consortium.nodes=5", "chaos.seconds=600"])
    )
    drawn = replace(drawn, servers=(*(Server(x_m=float(i), forward=0) for i in range(4)), Server(policy='"random"')))
    assert len(drawn.chaos.faults) > 30
    file = tmp_path / "chaos.toml"
    file.write_text(replay_toml(drawn))
    assert with_explicit_faults(load(file)) == drawn


@pytest.mark.parametrize("seconds", [1.55, 9.87, 20.04, 60])
def test_what_is_drawn_can_happen(seconds: float) -> None:
    for seed in range(100):
        assert with_explicit_faults(load(None, [f"chaos.seconds={seconds}", f"seed={seed}"])).chaos.faults


@pytest.mark.linux("prlimit, by which a disk is made full")
def test_every_kind_of_fault_is_drawn() -> None:
    drawn = with_explicit_faults(load(None, ["chaos.seconds=3600"])).chaos.faults
    assert {fault.kind for fault in drawn} == {
        "kill",
        "pause",
        "cut",
        "slow",
        "full_disk",
        "clock",
        "lost_chunk",
        "wrong_chunk",
        "full_mid_upload",
        "kill_mid_run",
    }
    assert any(len(fault.nodes) == 4 for fault in drawn if fault.kind == "kill")
    assert {fault.one_way for fault in drawn if fault.kind == "cut"} == {True, False}


@pytest.mark.parametrize(
    ("fault", "field"),
    [
        ('{"at_s":1,"for_s":2,"kind":"kill","nodes":[4]}', "nodes"),
        ('{"at_s":1,"for_s":2,"kind":"kill","nodes":[]}', "nodes"),
        ('{"at_s":1,"for_s":2,"kind":"cut","nodes":[1],"peers":[-1]}', "nodes"),
        ('{"at_s":59,"for_s":2,"kind":"kill","nodes":[1]}', "for_s"),
    ],
)
def test_a_fault_that_cannot_happen_is_refused_by_name(fault: str, field: str) -> None:
    with pytest.raises(Refused) as refused:
        with_explicit_faults(load(None, [f"chaos.faults=[{fault}]"]))
    assert refused.value.field == f"chaos.faults[0].{field}"


def test_a_paced_scenario_has_no_programs_and_the_other_faults_of_its_seed() -> None:
    both, paced = (with_explicit_faults(load(None, [f"paced={word}"])).chaos for word in ("false", "true"))
    assert (both.programs, paced.programs) == (1, 0)
    assert set(paced.faults) < set(both.faults)
    with pytest.raises(Refused, match="lost_chunk needs programs"):
        with_explicit_faults(
            load(None, ["paced=true", 'chaos.faults=[{"at_s":1,"for_s":2,"kind":"lost_chunk","nodes":[1]}]'])
        )


def test_a_run_is_kept_in_a_folder_of_its_own(tmp_path: Path) -> None:
    older = tmp_path / "node0"
    older.write_text("an older run's")
    for taken in (tmp_path, older):
        with pytest.raises(Refused) as refused:
            run_chaos(load(None, CHAOS_SETTINGS), taken, Console(quiet=True))
        assert refused.value.field == "folder"
    assert list(tmp_path.iterdir()) == [older]


async def test_a_node_that_never_returns_is_a_loss() -> None:
    [loss] = await find_evidence({3: f"http://127.0.0.1:{free_port()}"})
    assert loss.startswith("node 3 does not say")


def block(height: int, time_ms: int, root: bytes) -> StoredBlock:
    header = Header(0, height, bytes(32), EMPTY_ROOT, 0, 0, bytes(32), EMPTY_ROOT, 0, bytes(32), time_ms, bytes(20))
    return StoredBlock(Block(header, ()), None, (), root)


def test_nodes_that_disagree_are_found(tmp_path: Path) -> None:
    stores = {node: SqliteStore(tmp_path / f"{node}.sqlite", GENESIS) for node in range(3)}
    for node, store in stores.items():
        if node != 1:  # it was far behind and skipped the first height
            store.append(block(1, 5, bytes(32)), [])
        store.append(block(2, 5, bytes(32)), [])
    assert list(find_forks(stores)) == []
    stores[0].append(block(3, 5, bytes(32)), [])
    stores[1].append(block(3, 6, bytes(32)), [])
    stores[2].append(block(3, 5, b"\1" * 32), [])
    assert len(list(find_forks(stores))) == 2
    for store in stores.values():
        store.close()


async def test_a_task_under_audit_is_awaited_until_it_ends_or_the_time_is_up(monkeypatch: pytest.MonkeyPatch) -> None:
    task, wei = b"\x11" * 32, bytes(12)
    opened, settled = TimedEvent(1, TaskOpened(task, None, wei)), TimedEvent(2, TaskSettled(task, 0, wei, wei))
    ledgers = [[opened], [opened], [opened, settled]]
    monkeypatch.setattr("edgora.lab.chaos.checks._LEDGER_POLL_S", 0)
    monkeypatch.setattr("edgora.lab.chaos.checks.read_events", lambda *_: ledgers.pop(0))
    await until_tasks_ended(mock.MagicMock(), 60)
    assert not ledgers
    monkeypatch.setattr("edgora.lab.chaos.checks.read_events", lambda *_: [opened])
    await until_tasks_ended(mock.MagicMock(), 0.01)


def test_lost_tasks_are_found() -> None:
    task, wei = b"\x11" * 32, bytes(12)
    done = TaskRecord(
        number=0, ue=0, kernel="sobel", fate="settle", at_ms=0, state="SETTLED", task="0x" + task.hex(), verified=True
    )
    unheard = replace(done, task=None, state="SEALING")
    opened, refunded, settled = TaskOpened(task, None, wei), TaskRefunded(task, wei), TaskSettled(task, 0, wei, wei)

    def losses(record: TaskRecord, *events: object) -> list[str]:
        return list(find_lost_tasks([record], [TimedEvent(1, event) for event in events]))

    assert losses(done, opened, settled) == losses(unheard) == losses(unheard, opened, refunded) == []
    assert losses(replace(done, verified=False, code="SLOW"), opened, settled) == [], "it has only missed its deadline"
    for words, found in {
        "a wrong result": losses(replace(done, verified=False, code="TRAP"), opened, settled),
        "accepted and is not on the ledger": losses(done),
        "neither settled nor refunded": losses(unheard, opened),
        "the ledger says otherwise": losses(done, opened, refunded),
        "paid for a wrong result": losses(replace(done, verified=False), opened, settled),
    }.items():
        assert [words in loss for loss in found] == [True]
