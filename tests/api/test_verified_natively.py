"""Honest native code passes the check, and no liar does. Each server has a service of its own, so addresses differ."""

import asyncio
import collections
import datetime as dt
import doctest
import gzip
import io
import logging
import os
import pkgutil
import queue
import re
import shutil
import signal
import sqlite3
import sys
import time
import timeit
import warnings
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, aclosing, closing, contextmanager, nullcontext, suppress
from dataclasses import replace
from pathlib import Path

import joblib
import numpy as np
import pandas as pd
import pyarrow as pa
import pytest
from msgspec import structs
from PIL import Image
from pyarrow import parquet
from scipy import optimize
from sklearn import base, datasets, ensemble, model_selection, svm

from edgora import Opaque, ProgramFailed, Refused, Untrusted
from edgora.client.tools import script_program
from edgora.wire.errors import NoLiveRuntime
from edgora.wire.market import events
from support.runtimes.python_runtime import python_offered
from support.runtimes.science import MARKS, science_served
from virtual import Virtual

pytestmark = MARKS


@pytest.fixture(scope="module")
def services():
    with python_offered(), ExitStack() as stack:
        yield [stack.enter_context(science_served()) for _ in range(4)]


@contextmanager
def served_by(services, **how):
    """The first servers get one service each, and the others only approve the environment."""
    with Virtual(settings={"approved_environments": "science", "environments": ""}, **how) as platform:
        simulated = platform.simulated
        for server, service in enumerate(services):
            simulated.settings["environments"] = str(service.socket)
            platform.run(simulated.reboot(server, seconds=1))
        terms = simulated.ledger.market.terms
        platform.until(lambda: all(each.runtime in dict(terms(n).runtimes) for n, each in enumerate(services)))
        platform.told = []
        simulated.ledger.listeners.append(platform.told.extend)
        with platform.client(unpickle=True) as edge:
            yield platform, edge.limited(runtime="native", verify=True)


@pytest.fixture(scope="module")
def shared(services):
    with served_by(services) as both:
        yield both


@pytest.fixture
def platform(shared):
    shared[0].told.clear()
    return shared[0]


@pytest.fixture
def edge(shared):
    return shared[1]


def told(platform, kind):
    return [event for event in platform.told if isinstance(event, kind)]


def chatter(number):
    began = time.perf_counter()
    print(number, object(), time.perf_counter() - began)
    print("aside", number, object(), file=sys.stderr)
    logging.getLogger("chatter").warning("%d is at %d", number, id(object()))
    return number * number


def test_prints_that_differ_arrive_in_order_on_standard_error_as_one_servers(platform, edge, capsys, caplog):
    assert [edge.call(chatter, 0), *edge.map(chatter, range(1, 60))] == [n * n for n in range(60)]
    out, err = capsys.readouterr()
    marked = re.findall(r"only server \d vouches for this stdout:\n(\d+) <object", err)
    assert (out, marked) == ("", list(map(str, range(60))))
    assert [line.split()[1] for line in err.splitlines() if line.startswith("aside")] == list(map(str, range(60)))
    assert [record.args[0] for record in caplog.records if record.name == "chatter"] == list(range(60))
    assert len(told(platform, events.TaskOpened)) < 20, "calls share tasks"
    assert {drawn.number for drawn in told(platform, events.AuditDrawn)} == {0}, "checkers alone confirm them"


def test_each_stream_is_compared_by_itself(edge, capsys):
    def report(number):
        print("to pay:", number)
        print("took", time.perf_counter_ns(), file=sys.stderr)

    list(edge.map(report, range(5)))
    out, err = capsys.readouterr()
    assert out == "".join(f"to pay: {number}\n" for number in range(5))
    assert len(re.findall(r"only server \d vouches for this stderr:\ntook", err)) == 5


@pytest.mark.parametrize("false", [b"4343", None], ids=["changed", "left out"])
def test_no_liar_changes_what_a_function_prints(platform, edge, capsys, false):
    for server, runner in enumerate(platform.runners):

        async def run(job, honest=runner.run):
            result = await honest(job)
            text = b"" if false is None else result.log.stderr.replace(b"4242", false)
            return replace(result, log=structs.replace(result.log, stderr=text))

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(runner, "run", run)
            platform.told.clear()
            edge.call(print, 4242)
        out, err = capsys.readouterr()
        took_part = {told(platform, events.ResultFiled)[0].executor, told(platform, events.AuditFiled)[0].auditor}
        assert (out, "edgora: " in err) == (("", True) if server in took_part else ("4242\n", False))


def test_under_version_11_no_digest_is_filed_and_prints_are_one_servers(services, capsys):
    with served_by(services[:2], version=11) as (_, edge):
        edge.call(print, 4242)
    out, err = capsys.readouterr()
    assert (out, err.split(" vouches for ")[1]) == ("", "this stdout:\n4242\n")


def test_what_bypasses_print_arrives_and_a_flood_keeps_its_end(edge, capsys):
    def say(count):
        os.write(1, b"below\n")
        os.write(2, b"beside\n")
        for number in range(count):
            print(f"{number:99}")

    edge.call(say, 10_000)
    out, err = capsys.readouterr()
    assert (len(out.splitlines()), out.split()[-1], err) == (10_001, "below", "beside\n")
    edge.call(say, 50_000)
    first, *_, last, _ = capsys.readouterr().out.splitlines()
    assert ("characters are left out" in first, last.strip()) == (True, "49999")


def test_the_users_clock_is_real_and_starts_at_the_callers_date(edge, capsys):
    def wait():
        began = time.time()
        time.sleep(0.1)
        asyncio.run(asyncio.sleep(0.1))
        with suppress(queue.Empty):
            queue.Queue().get(timeout=0.1)
        print(began, time.time() - began, timeit.timeit(lambda: time.sleep(0.1), number=1))

    before = time.time()
    edge.call(wait)
    began, took, timed = map(float, capsys.readouterr().err.split()[-3:])
    assert before - 0.001 <= began <= time.time()
    assert 0.3 <= took <= time.time() - before
    assert timed >= 0.1


def test_a_sleep_meets_its_limit_and_the_ladder_raises_limits(platform, edge):
    with pytest.raises(ProgramFailed, match=r"used all of its .*seconds="):
        edge.call(lambda: time.sleep(99), seconds=0.3)
    platform.told.clear()
    assert edge.call(lambda: time.sleep(2.5) or 7) == 7
    assert len(told(platform, events.TaskOpened)) == 2
    assert edge.call(lambda: np.empty(700 * 2**20, np.uint8).size) == 700 * 2**20
    assert edge.call(lambda: np.arange(2**21)).sum() == np.arange(2**21).sum()
    with pytest.raises(MemoryError):
        edge.call(lambda: np.empty(700 * 2**20, np.uint8).size, memory="100MB")


def test_a_process_has_one_id_everywhere_and_can_signal_itself(edge):
    def signal_itself():
        seen = []
        signal.signal(signal.SIGUSR1, lambda *_: seen.append(1))
        os.kill(os.getpid(), signal.SIGUSR1)
        return os.getpid(), seen

    assert edge.call(signal_itself)[1] == [1]


def test_exceptions_and_warnings_arrive_although_they_show_addresses(edge, capsys):
    def fail():
        warnings.warn(f"beware of {object()}", stacklevel=1)
        raise ValueError(f"no use for {object()}")

    with warnings.catch_warnings(action="default"), pytest.raises(ValueError, match="no use for <object") as failure:
        edge.call(fail)
    assert "in fail" in str(failure.value.__cause__)
    assert "beware of <object" in capsys.readouterr().err


def test_files_that_carry_a_date_are_written_alike(edge, tmp_path, monkeypatch):
    def write():
        from matplotlib import pyplot as plt

        Path("out/data").mkdir(parents=True)
        with gzip.open("out/data/rows.gz", "wt") as rows:
            rows.write("1,2")
        for form in ("zip", "gztar"):
            shutil.make_archive("out/all", form, "out/data")
        plt.plot([1, 3, 2])
        for form in ("png", "pdf"):
            plt.savefig(f"out/plot.{form}")

    monkeypatch.chdir(tmp_path)
    edge.call(write, outputs=["out/"])
    assert gzip.decompress(Path("out/data/rows.gz").read_bytes()) == b"1,2"
    assert {path.name for path in Path("out").iterdir()} == {"data", "all.zip", "all.tar.gz", "plot.png", "plot.pdf"}


def test_a_database_that_is_left_open_is_written_alike(edge, tmp_path, monkeypatch):
    def write():
        base = sys.kept = sqlite3.connect("out/log.db")
        base.executescript("pragma journal_mode=wal; create table drawn as select random() as number")
        return base.execute("select * from drawn").fetchall()

    monkeypatch.chdir(tmp_path)
    Path("out").mkdir()
    drawn = edge.call(write, outputs=["out/"])
    with closing(sqlite3.connect("out/log.db")) as base:
        assert base.execute("select * from drawn").fetchall() == drawn


def test_threads_and_several_cores_repeat(edge):
    def learn():
        rows, target = datasets.load_diabetes(return_X_y=True)
        forest = ensemble.RandomForestRegressor(40, n_jobs=-1).fit(rows, target)
        grid = model_selection.GridSearchCV(svm.SVR(), {"C": [0.1, 1, 10, 100]}, n_jobs=-1).fit(rows, target)
        with ThreadPoolExecutor(4) as pool:
            return forest.predict(rows), grid, list(pool.map(np.sum, rows[:9])), os.cpu_count()

    _, grid, _, cores = edge.limited(cores=2).call(learn)
    assert (len(grid.cv_results_["mean_fit_time"]), cores) == (4, 2)


class Sleeper(base.BaseEstimator):
    def __init__(self, seconds=0.0):
        self.seconds = seconds

    def fit(self, *_):
        time.sleep(self.seconds)
        return self

    def score(self, *_):
        return 1.0


def search():
    return model_selection.GridSearchCV(Sleeper(), {"seconds": [0.05, 0.0]}, cv=2).fit(np.ones((4, 1)))


def test_libraries_measure_real_durations_and_their_results_pass_the_check(edge):
    def measure():
        grid = search()
        scores = model_selection.cross_validate(Sleeper(0.05), np.ones((4, 1)), cv=2)
        least = optimize.minimize(lambda x: time.sleep(0.01) or x @ x, [1.0], method="trust-constr")
        return {(1, 2): [grid, pd.DataFrame(grid.cv_results_).iloc[::-1], scores]}, least.success, least

    found, _, least = edge.call(measure)
    grid, table, scores = found[1, 2]
    with joblib.parallel_config(backend="edgora", client=edge):
        spread = search()
    for took in (grid.cv_results_["mean_fit_time"][0], table.mean_fit_time[0], spread.cv_results_["mean_fit_time"][0]):
        assert 0.05 <= took < 60
    assert min(grid.refit_time_, *scores["fit_time"], 5 * least.execution_time) >= 0.05


def test_data_with_the_name_of_a_duration_comes_back_exactly(edge):
    for count in (3, 100_000):  # the second does not fit the log
        table = pd.DataFrame({"fit_time": np.linspace(0, 1, count), "score_time": "long"})
        pd.testing.assert_frame_equal(edge.call(lambda given: [given, search()], table)[0], table)


def test_without_a_search_a_field_with_the_name_of_a_duration_is_checked(edge):
    with pytest.raises(ProgramFailed, match="different results"):
        edge.call(lambda: {"fit_time": time.perf_counter()})


@pytest.mark.parametrize("read", [parquet.read_table, pa.memory_map])
def test_a_file_that_c_code_misses_is_noticed(edge, tmp_path, monkeypatch, read):
    def has(name):
        with suppress(FileNotFoundError):
            return bool(read(name))
        return False

    monkeypatch.chdir(tmp_path)
    assert edge.call(has, "t.parquet") is False
    Path("t.parquet").touch()
    with pytest.raises(Refused, match=r"looks for t\.parquet"):
        edge.call(has, "t.parquet")


def test_an_archive_and_a_page_have_the_date_at_which_the_task_began(edge):
    def dated():
        began, page = time.gmtime(), io.BytesIO()
        time.sleep(1.1)
        Image.new("RGB", (1, 1)).save(page, "pdf")
        return gzip.compress(b"", mtime=None)[4:8], page.getvalue(), began != time.gmtime()

    packed, page, has_passed = edge.call(dated)
    assert has_passed
    assert time.strftime("%Y%m%d%H%M%S", time.gmtime(int.from_bytes(packed, "little"))).encode() in page
    assert int.from_bytes(packed, "little") <= time.time() - 1.1


def test_a_scripts_result_is_its_standard_output_alone(platform, edge, tmp_path):
    (script := tmp_path / "say.py").write_text(
        "import numpy, sys, time\nprint(sys.argv[1], object(), file=sys.stderr)\n"
        "print(object() if sys.argv[1] == 'address' else time.gmtime().tm_year)"
    )
    program = script_program(script, b"", (), {})
    results = list(edge.map(program, range(12)))
    assert {int(each.stdout) for each in results} <= {dt.datetime.now(dt.UTC).year - back for back in (0, 1)}
    assert [int(each.stderr.split()[0]) for each in results] == list(range(12))
    assert len(told(platform, events.TaskOpened)) < 12
    result = edge.run(program.given(args=["address"]))
    with pytest.raises(ProgramFailed, match=r"different results.*address.*verify=False"):
        result.check()
    assert (result.stdout, result.unconfirmed.stdout[:7]) == (b"", b"<object")
    failures = edge.map(program, ["address"] * 6, return_exceptions=True)
    assert [each.result.unconfirmed.stdout[:7] for each in failures] == [b"<object"] * 6


def test_a_result_that_depends_on_the_time_raises_with_the_executors_value_and_names_the_way_out(edge):
    with pytest.raises(ProgramFailed, match=r"(?s)different results.*the time.*verify=False.*unconfirmed") as failure:
        edge.call(lambda: (7, time.perf_counter_ns()))
    assert failure.value.value[0] == 7


def test_one_servers_pickle_is_not_loaded(edge):
    with pytest.raises(ProgramFailed) as failure:
        edge.call(lambda: collections.UserList([time.perf_counter_ns()]))
    assert isinstance(failure.value.value, Opaque)


def test_a_map_pays_once_for_each_item_whose_servers_differ(platform, edge):
    tasks_of = collections.defaultdict(set)
    with pytest.MonkeyPatch.context() as patch:
        for runner in platform.runners:

            async def run(job, honest=runner.run):
                result = await honest(job)
                for item in re.findall(rb"item (\d+)", result.output):
                    tasks_of[item].add(job.plaintext)
                return result

            patch.setattr(runner, "run", run)
        failures = list(edge.map(lambda n: (f"item {n}", time.perf_counter_ns()), range(40), return_exceptions=True))
    assert [each.value[0] for each in failures] == [f"item {n}" for n in range(40)]
    assert len(told(platform, events.TaskOpened)) < 40
    assert list(map(len, tasks_of.values())) == [1] * 40


def test_a_paid_result_that_was_outvoted_stays_withheld(services):
    with served_by(services) as (platform, edge):
        for server, runner in enumerate(platform.runners):

            async def run(job, server=server, honest=runner.run):
                result, is_executor = await honest(job), told(platform, events.TaskAssigned)[-1].executor == server
                return replace(result, output=result.output.replace(b"4242", b"4343")) if is_executor else result

            runner.run = run
        with pytest.raises(ProgramFailed, match="different results") as failure:
            edge.call(abs, -4242)
        assert told(platform, events.TaskFinal)
        assert (hasattr(failure.value, "value"), failure.value.result.unconfirmed) == (False, None)


def test_the_checker_runs_beside_the_executor_and_is_not_given_the_result(platform, edge):
    running, most = set(), []
    with pytest.MonkeyPatch.context() as patch:
        for server, runner in enumerate(platform.runners):

            async def run(job, server=server, quick=runner.run):
                running.add(server)
                await asyncio.sleep(1)  # virtual time
                most.append(len(running))
                running.remove(server)
                return await quick(job)

            patch.setattr(runner, "run", run)
        assert [edge.call(abs, -number) for number in range(4)] == [0, 1, 2, 3]
    assert most == [2, 1] * 4
    for filed, confirmed in zip(told(platform, events.ResultFiled), told(platform, events.AuditFiled), strict=True):
        assert confirmed.auditor not in filed.holders


def lie(platform, role):
    """The first server that runs a task in this role changes its results from then on."""
    liars = []
    for server, runner in enumerate(platform.runners):

        async def run(job, server=server, honest=runner.run):
            is_executor = told(platform, events.TaskAssigned)[-1].executor == server
            if not liars and is_executor == (role == "executor"):
                liars.append(server)
            result = await honest(job)
            return replace(result, output=result.output.replace(b"4242", b"4343")) if server in liars else result

        runner.run = run


@pytest.mark.parametrize("liar", ["executor", "checker"])
@pytest.mark.parametrize("alike", [3, 4])
def test_one_liar_among_three_or_four_changes_no_result(services, alike, liar):
    with served_by(services[:alike]) as (platform, edge):
        lie(platform, liar)
        assert edge.call(abs, -4242) == 4242
        assert any(drawn.number for drawn in told(platform, events.AuditDrawn))


@pytest.mark.parametrize("liar", ["executor", "checker"])
def test_two_alike_servers_verify_and_their_disagreement_is_free(services, liar):
    with served_by(services[:2]) as (platform, edge):
        assert edge.call(abs, -1) == 1
        platform.told.clear()
        lie(platform, liar)
        with pytest.raises(Refused, match="result differs") as failure:
            edge.call(abs, -4242)
        assert "verify=False" in failure.value.fix
        assert (len(told(platform, events.TaskOpened)), told(platform, events.TaskFinal)) == (1, [])


def test_one_server_is_refused_before_anything_is_signed(services):
    with served_by(services[:1]) as (platform, edge):
        with pytest.raises(NoLiveRuntime, match="2 servers must run") as refusal:
            edge.call(abs, -1)
        assert "verify=False" in refusal.value.fix
        assert not told(platform, events.TaskOpened)


EXAMPLES = """
numpy.linalg:svd numpy.linalg:lstsq numpy.fft:fft2 numpy:einsum numpy:histogram numpy:polyfit numpy.random:Generator.choice
pandas:DataFrame.groupby pandas:DataFrame.merge pandas:pivot_table pandas:DataFrame.resample pandas:to_datetime
pandas:DataFrame.describe sklearn.model_selection:GridSearchCV sklearn.model_selection:cross_validate
sklearn.ensemble:RandomForestClassifier sklearn.ensemble:HistGradientBoostingRegressor sklearn.cluster:KMeans
sklearn.neural_network:MLPClassifier sklearn.manifold:TSNE
"""


def run_example(statements):
    """Return the value of each expression, and the arrays and estimators that the example has named."""
    names, values = {"np": np, "pd": pd}, []
    for source in statements:
        try:
            code = compile(source, "<example>", "eval")
        except SyntaxError:
            code = compile(source, "<example>", "exec")
        values.append(eval(code, names))
    kept = [each for each in names.values() if isinstance(each, np.ndarray) or hasattr(each, "n_features_in_")]
    return [*values, *kept]


@pytest.mark.parametrize("name", EXAMPLES.split())
def test_an_example_from_a_librarys_documentation_passes(platform, edge, name):
    examples = doctest.DocTestParser().get_examples(pkgutil.resolve_name(name).__doc__)
    statements = [each.source for each in examples if not (each.exc_msg or each.options.get(doctest.SKIP))]
    assert any(value is not None for value in edge.call(run_example, statements))
    assert all(verdict.upheld for verdict in told(platform, events.Verdict))
    assert not any(drawn.number > 1 for drawn in told(platform, events.AuditDrawn))


def in_channel(platform, function, *items, **how):
    async def use():
        async with platform.async_client() as edge, edge.channel(function, runtime="native", **how) as near:
            return [await near(item) for item in items]

    return platform.run(use())


@pytest.mark.parametrize("say", [chatter, print])
def test_another_server_repeats_each_native_segment_and_a_warning_says_if_prints_differ(platform, caplog, say):
    def noisy(number):
        say(number)
        return np.random.default_rng().random(), model_selection.cross_validate(Sleeper(), np.ones((4, 1)), cv=2)

    assert all(min(timed["fit_time"]) > 0 for _, timed in in_channel(platform, noisy, 1, 2, 3))
    assert ("vouches for what task" in caplog.text) == (say is chatter)
    executors = [filed.executor for filed in told(platform, events.ResultFiled)]
    assert len(set(executors)) == len(executors) == 2


def test_a_native_segment_that_differs_in_the_last_digit_raises_and_nobody_is_fined(platform):
    def timed(number):
        return number + time.perf_counter_ns() % 10**6 * 1e-12

    with pytest.raises(Untrusted, match="different results") as difference:
        in_channel(platform, timed, 1, 2, 3)
    assert "verify=False" in difference.value.fix
    assert len(in_channel(platform, timed, 1, 2, verify=False)) == 2
    assert not any(server.disputed for server in platform.simulated.ledger.market.servers())


def test_a_native_segment_is_compared_call_by_call_also_after_a_failure(platform, tmp_path):
    (tmp_path / "echo.py").write_text("import sys\nprint(1 / int(sys.stdin.read()))")
    script = script_program(tmp_path / "echo.py", b"", (), {})

    async def use():
        async with platform.async_client() as edge, edge.channel(script, runtime="native") as near:
            with pytest.raises(ProgramFailed):
                await near(b"0")
            return (await near(b"2")).stdout

    assert platform.run(use()) == b"0.5\n"
    assert len(told(platform, events.ResultFiled)) == 2


def test_an_address_in_an_exception_of_a_channel_is_not_compared(platform):
    def fail(_):
        raise ValueError(f"not {object()}")

    async def use():
        async with platform.async_client() as edge, edge.channel(fail, runtime="native") as near:
            with pytest.raises(ValueError, match="not <object"):
                await near(1)

    platform.run(use())
    assert len(told(platform, events.ResultFiled)) == 2


@pytest.mark.parametrize("varies", [False, True])
def test_what_was_read_of_an_abandoned_native_generator_is_checked(platform, varies):
    def values():
        while True:
            yield time.perf_counter_ns() * varies
            time.sleep(0.2)

    async def use():
        async with (
            platform.async_client() as edge,
            edge.channel(values, runtime="native") as near,
            aclosing(near()) as yielded,
        ):
            await anext(yielded)

    with pytest.raises(Untrusted, match="different results") if varies else nullcontext():
        platform.run(use())
    assert len({filed.executor for filed in told(platform, events.ResultFiled)}) == 2


@pytest.mark.parametrize(("noise", "varies", "raises"), [(1e-12, False, False), (1, False, True), (1, True, False)])
def test_offload_keeps_its_tolerance_and_varies_between_servers(platform, noise, varies, raises):
    def measured(noise):
        time.sleep(0.02)
        return 1.0 + noise * (time.perf_counter_ns() % 10**6)

    async def use():
        async with (
            platform.async_client() as edge,
            edge.offload(measured, runtime="native", policy="edge", varies=varies) as fast,
        ):
            fast._patience_s = lambda _: 60  # a busy machine could use up the usual one
            for argument in (0, noise, noise):
                await fast(argument)
                while fast.decisions[-1].place != "edge":  # calls stay here while a trial of the server is under way
                    await asyncio.sleep(0.1)  # virtual time
                    await fast(argument)

    with pytest.raises(Untrusted, match="different results") if raises else nullcontext():
        platform.run(use())
