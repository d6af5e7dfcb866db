"""Takes apart the results that are of numpy, scipy, pandas, scikit-learn, Pillow, pyarrow or polars.

Only a native task has this file.
"""

import os
import sys
from contextlib import suppress
from typing import Any

from edgora.client.functions.guest.calls import blobs, choices, library
from edgora.client.functions.guest.values import each, key_of, shared, strictly

LIBRARIES = frozenset(("numpy", "scipy", "pandas", "sklearn", "PIL", "pyarrow", "polars"))
CLASSES = {
    "numpy.linalg._linalg": "EigResult EighResult QRResult SVDResult SlogdetResult",
    "numpy.lib._arraysetops_impl": "UniqueAllResult UniqueCountsResult UniqueInverseResult",
    "scipy.optimize": "OptimizeResult",
    "scipy.integrate._ivp.ivp": "OdeResult",
    "scipy.stats._common": "ConfidenceInterval",
    "scipy.stats._mannwhitneyu": "MannwhitneyuResult",
    "scipy.stats._morestats": "LeveneResult ShapiroResult WilcoxonResult",
    "scipy.stats._resampling": "BootstrapResult PermutationTestResult",
    "scipy.stats._stats_py": "DescribeResult F_onewayResult KruskalResult KstestResult LinregressResult ModeResult "
    "NormaltestResult PearsonRResult Power_divergenceResult SignificanceResult TtestResult",
    "scipy.stats.contingency": "Chi2ContingencyResult",
    "sklearn.calibration": "CalibratedClassifierCV _CalibratedClassifier _SigmoidCalibration",
    "sklearn.cluster": "AffinityPropagation AgglomerativeClustering DBSCAN HDBSCAN KMeans MeanShift MiniBatchKMeans "
    "OPTICS SpectralClustering",
    "sklearn.compose": "ColumnTransformer TransformedTargetRegressor make_column_selector",
    "sklearn.covariance": "EllipticEnvelope EmpiricalCovariance LedoitWolf MinCovDet GraphicalLasso GraphicalLassoCV "
    "OAS ShrunkCovariance",
    "sklearn.cross_decomposition": "CCA PLSCanonical PLSRegression PLSSVD",
    "sklearn.decomposition": "FactorAnalysis FastICA IncrementalPCA KernelPCA NMF PCA TruncatedSVD MiniBatchSparsePCA SparsePCA",
    "sklearn.discriminant_analysis": "LinearDiscriminantAnalysis QuadraticDiscriminantAnalysis",
    "sklearn.dummy": "DummyClassifier DummyRegressor",
    "sklearn.ensemble": "AdaBoostClassifier AdaBoostRegressor BaggingClassifier BaggingRegressor ExtraTreesClassifier "
    "ExtraTreesRegressor GradientBoostingClassifier GradientBoostingRegressor HistGradientBoostingClassifier "
    "HistGradientBoostingRegressor IsolationForest RandomForestClassifier RandomForestRegressor StackingClassifier "
    "StackingRegressor VotingClassifier VotingRegressor",
    "sklearn.ensemble._hist_gradient_boosting.binning": "_BinMapper",
    "sklearn.ensemble._hist_gradient_boosting.predictor": "TreePredictor",
    "sklearn.feature_extraction": "DictVectorizer",
    "sklearn.feature_extraction.text": "CountVectorizer HashingVectorizer TfidfTransformer TfidfVectorizer",
    "sklearn.feature_selection": "RFE RFECV SelectFromModel SelectKBest SelectPercentile VarianceThreshold "
    "GenericUnivariateSelect SelectFdr SelectFpr SelectFwe SequentialFeatureSelector",
    "sklearn.gaussian_process": "GaussianProcessRegressor",
    "sklearn.gaussian_process.kernels": "ConstantKernel DotProduct Matern Product RBF Sum WhiteKernel",
    "sklearn.impute": "KNNImputer MissingIndicator SimpleImputer",
    "sklearn.kernel_approximation": "Nystroem RBFSampler SkewedChi2Sampler",
    "sklearn.kernel_ridge": "KernelRidge",
    "sklearn.linear_model": "ARDRegression BayesianRidge ElasticNet ElasticNetCV GammaRegressor HuberRegressor Lars "
    "Lasso LassoCV LassoLars LinearRegression LogisticRegression LogisticRegressionCV Perceptron PoissonRegressor "
    "QuantileRegressor RANSACRegressor Ridge RidgeCV RidgeClassifier RidgeClassifierCV SGDClassifier SGDRegressor "
    "TheilSenRegressor TweedieRegressor LarsCV LassoLarsCV LassoLarsIC MultiTaskElasticNet MultiTaskElasticNetCV "
    "MultiTaskLasso MultiTaskLassoCV OrthogonalMatchingPursuit OrthogonalMatchingPursuitCV",
    "sklearn._loss.link": "HalfLogitLink IdentityLink Interval LogLink LogitLink MultinomialLogit",
    "sklearn._loss.loss": "AbsoluteError ExponentialLoss HalfBinomialLoss HalfGammaLoss HalfMultinomialLoss "
    "HalfPoissonLoss HalfSquaredError HalfTweedieLoss HalfTweedieLossIdentity HuberLoss PinballLoss",
    "sklearn.manifold": "MDS SpectralEmbedding TSNE",
    "sklearn.metrics._scorer": "_MultimetricScorer _PassthroughScorer _Scorer",
    "sklearn.mixture": "BayesianGaussianMixture GaussianMixture",
    "sklearn.model_selection": "GridSearchCV GroupKFold KFold LeaveOneOut RandomizedSearchCV RepeatedKFold "
    "RepeatedStratifiedKFold ShuffleSplit StratifiedKFold StratifiedShuffleSplit TimeSeriesSplit",
    "sklearn.multiclass": "OneVsOneClassifier OneVsRestClassifier",
    "sklearn.multioutput": "MultiOutputClassifier MultiOutputRegressor",
    "sklearn.naive_bayes": "BernoulliNB CategoricalNB ComplementNB GaussianNB MultinomialNB",
    "sklearn.neighbors": "KNeighborsClassifier KNeighborsRegressor LocalOutlierFactor NearestCentroid NearestNeighbors",
    "sklearn.neural_network": "MLPClassifier MLPRegressor",
    "sklearn.neural_network._stochastic_optimizers": "AdamOptimizer SGDOptimizer",
    "sklearn.pipeline": "FeatureUnion Pipeline",
    "sklearn.preprocessing": "Binarizer FunctionTransformer KBinsDiscretizer KernelCenterer LabelBinarizer LabelEncoder "
    "MaxAbsScaler MinMaxScaler Normalizer OneHotEncoder OrdinalEncoder PolynomialFeatures PowerTransformer "
    "QuantileTransformer RobustScaler StandardScaler TargetEncoder",
    "sklearn.random_projection": "GaussianRandomProjection SparseRandomProjection",
    "sklearn.semi_supervised": "SelfTrainingClassifier",
    "sklearn.svm": "LinearSVC LinearSVR NuSVC NuSVR OneClassSVM SVC SVR",
    "sklearn.tree": "DecisionTreeClassifier DecisionTreeRegressor ExtraTreeClassifier ExtraTreeRegressor",
    "sklearn.utils": "Bunch",
}
"""The classes whose instances come back as their fields."""
LOSSES = {
    "sklearn._loss._loss": "CyAbsoluteError CyExponentialLoss CyHalfBinomialLoss CyHalfGammaLoss CyHalfMultinomialLoss "
    "CyHalfPoissonLoss CyHalfSquaredError CyHalfTweedieLoss CyHalfTweedieLossIdentity CyHuberLoss CyPinballLoss",
    "sklearn.linear_model._sgd_fast": "EpsilonInsensitive Hinge ModifiedHuber SquaredEpsilonInsensitive SquaredHinge",
}
"""Compiled classes that are made from at most one number."""
NAMED = {
    "numpy": "absolute cos exp expm1 log log10 log1p log2 max mean median min sin sqrt square sum tanh number float32 "
    "float64 int32 int64 uint8 bool complex64 complex128 float16 int8 int16 uint16 uint32 uint64 object_ str_",
    "numpy.ma": "masked",
    "pandas": "NA NaT",
    "scipy._lib._array_api": "np_compat",
    "sklearn.externals.array_api_compat": "numpy",
    "sklearn.feature_selection": "chi2 f_classif f_regression mutual_info_classif mutual_info_regression",
    "sklearn.metrics": "accuracy_score average_precision_score balanced_accuracy_score brier_score_loss "
    "explained_variance_score f1_score fbeta_score log_loss matthews_corrcoef mean_absolute_error "
    "mean_absolute_percentage_error mean_squared_error median_absolute_error precision_score r2_score recall_score "
    "roc_auc_score root_mean_squared_error adjusted_mutual_info_score adjusted_rand_score cohen_kappa_score "
    "completeness_score d2_absolute_error_score fowlkes_mallows_score hamming_loss homogeneity_score jaccard_score "
    "max_error mean_gamma_deviance mean_pinball_loss mean_poisson_deviance mean_squared_log_error mutual_info_score "
    "normalized_mutual_info_score rand_score root_mean_squared_log_error top_k_accuracy_score v_measure_score "
    "zero_one_loss",
    "sklearn.model_selection": "KFold StratifiedKFold",
}
"""The constants, functions and classes that a result may hold."""
TENSOR_TYPES = "bool uint8 int8 int16 int32 int64 bfloat16 float16 float32 float64 complex64 complex128"
BIT_GENERATORS = "MT19937 PCG64 PCG64DXSM"
POLYNOMIALS = ("poly1d", "Polynomial", "Chebyshev", "Hermite", "HermiteE", "Laguerre", "Legendre")
MAX_STEPS = 10_000
"""pandas applies some offsets step by step."""
SHARED = frozenset(("ndarray", "DataFrame", "Series", "RandomState", "Generator"))
"""Like an estimator, each of these comes back as one object wherever it occurs."""
SPARSE_PARTS = {
    "coo": "data row col",
    "dia": "data offsets",
    **dict.fromkeys(("csr", "csc", "bsr"), "data indices indptr"),
}
_places: dict[tuple[int, int], list[str]] = {}
_ARROW_NESTED = ("list", "large_list", "fixed_size_list", "map")
_ARROW_PARAMETERS = {
    "timestamp": "unit tz",
    "fixed_size_binary": "byte_width",
    "fixed_size_list": "list_size",
    "map": "keys_sorted",
    "dictionary": "ordered",
    **{f"decimal{bits}": "precision scale" for bits in (32, 64, 128, 256)},
    **dict.fromkeys(("list", "large_list", "struct"), ""),
}


def array(code: str, shape: tuple[int, ...] | None, data: bytes, own_code: str = "", order: str = "C") -> Any:
    """Make an argument that was sent so that the sandbox could read it too. Without a shape it is a scalar."""
    made = library("numpy").ndarray(shape or (), code, data).astype(own_code or code, order, copy=type(data) is bytes)
    return made[()] if shape is None else made


def _place(table: dict[str, str], value: object) -> list[str] | None:
    if (id(table), id(value)) not in _places:
        for module in filter(sys.modules.__contains__, table):
            held = vars(sys.modules[module])
            _places.update({(id(table), id(held[n])): [module, n] for n in table[module].split() if n in held})
    return _places.get((id(table), id(value)))


def encode(value: Any, depth: int) -> Any:
    """Return None if the value is of none of these libraries. Raises TypeError if it is, and cannot come back."""
    kind = type(value)
    is_theirs = str(kind.__module__).partition(".")[0] in LIBRARIES or kind.__name__.startswith("Cy")
    if (callable(value) or kind.__name__ in {"module", "NAType", "NaTType", "MaskedConstant"}) and (
        place := _place(NAMED, value)
    ):
        return {"science": ["named", *place]}
    if "offload" in choices and kind is getattr(sys.modules.get("torch"), "Tensor", None):
        return _of_tensor(value)  # elsewhere it is an `Opaque`, which released programs load
    if not is_theirs or (isinstance(value, tuple) and hasattr(kind, "_fields") and not _place(CLASSES, kind)):
        return None  # a row of `itertuples` comes back as any other named tuple
    is_changeable = kind.__name__ in SHARED or hasattr(kind, "fit")
    return shared(value, "science", depth, _encoded) if is_changeable else _encoded(value, depth)


def _of_tensor(value: Any) -> Any:
    torch, name = sys.modules["torch"], str(value.dtype).removeprefix("torch.")
    if value.requires_grad or value.is_nested or value.layout != torch.strided or name not in TENSOR_TYPES.split():
        return None
    flat = torch.empty(value.numel(), dtype=value.dtype).copy_(value.reshape(-1))
    blobs.append(flat.view(torch.uint8).numpy().tobytes())
    return {"science": ["tensor", name, list(value.shape), {"bytes": len(blobs[-1])}]}


def fields_of(value: Any) -> list[Any] | None:
    """Return the name of its builder and its fields, or None if the caller could not build and check it."""
    top = type(value).__module__.partition(".")[0]
    readers = {"numpy": _of_numpy, "scipy": _of_scipy, "pandas": _of_pandas, "PIL": _of_pillow}
    reader = fields_of_table if top in {"pyarrow", "polars"} else readers.get(top, _of_sklearn)
    fields: list[Any] | None = reader(value)
    if fields is None and (place := _place(CLASSES, type(value))) and can_be_checked(value):
        content = next((base(value) for base in (tuple, dict) if isinstance(value, base)), None)
        state = {name: held for name, held in getattr(value, "__dict__", {}).items() if name != "_stop_words_id"}
        fields = ["instance", *place, content, state]
    return fields


def can_be_checked(value: Any) -> bool:
    """False for an honest estimator that the caller's `check_estimator` would refuse."""
    if not any(str(base.__module__).startswith("sklearn.") for base in type(value).__mro__):
        return True
    get = getattr(value, "__dict__", {}).get
    distances = (get("effective_metric_params_") or {}).values()
    return not (
        get("_preprocessor") is not None
        or (get("_dual_coef_") is not None and (callable(get("kernel")) or get("kernel") == "precomputed"))
        or (get("n_trees_per_iteration_") and get("init") not in (None, "zero"))
        or (get("memory") is not None or get("input", "content") != "content")
        or not all(each is None or isinstance(each, library("numbers").Real) for each in distances)
        or max(get(name) or 1 for name in ("n_jobs", "_n_threads", "n_threads")) > 64
    )


def _encoded(value: Any, depth: int) -> Any:
    kind, numpy = type(value), sys.modules.get("numpy")
    if numpy and isinstance(value, numpy.ndarray | numpy.dtype) and getattr(value, "dtype", value).metadata:
        raise TypeError("the result has a dtype with metadata, which cannot come back")
    if numpy and kind in {numpy.ndarray, numpy.memmap} and value.dtype.kind in "biufcSUmM":
        if value.dtype.char in "gG":
            raise TypeError("the result has long doubles, which differ among machines: return .astype(float) of it")
        order = "F" if value.flags.fnc else "C"
        blobs.append(
            value.ravel(order).view("u1").data if value.nbytes and "is alone" in choices else value.tobytes(order)
        )
        return {"science": ["array", value.dtype.str, list(value.shape), order, {"view": len(blobs[-1])}]}
    top, fields = kind.__module__.partition(".")[0], fields_of(value)
    if fields is None:
        raise TypeError(
            f"the result has a {kind.__name__} of {top}, which cannot come back: return its arrays or numbers"
        )
    # The caller builds nothing from an object that the result has elsewhere too, so each part is a new one.
    parts = (
        f.view() if numpy and type(f) is numpy.ndarray else f.copy() if type(f) in {list, dict} else f for f in fields
    )
    return {
        "science": (each if fields[0] in {"instance", "objects", "view", "masked", "image"} else strictly)(parts, depth)
    }


def _of_numpy(value: Any) -> list[Any] | None:
    numpy, name = library("numpy"), type(value).__name__
    if isinstance(value, numpy.generic):
        if value.dtype.kind in "SU":  # an array would drop the zeros at its end
            return ["letters", (str.__str__ if value.dtype.kind == "U" else bytes.__bytes__)(value)]
        return ["scalar", numpy.asarray(value), *(value.dtype.char if value.dtype.char in "qQ" else ())]
    if isinstance(value, numpy.dtype) and value.kind not in "VT":
        return ["dtype", value.str]
    if name == "ndarray" and value.flags.fnc:
        return ["view", "T", value.T]
    if name == "ndarray" and value.dtype.kind == "T" and value.dtype != numpy.dtype("T"):
        return None
    if (
        name == "ndarray" and value.dtype.names
    ):  # field by field, because what lies between them is left over from others
        names = value.dtype.names
        offsets = [value.dtype.fields[each][1] for each in names]
        return [
            "records",
            list(value.shape),
            [each if len(field := value.dtype.fields[each]) == 2 else (field[2], each) for each in names],
            offsets,
            value.itemsize,
            value.dtype.isalignedstruct,
            *(value[each] for each in names),
        ]
    if name == "ndarray" and value.dtype.kind in "OT":
        return ["objects", value.dtype.kind, list(value.shape), list(value.flat)]
    if name == "MaskedArray":
        data = (
            value.filled() if os.getenv("EDGORA_REPEATABLE") == "1" else value.data
        )  # what is hidden was often never set
        return ["masked", data, numpy.asarray(value.mask), value.fill_value, bool(value.hardmask)]
    if name in {"matrix", "recarray"}:
        return ["view", name, numpy.asarray(value)]
    if name in {"RandomState", "Generator"}:
        state = value.get_state(legacy=False) if name == "RandomState" else value.bit_generator.state
        seeds = None if name == "RandomState" else value.bit_generator.seed_seq
        return ["generator", name, state, seeds] if state["bit_generator"] in BIT_GENERATORS.split() else None
    if name == "SeedSequence" and value.pool_size == 4:
        entropy = list(map(int, value.entropy)) if numpy.ndim(value.entropy) else int(value.entropy)
        return ["seeds", entropy, list(map(int, value.spawn_key)), value.n_children_spawned]
    if name in POLYNOMIALS and not value.coef.dtype.hasobject:
        spans = () if name == "poly1d" else (value.domain, value.window)
        return ["polynomial", name, value.symbol if spans else value.variable, value.coef, *spans]
    return None


def _of_scipy(value: Any) -> list[Any] | None:
    name = type(value).__name__
    if library("scipy.sparse").issparse(value) and value.ndim == 2:
        held = value if value.format in SPARSE_PARTS else value.tocsr()
        return [
            "sparse",
            name,
            *map(int, value.shape),
            *(getattr(held, each) for each in SPARSE_PARTS[held.format].split()),
        ]
    if (
        name.endswith("_frozen")
        and hasattr(value, "kwds")
        and type(value.dist) in map(type, vars(library("scipy.stats")).values())
    ):
        is_plain = all(map(library("numpy").isscalar, (*value.args, *value.kwds.values())))
        return ["distribution", value.dist.name, value.args, value.kwds] if is_plain else None
    return ["inverse hessian", value.sk, value.yk] if name == "LbfgsInvHessProduct" else None


def _column(value: Any) -> Any:
    return value.to_numpy() if isinstance(value.dtype, library("numpy").dtype) else value.array


def is_offset_field(value: Any) -> bool:
    plain = {"builtins": "NoneType bool int float str", "datetime": "time timedelta", "numpy": "datetime64"}
    kinds = map(type, value if type(value) is tuple else [value])
    return all(kind.__name__ in plain.get(kind.__module__, "").split() for kind in kinds)


def _of_offset(offset: Any) -> list[Any] | None:
    offsets, name = library("pandas").offsets, type(offset).__name__
    keywords = {key: held for key, held in offset.kwds.items() if key != "calendar"}  # it follows from the others
    if all(map(is_offset_field, keywords.values())) and (
        isinstance(offset, offsets.Tick) or abs(offset.n) <= MAX_STEPS
    ):
        with suppress(KeyError, TypeError, ValueError):
            again = vars(offsets)[name](offset.n, offset.normalize, **keywords)
            if again == offset and _working_days(again) == _working_days(offset):
                return ["offset", name, offset.n, offset.normalize, keywords]
    return None


def _working_days(offset: Any) -> Any:
    calendar = offset.kwds.get("calendar")
    return calendar and (calendar.weekmask.tolist(), calendar.holidays.tolist())


def _has_own_labels(value: Any, name: str) -> bool:
    """Whether pandas would have to compare instances of the caller's classes in order to build it."""
    labels = list(value.names) if name.endswith("Index") else [value.name] if name == "Series" else []
    for index in value.levels if name == "MultiIndex" else [value.categories] if name == "CategoricalDtype" else ():
        labels += list(index) if index is not None and index.dtype == object else ()
    return any(key_of(kind) is not None and not hasattr(kind, "__members__") for kind in set(map(type, labels)))


def _text_type(kind: Any) -> str:
    """Texts are stored as the caller's pandas stores them, unless the function has chosen otherwise."""
    is_usual = kind.name == "str" or kind == library("pandas").StringDtype()
    return str(kind.name) if is_usual else f"string[{kind.storage}]"


def _of_pandas(value: Any) -> list[Any] | None:
    pandas, name = library("pandas"), type(value).__name__
    match name:
        case _ if _has_own_labels(value, name):
            return None
        case "DataFrame" | "Series" if not value.flags.allows_duplicate_labels:
            return ["unique labels", value.set_flags(allows_duplicate_labels=True)]
        case "DataFrame":
            return ["frame", value.index, value.columns, value.attrs, *(_column(column) for _, column in value.items())]
        case "Series":
            return ["series", value.index, value.name, value.attrs, _column(value)]
        case "RangeIndex":
            return ["range", value.name, *map(int, (value.start, value.stop, value.step))]
        case "MultiIndex":
            return ["levels", list(value.names), *value.levels, *value.codes, value.sortorder]
        case "Index" | "CategoricalIndex" | "IntervalIndex" | "PeriodIndex":
            return ["index", value.name, _column(value), None]
        case "DatetimeIndex" | "TimedeltaIndex":
            if (frequency := value.freq) is not None and not _of_offset(frequency):
                raise TypeError(f"the result has an index with the freq {value.freq}, which cannot come back")
            return ["index", value.name, _column(value), frequency]
        case "NumpyExtensionArray" if value.dtype.kind in "biufc":
            return ["wrapped", value.to_numpy()]
        case "SparseArray" if value.dtype.kind in "biuf":
            return ["sparse column", value.to_dense(), value.fill_value, value.kind]
        case "ArrowExtensionArray":
            return ["arrow column", value.__arrow_array__()]
        case "StringDtype":
            return ["pandas type", _text_type(value)]
        case "ArrowDtype" | "SparseDtype" | "NumpyEADtype":
            return None
        case "Interval":
            return ["interval", value.left, value.right, value.closed]
        case "Categorical":
            return ["categories", value.codes, value.dtype]
        case "CategoricalDtype":
            return ["category type", value.categories, value.ordered]
        case "StringArray" | "ArrowStringArray":
            return ["texts", _text_type(value.dtype), value.to_numpy(object, na_value=None).tolist()]
        case "IntegerArray" | "FloatingArray" | "BooleanArray":
            return ["nullable", value.to_numpy(value.dtype.numpy_dtype, na_value=False), value.isna()]
        case "DatetimeArray" | "TimedeltaArray":
            zone = getattr(value, "tz", None)
            return ["times", (value if zone is None else value.tz_convert(None)).to_numpy(), zone]
        case "PeriodArray":
            return ["periods", value.asi8, value.dtype]
        case "IntervalArray":
            return ["intervals", value.left, value.right, value.closed]
        case "Timestamp" | "Timedelta" | "Period":
            return ["element", pandas.array([value])]
    if isinstance(value, pandas.offsets.BaseOffset):
        return _of_offset(value)
    return ["pandas type", value.name] if isinstance(value, pandas.api.extensions.ExtensionDtype) else None


def _of_pillow(value: Any) -> list[Any] | None:
    if not isinstance(value, library("PIL.Image").Image) or getattr(value, "n_frames", 1) > 1:
        return None
    pixels, colours = value.tobytes(), value.palette and value.palette.mode
    palette = colours and bytes(value.getpalette(colours))
    info = {key: tuple(map(float, held)) if key in {"dpi", "resolution"} else held for key, held in value.info.items()}
    return ["image", value.mode, *value.size, pixels, colours, palette, info, value.format]


def _of_sklearn(value: Any) -> list[Any] | None:
    name = type(value).__name__
    if name == "Tree":
        _, (width, classes, _, *categories), state = value.__reduce__()  # categories since scikit-learn 1.10
        return ["tree", width, classes, state["max_depth"], state["nodes"], state["values"], *categories]
    if name in {"KDTree", "BallTree"}:
        points, _, _, _, leaf_size, *_, metric, weights = value.__getstate__()
        distance = type(metric).__name__.removesuffix("Distance64").lower()
        is_plain = weights is None and distance in {"euclidean", "manhattan", "chebyshev", "haversine"}
        return ["neighbours", name, points, leaf_size, distance] if is_plain else None
    if place := _place(LOSSES, type(value)):
        made, given, *_ = value.__reduce__()
        return ["loss", *place, *(given if made is type(value) else given[2] or ())]
    return None


def _label(field: Any) -> tuple[Any, ...]:
    if any(key.startswith(b"ARROW:extension") for key in field.metadata or ()):
        raise TypeError(f"the column {field.name} has a type of its own, which cannot come back")
    return field.name, field.nullable, field.metadata


def _of_arrow(array: Any) -> list[Any]:
    arrow, kind = library("pyarrow"), array.type
    name = next(
        (each for each in _ARROW_PARAMETERS if str(kind).startswith((f"{each}<", f"{each}[", f"{each}("))), str(kind)
    )
    if name not in _ARROW_PARAMETERS:
        arrow.type_for_alias(name)
    array = arrow.concat_arrays([array])  # a slice would bring all of what it was cut from
    buffers, children = array.buffers(), []
    if name == "dictionary":
        buffers, children = [], [array.indices, array.dictionary]
    elif name in {*_ARROW_NESTED, "struct"}:
        buffers = buffers[: kind.num_buffers]
        children = [array.values] if name in _ARROW_NESTED else list(map(array.field, range(kind.num_fields)))
    parameters = [getattr(kind, each) for each in _ARROW_PARAMETERS.get(name, "").split()]
    labels = [_label(kind.field(at)) for at in range(kind.num_fields)]
    data = [None if each is None else each.to_pybytes() for each in buffers]
    return ["arrow", name, parameters, len(array), data, labels, *children]


def _of_polars(value: Any) -> list[Any] | None:
    polars, name = library("polars"), type(value).__name__
    frame = value.to_frame() if name == "Series" else value
    if polars.Object in frame.dtypes:  # its cells are addresses
        return None
    again = polars.from_arrow(table := frame.to_arrow())
    return ["polars", name, table] if (again.dtypes, again.shape) == (frame.dtypes, frame.shape) else None


def fields_of_table(value: Any) -> list[Any] | None:
    """Take a table or column apart into the buffers of Arrow's format. Raises TypeError if that fails."""
    name = type(value).__name__
    if name not in {"DataFrame", "Series", "Table", "RecordBatch"} and not name.endswith("Array"):
        return None
    if "lacks pyarrow" in choices:
        return None
    try:
        if name in {"DataFrame", "Series"}:
            return _of_polars(value)
        if name == "ChunkedArray":
            return ["chunks", *(value.chunks or [value.combine_chunks()])]
        if name.endswith("Array"):
            return _of_arrow(value)
    except (ImportError, ValueError, NotImplementedError):
        return None
    if value.num_rows and not value.num_columns:
        return None
    return ["table", name, value.schema.metadata, list(map(_label, value.schema)), *value.columns]
