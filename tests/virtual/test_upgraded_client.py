"""Work that another release has left unfinished is taken up or refused, and never paid again in silence."""

import json
import sqlite3
import time
from collections.abc import Callable
from contextlib import closing, nullcontext
from pathlib import Path
from typing import Any

import pytest

from edgora import AsyncClient, Journal, Program, Refused, RuleRefused, Wallet
from virtual import Virtual
from virtual.test_client_disks import EMPTY, Work, at_once, in_turn, mapped, tasks_of

OLD_DEFAULTS = {"verify": False, "servers": "any"}


async def kernel(edge: AsyncClient) -> list[Any]:
    return (await edge.run("spin", options={"rounds": 1})).parts


async def last_two(edge: AsyncClient) -> list[Any]:
    """The first of `at_once` departs alone, and these two have shared a task."""
    return [await edge.run(Program(EMPTY, args=[word], name="other", seed=1), share=True) for word in "bc"]


class User:
    def __init__(self, platform: Virtual, folder: Path) -> None:
        self.platform, self.path = platform, folder / "journal"
        self.wallet: Wallet = platform.wallet()

    def __call__(self, work: Callable[[AsyncClient], Any], *, is_killed: bool = False, **limits: Any) -> Any:
        async def use() -> Any:
            with closing(Journal(self.path)) as journal:
                async with self.platform.async_client(self.wallet, journal=journal, **limits) as edge:
                    if is_killed:
                        edge.detach()
                    return await work(edge)

        return self.platform.run(use())

    def under_the_last_release(self, work: Callable[[AsyncClient], Any], *, is_killed: bool = True) -> Any:
        """Its records differ from today's only in that they name no release."""
        results = self(work, is_killed=is_killed, **OLD_DEFAULTS)
        with closing(sqlite3.connect(f"{self.path}.sqlite")) as database, database:
            for number, remarks in database.execute(
                "SELECT number, remarks FROM tasks WHERE remarks NOTNULL"
            ).fetchall():
                kept = {name: value for name, value in json.loads(remarks).items() if name != "edgora_release"}
                database.execute("UPDATE tasks SET remarks = ? WHERE number = ?", (json.dumps(kept), number))
        return results

    @property
    def tasks(self) -> set[bytes]:
        return tasks_of(self.platform, self.wallet.address)


@pytest.fixture
def user(platform: Virtual, tmp_path: Path) -> User:
    return User(platform, tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize("work", [in_turn, at_once, mapped, kernel])
def test_a_default_call_is_refused_until_the_old_limits_take_the_work_up(user: User, work: Work) -> None:
    user.under_the_last_release(work)
    paid = user.tasks
    for _ in range(2):
        with pytest.raises(Refused, match=r"Edgora before 0\.10\.0 has left task 0x\w+ of \w+"):
            user(work)
    assert {result.task for result in user(work, **OLD_DEFAULTS)} == user.tasks == paid
    assert paid.isdisjoint(result.task for result in user(work))


def test_a_map_that_was_interrupted_is_refused_too(user: User) -> None:
    async def interrupted(edge: AsyncClient) -> None:
        async with edge.map(Program(EMPTY), ["a", "b", "c"]) as results:
            await anext(results)
            raise InterruptedError

    with pytest.raises(InterruptedError):
        user(interrupted, **OLD_DEFAULTS)
    user.under_the_last_release(lambda edge: edge.resume(), is_killed=False)
    with pytest.raises(Refused, match="has left task"):
        user(mapped)


def test_results_that_were_returned_refuse_no_work_with_fresh_random_bytes(user: User) -> None:
    user.under_the_last_release(at_once)
    assert user(lambda edge: edge.run(Program(EMPTY), share=True)).ok


def test_a_shared_task_may_hold_a_call_of_any_name(user: User) -> None:
    user.under_the_last_release(at_once)
    with pytest.raises(Refused, match="of several calls"):
        user(last_two)


def test_cancelling_the_named_task_gives_up_all_work_of_its_name(user: User) -> None:
    user.under_the_last_release(in_turn)
    with pytest.raises(Refused) as refused:
        user(in_turn)
    (task,) = (task for task in user.tasks if f"edgora tasks cancel 0x{task.hex()}" in refused.value.fix)
    assert user(lambda edge: edge.cancel(task)).result.code == "OK"
    assert [result.ok for result in user(in_turn)] == [True] * 3
    with pytest.raises(RuleRefused):
        user(lambda edge: edge.cancel(task))


@pytest.mark.slow
def test_other_work_and_work_that_has_ended_or_is_of_this_release_refuse_nothing(user: User) -> None:
    user.under_the_last_release(mapped, is_killed=False)
    user.under_the_last_release(kernel)
    user(in_turn, is_killed=True, **OLD_DEFAULTS)
    assert all(result.ok for work in (in_turn, mapped) for result in user(work))


@pytest.mark.parametrize(("work", "is_on_disk"), [(in_turn, False), (mapped, True)])
def test_only_results_that_can_still_be_had_count(user: User, monkeypatch, work: Work, is_on_disk: bool) -> None:
    """Only the journal's clock goes on, since hours take long even on this platform."""
    user.under_the_last_release(work)
    with closing(sqlite3.connect(f"{user.path}.sqlite")) as database, database:
        database.execute("UPDATE handed SET until_ms = until_ms + 86400000")
    monkeypatch.setattr("edgora.client.tasks.journal._unix_ms", lambda: time.time_ns() // 10**6 + 3 * 3_600_000)
    with pytest.raises(Refused, match="has left task") if is_on_disk else nullcontext():
        user(work)
