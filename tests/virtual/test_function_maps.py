"""Maps of Python functions, and the executor with asyncio and Dask, on a platform that offers the runtime."""

import asyncio
import itertools
import random
import re
import runpy
from concurrent.futures import BrokenExecutor, as_completed
from functools import partial
from pathlib import Path

import dask
import dask.bag
import dask.dataframe
import pytest
from typer.testing import CliRunner

from edgora import AsyncClient, Client, ProgramFailed, Refused
from edgora.cli import app
from support.runtimes.python_runtime import INSTALL_S, python_offered
from virtual import Virtual
from virtual.users import at_home, in_its_loop

pytestmark = pytest.mark.timeout(INSTALL_S)
MANUAL = re.findall(
    r"^```python\n(.*?)^```$", (Path(__file__).parents[2] / "docs/maps.md").read_text(), re.DOTALL | re.MULTILINE
)


@pytest.fixture(scope="module")
def platform(tmp_path_factory):
    with python_offered(), Virtual() as platform, at_home(platform, tmp_path_factory.mktemp("home")):
        yield platform


@pytest.fixture
def edge(platform, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with Client() as client:
        yield client


def divide(a, b, *, times=1):
    print("dividing", a)
    return times * a // b


def where(number):
    import sys

    return sys.platform, number


def apply_twice(function, number):
    return function(function(number))


@pytest.mark.slow
def test_the_manuals_first_program(edge, capsys) -> None:
    Path("first.py").write_text(MANUAL[0])
    runpy.run_path("first.py", run_name="__main__")
    assert capsys.readouterr().out == "278\n"  # of 17,647
    assert sum(fields.get("name") == "collatz" for fields in edge.journal.tasks().values()) < 100


def test_arguments_exceptions_prints_and_the_proof(edge, capsys) -> None:
    results = edge.map(divide, range(30), [1, 0, 2] * 10, kwargs={"times": 2}, return_exceptions=True, proof="proof")
    got = list(results)
    assert (got[::3], got[2::3]) == (list(range(0, 60, 6)), list(range(2, 30, 3)))
    assert all(type(error) is ZeroDivisionError and "times * a // b" in str(error.__cause__) for error in got[1::3])
    assert capsys.readouterr().out == "".join(f"dividing {a}\n" for a in range(30))
    assert CliRunner().invoke(app, ["verify", "proof"]).exit_code == 0


@pytest.mark.slow
def test_an_item_that_ends_its_interpreter_fails_alone(edge) -> None:
    def fragile(number):
        import os

        return os._exit(1) if number == 13 else number

    got = list(edge.map(fragile, range(20), return_exceptions=True))
    assert isinstance(got.pop(13), ProgramFailed)
    assert got == [*range(13), *range(14, 20)]


@pytest.mark.slow
@in_its_loop
async def test_equal_items_draw_different_numbers(platform) -> None:
    async with AsyncClient() as edge:
        drawn = [number async for number in edge.map(lambda _: random.random(), [0] * 100)]
    assert len(set(drawn)) == 100


@pytest.mark.slow
def test_the_executor_packs_calls_and_serves_asyncio(edge) -> None:
    async def gathered(pool):
        loop = asyncio.get_running_loop()
        return await asyncio.gather(*(loop.run_in_executor(pool, where, number) for number in range(5)))

    with edge.executor() as pool:
        assert asyncio.run(gathered(pool)) == [("wasi", number) for number in range(5)]
        assert list(pool.map(abs, range(-200, 0))) == list(range(200, 0, -1))
        endless = pool.map(abs, itertools.count(-3), buffersize=2)
        assert list(itertools.islice(endless, 3)) == [3, 2, 1]
        failing = [pool.submit(divide, 1, 0), pool.submit(abs, (number for number in ()))]
        assert {type(future.exception()) for future in as_completed(failing)} == {ZeroDivisionError, Refused}
    assert pool.progress.tasks < 30
    with pytest.raises(RuntimeError, match="after shutdown"):
        pool.submit(abs, 1)


def test_an_executor_without_money_fails_its_futures(edge) -> None:
    with edge.executor(max_cost=1) as pool:
        assert pool.submit(abs, 1).exception().field == "max_cost"
        with pytest.raises(BrokenExecutor):
            pool.submit(abs, 2)


@pytest.mark.slow
def test_the_records_of_a_bag_share_tasks(edge) -> None:
    numbers = dask.bag.from_sequence(range(600), npartitions=2)
    pairs = numbers.map(lambda one, other: (one, other + 1), other=numbers)
    bag = (
        pairs.starmap(lambda one, other: 1.0 * one / other)
        .filter(lambda share: share > 0.5)
        .remove(lambda share: share > 0.998)
    )
    with edge.executor() as pool:
        assert bag.compute(scheduler=pool) == [number / (number + 1) for number in range(2, 500)]
    assert pool.progress.tasks < pool.progress.done / 8


@pytest.mark.slow
def test_the_first_records_of_a_bag_cost_little_and_ignore_later_failures(edge) -> None:
    bag = dask.bag.from_sequence(range(-2, 999), npartitions=1).map(partial(divide, 2)).map(lambda share: -share)
    with edge.executor() as pool, dask.config.set(scheduler=pool):
        assert bag.take(2) == (1, 2)
        with pytest.raises(ZeroDivisionError):
            bag.take(3)
    assert pool.progress.done < 20


@pytest.mark.slow
def test_a_function_takes_a_lazy_partition_or_a_partial(edge) -> None:
    bag = dask.bag.from_sequence(range(-3, 0), npartitions=1)
    with edge.executor() as pool, dask.config.set(scheduler=pool):
        for lazy in (bag.map(abs), bag.map(lambda number, by: by(number), by=partial(divide, b=-1))):
            assert lazy.map_partitions(lambda part: [sum(part)]).compute() == [6]


@pytest.mark.slow
def test_dask_shuffles_through_this_machines_disk(edge) -> None:
    letters = dask.dataframe.from_dict({"letter": list("xyxz")}, npartitions=2).letter
    with edge.executor() as pool:
        assert letters.value_counts().compute(scheduler=pool).to_dict() == {"x": 2, "y": 1, "z": 1}


@pytest.mark.slow
def test_dask_has_the_servers_call_the_users_functions(edge) -> None:
    leaves = [dask.delayed(where)(number) for number in range(4)]
    total = dask.delayed(sum)([leaf[1] for leaf in leaves])
    root = dask.delayed(apply_twice)(lambda number: number + 1, number=total)
    with edge.executor() as pool:
        assert dask.compute(leaves[0], root, scheduler=pool) == (("wasi", 0), 8)
        bag = dask.bag.from_sequence(range(4), npartitions=4).map(where)
        assert bag.compute(scheduler=pool) == [("wasi", number) for number in range(4)]
        sums = dask.bag.from_sequence(range(6), npartitions=2).map_partitions(lambda part: [where(sum(part))])
        assert sums.compute(scheduler=pool) == [("wasi", 3), ("wasi", 12)]
        with pytest.raises(ZeroDivisionError):
            dask.delayed(divide)(1, 0).compute(scheduler=pool)
