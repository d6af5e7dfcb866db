"""Models by name, from a stand-in for Hugging Face."""

import json
import sys
import threading
from hashlib import sha256
from http.server import BaseHTTPRequestHandler, HTTPServer

import httpx2
import huggingface_hub
import numpy as np
import pytest
from safetensors.numpy import save as as_safetensors
from typer.testing import CliRunner

from edgora import NotFound, Refused, Unavailable
from edgora.cli import app
from edgora.client.models import hub
from edgora.client.models.cards import read_card
from edgora.client.models.graphs import ModelFile
from edgora.client.models.sources import locate, ready_folder
from support.samples import small_models

COMMIT = "c" * 40


class Hub:
    """It has the one model `maker/model`."""

    def __init__(self):
        self.files, self.fetched, self.is_down = {}, [], False
        self.commit, self.requests = COMMIT, 0

    def answer(self, request):
        self.requests += 1
        if self.is_down:
            raise httpx2.ConnectError("no network")
        path = request.url.path
        if path.endswith("/revision/none"):
            return httpx2.Response(404, headers={"X-Error-Code": "RevisionNotFound"})
        if path.startswith("/api/models/maker/model/"):
            siblings = [{"rfilename": name} for name in self.files]
            listing = {"id": "maker/model", "sha": self.commit, "siblings": siblings, "cardData": {"license": "mit"}}
            return httpx2.Response(200, json=listing)
        name = path.removeprefix(f"/maker/model/resolve/{self.commit}/")
        if name not in self.files:
            return httpx2.Response(404)
        content = self.files[name]
        self.fetched += [name] * (request.method == "GET")
        headers = {
            "X-Repo-Commit": self.commit,
            "ETag": sha256(content).hexdigest(),
            "Content-Length": str(len(content)),
        }
        return httpx2.Response(200, headers=headers, content=content if request.method == "GET" else b"")


@pytest.fixture(autouse=True)
def caches(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("EDGORA_MODEL_CACHE", str(tmp_path / "converted"))
    monkeypatch.setattr(huggingface_hub.constants, "HF_HUB_CACHE", str(tmp_path / "hub"))
    yield
    huggingface_hub.close_session()


@pytest.fixture
def remote(monkeypatch):
    remote, new_client = Hub(), hub.http_client
    monkeypatch.setattr(
        hub, "http_client", lambda **how: new_client(transport=httpx2.MockTransport(remote.answer), **how)
    )
    return remote


def tiny_resnet():
    """One basic block of two channels. The stem copies red and blue, and all else passes them on."""
    weights = {"classifier.1.weight": np.eye(2), "classifier.1.bias": np.zeros(2)}
    stem = np.zeros((2, 3, 1, 1))
    stem[0, 0] = stem[1, 2] = 1
    block = {f"encoder.stages.0.layers.0.layer.{number}": np.zeros((2, 2, 3, 3)) for number in (0, 1)}
    for layer, kernel in {"embedder.embedder": stem, **block}.items():
        weights[f"resnet.{layer}.convolution.weight"] = kernel
        for part, value in (("weight", 1), ("bias", 0), ("running_mean", 0), ("running_var", 1)):
            weights[f"resnet.{layer}.normalization.{part}"] = np.full(2, value)
    config = {
        "architectures": ["ResNetForImageClassification"],
        "layer_type": "basic",
        "depths": [1],
        "id2label": {"1": "blue", "0": "red, crimson"},
    }
    processing = {"size": 8, "crop_pct": 0.8, "image_mean": [0] * 3, "image_std": [1] * 3}
    return {
        "config.json": json.dumps(config).encode(),
        "preprocessor_config.json": json.dumps(processing).encode(),
        "model.safetensors": as_safetensors({name: array.astype(np.float32) for name, array in weights.items()}),
    }


def test_only_the_model_and_its_weights_are_fetched_once_and_then_work_offline(remote, tmp_path):
    path = small_models.save(small_models.dense(), tmp_path / "saved/model.onnx", external=True)
    remote.files = {f"onnx/{file.name}": file.read_bytes() for file in path.parent.iterdir()}
    remote.files |= {"onnx/model_int8.onnx": b"other", "pytorch_model.bin": b"large"}
    seen = []
    found = locate("maker/model", lambda done, due: seen.append((done, due)))
    assert ModelFile(found.path).digest == ModelFile(path).digest
    assert seen[-1] == (1536, 1536)
    assert not found.is_published
    assert locate("maker/model") == found
    remote.is_down = True
    assert locate("maker/model") == found
    assert remote.fetched == ["onnx/model.onnx", "onnx/model.onnx.data"]


def test_one_of_several_files_is_named(remote):
    remote.files = {"a.onnx": b"", "b.onnx": small_models.dense().SerializeToString()}
    with pytest.raises(Refused, match="2 ONNX files") as caught:
        locate("maker/model")
    assert "maker/model:a.onnx" in caught.value.fix
    assert locate("maker/model@v2:b.onnx").path.read_bytes() == remote.files["b.onnx"]


def test_a_wrong_name_and_a_missing_network_are_told_apart(remote):
    with pytest.raises(NotFound, match="maker/modle is not a file or folder here"):
        locate("maker/modle")
    remote.is_down = True
    with pytest.raises(Unavailable, match=r"microsoft/resnet-50.* cannot be downloaded: ConnectError: no network"):
        ready_folder("classify")


def test_safetensors_are_converted_alike_from_a_name_and_from_a_folder(remote, tmp_path):
    remote.files = tiny_resnet()
    (tmp_path / "copy").mkdir()
    for name, content in remote.files.items():
        (tmp_path / "copy" / name).write_bytes(content)
    folder = ready_folder("maker/model")
    (folder / "model.onnx").unlink()
    assert ready_folder("maker/model") == folder
    card = read_card(folder)
    assert (card.licence, card.source, card.labels) == ("mit", f"maker/model@{COMMIT}", ["red, crimson", "blue"])
    assert (card.picture.shorter, card.picture.crop) == (10, 8)
    red = np.full((1, 8, 8, 3), (255, 0, 0), np.uint8)
    scores = small_models.reference(folder / "model.onnx", {"pixels": red})["scores"]
    np.testing.assert_allclose(scores, [[np.e / (np.e + 1), 1 / (np.e + 1)]], atol=1e-4)
    assert (ready_folder("copy") / "model.onnx").read_bytes() == (folder / "model.onnx").read_bytes()

    assert CliRunner().invoke(app, ["model", "save", "maker/model", "bare.onnx"]).exit_code == 0
    logits = small_models.reference("bare.onnx", {"pixel_values": red.transpose(0, 3, 1, 2).astype(np.float32)})[
        "logits"
    ]
    np.testing.assert_allclose(logits, [[255, 0]], atol=1e-2)
    assert CliRunner().invoke(app, ["model", "save", "maker/model", "bare.onnx"]).exit_code == 2


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"architectures": ["LlamaForCausalLM"]}, "is a LlamaForCausalLM"),
        ({"hidden_act": "silu"}, "hidden_act = 'silu'"),
        ({"depths": [2]}, "cannot be converted"),
    ],
)
def test_what_would_be_converted_wrongly_is_refused(remote, change, message, monkeypatch):
    monkeypatch.setitem(sys.modules, "onnxscript", None)  # so nothing is exported
    remote.files = tiny_resnet()
    remote.files["config.json"] = json.dumps(json.loads(remote.files["config.json"]) | change).encode()
    with pytest.raises(Refused, match=message):
        locate("maker/model")


def test_downloads_follow_the_rule_for_proxies(monkeypatch):
    class WantsLogin(BaseHTTPRequestHandler):
        def do_CONNECT(self):
            self.send_error(407)

        do_GET = do_CONNECT  # noqa: N815 - as the base class wants it

    with HTTPServer(("127.0.0.1", 0), WantsLogin) as proxy:
        threading.Thread(target=proxy.handle_request, daemon=True).start()
        for name in ("https_proxy", "http_proxy"):
            monkeypatch.setenv(name, f"http://127.0.0.1:{proxy.server_port}")
        monkeypatch.setenv("no_proxy", "elsewhere.test")
        with pytest.raises(Unavailable, match=r"the proxy .* answers HTTP 407"):
            locate("maker/model")


def test_a_name_means_offline_what_it_last_meant_and_a_commit_is_asked_once(remote, monkeypatch):
    def fetch(name, commit, model):
        remote.commit, remote.files = commit * 40, {"model.onnx": model.SerializeToString()}
        return locate(name).path

    tagged = fetch("maker/model@v1", "a", small_models.fixed())
    remote.is_down = True
    with pytest.raises(Unavailable) as caught:
        locate("maker/model")
    assert f"maker/model@{'a' * 40}" in caught.value.fix
    remote.is_down = False
    main, later = fetch("maker/model", "b", small_models.dense()), fetch("maker/model@v2", "c", small_models.tokens())
    remote.requests = 0
    assert locate(f"maker/model@{'b' * 40}").path == main
    monkeypatch.setattr(huggingface_hub.constants, "HF_HUB_OFFLINE", True)
    assert [locate(f"maker/model{end}").path for end in ("", "@v1", "@v2")] == [main, tagged, later]
    assert remote.requests == 0


def test_a_wrong_file_or_revision_is_not_blamed_on_a_token(remote):
    remote.files = {"onnx/model.onnx": b""}
    for name, advice in (("maker/model:model.onnx", "onnx/model.onnx"), ("maker/model@none", "tags")):
        with pytest.raises(NotFound) as caught:
            locate(name)
        assert advice in caught.value.fix
