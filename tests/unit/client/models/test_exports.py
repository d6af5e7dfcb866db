"""Well-known models that torch exports, or that come as ONNX, against their own libraries. They download 900 MB, once."""

import sys
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from edgora import Refused
from support.plugins.sizes import sized
from support.samples.saved_models import classifier, classify, embed

pytestmark = [pytest.mark.tools("torch"), pytest.mark.timeout(900), pytest.mark.usefixtures("own_cache")]

ESPRESSO = Path(__file__).parents[3] / "data/photos/espresso.jpg"
TEXTS = ["A man is eating food.", "", "  Überraschung: naïve café, 東京 🚀\n", "The quick brown fox jumps. " * 90]


@pytest.mark.needs("a minute to convert a large model")
def test_mpnet_agrees_with_sentence_transformers(tmp_path):
    from sentence_transformers import SentenceTransformer

    name, layers = "sentence-transformers/all-mpnet-base-v2", sized(1, 12)
    theirs = SentenceTransformer(name, device="cpu", config_kwargs={"num_hidden_layers": layers})
    if layers < 12:  # all are alike, and each takes seconds to export
        theirs.save(name := str(tmp_path / "model"), create_model_card=False)
    np.testing.assert_allclose(embed(name, TEXTS, truncate=True), theirs.encode(TEXTS), atol=1e-5)


@pytest.mark.needs("half a minute to convert a large model")
def test_vit_agrees_with_transformers(tmp_path):
    from transformers import ViTForImageClassification, ViTImageProcessorPil

    name, layers = "google/vit-base-patch16-224", sized(1, 12)
    processor = ViTImageProcessorPil.from_pretrained(name)
    network = ViTForImageClassification.from_pretrained(name, num_hidden_layers=layers)
    if layers < 12:
        for part in processor, network:
            part.save_pretrained(name := str(tmp_path / "model"))
    ours = classify(name, ESPRESSO)
    scores, labels = network(**processor(Image.open(ESPRESSO), return_tensors="pt")).logits.softmax(-1)[0].topk(5)
    assert next(iter(ours)) in sized(network.config.id2label[int(labels[0])], ["espresso"])
    np.testing.assert_allclose(list(ours.values()), scores.tolist(), atol=1e-4)


def test_timms_resnet_sees_an_espresso(monkeypatch):
    apart = Path(sys.prefix, "timm")  # see the Makefile
    monkeypatch.syspath_prepend(apart)
    monkeypatch.setenv("PYTHONPATH", str(apart))
    assert classify("timm/resnet18.a1_in1k", ESPRESSO)["espresso"] > 0.9


def test_a_repository_of_onnx_files_has_its_originals_settings_and_a_quantised_one_no_batches():
    ours, original = (embed(name, TEXTS, truncate=True) for name in ("Xenova/all-MiniLM-L6-v2", "embed"))
    np.testing.assert_allclose(ours, original, atol=1e-5)
    among, alone = (embed("Xenova/all-MiniLM-L6-v2:onnx/model_quantized.onnx", TEXTS[:n])[0] for n in (3, 1))
    assert among.tolist() == alone.tolist()
    assert 0.9 < alone @ original[0] < 0.9999


def test_an_export_that_differs_from_its_original_is_not_used(tmp_path, monkeypatch):
    (tmp_path / "sitecustomize.py").write_text(
        "import torch\ntorch.nn.Tanh.forward = lambda _, x: x.relu() if torch.compiler.is_exporting() else x.tanh()\n"
    )
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    with pytest.raises(Refused, match="the export's logits differs from the original's"):
        classify(classifier(tmp_path / "model", {"hidden_act": "tanh"}), ESPRESSO)
    assert not list((tmp_path / "converted").iterdir())
