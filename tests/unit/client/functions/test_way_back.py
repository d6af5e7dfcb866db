"""A result comes back equal or opaque, or with a part that raises when it is used."""

import datetime as dt
import io
from contextlib import redirect_stderr
from decimal import Decimal
from importlib import import_module
from unittest import mock

import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa
import pytest
from dateutil import tz
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from hypothesis.extra import numpy as arrays
from hypothesis.extra import pandas as tables
from scipy import sparse
from sklearn import datasets, ensemble, linear_model, metrics, model_selection, neighbors, pipeline, svm  # noqa: F401 - OPAQUE
from sklearn.utils import all_estimators

from edgora import Opaque
from edgora.client.functions.calls import Batch
from edgora.client.functions.guest import calls
from edgora.client.functions.values import Sent
from support.plugins.sizes import sized

pytestmark = pytest.mark.filterwarnings("ignore")
drawn = settings(max_examples=sized(60, 200), deadline=None, derandomize=True, suppress_health_check=list(HealthCheck))
X, Y = (part[::3] for part in datasets.load_iris(return_X_y=True))


def back(value):
    """Return the value as its caller gets it, and the warnings. The guest's code runs in this process."""
    for name in ("errors", "instances", "objects", "pickles", "science", "values"):
        import_module(calls.GUEST + name)
    with mock.patch.dict(calls.parts, science=""), redirect_stderr(io.StringIO()) as told:
        output, _ = calls.output_of([calls.answer(lambda: value, b"\x80\x05)}\x86.")])
    return Batch(None, 1, Sent({}, {}, (), (), (), is_native=True)).read(output)[0].unwrap(), told.getvalue()


def assert_equal(got, sent):
    assert type(got) is type(sent)
    assert repr(got) == repr(sent) or " at 0x" in repr(sent)
    for name in ("dtype", "shape", "freq", "tz", "unit", "fold", "attrs", "names", "hardmask", "sortorder"):
        assert getattr(got, name, None) == getattr(sent, name, None), name
    if isinstance(sent, pd.DataFrame | pd.Series):
        pd.testing.assert_frame_equal(pd.DataFrame(got), pd.DataFrame(sent), check_exact=True)
        assert got.flags == sent.flags
        for pair in zip(got.axes, sent.axes, strict=True):
            assert_equal(*pair)
    elif isinstance(sent, pd.Index):
        pd.testing.assert_index_equal(got, sent, exact=True)
        assert (got.equals(sent), len(got.dropna())) == (sent.copy(deep=True).equals(sent), len(sent.dropna()))
    elif isinstance(sent, np.ndarray | np.generic):
        assert (repr(got.tolist()), got.dtype.metadata) == (repr(sent.tolist()), sent.dtype.metadata)
        assert got.flags.fnc == sent.flags.fnc
    elif isinstance(sent, np.random.Generator):
        assert (got.random(), got.spawn(1)[0].random()) == (sent.random(), sent.spawn(1)[0].random())
    elif sparse.issparse(sent):
        assert_equal(got.toarray(), sent.toarray())


def assert_comes_back(sent):
    got, told = back(sent)
    assert not told
    assert_equal(got, sent)


@pytest.mark.slow
@drawn
@given(
    arrays.arrays(
        arrays.nested_dtypes(max_leaves=3) | arrays.unicode_string_dtypes() | arrays.byte_string_dtypes(),
        arrays.array_shapes(min_dims=0, min_side=0, max_side=3),
    )
)
def test_any_array(array):
    for value in (array, array.T, *array.ravel()[:1]):
        assert_comes_back(value)


KINDS = st.sampled_from(["?", "i1", "u8", "i8", "f4", "f8", "c16", "M8[ns]", "m8[ns]", "U3"])
INDEXES = tables.range_indexes(max_size=4) | KINDS.flatmap(
    lambda kind: tables.indexes(dtype=kind, max_size=4, unique=False)
)


@pytest.mark.slow
@drawn
@given(st.data(), KINDS, KINDS)
def test_any_table(data, one, other):
    columns = [tables.column("a", dtype=one), tables.column(7, dtype=other)]
    table = data.draw(tables.data_frames(columns, index=INDEXES))
    for value in (table, table["a"], table.dtypes, table.set_index(["a", 7]), table.astype({"a": "category"})):
        assert_comes_back(value)


DAYS = pd.date_range("2026-10-24", periods=3)
TABLE = pd.DataFrame({"city": ["x", None, "z"], "year": [1, 2, 3]})
EVERY_INDEX = """
pd.RangeIndex(9, 0, -3, name=("a", 1))
pd.Index([1, "a", None, (2, 3), np.nan, pd.NaT, pd.NA])
pd.Index([1, None], "Int8")
pd.Index(["a", None], "string[python]")
pd.Index(["a", None], "string[pyarrow]")
pd.Index([True, None], "boolean")
pd.CategoricalIndex(["b", None], ["c", "b"], ordered=True)
pd.CategoricalIndex(pd.cut([1, 5], 2))
pd.interval_range(0, 3, closed="both")
pd.IntervalIndex.from_breaks(DAYS.tz_localize("Europe/Paris"))
pd.period_range("2026", periods=2, freq="Q-MAR")
pd.timedelta_range(0, periods=2, freq="90min", unit="s")
pd.bdate_range("2026", periods=4)
pd.date_range("2026-10-25", periods=5, freq="h", tz="Europe/Paris")
DAYS.tz_localize("+05:30")[::-1]
pd.MultiIndex.from_product([DAYS, pd.Categorical(["a"])], sortorder=0)[1:]
pd.MultiIndex.from_tuples([(None, 1), ("a", np.nan)])
TABLE.groupby(["city", "year"], dropna=False).size().index
TABLE.pivot_table("year", "city", aggfunc=["sum", "max"], margins=True).columns
"""
EQUAL = """
TABLE.set_flags(allows_duplicate_labels=False)
TABLE.describe(include="all")
TABLE.convert_dtypes()
TABLE.dtypes.value_counts()
TABLE.to_records()
TABLE.year.array
TABLE.convert_dtypes(dtype_backend="pyarrow")
pd.get_dummies(TABLE, sparse=True)
pd.Timestamp("2026-10-25 01:30", tz="UTC").tz_convert("Europe/Paris")
pd.Timestamp("2026").as_unit("s")
pd.Timedelta(1, "ns")
pd.Interval(1, 2.5)
pd.offsets.MonthEnd(2)
pd.CategoricalDtype()
pd.StringDtype("python")
np.ma.array([1, 2], mask=[0, 1], hard_mask=True)
np.array([[1, "a"], [None, 2]], object).T
np.array(["a", "bc"], "T")
np.longlong(3)
np.random.default_rng(7)
np.random.default_rng(7).spawn(2)[1]
np.random.SeedSequence(7)
np.polynomial.Polynomial.fit([0, 1, 2], [1, 2, 4], 1)
np.poly1d([1, 2])
np.unique_counts([1, 1])
np.int16
sparse.eye_array(3).todok()
pd.date_range("2026", periods=2, freq=pd.DateOffset(months=1))
pd.bdate_range("2026", periods=4, freq="C", holidays=["2026-01-02"])
pd.date_range("2026", periods=4, freq=pd.offsets.BusinessHour(start="10:00"))
pd.Series([[1], None], dtype=pd.ArrowDtype(pa.list_(pa.int8())))
"""
LOST = """
np.zeros(1, np.dtype("f8", metadata={"unit": "m"}))
np.arange(2).view(type("Own", (np.ndarray,), {}))
"""
OPAQUE = """
DAYS.tz_localize("dateutil/Europe/Paris")
np.random.Generator(np.random.Philox(1))
np.array(["a"], np.dtypes.StringDType(na_object=None))
np.longdouble(1)
{np.longdouble(1): 2}
pd.Series([np.longdouble(1), "a"])
pl.Series([1], dtype=pl.Int128)
ensemble.GradientBoostingRegressor(n_estimators=1, init=linear_model.Ridge()).fit(X, Y)
neighbors.KNeighborsClassifier(metric="seuclidean", metric_params={"V": X[0]}).fit(X, Y)
svm.SVC(kernel="precomputed").fit(X @ X.T, Y)
pipeline.make_pipeline(svm.SVC(), memory="cache")
"""
COLUMNS = {
    "text": ["ä", None, "x" * 20],
    "flag": [True, None, False],
    "nothing": [None] * 3,
    "rows": [[{"a": 1.5}], None, [None, {"a": None}]],
    "pair": [{"a": [b"x"]}, {"a": []}, None],
    "price": [Decimal("1.50"), None, Decimal("2.25")],
    "moment": [dt.datetime(2026, 1, 2, tzinfo=dt.UTC)] * 3,
    "day": [dt.date(2026, 1, 2)] * 3,
    "hour": [dt.time(3)] * 3,
    "span": [dt.timedelta(1)] * 3,
}


@pytest.mark.slow
@pytest.mark.parametrize("text", EVERY_INDEX.strip().splitlines())
def test_every_kind_of_index(text):
    index = eval(text)
    for value in (index, index[:0], pd.DataFrame(1, index, index), index.to_frame(), *index):
        assert_comes_back(value)


@pytest.mark.parametrize("text", EQUAL.strip().splitlines())
def test_a_hard_type_comes_back_equal(text):
    assert_comes_back(eval(text))


@pytest.mark.parametrize("text", LOST.strip().splitlines())
def test_what_cannot_is_not_changed_and_the_rest_is_kept(text):
    (got, rest), _ = back((eval(text), np.arange(3)))
    assert rest.tolist() == [0, 1, 2]
    assert type(got) is Opaque or "cannot come back" in repr(got)


def test_a_librarys_named_tuple_keeps_its_fields():
    row = next(TABLE.itertuples())
    assert back(row)[0]._asdict() == row._asdict()


def test_a_time_in_a_zone_with_summer_time_keeps_its_rules():
    winter = dt.datetime(2027, 1, 5, 12, tzinfo=tz.gettz("Europe/Paris"))
    summer = back(winter)[0].load(trust=True) + dt.timedelta(days=180)
    assert summer.utcoffset() == dt.timedelta(hours=2)


@pytest.mark.parametrize("text", OPAQUE.strip().splitlines())
def test_what_cannot_be_checked_is_opaque(text):
    (got, again, rest), told = back((sent := eval(text), sent, b"rest"))
    assert (type(got), got is again, rest, told) == (Opaque, True, b"rest", "")
    assert_equal(got.load(trust=True), sent)


def test_tables_of_arrow_are_data():
    further = {
        "kind": pa.array(["b", None, "a"]).dictionary_encode(),
        "map": pa.array([{"a": 1}, None, {"b": None}], pa.map_(pa.string(), pa.int8())),
        "point": pa.array([[1, 2], None, [3, 4]], pa.list_(pa.float32(), 2)),
        "view": pa.array(COLUMNS["text"], pa.string_view()),
        "id": pa.array([b"ab", None, b"cd"], pa.binary(2)),
    }
    table = pa.table(COLUMNS | further, metadata={"by": "me"})
    for sent in (table, table[1:], table[:0], pa.concat_tables([table, table[2:]]), table.to_batches()[0]):
        assert back(sent)[0].equals(sent, check_metadata=True)
    assert all(back(column)[0].equals(column) for column in (*table.columns, *further.values()))


def test_tables_of_polars_are_data():
    frame = pl.DataFrame(COLUMNS).with_columns(
        kind=pl.col("text").cast(pl.Categorical), size=pl.Series(list("SLS"), dtype=pl.Enum(list("SML")))
    )
    for sent in (frame, frame[1:], frame[:0], pl.DataFrame(), pl.Series([1]), *frame):
        got, _ = back(sent)
        assert (got.equals(sent), pl.DataFrame(got).schema) == (True, pl.DataFrame(sent).schema)


def test_a_search_outlives_its_scorer():
    scorer = metrics.make_scorer(lambda true, guessed: -abs(true - guessed).max())
    search = model_selection.GridSearchCV(linear_model.Ridge(), {"alpha": [1, 9]}, scoring=scorer).fit(X, Y)
    got, _ = back(search)
    assert got.best_params_ == search.best_params_
    np.testing.assert_array_equal(got.predict(X), search.predict(X))
    with pytest.raises(TypeError, match="cannot come back"):
        got.score(X, Y)


def test_an_object_that_a_missing_part_had_too_is_still_shared():
    rows = [b"ab"]
    (_, one, other), _ = back([pd.Series([rows, (row for row in rows)]), rows, rows])
    assert (one, one is other) == (rows, True)


def fitted(kind):
    for arguments in ((), (linear_model.LogisticRegression(),), (2,)):
        for data in ((X, Y + 1), (X, np.c_[Y, Y > 0]), (X, Y > 0), (X[:, 0], Y), (Y,), (["a bc", "bc de"],)):
            try:
                estimator = kind(*arguments)
                usual = estimator.get_params(deep=False)
                fewer = {name: 5 for name in ("n_estimators", "max_iter") if usual.get(name)}
                estimator.set_params(**sized(fewer if kind.__name__ != "TSNE" else {}, {})).fit(*data)
                getattr(estimator, "transform", len)(data[0])
                return estimator, data[0]
            except Exception:
                continue
    return None, None


@pytest.mark.slow
def test_every_estimator_answers_as_at_home_or_is_named():
    equal = 0
    for name, kind in all_estimators():
        estimator, rows = (None, None) if "Dictionary" in name else fitted(kind)  # those two take many seconds
        try:
            got, told = back(estimator)
            got = Opaque.load_all(got)
        except TypeError as error:
            told = str(error)
        if told or estimator is None:
            assert estimator is None or "cannot come back" in told, name
            continue
        assert (type(got), repr(got)) == (kind, repr(estimator))
        for method in ("predict", "predict_proba", "transform"):
            try:
                there = getattr(estimator, method)(rows)
            except AttributeError, ValueError:  # it has no such method, or was fitted with what it cannot predict
                continue
            here = getattr(got, method)(rows)
            here, there = (np.hstack(each) if type(each) is list else each for each in (here, there))
            np.testing.assert_allclose(
                *(each.toarray() if sparse.issparse(each) else each for each in (here, there)), atol=1e-9, err_msg=name
            )
        equal += 1
    assert equal >= 180
