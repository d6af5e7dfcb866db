"""The manual's examples with real weights, in the sandbox of a platform. They download 450 MB, once."""

import re
import runpy
import shlex
import shutil
from pathlib import Path

import numpy as np
import pytest
from typer.testing import CliRunner

from edgora import Client
from edgora.cli import app
from support.platforms.embedded import wallet
from support.runtimes.onnx_runtime import INSTALL_S, onnx_offered
from support.samples import small_models
from virtual import Virtual

pytestmark = [pytest.mark.tools("the runtime onnx"), pytest.mark.timeout(INSTALL_S)]
PAGE = (Path(__file__).parents[2] / "docs/models.md").read_text()
PROGRAMS = re.findall(r"^```python\n(.*?)^```$", PAGE, re.DOTALL | re.MULTILINE)


@pytest.fixture(scope="module")
def servers(tmp_path_factory):
    home = tmp_path_factory.mktemp("home")
    wallet().save(home / "ue.key")
    with onnx_offered(), Virtual() as platform, pytest.MonkeyPatch.context() as environment:
        environment.setenv("EDGORA_HOME", str(home))
        environment.setenv("EDGORA_NODE", " ".join(platform.urls))
        environment.chdir(home)
        yield platform


def run(program):
    Path("program.py").write_text(program)
    return runpy.run_path("program.py", run_name="__main__")


def test_resnet_from_a_file_matches_onnxruntime(servers):
    line = re.search(r"^edgora (model save .*)$", PAGE, re.MULTILINE)[1]
    assert CliRunner().invoke(app, shlex.split(line), catch_exceptions=False).exit_code == 0
    names = run(PROGRAMS[1])
    expected = small_models.reference("resnet50.onnx", {"pixel_values": names["batch"]})
    np.testing.assert_allclose(names["scores"]["logits"], expected["logits"], atol=1e-4)
    assert names["scores"].result.attempts == 1


@pytest.mark.needs("a minute to install three real models")
def test_the_ready_models_see_an_espresso_and_a_paraphrase(servers, capsys):
    shutil.copy(Path(__file__).parents[1] / "data/photos/espresso.jpg", "photo.jpg")
    run(PROGRAMS[0])
    printed = capsys.readouterr().out
    assert f"```text\n{printed}```" in PAGE
    best, _, _, *boxes, similarity = printed.splitlines()
    assert best.startswith("espresso 0.9")
    assert {"cup", "spoon"} <= {box.split()[0] for box in boxes}
    assert 0.3 < float(similarity) < 0.9


def test_a_model_by_its_name_on_hugging_face(servers):
    ids = np.array([[101, 7592, 2088, 102]])
    inputs = {"input_ids": ids, "attention_mask": np.ones_like(ids), "token_type_ids": np.zeros_like(ids)}
    with Client() as edge:
        (states,) = edge.model("Xenova/all-MiniLM-L6-v2").run(inputs)["last_hidden_state"]
        vector = edge.embed("hello world")
    np.testing.assert_allclose(states.mean(0) / np.linalg.norm(states.mean(0)), vector, atol=1e-4)
