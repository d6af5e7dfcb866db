"""The values of the scientific libraries go to an environment and come back equal. A hostile answer is only data."""

import functools
import importlib
import json
import os
import time
import warnings
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime

import numpy as np
import pandas as pd
import pytest
from PIL import Image
from scipy import optimize, sparse, special, stats
from sklearn import base, compose, datasets, ensemble, linear_model, model_selection, pipeline, preprocessing, svm, tree
from sklearn.cluster import KMeans
from sklearn.neighbors import KNeighborsClassifier

from edgora import Refused
from edgora.client.functions.calls import Function, single_call
from edgora.client.functions.forms import Allowance
from edgora.client.functions.guest.science import CLASSES
from edgora.client.functions.opaque import Opaque
from edgora.client.functions.science.estimators import check_estimator
from edgora.client.functions.values import Sent, decode
from edgora.wire.tasks.inputs import ProgramOutput
from support.plugins.sizes import sized
from support.runtimes.science import MARKS, science_served

pytestmark = MARKS
X, Y = (part[::3] for part in datasets.load_iris(return_X_y=True))


@pytest.fixture(scope="module")
def call():
    def calls(function, *args, runtime="native", **options):
        batch = single_call(function, args, options, runtime=runtime)
        result = science.run(batch.program)
        assert not result.code, (result.reason, result.log.stderr)
        if options.get("verify"):
            assert science.run(batch.program).output == result.output
        return batch.read(ProgramOutput.unpack(result.output).stdout)[0].unwrap()

    with science_served() as science:
        yield calls


def frame():
    days = pd.date_range("2026-03-28", periods=3, tz="Europe/Paris")
    columns = {
        "text": ["ä", None, "007"],
        "mixed": [1, "a", (2,)],
        "objects": pd.Series(["a", "b", None], dtype=object),
        "count": pd.array([1, None, 3]),
        "flag": pd.array([True, None, False]),
        "kind": pd.Categorical(["b", None, "a"], ["b", "a"], ordered=True),
        "bins": pd.cut([1, 5, 9], 2),
        "day": days,
        "span": days - days[0],
        "month": pd.period_range("2026-01", periods=3, freq="M"),
        7: np.float32([0.1, np.nan, -0.0]),
    }
    return pd.DataFrame(columns)


VALUES = [
    lambda: np.arange(100_000).sum(),
    lambda: (np.float64(0.1), np.True_, np.str_(""), np.datetime64("NaT", "ns"), np.dtype("f4"), np.array(3)),
    lambda: [np.asfortranarray(X[:3]), X[::9, ::-2], np.zeros((0, 3)), X[0].astype(">f4"), np.array(["a", "ßü"])],
    lambda: np.array([(1, [2.5, 3], "a")], np.dtype([("a", "u1"), ("b", "f8", 2), ("c", "O")], align=True)),
    lambda: [np.array([[1, 2], None], object), np.ma.masked_less([1, 5], 2), np.ma.masked, np.array(["a"], "T")],
    lambda: np.linalg.slogdet(np.eye(2)),
    lambda: special.gammaln(np.fft.fft([1.0, 2.0]).real + 9),
    # Few round numbers, because versions of scipy sum in different orders.
    lambda: (
        stats.ttest_ind(X[:, 0], X[:, 1]),
        stats.linregress([0, 0, 2, 2], [0, 2, 4, 6]),
        stats.pearsonr(X[:, 0], Y),
    ),
    # Its solution is exact. Otherwise the last digits would depend on the BLAS kernels that each side picks.
    lambda: optimize.minimize(
        lambda x: (((x - [1, 2]) ** 2).sum(), 2 * (x - [1, 2])), [0, 0], method="L-BFGS-B", jac=True
    ),
    frame,
    lambda: frame().iloc[:0],
    lambda: frame().set_index(["kind", "day"]).T,
    lambda: frame().set_index("day")[7].resample("2D").sum(),
    lambda: frame().groupby("bins").agg({7: ["sum", "size"]}),
    lambda: frame().dtypes,
    lambda: pd.DataFrame([[1, 2], [3, 4]], [0, 0], ["a", "a"]),
    *(functools.partial(sparse.coo_array(X[:4].round() % 2).asformat, form) for form in ("csc", "bsr", "dia", "lil")),
    lambda: sparse.csr_matrix(X),
    lambda: sparse.coo_array((3, 9)),
    *(functools.partial(Image.radial_gradient("L").convert("RGB").convert, mode) for mode in ("RGBA", "P", "1", "F")),
]


def assert_same(got, expected):
    assert type(got) is type(expected)
    if isinstance(got, pd.DataFrame | pd.Series):
        (pd.testing.assert_frame_equal if got.ndim == 2 else pd.testing.assert_series_equal)(
            got, expected, check_exact=True
        )
    elif sparse.issparse(got):
        np.testing.assert_array_equal(got.toarray(), expected.toarray(), strict=True)
    else:
        assert got == expected if isinstance(got, Image.Image) else repr(got) == repr(expected)


@pytest.mark.parametrize("make", VALUES)
def test_a_value_comes_back_as_it_is_made_at_home_and_as_it_was_sent(call, make):
    assert_same(call(make, runtime=None, verify=True), make())
    assert_same(call(lambda value: value, make()), make())


def test_one_array_stays_one_and_can_be_written(call):
    first, second, column = call(lambda: (a := np.zeros(2), a, pd.Series(a, copy=False)))
    first[0] = column[1] = 1
    assert second is first


def listed_estimators():
    for module, names in CLASSES.items():
        for kind in (getattr(importlib.import_module(module), name) for name in names.split()):
            takes_other_data = any(word in kind.__name__ for word in ("Vectorizer", "Label", "Centerer", "TSNE", "_"))
            if hasattr(kind, "fit") and not takes_other_data:
                try:
                    estimator = kind()
                except TypeError:  # it wraps others
                    continue
                small = {
                    "random_state": 0,
                    "n_estimators": 3,
                    "max_iter": 9,
                    "n_components": 1,
                    "n_neighbors": 3,
                    "n_jobs": -1,
                }
                if type(estimator).__name__ == "OrthogonalMatchingPursuitCV":
                    small["max_iter"] = X.shape[1]
                if type(estimator).__name__ == "SelfTrainingClassifier":
                    small["estimator"] = KNeighborsClassifier()
                yield estimator.set_params(**{k: v for k, v in small.items() if k in estimator.get_params()})


class Doubler(base.TransformerMixin, base.BaseEstimator):
    def __init__(self, factor=2):
        self.factor = factor

    def fit(self, rows, labels=None):
        self.mean_ = rows.mean(axis=0)
        return self

    def transform(self, rows):
        return self.factor * (rows - self.mean_)


COMPOSED = [
    pipeline.make_pipeline(Doubler(3), preprocessing.FunctionTransformer(np.tanh), svm.SVC()),
    compose.make_column_transformer((preprocessing.OneHotEncoder(sparse_output=False), [0]), remainder="passthrough"),
    model_selection.RandomizedSearchCV(
        svm.SVC(), {"C": stats.loguniform(1, 9)}, n_iter=2, scoring="f1_macro", random_state=0
    ),
    model_selection.GridSearchCV(svm.SVC(), [{"C": [1.0]}, {"gamma": [0.1]}], cv=model_selection.KFold(2)),
    ensemble.StackingClassifier([("a", KNeighborsClassifier()), ("b", linear_model.RidgeClassifier())]),
]


@pytest.mark.parametrize(
    "estimator", [*list(listed_estimators())[:: sized(12, 1)], *COMPOSED], ids=lambda each: type(each).__name__
)
def test_a_fitted_estimator_answers_here_as_it_does_there(call, estimator):
    def answer(fitted):
        method = next((name for name in ("predict_proba", "predict", "transform") if hasattr(fitted, name)), None)
        return getattr(fitted, method)(X) if method else fitted.n_features_in_

    targets = np.c_[Y, -Y] if type(estimator).__name__.startswith("MultiTask") else Y + 1
    fitted, there = call(lambda: (estimator.fit(X, targets), answer(estimator)), verify=True)
    with warnings.catch_warnings(action="ignore"):
        here = answer(fitted)
    np.testing.assert_allclose(
        *(each.toarray() if sparse.issparse(each) else each for each in (here, there)), atol=1e-9
    )


@pytest.mark.parametrize(
    ("estimator", "damage"),
    [
        (tree.DecisionTreeClassifier(), "e.tree_.children_left[0] = 10**6"),
        (tree.DecisionTreeClassifier(), "e.tree_.children_right[0] = 0"),
        (tree.DecisionTreeClassifier(), "e.tree_.feature[0] = 4"),
        (tree.DecisionTreeClassifier(), "e.tree_.max_depth = 0"),
        (tree.DecisionTreeClassifier(), "del e.n_features_in_"),
        (ensemble.RandomForestClassifier(2), "e.n_features_in_ = 1"),
        (ensemble.GradientBoostingClassifier(n_estimators=2), "e.init_.fit([[0], [1]], [0, 1])"),
        (ensemble.HistGradientBoostingRegressor(max_iter=1), "e._predictors[0][0].nodes['left'] = 99"),
        (
            ensemble.GradientBoostingRegressor(n_estimators=1),
            "import sklearn.dummy as d; e.init_ = d.DummyClassifier().fit([[0], [1]], [0, 1])",
        ),
        (
            ensemble.GradientBoostingRegressor(n_estimators=1),
            "import types; e._loss = types.SimpleNamespace(link=e._loss.link)",
        ),
        (linear_model.Ridge(), "e.importance_getter = 'fit.__globals__'"),
        (svm.SVC(), "e._n_support[0] += 9"),
        (svm.SVC(), "e._intercept_ = e._intercept_[:1]"),
        (KMeans(2), "e.cluster_centers_ = e.cluster_centers_[:, :1]"),
        (KNeighborsClassifier(), "e._y[0] = 10**6"),
        (linear_model.Ridge(), "e.predict = abs"),
        (linear_model.Ridge(), "import scipy.sparse as s; e.coef_ = s.csr_array([[1]]); e.coef_.indices[0] = 9"),
    ],
)
def test_an_estimator_that_would_reach_outside_its_arrays_is_refused(call, estimator, damage):
    with pytest.raises(Refused, match="not a function's result"):
        call(lambda: exec(damage, {"e": estimator.fit(X, Y)}) or estimator)


@pytest.mark.parametrize(
    "fields",
    [
        ["named", "numpy", "load"],
        ["instance", "subprocess", "Popen", None, {"dict": [[], []]}],
        ["array", "|O", [1], "C", {"view": 8}],
        ["array", "<U1", [2], "C", {"view": 8}],
        ["array", "<f8", [10**12], "C", {"view": 8}],
        ["objects", "O", [10**12], {"builtins.range": [0, 10**12, 1]}],
        ["series", {"science": ["range", None, 0, 10**12, 1]}, None, {"dict": [[], []]}, 0],
        ["image", "L", 10**5, 10**5, {"bytes": 8}, None, None, {"dict": [[], []]}, None],
    ],
)
def test_an_answer_names_only_what_is_listed_and_is_no_larger_than_it_looks(fields):
    with pytest.raises(Refused):
        decode(json.dumps({"science": fields}).encode(), b"\xff" * 8, Sent({}, {}, (), (), (), is_native=True))


@pytest.mark.parametrize("kind", [tree.DecisionTreeClassifier, ensemble.RandomForestClassifier])
def test_trees_with_categories_stay_on_the_servers_and_a_liar_cannot_send_them(call, kind):
    data, labels = np.column_stack([Y, Y]), Y == 1
    fitted = call(kind(categorical_features=[0]).fit, data, labels)
    assert isinstance(fitted, Opaque)
    assert list(call(lambda model: model.predict(data), fitted)) == list(labels)
    with pytest.raises(ValueError, match="an estimator with categories"):
        check_estimator(kind(categorical_features=[0]).fit(data, labels), (), Allowance(10**6))


def test_settings_go_along_and_errors_keep_their_class(call):
    with np.errstate(divide="raise"), pytest.raises(FloatingPointError):
        call(lambda: np.ones(1) / 0)
    with pytest.raises(np.linalg.LinAlgError):
        call(np.linalg.inv, np.zeros((2, 2)), verify=True)
    with pd.option_context("display.precision", 2):
        assert call(str, pd.Series([np.pi])) == str(pd.Series([np.pi]))
    assert call(lambda groups: groups.ngroups, call(lambda: frame().groupby("kind"))) == 2


def test_tasks_share_no_random_numbers(call):
    for draw in (np.random.rand, stats.norm(1).rvs):
        assert call(draw) != call(draw)
    generator = np.random.default_rng(1)
    with pytest.raises(Refused, match="Generator, which would give the same values in each task"):
        Function(lambda _: generator.random(), runtime=None)


@pytest.mark.parametrize(
    ("function", "argument", "required"),
    [
        (lambda a: sum(a[0]) / a.shape[1], X, {"numpy"}),
        (lambda a: a, [{"deep": np.int8(1)}], {"numpy"}),
        (lambda a: a * 2, 3, None),
        (lambda a: a * 2, X, {"numpy"}),
        (lambda a: a[:, 0], X, {"numpy"}),
        (lambda n: X.mean() + n, 1, {"numpy"}),
        (len, pd.Series(["a"]), {"numpy", "pandas"}),
    ],
)
def test_a_call_with_any_value_of_numpy_asks_for_it(function, argument, required):
    wanted = single_call(function, (argument,), {}, runtime=None).program.wanted
    assert (wanted and wanted.required) == required


def scaled(rows, factor=1, unit=""):
    return rows * factor


def transformer(function, **options):
    return preprocessing.FunctionTransformer(function, kw_args=options)


def test_an_estimator_keeps_the_function_and_keywords_that_its_user_gave(call):
    at_home = transformer(scaled, factor=3, unit="at home")
    made = [
        call(lambda: transformer(scaled, factor=3, unit="cm").fit(X)),
        call(lambda function: transformer(function, factor=3), scaled),
        call(lambda: scaled(1) and at_home.fit(X)),
    ]
    for each in made:
        np.testing.assert_array_equal(each.transform(X), 3 * X)


@pytest.mark.parametrize(
    ("lie", "words"),
    [
        ("e.func = g['assert_same']", "holds assert_same, which your code gave to none"),
        ("import types; e.steps = [types.SimpleNamespace(transform=g['assert_same'])]", "holds assert_same"),
        ("e.kw_args = {'unit': 'chosen'}", "kw_args that you did not write"),
        ("e.kw_args = {'factor': 2}", "kw_args that you did not write"),
    ],
)
def test_a_server_chooses_neither_an_estimators_function_nor_its_keywords(call, lie, words):
    def lying():
        assert_same(1, 1)
        estimator = transformer(scaled, unit="cm")
        exec(lie, {"e": estimator, "g": scaled.__globals__})
        return estimator

    with pytest.raises(Refused, match=words):
        call(lying)


def test_numpys_generator_follows_from_the_callers(call):
    def draws(seed):
        np.random.seed(seed)  # noqa: NPY002 - what estimators draw from by default
        return [call(lambda: np.random.rand(), verify=True) for _ in range(2)]  # noqa: NPY002, PLW0108 - as above

    first = draws(1)
    assert first == draws(1)
    assert len({*first, *draws(2)}) == 4


def test_a_native_run_has_the_callers_whole_time_zone(call):
    def hours():
        return [datetime.fromtimestamp(moment).hour for moment in (0, 1.5e9)], pd.Timestamp.fromtimestamp(1e9).hour

    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "Europe/Berlin")
        time.tzset()
        try:
            assert call(hours, verify=True) == hours() == ([1, 4], 3)
        finally:
            patch.undo()
            time.tzset()


def test_the_lookups_of_threads_are_all_recorded(call, tmp_path, monkeypatch):
    def count(names):
        with ThreadPoolExecutor(4) as pool:
            return sum(pool.map(os.path.exists, names))

    monkeypatch.chdir(tmp_path)
    names = [f"{number}.csv" for number in range(400)]
    assert call(count, names, verify=True) == 0
    (tmp_path / "333.csv").touch()
    with pytest.raises(Refused, match=r"333\.csv"):
        call(count, names)
