"""A client whose disk fills raises DiskFull. Once there is space, the same work goes on, and nothing is paid twice."""

import asyncio
import threading
from collections.abc import Awaitable, Callable, Mapping
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import wasmtime

from edgora import AsyncClient, Journal, Program, ProgramFailed, Result
from edgora.client.tools import DiskFull
from edgora.wire.market.events import TaskOpened
from virtual import Virtual

Work = Callable[[AsyncClient], Awaitable[list[Result]]]
EMPTY = bytes(wasmtime.wat2wasm('(module (memory (export "memory") 1) (func (export "_start")))'))
WORDS = ["a", "b", "c"]


class Filling(Journal):
    """Refuses the notes that `is_refused` picks by their number and fields."""

    def __init__(self, path: Path, is_refused: Callable[[int, Mapping[str, Any]], bool]) -> None:
        super().__init__(path)
        self._is_refused, self.notes = is_refused, 0

    def note(self, task: bytes, stage: str, fields: Mapping[str, Any]) -> None:
        self.notes += 1
        if self._is_refused(self.notes, fields):
            raise DiskFull("the disk is full")
        super().note(task, stage, fields)


def programs() -> list[Program]:
    return [Program(EMPTY, args=[word], seed=1) for word in WORDS]


async def in_turn(edge: AsyncClient) -> list[Result]:
    return [await edge.run(program) for program in programs()]


async def at_once(edge: AsyncClient) -> list[Result]:
    ends = await asyncio.gather(*(edge.run(program, share=True) for program in programs()), return_exceptions=True)
    for end in ends:
        if isinstance(end, BaseException):
            raise end
    return ends


async def mapped(edge: AsyncClient) -> list[Result]:
    return [result async for result in edge.map(Program(EMPTY, seed=1), WORDS)]


def tasks_of(platform: Virtual, address: bytes) -> set[bytes]:
    return {event.offer_id for event in platform.simulated.events(TaskOpened) if event.offer.ue == address}


@pytest.mark.slow
@pytest.mark.parametrize("stays_full", [True, False], ids=["for good", "for one note"])
@pytest.mark.parametrize("work", [in_turn, at_once, mapped])
def test_whichever_note_fails_each_paid_task_gives_a_result(platform, tmp_path, work: Work, stays_full: bool) -> None:
    async def use(journal: Journal) -> list[Result]:
        with closing(journal):
            async with platform.async_client(wallet, journal=journal) as edge:
                return await work(edge)

    for first in range(1, 100):
        path, wallet = tmp_path / f"{first}", platform.wallet()
        try:
            platform.run(use(Filling(path, lambda number, _, at=first: number == at or (stays_full and number > at))))
        except DiskFull:
            results = platform.run(use(Journal(path)))
            assert [result.ok for result in results] == [True] * len(WORDS)
            assert {result.task for result in results} == tasks_of(platform, wallet.address), first
        else:
            break
    assert 6 < first < 99


@pytest.mark.slow
@pytest.mark.parametrize("stays_full", [True, False], ids=["for good", "for one note"])
def test_whichever_note_fails_no_result_with_fresh_random_bytes_is_returned_twice(
    platform, tmp_path, stays_full
) -> None:
    async def use(journal: Journal) -> list[Any]:
        with closing(journal):
            async with platform.async_client(wallet, journal=journal) as edge:
                runs = (edge.run(Program(EMPTY, args=[word]), share=True) for word in WORDS)
                return await asyncio.gather(*runs, return_exceptions=True)

    for first in range(1, 100):
        path, wallet = tmp_path / f"{first}", platform.wallet()
        journal = Filling(path, lambda number, _, at=first: number == at or (stays_full and number > at))
        before, after = platform.run(use(journal)), platform.run(use(Journal(path)))
        for earlier, later in zip(before, after, strict=True):
            assert isinstance(earlier, DiskFull) or earlier.task != later.task, first
        if journal.notes < first:
            break
    assert 6 < first < 99


@pytest.mark.slow
def test_a_full_disk_while_a_failed_map_stops_leaves_no_traceback(platform, tmp_path, monkeypatch) -> None:
    """The map notes in the background that its failed item is to be tried again."""
    monkeypatch.setattr(threading, "excepthook", (errors := []).append)
    trap = Program(
        bytes(wasmtime.wat2wasm('(module (memory (export "memory") 1) (func (export "_start") unreachable))'))
    )
    journal = Filling(tmp_path / "journal", lambda _, fields: fields.keys() == {"units"})
    with closing(journal), platform.client(journal=journal) as edge, pytest.raises(ProgramFailed):
        list(edge.map(trap, WORDS))
    assert errors == []


@pytest.mark.linux("/dev/full")
def test_a_proof_that_does_not_fit_is_a_full_disk(platform, tmp_path) -> None:
    (tmp_path / "proof.part").symlink_to("/dev/full")
    with platform.client() as edge, pytest.raises(DiskFull) as raised:
        list(edge.map(Program(EMPTY), WORDS, proof=tmp_path / "proof"))
    assert raised.value.field == "proof"
