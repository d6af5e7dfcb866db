"""The client in JavaScript prepares a model's input as Pillow and Hugging Face's tokenizers do."""

import json
import subprocess
from pathlib import Path
from typing import Any

import numpy as np
from PIL import Image
from tokenizers import Tokenizer, models, normalizers, pre_tokenizers, processors

from edgora.wire.tasks.models import unpack_tensors

MODELS = Path(__file__).parents[3] / "clients/edgora/js/models"
SCRIPT = f"""
import {{ readFileSync }} from "node:fs";
import {{ pictureTensor }} from "{MODELS.as_uri()}/pictures.js";
import {{ packTensors }} from "{MODELS.as_uri()}/tensors.js";
import {{ textReader }} from "{MODELS.as_uri()}/texts.js";

for (const {{ rule, width, height, data, tokenizer, maxTokens, card, texts, truncate }} of JSON.parse(readFileSync(0, "utf8"))) {{
  try {{
    const tensors = rule ? {{ pixels: pictureTensor(rule, {{ width, height, data: Buffer.from(data, "hex") }}) }}
      : (await textReader(tokenizer, maxTokens, card))(texts, truncate);
    console.log(Buffer.from(packTensors(tensors)).toString("hex"));
  }} catch (error) {{
    console.log(error.detail);
  }}
}}
"""
TEXTS = ["Red wagons, réd WAGON!", "", "红色 \U0001f600 red\x00\tunknown", "red " * 300]


def prepared(cases: list[dict[str, Any]]) -> list[Any]:
    """Return the arrays that JavaScript makes of each case, or its refusal."""
    command = ["node", "--input-type=module", "-e", SCRIPT]
    lines = subprocess.run(command, input=json.dumps(cases), capture_output=True, text=True, check=True).stdout
    return [
        line
        if " " in line
        else [
            np.frombuffer(tensor.data, np.uint8 if tensor.name == "pixels" else np.int64).reshape(tensor.shape)
            for tensor in unpack_tensors(bytes.fromhex(line))
        ]
        for line in lines.splitlines()
    ]


def test_pictures_are_scaled_and_cropped_as_by_pillow() -> None:
    rng = np.random.default_rng(1)
    square, whole = {"shorter": 32, "crop": 28, "resample": "bicubic"}, {"shorter": 30, "longer": 50}
    cases = [  # the rule, the picture's shape, its size after scaling, and what is kept of that
        (square, (90, 131, 3), (46, 32), (9, 2, 37, 30)),
        (square, (21, 9), (32, 74), (2, 23, 30, 51)),
        (square | {"squeeze": True}, (90, 131, 3), (32, 32), (2, 2, 30, 30)),
        (square | {"crop": 29, "margin": "even"}, (90, 131, 3), (46, 32), (8, 2, 37, 31)),
        (whole, (60, 80, 3), (40, 30), (0, 0, 40, 30)),
        (whole, (200, 40, 3), (10, 50), (0, 0, 10, 50)),
    ]
    pictures = [Image.fromarray(rng.integers(0, 256, shape, np.uint8)) for _, shape, _, _ in cases]
    made = prepared(
        [
            {"rule": case[0], "width": picture.width, "height": picture.height, "data": picture.tobytes().hex()}
            for case, picture in zip(cases, pictures, strict=True)
        ]
    )
    for (rule, _, size, kept), picture, [pixels] in zip(cases, pictures, made, strict=True):
        resample = Image.Resampling[rule.get("resample", "bilinear").upper()]
        wanted = np.asarray(picture.convert("RGB").resize(size, resample).crop(kept))
        assert pixels.shape == (1, *wanted.shape)
        assert np.abs(pixels[0].astype(int) - wanted).max() <= 2  # halves are rounded to even, in two passes


def check_tokens(tokenizer: Tokenizer, max_tokens: int) -> None:
    case = {"tokenizer": json.loads(tokenizer.to_str()), "maxTokens": max_tokens, "truncate": True}
    [ids, mask], many, no_text = prepared([case | {"texts": texts} for texts in (TEXTS, ["red"] * 700, [1])])
    tokenizer.enable_truncation(max_tokens)
    tokenizer.enable_padding()
    wanted = tokenizer.encode_batch(TEXTS)
    assert ids.tolist() == [text.ids for text in wanted]
    assert mask.tolist() == [text.attention_mask for text in wanted]
    assert many.startswith("700 texts are too many")
    assert no_text == "this model takes texts"
    refusal = f"text 3 (counted from 0) has 302 tokens; the model reads {max_tokens} tokens"
    assert prepared([case | {"texts": ["red", "", "red", "红 " * 300], "truncate": False}]) == [refusal]


def test_texts_become_the_same_tokens_and_are_cut_alike() -> None:
    words = ["[PAD]", "[UNK]", "[CLS]", "[SEP]", "red", "wagon", "##s", ",", "红"]
    tokenizer = Tokenizer(models.WordPiece({word: number for number, word in enumerate(words)}, unk_token="[UNK]"))
    tokenizer.normalizer, tokenizer.pre_tokenizer = normalizers.BertNormalizer(), pre_tokenizers.BertPreTokenizer()
    tokenizer.post_processor = processors.BertProcessing(("[SEP]", 3), ("[CLS]", 2))
    check_tokens(tokenizer, 12)
    case = {"tokenizer": json.loads(tokenizer.to_str()), "maxTokens": 4, "texts": ["red", "red wagons"]}
    [[ids, _]] = prepared([case | {"truncate": True, "card": {"prompt": ", ", "truncation_side": "left"}}])
    assert ids.tolist() == [[2, 7, 4, 3], [2, 5, 6, 3]]
