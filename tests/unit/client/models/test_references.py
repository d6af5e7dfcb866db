"""The ready models, with real weights, against the libraries that they were published with.

Here onnxruntime stands in for the servers; tests/virtual/test_ready_models.py has them.
"""

import hashlib
import json
import re
from pathlib import Path

import matplotlib.cbook
import numpy as np
import pytest
from PIL import Image

from edgora.client.models.cards import DEFAULTS, GRAPH
from edgora.client.models.hub import Repository
from edgora.client.models.ready import Ready
from edgora.client.models.results import Outputs
from edgora.client.models.sources import locate, ready_folder
from support.plugins.sizes import sized
from support.samples import small_models

pytestmark = [pytest.mark.tools("torch"), pytest.mark.timeout(600)]

PHOTOS = Path(__file__).parents[3] / "data/photos"
HOPPER = Path(matplotlib.cbook.get_sample_data("grace_hopper.jpg", asfileobj=False))
"""The US Navy's portrait of Grace Hopper, which is in the public domain."""
TEXTS = [
    "A man is eating food.",
    "",
    "  Überraschung: naïve café, 東京 🚀\n",
    "The quick brown fox jumps over the lazy dog. " * 60,
    "[SEP] a [MASK] in the text",
]


def computed(ready, inputs):
    return Outputs(small_models.reference(ready.caller.file.path, inputs), None, None)


def saved(task):
    """Return the makers' folder."""
    repository = Repository(DEFAULTS[task].name, progress=False)
    paths = {name: repository.path(name) for name in repository.files if name.endswith((".json", "model.safetensors"))}
    return paths["config.json"].parent


@pytest.mark.parametrize(
    ("task", "digest"),
    [
        ("classify", "9831254721e96abc80be73767903012d356ca59f511a03423f74d175b46f838f"),
        ("embed", "79deb22076a4754986b2e4aefd1858297ef0a939a12b609fbb6e9931e706e242"),
        ("detect", "ab0290451981d3af30274dbf08b401fd960a395f825a437d79590378157b50cf"),
    ],
)
def test_every_machine_converts_to_the_same_bytes(task, digest, tmp_path, monkeypatch):
    """Other bytes are another class, in which no server is that has installed the model already."""
    monkeypatch.setenv("EDGORA_MODEL_CACHE", str(tmp_path))
    assert hashlib.sha256((ready_folder(task) / GRAPH).read_bytes()).hexdigest() == digest


def test_embed_agrees_with_sentence_transformers():
    from sentence_transformers import SentenceTransformer

    ready = Ready("embed", "embed", {})
    batches = ready.batches(TEXTS, truncate=True)
    ours = batches.vectors([computed(ready, batch)["vectors"] for batch in batches], None, 0)
    theirs = SentenceTransformer(str(saved("embed")), device="cpu").encode(TEXTS)
    np.testing.assert_allclose(ours, theirs, atol=1e-5)


def test_classify_agrees_with_transformers():
    import torch
    from transformers import ConvNextImageProcessorPil, ResNetForImageClassification

    ready = Ready("classify", "classify", {})
    processor = ConvNextImageProcessorPil.from_pretrained(saved("classify"))
    network = ResNetForImageClassification.from_pretrained(saved("classify"))
    for photo, seen in (
        (PHOTOS / "cat.jpg", "cat"),
        *sized([], [(PHOTOS / "espresso.jpg", "espresso")]),
        (HOPPER, "uniform"),
    ):
        inputs = processor(Image.open(photo), return_tensors="pt")
        with torch.no_grad():
            logits = network(**inputs).logits
        outputs = computed(ready, ready.pixels(photo)[0])
        np.testing.assert_allclose(outputs["scores"], logits.softmax(-1), atol=1e-3)
        best = ready.labels(outputs, 1)[0].label
        assert network.config.id2label[int(logits.argmax())].startswith(best)
        assert seen in network.config.id2label[int(logits.argmax())]
    bare = small_models.reference(
        locate(DEFAULTS["classify"].name).path, {"pixel_values": inputs["pixel_values"].numpy()}
    )
    np.testing.assert_allclose(bare["logits"], logits, atol=1e-4)


def test_detect_agrees_with_transformers(tmp_path):
    import torch
    from safetensors.torch import load_file, save_file
    from transformers import DetrForObjectDetection, DetrImageProcessorPil

    # The makers' backbone is timm's, which needs torchvision. transformers' own ResNet is the same under other names.
    config = json.loads((saved("detect") / "config.json").read_text())
    backbone = {"model_type": "resnet", "out_features": ["stage4"]}
    (tmp_path / "config.json").write_text(
        json.dumps(config | {"backbone": None, "use_timm_backbone": False, "backbone_config": backbone})
    )
    weights = load_file(saved("detect") / "model.safetensors")
    save_file({renamed(name): weight for name, weight in weights.items()}, tmp_path / "model.safetensors")
    network, loading = DetrForObjectDetection.from_pretrained(tmp_path, output_loading_info=True)
    assert not loading["missing_keys"]
    processor = DetrImageProcessorPil(size={"shortest_edge": 480, "longest_edge": 800})

    ready, image = Ready("detect", "detect", {}), Image.open(PHOTOS / "espresso.jpg")
    with torch.no_grad():
        predicted = network(**processor(image, return_tensors="pt"))
    (theirs,) = processor.post_process_object_detection(predicted, 0.8, [image.size[::-1]])
    order = theirs["scores"].argsort(descending=True)
    inputs, size = ready.pixels(image)
    ours = ready.boxes(computed(ready, inputs), 0.8, size)
    assert [box.label for box in ours] == [network.config.id2label[int(label)] for label in theirs["labels"][order]]
    assert {"cup", "spoon"} <= {box.label for box in ours}
    np.testing.assert_allclose([box.score for box in ours], theirs["scores"][order], atol=1e-3)
    inside = np.clip(theirs["boxes"][order].numpy(), 0, size * 2)
    np.testing.assert_allclose([box[2:] for box in ours], inside, atol=0.6)


def renamed(name):
    for pattern, replacement in (
        (r"model\.conv1", "model.embedder.embedder.convolution"),
        (r"model\.bn1", "model.embedder.embedder.normalization"),
        (r"downsample\.0", "shortcut.convolution"),
        (r"downsample\.1", "shortcut.normalization"),
        (r"\.conv(\d)", lambda match: f".layer.{int(match[1]) - 1}.convolution"),
        (r"\.bn(\d)", lambda match: f".layer.{int(match[1]) - 1}.normalization"),
        (r"model\.layer(\d)", lambda match: f"model.encoder.stages.{int(match[1]) - 1}.layers"),
    ):
        name = re.sub(pattern, replacement, name)
    return name
