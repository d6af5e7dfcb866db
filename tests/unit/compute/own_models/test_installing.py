"""`edgora model install`, and the tariff and the proving activation that it finds."""

import hashlib
import json

import numpy as np
import pytest
from onnx import helper, numpy_helper
from rich.console import Console
from typer.testing import CliRunner

from edgora.cli import app
from edgora.compute.runtimes.own_models.folder import ModelFolder
from edgora.compute.runtimes.own_models.graph import Graph
from edgora.compute.runtimes.own_models.tariff import fit
from edgora.deploy.scenario import load
from edgora.deploy.setup.own_models import install_for_scenario
from edgora.wire.errors import Refused
from edgora.wire.tasks.classes import ModelClass, Tariff
from support.samples import small_models
from support.samples.small_models import FLOAT, model_of, weights


def attention(names=("batch", "batch")):
    """q, k: float32[batch, tokens, 64] -> y: float32[batch, tokens, 64]."""
    nodes = [
        helper.make_node("Add", ["q", "k"], ["x"]),
        helper.make_node("Concat", ["q", "k"], ["needs equal batches"], axis=2),
        helper.make_node("Transpose", ["x"], ["turned"], perm=[0, 2, 1]),
        helper.make_node("MatMul", ["x", "turned"], ["scores"]),
        helper.make_node("MatMul", ["scores", "x"], ["y"]),
    ]
    inputs = [(name, FLOAT, [batch, "tokens", 64]) for name, batch in zip("qk", names, strict=True)]
    return model_of(nodes, inputs, [("y", FLOAT, [names[0], "tokens", 64])])


def only_sevens():
    nodes = [
        helper.make_node("Reshape", ["x", "rows"], ["table"]),
        helper.make_node("Relu", ["table"], ["hidden"]),
        helper.make_node("MatMul", ["hidden", "w"], ["y"]),
    ]
    constants = [numpy_helper.from_array(np.array([-1, 7]), "rows"), weights("w", 7, 2)]
    return model_of(nodes, [("x", FLOAT, ["n"])], [("y", FLOAT, ["m", 2])], constants)


def noisy():
    nodes = [helper.make_node("RandomNormalLike", ["x"], ["noise"]), helper.make_node("Add", ["x", "noise"], ["y"])]
    return model_of(nodes, [("x", FLOAT, [1, 8])], [("y", FLOAT, [1, 8])])


def fuel_of(model, tmp_path, **lengths):
    return fit(Graph(model), tmp_path / "scratch.onnx", lengths).tariff.fuel.at


def test_fuel_of_a_convolution_follows_its_pixels(tmp_path):
    fuel = fuel_of(small_models.convolutional(), tmp_path)
    per_pixel = 16 * 27 // 8 + 16 + 16  # products; numbers written by Conv and by Relu
    assert fuel({"pixel_values": (3, 3, 50, 71)}) - fuel({"pixel_values": (3, 3, 50, 70)}) == 3 * 50 * per_pixel


@pytest.mark.parametrize("names", [("batch", "batch"), ("unk__1", "unk__2")])
def test_fuel_of_attention_grows_with_the_square_of_the_tokens(tmp_path, names):
    fuel = fuel_of(attention(names), tmp_path)
    none, some = (fuel(dict.fromkeys("qk", (5, tokens, 64))) for tokens in (0, 300))
    assert some - none == 5 * (300**2 * (2 * 64 // 8 + 1) + 300 * 5 * 64)


def test_attention_over_patches_is_not_priced_as_attention_over_pixels(tmp_path):
    nodes = [
        helper.make_node("MaxPool", ["x"], ["patches"], kernel_shape=[32, 32], strides=[32, 32]),
        helper.make_node("Flatten", ["patches"], ["column"], axis=4),
        helper.make_node("Transpose", ["column"], ["row"]),
        helper.make_node("MatMul", ["column", "row"], ["y"]),
    ]
    fuel = fuel_of(model_of(nodes, [("x", FLOAT, [1, 3, "h", "w"])], [("y", FLOAT, ["n", "n"])]), tmp_path)
    patches = 3 * 20 * 30
    grown = fuel({"x": (1, 3, 640, 960)}) - fuel({"x": (1, 3, 0, 0)})
    assert grown == pytest.approx(patches**2 * (1 + 1 / 8) + 2 * patches, rel=0.01)


def test_a_model_that_fails_on_guessed_lengths_asks_for_them(tmp_path):
    with pytest.raises(Refused, match="made-up inputs") as caught:
        fuel_of(only_sevens(), tmp_path)
    assert "--length n=N" in caught.value.fix
    with pytest.raises(Refused, match="more than 67,108,864 numbers"):
        fuel_of(small_models.convolutional(), tmp_path, height=2**20, width=2**20)
    fuel = fuel_of(only_sevens(), tmp_path, n=14)
    assert fuel({"x": (700,)}) > fuel({"x": (7,)})


@pytest.mark.parametrize(
    ("model", "activation"),
    [(small_models.dense, "hidden"), (small_models.convolutional, "features"), (small_models.tokens, "mixed")],
)
def test_the_proving_activation_is_inner_and_comes_after_most_of_the_work(tmp_path, model, activation):
    graph = Graph(model())
    assert graph.proving_activation(fit(graph, tmp_path / "scratch.onnx", {}).shapes) == activation


def command(folder, *words):
    ended = CliRunner().invoke(app, ["model", *map(str, words), "--folder", str(folder), "--json"])
    return ended.exit_code, json.loads(ended.stdout)


@pytest.mark.linux("seccomp")
def test_install_list_and_remove(tmp_path):
    path, folder = small_models.save(small_models.dense(), tmp_path / "mein Modell.onnx"), tmp_path / "own"
    digest = hashlib.sha256(path.read_bytes()).hexdigest()
    (installed,) = command(folder, "install", path)[1]["installed"]
    assert installed["class"].startswith(f"native/{digest}/")
    assert command(folder, "install", path)[1]["installed"] == [installed | {"class": None}]
    (listed,) = command(folder, "list")[1]["models"]
    assert (listed["name"], listed["inputs"]) == ("mein Modell.onnx", {"x": "float32[batch, 8]"})
    assert command(folder, "remove", "other")[0] != 0
    assert command(folder, "remove", digest[:8])[0] == 0
    assert not list(folder.iterdir())


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        (lambda: b"<html>Not found</html>", "not an ONNX model"),
        (lambda: b"", "not an ONNX model"),
        (lambda: noisy().SerializeToString(), "random numbers"),
        (lambda: small_models.fixed().SerializeToString(), "no inner activation"),
        (lambda: small_models.unknown_operator().SerializeToString(), "Frobnicate"),
    ],
)
@pytest.mark.linux("seccomp")
def test_a_model_that_cannot_run_natively_is_refused_and_leaves_nothing(tmp_path, content, cause):
    (path := tmp_path / "model.onnx").write_bytes(content())
    status, answer = command(tmp_path / "own", "install", path)
    assert status == 2
    assert cause in json.dumps(answer)
    assert not list(tmp_path.glob("own/*"))


@pytest.mark.linux("seccomp")
def test_a_scenario_finds_models_beside_it_and_goes_on_without_one_that_fails(tmp_path):
    small_models.save(noisy(), tmp_path / "noisy.onnx")
    (tmp_path / "city.toml").write_text('models = ["noisy.onnx"]')
    console = Console(record=True, quiet=False)
    assert install_for_scenario(load(tmp_path / "city.toml"), tmp_path / "own", console) == []
    assert "will not run natively: the model draws random numbers" in console.export_text()
    assert ModelFolder(tmp_path / "own").cards() == []


def test_an_advert_names_a_class_with_its_tariff():
    runtime, engine = f"native/{'ab' * 32}/{'01' * 8}", f"{'01' * 8} fuel=7+3/7*1.0*0.1*0.1 memory=65537 output=4*1.0"
    named = ModelClass.parse(runtime, engine)
    assert (named.runtime, named.engine) == (runtime, engine)
    shapes = {"z": (2,), "a": (9, 10)}
    assert (named.tariff.fuel.at(shapes), named.tariff.memory_pages(shapes)) == (93, 2)
    assert Tariff.parse(str(named.tariff)) == named.tariff
    for wrong in (None, "", engine.replace("01", "02", 1), engine + "+", engine.replace("/7", "/0")):
        assert ModelClass.parse(runtime, wrong) is None
