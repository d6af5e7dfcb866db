"""What a client takes up from its journal, and what a long journal costs it."""

import asyncio
import json
import shutil
import sqlite3
import subprocess
import sys
from collections.abc import AsyncIterator, Sequence
from pathlib import Path

import pytest
import pytest_asyncio

from edgora import AsyncClient, Journal, Program, order_for_kernel
from edgora.foundation.systems import lock_byte
from edgora.lab.platform_sim import SimulatedPlatform, sandbox_runner
from support.platforms.embedded import binary

pytestmark = pytest.mark.asyncio(loop_scope="module")

EMPTY = binary('(module (memory (export "memory") 1) (func (export "_start")))')
PROGRAM, FRESH = Program(EMPTY, seed=1), Program(EMPTY)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def platform() -> AsyncIterator[SimulatedPlatform]:
    async with SimulatedPlatform(runner=sandbox_runner) as running:
        yield running


async def program(edge: AsyncClient) -> bytes:
    return (await edge.run(PROGRAM)).task


async def kernel(edge: AsyncClient) -> bytes:
    return (await edge.run("spin", options={"rounds": 1_000})).tasks[0]


async def mapped(edge: AsyncClient) -> bytes:
    (result,) = [result async for result in edge.map(PROGRAM, [b"item"])]
    return result.task


async def fresh_program(edge: AsyncClient) -> bytes:
    return (await edge.run(FRESH)).task


async def fresh_map(edge: AsyncClient) -> bytes:
    (result,) = [result async for result in edge.map(FRESH, [b"item"])]
    return result.task


def restarted(platform: SimulatedPlatform, edge: AsyncClient) -> AsyncClient:
    """A copy of the folder is what a kill would leave now: the files without their locks."""
    folder = edge.journal.path.parent
    copied = shutil.copytree(folder, f"{folder}+")
    return platform.user(wallet=edge.wallet, journal=Journal(Path(copied, "journal")))


@pytest.mark.slow
@pytest.mark.parametrize("work", [program, kernel, mapped])
async def test_results_are_taken_up_only_if_their_client_was_never_closed(platform, tmp_path: Path, work) -> None:
    edge = platform.user(journal=Journal(tmp_path / "home/journal"))
    got = [await work(edge), await work(edge.limited())]
    async with platform.user(wallet=edge.wallet, journal=Journal(edge.journal.path)) as beside:
        others = [await work(beside)]
    for _ in range(2):
        edge = restarted(platform, edge)
        assert [await work(edge) for _ in got] == got
        got.append(await work(edge))
    await edge.aclose()
    assert not list(edge.journal.path.parent.glob("journal.*/*"))
    edge = restarted(platform, edge)
    others.append(await work(edge))
    assert sorted(edge.journal.tasks()) == sorted(got + others)


@pytest.mark.parametrize("work", [fresh_program, fresh_map])
async def test_a_returned_result_with_fresh_random_bytes_is_not_taken_up(platform, tmp_path: Path, work) -> None:
    edge = platform.user(journal=Journal(tmp_path / "home/journal"))
    returned = await work(edge)
    assert await work(restarted(platform, edge)) != returned
    assert not list(tmp_path.glob("home/journal.maps/*"))


async def test_nor_is_one_that_the_last_release_has_kept(platform, tmp_path: Path, monkeypatch) -> None:
    edge = platform.user(journal=Journal(tmp_path / "home/journal"))
    with monkeypatch.context() as last_release:
        last_release.setattr("edgora.client.maps.driver.Driver._closing", {"closed": True}, raising=False)
        returned = await fresh_program(edge)
    assert await fresh_program(restarted(platform, edge)) != returned


async def test_an_unfinished_map_with_fresh_random_bytes_resumes_whole(platform, tmp_path: Path) -> None:
    edge = platform.user(journal=Journal(tmp_path / "home/journal"))
    async with edge.map(FRESH, [b"a", b"b"]) as results:
        first = await anext(results)
        again = restarted(platform, edge)
    resumed, _ = [result async for result in again.map(FRESH, [b"a", b"b"])]
    assert resumed.task == first.task


async def test_of_two_processes_that_start_at_once_one_takes_up_an_interrupted_run(platform, tmp_path, monkeypatch):
    """The other process gets in at the last moment before this one claims the run."""

    def lock_after_the_other(descriptor: int, position: int) -> bool:
        if not others:
            code = f"import fcntl; fcntl.lockf(file := open({claims!r}, 'w'), fcntl.LOCK_EX, 1, {position}); input('.')"
            others.append(subprocess.Popen([sys.executable, "-c", code], stdin=subprocess.PIPE, stdout=subprocess.PIPE))
            others[0].stdout.read(1)
        return lock_byte(descriptor, position)

    edge, others, claims = platform.user(journal=Journal(tmp_path / "journal")), [], f"{tmp_path}/journal.claims"
    with pytest.raises(ZeroDivisionError):
        await edge.run(FRESH, on_result=lambda _: 1 / 0)
    (interrupted,) = edge.journal.tasks()
    monkeypatch.setattr("edgora.client.keys.claims.lock_byte", lock_after_the_other)
    try:
        assert await fresh_program(edge) != interrupted
    finally:
        others[0].communicate(b"\n")
    assert await fresh_program(edge) == interrupted


@pytest.mark.parametrize("is_stored", [False, True])
async def test_equal_runs_that_were_interrupted_together_each_go_on(platform, tmp_path: Path, is_stored: bool) -> None:
    edge = platform.user(journal=Journal(tmp_path / "journal") if is_stored else None)
    failing = [edge.run(FRESH, on_result=lambda _: 1 / 0) for _ in range(3)]
    await asyncio.gather(*failing, fresh_program(edge), return_exceptions=True)
    again = await asyncio.gather(*(fresh_program(edge) for _ in range(3)))
    assert (len(set(again)), len(edge.journal.tasks())) == (3, 4)


@pytest.mark.slow
async def test_an_ended_map_takes_nothing_of_the_budget_of_another(platform, tmp_path: Path) -> None:
    edge = platform.user(journal=Journal(tmp_path / "home/journal"))

    async def cost(user: AsyncClient, seeds: Sequence[int], **limits: int) -> int:
        items = [{"rounds": 100_000, "seed": seed} for seed in seeds]
        results = user.map("spin", items, fuel_limit=order_for_kernel("spin", b"", items[0]).fuel_limit, **limits)
        assert len([result async for result in results]) == len(seeds)
        return results.progress.cost

    whole = await cost(edge, range(12))
    assert await cost(restarted(platform, edge), [0, 20, 21], max_cost=whole * 3 // 4) < whole // 2


async def test_a_paid_task_stays_paid_when_it_is_taken_up(platform, tmp_path: Path) -> None:
    edge = platform.user(journal=Journal(tmp_path / "home/journal"))
    await edge.finish(task := await program(edge))
    edge = restarted(platform, edge)
    assert (await program(edge), await edge.resume()) == (task, [])


@pytest.mark.slow
async def test_a_client_that_lives_long_keeps_only_its_latest_results_on_disk(platform, tmp_path: Path) -> None:
    edge = platform.user(journal=Journal(tmp_path / "home/journal"))
    got = [await kernel(edge) for _ in range(66)]
    assert len(list(tmp_path.glob("home/journal.maps/*"))) == 64
    assert await kernel(restarted(platform, edge)) == got[0]  # from the servers


@pytest.mark.slow
@pytest.mark.parametrize("work", [program, fresh_program, kernel, mapped])
async def test_ended_tasks_add_nothing_to_a_start_and_a_call(platform, tmp_path: Path, monkeypatch, work) -> None:
    """It counts SQLite's instructions, which do not depend on the machine."""
    path, steps, connect = tmp_path / "journal", [], sqlite3.connect

    def counted(*args, **options) -> sqlite3.Connection:
        database = connect(*args, **options)
        database.set_progress_handler(lambda: steps.append(None), 1)
        return database

    async def start_and_call() -> int:
        steps.clear()
        with monkeypatch.context() as patch:
            patch.setattr(sqlite3, "connect", counted)
            async with platform.user(journal=Journal(path)) as edge:
                assert await edge.resume() == []
                await edge.finish(await work(edge))
        return len(steps)

    *_, few = [await start_and_call() for _ in range(3)]
    _, record = Journal(path).tasks().popitem()
    ended = ({**record, "task": f"0x{n:064x}", "map": str(n), "run": str(n)} for n in range(2_000))
    path.write_text("".join(json.dumps(fields) + "\n" for fields in ended))
    assert len(Journal(path).tasks()) == 2_003
    assert await start_and_call() <= 1.2 * few
