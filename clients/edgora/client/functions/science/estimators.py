"""Checks a fitted estimator from a server. The compiled parts of scikit-learn use its arrays without checking bounds.

An estimator compares its input with `n_features_in_`. So each check here ties the arrays to that number and to each
other. A check reads fields and exact types, and calls no method of an estimator. All raise ValueError, or whatever a
wrong field causes.
"""

import os
from collections.abc import Callable, Collection, Mapping
from functools import partial
from importlib import import_module
from types import FunctionType, NoneType
from typing import Any

from edgora.client.functions.forms import Allowance, Missing, array_of, is_library_type, malformed, of, private, require
from edgora.client.functions.guest.instances import fields_of
from edgora.client.functions.guest.science import LIBRARIES
from edgora.client.functions.handed import OPTIONS, parts_of
from edgora.client.functions.opaque import Opaque

_Fields = Mapping[str, Any]
_RESPONSES = frozenset(("auto", "drop", "predict", "predict_proba", "predict_log_proba", "decision_function"))
_WIDTHS = frozenset(("n_outputs_", "n_classes_", "n_trees_per_iteration_"))
"""A prediction has so many columns."""
_MAX_JOBS = max(64, os.cpu_count() or 1)
"""A prediction starts so many processes."""
_NUMBERS, _ANY = "biuf", "biufcSUmMOTV"
_STEPS_PER_TREE, _STEPS_PER_LEVEL = 32, 64


def _array(value: Any, kinds: str, *shape: int) -> Any:
    require(array_of(kinds)(value), "an array is expected")
    require(not shape or value.shape == shape, "an array of a wrong shape")
    return value


def _is_count(value: object) -> bool:
    return type(value) is int or is_library_type(value, "numpy", "integer")


def _count(value: Any) -> int:
    require(_is_count(value), "a number is expected")
    return int(value)


def _flag(value: Any) -> bool:
    require(type(value) in {bool, int} or is_library_type(value, "numpy", "bool"), "a flag is expected")
    return bool(value)


def _is_sparse(value: object) -> bool:
    return is_library_type(value, "scipy", "csr_matrix", "csr_array")


def _is_a(value: object, name: str) -> bool:
    return any(base.__name__ == name and base.__module__.startswith("sklearn.") for base in type(value).__mro__)


def _width(fields: _Fields) -> int:
    require(_is_count(fields.get("n_features_in_")), "an estimator without its number of features")
    return int(fields["n_features_in_"])


def _checked_depth(inner: Any, left: Any, right: Any, features: Any, width: int) -> int:
    """Return the depth of a tree. Each node but the first must be the child of one earlier node."""
    numpy = import_module("numpy")
    parents, children = numpy.flatnonzero(inner), numpy.concatenate((left[inner], right[inner]))
    is_tree = numpy.array_equal(numpy.sort(children), numpy.arange(1, len(inner)))
    require(len(inner) and is_tree and (children > numpy.tile(parents, 2)).all(), "nodes that form no tree")
    require(((features[inner] >= 0) & (features[inner] < width)).all(), "a tree asks for a feature that is not there")
    depth, level = 0, numpy.zeros(1, int)
    while len(level := level[inner[level]]):
        depth, level = depth + 1, numpy.concatenate((left[level], right[level]))
    return depth


def checked_tree(
    allowance: Allowance, width: int, classes: Any, depth: int, nodes: Any, values: Any, *categories: Any
) -> Any:
    """Since scikit-learn 1.10, a tree also copies an array with each feature's number of categories."""
    require(nodes.dtype == private("sklearn.tree._tree", "NODE_DTYPE") and classes.dtype == "intp", "no nodes")
    _array(values, "f", len(nodes), len(classes), classes.max())
    left, right = nodes["left_child"], nodes["right_child"]
    require(classes.min() > 0 and (right[left == -1] == -1).all(), "a leaf with a child")
    require(_checked_depth(left != -1, left, right, nodes["feature"], width) <= depth <= len(nodes), "a wrong depth")
    for counts in categories:
        allowance.allocate(8 * len(_array(counts, "i", width)))  # many trees may share one array
    tree = private("sklearn.tree._tree", "Tree")(width, classes, len(classes), *categories)
    tree.__setstate__({"max_depth": depth, "node_count": len(nodes), "nodes": nodes, "values": values})
    return tree


def _require_tree(fields: _Fields, width: int) -> None:
    tree = fields["tree_"]
    require(is_library_type(tree, "sklearn", "Tree") and tree.n_features == width, "a tree for other features")


def _require_trees(trees: Any, width: int, allowance: Allowance) -> None:
    allowance.spend(_STEPS_PER_TREE * len(of(list, trees)))  # many estimators may share one list
    for each in trees:
        require(_is_a(each, "BaseDecisionTree"), "a tree is expected")
        _require_tree(fields_of(each), width)


def _isolation(fields: _Fields, allowance: Allowance) -> None:
    width = _count(fields["_max_features"])
    _require_trees(fields["estimators_"], width, allowance)
    for _, features in zip(fields["estimators_"], of(list, fields["estimators_features_"]), strict=True):
        _array(features, "i", width)
    require(width <= _width(fields), "a tree for other features")


def _boosting(fields: _Fields, allowance: Allowance, *, classifies: bool) -> None:
    """Each stage adds to the columns of the first guess, so that must have as many."""
    stages, first = _array(fields["estimators_"], "O"), fields["init_"]
    _require_trees(stages.ravel().tolist(), _width(fields), allowance)
    require(stages.shape[1:] == (_count(fields["n_trees_per_iteration_"]),), "stages of a wrong width")
    if type(first) is str:
        return
    expected = "DummyClassifier" if classifies else "DummyRegressor"
    require(is_library_type(first, "sklearn", expected), "an `init` of its own")
    guess, loss = fields_of(first), fields["_loss"]
    require(is_library_type(loss, "sklearn", "BaseLoss"), "a loss of its own")
    require(is_library_type(fields_of(loss)["link"], "sklearn", "BaseLink"), "a loss of its own")
    require(_count(guess["n_outputs_"]) == 1, "a first guess of a wrong width")
    columns = 1
    if classifies:
        require(of(str, guess["_strategy"]) != "constant" or type(guess["constant"]) in {int, float}, "no first guess")
        classes = len(_array(guess["class_prior_"], "f", _count(guess["n_classes_"])))
        columns = classes if _flag(loss.is_multiclass) else 1
    else:
        _array(guess["constant_"], _NUMBERS, 1, 1)
    require(stages.shape[1] == columns, "a first guess of a wrong width")


def _histogram_boosting(fields: _Fields, allowance: Allowance) -> None:
    require("_in_fit" not in fields, "histogram boosting that is still being fitted")
    known = private("sklearn.ensemble._hist_gradient_boosting.common", "PREDICTOR_RECORD_DTYPE")
    allowance.spend(len(of(list, fields["_predictors"])))
    for tree in (each for stage in fields["_predictors"] for each in of(list, stage)):
        require(is_library_type(tree, "sklearn", "TreePredictor"), "no tree")
        nodes = _array(fields_of(tree)["nodes"], "V")
        require(nodes.ndim == 1 and nodes.dtype == known and not nodes["is_categorical"].any(), "no tree")
        inner = nodes["is_leaf"] == 0
        depth = _checked_depth(inner, nodes["left"], nodes["right"], nodes["feature_idx"], _width(fields))
        allowance.spend(len(nodes) + _STEPS_PER_LEVEL * (4 + depth))
    require(is_library_type(fields["_bin_mapper"], "sklearn", "_BinMapper"), "no bins")
    is_categorical = _array(fields_of(fields["_bin_mapper"])["is_categorical_"], _NUMBERS)
    allowance.spend(is_categorical.size)
    require(not is_categorical.any(), "histogram boosting with categories")


def _support_vectors(fields: _Fields, allowance: Allowance) -> None:
    counts, support = _array(fields["_n_support"], "i"), _array(fields["support_"], "i")
    require(counts.ndim == support.ndim == 1, "wrong counts of support vectors")
    allowance.spend(len(counts))
    classes, total, vectors = len(counts), len(support), fields["support_vectors_"]
    pairs, weights = classes * (classes - 1) // 2, fields["_dual_coef_"]
    require(type(fields["kernel"]) is str and fields["kernel"] != "precomputed", "a kernel of its own")
    require("_impl" not in fields and classes >= 2 and counts.min() >= 0, "wrong counts of support vectors")
    require(counts.sum() == total if "classes_" in fields else classes == 2, "wrong counts of support vectors")
    if is_sparse := _flag(fields["_sparse"]):
        require(_is_sparse(vectors) and _is_sparse(weights), "no sparse matrix")
        require(vectors.shape == (total, _width(fields)) and weights.nnz == (classes - 1) * total, "a wrong shape")
    else:
        _array(vectors, "f", total, _width(fields))
        _array(weights, "f", classes - 1, total)
    _array(fields["_intercept_"], "f", pairs)
    shape = _array(fields["_probA"], "f").shape
    require(shape == _array(fields["_probB"], "f").shape and shape in {(0,), (pairs,)}, "a wrong shape")
    require(not is_sparse or fields["probability"] is not True or shape[0], "no probabilities")


def _neighbours(fields: _Fields, allowance: Allowance) -> None:
    points, count = fields["_fit_X"], _count(fields["n_samples_fit_"])
    require(_is_sparse(points) or array_of(_ANY)(points), "no points")
    require(points.shape == (count, _width(fields)), "points of a wrong shape")
    for options in (fields["effective_metric_params_"], fields["metric_params"]):
        held = () if options is None else of(dict, options).values()
        allowance.spend(len(held))
        is_number = (
            type(each) in {bool, int, float, NoneType} or is_library_type(each, "numpy", "number") for each in held
        )
        require(all(is_number), "a distance with arrays")
    if "classes_" in fields and not _flag(fields["outputs_2d_"]):
        labels = _array(fields["_y"], "iu", count)
        allowance.spend(count)
        found = import_module("numpy").unique(labels)
        require(found.tolist() == list(range(len(found))), "labels that are not numbered")


def _centres(fields: _Fields, _: Allowance) -> None:
    count = _count(fields["n_clusters"])
    require(len(_array(fields["cluster_centers_"], "f", count, _width(fields))), "no centres")
    if "_counts" in fields:
        _array(fields["_counts"], _NUMBERS, count)


def _descent(fields: _Fields, _: Allowance) -> None:
    for name in fields.keys() & {"coef_", "_standard_coef", "_average_coef"}:
        weights = fields[name] if _is_sparse(fields[name]) else _array(fields[name], "f")
        require(weights.shape[-1] == _width(fields), "weights of a wrong shape")


_CHECKS: Mapping[tuple[str, str], Callable[[_Fields, Allowance], object]] = {
    ("BaseDecisionTree", "tree_"): lambda fields, _: _require_tree(fields, _width(fields)),
    ("BaseForest", "estimators_"): lambda fields, left: _require_trees(fields["estimators_"], _width(fields), left),
    ("IsolationForest", "estimators_"): _isolation,
    ("GradientBoostingClassifier", "estimators_"): partial(_boosting, classifies=True),
    ("GradientBoostingRegressor", "estimators_"): partial(_boosting, classifies=False),
    ("BaseHistGradientBoosting", "_predictors"): _histogram_boosting,
    ("BaseLibSVM", "support_vectors_"): _support_vectors,
    ("BaseSVC", "support_vectors_"): lambda fields, _: _array(fields["classes_"], _ANY, len(fields["_n_support"])),
    ("NeighborsBase", "_fit_X"): _neighbours,
    ("_BaseKMeans", "cluster_centers_"): _centres,
    ("BaseSGD", "coef_"): _descent,
}
"""By a base class, and the field that it has once it is fitted."""


def _is_callers_code(value: Any) -> bool:
    """Whether it can be called, and is not of a library that a result may name."""
    owner = value if issubclass(type(value), type | FunctionType) else type(value)
    is_listed = str(owner.__module__).partition(".")[0] in {*LIBRARIES, "builtins"}
    return callable(value) and owner not in (Missing, Opaque) and (not is_listed or owner.__name__ == "method")


def _require_callers_options(fields: _Fields, texts: Collection[str], allowance: Allowance) -> None:
    """The keywords for the caller's function may be numbers, as its input is, but only texts that the caller wrote."""
    for name in fields.keys() & OPTIONS:
        for part in parts_of([fields[name]], {}):
            allowance.spend(_STEPS_PER_TREE)
            is_numbers = array_of(_NUMBERS)(part) or is_library_type(part, "numpy", "number", "bool")
            if not (part in texts if type(part) is str else type(part) in {dict, list, tuple} or is_numbers):
                fix = "give them in a function of your own, which takes only the data"
                raise malformed(f"an estimator would call your function with {name} that you did not write", fix)


def check_estimator(value: object, texts: Collection[str], allowance: Allowance) -> None:
    """Check an object whose class is of scikit-learn, or derives from one. `texts` are those that the caller wrote."""
    bases = [base for base in type(value).__mro__ if str(base.__module__).startswith("sklearn.")]
    fields = fields_of(value)
    hidden = (getattr(base, name, None) for name in fields for base in bases[:1])
    require(not any(map(callable, hidden)), "a field that hides a method")
    require(fields.get("_preprocessor") is None, "an estimator with categories")  # it could hand trees fewer features
    reads_files = of(str, fields.get("input", "content")) != "content"
    require(fields.get("memory") is None and not reads_files, "an estimator that opens files")
    if issubclass(type(path := fields.get("importance_getter")), str):
        require("._" not in f".{of(str, path)}", "importances from a private attribute")
    for name in fields.keys() & {"_response_method", "stack_method", "stack_method_"}:
        methods = fields[name] if type(fields[name]) in {list, tuple} else [fields[name]]
        allowance.spend(len(methods))
        require(all(of(str, method) in _RESPONSES for method in methods), "an unknown method")
    for name in fields.keys() & _WIDTHS:
        is_wide = _is_count(fields[name]) and fields[name] > allowance.length
        require(not is_wide, "more outputs than the answer has bytes")
    require(fields.get("n_jobs") is None or _count(fields["n_jobs"]) <= _MAX_JOBS, f"n_jobs beyond {_MAX_JOBS}")
    for name in fields.keys() & {"_n_threads", "n_threads"}:  # OpenMP ends the process if it cannot start them
        require(fields[name] is None or 0 < _count(fields[name]) <= _MAX_JOBS, f"threads beyond 1 to {_MAX_JOBS}")
    if any(map(_is_callers_code, fields.values())):
        _require_callers_options(fields, texts, allowance)
    names = {base.__name__ for base in bases}
    for (base, fitted), check in _CHECKS.items():
        if base in names and fitted in fields:
            check(fields, allowance)
