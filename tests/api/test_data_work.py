"""Everyday data work on a platform: numpy's values, cores, known times, futures as arguments, and joblib."""

import os
import queue
import sqlite3
import sys
import time
from concurrent.futures import CancelledError, Future
from contextlib import closing
from operator import add, truediv

import joblib
import numpy as np
import pandas as pd
import pytest
from sklearn import datasets, linear_model, model_selection

from api.test_environments import edge, make_up_results, platform, science, start, told, with_async_client  # noqa: F401 - fixtures
from edgora import ProgramFailed, Refused
from edgora.client.keys.trust import Untrusted
from edgora.compute.runtimes.environments.folder import EnvironmentFolder
from edgora.compute.runtimes.environments.lock import read_lock
from edgora.compute.runtimes.environments.service import Service
from edgora.wire.market import events
from edgora.wire.tasks.environments import FUEL_PER_MS
from support.runtimes.python_runtime import FOLDER
from support.runtimes.science import MARKS
from virtual import Virtual

# ruff: noqa: F811 - the fixtures

pytestmark = MARKS
LIMIT, TABLE = 5, np.arange(4.0).reshape(2, 2)
LITTLE = 1000 * FUEL_PER_MS * 20
"""The wei of about a native second."""


def offers(platform):
    return [opened.offer for opened in told(platform, events.TaskOpened)]


def root(number):
    return sys.platform, str(number**0.5)


def test_a_value_of_numpy_runs_natively_unless_the_limits_rule_that_out(edge):
    value = np.float64(-4)
    for most, place in ((None, "linux"), (LITTLE, "wasi")):
        with edge.executor(max_cost=most) as pool:
            got = edge.call(root, value, max_cost=most), *edge.map(root, [value], max_cost=most)
            assert {*got, pool.submit(root, value).result()} == {(place, "nan")}
    assert edge.limited(runtime="sandbox").call(root, value) == ("wasi", "nan")
    assert list(edge.map(lambda row: TABLE[row].sum(), range(2))) == [1, 5]


def test_the_sandbox_prints_an_array_but_puts_no_other_text_than_numpys_into_a_result(edge, capsys):
    edge.call(lambda row: print(row), np.zeros(2), runtime="sandbox")  # noqa: PLW0108 - as a user's function does
    assert "(2,)" in capsys.readouterr().out
    with pytest.raises(TypeError, match="text of an array"):
        edge.limited(runtime="sandbox").call(str, np.zeros(2))


@with_async_client
async def test_a_channel_that_only_carries_numpy_can_be_kept_in_the_sandbox(platform, edge):
    async with edge.limited(runtime="sandbox").channel(len) as near:
        assert [await near(item) for item in ("a", np.zeros(2))] == [1, 2]


@with_async_client
async def test_an_unchecked_native_channel_can_still_be_audited(platform, edge):
    async with edge.channel(root) as near:
        assert await near(np.float64(4)) == ("linux", "2.0")
        await near.audit()
    assert len({filed.offer_id for filed in told(platform, events.ResultFiled)}) == 2, "the pack, and its repeat"
    async with edge.channel(root, audit=True) as near:
        with pytest.raises(Refused, match="cannot have verify=False"):
            await near(np.float64(4))
    make_up_results(platform, 0)
    async with edge.channel(int) as near:
        assert await near(np.int64(4242)) != 4242
        with pytest.raises(Untrusted, match=r"server 0 and server . got different results"):
            await near.audit()


@pytest.mark.parametrize("lock", ["science-1", "science-2"])
def test_one_who_only_approves_science_keeps_to_the_lock_in_use(science, tmp_path_factory, lock):
    packages, socket = EnvironmentFolder(FOLDER).packages(read_lock("science")), tmp_path_factory.mktemp("s") / "s"
    with (
        Virtual(settings={"approved_environments": "science", "environments": "none"}) as platform,
        platform.client(verify=False) as edge,
    ):
        assert edge.call(root, np.float64(4)) == ("wasi", "2.0"), "no server runs an environment yet"
        with closing(released := Service(read_lock(lock)._replace(imports=("numpy",)), packages, socket)):
            platform.simulated.settings["environments"] = str(socket)
            platform.run(platform.simulated.reboot(2, seconds=1))
            platform.until(lambda: released.runtime in platform.simulated.ledger.market.engines())
            assert edge.call(np.sqrt, 4) == 2


def test_cores_are_reserved_and_paid(platform, edge):
    market, used = platform.simulated.ledger.market, []
    platform.simulated.ledger.listeners.append(
        lambda _: used.extend(s.used / min(s.advert.capacity, s.credit) for s in market.servers())
    )
    assert edge.call(lambda: os.cpu_count(), cores=2) == 2  # noqa: PLW0108 - the task's own is another function
    (opened,) = told(platform, events.TaskOpened)
    assert opened.offer.fuel_limit == 2 * opened.offer.run_ms * FUEL_PER_MS
    assert told(platform, events.ResultFiled)[0].fuel_used % (2 * FUEL_PER_MS) == 0
    assert max(used) == pytest.approx(2 / 3), "both seats, and the rest is for short tasks"
    assert list(edge.limited(cores=2, verify=True).map(lambda _: os.cpu_count(), "ab")) == [2, 2]
    assert edge.limited(cores=2).call(lambda _: os.cpu_count(), 0, cores=1) == 1

    platform.told.clear()
    for client, cores, words in (
        (edge, 3, "largest server sells 2"),
        (edge, 65, "cores cannot be"),
        (edge, 1.5, "cores cannot be"),
        (edge.limited(runtime="sandbox"), 2, "one thread"),
    ):
        with pytest.raises(Refused, match=words):
            client.call(abs, 1, cores=cores)
    with pytest.raises(Refused, match="a channel cannot have cores=2"), edge.channel(abs, cores=2) as near:
        near(1)
    assert not offers(platform)


def test_the_first_limit_follows_the_expected_time_and_not_a_generous_bound(platform, edge):
    native = edge.limited(runtime="native")
    with pytest.raises(Refused, match="expected_seconds cannot be"):
        native.call(abs, 1, expected_seconds="3")
    native.call(abs, 1, seconds=4)
    native.call(round, 1, seconds=300)
    native.call(abs, 1, expected_seconds=20)
    list(native.map(abs, [1], expected_seconds=20))
    assert [offer.run_ms // 1000 for offer in offers(platform)] == [4, 2, 160, 160]


def test_a_large_result_is_computed_once(platform, edge):
    assert len(edge.call(np.zeros, 2_200_000)) == 2_200_000
    assert len(offers(platform)) == 1


def test_a_long_call_does_not_lose_the_finished_ones_of_its_pack(platform, edge):
    got = edge.limited(runtime="native", seconds=2).map(lambda s: time.sleep(s), [0, 0, 99], return_exceptions=True)  # noqa: PLW0108
    assert [type(each) for each in got] == [type(None), type(None), ProgramFailed]
    assert told(platform, events.ResultFiled)[0].code == 0


def test_a_blocked_call_is_paid_once_and_says_where_it_stood(platform, edge):
    def stuck():
        queue.Queue().get()

    with pytest.raises(ProgramFailed, match=r"(?s)blocked.*test_data_work.py\", line \d+ in stuck"):
        edge.limited(runtime="native").call(stuck)
    assert len(offers(platform)) == 1


def test_a_blocked_item_of_a_map_is_paid_once(platform, edge):
    def stuck_at_zero(number):
        return number or queue.Queue().get()

    first, *rest = edge.map(stuck_at_zero, range(40), runtime="native", return_exceptions=True)
    assert ("blocked" in str(first), rest) == (True, list(range(1, 40)))
    assert sum(filed.code != 0 for filed in told(platform, events.ResultFiled)) == 1


def test_an_endless_item_among_many_starts_only_twice(platform, edge, capfd):
    def endless_at_150(number):
        while number == 150:
            pass
        return number

    got = list(edge.map(endless_at_150, range(300), runtime="native", seconds=1.5, return_exceptions=True))
    assert isinstance(got.pop(150), ProgramFailed)
    assert got == [*range(150), *range(151, 300)]
    assert sum(filed.code != 0 for filed in told(platform, events.ResultFiled)) <= 2
    assert "000" not in capfd.readouterr().err, "the marks of the calls are not shown"


def test_a_future_stands_for_its_result(platform, edge):
    with edge.executor() as pool:
        gate, rest = Future(), [10]
        first = pool.submit(add, gate, 1)
        total = pool.submit(lambda rows, by: sum(rows[0] + rows[1]) * by["k"], ([first, first], rest), by={"k": first})
        rest.clear()
        gate.set_result(1)
        assert total.result() == 28

        platform.told.clear()
        chain = failing = pool.submit(truediv, gate := Future(), 0)
        for _ in range(400):
            chain = pool.submit(abs, chain)
        gate.set_result(1)
        assert (type(chain.exception()), len(offers(platform))) == (ZeroDivisionError, 1)
        assert chain.exception() is failing.exception()

        orphan = pool.submit(abs, gate := Future())
        gate.cancel()
        assert type(orphan.exception()) is CancelledError
        last = pool.submit(add, pool.submit(abs, -1), 1)
    assert last.result(0) == 2
    with pytest.raises(Refused, match="only the executor waits for a future"):
        edge.call(abs, last)


def test_joblib_runs_an_unchanged_search_and_sends_its_data_once(platform, edge):
    rows, labels = datasets.make_classification(300, 400, random_state=0)
    search = model_selection.GridSearchCV(linear_model.RidgeClassifier(), {"alpha": [0.1, 10, 1000]}, n_jobs=2, cv=3)
    with joblib.parallel_config("sequential"):
        home = search.fit(rows, labels).cv_results_["mean_test_score"]
    with joblib.parallel_config(backend="edgora"):
        np.testing.assert_array_equal(search.fit(rows, labels).cv_results_["mean_test_score"], home)
    (file,) = {file for offer in offers(platform) for file in offer.files}
    assert len(offers(platform)) > 1
    assert file.size + sum(offer.input_octets for offer in offers(platform)) < 2 * rows.nbytes


def test_a_search_under_a_seed_of_numpy_repeats(edge):
    rows, labels = datasets.make_classification(60, random_state=0)
    search = model_selection.RandomizedSearchCV(linear_model.SGDClassifier(), {"alpha": [1e-3, 0.1]}, n_iter=2, cv=2)
    scores = []
    for _ in range(2):
        np.random.seed(0)  # noqa: NPY002 - what estimators draw from by default
        with joblib.parallel_config(backend="edgora", n_jobs=2):
            search.set_params(scoring="roc_auc").fit(rows, labels)
        scores.append([*search.cv_results_["mean_test_score"], *search.best_estimator_.coef_[0]])
    assert scores[0] == scores[1]


def test_joblib_gives_each_call_its_own_data_and_passes_failures_on(edge):
    def bump(counts, at):
        counts[at] += 1
        return int(counts.sum())

    counts = np.zeros(9999)
    with joblib.parallel_config(backend="edgora"), joblib.Parallel() as parallel:
        assert parallel(joblib.delayed(bump)(counts, at) for at in range(6)) == [1] * 6
        with pytest.raises(ZeroDivisionError):
            parallel(joblib.delayed(truediv)(1, number) for number in (1, 0))
        assert (parallel([joblib.delayed(root)(4)]), parallel([])) == ([("wasi", "2.0")], [])
    with joblib.parallel_config(backend="edgora", max_cost=1), pytest.raises(Refused):
        joblib.Parallel()([joblib.delayed(abs)(1)])


def test_a_change_that_would_stay_in_a_servers_copy_is_refused(edge, tmp_path):
    def fill(output, at):
        output[at] = 1

    def change(first, second):
        first[0] += 9
        return second[0]

    mapped, table = np.memmap(tmp_path / "out", "f8", "w+", shape=3), np.arange(6).reshape(3, 2)
    for call in (
        lambda: edge.call(fill, mapped[1:], 0),
        lambda: list(edge.map(lambda value: mapped.fill(value), [1])),  # noqa: PLW0108 - the write is to be seen
        lambda: edge.call(lambda at: fill(mapped, at), 0),
        lambda: edge.call(change, table, table[:1]),
    ):
        with pytest.raises(Refused, match="a memory map, or arrays that share memory"):
            call()
    assert edge.call(change, table[:, 0], table[:, 1]) == 1
    assert edge.call(change, table, table).tolist() == [9, 10]
    assert edge.call(len, mapped) == 3


def test_a_query_finds_its_global_and_an_error_of_sqlite_its_class(edge):
    assert edge.call(lambda table: len(table.query("size > @LIMIT")), pd.DataFrame({"size": range(10)})) == 4
    with pytest.raises(sqlite3.OperationalError):
        edge.call(lambda: sqlite3.connect(":memory:").execute("select * from absent"))
