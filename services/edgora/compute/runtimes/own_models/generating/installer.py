"""Installs a folder that onnxruntime-genai's builder has made. Its tariff follows from its graphs, and from no clock."""

import hashlib
import json
import re
import shutil
from collections.abc import Callable
from math import prod
from pathlib import Path
from typing import Any, Final

import onnx
from google.protobuf.message import DecodeError

from edgora.compute.runtimes.own_models.folder import FILES, GeneratingCard, ModelFolder
from edgora.compute.runtimes.own_models.generating.conversations import PROMPT_STEP
from edgora.compute.runtimes.own_models.generating.library import CONFIG_FILE
from edgora.compute.runtimes.own_models.installer import admit, require_place, staged
from edgora.wire.errors import Refused
from edgora.wire.tasks.generation import NAME_LETTERS, Skill, TokenTariff

_AUDIO_POSITIONS: Final = 1_500
_MULTILINGUAL_TOKENS: Final = 51_865
_BASE_BYTES: Final = 2**27
_MAX_NAME_LENGTH: Final = 200


def install_generating(
    source: Path, name: str, folder: ModelFolder, report: Callable[[str], None] = lambda _: None
) -> tuple[GeneratingCard, bytes | None]:
    """Like `installer.install`."""
    with staged(folder) as staging:
        try:
            skill, tariff = _terms(source, json.loads((source / CONFIG_FILE).read_bytes())["model"])
        except (ValueError, KeyError, TypeError, DecodeError) as error:
            fix = "make the folder anew with onnxruntime-genai's builder"
            raise Refused(f"{source} cannot be read: {error!r}", field="model", fix=fix) from None
        files = sorted(path for path in source.iterdir() if path.is_file() and not path.name.startswith("."))
        digest = hashlib.sha256()
        for path in files:
            with path.open("rb") as file:
                digest.update(bytes(Path(path.name)) + b"\0" + hashlib.file_digest(file, "sha256").digest())
        name = re.sub(f"[^{NAME_LETTERS}]", "-", name)[:_MAX_NAME_LENGTH]
        card = GeneratingCard(name, digest.hexdigest(), skill, tariff)
        if card in folder.cards():
            return card, None
        require_place(folder, card.digest)
        (staging / FILES).mkdir(parents=True)
        for path in files:
            shutil.copyfile(path, staging / FILES / path.name)
        return card, admit(folder, staging, card, report)


def _terms(source: Path, model: Any) -> tuple[Skill, TokenTariff]:
    decoder, context = model["decoder"], model["context_length"]
    weights, bits = _weights(source / decoder["filename"])
    # A prompt is bound by multiplying. A single token is bound by fetching the weights from memory.
    prompt, token, pair = weights // 8 + 1, bits // 16 + 1, _attention(decoder) // 2
    keys_and_values = 8 * decoder["num_hidden_layers"] * decoder["num_key_value_heads"] * decoder["head_size"]
    cache = 2 * keys_and_values + 8 * PROMPT_STEP * decoder["num_attention_heads"]  # a cache that grows is copied
    if model["type"] != "whisper":
        memory = _BASE_BYTES + 8 * PROMPT_STEP * model["vocab_size"]
        return "chat", TokenTariff(context, 0, prompt, token, pair, memory, cache)
    if model["vocab_size"] < _MULTILINGUAL_TOKENS:
        raise Refused("this Whisper is for English only", field="model", fix="take the one without .en in its name")
    encoder, positions = model["encoder"], _AUDIO_POSITIONS
    window = positions * (_weights(source / encoder["filename"])[0] + positions * _attention(encoder)) // 8
    memory = _BASE_BYTES + positions * (cache + 12 * positions * encoder["num_attention_heads"])
    # Whisper was trained to write into the second half of its context.
    return "transcribe", TokenTariff(context // 2, window, prompt, token + positions * pair, pair, memory, cache)


def _attention(part: Any) -> int:
    """Return the multiplications with which one position attends to another."""
    return int(2 * part["num_hidden_layers"] * part["num_attention_heads"] * part["head_size"])


def _weights(path: Path) -> tuple[int, int]:
    """Return the number of weights in a graph's matrix products, and their bits."""
    graph = onnx.load(path, load_external_data=False).graph
    sizes, count, bits = {tensor.name: prod(tensor.dims) for tensor in graph.initializer}, 0, 0
    for node in graph.node:
        size, width = 0, 32
        if node.op_type == "MatMulNBits":
            stated = {attribute.name: attribute.i for attribute in node.attribute}
            size, width = stated["K"] * stated["N"], stated.get("bits", 4)
        elif node.op_type in {"MatMul", "Attention", "Conv"}:
            size = sizes.get(node.input[1], 0)
        count, bits = count + size, bits + size * width
    return count, bits
