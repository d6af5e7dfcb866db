"""What a function has made comes back: any value, its files and its prints. Large data travels and is hashed once."""

import asyncio
import hashlib
import os
import pickle
import sqlite3
import string
import sys
from collections import UserList
from contextlib import closing, suppress
from itertools import product
from pathlib import Path
from unittest import mock

import joblib
import numpy as np
import pandas as pd
import pytest
from PIL import ImageChops
from sklearn import base, datasets, ensemble, linear_model, model_selection, multiclass, pipeline, preprocessing, svm
from sklearn.utils import all_estimators

from api.test_environments import edge, platform, science, told, with_async_client  # noqa: F401 - fixtures
from edgora import Opaque, ProgramFailed, Refused, TooLarge
from edgora.client import joblib_backend
from edgora.client.functions.calls import single_call
from edgora.client.maps.executor import when_done
from edgora.crypto.files import SealedBytes
from edgora.node.data.files import Files
from edgora.wire.market import events
from support.plugins.sizes import sized
from support.runtimes.science import MARKS

# ruff: noqa: F811 - the fixtures

pytestmark = MARKS
X, Y = (part[::3] for part in datasets.load_iris(return_X_y=True))
in_both = pytest.mark.parametrize("runtime", ["sandbox", "native"])


class Point:
    x = 3


def tasks(platform):
    return len(told(platform, events.TaskOpened))


@in_both
def test_an_unknown_result_is_opaque_until_its_user_trusts_it(platform, edge, runtime, tmp_path):
    def make():
        return {"points": UserList([point := Point()]), "first": point}

    got = edge.call(make, runtime=runtime)
    assert (got["first"].x, got["points"].type_name) == (3, "collections.UserList")
    with pytest.raises(TypeError, match="still pickled"):
        list(got["points"])
    with pytest.raises(TypeError, match="still pickled"):
        ImageChops.invert(got["points"])  # it begins with `image.load()`
    assert edge.call(lambda given: given["points"][0].x, got, runtime=runtime) == 3
    got["points"].save(tmp_path / "saved")
    assert type(pickle.loads((tmp_path / "saved").read_bytes())[0]) is type(Opaque.load_all(got)["points"][0]) is Point
    assert type(pickle.loads(pickle.dumps(got))["points"]) is Opaque
    with platform.client(unpickle=True) as trusting, trusting.executor(runtime=runtime) as pool:
        for got in (trusting.limited(runtime=runtime).call(make), pool.submit(make).result()):
            assert got["points"][0] is got["first"]


class Described(Exception):
    def __init__(self, thing):
        self.thing = thing

    def __str__(self):
        return f"about {self.thing.template}"


def test_an_exception_has_the_text_that_it_has_at_home(edge):
    def error(at):
        class Local(KeyError):
            def __str__(self):
                return "its own words"

        return [Described(string.Template("a")), KeyError(UserList("b")), Local(), ValueError(3)][at]

    def fail(at):
        raise error(at)

    got = list(edge.map(fail, range(4), return_exceptions=True))
    assert list(map(str, got)) == [str(error(at)) for at in range(4)]
    assert (isinstance(got[0], Described), isinstance(got[2], KeyError), type(got[3])) == (True, True, ValueError)
    assert type(pickle.loads(pickle.dumps(got[1]))) is KeyError


class Coded(Exception):
    def __init_subclass__(cls, code):
        cls.code = code


def test_an_exception_whose_class_has_demands_on_subclasses_keeps_its_class(edge):
    def fail():
        raise Coded(UserList("b"))

    with pytest.raises(Coded, match=r"\['b'\]"):
        edge.call(fail, runtime="native")


def test_a_folder_keeps_its_bare_name_beside_a_namesake(edge, tmp_path):
    def read():
        return [Path(each).read_text() for each in ("dev/a", "dev/b", os.devnull)]

    (tmp_path / "dev").mkdir()
    (given := tmp_path / "dev/a").write_text("a")
    assert edge.call(read, files=[given.parent, ("dev/b", given)], runtime="native") == ["a", "a", ""]


@in_both
def test_outputs_come_back_wherever_they_are_and_other_files_are_named(edge, runtime, tmp_path, monkeypatch):
    def shout(source, target):
        Path(target).write_text(Path(source).read_text().upper())

    for folder in ("here", "data"):
        (tmp_path / folder).mkdir()
    (given := tmp_path / "data/a").write_text("a")
    monkeypatch.chdir(tmp_path / "here")
    edge, before = edge.limited(runtime=runtime), given.stat().st_ino
    targets = ["new/1", "new/2", "../up", tmp_path / "far/3"]
    list(edge.map(shout, ["../data/a"] * 4, targets, files=["../data"], outputs=["new/", *targets[2:]]))
    edge.call(shout, given, beside := given.with_name("b"), files=given.parent, outputs=given.parent)
    assert {Path(each).read_text() for each in (*targets, beside)} == {"A"}
    assert given.stat().st_ino == before
    for target in ("newer", given.with_name("c")):
        with pytest.raises(Refused, match=f"shout wrote '{target}'") as raised:
            edge.call(shout, given, target, files=given.parent, outputs="new")
        assert list(raised.value.files.values()) == [b"A"]
        assert not Path(target).exists()


def test_an_output_that_cannot_be_saved_costs_nothing_or_loses_nothing(platform, edge, tmp_path):
    for wrong in (3, [""], {"a": "b"}, "*.png", f"{__file__}/below"):
        with pytest.raises(Refused, match="output"):
            edge.call(abs, 1, outputs=wrong)
    assert not tasks(platform)
    (tmp_path / "taken").symlink_to(tmp_path)
    with pytest.raises(Refused, match="in the way") as refused:
        edge.call(lambda path: path.write_text("abc"), tmp_path / "taken", outputs=tmp_path)
    assert (refused.value.value, list(refused.value.files.values())) == (3, [b"abc"])


def test_compiled_code_finds_absolute_paths_and_no_others(edge, tmp_path):
    def convert(source, target, secret):
        import pyarrow as pa

        with sqlite3.connect(target) as database:
            pd.read_parquet(source).to_sql("t", database)
        for path in (secret, f"{source}{'/..' * 12}{secret}"):
            try:
                return pa.OSFile(path).read()
            except OSError:
                continue
        return None

    source, target, secret = (str(tmp_path / name) for name in ("table", "out.db", "secret"))
    pd.DataFrame({"a": [1, 2], "b": [3, 4]}).to_parquet(source, partition_cols=["b"])
    Path(secret).write_text("not sent")
    options = {"files": [source], "outputs": [target], "accept_differences": True}
    assert edge.call(convert, source, target, secret, **options) is None
    with closing(sqlite3.connect(target)) as database:
        assert database.execute("select sum(a) from t").fetchone() == (3,)


@in_both
def test_prints_outlast_a_limit_and_a_crash_and_are_otherwise_shown_once(edge, runtime, capsys):
    def train(end):
        for epoch in range(7):
            print("epoch", epoch)
        if end == "crash":
            os.abort()
        return end and bytes(10**5)

    edge = edge.limited(runtime=runtime)
    with edge.executor(output_bytes=10**4) as pool:
        for end in ("crash", "limit"):
            error = pool.submit(train, end).exception()
            assert (type(error), "epoch 6" in str(error), "epoch 0" in error.__notes__[0]) == (
                ProgramFailed,
                True,
                True,
            )
    edge.call(train, None)
    assert "".join(capsys.readouterr()).count("epoch 6") == 1


@pytest.fixture
def uploaded(monkeypatch):
    sizes, upload = [], Files.upload_chunk
    monkeypatch.setattr(Files, "upload_chunk", lambda *given: sizes.append(len(given[-1])) or upload(*given))
    return sizes


@pytest.mark.parametrize("kind", [np.array, list])
def test_a_large_value_is_uploaded_once_until_it_changes(edge, uploaded, kind):
    def pick(places, values):
        return float(values[places[0]])

    values = kind(np.arange(150_000.0).tolist())
    assert edge.call(pick, [1], values) == 1
    once = sum(uploaded)
    assert list(edge.map(pick, [[2], [3, "a"]], [values] * 2)) == [2, 3]
    with joblib.parallel_config(backend="edgora"):
        assert joblib.Parallel()(joblib.delayed(pick)([at], values) for at in (4, 5)) == [4, 5]
    with edge.executor() as pool:
        before = pool.submit(pick, [6], values)
        values[6] = -1.0
        assert (before.result(), sum(uploaded)) == (6, once)
        assert (pool.submit(pick, [6], values).result(), sum(uploaded)) == (-1, 2 * once)
    assert 1.2e6 < once < 1.4e6


@with_async_client
async def test_calls_at_once_upload_their_common_value_once(platform, edge):
    with mock.patch.object(Files, "upload_chunk", autospec=True, side_effect=Files.upload_chunk) as upload:
        values = np.arange(100_000)
        assert await asyncio.gather(*(edge.call(np.take, values, at) for at in range(3))) == [0, 1, 2]
    assert upload.call_count == 1


def test_more_large_values_than_a_task_has_files(edge):
    arrays = [np.full(33_000, at) for at in range(66)]
    assert edge.call(lambda *given: [each[-1] for each in given], *arrays) == list(range(66))


def test_what_cannot_fit_or_changes_on_its_way_is_refused_unpaid(platform, edge):
    values = np.ones(5_000_000)
    with pytest.raises(TooLarge, match="of memory"):
        edge.call(np.sum, values, memory="70MB")
    program = single_call(np.sum, (values,), {}, runtime=None).program
    values[0] = 2
    with pytest.raises(Refused, match="changed while"):
        edge.run(program)
    assert not tasks(platform)
    small, large = edge.map(np.sum, [values[:2], values], memory="70MB", return_exceptions=True)
    assert (small, type(large), tasks(platform)) == (3, TooLarge, 1)


def test_chunks_travel_in_runs_and_singly_with_servers_of_0_4_0(edge, uploaded, monkeypatch):
    values, read, counts = np.arange(2_200_000), Files.read_chunk, []
    monkeypatch.setattr(Files, "read_chunk", lambda *given: counts.append(given[3]) or read(*given))
    np.testing.assert_array_equal(edge.call(np.asarray, values, expected_seconds=20), values)
    assert (max(uploaded) > 2**21, max(counts)) == (True, 4)
    uploaded.clear()
    monkeypatch.setattr("edgora.node.api.routes.files.MAX_RUN_CHUNKS", 1)
    monkeypatch.setattr(Files, "read_chunk", lambda *given: read(*given[:3]))
    np.testing.assert_array_equal(edge.call(np.asarray, -values, expected_seconds=20), -values)
    assert max(uploaded) < 2**21


def test_a_large_result_that_does_not_open_is_disputed_and_computed_again(platform, edge, monkeypatch):
    seal, wrong_keys = SealedBytes.__init__, [bytes(32)]

    def seal_once_wrongly(self, output, key, **options):
        seal(self, output, wrong_keys.pop() if wrong_keys else key, **options)

    monkeypatch.setattr(SealedBytes, "__init__", seal_once_wrongly)
    assert edge.call(lambda: bytes(1_500_000), runtime="sandbox") == bytes(1_500_000)
    assert [event.reason.code for event in told(platform, events.TaskEnded)] == ["LOST_DISPUTE"]


def test_the_passes_of_sha256_over_data_that_goes_there_and_back(edge, monkeypatch):
    sizes, real = [], hashlib.sha256

    class Counting:
        def __init__(self, data=b"", **_):
            self._hash = real()
            self.update(data)

        def update(self, data):
            sizes.append(len(data))
            self._hash.update(data)

        def __getattr__(self, name):
            return getattr(self._hash, name)

    for name, module in list(sys.modules.items()):
        if name.startswith(("edgora", "hashlib")) and vars(module).get("sha256") is real:
            monkeypatch.setattr(module, "sha256", Counting)
    values = np.arange(2_200_000)
    np.testing.assert_array_equal(edge.call(np.asarray, values, expected_seconds=20), values)
    # Whoever seals hashes the plaintext and the ciphertext, and whoever receives hashes one of the two.
    passes = {
        "client seals": 2,
        "server receives": 1,
        "server seals": 2,
        "two holders receive": 2,
        "client receives": 1,
    }
    assert round(sum(sizes) / values.nbytes) == sum(passes.values())


def test_inner_loops_stay_at_home_unless_they_are_long_and_can_return(platform, edge, monkeypatch):
    forest = ensemble.RandomForestClassifier(4, random_state=0)
    odd = multiclass.OneVsRestClassifier(svm.SVC(kernel="precomputed"))
    home = forest.fit(X, Y).predict_proba(X), odd.fit(X @ X.T, Y).predict(X @ X.T)
    with joblib.parallel_config(backend="edgora"):
        monkeypatch.setattr(joblib_backend, "_SHORT_S", 60)
        forest.fit(X, Y).score(X, Y)
        monkeypatch.setattr(joblib_backend, "_SHORT_S", 0)
        odd.fit(X @ X.T, Y)
        assert not tasks(platform)
        np.testing.assert_array_equal(forest.fit(X, Y).predict_proba(X), home[0])
        assert tasks(platform)
        with pytest.warns(UserWarning, match="repeated at home"):
            odd.set_params(n_jobs=2).fit(X @ X.T, Y)
    np.testing.assert_array_equal(odd.predict(X @ X.T), home[1])


def test_joblib_hands_over_the_end_of_a_loop_with_the_rest(edge):
    taken = []
    with joblib.parallel_config(backend="edgora"), mock.patch.object(joblib_backend, "when_done") as waiting:
        results = joblib.Parallel(return_as="generator")(taken.append(n) or joblib.delayed(abs)(n) for n in range(200))
        assert waiting.call_count == len(taken) == 200, "before any result is known"
        for call in waiting.call_args_list:
            when_done(*call.args)
        assert list(results) == taken


def test_a_private_name_that_is_gone_is_named(edge, monkeypatch):
    monkeypatch.delattr("sklearn._config._global_config")
    with pytest.raises(Refused, match=r"needs sklearn._config._global_config, which sklearn \d"):
        edge.call(base.clone, svm.SVC())


def summary(estimator, rows, _labels=None):
    for name in ("predict", "transform", "score_samples"):
        if hasattr(estimator, name):
            return float(abs(getattr(estimator, name)(rows)).sum())
    return float(len(vars(estimator)))


def searched_at_home(kind):
    """Return a small search with the first arguments and data that suit this kind."""
    inner, ridge, scaler = linear_model.LogisticRegression(), linear_model.Ridge(), preprocessing.StandardScaler()
    required = [(), (inner,), (ridge,), (2,), *(([("a", each)],) for each in (inner, ridge, scaler))]
    required += ([("a", scaler, [0])],), (ridge, {"alpha": [1]}), (X[:3],), (base.clone(ridge).fit(X, Y),)
    data = (X, Y + 1), (X, np.c_[Y % 2, Y > 0]), (X, Y > 0), (X @ X.T, Y), (Y, Y), (Y,), (["ab cd", "cd"] * 4,)
    for arguments, given in product(required, (*data, ([{"a": 1}] * 4,), ([[1, 2]] * 4,), (np.ones((4, 10, 10)),))):
        with suppress(Exception):
            estimator = kind(*arguments)
            if kind.__name__ == "FrozenEstimator":  # no search takes it bare
                estimator = pipeline.make_pipeline(estimator)
            small = {
                "random_state": 0,
                "n_estimators": 3,
                "perplexity": 5,
                "max_iter": 250 if "TSNE" in str(kind) else 5,
            }
            grid = {name: [value] for name, value in small.items() if name in estimator.get_params()}
            folds = model_selection.KFold(2, shuffle=True, random_state=0)
            search = model_selection.GridSearchCV(estimator, grid, scoring=summary, cv=folds, error_score="raise")
            return search.fit(*given), given
    raise AssertionError(f"nothing suits {kind.__name__}")


@pytest.mark.filterwarnings("ignore")
@pytest.mark.parametrize("start", range(sized(1, 26)))
def test_a_search_over_each_estimator_ends_as_at_home(platform, edge, start):
    """test_way_back.py has each estimator in every run. Here they are combined with a search."""
    some = all_estimators()[start::26]
    for name, kind in sized(some[::-3], some):
        (home, given), before = searched_at_home(kind), tasks(platform)
        with joblib.parallel_config(backend="edgora"):
            there = base.clone(home).fit(*given)
            got = there.best_score_, there.score(*given)
        np.testing.assert_allclose(got, (home.best_score_, home.score(*given)), 1e-6, err_msg=name)
        assert tasks(platform) > before, name
