"""What is refused without a platform: files that are no model, and inputs that do not fit. The client has no node."""

import hashlib
import json
from pathlib import Path

import httpx2
import numpy as np
import onnx
import pytest
from onnx import TensorProto, helper
from typer.testing import CliRunner

from edgora import Client, Refused
from edgora.cli import app
from edgora.client.models.sources import locate, ready_folder
from support.platforms.embedded import wallet
from support.samples import small_models
from support.samples.small_models import FLOAT, model_of, save

X = np.zeros((2, 8), np.float32)


@pytest.fixture
def edge(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    http = httpx2.Client(transport=httpx2.MockTransport(lambda request: pytest.fail(f"{request.url} was asked")))
    with http, Client("http://node.test", wallet(), http=http) as client:
        yield client


def refusal(call, *args, **keywords):
    with pytest.raises(Refused) as caught:
        call(*args, **keywords)
    return f"{caught.value.detail}; {caught.value.fix}"


def test_a_model_says_what_it_takes_and_gives(edge):
    model = edge.model(save(small_models.tokens(), "m.onnx"))
    assert [str(info) for info in model.inputs] == ["ids: int64[batch, tokens]", "mask: int64[batch, tokens]"]
    assert [(info.name, info.dtype, info.shape) for info in model.outputs] == [
        ("vectors", "float32", ("batch", "tokens", 16)),
        ("count", "int64", ("batch",)),
    ]
    assert model.runtime is None


@pytest.mark.parametrize(
    ("inputs", "message"),
    [
        ({"X": X}, "no input 'X'; the model takes x: float32[batch, 8]"),
        ({}, "'x' is missing"),
        (X, "not a dict"),
        ({"x": X.astype(float)}, "'x' is float64, and the model takes float32; convert it with .astype('float32')"),
        ({"x": X[:, :7]}, "the shape [2, 7], and the model takes x: float32[batch, 8]"),
        ({"x": X[0]}, "array[None]"),
        ({"x": [[1, 2], [3]]}, "not an array"),
        ({"x": "photo.jpg"}, "give an array of numbers"),
        ({"x": [[1e39] * 8]}, "too large for float32"),
        ({"x": None}, "give an array of numbers"),
    ],
)
def test_wrong_inputs_are_named(edge, inputs, message):
    assert message in refusal(edge.model(save(small_models.dense(), "m.onnx")).run, inputs)


def test_fractions_are_no_integers(edge):
    model = edge.model(save(small_models.tokens(), "m.onnx"))
    assert "float64" in refusal(model.run, {"ids": [[1.5]], "mask": [[1]]})
    assert "no output 'vector'; it has vectors, count" in refusal(model.run, {"ids": [[1]], "mask": [[1]]}, ["vector"])


def test_wrong_options_are_named(edge):
    path = save(small_models.dense(), "m.onnx")
    assert "no runtime 'gpu'" in refusal(edge.model, path, runtime="gpu")
    assert "verifi= is not an option" in refusal(edge.model, path, verifi=True)
    assert "use `run`" in refusal(edge.model(path).map, {"x": X})
    assert "verifi= is not an option" in refusal(edge.model(path).map, [{"x": X}], verifi=True)


def test_a_missing_operator_is_found_inside_a_branch(edge):
    branch = small_models.unknown_operator().graph
    del branch.input[:]
    nodes = [helper.make_node("If", ["flag"], ["z"], then_branch=branch, else_branch=branch)]
    model = model_of(nodes, [("x", FLOAT, [1, 8]), ("flag", TensorProto.BOOL, [])], [("z", FLOAT, [1, 8])])
    assert "the runtime lacks: com.example.Frobnicate" in refusal(edge.model, save(model, "m.onnx"))


def test_an_operator_is_refused_for_a_type_that_it_lacks(edge):
    def tangent(given, cast):
        nodes = [
            helper.make_node("Cast", ["x"], ["cast"], to=cast),
            helper.make_node("Neg", ["cast"], ["negative"]),
            helper.make_node("Tan", ["negative"], ["y"]),
        ]
        return save(model_of(nodes, [("x", given, [1])], [("y", cast, [1])]), "m.onnx")

    assert "lacks for their type: Tan of float64" in refusal(edge.model, tangent(FLOAT, TensorProto.DOUBLE))
    assert edge.model(tangent(TensorProto.DOUBLE, FLOAT)).inputs[0].dtype == "float64"


def test_a_damaged_byte_is_refused_or_harmless(edge):
    whole, refused = small_models.dense(width=1).SerializeToString(), 0
    for at in range(len(whole)):
        Path("m.onnx").write_bytes(whole[:at] + b"\xff" + whole[at + 1 :])
        try:
            edge.model("m.onnx")
        except Refused:
            refused += 1
    assert refused


def test_formats_and_types_that_no_server_reads(edge):
    newer, later, halved = small_models.dense(), small_models.dense(), small_models.dense()
    newer.opset_import[0].version, later.ir_version = 99, 99
    halved.graph.input[0].type.tensor_type.elem_type = TensorProto.BFLOAT16
    assert "opset 99 of ai.onnx" in refusal(edge.model, save(newer, "m.onnx"))
    assert "version 99 of ONNX's format" in refusal(edge.model, save(later, "m.onnx"))
    noise = [helper.make_node("RandomNormalLike", ["x"], ["y"])]
    noisy = model_of(noise, [("x", FLOAT, [1])], [("y", FLOAT, [1])], opsets=[("", 22)])
    assert "RandomNormalLike of opset 22" in refusal(edge.model, save(noisy, "m.onnx"))
    assert "of type bfloat16" in refusal(edge.model, save(halved, "m.onnx"))


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"", "not an ONNX model"),
        (small_models.dense().SerializeToString()[:900], "not all of one"),
        (b"version https://git-lfs.github.com/spec/v1\n", "git lfs pull"),
        (b"PK\x03\x04archive/data.pkl", "as torch and Keras save"),
        (bytes(8) + b'{"weight":', "safetensors"),
    ],
    ids=["empty", "cut", "lfs", "torch", "safetensors"],
)
def test_a_file_that_is_no_model_is_named_for_what_it_is(edge, tmp_path, content, message):
    (tmp_path / "m.onnx").write_bytes(content)
    assert message in refusal(edge.model, "m.onnx")


def test_a_folder_has_one_model_or_a_usual_one(edge, tmp_path):
    assert "No such file" in refusal(edge.model, "models/resnet50.onnx")
    (tmp_path / "folder").mkdir()
    assert "no ONNX file" in refusal(edge.model, "folder")
    save(small_models.dense(), "folder/a.onnx")
    assert edge.model("folder").inputs[0].name == "x"
    save(small_models.dense(), "folder/b.onnx")
    assert "2 ONNX files: a.onnx, b.onnx" in refusal(edge.model, "folder")
    save(small_models.tokens(), "folder/onnx/model.onnx")
    assert edge.model("folder").inputs[0].name == "ids"


def test_external_weights_must_be_whole_and_in_the_models_folder(edge, tmp_path):
    path = save(small_models.dense(), tmp_path / "folder/m.onnx", external=True)
    weights, private = tmp_path / "folder/m.onnx.data", tmp_path / "private"
    weights.rename(private)
    assert "m.onnx.data is missing" in refusal(edge.model, path)
    weights.write_bytes(private.read_bytes()[:-1])
    assert "has 1,535 bytes, and m.onnx needs 1,536" in refusal(edge.model, path)
    weights.unlink()
    weights.symlink_to(private)
    assert "outside its folder" in refusal(edge.model, path)
    for location in ("../private", str(private)):
        model = onnx.load(path, load_external_data=False)
        model.graph.initializer[0].external_data[0].value = location
        path.write_bytes(model.SerializeToString())
        assert "outside its folder" in refusal(edge.model, path)


def test_a_ready_model_is_for_one_task_and_takes_photos_or_texts(edge, tmp_path):
    classifier, embedder = (small_models.ready(task, tmp_path / task) for task in ("classify", "embed"))
    (tmp_path / "notes.jpg").write_text("no picture")
    assert "for embed, not for classify" in refusal(edge.classify, "notes.jpg", model=embedder)
    assert "notes.jpg: not a picture" in refusal(edge.classify, "notes.jpg", model=classifier)
    assert "float64[4, 4, 3]" in refusal(edge.classify, np.zeros((4, 4, 3)), model=classifier)
    assert "top is 0" in refusal(edge.classify, "notes.jpg", 0, model=classifier)
    assert "from 0 to 1" in refusal(edge.detect, "notes.jpg", 80, model=classifier)
    assert "text 1 is the float nan" in refusal(edge.embed, ["red", float("nan")], model=embedder)
    assert "text 1 (counted from 0) has 17 tokens" in refusal(edge.embed, ["red", "red " * 17], model=embedder)
    assert "the prompt has 222 bytes" in refusal(edge.transcribe, b"", prompt="é" * 111)
    assert edge.embed([], model=embedder).shape == (0, 4)
    (classifier / "card.json").write_text('{"task": "classify", "title": "Colours"}')
    assert "no `picture`" in refusal(edge.classify, "notes.jpg", model=classifier)


def test_a_folder_with_the_name_of_a_default_is_that_folder_and_stays_sealed(edge):
    small_models.ready("classify", "classify")
    assert locate("classify") == (Path("classify/model.onnx"), "classify", False)
    assert ready_folder("classify") == Path("classify")


def test_check_says_it_all_without_a_platform(tmp_path):
    def check(model, **how):
        done = CliRunner().invoke(
            app, ["model", "check", str(save(model, tmp_path / "m.onnx", **how)), "--no-run", "--json"]
        )
        return done.exit_code, json.loads(done.stdout)

    status, report = check(small_models.dense(), external=True)
    assert (status, report["ok"], report["weights"], report["batches"]) == (0, True, ["m.onnx.data"], True)
    assert report["operators"] == {"Gemm": 1, "MatMul": 1, "Relu": 1}
    status, report = check(small_models.unknown_operator())
    assert (status, report["batches"]) == (1, False)
    assert "com.example.Frobnicate" in report["faults"][0]


def test_weights_are_found_in_the_hubs_shared_cache_and_nowhere_else(edge, tmp_path):
    path = save(small_models.dense(), tmp_path / "hub/models--a--b/snapshots/c/onnx/m.onnx", external=True)
    for number, file in enumerate(sorted(path.parent.iterdir())):
        (blob := tmp_path / f"hub/blobs/{number}/blob").parent.mkdir(parents=True)
        file.symlink_to(file.rename(blob))
    assert edge.model(path).inputs
    blob.symlink_to(blob.rename(tmp_path / "hub/private"))
    assert "outside its folder" in refusal(edge.model, path)


def test_external_weights_of_a_sparse_tensor_are_needed_and_held_to_their_checksum(edge):
    model = small_models.dense()
    values = model.graph.sparse_initializer.add().values
    values.data_location = TensorProto.EXTERNAL
    values.external_data.add(key="location", value="sparse")
    values.external_data.add(key="checksum", value=hashlib.sha1(b"right").hexdigest())
    Path("m.onnx").write_bytes(model.SerializeToString())
    assert "sparse is missing" in refusal(edge.model, "m.onnx")
    Path("sparse").write_bytes(b"right")
    opened = edge.model("m.onnx")
    Path("sparse").write_bytes(b"another")
    assert opened.has_changed()
    assert "checksum" in refusal(edge.model, "m.onnx")


@pytest.mark.linux("seccomp")
def test_what_no_client_opens_is_not_installed(tmp_path):
    model = small_models.dense()
    model.ir_version = 14
    words = ["model", "install", str(save(model, tmp_path / "m.onnx")), "--folder", str(tmp_path / "own"), "--json"]
    assert "version 14 of ONNX's format" in CliRunner().invoke(app, words).output
    assert not (tmp_path / "own").exists()
