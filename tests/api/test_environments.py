"""Functions with C extensions on a platform: where they run, what they cost, and what a verified result is."""

import asyncio
import datetime as dt
import time
from contextlib import ExitStack
from dataclasses import replace
from importlib import metadata
from unittest import mock

import numpy as np
import pandas as pd
import pytest
from sklearn import datasets, model_selection, pipeline, preprocessing, svm

from edgora import ProgramFailed, Refused
from edgora.client.account.budget import Budget
from edgora.client.functions.calls import single_call
from edgora.client.proofs import check_document
from edgora.client.tools import document_of, script_program
from edgora.wire.errors import NoLiveRuntime
from edgora.wire.market import events
from edgora.wire.tasks.environments import FUEL_PER_MS
from support.runtimes.python_runtime import python_offered
from support.runtimes.science import MARKS, science_served
from virtual import Virtual

pytestmark = MARKS


@pytest.fixture(scope="module")
def science():
    with python_offered(), science_served() as served:
        yield served


def start(platform, until):
    market = platform.simulated.ledger.market
    platform.until(lambda: all(until(dict(market.terms(server).runtimes)) for server in range(4)))


@pytest.fixture
def platform(science):
    with Virtual() as running:
        start(running, lambda listed: science.runtime in listed)
        running.told = []
        running.simulated.ledger.listeners.append(running.told.extend)
        yield running


@pytest.fixture
def edge(platform):
    """test_verified_natively.py has the checked calls."""
    with platform.client(verify=False) as client:
        yield client


def told(platform, kind):
    return [event for event in platform.told if isinstance(event, kind)]


def make_up_results(platform, server):
    runner = platform.simulated.runners[server]
    honest = runner.run

    async def run(job):
        result = await honest(job)
        return replace(result, output=result.output.replace(b"4242", b"4343"))

    runner.run = run


def search(table):
    steps = pipeline.make_pipeline(preprocessing.StandardScaler(), svm.SVC())
    grid = model_selection.GridSearchCV(steps, {"svc__C": [0.1, 10], "svc__kernel": ["linear", "rbf"]}, cv=3)
    return grid.fit(table.drop(columns="target"), table["target"])


def test_a_grid_search_over_a_data_frame_gives_what_it_gives_at_home(edge):
    table = datasets.load_wine(as_frame=True).frame
    rows, home = table.drop(columns="target"), search(table)
    for verify in (False, True):
        there = edge.call(search, table, verify=verify)
        assert there.best_params_ == home.best_params_
        np.testing.assert_allclose(there.cv_results_["mean_test_score"], home.cv_results_["mean_test_score"], 1e-9)
        np.testing.assert_allclose(there.decision_function(rows), home.decision_function(rows), 1e-9)


def test_each_call_goes_where_it_can_run_and_the_user_is_told_once(platform, edge, science, caplog):
    assert list(edge.map(len, [[1], pd.Series([1, 2]), "abc"])) == [1, 2, 3]
    assert {opened.offer.runtime for opened in told(platform, events.TaskOpened)} == {"python", science.runtime}
    assert edge.call(lambda arrays: arrays[0].sum(), [np.arange(100_000)]) == 4_999_950_000
    assert edge.limited(runtime="science").call(lambda: __import__("sys").platform) == "linux"
    with edge.executor() as pool:
        assert [future.result() for future in (pool.submit(np.sqrt, 4), pool.submit(abs, -1))] == [2, 1]
    assert list(edge.map(np.square, range(40), verify=True)) == [n * n for n in range(40)]
    assert caplog.text.count("rests on its server's word") == 1


def test_what_is_missing_or_differs_is_named_before_anything_is_paid(platform, edge):
    with pytest.raises(Refused, match=r"(?s)science lacks msgspec.*edgora runtime install FILE"):
        edge.call(abs, 1, packages=["msgspec"])
    with pytest.raises(Refused, match="numpy, which needs a C extension"):
        edge.limited(runtime="sandbox").call(np.sqrt, 4)
    with pytest.raises(Refused, match=r"(?s)no environment 'sience'.*science"):
        edge.limited(runtime="sience").call(abs, 1)
    program = single_call(np.sqrt, (4,), {}, runtime=None).program
    assert program.wanted.versions == (("numpy", metadata.version("numpy")),)
    program.run_natively(program.wanted._replace(versions=(("numpy", "1.26.4"),)))
    assert edge.plan(program).environment  # another version is no error
    assert not told(platform, events.TaskOpened)


def test_a_script_pays_its_measured_time_and_starts_at_most_twice(platform, edge, tmp_path):
    """It computes, because sleep is not billed while the service pauses a task, which takes long on a busy host."""
    (tmp_path / "mean.py").write_text(
        "import numpy, sys, time\nwhile time.process_time() < float(sys.argv[1]): pass\nprint(numpy.mean([1, 2]))"
    )
    program = script_program(tmp_path / "mean.py", b"", (), {})
    first = edge.run(program.given(args=[0.1])).check()
    offer = first.ticket.offer
    assert first.stdout == b"1.5\n"
    assert 50 * FUEL_PER_MS < first.fuel_used < offer.fuel_limit // 2
    assert 0 < int(edge.finish(first.task).cost) <= first.cost == offer.cost(first.fuel_used)
    checks = check_document(document_of(edge.trust, first.ticket, first.delivery, with_salt=True), None)
    assert "server's word" in first.caveat
    assert first.caveat in [check.sentence for check in checks]

    platform.told.clear()
    signed_ms = edge.plan(program.given(args=[0.1])).quote.run_ms
    assert signed_ms == 2_000
    longer = edge.run(program.given(args=[4])).check()
    executors = [filed.executor for filed in told(platform, events.ResultFiled)]
    assert (longer.attempts, longer.ticket.offer.run_ms) == (2, 600_000)
    assert executors[0] != executors[1]
    assert not told(platform, events.AuditDrawn)
    assert {each.stdout for each in edge.limited(verify=True).map(program, [0] * 12)} == {b"1.5\n"}


def test_a_function_that_does_not_repeat_or_end_is_paid_and_gets_nobody_fined(platform, edge):
    native = edge.limited(runtime="native", verify=True)
    with pytest.raises(ProgramFailed, match="different results") as failure:
        native.call(lambda: dt.datetime.now(dt.UTC))
    result = failure.value.result
    assert 0 < int(edge.finish(result.task).cost) <= result.cost == 2 * result.ticket.offer.cost(result.fuel_used)
    assert not result.stdout
    with pytest.raises(ProgramFailed, match=r"used all of its .*seconds="):
        edge.limited(runtime="native").call(time.sleep, 999, seconds=0.2)
    assert not any(server.disputed or server.late for server in platform.simulated.ledger.market.servers())


def test_a_server_that_overstates_its_time_is_avoided(platform, caplog):
    honest = platform.simulated.runners[0].run

    async def run(job):
        return replace(await honest(job), cpu_ms=job.limits.fuel // FUEL_PER_MS)

    platform.simulated.runners[0].run = run
    with platform.client() as edge:
        native = edge.limited(runtime="native", expected_seconds=5)
        assert native.call(abs, -1) == 1
        assert "server 0 bills far more time" in caplog.text
        platform.told.clear()
        assert native.call(abs, -2) == 2
    assert told(platform, events.TaskAssigned)[0].executor != 0


def test_money_for_less_than_a_generous_limit_is_enough(platform):
    little = 1_900 * FUEL_PER_MS * 21

    async def use():
        async with platform.async_client(budget=Budget(little), verify=False) as edge:
            native = edge.limited(runtime="native")
            return await asyncio.gather(*(native.call(abs, -number) for number in range(3)))

    assert platform.run(use()) == [0, 1, 2]
    with platform.client(verify=False) as edge:
        assert list(edge.map(abs, range(20), runtime="native", max_cost=little)) == list(range(20))


def test_validators_approve_without_running_and_no_real_node_takes_its_own_users_service(science):
    settings = {"approved_environments": "science", "development": False}
    program = single_call(np.sqrt, (4,), {}, runtime=None).program
    with Virtual(settings=settings) as platform, platform.client(verify=False) as edge:
        start(platform, lambda listed: "env/science" in listed)
        with pytest.raises(NoLiveRuntime, match="no live server runs the environment science"):
            edge.plan(program, patience_ms=3_000)
        platform.simulated.settings["development"] = True
        platform.run(platform.simulated.reboot(2, seconds=1))
        assert edge.plan(program).servers == 1
        with pytest.raises(NoLiveRuntime, match=r"2 servers must run .* and 1 do") as refusal:
            edge.limited(verify=True).plan(program, patience_ms=0)
        assert "verify=False" in refusal.value.fix


def test_a_node_offers_an_environment_only_after_it_has_run_a_task_there(science):
    """The service is sound, and the nodes lack what they need to hand it a task."""
    lack = mock.patch(
        "edgora.compute.runtimes.environments.runtime.memory_file", side_effect=OSError(38, "no such call")
    )
    with ExitStack() as lacking:
        lacking.enter_context(lack)
        with Virtual() as platform:
            platform.until(lambda: "science is not offered" in platform.get("/v1/status").text)
            platform.sleep(5)
            assert "no such call" in platform.get("/v1/status").text
            assert science.runtime not in platform.get("/v1/servers").text
            lacking.close()
            start(platform, lambda listed: science.runtime in listed)


def with_async_client(test):
    async def use(platform):
        async with platform.async_client(verify=False) as edge:
            await test(platform, edge)

    return lambda platform: platform.run(use(platform))


@with_async_client
async def test_a_channel_keeps_one_process_and_pays_for_the_time_of_its_calls(platform, edge):
    seen = []

    def total(column):
        seen.append(1)
        return np.cumsum(column), len(seen)

    def rows(count):
        yield from np.eye(count)

    async with edge.channel(total, accept_differences=True) as near:
        answers = [await near(np.arange(size)) for size in range(1, 6)]
    assert [(sums[-1], count) for sums, count in answers] == [(0, 1), (1, 2), (3, 3), (6, 4), (10, 5)]
    (offer,) = (opened.offer for opened in told(platform, events.TaskOpened))
    assert near.cost == offer.cost(told(platform, events.ResultFiled)[0].fuel_used) < offer.max_cost // 4
    async with edge.channel(rows) as near:
        np.testing.assert_array_equal([row async for row in near(3)], np.eye(3))
    async with edge.channel(len) as near:
        assert [await near(item) for item in ([1], pd.Series([1, 2]), "abc")] == [1, 2, 3]


@with_async_client
async def test_a_call_of_a_channel_that_meets_its_limit_gets_more_on_another_server(platform, edge):
    async with edge.channel(lambda size: np.empty(size, np.uint8).size) as near:
        assert await near(1) == 1
        first = near.server
        assert await near(700 * 2**20) == 700 * 2**20
        assert near.server != first


@pytest.mark.slow
def test_a_native_function_that_reads_standard_input_is_refused(edge):
    with pytest.raises(Refused, match="reads standard input"):
        edge.limited(runtime="native").call(lambda: __import__("sys").stdin.read())  # noqa: PLW0108 - on the server
