"""Each setting of a saved model is followed as its library follows it, or refused by name."""

import json

import numpy as np
import onnx
import pytest
from PIL import Image

from edgora import Refused
from edgora.client.models.sources import locate
from support.samples import small_models
from support.samples.saved_models import classifier, classify, embed, embedder, modules, write

pytestmark = pytest.mark.usefixtures("own_cache")

PROMPTS = {"prompts": {"query": "query: ", "fruit": "pears "}, "default_prompt_name": "query"}
TEXTS = ["red apples", "RED äpples", "red " * 14 + "pears " * 14]
BLACK = np.zeros((40, 40, 3), np.uint8)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("files", "first", "options"),
    [
        ({"config_sentence_transformers.json": PROMPTS}, "", {}),
        ({"config_sentence_transformers.json": PROMPTS}, "", {"prompt_name": "fruit"}),
        ({"config_sentence_transformers.json": PROMPTS}, "", {"prompt": ""}),
        ({"tokenizer_config.json": {"truncation_side": "left", "do_lower_case": False}}, "", {}),
        ({"tokenizer_config.json": {"strip_accents": False}}, "", {}),
        (
            {
                "tokenizer_config.json": {"do_lower_case": False},
                "sentence_bert_config.json": {"max_seq_length": 9, "do_lower_case": True},
            },
            "",
            {},
        ),
        (
            {
                "1_Pooling/config.json": {"embedding_dimension": 8, "pooling_mode": "cls"},
                "modules.json": modules("Pooling", "Normalize"),
            },
            "",
            {},
        ),
        ({}, "0_Transformer", {}),
    ],
)
def test_texts_are_read_as_by_sentence_transformers_also_after_it_has_saved_the_model(tmp_path, files, first, options):
    from sentence_transformers import SentenceTransformer

    folder = embedder(tmp_path / "model", files, first=first)
    SentenceTransformer(str(folder), device="cpu").save(str(tmp_path / "again"), create_model_card=False)
    for saved in (folder, tmp_path / "again"):
        theirs = SentenceTransformer(str(saved), device="cpu").encode(TEXTS, **options)
        np.testing.assert_allclose(embed(saved, TEXTS, truncate=True, **options), theirs, atol=1e-4)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "settings"),
    [
        ("ConvNext", {"size": {"shortest_edge": 384}}),
        ("ConvNext", {"size": {"shortest_edge": 32}, "crop_pct": 0.5, "do_normalize": False}),
        ("ConvNext", {"size": {"shortest_edge": 32}, "rescale_factor": 0.01}),
        ("ViT", {"do_rescale": False, "image_std": [200] * 3}),
        *((kind, {}) for kind in ("DeiT", "Beit", "Bit", "CLIP", "MobileNetV1", "MobileNetV2")),
    ],
)
def test_photos_are_prepared_as_by_transformers(tmp_path, kind, settings):
    import transformers

    folder, processor = classifier(tmp_path / "model"), getattr(transformers, f"{kind}ImageProcessorPil")(**settings)
    processor.save_pretrained(folder)
    photo = Image.radial_gradient("L").resize((900, 400)).convert("RGB")
    logits = transformers.ResNetForImageClassification.from_pretrained(folder)(**processor(photo, return_tensors="pt"))[
        0
    ]
    assert classify(folder, photo)["LABEL_0"] == pytest.approx(logits.softmax(-1)[0, 0].item(), abs=1e-4)


@pytest.mark.parametrize(
    ("files", "named"),
    [
        ({"config_sentence_transformers.json": {"truncate_dim": 4}}, "truncate_dim = 4"),
        ({"tokenizer_config.json": {"split_special_tokens": True}}, "split_special_tokens = True"),
        ({"tokenizer_config.json": {"truncation_side": "middle"}}, "middle"),
        ({"sentence_bert_config.json": {"query_length": 3}}, "query_length = 3"),
        ({"modules.json": modules("Pooling", "Dense")}, "Dense"),
        ({"1_Pooling/config.json": {"pooling_mode_max_tokens": True}}, "pooling_mode_max_tokens"),
        (
            {
                "1_Pooling/config.json": {"embedding_dimension": 8, "pooling_mode": "mean", "include_prompt": False},
                "config_sentence_transformers.json": PROMPTS,
            },
            "include_prompt",
        ),
    ],
)
def test_a_setting_for_texts_that_is_not_followed_is_named(tmp_path, files, named):
    with pytest.raises(Refused, match=named):
        embed(embedder(tmp_path / "model", files), "red")


@pytest.mark.parametrize(
    "setting",
    [
        {"do_flip_channel_order": True},
        {"do_resize": False},
        {"resample": 0},
        {"size": {"height": 8, "width": 9}},
        {"image_processor_type": "LevitImageProcessor"},
    ],
)
def test_a_setting_for_photos_that_is_not_followed_is_named(tmp_path, setting):
    with pytest.raises(Refused, match=f"has {next(iter(setting))} = "):
        classify(classifier(tmp_path / "model", processing=setting), BLACK)


def test_labels_stay_whole_and_several_can_be_true(tmp_path):
    labels = {"id2label": {0: "Tomato, healthy", 1: "Tomato, blight"}}
    assert list(classify(classifier(tmp_path / "a", labels), BLACK)) == ["Tomato, blight", "Tomato, healthy"]
    several = classify(classifier(tmp_path / "b", {"problem_type": "multi_label_classification"}), BLACK)
    assert several == pytest.approx({"LABEL_0": 0.5, "LABEL_1": 1 / (1 + 1 / np.e)})
    with pytest.raises(Refused, match="2 classes, and 3 labels"):
        classify(classifier(tmp_path / "c", {"num_labels": 3}), BLACK)


def test_a_long_text_is_refused_unless_it_may_be_cut(tmp_path):
    folder, texts = embedder(tmp_path / "model"), ["red " * 14, "red " * 15, " " * 10_000 + "red"]
    assert embed(folder, texts, truncate=True).truncated == (1, 2)
    with pytest.raises(Refused, match=r"text 1 .* has 17 tokens; model reads 16 tokens, and 2 texts are too long"):
        embed(folder, texts)
    with pytest.raises(Refused, match=r"text 0 .* has 10,003 characters"):
        embed(folder, texts[2])


@pytest.mark.parametrize(
    ("make", "ask"),
    [
        (embedder, lambda at: embed(at, ["red apples", "red"]).tolist()),
        (classifier, lambda at: list(classify(at, ~BLACK).values())),
    ],
)
def test_a_folder_with_only_an_onnx_export_answers_as_its_weights_did(tmp_path, make, ask):
    folder = make(tmp_path / "model")
    expected = ask(folder)
    small_models.save(onnx.load(locate(folder).path), folder / "onnx/model.onnx", external=True)
    (folder / "model.safetensors").unlink()
    np.testing.assert_allclose(ask(folder), expected, atol=1e-5)
    small_models.save(small_models.dense(), folder / "onnx/model.onnx")
    with pytest.raises(Refused, match="gives y: float32"):
        ask(folder)


def test_a_models_own_code_is_never_run(tmp_path):
    folder = embedder(tmp_path / "model")
    config = json.loads((folder / "config.json").read_text())
    write(folder, {"config.json": config | {"auto_map": {"AutoModel": "own.Model"}}})
    with pytest.raises(Refused, match="code of its own"):
        embed(folder, "red")
