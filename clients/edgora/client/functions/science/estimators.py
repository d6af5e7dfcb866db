"""Checks a fitted estimator from a server. The compiled parts of scikit-learn use its arrays without checking bounds.

An estimator compares its input with `n_features_in_`. So each check here ties the arrays to that number and to each
other. All raise ValueError, or whatever a wrong field causes.
"""

from collections.abc import Callable, Mapping
from functools import partial
from importlib import import_module
from numbers import Integral
from typing import Any

__all__ = ["check_estimator", "checked_array", "checked_tree", "require"]

_Fields = Mapping[str, Any]
_RESPONSES = frozenset(("auto", "drop", "predict", "predict_proba", "predict_log_proba", "decision_function"))


def require(holds: object, otherwise: str) -> None:
    if not holds:
        raise ValueError(otherwise)


def checked_array(value: Any, *shape: int) -> Any:
    require(type(value) is import_module("numpy").ndarray, "an array is expected")
    require(not shape or value.shape == shape, "an array of a wrong shape")
    return value


def _is_a(value: object, name: str) -> bool:
    return any(base.__name__ == name and base.__module__.startswith("sklearn.") for base in type(value).__mro__)


def _is_plain(value: Any) -> bool:
    """Whether its methods are safe to call. Those of a namespace could be any function that the caller sent."""
    numpy = import_module("numpy")
    return not value.dtype.hasobject if type(value) is numpy.ndarray else value is None or numpy.isscalar(value)


def _width(fields: _Fields) -> int:
    require(isinstance(fields["n_features_in_"], Integral), "an estimator without its number of features")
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


def checked_tree(width: int, classes: Any, depth: int, nodes: Any, values: Any) -> Any:
    checked_array(values, len(checked_array(nodes)), len(checked_array(classes)), classes.max())
    left, right = nodes["left_child"], nodes["right_child"]
    require(classes.min() > 0 and (right[left == -1] == -1).all(), "a leaf with a child")
    require(_checked_depth(left != -1, left, right, nodes["feature"], width) <= depth <= len(nodes), "a wrong depth")
    tree = import_module("sklearn.tree._tree").Tree(width, classes, len(classes))
    tree.__setstate__({"max_depth": depth, "node_count": len(nodes), "nodes": nodes, "values": values})
    return tree


def _require_trees(trees: Any, width: int) -> None:
    for each in trees:
        require(_is_a(each, "BaseDecisionTree") and each.tree_.n_features == width, "a tree for other features")


def _tree(fields: _Fields) -> None:
    require(
        _is_a(fields["tree_"], "Tree") and fields["tree_"].n_features == _width(fields), "a tree for other features"
    )


def _isolation(fields: _Fields) -> None:
    for tree, features in zip(fields["estimators_"], fields["estimators_features_"], strict=True):
        require(checked_array(features, fields["_max_features"]).dtype.kind == "i", "no features")
        _require_trees([tree], len(features))
    require(fields["_max_features"] <= _width(fields), "a tree for other features")


def _boosting(fields: _Fields, *, classifies: bool) -> None:
    """Each stage adds to the columns of the first guess."""
    stages, first = checked_array(fields["estimators_"]), fields["init_"]
    _require_trees(stages.flat, _width(fields))
    require(stages.shape[1] == fields["n_trees_per_iteration_"], "stages of a wrong width")
    if type(first) is not str:
        dummy, loss = import_module("sklearn.dummy"), fields["_loss"]
        expected = dummy.DummyClassifier if classifies else dummy.DummyRegressor
        require(type(first) is expected and all(map(_is_plain, vars(first).values())), "an `init` of its own")
        require(_is_a(loss, "BaseLoss") and _is_a(loss.link, "BaseLink"), "a loss of its own")
        guess = import_module("sklearn.ensemble._gb")._init_raw_predictions  # noqa: SLF001 - no public way
        row = import_module("numpy").zeros((2, 1))
        checked_array(guess(row, first, loss, classifies), 2, stages.shape[1])


def _histogram_boosting(fields: _Fields) -> None:
    require(fields["_preprocessor"] is None and "_in_fit" not in fields, "histogram boosting with categories")
    for tree in (each for stage in fields["_predictors"] for each in stage):
        nodes = checked_array(tree.nodes, len(tree.nodes))
        known = import_module("sklearn.ensemble._hist_gradient_boosting.common").PREDICTOR_RECORD_DTYPE
        require(_is_a(tree, "TreePredictor") and nodes.dtype == known and not nodes["is_categorical"].any(), "no tree")
        _checked_depth(nodes["is_leaf"] == 0, nodes["left"], nodes["right"], nodes["feature_idx"], _width(fields))
    require(not checked_array(fields["_bin_mapper"].is_categorical_).any(), "histogram boosting with categories")


def _support_vectors(fields: _Fields) -> None:
    counts, support, vectors = (
        checked_array(fields["_n_support"]),
        checked_array(fields["support_"]),
        fields["support_vectors_"],
    )
    classes, total, is_sparse = len(counts), len(support), import_module("scipy.sparse").issparse
    pairs, weights = classes * (classes - 1) // 2, fields["_dual_coef_"]
    require(type(fields["kernel"]) is str and fields["kernel"] != "precomputed", "a kernel of its own")
    require("_impl" not in fields and classes >= 2 and counts.min() >= 0, "wrong counts of support vectors")
    require(counts.sum() == total if "classes_" in fields else classes == 2, "wrong counts of support vectors")
    if fields["_sparse"]:
        require(all(is_sparse(each) and each.format == "csr" for each in (vectors, weights)), "no sparse matrix")
        require(vectors.shape == (total, _width(fields)) and weights.nnz == (classes - 1) * total, "a wrong shape")
    else:
        checked_array(vectors, total, _width(fields))
        checked_array(weights, classes - 1, total)
    checked_array(fields["_intercept_"], pairs)
    require(
        checked_array(fields["_probA"]).shape == checked_array(fields["_probB"]).shape in {(0,), (pairs,)},
        "a wrong shape",
    )
    require(not fields["_sparse"] or fields["probability"] is not True or len(fields["_probA"]), "no probabilities")


def _neighbours(fields: _Fields) -> None:
    require(fields["_fit_X"].shape == (fields["n_samples_fit_"], _width(fields)), "points of a wrong shape")
    for options in filter(None, (fields["effective_metric_params_"], fields["metric_params"])):
        require(all(isinstance(each, int | float | None) for each in dict.values(options)), "a distance with arrays")
    if "classes_" in fields and not fields["outputs_2d_"]:
        labels = checked_array(fields["_y"], fields["n_samples_fit_"])
        found = import_module("numpy").unique(labels)
        require(found.tolist() == list(range(len(found))), "labels that are not numbered")


def _centres(fields: _Fields) -> None:
    require(len(checked_array(fields["cluster_centers_"], fields["n_clusters"], _width(fields))), "no centres")
    if "_counts" in fields:
        checked_array(fields["_counts"], fields["n_clusters"])


def _descent(fields: _Fields) -> None:
    for name in fields.keys() & {"coef_", "_standard_coef", "_average_coef"}:
        require(fields[name].shape[-1] == _width(fields), "weights of a wrong shape")


_CHECKS: Mapping[tuple[str, str], Callable[[_Fields], object]] = {
    ("BaseDecisionTree", "tree_"): _tree,
    ("BaseForest", "estimators_"): lambda fields: _require_trees(fields["estimators_"], _width(fields)),
    ("IsolationForest", "estimators_"): _isolation,
    ("GradientBoostingClassifier", "estimators_"): partial(_boosting, classifies=True),
    ("GradientBoostingRegressor", "estimators_"): partial(_boosting, classifies=False),
    ("BaseHistGradientBoosting", "_predictors"): _histogram_boosting,
    ("BaseLibSVM", "support_vectors_"): _support_vectors,
    ("BaseSVC", "support_vectors_"): lambda fields: checked_array(fields["classes_"], len(fields["_n_support"])),
    ("NeighborsBase", "_fit_X"): _neighbours,
    ("_BaseKMeans", "cluster_centers_"): _centres,
    ("BaseSGD", "coef_"): _descent,
}
"""By a base class, and the field that it has once it is fitted."""


def check_estimator(value: object) -> None:
    """Check any object: one that has no class of scikit-learn passes."""
    bases = {base.__name__ for base in type(value).__mro__ if str(base.__module__).startswith("sklearn.")}
    if not (fields := getattr(value, "__dict__", {}) if bases else {}):
        return
    require(
        fields.get("memory") is None and fields.get("input", "content") == "content", "an estimator that opens files"
    )
    if isinstance(path := fields.get("importance_getter"), str):
        require("._" not in f".{path}", "importances from a private attribute")
    for name in fields.keys() & {"_response_method", "stack_method", "stack_method_"}:
        require(
            _RESPONSES.issuperset([fields[name]] if type(fields[name]) is str else fields[name]), "an unknown method"
        )
    for (base, fitted), check in _CHECKS.items():
        if base in bases and fitted in fields:
            check(fields)
