"""Items are joined where that changes no result, also in what scikit-learn and torch export by default."""

import numpy as np
import pytest
from onnx import helper, numpy_helper

from edgora.client.models.graphs import ModelFile
from edgora.client.models.ready import Ready
from edgora.client.models.sources import locate, ready_folder
from support.samples import saved_models, small_models
from support.samples.small_models import FLOAT, model_of, reference, save, weights

pytestmark = pytest.mark.usefixtures("own_cache")
node = helper.make_node
X = np.random.default_rng(0).normal(size=(60, 4)).astype("f")


def integers(name, values):
    return node("Constant", [], [name], value=numpy_helper.from_array(np.array(values, np.int64)))


SQUARES = integers("shape", [0, 2, 2]), node("Reshape", ["x", "shape"], ["a"])


@pytest.mark.parametrize(
    ("axis", "nodes", "joins"),
    [
        (None, [node("MatMul", ["x", "w"], ["a"]), node("Softmax", ["a"], ["y"])], True),
        ("s31", [node("ReduceMean", ["x"], ["a"], axes=[1]), node("Sub", ["x", "a"], ["y"])], True),
        ("batch", [node("ReduceMean", ["x"], ["a"]), node("Sub", ["x", "a"], ["y"])], False),
        ("batch", [node("Softmax", ["x"], ["y"], axis=-2)], False),
        ("batch", [node("DynamicQuantizeLinear", ["x"], [*"qsz"]), node("DequantizeLinear", [*"qsz"], ["y"])], False),
        (None, [node("Gemm", ["x", "x"], ["a"], transB=1), node("MatMul", ["a", "x"], ["y"])], False),
        (None, [node("ReduceMax", ["x"], ["a"], axes=[1], keepdims=0), node("Sub", ["x", "a"], ["y"])], False),
        (None, [node("Add", ["x", "w"], ["y"])], False),
        ("batch", [node("Einsum", ["x"], ["a"], equation="ij->j"), node("Sub", ["x", "a"], ["y"])], False),
        (None, [*SQUARES, node("MatMul", ["a", "a"], ["b"]), node("Flatten", ["b"], ["y"])], True),
        ("batch", [*SQUARES, node("ReduceMax", ["a"], ["b"], keepdims=0), node("Div", ["x", "b"], ["y"])], False),
        (None, [integers("i", 1), node("Gather", ["w", "i"], ["a"]), node("Add", ["x", "a"], ["y"])], True),
        (None, [integers("i", [0, 1, 2, 3]), node("Gather", ["w", "i"], ["a"]), node("Add", ["x", "a"], ["y"])], False),
    ],
)
def test_rows_are_joined_exactly_where_onnxruntime_gives_the_same(tmp_path, axis, nodes, joins):
    model = model_of(nodes, [("x", FLOAT, [axis, 4])], [("y", FLOAT, [axis, 4])], [weights("w", 4, 4)])
    alone = [reference(model, {"x": row[None]})["y"][0] for row in X[:4]]
    assert np.allclose(reference(model, {"x": X[:4]})["y"], alone, atol=1e-5) == joins
    assert ModelFile(save(model, tmp_path / "m.onnx")).takes_batches == joins


@pytest.mark.parametrize("make", [saved_models.classifier, saved_models.embedder])
def test_resnet_and_bert_take_batches_as_they_are_converted(tmp_path, make):
    assert ModelFile(ready_folder(make(tmp_path / "saved")) / "model.onnx").takes_batches


def test_texts_share_a_batch_only_if_that_is_known_to_change_no_vector(tmp_path):
    folder, texts = small_models.ready("embed", tmp_path / "words"), ["red", "blue blue"]
    assert len(Ready("embed", folder, {}).batches(texts)) == 1
    model = small_models.word_counts()
    model.graph.node[-1].output[0] = "counts"
    model.graph.node.extend(
        [node("Einsum", ["counts"], ["all"], equation="ij->j"), node("Add", ["counts", "all"], ["vectors"])]
    )
    save(model, folder / "model.onnx")
    assert saved_models.embed(folder, texts).tolist() == [[0, 2, 0, 0], [0, 0, 0, 4]]


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore")
@pytest.mark.parametrize(
    "name",
    [
        "LogisticRegression",
        "RandomForestClassifier",
        "GradientBoostingClassifier",
        "DecisionTreeClassifier",
        "MLPClassifier",
        "GaussianNB",
        "Ridge",
        "SVR",
        "MLPRegressor",
        "KMeans",
    ],
)
def test_scikit_learns_default_exports_open_and_take_batches(tmp_path, name):
    from skl2onnx import to_onnx
    from sklearn.pipeline import make_pipeline
    from sklearn.preprocessing import StandardScaler
    from sklearn.utils import all_estimators

    np.random.seed(0)  # noqa: NPY002 - what estimators draw from by default
    fitted = make_pipeline(StandardScaler(), dict(all_estimators())[name]()).fit(X, X.argmax(1))
    file = ModelFile(locate(save(to_onnx(fitted, X[:1]), tmp_path / "m.onnx")).path)
    assert (file.faults(), file.takes_batches) == ([], True), file.operators
    predicted, *rest = reference(file.path, {"X": X}).values()
    np.testing.assert_allclose(predicted.ravel(), fitted.predict(X), atol=1e-4)
    if hasattr(fitted, "predict_proba"):
        np.testing.assert_allclose(rest[0], fitted.predict_proba(X), atol=1e-4)


@pytest.mark.slow
def test_torchs_default_export_opens_and_takes_batches(tmp_path):
    import torch
    from torch import nn

    layers = nn.Conv2d(3, 8, 3), nn.BatchNorm2d(8), nn.ReLU(), nn.MaxPool2d(2), nn.Flatten(), nn.Linear(72, 10)
    axes = ({0: torch.export.Dim.DYNAMIC},)
    torch.onnx.export(
        nn.Sequential(*layers).eval(), (torch.ones(2, 3, 8, 8),), tmp_path / "m.onnx", dynamic_shapes=axes
    )
    file = ModelFile(tmp_path / "m.onnx")
    assert (file.faults(), list(file.weights), file.takes_batches) == ([], ["m.onnx.data"], True), file.operators
