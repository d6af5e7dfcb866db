"""Small models from the SDK and the command line, on a platform that has some of them installed."""

import json
import re
import runpy
from pathlib import Path

import numpy as np
import onnx
import pytest
from onnx import helper
from PIL import Image
from rich.console import Console
from typer.testing import CliRunner

from edgora import AsyncClient, Client, ProgramFailed, Refused
from edgora.cli import app
from edgora.client.models.cards import DEFAULTS, folder_for
from edgora.compute.runtimes.own_models.folder import ModelFolder
from edgora.deploy.setup.own_models import install_model
from integration.test_manual import blocks
from support.runtimes.onnx_runtime import INSTALL_S, onnx_offered
from support.samples import saved_models, small_models
from support.samples.small_models import FLOAT, model_of, reference, sample, save
from virtual import Virtual
from virtual.users import at_home

pytestmark = [pytest.mark.tools("the runtime onnx"), pytest.mark.timeout(INSTALL_S)]
RUNTIMES = pytest.mark.parametrize("runtime", ["native", "sandbox"])
MANUAL = re.findall(
    r"^```python\n(.*?)^```$", (Path(__file__).parents[2] / "docs/models.md").read_text(), re.DOTALL | re.MULTILINE
)


def row_filter():
    """It gives a kilobyte for each row above 2, which no made-up input has."""
    nodes = [
        helper.make_node("MatMul", ["x", "w"], ["wide"]),
        helper.make_node("Tanh", ["wide"], ["rows"]),
        helper.make_node("ReduceMax", ["x"], ["best"], axes=[1], keepdims=0),
        helper.make_node("Greater", ["best", "two"], ["keep"]),
        helper.make_node("Compress", ["rows", "keep"], ["y"], axis=0),
    ]
    constants = [small_models.weights("w", 1, 256), onnx.numpy_helper.from_array(np.float32(2), "two")]
    return model_of(nodes, [("x", FLOAT, ["rows", 1])], [("y", FLOAT, ["kept", 256])], constants)


@pytest.fixture(scope="module")
def installed(tmp_path_factory):
    folder = tmp_path_factory.mktemp("installed")
    tokens = save(small_models.tokens(), folder / "tokens.onnx", external=True)
    return {
        "tokens": tokens,
        "filter": save(row_filter(), folder / "filter.onnx"),
        "embed": small_models.ready("embed", folder / "embed"),
    }


@pytest.fixture(scope="module")
def platform(tmp_path_factory, installed):
    home, folder = map(tmp_path_factory.mktemp, ("home", "own_models"))
    for path in installed.values():
        install_model(str(path), ModelFolder(folder), Console(quiet=True))
    with onnx_offered(), Virtual(settings={"own_models_dir": folder}) as running, at_home(running, home):

        def classes() -> int:
            return sum(bool(one.get("model") and one["engine"]) for one in running.get("/v1/info").json()["runtimes"])

        running.until(lambda: classes() == len(installed))
        yield running


@pytest.fixture
def edge(platform, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with Client() as client:
        yield client


def edgora(*arguments, status=0, **how):
    done = CliRunner().invoke(app, list(map(str, arguments)), catch_exceptions=False, **how)
    assert done.exit_code == status, done.output
    return done.stdout


def assert_equal(outputs, path, inputs):
    expected = reference(path, inputs)
    assert list(outputs) == list(expected)
    for name, array in expected.items():
        np.testing.assert_allclose(outputs[name], array, atol=1e-4, strict=True)


def test_the_manuals_programs(edge, capsys):
    save(small_models.convolutional(), "resnet50.onnx")
    Path("first.py").write_text(MANUAL[1])
    runpy.run_path("first.py", run_name="__main__")
    assert capsys.readouterr().out.startswith("(1, 5) sandbox ")
    Path("many.py").write_text(MANUAL[2])
    runpy.run_path("many.py", run_name="__main__")
    assert len(capsys.readouterr().out.splitlines()) == 100


def test_a_model_runs_natively_where_it_is_installed_and_says_so(platform, installed, tmp_path):
    other = save(small_models.dense(), tmp_path / "dense.onnx", external=True)
    told = []
    with Client(on_progress=told.append) as edge:
        for path, model, runtime in (
            (installed["tokens"], small_models.tokens(), "native"),
            (other, small_models.dense(), "sandbox"),
        ):
            outputs = edge.model(path).run(inputs := sample(model))
            assert_equal(outputs, path, inputs)
            assert outputs[0] is next(iter(outputs.values()))
            assert (outputs.runtime, outputs.result.attempts) == (runtime, 1)
            assert bool(outputs.result.uploaded) == (runtime == "sandbox")
            outputs.save_proof(tmp_path / "proof.json")
            edgora("verify", tmp_path / "proof.json", "--genesis-id", platform.genesis_id)
        with pytest.raises(Refused, match=r"too few servers have dense\.onnx"):
            edge.model(other, runtime="native").run(inputs)
    assert [tell.sentence for tell in told if tell.stage == "runtime"] == [
        "tokens.onnx runs natively",
        "dense.onnx runs in the sandbox: too few servers have it installed",
    ]


@pytest.mark.parametrize("public", [False, True])
def test_a_model_is_uploaded_once_for_its_owner_or_for_all(edge, platform, public):
    model = small_models.dense(width=10_000, seed=7 + public)
    path, inputs = save(model, "m.onnx"), sample(model)
    first, second = (edge.model(path, public=public) for _ in "12")
    sent = [one.run(inputs).result for one in (first, second)]
    assert sent[0].uploaded == path.stat().st_size
    with platform.client() as stranger:
        theirs = stranger.model(path, public=public).run(inputs).result
    ids = [result.ticket.offer.files[0].id for result in (*sent, theirs)]
    assert (ids[0] == ids[1], ids[0] == ids[2]) == (True, public)
    assert sent[0].fuel_used == sent[1].fuel_used == theirs.fuel_used


@RUNTIMES
def test_a_map_joins_items_of_equal_shapes_and_finds_the_one_at_fault(edge, platform, installed, runtime):
    model = edge.model(installed["tokens"], runtime=runtime)
    items = [sample(small_models.tokens(), n, batch=1 + n % 3, tokens=4 if n < 60 else 5) for n in range(70)]
    items[5] = {"ids": items[5]["ids"]}
    items[-1]["ids"][0, 0] = 100
    results = model.map(items, return_exceptions=True, proof="proof.jsonl")
    answers = list(results)
    assert isinstance(answers[5], Refused)
    assert isinstance(answers[-1], ProgramFailed)
    assert "out of data bounds" in str(answers[-1])
    for number in {*range(69)} - {5}:
        assert answers[number].runtime == runtime
        assert_equal(answers[number], installed["tokens"], items[number])
    good = [answer for answer in answers if not isinstance(answer, Exception)]
    assert len({answer.result.task for answer in good}) < 35
    assert 0 < sum(answer.cost for answer in good) <= results.progress.cost
    edgora("verify", "proof.jsonl", "--genesis-id", platform.genesis_id)


@pytest.mark.parametrize("first", [{"op_type": "Abs"}, {"op_type": "Einsum", "equation": "ij->ij"}], ids=str)
def test_rows_that_affect_each_other_are_not_joined(edge, first):
    """The client cannot follow rows through Einsum, and the axis's name is no reason to join them."""
    nodes = [helper.make_node(inputs=["x"], outputs=["a"], **first), helper.make_node("Softmax", ["a"], ["y"], axis=0)]
    model = model_of(nodes, [("x", FLOAT, ["batch", 3])], [("y", FLOAT, ["batch", 3])])
    items = [sample(model, seed) for seed in range(30)]
    answers = list(edge.model(save(model, "m.onnx")).map(items))
    for answer, item in zip(answers, items, strict=True):
        assert_equal(answer, model, item)
    assert len({answer.result.task for answer in answers}) < len(items)


def test_texts_scalars_default_values_and_chosen_outputs(edge):
    nodes = [helper.make_node("Identity", ["words"], ["same"]), helper.make_node("Mul", ["x", "factor"], ["y"])]
    inputs = [("words", onnx.TensorProto.STRING, ["n"]), ("x", FLOAT, []), ("factor", FLOAT, [])]
    outputs = [("same", onnx.TensorProto.STRING, ["n"]), ("y", FLOAT, [])]
    two = onnx.numpy_helper.from_array(np.float32(2), "factor")
    model = edge.model(save(model_of(nodes, inputs, outputs, [two]), "m.onnx"))
    answer = model.run({"words": ["naïve", ""], "x": 1.5})
    assert (answer["same"].tolist(), answer["y"].tolist()) == (["naïve", ""], 3)
    assert model.run({"words": ["a"], "x": 1.5, "factor": 3}, ["y"]) == {"y": 4.5}
    nones = {"words": ["cut \ud83d"], "x": 1.5, "factor": None}
    for answer in model.run(nones, None), *model.map([nones], None, batches=None, ordered=None):
        assert (answer["same"].tolist(), answer["y"].tolist()) == (["cut ?"], 3)


def test_an_input_larger_than_a_task_takes_travels_as_a_file(edge):
    nodes = [helper.make_node("ReduceMax", ["x"], ["y"], keepdims=0)]
    model = edge.model(save(model_of(nodes, [("x", FLOAT, [None])], [("y", FLOAT, [])]), "m.onnx"))
    assert model.run({"x": np.arange(5_000_000, dtype=np.float32)})["y"] == 4_999_999


def test_a_native_run_that_the_budget_cannot_cover_is_not_begun(edge, installed):
    inputs = sample(small_models.tokens(), batch=50, tokens=500)
    cost, tasks = edge.model(installed["tokens"]).run(inputs).cost, len(edge.journal.tasks())
    with pytest.raises(Refused) as caught:
        edge.model(installed["tokens"], max_cost=cost // 2).run(inputs)
    assert (caught.value.field, len(edge.journal.tasks())) == ("max_cost", tasks)


def test_the_ready_models_on_the_asynchronous_client(edge, platform, installed):
    texts = [" ".join(["red"] * (n % 7) + ["blue"] * (n % 11)) for n in range(600)]
    photo = Image.new("RGB", (300, 200), "blue")

    async def ask():
        async with AsyncClient() as client:
            model = await client.model(installed["tokens"])
            return (
                await client.classify(photo, 2, model=small_models.ready("classify", "classify")),
                await client.detect(photo, None, model=small_models.ready("detect", "detect")),
                await client.embed(texts, model=installed["embed"]),
                [
                    answer["count"].tolist()
                    async for answer in model.map([{"ids": [[n]], "mask": [[n]]} for n in (3, 4)])
                ],
            )

    labels, boxes, vectors, counts = platform.run(ask())
    assert ([label.label for label in labels], labels.runtime) == (["blue", "red"], "sandbox")
    assert [(box.label, *box[2:]) for box in boxes] == [("blue", 0, 0, 300, 200)]
    assert vectors.tolist() == [[0, n % 7, 0, n % 11] for n in range(600)]
    assert (vectors.runtime, vectors.tokens, counts) == ("native", vectors.sum(), [[3], [4]])
    assert edge.embed("green " * 20, truncate=True, model=installed["embed"]).tolist() == [0, 0, 16, 0]


def test_the_command_line(edge, platform, installed):
    classifier, detector = (small_models.ready(task, task) for task in ("classify", "detect"))
    Image.new("RGB", (90, 60), "red").save("red.jpg")
    Path("notes.jpg").write_text("no picture")
    said = edgora("classify", "red.jpg", "--model", classifier, "--top", 1, "--proof", "proof.json")
    assert re.fullmatch(r"red.jpg, computed in the sandbox for .*:\n *99\.9%  red\nproof in proof.json\n", said)
    edgora("verify", "proof.json", "--genesis-id", platform.genesis_id)
    bad, good = json.loads(edgora("classify", "notes.jpg", "red.jpg", "--model", classifier, "--json", status=1))[
        "photos"
    ]
    assert ("not a picture" in bad["error"], good["labels"][0]["label"]) == (True, "red")

    assert "red, from (0, 0) to (90, 60)" in edgora("detect", "red.jpg", "--model", detector, "--out", "boxes.png")
    assert Image.open("boxes.png").getpixel((0, 30)) == (255, 255, 0)

    Path("texts.txt").write_text("red red\r\n\r\nblue sky\r\n", "utf-16")
    assert "computed natively" in edgora(
        "embed", "--file", "texts.txt", "--model", installed["embed"], "--out", "v.npy"
    )
    assert np.load("v.npy").tolist() == [[0, 2, 0, 0], [0, 0, 0, 0], [1, 0, 0, 1]]
    assert json.loads(edgora("embed", "--file", "-", "--model", installed["embed"], input="green")) == [0, 0, 1, 0]
    edgora("embed", "texts.txt", "--model", installed["embed"], status=2)
    too_long = "embed", "red", "blue " * 17, "--model", installed["embed"]
    assert "--truncate" in json.loads(edgora(*too_long, "--json", status=2))["error"]["fix"]
    assert "1 too long and cut, first text 1" in edgora(*too_long, "--truncate", "--out", "v.npy")


@RUNTIMES
def test_a_verified_run_is_computed_by_two_servers(edge, installed, runtime):
    inputs = sample(small_models.tokens())
    outputs = edge.model(installed["tokens"], runtime=runtime, verify=True).run(inputs)
    assert_equal(outputs, installed["tokens"], inputs)
    assert len(set(outputs.result.servers)) == 2


def test_check_reports_the_fuel_that_servers_count(edge):
    path = save(model := small_models.convolutional(), "m.onnx", external=True)
    np.save("x.npy", (inputs := sample(model, height=20, width=30))["pixel_values"])
    run = json.loads(edgora("model", "check", path, "--input", "pixel_values=x.npy", "--json"))["run"]
    assert (run["repeats"], run["difference"] < 1e-4) == (True, True)
    assert run["fuel"] == edge.model(path).run(inputs).result.fuel_used
    assert "pixel_values[1, 3, 9, 224]" in edgora("model", "check", path, "--axis", "height=9")
    model.graph.node[0].input[1] = "nowhere"
    assert "nowhere" in edgora("model", "check", save(model, "broken.onnx"), status=1)


def test_the_manuals_commands(edge, tmp_path, monkeypatch):
    """With small models in place of the real ones. test_ready_models.py runs `model save`."""
    monkeypatch.setenv("EDGORA_MODEL_CACHE", str(tmp_path / "cache"))
    monkeypatch.setenv("EDGORA_OWN_MODELS_DIR", str(tmp_path / "own"))
    for task, default in DEFAULTS.items():
        small_models.ready(task, folder_for(default.name, default.revision))
    save(small_models.convolutional(), "resnet50.onnx")
    Image.new("RGB", (90, 60), "red").save("photo.jpg")
    Path("sentences.txt").write_text("red\nblue")
    lines = "".join(blocks("docs/models.md", "sh")).splitlines()
    said = "".join(edgora(*line.split()[1:]) for line in lines if "model save" not in line)
    assert "resnet50.onnx is removed" in said


def test_a_folder_that_is_saved_anew_answers_with_its_new_weights(edge, tmp_path, monkeypatch):
    monkeypatch.setenv("EDGORA_MODEL_CACHE", str(tmp_path / "cache"))
    for epoch in range(2):
        folder, copy = (saved_models.embedder(tmp_path / name, seed=epoch) for name in ("trained", str(epoch)))
        np.testing.assert_allclose(edge.embed("red", model=folder), saved_models.embed(copy, "red"), atol=1e-4)


def test_axes_of_one_name_may_differ_as_in_onnxruntime(edge, installed):
    model = edge.model(installed["tokens"])
    items = [{"ids": np.full((1 + n % 2, 7), n), "mask": np.full((2 - n % 2, 2), n)} for n in range(20)]
    for answer, item in zip([model.run(items[0]), *model.map(items[1:])], items, strict=True):
        assert_equal(answer, installed["tokens"], item)


def test_rows_cost_the_same_whatever_their_axis_is_called(edge):
    def cost(axis, node, **how):
        model = model_of([node], [("x", FLOAT, [axis, 2])], [("y", FLOAT, [axis, 2])])
        answers = list(edge.model(save(model, f"{axis}.onnx")).map([{"x": [[n, 1]]} for n in range(150)], **how))
        assert [answer["y"].tolist() for answer in answers] == [[[n, 1]] for n in range(150)]
        return sum(answer.cost for answer in answers)

    plain, opaque = helper.make_node("Abs", ["x"], ["y"]), helper.make_node("Einsum", ["x"], ["y"], equation="ij->ij")
    assert max(cost(None, plain), cost("s31", opaque, batches="join")) < 3 * cost("batch", plain)


def test_an_output_that_depends_on_the_values_is_not_paid_twice_again(edge, installed):
    model = edge.model(installed["filter"], runtime="native")
    runs = [(3_000, 5), (17_000, 5), (17_000, 0), (17_000, 5)]
    assert [model.run({"x": np.full((n, 1), x, "f")}).result.attempts for n, x in runs] == [1, 2, 1, 1]
    before = len(edge.journal.tasks())
    assert len(list(model.map([{"x": np.full((3_000, 1), x, "f")} for x in (3, 4, 5)]))) == 3
    assert len(edge.journal.tasks()) == before + 3


def test_a_map_knows_from_the_last_one_that_its_outputs_are_large(edge, installed):
    model = edge.model(installed["filter"], runtime="native")

    def tasks_of_a_map(x):
        before = len(edge.journal.tasks())
        assert len(list(model.map([{"x": np.full((17_000, 1), x, "f")}]))) == 1
        return len(edge.journal.tasks()) - before

    assert [tasks_of_a_map(6), tasks_of_a_map(7)] == [2, 1]
